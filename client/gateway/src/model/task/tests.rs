use super::{ExchangeAction as E, MailAction as M, MailingAction as G, *};

/// A task of each kind, with the name that 0.9.0 stored, its lane and its label.
fn examples() -> Vec<(Task, &'static str, &'static str, &'static str)> {
    let (mail, exchange, mailing) = (&MailId::new("5f"), &Exchange::new("9e"), &MailingId::new("m7"));
    let attempt = |number, is_link_only| Attempt { number, is_link_only };
    let report = || "0a1b".to_owned();
    vec![
        (M::Deliver.on(mail), "deliver:5f", "11", "deliver"),
        (M::Retry { attempt: attempt(2, true) }.on(mail), "retry:5f:link-2", "11", "deliver"),
        (M::Reinvite { attempt: attempt(0, false) }.on(mail), "reinvite:5f:attached-0", "11", "deliver"),
        (M::Resend.on(mail), "resend:5f", "01", "deliver"),
        (M::Remind { number: 5 }.on(mail), "remind:5f:5", "13", "remind"),
        (M::Post.on(mail), "post:5f", "21", "post"),
        (M::Follow.on(mail), "follow:5f", "22", "follow"),
        (M::Withdraw.on(mail), "withdraw:5f", "22", "withdraw"),
        (M::Notify { stage: Stage::Accepted }.on(mail), "notify:5f:accepted", "13", "notify"),
        (M::NotifyPosted.on(mail), "notify:5f:posted", "13", "notify"),
        (M::NotifyCertificate.on(mail), "notify:5f:certificate", "13", "notify"),
        (M::NotifyWithdrawal.on(mail), "notify:5f:recipient", "13", "notify"),
        (M::NotifyCopy { number: 1 }.on(mail), "copy:5f:1", "13", "notify"),
        (M::Report { report: report() }.on(mail), "report:5f:0a1b", "13", "notify"),
        (M::Reissue { occasion: 1_772_443_800_000 }.on(mail), "reissue:5f:1772443800000", "24", "notify"),
        (M::Call { stage: Stage::Undeliverable }.on(mail), "call:5f:undeliverable", "21", "call"),
        (M::CallReport { report: report() }.on(mail), "call-report:5f:0a1b", "21", "call"),
        (E::NotifyAcceptance.on(exchange), "accepted:9e", "01", "notify"),
        (E::NotifyUnfinished.on(exchange), "unfinished:9e", "01", "notify"),
        (E::Receive.on(exchange), "receive:9e", "22", "follow"),
        (
            E::CallReceived { topic: ReceivedTopic::Ended }.on(exchange),
            "call-received:9e:ended",
            "21",
            "call",
        ),
        (E::Record.on(exchange), "record:9e", "21", "record"),
        (E::Erase.on(exchange), "erase:9e", "24", "erase"),
        (G::SendRow { start: 1_772, number: 4 }.on(mailing), "row:m7:1772:4", "23", "mailing"),
        (G::Summarize { watcher: 3 }.on(mailing), "summary:m7:3", "23", "notify"),
    ]
}

#[test]
fn every_action_is_written_and_parsed_as_released() {
    let kinds: Vec<_> = examples().iter().map(|(task, ..)| task.kind()).collect();
    assert_eq!(kinds, TaskKind::ALL, "each action has an example");
    for (task, name, lane, label) in examples() {
        assert_eq!((task.name().as_str(), task.kind().lane().as_str(), task.label()), (name, lane, label));
        assert_eq!(Task::from_name(name), Some(task));
    }
}

#[test]
fn every_stage_and_topic_is_parsed_as_written() {
    let (mail, exchange) = (&MailId::new("5f"), &Exchange::new("9e"));
    let stages = Stage::ALL.into_iter().flat_map(|stage| [M::Notify { stage }, M::Call { stage }]);
    let topics = ReceivedTopic::ALL.map(|topic| E::CallReceived { topic }.on(exchange));
    for task in stages.map(|action| action.on(mail)).chain(topics) {
        assert_eq!(Task::from_name(&task.name()), Some(task));
    }
}

#[test]
fn an_unknown_or_incomplete_name_is_no_task() {
    for name in ["", "deliver", "print:5f", "notify:5f", "notify:5f:printed", "remind:5f:x", "row:m7:1772"] {
        assert_eq!(Task::from_name(name), None, "{name}");
    }
}

#[test]
fn actions_with_one_word_have_one_priority() {
    for kind in TaskKind::ALL {
        let mut namesakes = TaskKind::ALL.iter().filter(|other| other.word() == kind.word());
        assert!(namesakes.all(|other| other.lane() == kind.lane()), "{kind:?}");
    }
}

#[test]
fn the_table_says_which_tasks_send_mail_and_which_to_the_sender() {
    let kinds = |is_listed: fn(TaskKind) -> bool| {
        let kinds = TaskKind::ALL.iter().filter(|kind| is_listed(**kind));
        kinds.map(|kind| format!("{kind:?}")).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(kinds(TaskKind::is_for_sender), "Notify NotifyPosted NotifyCertificate NotifyCopy Report");
    assert_eq!(
        kinds(|kind| !kind.sends_mail()),
        "Post Follow Withdraw Reissue Call CallReport Receive CallReceived Record Erase SendRow"
    );
}

#[test]
fn the_manual_lists_every_label() {
    let manual = include_str!("../../../../../docs/reference/metrics.md");
    for metric in ["`fairpost_gateway_task_seconds`", "`fairpost_gateway_task_failures_total`"] {
        let row = manual.lines().find(|line| line.starts_with(&format!("| {metric}"))).unwrap();
        assert!(TaskKind::ALL.iter().all(|kind| row.contains(&format!("`{}`", kind.label()))), "{row}");
    }
}
