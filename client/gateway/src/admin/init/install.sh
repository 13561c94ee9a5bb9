#!/bin/sh
# Adds the files in postfix/ to Postfix and OpenDKIM, and gives this directory to the gateway's user. Run it once, as
# root. Ordinary mail keeps its route, and gets long queue IDs.
set -eu
cd "$(dirname "$0")/postfix"

if [ -e /etc/postfix/before-fairpost.cf ]; then
    echo "install.sh: /etc/postfix/before-fairpost.cf exists, so Postfix has the additions already" >&2
    exit 1
fi
if ! command -v saslpasswd2 > /dev/null; then
    echo "install.sh: saslpasswd2 is missing, and nothing was changed: install sasl2-bin" >&2
    exit 1
fi
# An OpenDKIM that already serves ordinary mail keeps its socket and its keys.
milters=$(postconf -hx smtpd_milters non_smtpd_milters; postconf -Phx '*/*/smtpd_milters' 2> /dev/null)
milters=$(echo "$milters" | grep -m 1 . || true)
if [ -z "$milters" ] && ! grep -Eiq '^[[:space:]]*Key(File|Table)' /etc/opendkim.conf; then
    if [ ! -e fairpost.private ]; then
        opendkim-genkey -s fairpost
        cat fairpost.txt
    fi
    install -o opendkim -g opendkim -m 0600 fairpost.private /etc/dkimkeys
    install -m 0644 fairpost.txt /etc/dkimkeys
    cat opendkim.conf >> /etc/opendkim.conf
else
    echo "install.sh: your milters are unchanged, and the DKIM key from init is not used. Have yours sign for the" \
        "gateway's and the customers' domains: fairpost-gateway check tests that" >&2
fi
rm -f fairpost.private

# The additions set lists that may be in use, also by default. Their values are kept.
lists="relay_domains relay_recipient_maps transport_maps virtual_alias_maps sender_dependent_default_transport_maps"
for name in $lists; do
    [ -z "$(postconf -hx "$name")" ] || postconf "$name"
done > /etc/postfix/before-fairpost.cf
# shellcheck disable=SC2086
postconf -X $lists enable_long_queue_ids
{ echo; cat main.cf; } >> /etc/postfix/main.cf
sh add-port.sh submission
extend() {
    postconf "$1 = $(postconf -h "$1"), $2"
}
# Without a recipient table Postfix accepted every address of its relay domains, and must go on doing so.
if ! grep -q ^relay_recipient_maps /etc/postfix/before-fairpost.cf; then
    extend relay_recipient_maps "regexp:{ {!/@$(postconf -h relay_domains)\$\$/ OK} }"
fi
# The gateway's mail takes the same way out as all other mail.
transport=$(postconf -hx default_transport)
case $transport in
    smtp | smtp:*) own=fairpost-out${transport#smtp} ;;
    *) own=DUNNO ;;
esac
postconf "sender_dependent_default_transport_maps = inline:{ { @$(postconf -h relay_domains) = $own } }"
postconf -P smtp/unix 2> /dev/null | grep -v smtp_discard_ehlo_keywords | while read -r option; do
    postconf -P "fairpost-out/${option#smtp/}"
done
while read -r name _ value; do
    extend "$name" "$value"
done < /etc/postfix/before-fairpost.cf
if [ -n "$milters" ]; then
    postconf "fairpost_milters = $milters"
    # shellcheck disable=SC2016
    postconf -P '127.0.0.1:10026/inet/smtpd_milters=$fairpost_milters'
fi
cp fairpost-senders.regexp /etc/postfix
# These also reload Postfix.
status=0
sh add-login.sh ../submission.secret && sh restrict-dkim.sh .. || status=$?
[ $status = 0 ] || echo "install.sh: then run add-login.sh and restrict-dkim.sh in /usr/share/fairpost/postfix" >&2
postfix status 2> /dev/null || echo "install.sh: Postfix is not running: start it" >&2

# A script that root runs must not stay where the gateway can change it.
rm ../install.sh ./*.sh
chown -R fairpost-gateway: ..
exit $status
