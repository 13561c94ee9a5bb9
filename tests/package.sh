#!/usr/bin/env bash
# Builds the Debian package from target/debug and tests it in a chroot with its own network and process namespaces:
# installation, the full demo, a cluster set up by the manual's commands, upgrade, removal and purge. `make test-system`
# runs this. Requires root and `tools/setup test`.
set -euo pipefail
cd "$(dirname "$0")/.."

# How long the part in the chroot may take, in seconds.
limit=${FAIRPOST_PACKAGE_SECONDS:-900}
work=target/package-test
root=$PWD/$work/root
old=0.0.9-1

say() { printf 'package: %s\n' "$*"; }
fail() {
    printf 'package: FAILED: %s\n' "$*" >&2
    exit 1
}
# Assert that a file in the chroot exists, or does not.
there() { [ -e "$root$1" ] || fail "$1 is missing ($2)"; }
gone() { [ ! -e "$root$1" ] || fail "$1 is still there ($2)"; }
chroot=(chroot "$root" /usr/bin/env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8
    DEBIAN_FRONTEND=noninteractive)
in_chroot() { "${chroot[@]}" "$@"; }
# Retries a command until it succeeds. $1 describes it.
eventually() {
    local what=$1 tries
    shift
    for ((tries = 0; tries < 1200; tries++)); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.1
    done
    fail "$what took longer than two minutes"
}

make_packages() {
    # One at a time: cargo-deb deletes earlier packages.
    ops/packaging/deb debug "$old"
    cp target/debian/fairpost_"$old"_*.deb "$work/old.deb"
    # It does not delete them if CARGO_TARGET_DIR is set.
    rm target/debian/fairpost_*.deb
    ops/packaging/deb debug
    cp target/debian/fairpost_*.deb "$work/new.deb"
}

# The base system is cached for a day.
make_system() {
    local codename base
    codename=$(. /etc/os-release && echo "$VERSION_CODENAME")
    base=$work/$codename-base.tar
    if [ -z "$(find "$base" -mtime -1 2>/dev/null)" ]; then
        say "fetching Debian's base system ($codename)"
        # Use this machine's mirrors.
        apt-get indextargets 'Created-By: Packages' --format 'deb $(REPO_URI) $(CODENAME) $(COMPONENT) #$(ORIGIN)' |
            grep '#Debian$' | sed 's/ #.*//' | sort -u >"$work/sources.list"
        [ -s "$work/sources.list" ] || fail "apt knows no Debian mirror on this machine"
        # Any system with systemd has libssl3, and apt would install it, but the chroot has no network.
        mmdebstrap --quiet --format=tar --variant=apt --include=systemd-standalone-sysusers,libssl3 \
            "$codename" "$base.new" - \
            <"$work/sources.list" || fail "mmdebstrap could not create a base system. See its output above."
        mv "$base.new" "$base"
    fi
    mkdir "$root"
    tar -x -f "$base" -C "$root"
    cp "$work/old.deb" "$work/new.deb" "$root/root/"
}

check_units() {
    dpkg-deb -x "$work/new.deb" "$work/files"
    check_unit fairpostd@.service fairpostd@n1.service
    # Until the program has installed its signal handlers, a reload kills it.
    grep -qx 'RestartForceExitStatus=SIGHUP' "$work/fairpostd@.service" || fail "a reload can stop a node permanently"
    check_unit fairpost-gateway.service fairpost-gateway.service
}
# The arguments are a unit's file, and the name under which it runs.
check_unit() {
    local files=$work/files file=$1 unit=$2
    # systemd-analyze looks for the program where the unit has it.
    sed "s|=/usr/bin/|=$PWD/$files/usr/bin/|" "$files/usr/lib/systemd/system/$file" >"$work/$file"
    # An unknown key is only a warning.
    systemd-analyze verify --man=no --recursive-errors=no "$PWD/$work/$unit" >"$work/verified" 2>&1 &&
        ! grep -q "${file%.service}" "$work/verified" || { cat "$work/verified"; fail "systemd rejects $file"; }
    systemd-analyze security --offline=true --threshold=20 --no-pager "$PWD/$work/$unit" >"$work/exposure" ||
        fail "$unit has an exposure level above 2.0: $(tail -1 "$work/exposure")"
    say "$(tail -1 "$work/exposure")"
}

# Prints the manual's first code block with the mark $1 that contains $2, whichever page it is on.
manual_commands() {
    python3 - "$1" "$2" <<'PYTHON'
import pathlib, re, sys, textwrap
mark, text = sys.argv[1:]
for page in sorted(pathlib.Path("docs").rglob("*.md")):
    for block in re.findall(rf"<!-- {mark} -->\n\n((?:    .*\n|\n(?=    ))+)", page.read_text()):
        if text in block:
            print(textwrap.dedent(block))
            sys.exit()
sys.exit(f"no block in docs/ is marked {mark!r} and contains {text!r}")
PYTHON
}
run_from_manual() {
    manual_commands "$1" "$2" >"$root/root/desk/commands" || fail "the manual lacks a block that this test runs"
    in_chroot sh -euxc 'cd /root/desk; . ./commands' >"$work/commands.log" 2>&1 ||
        { cat "$work/commands.log"; fail "a command in the manual's block with '$2'"; }
}

installed() {
    mkdir "$root/root/desk"
    # Under the new package's name, which the manual must use.
    cp "$work/old.deb" "$root/root/desk/fairpost_$(dpkg-deb --field "$work/new.deb" Version)_amd64.deb"
    run_from_manual "run on: a host" "apt-get install ./fairpost_"
    in_chroot id fairpost >/dev/null || fail "there is no user fairpost"
    for program in fairpostd fairpost fairpostctl fairpost-gateway; do
        in_chroot $program --version >/dev/null || fail "$program does not run"
        there /usr/share/man/man1/$program.1.gz manual
        there /usr/share/bash-completion/completions/$program completions
    done
    # The man pages document the environment variables.
    for page in fairpostd-run:FAIRPOSTD_CONFIG fairpost-open:FAIRPOST_IDENTITY fairpostctl-cert-show:FAIRPOSTCTL_CLUSTER fairpost-gateway-run:FAIRPOST_GATEWAY_CONFIG; do
        zgrep -q "${page#*:}" "$root/usr/share/man/man1/${page%:*}.1.gz" || fail "${page%:*}(1) does not name ${page#*:}"
    done
    for file in $(find docs -type f -printf '%P\n') changelog.gz changelog.Debian.gz copyright libraries.txt; do
        there "/usr/share/doc/fairpost/$file" documentation
    done
    there /usr/share/fairpost/examples/four-sites/athens/fairpostd.toml examples
    [ -x "$root/usr/share/fairpost/examples/renew-seal" ] || fail "renew-seal is missing or not executable"
    there /usr/share/fairpost/postfix/master.cf "for the mail gateway"
    there /usr/share/fairpost/proto/fairpost/v1/exchange.proto "for gRPC clients"
    there /usr/share/fairpost/verify.html "the verification page"
    # The package or its dependencies provide what the units run. systemd looks for a bare name in /usr/bin.
    local program
    for program in $(sed -n 's/^Exec[A-Za-z]*=[-@:+!]*\([^ ]*\).*/\1/p' "$root"/usr/lib/systemd/system/fairpost*.service); do
        [ "${program#/}" != "$program" ] || program=/usr/bin/$program
        there "$program" "the unit runs it"
    done
    # Installation starts nothing and creates no configuration.
    [ -z "$(find "$root/etc/systemd" -name '*fairpost*')" ] || fail "it enabled something"
    [ -z "$(find "$root/etc/fairpost" "$root/etc/fairpost-gateway" -mindepth 1)" ] || fail "it created something in /etc"
    in_chroot runuser -u fairpost -- fairpost demo --all >"$work/demo.log" 2>&1 </dev/null ||
        { tail -20 "$work/demo.log"; fail "the demo failed"; }
    grep -qF '$ fairpost-gateway demo --story' "$work/demo.log" || fail "the demo did not reach its last chapter"
}

# Sets up a node as the manual says, and forms a one-node cluster.
operated() {
    in_chroot sh -euc 'cd /root/desk; fairpostctl auditor new --out backup.key > backup.pub'
    run_from_manual "run for: n1 n2 n3 n4" "fairpostctl node init"
    in_chroot sh -euc '
        cd /root/desk
        fairpostctl operator new --out ada.key > ada.pub
        fairpostctl ca init --dir ca
        fairpostctl proposal new --name solo --card n1.card --operator ada.pub --anchor ca/ca.crt > cluster.proposal
        fairpostctl proposal approve --operator ada.key cluster.proposal
        cp cluster.proposal /etc/fairpost/n1/
        install -d -o fairpost -g fairpost -m 0700 /var/lib/fairpost/n1
        echo "127.0.0.1 n1.example.org" >> /etc/hosts
    ' >/dev/null
    echo 'FAIRPOSTD_LOG_FORMAT=json' >>"$root/etc/default/fairpost"
    start_node
    in_chroot sh -euc 'cd /root/desk; fairpostctl key ceremony --proposal cluster.proposal --operator ada.key --out cluster.trust' \
        >"$work/ceremony.log" 2>&1 || { cat "$work/ceremony.log" "$work/node.log"; fail "the key ceremony"; }
    eventually "the node's health" health
}
health() { in_chroot fairpostctl health --cluster /root/desk/cluster.trust --operator /root/desk/ada.key; }
# Starts the node as its systemd unit does.
start_node() {
    "${chroot[@]}" setpriv --reuid fairpost --regid fairpost --init-groups \
        fairpostd run --config /etc/fairpost/n1/fairpostd.toml >>"$work/node.log" 2>&1 &
    node=$!
}
stop_node() {
    kill -TERM "$node"
    wait "$node" || fail "the node did not exit cleanly: $(tail -3 "$work/node.log")"
}
operators_files() {
    (cd "$root" && find etc/fairpost var/lib/fairpost etc/default/fairpost -type f -exec sha256sum {} + | sort -k2)
}

upgraded() {
    # The node keeps running.
    in_chroot dpkg -i /root/new.deb >"$work/upgrade.log" 2>&1 || { cat "$work/upgrade.log"; fail "it can't be upgraded"; }
    # dpkg's writes can stall the node's disk for a moment.
    eventually "the health of the node that ran during the upgrade" health
    grep -q '^FAIRPOSTD_LOG_FORMAT=json' "$root/etc/default/fairpost" || fail "the operator's change is lost"
    stop_node
    start_node
    eventually "the node's health after the upgrade" health
    stop_node
}

removed() {
    local before
    before=$(operators_files)
    in_chroot dpkg -r fairpost >"$work/remove.log" 2>&1 || { cat "$work/remove.log"; fail "it can't be removed"; }
    gone /usr/bin/fairpostd removed
    [ "$(operators_files)" = "$before" ] || fail "removing it changed configuration or data"
    in_chroot dpkg -P fairpost >"$work/purge.log" 2>&1 || { cat "$work/purge.log"; fail "it can't be purged"; }
    gone /etc/default/fairpost purged
    [ "$(operators_files 2>/dev/null)" = "$(grep -v etc/default <<<"$before")" ] || fail "purging it deleted configuration or data"
    for folder in /etc/fairpost /var/lib/fairpost; do
        grep -q "left $folder," "$work/purge.log" || { cat "$work/purge.log"; fail "it does not say that $folder is left"; }
    done
    # Without configuration or data, a purge leaves nothing.
    rm -r "$root/etc/fairpost" "$root/var/lib/fairpost"
    in_chroot dpkg -i /root/new.deb >/dev/null 2>&1 || fail "it can't be installed again"
    in_chroot dpkg -P fairpost >"$work/purge.log" 2>&1 || fail "it can't be purged again"
    gone /etc/fairpost "purged, unused"
    ! grep -q 'left /' "$work/purge.log" || fail "it says that something is left"
}

if [ "${1:-}" = inside ]; then
    ip link set lo up
    mount -t proc proc "$root/proc"
    mount --bind /dev "$root/dev"
    for step in installed operated upgraded removed; do
        began=$SECONDS
        $step
        say "$step in $((SECONDS - began)) s"
    done
    exit
fi

[ "$(id -u)" -eq 0 ] || fail "this requires root, for the chroot"
rm -rf "$work/root" "$work/files" "$work"/*.deb "$work"/*.log
mkdir -p "$work"
make_packages
say "made in $SECONDS s"
lintian --fail-on error,warning --tag-display-limit 0 --allow-root "$work/new.deb" || fail "lintian found problems"
say "lintian done at $SECONDS s"
check_units
make_system
say "base system at $SECONDS s"
code=0
# The namespaces clean up its processes and mounts, even if it is killed.
timeout --kill-after=10 "$limit" unshare --mount --net --pid --fork --kill-child --mount-proc "$0" inside || code=$?
[ $code -ne 124 ] || fail "timed out in the chroot after $limit s"
[ $code -eq 0 ] || exit $code
rm -rf "$root" "$work/files"
say "all passed in $SECONDS s"
