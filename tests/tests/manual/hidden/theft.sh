# Checks for the runbook about a stolen gateway.

gateway() { runuser -u fairpost-gateway -- fairpost-gateway "$@"; }

submit_as_anna() {
    SWAKS_OPT_auth_password=$(cat /etc/fairpost-gateway/submission.secret) swaks --protocol LMTP \
        --server 127.0.0.1:10025 --auth-user postfix --from anna@example.org --to "$1"
}

export_anna() {
    gateway customer export anna@example.org --out "/var/lib/fairpost-gateway/$1"
    install -m 0600 "/var/lib/fairpost-gateway/$1" "$1"
}

thief_copies_the_gateway() {
    # No OpenDKIM runs on this host.
    postconf -P 127.0.0.1:10026/inet/smtpd_milters=
    postfix reload
    submit_as_anna ben@example.net
    cp -r /etc/fairpost-gateway loot
    export_anna stolen.id
    fairpost identity check stolen.id --cluster cluster.trust
}

theft_has_ended() {
    expect 4 . fairpost identity check stolen.id --cluster cluster.trust
    fairpost identity new anna@example.org --out forged.id --ca loot/ca
    expect 4 . fairpost identity check forged.id --cluster cluster.trust
    grep -x anna@example.org old-certificates.pem

    submit_as_anna carl@example.net
    export_anna current.id
    fairpost identity check current.id --cluster cluster.trust
    # A certificate request shows the public key.
    for id in stolen current; do fairpost identity request $id.id | openssl req -noout -pubkey > $id.pub; done
    expect 1 differ cmp stolen.pub current.pub

    # The thief's key decrypts no new identity.
    cp -a /var/lib/fairpost-gateway loot/data
    sed -i 's|^data = .*|data = "data"|' loot/gateway.toml
    expect 1 'can decrypt' fairpost-gateway customer export anna@example.org --out again.id --config loot/gateway.toml

    until grep -q '"undecidable_mails": 1' <(gateway status -o json); do sleep 1; done
}
