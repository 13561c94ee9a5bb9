//! Tests of a mail's verdicts and of the notifications to its sender, with an in-process cluster and mail server.

use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost::{Proof, SealedMail, Spool, Verdict, delivery_certificate, verify};
use fairpost_fixtures::mock_cluster::Behaviour::{Dead, Honest};
use mail_parser::MessageParser;

use super::fixture::{QueueGateway, RelayedMail};
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::notify;
use crate::delivery::queue::poll_mail_outcome::poll;
use crate::delivery::queue::withdraw::withdraw;
use crate::model::{MailAction, Stage, TaskOutcome};

impl QueueGateway {
    /// Stores a task's outcome, as the queue does, and returns the mail's new stage.
    async fn complete(&mut self, outcome: TaskOutcome) -> Stage {
        let task = MailAction::Follow.on(&self.mail.id);
        self.gateway.store.complete(&task, &outcome).await.unwrap();
        self.mail = self.gateway.store.expect_mail(&self.mail.id).await;
        self.mail.stage
    }

    async fn file(&self, name: &str) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        std::io::Read::read_to_end(&mut self.gateway.store.files().get(name).await.unwrap()?, &mut bytes)
            .unwrap();
        Some(bytes)
    }

    /// The verdict that a certificate proves, and whether it has the sealed mail inside.
    fn verify_certificate(&self, pdf: &[u8]) -> (Verdict, bool) {
        let contents = delivery_certificate::read(pdf).unwrap().unwrap();
        let proof = Proof::parse(&contents.proof).unwrap();
        let verdict = verify::verify(&proof, &self.cluster.trust).unwrap().verdict;
        (verdict, contents.sealed.is_some_and(|sealed| sealed == self.sealed))
    }

    /// Sends the notification of this stage, checks its header, and returns the attached certificate.
    async fn notify_sender(&mut self, stage: Stage) -> Option<Vec<u8>> {
        let result = notify::send_stage(&self.gateway, self.mail.clone(), stage).await.unwrap();
        assert_eq!(result, TaskOutcome::Done);
        let RelayedMail { from, to, mail } = self.inbox.recv().await.unwrap();
        let mail = MessageParser::new().parse(&mail).unwrap();
        assert!(from.starts_with("<bounce+") && to == "<anna@example.org>", "{from} {to}");
        let outcome = self.gateway.texts.get("de").get(&format!("outcome-{}", stage.name()));
        assert_eq!(mail.subject(), Some(format!("{outcome}: Kündigung").as_str()));
        assert_eq!(mail.in_reply_to().and_then(|ids| ids.first()), Some("one@example.org"));
        assert!(
            !mail.message_id().unwrap().contains(self.mail.id.as_str()),
            "the ID stays secret: it authenticates bounces"
        );
        mail.attachments().next().map(|attached| {
            assert_eq!(attached.attachment_name(), Some("certificate.pdf"));
            attached.decoded().into_owned()
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_verdict_is_proved_and_reported_to_the_sender() {
    let cases = [
        (Verdict::Released, Stage::Accepted, ""),
        (Verdict::Refused, Stage::Refused, ""),
        (Verdict::Withdrawn, Stage::Withdrawn, ""),
        (Verdict::Withdrawn, Stage::Undeliverable, "550 no such user"),
    ];
    for (verdict, stage, detail) in cases {
        let mut queue = QueueGateway::new().await;
        assert!(queue.notify_sender(Stage::Sent).await.is_none());
        let undecided = poll(&queue.gateway, queue.mail.clone()).await.unwrap();
        assert!(matches!(undecided, TaskOutcome::Again(at) if at > fairpost::now()), "{undecided:?}");

        let client = Client::new(queue.cluster.trust.clone(), Options::default()).unwrap();
        let mail = SealedMail::read(queue.sealed.as_slice()).unwrap();
        let recipient = &queue.cluster.recipient;
        let (gateway, sent) = (&queue.gateway, queue.mail.clone());
        let outcome = if verdict == Verdict::Withdrawn {
            gateway.store.mark_undeliverable(&sent.id, detail).await.unwrap();
            withdraw(gateway, sent).await
        } else {
            let response = if verdict == Verdict::Released {
                client.redeem(recipient, &mail).await
            } else {
                client.refuse(recipient, &mail).await
            };
            assert_eq!(response.unwrap().verdict, verdict);
            poll(gateway, sent).await
        };
        let outcome = outcome.unwrap();
        assert_eq!(queue.complete(outcome).await, stage);
        assert!(queue.mail.decided.is_some());

        let certificate = queue.file(&queue.mail.certificate_file()).await.unwrap();
        assert_eq!(queue.verify_certificate(&certificate), (verdict, verdict == Verdict::Released));
        assert!(queue.file(&queue.mail.proof_file()).await.is_some());
        assert!(queue.notify_sender(stage).await.unwrap() == certificate);
        // The PDF's title is in its metadata, which is not compressed.
        let blames_delivery = String::from_utf8_lossy(&certificate).contains("Als unzustellbar");
        assert_eq!(blames_delivery, stage == Stage::Undeliverable);
        // A poll after the verdict changes nothing.
        let again = poll(&queue.gateway, queue.mail.clone()).await.unwrap();
        assert_eq!(again, TaskOutcome::Done);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mail_expires_when_its_time_is_over() {
    let mut queue = QueueGateway::with_limits([Honest; 4], 2, usize::MAX).await;
    let mut polls = 0;
    let last_outcome = loop {
        polls += 1;
        match poll(&queue.gateway, queue.mail.clone()).await.unwrap() {
            TaskOutcome::Again(at) => {
                let pause = at.millis().saturating_sub(fairpost::now().millis());
                tokio::time::sleep(Duration::from_millis(pause)).await;
            }
            last_outcome => break last_outcome,
        }
    };
    assert_eq!(queue.complete(last_outcome).await, Stage::Expired);
    assert!(polls <= 3, "{polls}");
    let certificate = queue.notify_sender(Stage::Expired).await.unwrap();
    assert_eq!(queue.verify_certificate(&certificate), (Verdict::Expired, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_certificate_comes_without_the_mail() {
    let mut queue = QueueGateway::new().await;
    let outcome = withdraw(&queue.gateway, queue.mail.clone()).await.unwrap();
    queue.complete(outcome).await;
    let long = oversized_pdf(&queue, 3 << 20);
    let files = queue.gateway.store.files();
    files.put(&queue.mail.certificate_file(), Spool::of(long.as_slice()).unwrap()).await.unwrap();
    let mut small = Config::clone(&queue.gateway.config);
    small.receipts.max_bytes = 2 << 20;
    queue.gateway = Gateway::open(small).await.unwrap();
    let without_mail = queue.notify_sender(Stage::Withdrawn).await.unwrap();
    assert_eq!(queue.verify_certificate(&without_mail), (Verdict::Withdrawn, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_large_receipts_are_sent_smaller() {
    let mut queue = QueueGateway::with_limits([Honest; 4], 86_400, 1 << 20).await;
    let outcome = withdraw(&queue.gateway, queue.mail.clone()).await.unwrap();
    queue.complete(outcome).await;
    let long = oversized_pdf(&queue, 3 << 20);
    let files = queue.gateway.store.files();
    files.put(&queue.mail.certificate_file(), Spool::of(long.as_slice()).unwrap()).await.unwrap();
    let without_mail = queue.notify_sender(Stage::Withdrawn).await.unwrap();
    assert_eq!(queue.verify_certificate(&without_mail), (Verdict::Withdrawn, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreachable_cluster_is_polled_again() {
    let queue = QueueGateway::with_limits([Dead; 4], 86_400, usize::MAX).await;
    assert!(poll(&queue.gateway, queue.mail.clone()).await.is_err());
    assert_eq!(queue.gateway.store.expect_mail(&queue.mail.id).await.stage, Stage::Sent);
    assert!(queue.file(&queue.mail.proof_file()).await.is_none());
}

/// A file as long as a certificate with a mail of `length` bytes.
fn oversized_pdf(queue: &QueueGateway, length: usize) -> Vec<u8> {
    let mut pdf = vec![b' '; length];
    pdf.splice(..5, *b"%PDF-");
    assert!(pdf.len() > queue.sealed.len());
    pdf
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_notification_is_kept_for_retry() {
    let queue = QueueGateway::with_limits([Honest; 4], 86_400, 0).await;
    let error = notify::send_stage(&queue.gateway, queue.mail.clone(), Stage::Sent).await.unwrap_err();
    assert!(error.to_string().contains("552"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn open_mails_outlive_their_senders_identity() {
    let mut queue = QueueGateway::new().await;
    queue.gateway.customers.replace(&queue.mail.sender).await.unwrap().unwrap();
    let outcome = withdraw(&queue.gateway, queue.mail.clone()).await.unwrap();
    assert_eq!(queue.complete(outcome).await, Stage::Withdrawn);
}
