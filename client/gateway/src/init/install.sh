#!/bin/sh
# Adds the files in postfix/ to Postfix and OpenDKIM, and gives this directory to the gateway's user. Run it once, as
# root.
set -eu
cd "$(dirname "$0")/postfix"

if [ -e /etc/postfix/before-fairpost.cf ]; then
    echo "install.sh: /etc/postfix/before-fairpost.cf exists, so Postfix has the additions already" >&2
    exit 1
fi
if [ ! -e fairpost.private ]; then
    opendkim-genkey -s fairpost
    cat fairpost.txt
fi
install -o opendkim -g opendkim -m 0600 fairpost.private /etc/dkimkeys
install -m 0644 fairpost.txt /etc/dkimkeys
rm fairpost.private
cat opendkim.conf >> /etc/opendkim.conf

# The additions set four lists that may be in use. Their values are kept.
lists="relay_domains relay_recipient_maps transport_maps virtual_alias_maps"
# shellcheck disable=SC2086
postconf -n $lists | sed '/=$/d' > /etc/postfix/before-fairpost.cf
# shellcheck disable=SC2086
postconf -X $lists
cat main.cf >> /etc/postfix/main.cf
while read -r name _ value; do
    postconf "$name = $(postconf -h "$name"), $value"
done < /etc/postfix/before-fairpost.cf
cat master.cf >> /etc/postfix/master.cf
cp fairpost-senders.regexp /etc/postfix
if postfix status 2> /dev/null; then
    postfix reload
else
    echo "install.sh: Postfix is not running: start it" >&2
fi

# A script that root runs must not stay where the gateway can change it.
rm ../install.sh
chown -R fairpost-gateway: ..
