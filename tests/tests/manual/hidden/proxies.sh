# Runs real proxies, with the configurations that the manual prints.

# Prints the manual's code block in this language.
printed() { sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/{//!p}" "$OPS/../docs/operating/proxies.md"; }

start_http_proxy() {
    echo '127.0.0.1 proxy.example.org' >> /etc/hosts
    printf 'Listen 127.0.0.1\nPort 3128\nConnectPort 7400\nMaxClients 100\nTimeout 600\n' > tinyproxy.conf
    setsid tinyproxy -d -c tinyproxy.conf > tinyproxy.log 2>&1 &
    until (: < /dev/tcp/127.0.0.1/3128); do sleep 0.1; done
}

# Runs a command for which the servers' names lead to a closed port.
walled_in() {
    sed -E 's/^127.0.0.[0-9] (n[0-9])/127.0.9.9 \1/' /etc/hosts > walled.hosts
    unshare --mount sh -ec 'mount --bind walled.hosts /etc/hosts; exec env "$@"' sh "$@"
}

only_the_proxy_leads_out() {
    local proxy=http://proxy.example.org:3128
    expect 75 . walled_in fairpostctl health
    expect 75 . walled_in HTTPS_PROXY=$proxy NO_PROXY=.example.org fairpostctl health
    for variable in HTTPS_PROXY https_proxy grpc_proxy ALL_PROXY; do
        walled_in $variable=$proxy fairpostctl health --wait 60
    done
    walled_in HTTPS_PROXY=$proxy fairpostctl cert show n1 | cmp - n1.pem
    seal_mail proxied.eml
    expect 0 'The lease ends' walled_in HTTPS_PROXY=$proxy \
        fairpost open --identity recipient.id --cluster cluster.trust proxied.eml
}

clients() { python3 "$HIDDEN/clients.py" "$@"; }

haproxy_limits_each_client() {
    printf '\n[limits]\nfirst_request_millis = 300000\n' >> /etc/fairpost/n1/fairpostd.toml
    systemctl restart fairpostd@n1
    {
        printed haproxy
        printf 'listen anonymous\nbind 127.0.0.1:7402\nserver n1 127.0.0.1:7401\n'
        printf 'listen unlisted\nbind 127.0.0.1:7403\nserver n2 127.0.0.2:7400 send-proxy-v2\n'
    } > haproxy.cfg
    haproxy -D -f haproxy.cfg
    fairpostctl health --wait 120
    [ "$(clients hold 7400 127.0.1.{1..150})" = 150 ]
    [ "$(clients hold 7400 $(printf '127.0.2.1 %.0s' {1..40}))" = 32 ]
    [ "$(clients visit 7400 $(printf '127.0.2.2 %.0s' {1..200}))" -lt 200 ]

    [ "$(clients hold 7402 127.0.1.{1..150})" -le 128 ]
    until grep 'refusing connections.*proxy_protocol_from' "$FAIRPOST_UNITS/n1.log"; do sleep 0.1; done
    [ "$(clients hold 7403 127.0.1.1)" = 0 ]
    until grep 'not in proxy_protocol_from' "$FAIRPOST_UNITS/n2.log"; do sleep 0.1; done
}

nftables_limits_bytes() {
    printed nft | nft -f -
    clients upload 7400 127.0.0.1
    expect 0 'counter packets 0 ' nft list table inet fairpost_rate
    clients upload 7400 127.0.2.3
    expect 0 'counter packets [1-9]' nft list table inet fairpost_rate
    deliver_mail
}
