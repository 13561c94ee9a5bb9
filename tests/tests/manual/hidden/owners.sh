# Faults and checks for what a server's owner does.

await_retirement() {
    for name in n1 n2 n3 n4; do
        until grep -q 'permanently and deleted its databases' "$FAIRPOST_UNITS/$name.log"; do sleep 1; done
    done
}

server_knows_its_memory() { grep -E 'sizing caches and threads.* memory_mib=[1-9]' "$FAIRPOST_UNITS/n1.log"; }

commands_judge_the_edited_file() {
    local config=/etc/fairpost/n1/fairpostd.toml
    cp $config intact.toml
    for edit in '1i tls = "tls-2027.pem"' '1i identity = "../n2/identity.key"' 's/^name = .*/name = "n9"/' \
        's|^trust = .*|trust = "absent.trust"|'; do
        sed "$edit" intact.toml > $config
        expect 1 "^fairpostctl: $config: " fairpostctl config validate --config $config
        expect 2 '^FAIL.* configuration .*'$config fairpostctl doctor --config $config
        expect 1 'config validate.* failed' fairpostctl node start n1
    done
    cat intact.toml > $config
}

misspelt_level_is_reported() {
    local log=(fairpostctl debug log --config /etc/fairpost/n1/fairpostd.toml)
    expect 0 'warning: "verbose" .* is not a level' "${log[@]}" verbose
    "${log[@]}" --reset
}

# Starts the server once with its keys elsewhere, as credentials are, and loses them. The owner's backup is left.
lose_credentials() {
    local directory=/etc/fairpost/$1
    cp -p "$directory/identity.key" "$1.identity"
    mkdir "$directory/credentials"
    mv "$directory"/{identity.key,tls.pem} "$directory/credentials"
    sed -i '1i identity = "credentials/identity.key"\ntls = "credentials/tls.pem"' "$directory/fairpostd.toml"
    systemctl restart "fairpostd@$1"
    stop "$1"
    sed -i 1,2d "$directory/fairpostd.toml"
    rm -r "$directory/credentials"
}

# A stand-in for ssh, whose every host is the directory `vault`.
create_vault() {
    mkdir "$HOST/vault"
    printf '#!/bin/sh\ncd %s && shift && exec sh -c "$*"\n' "$HOST/vault" | install /dev/stdin "$HOST/bin/ssh"
}

run_escrow_job() { sh -ec "$(cut -d ' ' -f 7- /etc/cron.d/fairpost-escrow-n1)"; }

fetch_escrow_file() { cp "/var/lib/fairpost/$1/share.escrow" "$1.escrow"; }
