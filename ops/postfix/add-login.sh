#!/bin/sh
# Makes Postfix log in to the gateway, which certifies mail for no other client. Run it as root on Postfix's machine.
#
#   add-login.sh [SECRET_FILE]
#
# SECRET_FILE is the gateway's submission.secret_file, and is created if it is missing. Every gateway needs a copy.
# The script can be repeated, such as after the secret has changed. No gateway needs a restart.
set -eu
export LC_ALL=C
secret_file=${1:-/etc/fairpost-gateway/submission.secret}

fail() {
    echo "add-login.sh: $1" >&2
    exit 1
}
postconf -M fairpost/unix 2> /dev/null | grep -q . ||
    fail "this machine has no Postfix with the transport fairpost: run this script where that is, and copy the secret
from there to $secret_file, with the gateway's user as its owner and mode 0600"
find /usr/lib*/sasl2 /usr/lib/*/sasl2 -name 'libcrammd5.so*' 2> /dev/null | grep -q . ||
    fail "Postfix lacks SASL's CRAM-MD5: install libsasl2-modules (or cyrus-sasl-md5), and run add-login.sh again"

table=$(postconf -h config_directory)/fairpost-login.regexp
user=$(id -u fairpost-gateway 2> /dev/null || id -u)
group=$(id -g fairpost-gateway 2> /dev/null || id -g)
umask 077
draft=$(mktemp "$table.XXXXXX")
trap 'rm -f "$draft"' EXIT
if [ ! -e "$secret_file" ]; then
    [ -d "$(dirname "$secret_file")" ] || fail "the directory of $secret_file is missing: name another file"
    # Other gateways may have the secret that Postfix already uses.
    [ ! -e "$table" ] || sed -n 's|^/^/ postfix:||p' "$table" > "$draft"
    [ -s "$draft" ] || od -An -N32 -tx1 /dev/urandom | tr -d ' \n' > "$draft"
    install -o "$user" -g "$group" -m 0600 "$draft" "$secret_file"
    echo "Created $secret_file. Copy it to any other gateway, with the same owner and mode."
fi
secret=$(tr -cd ' -~' < "$secret_file" | sed 's/^ *//; s/ *$//')
case $secret in *[!A-Za-z0-9+/=_-]*) secret= ;; esac
[ ${#secret} -ge 32 ] ||
    fail "$secret_file must have one line of at least 32 letters and digits: delete it, and run add-login.sh again"

# The gateway's group may read the table, so that `fairpost-gateway check` can compare the secrets.
printf '/^/ postfix:%s\n' "$secret" > "$draft"
chgrp "$group" "$draft"
chmod 0640 "$draft"
mv "$draft" "$table"
# The gateway logs in at Postfix with the same secret, once add-relay-login.sh has run.
database=$(dirname "$table")/sasl/fairpost.db
[ ! -e "$database" ] || echo "$secret" | saslpasswd2 -p -f "$database" -u fairpost gateway
# shellcheck disable=SC2016
postconf -P fairpost/unix/lmtp_sasl_auth_enable=yes fairpost/unix/lmtp_sasl_mechanism_filter=cram-md5 \
    'fairpost/unix/lmtp_sasl_password_maps=regexp:$config_directory/fairpost-login.regexp'
if postfix status 2> /dev/null; then
    # `postfix reload` would also rename the queued mails, whose IDs are long, and strand those that are being sent.
    kill -HUP "$(awk '{ print $1 }' "$(postconf -hx queue_directory)/pid/master.pid")"
    # Sends the mails that the gateway has deferred. If that fails, Postfix retries them by itself.
    postfix flush || true
fi
