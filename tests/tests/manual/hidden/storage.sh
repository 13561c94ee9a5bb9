# Faults and checks for the runbooks on disks and databases.

# On another machine, the servers' user has another ID.
move_disks() {
    stop "$1"
    chown -R 4711:4711 "/etc/fairpost/$1" "/var/lib/fairpost/$1"
}

rebuild() { runuser -u fairpost -- fairpostctl storage rebuild --config "/etc/fairpost/$1/fairpostd.toml" "${@:2}"; }

rebuild_needs_the_others() {
    expect 1 'in use|another process|running' rebuild n1 ledger
    stop n1 n2
    expect 75 'nothing was changed' rebuild n1 ledger --delete
    expect 75 'nothing was changed' rebuild n1 log
    start n1 n2
    fairpostctl storage scrub --timeout 20
}

evidence_is_whole() {
    expect 0 '^clean' fairpostctl audit --timeout 20
    proofs_are_served
}

rebuild_log_and_rotate_shares() {
    cp cluster.trust first.trust
    fairpostctl storage scrub --timeout 20
    stop n1
    expect 0 'log.damaged' rebuild n1 log
    systemctl start fairpostd@n1
    until grep '^n1 .*learner' <(fairpostctl status); do sleep 1; done
    # A second member without its log would end all elections.
    stop n2
    expect 75 'nothing was changed' rebuild n2 log
    systemctl start fairpostd@n2
    fairpostctl key refresh > cluster.change
    apply_change
    await_history
}

rebuild_history() {
    stop n1
    expect 0 'history.damaged' rebuild n1 history
    start n1
    await_history
    evidence_is_whole
}

hide_share() {
    fairpostctl storage paths --config "/etc/fairpost/$1/fairpostd.toml" | awk '$1 == "share" { print $2 }' > share.path
    stop "$1"
    mv "$(cat share.path)" hidden.share
    systemctl start "fairpostd@$1"
    until expect 2 degraded fairpostctl health; do sleep 1; done
}

return_share() { mv hidden.share "$(cat share.path)"; }
