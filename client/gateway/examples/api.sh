#!/bin/sh
# Shows how to send certified mail through the HTTP API, with curl and jq.
#
#   API=https://mail.example.org/fairpost KEY=fp_… HOOK=https://example.org/fairpost sh api.sh
#
# API is your provider's base URL, KEY is the API key that it issued to you, and HOOK is your webhook's URL.
set -eu
: "${API:?is the address of the API}" "${KEY:?is your key}" "${HOOK:?is the address of your own program}"
umask 077

# Register a webhook for your mails' outcomes. Its secret is shown only once: use it to verify calls (see webhook.sh).
curl -sS --fail-with-body "$API/v1/webhooks" \
    -H "Authorization: Bearer $KEY" -H 'Content-Type: application/json' \
    -d "{\"url\": \"$HOOK\", \"events\": [\"mail.accepted\", \"mail.refused\"]}" | jq -r .secret > webhook.secret

# Submit a mail with an attachment. A retry with the same Idempotency-Key does not send it twice.
printf '%%PDF-1.7\n' > contract.pdf
jq -n --arg contract "$(base64 < contract.pdf)" '{
    from: "Anna Muster <anna@example.org>", to: "ben@example.net",
    subject: "Notice of termination", text: "Dear Ben,\nour contract ends in June.",
    attachments: [{name: "contract.pdf", type: "application/pdf", content: $contract}]
}' > mail.json
curl -sS --fail-with-body "$API/v1/mails" \
    -H "Authorization: Bearer $KEY" -H 'Content-Type: application/json' -H 'Idempotency-Key: termination-1027' \
    -d @mail.json > answer.json
id=$(jq -r .id answer.json)

# Submit a raw message, as a mail client writes it. The recipient is given in the URL.
printf '%s\n' 'From: anna@example.org' 'To: carla@example.net' 'Subject: Reminder' '' 'Please pay.' > reminder.eml
second=$(curl -sS --fail-with-body "$API/v1/mails?to=carla@example.net" \
    -H "Authorization: Bearer $KEY" -H 'Content-Type: message/rfc822' --data-binary @reminder.eml | jq -r .id)

# Withdraw it. The cluster decides whether that comes before the recipient's acceptance.
curl -sS --fail-with-body -X POST "$API/v1/mails/$second/withdraw" -H "Authorization: Bearer $KEY" | jq -r .stage

# Poll the first mail's stage. In production, wait for the webhook instead.
stage() { curl -sS --fail-with-body "$API/v1/mails/$id" -H "Authorization: Bearer $KEY" | jq -r .stage; }
until [ "$(stage)" = accepted ]; do sleep 1; done

# Download the delivery certificate: a PDF that states what was proved and embeds the proof.
curl -sS --fail-with-body -o certificate.pdf "$API/v1/mails/$id/certificate" -H "Authorization: Bearer $KEY"

# List the latest mails.
curl -sS --fail-with-body "$API/v1/mails?limit=10" -H "Authorization: Bearer $KEY" |
    jq -r '.mails[] | [.created, .stage, .to, .subject] | @tsv'
