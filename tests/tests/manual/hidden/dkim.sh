# Checks who can have mail signed on a host that install.sh has set up.
# shellcheck shell=bash

# check_finds LEVEL TEXT: a finding of `fairpost-gateway check`, once Postfix has reloaded its settings.
check_finds() {
    until grep -E "^$1 .*$2" <(runuser -u fairpost-gateway -- fairpost-gateway check --all | tee findings); do
        cat findings
        sleep 1
    done
}

# queued_header RECIPIENT: the header of a mail that is deferred, since this host has no network.
queued_header() {
    local filter="select(.queue_name == \"deferred\" and .recipients[0].address == \"$1\") | .queue_id" id
    until id=$(postqueue -j | jq -r "$filter" | grep -m 1 .); do sleep 1; done
    postcat -hq "$id"
}

invitation_is_signed() {
    SWAKS_OPT_auth_password=$(cat /etc/fairpost-gateway/submission.secret) swaks --protocol LMTP \
        --server 127.0.0.1:10025 --auth-user postfix --from anna@example.org --to "$1"
    expect 0 '^DKIM-Signature: .*d=example.org' queued_header "$1"
}

connector_signs_nothing() {
    postfix reload
    until swaks --server 127.0.0.1:10588 --tls --from eve@example.org --to "$1"; do sleep 1; done
    expect 0 '^From: eve@example.org' queued_header "$1"
    [ "$(grep -c ^DKIM-Signature said)" = 0 ]
}

only_the_gateway_gets_dkim_signatures() {
    local as_nobody=(runuser -u nobody --) scripts=/usr/share/fairpost/postfix
    local forgery=(env HOME=/ swaks --server 127.0.0.1:10026 --from ceo@example.org --to eve@example.net)
    local connect='import socket; socket.socket(socket.AF_UNIX).connect("/var/spool/postfix/opendkim/fairpost.sock")'
    opendkim -P /var/spool/postfix/opendkim/pid < /dev/null > /dev/null
    check_finds ok 'accepts the gateway.s login'
    grep 'takes no mail from here without a login' findings
    grep 'mail from this domain is signed\|_domainkey.example.org could not be looked up' findings
    invitation_is_signed ben@example.net

    expect 24 '554 5.7.1' "${as_nobody[@]}" "${forgery[@]}"
    expect 28 '535 ' "${as_nobody[@]}" "${forgery[@]}" --tls --auth PLAIN --auth-user gateway --auth-password guess
    expect 1 PermissionError "${as_nobody[@]}" /usr/bin/python3 -c "$connect"
    expect 1 refused bash -c ': < /dev/tcp/127.0.0.1/8891'

    # A new secret needs no restart.
    openssl rand -hex 32 > /etc/fairpost-gateway/submission.secret
    check_finds '[a-zA-Z]+' 'login relay.address: .*535'
    sh $scripts/add-login.sh
    invitation_is_signed carl@example.net

    sh $scripts/add-port.sh connector
    echo 'example.org OK' > /etc/postfix/fairpost-connector-domains
    install -m 0600 /etc/postfix/fairpost-relay.pem /etc/postfix/connector.pem
    postconf -P 10588/inet/smtpd_tls_chain_files=/etc/postfix/connector.pem
    expect 0 '^unix:opendkim/fairpost.sock$' postconf -Ph 10588/inet/smtpd_milters
    connector_signs_nothing fred@example.net

    # The script closes the ports of an older installation too.
    postconf -PX fairpost-connector-cleanup/unix/milter_header_checks
    postconf -P 127.0.0.1:10026/inet/mynetworks=127.0.0.0/8
    postfix reload
    check_finds note 'takes mail without a login'
    rm /etc/postfix/fairpost-relay.pem
    sh $scripts/restrict-dkim.sh
    systemctl restart fairpost-gateway
    check_finds ok 'takes no mail from here without a login'
    invitation_is_signed dora@example.net
    connector_signs_nothing gina@example.net
}
