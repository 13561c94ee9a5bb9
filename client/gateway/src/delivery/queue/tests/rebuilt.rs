//! Tests that a restore rebuilds the mails whose files survive.

use std::process::Command;

use fairpost::{Proof, Verdict, verify};
use fairpost_mime::dsn;

use super::answers::PICKUP;
use super::evidence::contents;
use super::fixture::QueueGateway;
use crate::admin::backup::{self, Aftermath, Survivors};
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::cleanup::run_cleanup;
use crate::delivery::queue::{deliver, perform, requests};
use crate::model::custody::MailFile;
use crate::model::mail_status::Cause;
use crate::model::{Attempt, ExchangeAction, Mail, MailAction, Stage};
use crate::testing::{address, postgres, stored_file, submit};

pub(super) const LETTER: &str = "The rent rises.";
/// A sender who has no identity in the backup.
pub(super) const NEW_SENDER: &str = "carl@example.org";

impl QueueGateway {
    /// Takes a backup, runs `meanwhile`, and continues with the backup and the surviving files.
    pub(super) async fn rebuild_after<T>(
        &mut self,
        meanwhile: impl AsyncFnOnce(&mut Self) -> T,
    ) -> (T, Aftermath) {
        Box::pin(self.rebuild_into(None, meanwhile)).await
    }

    async fn rebuild_into<T>(
        &mut self,
        database: Option<String>,
        meanwhile: impl AsyncFnOnce(&mut Self) -> T,
    ) -> (T, Aftermath) {
        let old = Config::clone(&self.gateway.config);
        let directory = old.data.with_added_extension("backup");
        Box::pin(backup::save(&old, &directory)).await.unwrap();
        let result = Box::pin(meanwhile(self)).await;
        self.mails_for("");
        let config = Config { data: old.data.with_added_extension("restored"), database, ..old.clone() };
        let survivors = Survivors::At(old.files());
        let (summary, aftermath) =
            Box::pin(backup::restore_with(&config, &directory, &survivors, None)).await.unwrap();
        assert_eq!((&summary.missing_files, &aftermath.recovery.failed_acts), (&vec![], &vec![]));
        self.gateway = Gateway::open_existing(config).await.unwrap();
        (result, aftermath)
    }

    /// Submits a mail to Ben, with these further header fields, and leaves it in the queue.
    pub(super) async fn submit_from(&self, sender: &str, fields: &str) -> Mail {
        let id = crate::model::random_id();
        let mail = format!(
            "From: {sender}\r\nSubject: Rent\r\nMessage-ID: <{id}@example.org>\r\n{fields}\r\n{LETTER}\r\n"
        );
        submit(&self.gateway, sender, "ben@example.net", &mail).await.unwrap()
    }

    pub(super) async fn send_from(&mut self, sender: &str, fields: &str) -> Mail {
        let mail = self.submit_from(sender, fields).await;
        self.run_due().await;
        self.mails_for("");
        mail
    }

    /// The verdict on the last certificate that has been mailed to this sender.
    fn mailed_verdict(&mut self, sender: &str) -> Verdict {
        let mut files = self.mails_for(sender).into_iter().flat_map(|mail| mail.files);
        let (_, pdf) = files.rfind(|(name, _)| name.ends_with("certificate.pdf")).unwrap();
        verify::verify(&Proof::parse(&contents(&pdf).proof).unwrap(), &self.cluster.trust).unwrap().verdict
    }
}

async fn check_open_mail(mut queue: QueueGateway, database: Option<String>) {
    let ((mail, delivery), aftermath) = queue
        .rebuild_into(database, async |queue| {
            let mail = queue
                .send_from(NEW_SENDER, "Fairpost-Passphrase: harbour\r\nFairpost-Reminders: 1d\r\n")
                .await;
            (queue.reload(&mail).await, queue.delivery(&mail).await)
        })
        .await;
    assert!(aftermath.recovery.rebuilt_mails == 1 && aftermath.lost_mails.is_empty(), "{aftermath:?}");
    queue.run_due().await;
    assert!(queue.mails_for("ben@").is_empty());
    assert_eq!((queue.reload(&mail).await, queue.delivery(&mail).await), (mail.clone(), delivery));
    assert!(queue.gateway.store.is_queued(&MailAction::Remind { number: 0 }.on(&mail.id)).await);
    assert!(!queue.timeline(&mail).await.contains(&"invitation_unconfirmed"));

    assert!(!queue.accept_with_passphrase(&mail, "dock").await.contains(LETTER));
    assert!(queue.accept(&mail).await.contains(LETTER));
    queue.advance_minutes(1).await;
    assert_eq!(queue.mailed_verdict(NEW_SENDER), Verdict::Released);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rebuilt_mail_keeps_link_factor_and_options() {
    Box::pin(check_open_mail(QueueGateway::with_sent_mail("", "").await.0, None)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_mail_is_rebuilt_from_and_into_postgresql() {
    let server = postgres::Server::start();
    let (queue, _) = QueueGateway::on_postgresql(&server).await;
    // The fixture's own mail has its row in SQLite, so it would count as lost.
    queue.gateway.store.files().remove(&queue.mail.sealed_file()).await.unwrap();
    queue.run_due().await;
    Box::pin(check_open_mail(queue, Some(server.database("restored").await))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn both_parties_keep_a_lost_acceptance() {
    for is_outcome_recorded in [false, true] {
        let (mut queue, _) = QueueGateway::with_sent_mail("", "").await;
        let (mail, _) = queue
            .rebuild_after(async |queue| {
                let mail = queue.send_from(NEW_SENDER, "").await;
                queue.accept(&mail).await;
                if is_outcome_recorded {
                    queue.advance_minutes(1).await;
                }
                mail
            })
            .await;
        queue.run_due().await;
        assert_eq!(queue.mailed_verdict(NEW_SENDER), Verdict::Released);
        assert_eq!(queue.timeline(&mail).await.contains(&"authenticated"), is_outcome_recorded);
        assert!(queue.accept(&mail).await.contains(LETTER));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unconfirmed_invitation_is_reported_and_not_sent() {
    let (mut queue, _) = QueueGateway::with_sent_mail("", "").await;
    let (mail, _) = queue
        .rebuild_after(async |queue| {
            let mail = queue.submit_from(NEW_SENDER, "Fairpost-Reminders: 1d\r\n").await;
            // The invitation waits for its turn at the relay.
            let task = ExchangeAction::Record.on(&mail.exchange);
            assert!(queue.gateway.store.is_queued(&task).await);
            Box::pin(perform(&queue.gateway, &task, None)).await.unwrap();
            mail
        })
        .await;
    queue.run_due().await;
    let [notice] = &queue.mails_for("")[..] else { panic!("one mail, to the sender") };
    assert!(notice.text.contains("cannot say whether we sent the invitation"), "{}", notice.text);
    assert!(!queue.gateway.store.is_queued(&MailAction::Remind { number: 0 }.on(&mail.id)).await);
    let steps = queue.timeline(&mail).await;
    assert!(steps.contains(&"invitation_unconfirmed") && !steps.contains(&"invited"), "{steps:?}");

    let cause = async |queue: &QueueGateway| queue.gateway.store.mail_status(&mail).await.unwrap().cause;
    assert_eq!(cause(&queue).await, Some(Cause::InvitationUnconfirmed));

    // The notice's advice works.
    requests::remind(&queue.gateway.store, &queue.reload(&mail).await, fairpost::now()).await.unwrap();
    queue.run_due().await;
    assert_eq!(cause(&queue).await, None);
    let link = queue.delivery(&mail).await.link;
    assert!(queue.mails_for("ben@").pop().unwrap().text.contains(link.expose_secret()));
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    assert!(queue.mails_for(NEW_SENDER).pop().unwrap().text.contains("cannot say whether we sent"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn a_certificate_states_the_unconfirmed_invitation() {
    let (mut queue, _) = QueueGateway::with_sent_mail("", "").await;
    let (mail, _) = queue
        .rebuild_after(async |queue| {
            let mail = queue.submit_from(NEW_SENDER, "").await;
            queue.gateway.store.save_record(&mail.exchange).await.unwrap();
            mail
        })
        .await;
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, stored_file(&queue.gateway, &mail.evidence_file()).await.unwrap()).unwrap();
    let text = Command::new("pdftotext").arg(file.path()).arg("-").output().unwrap().stdout;
    let text = String::from_utf8(text).unwrap().replace('\n', " ");
    assert!(text.contains("does not know whether it sent the invitation"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_invitation_leaves_without_a_record() {
    let mut queue = QueueGateway::new().await;
    let mail = queue.submit(PICKUP, "").await;
    let obstacle = queue.gateway.config.data.join("files").join(MailFile::Record.directory());
    std::fs::write(&obstacle, "").unwrap();
    queue.run_due().await;
    assert!(queue.mails_for("ben@").is_empty());
    std::fs::remove_file(obstacle).unwrap();
    queue.advance_minutes(1).await;
    assert_eq!((queue.mails_for("ben@").len(), queue.reload(&mail).await.stage), (1, Stage::Sent));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_submission_becomes_no_mail() {
    let (mut queue, _) = QueueGateway::with_sent_mail("", "").await;
    let (mail, aftermath) = queue
        .rebuild_after(async |queue| {
            // This leaves what a crash before the commit does.
            let mail = queue.submit_from(NEW_SENDER, "").await;
            let is_its_row = format!("WHERE exchange = '{}'", mail.exchange);
            queue.sql(&format!("DELETE FROM mails {is_its_row}; DELETE FROM deliveries {is_its_row}")).await;
            queue.advance_minutes(1).await;
            mail
        })
        .await;
    assert_eq!(aftermath.recovery.rebuilt_mails, 0);
    assert_eq!(aftermath.lost_mails.iter().map(|lost| &lost.exchange).collect::<Vec<_>>(), [&mail.exchange]);
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_keys_stay_replaced_and_serve_their_mails() {
    let (mut queue, _) = QueueGateway::with_sent_mail("", "").await;
    let anna = address("anna@example.org");
    let key =
        async |queue: &QueueGateway| queue.gateway.customers.stored(&anna).await.unwrap().unwrap().key_id();
    let ((mail, last_key), _) = queue
        .rebuild_after(async |queue| {
            queue.gateway.customers.replace(&anna).await.unwrap();
            let mail = queue.send_from(anna.as_str(), "").await;
            queue.gateway.customers.replace(&anna).await.unwrap();
            (mail, key(queue).await)
        })
        .await;
    assert_eq!(key(&queue).await, last_key);
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    assert_eq!(queue.reload(&mail).await.stage, Stage::Withdrawn);
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_return_late_are_rebuilt_once() {
    let (mut queue, _) = QueueGateway::with_sent_mail("", "").await;
    let (old_files, mut mail) = (queue.gateway.config.files(), None);
    queue.restore_after(async |queue| mail = Some(queue.send_from(NEW_SENDER, "").await)).await;
    let (mail, config) = (mail.unwrap(), Config::clone(&queue.gateway.config));
    Command::new("cp").arg("-an").arg(old_files).arg(&config.data).status().unwrap();
    let second = Gateway::open_existing(config.clone()).await.unwrap();
    tokio::try_join!(Box::pin(run_cleanup(&queue.gateway)), Box::pin(run_cleanup(&second))).unwrap();
    assert!(queue.mails_for("").is_empty(), "it is not reported as lost");
    assert_eq!(Box::pin(backup::after_restore(&config, None)).await.unwrap().recovery.rebuilt_mails, 0);
    assert_eq!(
        queue.query_i64(&format!("SELECT SUM(mails) FROM usage_counts WHERE sender = '{NEW_SENDER}'")).await,
        1
    );
    assert!(queue.accept(&mail).await.contains(LETTER));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_after_a_theft_takes_no_files() {
    let (mut queue, _) = QueueGateway::with_sent_mail("", "").await;
    let old = Config::clone(&queue.gateway.config);
    let directory = old.data.with_file_name("backup");
    Box::pin(backup::save(&old, &directory)).await.unwrap();
    let planted = queue.send_from(NEW_SENDER, "").await;
    let clean = Config { data: old.data.with_file_name("restored"), ..old.clone() };
    let with_old_files = Config { files: Some(old.files()), ..clean.clone() };
    let restore =
        async |config, survivors| Box::pin(backup::restore_with(config, &directory, &survivors, None)).await;

    let refusal = restore(&with_old_files, Survivors::Distrusted).await.unwrap_err();
    assert!(refusal.to_string().contains("a thief may have changed"), "{refusal:#}");
    let refusal = restore(&clean, Survivors::At(old.data.display().to_string())).await.unwrap_err();
    assert!(refusal.to_string().contains("has no gateway's files"), "{refusal:#}");
    assert!(!restore(&clean, Survivors::Distrusted).await.unwrap().1.has_surviving_files);
    let gateway = Gateway::open_existing(clean.clone()).await.unwrap();
    Box::pin(run_cleanup(&gateway)).await.unwrap();
    assert!(gateway.store.mail(&planted.id).await.unwrap().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_invitation_is_still_retried() {
    let (mut queue, _) = QueueGateway::with_sent_mail("", "").await;
    let (mail, _) = queue
        .rebuild_after(async |queue| {
            let mail = queue.send_from(NEW_SENDER, "").await;
            let (sent, reason) = (queue.reload(&mail).await, "554 listed".to_owned());
            deliver::handle_bounce(&queue.gateway, &sent, Attempt::default(), dsn::Cause::Provider, reason)
                .await
                .unwrap();
            queue.run_due().await;
            mail
        })
        .await;
    queue.run_due().await;
    assert_eq!(queue.mails_for("ben@").len(), 1);
    assert!(queue.timeline(&mail).await.contains(&"provider_refused"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_identity_is_reported() {
    let (mut queue, _) = QueueGateway::with_sent_mail("", "").await;
    let (_, aftermath) = queue
        .rebuild_after(async |queue| {
            let directory = queue.gateway.config.data.join("files/identities");
            std::fs::remove_dir_all(&directory).unwrap();
            queue.send_from(NEW_SENDER, "").await;
            std::fs::write(std::fs::read_dir(directory).unwrap().next().unwrap().unwrap().path(), "")
                .unwrap();
        })
        .await;
    assert!(aftermath.recovery.damaged_records.len() == 1 && !aftermath.recovery.is_complete());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_record_is_named() {
    let (mut queue, _) = QueueGateway::with_sent_mail("", "").await;
    let (name, aftermath) = queue
        .rebuild_after(async |queue| {
            let name = format!("records/{}", queue.send_from(NEW_SENDER, "").await.exchange);
            std::fs::write(queue.gateway.config.data.join("files").join(&name), "").unwrap();
            name
        })
        .await;
    assert_eq!((aftermath.recovery.is_complete(), aftermath.recovery.damaged_records), (false, vec![name]));
}
