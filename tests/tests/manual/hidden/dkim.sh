# Checks who can have mail signed on a host that install.sh has set up.
# shellcheck shell=bash

# check_finds LEVEL TEXT: a finding of `fairpost-gateway check`, once Postfix has reloaded its settings.
check_finds() {
    until grep -E "^$1 .*$2" <(runuser -u fairpost-gateway -- fairpost-gateway check --all | tee findings); do
        cat findings
        sleep 1
    done
}

invitation_is_signed() {
    SWAKS_OPT_auth_password=$(cat /etc/fairpost-gateway/submission.secret) swaks --protocol LMTP \
        --server 127.0.0.1:10025 --auth-user postfix --from anna@example.org --to "$1"
    # This host has no network, so the invitation stays in the queue.
    local filter="select(.queue_name == \"deferred\" and .recipients[0].address == \"$1\") | .queue_id" id
    until id=$(postqueue -j | jq -er "$filter"); do sleep 1; done
    expect 0 '^DKIM-Signature: .*d=example.org' postcat -hq "$id"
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
    expect 0 '^unix:opendkim/fairpost.sock$' postconf -Ph 10588/inet/smtpd_milters
    postconf -MX 10588/inet fairpost-connector-cleanup/unix

    # A port that trusts its machine is reported, and the script closes it again.
    postconf -P 127.0.0.1:10026/inet/mynetworks=127.0.0.0/8
    postfix reload
    check_finds note 'takes mail without a login'
    rm /etc/postfix/fairpost-relay.pem
    sh $scripts/restrict-dkim.sh
    systemctl restart fairpost-gateway
    check_finds ok 'takes no mail from here without a login'
    invitation_is_signed dora@example.net
}
