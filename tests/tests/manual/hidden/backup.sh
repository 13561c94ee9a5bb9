# Faults and checks for the pages on backups and lost proofs.

current_epoch() {
    { fairpostctl status --timeout 20 -o json || true; } |
        python3 -c 'import json, sys; print(json.load(sys.stdin)["epoch"])'
}

end_first_epoch() {
    fairpostctl key refresh > cluster.change
    apply_change
    await_history
}

# Runs the guide's renewal where there is no backup, as when its disk is not mounted.
renewal_needs_the_backup() {
    sed -n '/^Nothing is erased inside/,/^###/s/^    //p' "$OPS/../docs/operating/backup.md" > renewal.sh
    grep -q next.backup renewal.sh
    mkdir unmounted
    cp -p cluster.trust backup.key unmounted
    (cd unmounted && if bash ../renewal.sh; then false; else test ! -e post.backup; fi)
    rm -r unmounted
}

damage_backup() {
    fairpostctl backup save --timeout 20 post.backup
    truncate -s -1 post.backup/0000-000000000000.evidence
    expect 4 'NOT valid' fairpostctl backup verify post.backup
}

undo_acknowledgements() {
    fairpostctl alarm acknowledge --timeout 20 --alarm history-lost --alarm proofs-lost --undo
    test ! -e /var/lib/fairpost/n1/proofs
}

name_a_saved_mail() {
    test ! -e next.backup
    # A mail still goes to the epoch before for some seconds after a change.
    until fairpostctl exchange list -o json | grep -m 1 -oP '"exchange": "\K[0-9a-f]+' > notice.id; do
        deliver_mail
    done
    fairpostctl backup save --timeout 20 post.backup

    # A run as root has left a file that the job's user can't read.
    local copy
    copy=$(mktemp -d -p /var/lib)
    cp -r post.backup cluster.trust backup.key "$copy"
    chown -R fairpost "$copy"
    chown root "$copy"/post.backup/0000-000000000000.evidence
    expect 0 'could not be read \(Permission denied\)' runuser -u fairpost -- fairpostctl backup save --timeout 20 \
        --cluster "$copy/cluster.trust" --operator "$copy/backup.key" "$copy/post.backup"
    rm -r "$copy"
}

deliver_mail_after_backup() {
    fairpostctl backup save --timeout 20 post.backup
    deliver_mail
    # n1 may not have been among the first three members.
    until fairpostctl backup save --timeout 20 --node n1 n1.backup &&
        [ "$(served n1.backup)" -gt "$(served post.backup)" ]; do
        sleep 1
    done
    expect 1 'stop it first' fairpostctl storage copy --data /var/lib/fairpost/n1/data --out too-early
}

# Searches for the share as text, and as bytes in either order.
copy_has_no_secret() {
    local share copy=/var/lib/fairpost/n1/proofs
    share=$(fairpostctl storage paths --config /etc/fairpost/n1/fairpostd.toml | awk '$1 == "share" { print $2 }')
    share=$(sed -n 's/^share = "\(.*\)"/\1/p' "$share")
    [ ${#share} = 64 ]
    expect 1 '^0$' grep -acF -e "$share" -e 'PRIVATE KEY' <(find $copy -type f -exec cat {} +)
    expect 1 '^0$' grep -acF -e "$share" -e "$(fold -w 2 <<< "$share" | tac | tr -d '\n')" \
        <(find $copy -type f -exec cat {} + | od -An -v -tx1 | tr -d ' \n')
    test -z "$(find $copy -name '*.toml' -o -name '*share*' -o -name 'ceremony*' -o -name '*.key')"
    fairpostctl health --wait 240
}

# Prints how many mails a new server gets from a restore with these arguments.
served() {
    rm -rf spare
    fairpostctl node init --dir spare --name n9 --address 127.0.0.1:1 --joins cluster.trust >&2
    fairpostctl backup restore --config spare/fairpostd.toml "$@" | sed -n 's/.* serves \([0-9]*\) .*/\1/p'
}

copy_restores_a_proof() {
    [ "$(served --data /var/lib/fairpost/n1/proofs post.backup)" -gt "$(served post.backup)" ]
    fairpostctl health --wait 240
    await_history
}

make_diverged_backup() {
    rm -r post.backup
    cp -r recovered.backup post.backup
    cp -r recovered.backup post.backup/diverged
}
