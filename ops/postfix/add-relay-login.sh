#!/bin/sh
# Lets the gateway log in at port 10026, which signs mail with DKIM. Run it as root in Postfix's pod, after
# add-login.sh; outside Kubernetes, restrict-dkim.sh runs it. It needs the package sasl2-bin.
#
#   add-relay-login.sh TLS_FILE [PARAMETER=VALUE...]
#
# TLS_FILE has the port's private key, followed by its certificate. The gateway's relay.username is "gateway", and its
# password is the secret of add-login.sh. The port then takes mail only with that login, or from its own mynetworks.
# It also gets the given parameters.
set -eu

fail() {
    echo "add-relay-login.sh: $1" >&2
    exit 1
}
[ -r "${1:-}" ] || fail "name the file with the port's TLS key and certificate"
command -v saslpasswd2 > /dev/null || fail "saslpasswd2 is missing: install sasl2-bin"
directory=$(postconf -h config_directory)
[ -r "$directory/fairpost-login.regexp" ] || fail "run add-login.sh first"
# The gateway's port may have another number, and 10026 may belong to a content filter.
ports=$(postconf -P | sed -n 's|/syslog_name = postfix/sealed$||p')
[ -n "$ports" ] || fail "give the gateway's port in master.cf -o syslog_name=postfix/sealed, as the template does"

# A database of its own, so that no customer's login is valid on this port.
mkdir -p "$directory/sasl"
database=$directory/sasl/fairpost.db
cat > "$directory/sasl/fairpost.conf" << END
pwcheck_method: auxprop
auxprop_plugin: sasldb
sasldb_path: $database
mech_list: PLAIN
END
chmod 0755 "$directory/sasl"
chmod 0644 "$directory/sasl/fairpost.conf"
umask 077
sed -n 's|^/^/ postfix:||p' "$directory/fairpost-login.regexp" | saslpasswd2 -p -c -f "$database" -u fairpost gateway
chgrp "$(id -g "$(postconf -h mail_owner)")" "$database"
chmod 0640 "$database"
install -m 0600 "$1" "$directory/fairpost-relay.pem"
shift

# main.cf's rules and rate limits for strangers must not apply to the gateway, which is no longer in mynetworks.
for option in smtpd_sasl_auth_enable=yes smtpd_sasl_type=cyrus smtpd_sasl_path=fairpost \
    "cyrus_sasl_config_path=$directory/sasl" smtpd_sasl_local_domain=fairpost smtpd_sasl_exceptions_networks= \
    smtpd_sasl_tls_security_options=noanonymous smtpd_tls_security_level=may smtpd_tls_auth_only=yes \
    "smtpd_tls_chain_files=$directory/fairpost-relay.pem" tls_server_sni_maps= smtpd_tls_cert_file= \
    smtpd_tls_eccert_file= smtpd_tls_dcert_file= smtpd_authorized_xclient_hosts= \
    smtpd_client_restrictions= smtpd_helo_restrictions= smtpd_sender_restrictions= smtpd_data_restrictions= \
    smtpd_end_of_data_restrictions= smtpd_client_event_limit_exceptions=static:all \
    smtpd_relay_restrictions=permit_sasl_authenticated,permit_mynetworks,reject \
    smtpd_recipient_restrictions=permit_sasl_authenticated,permit_mynetworks,reject "$@"; do
    echo "$ports" | while read -r port; do postconf -P "$port/$option"; done
done
if postfix status 2> /dev/null; then
    postfix reload
fi
