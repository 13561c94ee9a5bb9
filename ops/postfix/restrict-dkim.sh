#!/bin/sh
# Keeps the other users of this machine from having mail signed with DKIM. Run it as root on Postfix's machine, after
# add-login.sh, and then restart OpenDKIM and the gateways. It needs the package sasl2-bin, and can be repeated.
#
#   restrict-dkim.sh [DIRECTORY]
#
# Port 10026 then requires the gateway's login. A gateway logs in if the directory of its keys has postfix.crt, which
# this script writes to DIRECTORY. The OpenDKIM that install.sh has set up moves from TCP to a Unix socket.
set -eu
keys=${1:-/etc/fairpost-gateway}

fail() {
    echo "restrict-dkim.sh: $1" >&2
    exit 1
}
[ -d "$keys" ] || fail "$keys is missing: name the directory of the gateway's keys, or one to copy postfix.crt from"
directory=$(postconf -h config_directory)

# The gateway verifies this certificate before it sends the secret. It expects this name, whatever the port's address.
tls_file=$(mktemp)
trap 'rm -f "$tls_file"' EXIT
if [ -e "$directory/fairpost-relay.pem" ]; then
    cat "$directory/fairpost-relay.pem" > "$tls_file"
else
    openssl ecparam -genkey -name prime256v1 -noout | openssl pkey > "$tls_file"
    certificate=$(openssl req -x509 -key "$tls_file" -days 36500 -subj /CN=fairpost-relay \
        -addext subjectAltName=DNS:fairpost-relay -addext basicConstraints=CA:FALSE)
    echo "$certificate" >> "$tls_file"
fi
sh "$(dirname "$0")/add-relay-login.sh" "$tls_file"
# The gateway's user owns this directory, so `install` must replace a link there instead of following it.
openssl x509 -in "$tls_file" | install -T -m 0644 /dev/stdin "$keys/postfix.crt"

# Milters must not see the login: Rspamd would sign only for the domain in its name.
port=$(postconf -M | awk '$1 ~ /(^|:)10026$/ { print $1 "/inet"; exit }')
macros=$(postconf -h milter_mail_macros | sed 's/{auth_[a-z]*}//g' | tr -s ', ' ,)
postconf -P "$port/mynetworks=" "$port/milter_mail_macros=$macros"

# The socket is in the queue directory, where chrooted services find it too. `check` uses it as the gateway's user.
tcp_socket='^Socket inet:8891@127\.0\.0\.1$'
if grep -qs '^KeyTable csl:fairpost=' /etc/opendkim.conf && grep -q "$tcp_socket" /etc/opendkim.conf; then
    sockets=$(postconf -hx queue_directory)/opendkim
    install -d -o opendkim -g opendkim -m 0750 "$sockets"
    for user in "$(postconf -h mail_owner)" fairpost-gateway; do
        if id "$user" > /dev/null 2>&1; then usermod -a -G opendkim "$user"; fi
    done
    sed -i --follow-symlinks -E 's,inet:(127\.0\.0\.1|localhost):8891\b,unix:opendkim/fairpost.sock,g' \
        "$directory/main.cf" "$directory/master.cf"
    sed -i --follow-symlinks "s|$tcp_socket|Socket local:$sockets/fairpost.sock\nUMask 007|" /etc/opendkim.conf
fi
if postfix status 2> /dev/null; then
    postfix reload
fi
