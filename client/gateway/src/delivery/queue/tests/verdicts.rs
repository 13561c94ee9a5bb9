//! Tests of a mail's verdicts and of the notifications to its sender, with an in-process cluster and mail server.

use std::time::Duration;

use fairpost::client::{Client, Options};
use fairpost::delivery_certificate;
use fairpost::spool::Spool;
use fairpost::{Proof, SealedMail, Verdict, verify};
use fairpost_fixtures::mock_cluster::Behaviour::{Dead, Honest};
use mail_parser::{MessageParser, MimeHeaders as _};

use super::fixture::{QueueGateway, RelayedMail};
use crate::config::Config;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::notify;
use crate::delivery::queue::poll_mail_outcome::poll;
use crate::delivery::queue::withdraw::withdraw;
use crate::model::{Stage, Task, TaskOutcome};

impl QueueGateway {
    /// Writes what came of a task, as the gateway does, and gives the stage.
    async fn complete(&mut self, progress: TaskOutcome) -> Stage {
        let task = Task::Follow { mail: self.mail.id.clone() };
        self.gateway.store.complete(&task, &progress).await.unwrap();
        self.mail = self.gateway.store.expect_mail(&self.mail.id).await;
        self.mail.stage
    }

    async fn file(&self, name: &str) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        std::io::Read::read_to_end(&mut self.gateway.store.files().get(name).await.unwrap()?, &mut bytes)
            .unwrap();
        Some(bytes)
    }

    /// The verdict that a certificate proves, and whether it has the mail inside.
    fn verify_certificate(&self, pdf: &[u8]) -> (Verdict, bool) {
        let contents = delivery_certificate::read(pdf).unwrap().unwrap();
        let proof = Proof::parse(&contents.proof).unwrap();
        let verdict = verify::verify(&proof, &self.cluster.trust).unwrap().verdict;
        (verdict, contents.sealed.is_some_and(|sealed| sealed == self.sealed))
    }

    /// Has the sender told of the stage, and gives the certificate that comes with it.
    async fn notify_sender(&mut self, stage: Stage) -> Option<Vec<u8>> {
        let told = notify::send_stage(&self.gateway, self.mail.clone(), stage).await.unwrap();
        assert_eq!(told, TaskOutcome::Done);
        let RelayedMail { from, to, mail } = self.inbox.recv().await.unwrap();
        let mail = MessageParser::new().parse(&mail).unwrap();
        assert!(from.starts_with("<bounce+") && to == "<anna@example.org>", "{from} {to}");
        let outcome = self.gateway.texts.get("de").get(&format!("outcome-{}", stage.name()));
        assert_eq!(mail.subject(), Some(format!("{outcome}: Kündigung").as_str()));
        assert_eq!(mail.in_reply_to().as_text(), Some("one@example.org"));
        assert!(!mail.message_id().unwrap().contains(&self.mail.id), "whoever knows it could fake a bounce");
        mail.attachment(0).map(|attached| {
            assert_eq!(attached.attachment_name(), Some("certificate.pdf"));
            attached.contents().to_vec()
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_verdict_is_proved_and_reported_to_the_sender() {
    let ends = [
        (Verdict::Released, Stage::Accepted, ""),
        (Verdict::Refused, Stage::Refused, ""),
        (Verdict::Withdrawn, Stage::Withdrawn, ""),
        (Verdict::Withdrawn, Stage::Undeliverable, "550 no such user"),
    ];
    for (verdict, stage, detail) in ends {
        let mut queue = QueueGateway::new().await;
        assert!(queue.notify_sender(Stage::Sent).await.is_none());
        let undecided = poll(&queue.gateway, queue.mail.clone()).await.unwrap();
        assert!(matches!(undecided, TaskOutcome::Again(at) if at > fairpost::now()), "{undecided:?}");

        let client = Client::new(queue.cluster.trust.clone(), Options::default()).unwrap();
        let mail = SealedMail::read(queue.sealed.as_slice()).unwrap();
        let recipient = &queue.cluster.recipient;
        let (gateway, sent) = (&queue.gateway, queue.mail.clone());
        let progress = if verdict == Verdict::Withdrawn {
            gateway.store.mark_undeliverable(&sent.id, detail).await.unwrap();
            withdraw(gateway, sent).await
        } else {
            let answer = if verdict == Verdict::Released {
                client.redeem(recipient, &mail).await
            } else {
                client.refuse(recipient, &mail).await
            };
            assert_eq!(answer.unwrap().verdict, verdict);
            poll(gateway, sent).await
        };
        let progress = progress.unwrap();
        assert_eq!(queue.complete(progress).await, stage);
        assert!(queue.mail.decided.is_some());

        let certificate = queue.file(&queue.mail.certificate_file()).await.unwrap();
        assert_eq!(queue.verify_certificate(&certificate), (verdict, true));
        assert!(queue.file(&queue.mail.proof_file()).await.is_some());
        assert!(queue.notify_sender(stage).await.unwrap() == certificate);
        // The PDF's title stands in its metadata, uncompressed.
        let blames_delivery = String::from_utf8_lossy(&certificate).contains("Als unzustellbar");
        assert_eq!(blames_delivery, stage == Stage::Undeliverable);
        // Whoever asks again changes nothing.
        let again = poll(&queue.gateway, queue.mail.clone()).await.unwrap();
        assert_eq!(again, TaskOutcome::Done);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mail_expires_when_its_time_is_over() {
    let mut queue = QueueGateway::with_limits([Honest; 4], 2, usize::MAX).await;
    let mut asked = 0;
    let ended = loop {
        asked += 1;
        match poll(&queue.gateway, queue.mail.clone()).await.unwrap() {
            TaskOutcome::Again(at) => {
                let pause = at.millis().saturating_sub(fairpost::now().millis());
                tokio::time::sleep(Duration::from_millis(pause)).await;
            }
            ended => break ended,
        }
    };
    assert_eq!(queue.complete(ended).await, Stage::Expired);
    assert!(asked <= 3, "{asked}");
    let certificate = queue.notify_sender(Stage::Expired).await.unwrap();
    assert_eq!(queue.verify_certificate(&certificate), (Verdict::Expired, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_certificate_comes_without_the_mail() {
    let mut queue = QueueGateway::new().await;
    let progress = withdraw(&queue.gateway, queue.mail.clone()).await.unwrap();
    queue.complete(progress).await;
    let whole = queue.notify_sender(Stage::Withdrawn).await.unwrap();
    assert_eq!(queue.verify_certificate(&whole), (Verdict::Withdrawn, true));

    // The sealed mail makes the difference, so it has to be long.
    let long = certificate_with(&queue, 3 << 20);
    let files = queue.gateway.store.files();
    files.put(&queue.mail.certificate_file(), Spool::of(long.as_slice()).unwrap()).await.unwrap();
    let mut small = Config::clone(&queue.gateway.config);
    small.receipts.max_bytes = 2 << 20;
    queue.gateway = Gateway::open(small).await.unwrap();
    let without = queue.notify_sender(Stage::Withdrawn).await.unwrap();
    assert_eq!(queue.verify_certificate(&without), (Verdict::Withdrawn, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_large_receipts_are_sent_smaller() {
    let mut queue = QueueGateway::with_limits([Honest; 4], 86_400, 1 << 20).await;
    let progress = withdraw(&queue.gateway, queue.mail.clone()).await.unwrap();
    queue.complete(progress).await;
    let long = certificate_with(&queue, 3 << 20);
    let files = queue.gateway.store.files();
    files.put(&queue.mail.certificate_file(), Spool::of(long.as_slice()).unwrap()).await.unwrap();
    let without = queue.notify_sender(Stage::Withdrawn).await.unwrap();
    assert_eq!(queue.verify_certificate(&without), (Verdict::Withdrawn, false));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreachable_cluster_is_polled_again() {
    let queue = QueueGateway::with_limits([Dead; 4], 86_400, usize::MAX).await;
    assert!(poll(&queue.gateway, queue.mail.clone()).await.is_err());
    assert_eq!(queue.gateway.store.expect_mail(&queue.mail.id).await.stage, Stage::Sent);
    assert!(queue.file(&queue.mail.proof_file()).await.is_none());
}

/// A file as long as a certificate with a mail of `length` bytes.
fn certificate_with(queue: &QueueGateway, length: usize) -> Vec<u8> {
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
    let progress = withdraw(&queue.gateway, queue.mail.clone()).await.unwrap();
    assert_eq!(queue.complete(progress).await, Stage::Withdrawn);
}
