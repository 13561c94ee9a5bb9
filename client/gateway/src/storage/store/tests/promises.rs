//! Tests of the store's guarantees, on SQLite and PostgreSQL.

use std::collections::HashSet;

use fairpost::{Protocol, Span, Spool, Timestamp};
use futures::future::{join_all, try_join_all};

use crate::model::{
    DeliveryReport, Mail, MailAction, MailForPickup, MailId, PickupLink, Stage, Task, TaskOutcome,
};
use crate::storage::store::Store;
use crate::storage::store::tasks::{LEASE, LeasedTask};
use crate::testing::{new_storage_cipher, postgres, stored_mail};

/// Two gateways with one database.
struct Gateways {
    one: Store,
    two: Store,
}

impl Gateways {
    async fn open(database: &str, files: &str) -> Self {
        let vault = new_storage_cipher();
        let (one, two) =
            tokio::join!(Store::open(database, files, vault.clone()), Store::open(database, files, vault));
        Self { one: one.unwrap(), two: two.unwrap() }
    }

    async fn add(&self, id: &str) -> Mail {
        let mail = mail(id);
        assert!(self.one.add_mail(&mail, &[deliver(id)]).await.unwrap());
        mail
    }

    async fn stage(&self, id: &str) -> Stage {
        self.two.expect_mail(&MailId::new(id)).await.stage
    }

    /// Leases the due tasks, and returns their sorted names.
    async fn lease_due(&self, now: Timestamp) -> Vec<String> {
        let leased = self.two.take_tasks(now, 100).await.unwrap();
        let mut names: Vec<String> = leased.iter().map(|leased| leased.task.name()).collect();
        names.sort();
        names
    }
}

fn mail(id: &str) -> Mail {
    Mail {
        subject: "Kündigung \u{1f4e8}".to_owned(),
        message_id: "<1@example.org>".to_owned(),
        language: "de".to_owned(),
        protocol: Protocol::Cmp2,
        ..stored_mail(id)
    }
}

fn delivery(mail: &Mail, link: &str) -> MailForPickup {
    MailForPickup {
        link: PickupLink::new(link),
        exchange: mail.exchange.clone(),
        cluster: mail.cluster.clone(),
        sender: mail.sender.clone(),
        recipient: mail.recipient.clone(),
        language: mail.language.clone(),
        protocol: mail.protocol,
        created: mail.created,
        expires: mail.expires,
        identity: None,
        verdict: None,
        token: None,
    }
}

fn deliver(id: &str) -> Task {
    MailAction::Deliver.on(&MailId::new(id))
}

fn reached(stage: Stage) -> TaskOutcome {
    let at = Timestamp::from_seconds(1_772_450_000).filter(|_| stage.is_end());
    TaskOutcome::Reached { stage, at }
}

/// A mail that is submitted again, even concurrently at another gateway, is stored once.
async fn the_same_mail_is_stored_once(gateways: &Gateways) {
    let mail = mail("same");
    let repeats: Vec<Mail> =
        (0..8).map(|number| Mail { id: MailId::new(format!("same{number}")), ..mail.clone() }).collect();
    let tasks: Vec<[Task; 1]> = repeats.iter().map(|mail| [deliver(mail.id.as_str())]).collect();
    let stores = [&gateways.one, &gateways.two].into_iter().cycle();
    let added =
        repeats.iter().zip(&tasks).zip(stores).map(|((mail, tasks), store)| store.add_mail(mail, tasks));
    let added = try_join_all(added).await.unwrap();
    assert_eq!(added.iter().filter(|is_new| **is_new).count(), 1);

    let stored = gateways.two.mail_by_fingerprint(&mail.fingerprint).await.unwrap().unwrap();
    assert_eq!(stored, Mail { id: stored.id.clone(), ..mail });
    assert_eq!(
        gateways.lease_due(fairpost::now()).await,
        [deliver(stored.id.as_str()).name()],
        "only what was stored is sent"
    );
}

/// A mail's stage only advances, and it gets one final stage with one notification.
async fn a_mail_has_one_end(gateways: &Gateways) {
    let (id, now) = ("end", fairpost::now());
    gateways.add(id).await;
    let task = deliver(id);
    gateways.one.complete(&task, &reached(Stage::Sent)).await.unwrap();
    assert_eq!(gateways.stage(id).await, Stage::Sent);

    let final_stages = [Stage::Accepted, Stage::Expired, Stage::Withdrawn, Stage::Undeliverable];
    let completions = final_stages.map(|end| async move {
        let (store, task) = (if end == Stage::Expired { &gateways.two } else { &gateways.one }, deliver(id));
        store.complete(&task, &reached(end)).await
    });
    try_join_all(completions).await.unwrap();
    let end = gateways.two.expect_mail(&MailId::new(id)).await;
    assert!(
        final_stages.contains(&end.stage) && end.decided == Timestamp::from_seconds(1_772_450_000),
        "{end:?}"
    );
    for later in [Stage::Sent, Stage::Refused] {
        gateways.one.complete(&task, &reached(later)).await.unwrap();
        assert_eq!(gateways.one.expect_mail(&MailId::new(id)).await, end);
    }
    assert!(!gateways.one.mark_undeliverable(&MailId::new(id), "mailbox full").await.unwrap());
    assert_eq!(gateways.stage(id).await, end.stage);

    let name = end.stage.name();
    // The sender has no webhook to call.
    let expected = [format!("notify:end:{name}"), "notify:end:sent".to_owned(), "record:endend".to_owned()];
    let due: HashSet<String> =
        gateways.lease_due(now.plus(Span::from_seconds(60))).await.into_iter().collect();
    assert_eq!(due, expected.into_iter().collect());
}

/// A stage and its tasks are stored in one transaction, so a crash cannot separate them.
async fn a_stage_and_its_tasks_come_together(gateways: &Gateways) {
    let id = "together";
    gateways.add(id).await;
    let rename = async |from: &str, to: &str| {
        let statement = format!("ALTER TABLE tasks RENAME COLUMN {from} TO {to}");
        sqlx::query(sqlx::AssertSqlSafe(statement.as_str()))
            .execute(&*gateways.one.database.pool())
            .await
            .unwrap();
    };
    // With the column renamed, writing a stage works but adding a task fails.
    rename("tries", "attempts").await;
    assert!(gateways.one.complete(&deliver(id), &reached(Stage::Sent)).await.is_err());
    assert!(gateways.one.add_mail(&mail("never"), &[deliver("never")]).await.is_err());
    rename("attempts", "tries").await;
    assert_eq!(gateways.stage(id).await, Stage::Sealed);
    assert!(gateways.two.mail(&MailId::new("never")).await.unwrap().is_none());

    let webhook = "INSERT INTO api_webhooks (id, owner, url, events, secret, created, failing, failure, disabled) \
                   SELECT id, domain, '', '', encrypted_subject, 0, 0, '', 0 FROM mails WHERE id = $1";
    let database = &gateways.one.database;
    database.execute(sqlx::query(webhook).bind(id)).await.unwrap();
    gateways.one.complete(&deliver(id), &reached(Stage::Sent)).await.unwrap();
    database.execute(sqlx::query("DELETE FROM api_webhooks WHERE id = $1").bind(id)).await.unwrap();
    let due = gateways.lease_due(fairpost::now().plus(Span::from_seconds(10))).await;
    assert_eq!(
        due,
        ["call:together:sent", "follow:together", "notify:together:sent", "record:togethertogether"]
    );
}

/// Only one gateway gets a task until its lease expires.
async fn nobody_takes_a_task_twice(gateways: &Gateways) {
    let ids: Vec<String> = (0..40).map(|number| format!("task{number}")).collect();
    for id in &ids {
        gateways.add(id).await;
    }
    let now = fairpost::now();
    let stores = (0..8).map(|number| if number % 2 == 0 { &gateways.one } else { &gateways.two });
    let leased = join_all(stores.map(|store| store.take_tasks(now, 100))).await;
    let leased: Vec<_> = leased.into_iter().flat_map(Result::unwrap).collect();
    let tasks: HashSet<String> = leased.iter().map(|leased| leased.task.name()).collect();
    assert_eq!((leased.len(), tasks.len()), (ids.len(), ids.len()));
    assert!(leased.iter().all(|leased| leased.tries == 1));

    let lease_ends = now.plus(LEASE);
    let just_before = Timestamp::from_millis(lease_ends.millis() - 1).unwrap();
    assert_eq!(gateways.lease_due(just_before).await, [""; 0]);
    let again = gateways.one.take_tasks(lease_ends, 100).await.unwrap();
    assert_eq!(again.len(), ids.len(), "expired leases are granted again");
    assert!(again.iter().all(|leased| leased.tries == 2));

    gateways.one.make_due_now(&deliver("task0")).await.unwrap();
    assert_eq!(gateways.lease_due(fairpost::now()).await, ["deliver:task0"]);
}

/// Invitations go before notifications, but do not starve them.
async fn mails_go_before_notices(gateways: &Gateways) {
    let earlier = Timestamp::from_seconds(fairpost::now().seconds() - 60).unwrap();
    for number in 0..8 {
        let notify = MailAction::Notify { stage: Stage::Sent }.on(&MailId::new(format!("{number}")));
        gateways.one.make_due_now(&notify).await.unwrap();
        gateways.one.put_back(&LeasedTask { task: notify, tries: 0 }, earlier, false).await.unwrap();
        gateways.one.make_due_now(&deliver(&format!("{number}"))).await.unwrap();
    }
    let mut mails = Vec::new();
    for _ in 0..4 {
        let leased = gateways.two.take_tasks(fairpost::now(), 4).await.unwrap();
        assert_eq!(leased.len(), 4);
        mails.push(leased.iter().filter(|leased| leased.task.label() == "deliver").count());
    }
    assert_eq!(mails, [3, 3, 2, 0]);
}

/// Mails and deliveries are read back as they were written.
async fn what_is_stored_comes_back(gateways: &Gateways) {
    let sent = gateways.add("stored").await;
    for found in [
        gateways.two.mail(&MailId::new("stored")).await,
        gateways.two.mail_by_exchange(&sent.exchange).await,
        gateways.two.mail_by_fingerprint(&sent.fingerprint).await,
    ] {
        assert_eq!(found.unwrap().as_ref(), Some(&sent));
    }
    let newest = async |sender| gateways.two.database.newest_mails(sender, 10).await.unwrap();
    assert_eq!(newest(Some(&sent.sender)).await, [Mail { subject: String::new(), ..sent.clone() }]);
    assert_eq!((newest(None).await.len(), newest(Some(&sent.recipient)).await.len()), (1, 0));
    let stages = gateways.two.database.stages().await.unwrap();
    assert_eq!(
        stages.into_iter().filter(|(_, number)| *number > 0).collect::<Vec<_>>(),
        [(Stage::Sealed, 1)]
    );
    let now = fairpost::now().plus(Span::from_seconds(400));
    let backlog = gateways.two.database.backlog(now).await.unwrap();
    assert_eq!((backlog.all, backlog.overdue, backlog.failing), (1, 1, 0));
    gateways.two.mark_undeliverable(&MailId::new("stored"), "mailbox full").await.unwrap();
    assert_eq!(gateways.one.expect_mail(&MailId::new("stored")).await.bounce.unwrap(), "mailbox full");

    let mut delivery = delivery(&sent, "0123456789abcdef");
    assert!(gateways.one.add_delivery(&delivery).await.unwrap());
    let repeated = MailForPickup { link: PickupLink::new("other"), ..delivery.clone() };
    assert!(!gateways.two.add_delivery(&repeated).await.unwrap());
    assert_eq!(gateways.two.delivery(&delivery.link).await.unwrap().as_ref(), Some(&delivery));

    // Two gateways create an identity for the recipient at once, and both get the same one.
    let (one, two) = tokio::join!(
        gateways.one.keep_identity(&delivery.link, None, b"\0one"),
        gateways.two.keep_identity(&delivery.link, None, b"\0two")
    );
    delivery.identity = one.unwrap();
    assert!(delivery.identity.is_some() && delivery.identity == two.unwrap());
    gateways.two.keep_verdict(&delivery.link, 1, b"\xfftoken").await.unwrap();
    (delivery.verdict, delivery.token) = (Some(1), Some(b"\xfftoken".to_vec()));
    assert_eq!(gateways.one.delivery_by_exchange(&delivery.exchange).await.unwrap(), Some(delivery));
}

/// Old mails with a verdict are removed with their files. Open mails stay.
async fn old_mails_are_removed_with_files(gateways: &Gateways) {
    let (files, mut cases) = (gateways.one.files(), Vec::new());
    for (id, end) in [("over", Some(Stage::Accepted)), ("open", None)] {
        let mail = gateways.add(id).await;
        let link = format!("link of {id}");
        gateways.one.add_delivery(&delivery(&mail, &link)).await.unwrap();
        let stored = [mail.sealed_file(), mail.proof_file(), mail.certificate_file()];
        for name in &stored {
            files.put(name, Spool::of(&b"content"[..]).unwrap()).await.unwrap();
        }
        if let Some(end) = end {
            gateways.one.complete(&deliver(id), &reached(end)).await.unwrap();
        }
        cases.push((mail, link, stored, end.is_none()));
    }
    let incoming = mail("incoming");
    let incoming = delivery(&incoming, "link of another provider");
    gateways.one.add_delivery(&incoming).await.unwrap();
    gateways.one.add_received(&crate::model::ReceivedMail::of_pickup(&incoming, false), None).await.unwrap();

    let deadline = cases[0].0.expires;
    assert_eq!(gateways.two.remove_old(deadline).await.unwrap(), 0);
    let later = deadline.plus(Span::from_millis(1));
    assert_eq!(gateways.two.remove_old(later).await.unwrap(), 1, "a mail with a pending notification stays");
    let notify = MailAction::Notify { stage: Stage::Accepted }.on(&MailId::new("over"));
    gateways.one.complete(&notify, &TaskOutcome::Done).await.unwrap();
    assert_eq!(gateways.two.remove_old(later).await.unwrap(), 1);
    assert!(gateways.one.delivery(&PickupLink::new("link of another provider")).await.unwrap().is_none());
    for (mail, link, stored, is_kept) in cases {
        assert_eq!(gateways.one.mail(&mail.id).await.unwrap().is_some(), is_kept);
        assert_eq!(gateways.one.delivery(&PickupLink::new(&link)).await.unwrap().is_some(), is_kept);
        for name in stored {
            assert_eq!(files.get(&name).await.unwrap().is_some(), is_kept, "{name}");
        }
    }
}

async fn reports_are_kept_once_and_limited(gateways: &Gateways) {
    let (store, delay) = (&gateways.one, DeliveryReport::Delayed("451 later".to_owned()));
    assert!(store.add_report(&MailId::new("1"), &delay, None).await.unwrap());
    assert!(
        !gateways
            .two
            .add_report(&MailId::new("1"), &DeliveryReport::Delayed("451 again".to_owned()), None)
            .await
            .unwrap()
    );
    assert_eq!(store.report(&MailId::new("1"), &delay.id(None)).await.unwrap(), Some((delay, None)));
    for number in 0..25 {
        assert_eq!(
            store.add_report(&MailId::new("1"), &DeliveryReport::AutoReply, Some(&[number])).await.unwrap(),
            number < 20
        );
    }
    let id = DeliveryReport::AutoReply.id(Some(&[3]));
    assert_eq!(
        store.report(&MailId::new("1"), &id).await.unwrap(),
        Some((DeliveryReport::AutoReply, Some(vec![3])))
    );
    // A notification for each report, and no webhook to call.
    assert_eq!(gateways.lease_due(fairpost::now()).await.len(), 21);
}

/// The tests, each on an SQLite database of its own, and all of them on PostgreSQL.
macro_rules! promises {
    ($($promise:ident),* $(,)?) => {
        mod sqlite {
            $(
                #[tokio::test(flavor = "multi_thread")]
                async fn $promise() {
                    let directory = tempfile::tempdir().unwrap();
                    let path = directory.path().display();
                    let database = format!("sqlite://{path}/gateway.db?mode=rwc");
                    super::$promise(&super::Gateways::open(&database, &format!("{path}/files")).await).await;
                }
            )*
        }

        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "system, ci: needs PostgreSQL"]
        async fn postgresql_keeps_the_same_promises() {
            let server = postgres::Server::start();
            let directory = tempfile::tempdir().unwrap();
            let files = directory.path().display().to_string();
            $(
                let database = server.database(stringify!($promise)).await;
                $promise(&Gateways::open(&database, &files).await).await;
            )*
        }
    };
}

promises! {
    the_same_mail_is_stored_once,
    a_mail_has_one_end,
    a_stage_and_its_tasks_come_together,
    nobody_takes_a_task_twice,
    mails_go_before_notices,
    what_is_stored_comes_back,
    old_mails_are_removed_with_files,
    reports_are_kept_once_and_limited,
}
