# Faults and checks for the keys of operators, auditors and CAs.

create_successors() {
    fairpostctl auditor new --out audit.key > audit.pub
    fairpostctl ca init --dir next-ca --name 'Next CA'
    cp next-ca/ca.crt next-ca.crt
}

operators_are_warned() {
    local two=(--name post --card n1.card --operator ada.pub --operator ben.pub --anchor ca/ca.crt)
    expect 0 'warning: 2 of 2 operators' fairpostctl proposal new "${two[@]}"
    test -z "$(grep 'warning.*skew' said)"
    expect 0 'warning: the allowed clock skew of 10 ms' fairpostctl proposal new "${two[@]}" --skew-ms 10
    expect 0 '^warning +2 of 2 operators' fairpostctl operator remove cleo.pub
    expect 0 'has not approved' fairpostctl key refresh
    test -z "$(grep -E 'warning|approves|has approved' said)"

    # The file ends with the approval's signature.
    fairpostctl key refresh > forged.change
    expect 0 'has approved' fairpostctl change approve forged.change
    body=$(grep -v -e ----- forged.change | base64 -d | head -c -64 | cat - <(head -c 64 /dev/zero) | base64 -w 64)
    printf '%s\n' "$(head -1 forged.change)" "$body" "$(tail -1 forged.change)" > forged.change
    expect 1 'invalid approval' fairpostctl change show forged.change

    expect 1 'must be in' fairpostctl node init --system --name n9 --address n1.example.org:7409 --state elsewhere
    expect 0 'is locked' fairpostctl share close --member n1
    expect 2 'without n2' fairpostctl share close --member n2
    expect 0 'is locked' fairpostctl share close --member n2 --force
    stop n1 n2
    start n1 n2
}

auditors_run_their_commands() {
    local FAIRPOSTCTL_OPERATOR=monitor.key
    fairpostctl storage scrub --operator ada.key --timeout 20
    for command in 'health --wait 60' status 'storage status' 'cert expiry' 'upgrade status' 'exchange list'; do
        fairpostctl $command --timeout 20
    done
    for command in 'backup save audited.backup' audit 'evidence export --node n2 --out audited.evidence' \
        'cert revocations' refusals; do
        expect 1 'evidence_readers = ' fairpostctl $command --timeout 20
        fairpostctl $command --timeout 20 --operator backup.key
    done
    expect 1 read-only fairpostctl share close --member n1 --operator backup.key
}

lose_n4_and_start_n5() {
    create_successors
    stop n4
    expect 75 '--replace-member n4=.*--remove-member n4' fairpostctl operator remove cleo.pub
    fairpostctl node init --system --name n5 --address n5.example.org:7400 --joins cluster.trust > n5.card
    fairpostctl node start n5
}

leaked_operator_is_removed() {
    apply_change
    expect 1 'not an operator key' fairpostctl status --timeout 20 --operator cleo.key
    fairpostctl health --wait 60 --operator cleo-2.key
}

leaked_ca_is_removed() {
    expect 0 '^warning .*tolerate 0 compromised' fairpostctl change show cluster.change
    fairpost identity check sender.id --cluster cluster.trust
    apply_change
    expect 4 . fairpost identity check sender.id --cluster cluster.trust
    rm -r ca sender.id recipient.id
    mv next-ca ca
    deliver_mail
}
