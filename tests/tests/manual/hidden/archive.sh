# For docs/evidence/archive.md.

# Leaves a stopped gateway with an accepted and a declined letter, and a seal from archive_pki.py.
prepare_gateway_for_archive() {
    printf '#!/bin/sh\nexec "%s" -W ignore -m pyhanko "$@"\n' "$PROGRAMS/../pyhanko/bin/python" > "$HOST/bin/pyhanko"
    chmod +x "$HOST/bin/pyhanko"
    echo '127.0.0.1 tsa.example.org' >> /etc/hosts
    read -r _ < <(python3 "$HIDDEN/archive_pki.py" 2> pki.log)
    cat pki/root-?.pem > roots.pem

    fairpost-gateway demo --dir demo -- bash -euo pipefail -c "$(declare -f send_letters); send_letters"
    cp demo/cluster/cluster.trust .
    local home=/etc/fairpost-gateway
    cp -a demo/gateway/. demo/cluster $home
    # These have the demo's seal. The gateway makes them again.
    rm -r $home/data/files/evidence
    cat pki/seal.pem pki/root-1.pem > $home/seal.crt
    cp pki/seal.key $home
    sed -i 's|"../cluster|"cluster|; s|"B-T"|"B-LT"|; s|^timestamp_url.*|timestamp_url = "http://tsa.example.org"|' \
        $home/gateway.toml
    mkdir /var/lib/fairpost-gateway
    chown -R fairpost-gateway: $home /var/lib/fairpost-gateway
}

send_letters() {
    local letter='{"from": "anna@example.org", "to": "ben@example.net", "subject": "Eviction", "text": "Arrears."}'
    for action in accept decline; do
        id=$(curl -fsS -H "Authorization: Bearer $FAIRPOST_API_KEY" "$FAIRPOST_API/v1/mails" --json "$letter" |
            jq -r .id)
        curl -fsS -X POST "$FAIRPOST_DEMO/mails/$id/$action"
    done
}

# Prints all that a directory reveals without a key: its files, the PDFs' pages, and the mails inside them.
readable_text() {
    find "$1" -type f -exec cat {} +
    for pdf in $(find "$1" -name '*.pdf'); do
        pdftotext "$pdf" -
        rm -f letter.eml
        if fairpost verify --cluster cluster.trust --output letter.eml "$pdf" && [ -e letter.eml ]; then
            cat letter.eml
        fi
    done
}

archive_has_no_letter() {
    runuser -u fairpost-gateway -- \
        fairpost-gateway export --with-content --out /var/lib/fairpost-gateway/full example.org
    readable_text /var/lib/fairpost-gateway/full > full.text
    readable_text archive > archive.text
    for word in Eviction Arrears; do
        grep -q $word full.text
        expect 1 '^0$' grep -c $word archive.text
    done
    [ "$(find archive -name certificate.pdf | wc -l)" = 2 ]
    accepted=$(awk -F, '$6 == "accepted" { print $12 }' archive/*/index.csv)
    ln -s archive/*/"$accepted"/certificate.pdf .
    cp certificate.pdf never.pdf
}

archive_scenario() {
    FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME=+0d LD_PRELOAD='/usr/$LIB/faketime/libfaketime.so.1' \
        "$PROGRAMS/../pyhanko/bin/python" -B -W ignore "$HIDDEN/archive_years.py" "$1"
}
