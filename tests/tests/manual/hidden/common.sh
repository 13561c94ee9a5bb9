# Functions that a page calls with <!-- test: FUNCTION -->, out of the reader's sight: see page.rs.

stop() { systemctl stop "${@/#/fairpostd@}"; }
start() {
    systemctl start "${@/#/fairpostd@}"
    fairpostctl health --wait 240
}

# expect CODE PATTERN COMMAND...: the command exits with this code, and prints a matching line.
expect() {
    local code=0
    "${@:3}" > said 2>&1 || code=$?
    cat said
    [ $code = "$1" ] && grep -qE -- "$2" said
}

# Has two operators sign a copy each.
apply_change() {
    for operator in ada ben; do
        cp cluster.change from-$operator
        fairpostctl change approve --operator $operator.key from-$operator
    done
    expect 1 'only 1 approvals' fairpostctl change apply from-ada
    expect 0 '^fine' fairpostctl change apply --wait 240 from-ada from-ben
    expect 0 'is up to date' fairpostctl change fetch
}

create_user() { [ -e "$1.id" ] || fairpost identity new "$1@example.org" --out "$1.id" --ca ca; }

seal_mail() {
    create_user sender
    create_user recipient
    fairpost identity card recipient.id > recipient.card
    printf 'From: sender@example.org\nTo: recipient@example.org\nSubject: Notice\n\nThe lease ends.\n' > notice.eml
    fairpost seal --identity sender.id --to recipient.card --cluster cluster.trust notice.eml > "$1"
}

deliver_mail() {
    mail=$(mktemp XXXXXX.delivered)
    seal_mail "$mail"
    expect 0 'The lease ends' fairpost open --identity recipient.id --cluster cluster.trust "$mail"
}

proofs_are_served() {
    for mail in *.delivered; do fairpost proof --identity sender.id --cluster cluster.trust "$mail" > proof; done
}

create_anna() { fairpost identity new anna@example.org --out anna.id > anna.csr; }

save_server_certificate() { fairpostctl cert show --cluster cluster.trust n1 > n1.pem; }
dry_run() { fairpostctl change apply --dry-run cluster.change; }
await_history() { until grep -E '^history .* 4 of 4' <(fairpostctl status); do sleep 1; done; }
