#!/bin/sh
# Verifies that a webhook call comes from your provider. Pass its header values as arguments and its body on stdin.
#
#   sh webhook.sh "$(cat webhook.secret)" WEBHOOK-ID WEBHOOK-TIMESTAMP WEBHOOK-SIGNATURE < body
#
# Requires openssl. In production, use a library from https://www.standardwebhooks.com instead.
set -eu
secret=$1 id=$2 timestamp=$3 signatures=$4

# Reject replays of old calls.
age=$(($(date +%s) - timestamp))
if [ "$age" -gt 300 ] || [ "$age" -lt -300 ]; then
    echo "the call is $age seconds old: refuse it" >&2
    exit 1
fi

key=$(printf %s "${secret#whsec_}" | base64 -d | od -An -v -tx1 | tr -d ' \n')
expected=$({ printf '%s.%s.' "$id" "$timestamp"; cat; } | openssl dgst -sha256 -mac HMAC -macopt "hexkey:$key" -binary | base64)
for signature in $signatures; do
    [ "$signature" != "v1,$expected" ] || exit 0
done
echo "the signature is wrong: refuse the call" >&2
exit 1
