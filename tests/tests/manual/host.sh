# Sets up a simulated host in the current namespaces, and runs the steps in $HOST/steps on it: see host.rs.
set -euo pipefail
ip link set lo up
cp -a /etc "$HOST/etc"
mount --bind "$HOST/etc" /etc
mkdir -p /etc/fairpost /etc/fairpost-gateway "$HOST/lib" "$HOST/spool"
mount --bind "$HOST/lib" /var/lib
mount --bind "$HOST/spool" /var/spool
user() {
    grep -q "^$1:" /etc/passwd || {
        echo "$1:x:$2:$2::/var/lib/$1:/usr/sbin/nologin" >> /etc/passwd
        echo "$1:x:$2:" >> /etc/group
    }
}
user fairpost 990
user fairpost-gateway 991
# Adds the package's files to the existing contents of /usr/share.
mkdir "$HOST/there" "$HOST/share"
mount --bind /usr/share "$HOST/there"
ln -s "$HOST"/there/* "$HOST/share"
rm -f "$HOST/share/fairpost"
mkdir "$HOST/share/fairpost"
ln -s "$OPS"/* "$HOST/share/fairpost"
ln -s "$OPS/../proto/api" "$HOST/share/fairpost/proto"
mount --bind "$HOST/share" /usr/share
# A minimal Postfix configuration, as on a new machine.
[ -e /etc/postfix/main.cf ] || cat > /etc/postfix/main.cf <<END
compatibility_level = 3.6
inet_interfaces = loopback-only
maillog_file = /var/lib/mail.log
END
if grep -q -e postfix -e install.sh "$HOST"/steps/*.sh; then
    install -d /var/spool/postfix
    install -d -o postfix -m 0700 /var/lib/postfix
    postfix start
fi
for n in 1 2 3 4 5; do echo "127.0.0.$n n$n.example.org"; done >> /etc/hosts
for program in fairpostd fairpost fairpostctl fairpost-gateway; do
    touch "$HOST/bin/$program"
    mount --bind "$PROGRAMS/$program" "$HOST/bin/$program"
done
export PATH=$HOST/bin:/usr/sbin:/sbin:$PATH:$PROGRAMS/../grpcurl/bin
export FAIRPOST_UNITS=$HOST/units LC_ALL=C.UTF-8 HOME=$HOST/desk
unset XDG_STATE_HOME
cd "$HOST/desk"
run() {
    code=0
    timeout --kill-after=5 "$SECONDS_FOR_ONE" bash -euo pipefail "$1.sh" > "$1.out" 2> "$1.err" < /dev/null || code=$?
    echo $code > "$1.code"
    [ $code = "$(cat "$1.expected")" ]
}
for step in "$HOST"/steps/*.sh; do
    step=${step%.sh}
    end=$((SECONDS + 20))
    # On a busy machine a server may briefly lose its leader, so read-only steps poll. A crash or hang is final.
    until run "$step"; do
        [ -e "$step.looks" ] && [ $code -lt 100 ] && [ $SECONDS -lt $end ] || exit 0
        sleep 0.5
    done
    # As in the operator's profile.
    eval "$(grep '^export FAIRPOSTCTL_' "$step.sh")"
done
