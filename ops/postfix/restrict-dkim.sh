#!/bin/sh
# Keeps the other users of this machine from having mail signed with DKIM. Run it as root on Postfix's machine, after
# add-login.sh, while the gateways are stopped. It needs the package sasl2-bin, and can be repeated.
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
# Milters must not see the login: Rspamd would sign only for the domain in its name.
macros=$(postconf -h milter_mail_macros | sed 's/{auth_[a-z]*}//g' | tr -s ', ' ,)
sh "$(dirname "$0")/add-relay-login.sh" "$tls_file" mynetworks= "milter_mail_macros=$macros"
# The gateway's user owns this directory, so `install` must replace a link there instead of following it.
openssl x509 -in "$tls_file" | install -T -m 0644 /dev/stdin "$keys/postfix.crt"

# As in master-connector.cf, for a connector that lacks the rule.
cleanup=fairpost-connector-cleanup/unix
if postconf -M $cleanup 2> /dev/null | grep -qv milter_header_checks; then
    name=fairpost_connector_milter_header_checks
    tables=$(postconf -h milter_header_checks)
    postconf -P "$cleanup/milter_header_checks=\$$name" 2> /dev/null
    postconf "$name = regexp:{ {/^DKIM-Signature:/ IGNORE} }${tables:+, $tables}" 2> /dev/null
fi

# The socket is in the queue directory, where chrooted services find it too.
sockets=$(postconf -hx queue_directory)/opendkim
tcp_socket='^Socket inet:8891@127\.0\.0\.1$'
if [ -e /etc/dkimkeys/fairpost.private ] && grep -qs "$tcp_socket" /etc/opendkim.conf; then
    sed -i --follow-symlinks -E 's,inet:\[?(127\.0\.0\.1|localhost)\]?:8891\b,unix:opendkim/fairpost.sock,g' \
        "$directory/main.cf" "$directory/master.cf"
    sed -i --follow-symlinks "s|$tcp_socket|Socket local:$sockets/fairpost.sock\nUMask 007|" /etc/opendkim.conf
fi
if grep -qsF "$sockets/fairpost.sock" /etc/opendkim.conf; then
    install -d -o opendkim -g opendkim -m 0750 "$sockets"
    # `fairpost-gateway check` uses the socket too.
    for user in "$(postconf -h mail_owner)" fairpost-gateway; do
        if id "$user" > /dev/null 2>&1; then usermod -a -G opendkim "$user"; fi
    done
    systemctl restart opendkim || echo "restrict-dkim.sh: restart OpenDKIM, or Postfix can't reach it" >&2
fi
if { postconf -n && postconf -P; } | grep ':8891\b' >&2; then
    echo "restrict-dkim.sh: the settings above use TCP, where any local user can have mail signed: give them" \
        "the signer's Unix socket" >&2
fi
if postfix status 2> /dev/null; then
    postfix reload
fi
