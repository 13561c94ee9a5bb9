//! Tests of proofs of posting, openings, seals, reminders and retention, with an in-process cluster and mail server.

use std::io::Read as _;
use std::sync::Arc;

use fairpost::pades::testing::TimestampServer;
use fairpost::pades::{self, Status, TrustedCas};
use fairpost::{
    PostingProof, Proof, SealedMail, Span, Timestamp, Verdict, content_proof, delivery_certificate, trust,
    verify,
};
use fairpost_fixtures::mock_cluster::Behaviour::Dead;
use mail_parser::MessageParser;

use super::fixture::{QueueGateway, open_gateway};
use crate::admin::{backup, export};
use crate::config::Config;
use crate::delivery::evidence;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::{cleanup, lease_with_mails, perform, run_task};
use crate::model::custody::Reader;
use crate::model::{AddressOrDomain, Mail, MailAction, Stage, Task, TaskOutcome, TimelineEventKind};
use crate::storage::store::paginated_queries::MailFilter;
use crate::testing::{Provider, stored_file, submit, write_seal};

const MAIL: &str = "From: anna@example.org\r\nSubject: =1+1;@SUM(A1)\r\nMessage-ID: <two@example.org>\r\n\r\nThe lease ends.\r\n";

/// A mail as a mail program shows it.
pub(super) struct ParsedMail {
    pub(super) subject: String,
    pub(super) text: String,
    pub(super) files: Vec<(String, Vec<u8>)>,
}

impl QueueGateway {
    /// Opens the gateway again with these further tables, and submits a mail with these further header fields.
    pub(super) async fn submit(&mut self, tables: &str, fields: &str) -> Mail {
        let pickup_url = "pickup_url = 'https://pickup.example.org'";
        let settings = format!("{}{pickup_url}\n[cards]\nask_providers = false\n{tables}", self.settings);
        self.gateway = open_gateway(&self.cluster, &settings).await;
        submit(&self.gateway, "anna@example.org", "ben@example.net", &format!("{fields}{MAIL}"))
            .await
            .unwrap()
    }

    /// Runs all due tasks, including those that they add.
    pub(super) async fn run_due(&self) {
        while let Some((leased, mail)) = lease_with_mails(&self.gateway, 1).await.pop() {
            run_task(Arc::clone(&self.gateway), leased, mail).await;
        }
    }

    pub(super) async fn run_now(&self, task: Task) {
        self.gateway.store.make_due_now(&task).await.unwrap();
        self.run_due().await;
    }

    pub(super) async fn reload(&self, mail: &Mail) -> Mail {
        self.gateway.store.expect_mail(&mail.id).await
    }

    /// The mails for this address since the last call. Others are dropped.
    pub(super) fn mails_for(&mut self, address: &str) -> Vec<ParsedMail> {
        let all = std::iter::from_fn(|| self.inbox.try_recv().ok());
        let show = |bytes: &[u8]| {
            let mail = MessageParser::new().parse(bytes).unwrap();
            let files = mail
                .attachments()
                .map(|file| (file.attachment_name().unwrap().to_owned(), file.decoded().into_owned()));
            ParsedMail {
                subject: mail.subject().unwrap().to_owned(),
                text: mail.body_text(0).unwrap().into_owned(),
                files: files.collect(),
            }
        };
        all.filter(|received| received.to.contains(address)).map(|received| show(&received.mail)).collect()
    }

    /// Verifies a proof of posting and its opening, and returns the content that they prove.
    fn proven_content(&self, posting: &[u8], opening: &[u8]) -> String {
        let trust = &self.cluster.trust;
        let (posted, mut mail) =
            (PostingProof::parse_for(posting, trust.cluster()).unwrap().verify(trust).unwrap(), Vec::new());
        content_proof::check(&posted.terms, opening, &mut mail).unwrap();
        String::from_utf8(mail).unwrap()
    }
}

pub(super) fn contents(pdf: &[u8]) -> delivery_certificate::Contents {
    delivery_certificate::read(pdf).unwrap().unwrap()
}

const OPENING_FILE: &str = "discloses-letter_message.opening";

pub(super) fn days_later(days: u64) -> Timestamp {
    fairpost::now().plus(Span::from_seconds(days * 86_400))
}

#[tokio::test(flavor = "multi_thread")]
async fn first_and_last_notification_prove_the_letter() {
    let mut queue = QueueGateway::new().await;
    let mail = queue.submit("", "").await;
    queue.run_due().await;
    let [first] = &queue.mails_for("anna@")[..] else { panic!("one notification") };
    assert_eq!(first.subject, "Sent: =1+1;@SUM(A1)");
    assert_eq!(first.files[0].0, "discloses-letter_posting.pdf");
    let embedded = contents(&first.files[0].1);
    assert_eq!(queue.proven_content(&embedded.proof, &embedded.opening.unwrap()), MAIL);

    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    let [(name, pdf)] = &queue.mails_for("anna@").remove(0).files[..] else { panic!("one file") };
    let embedded = contents(pdf);
    assert_eq!(name, "discloses-letter_certificate.pdf");
    assert_eq!(queue.proven_content(&embedded.posting.unwrap(), &embedded.opening.unwrap()), MAIL);
    let (decided_mail, mut copy) = (queue.reload(&mail).await, Vec::new());
    let recipients_pdf =
        evidence::recipient_certificate(&queue.gateway, &decided_mail, Reader::Recipient).await;
    recipients_pdf.unwrap().unwrap().read_to_end(&mut copy).unwrap();
    let copy = contents(&copy);
    assert!(copy.posting.is_some() && copy.opening.is_none() && copy.sealed.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_that_cannot_be_mailed_comes_with_its_opening() {
    let mut queue = QueueGateway::new().await;
    let mail = queue.submit("[receipts]\nmax_bytes = 1000", "").await;
    queue.run_due().await;
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    let last = queue.mails_for("anna@").pop().unwrap();
    let [(pdf_name, pdf), (_, opening)] = &last.files[..] else { panic!("two files") };
    assert!(pdf_name == "certificate.pdf" && contents(pdf).opening.is_none());
    assert_eq!(queue.proven_content(&contents(pdf).posting.unwrap(), opening), MAIL);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_quorum_the_posting_follows_later() {
    let mut queue = QueueGateway::with_limits([Dead; 4], 86_400, usize::MAX).await;
    let mail = queue.submit("", "").await;
    let task = |stage| MailAction::Notify { stage }.on(&mail.id);
    let sent = perform(&queue.gateway, &MailAction::Deliver.on(&mail.id), Some(mail.clone())).await.unwrap();
    assert!(matches!(sent, TaskOutcome::Reached { stage: Stage::Sent, .. }));
    perform(&queue.gateway, &task(Stage::Sent), Some(mail.clone())).await.unwrap();
    let first = queue.mails_for("anna@").remove(0);
    assert!(
        first.text.contains("proof of posting is delayed") && first.files[0].0 == OPENING_FILE,
        "{}",
        first.text
    );
    let follow_up = MailAction::NotifyPosted.on(&mail.id);
    assert!(queue.gateway.store.is_queued(&follow_up).await);
    assert!(matches!(perform(&queue.gateway, &follow_up, Some(mail)).await.unwrap(), TaskOutcome::Again(_)));
}

#[tokio::test(flavor = "multi_thread")]
async fn hanging_seal_counts_as_unavailable() {
    let mut queue = QueueGateway::new().await;
    let tsa = TimestampServer::start().await;
    queue.submit(&write_seal(queue.gateway.config.keys.parent().unwrap(), tsa.url()), "").await;
    let error = evidence::with_seal_timeout::<()>(&queue.gateway, std::future::pending()).await.unwrap_err();
    assert!(error.is::<evidence::SealUnavailable>());
}

mod system {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "system, ci: needs the DejaVu fonts"]
    async fn certificates_use_the_fallback_fonts() {
        let mut queue = QueueGateway::new().await;
        let fonts = "[evidence]\nfonts = ['/usr/share/fonts/truetype/dejavu/DejaVuSans.ttf']";
        queue.submit(&format!("{fonts}\n[provider]\nname = 'بريد'"), "").await;
        queue.run_due().await;
        assert!(String::from_utf8_lossy(&queue.mails_for("anna@")[0].files[0].1).contains("+DejaVuSans"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn timestamp_outage_delays_certificates_and_loses_nothing() {
    let (mut queue, tsa) = (QueueGateway::new().await, TimestampServer::start().await);
    let tables = write_seal(queue.gateway.config.keys.parent().unwrap(), tsa.url());
    let mail = queue.submit(&tables, "").await;
    tsa.set_down(true);
    queue.run_due().await;
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    assert_eq!(queue.reload(&mail).await.stage, Stage::Withdrawn);
    let [first, outcome] = &queue.mails_for("anna@")[..] else { panic!("both notifications") };
    assert!(outcome.subject.starts_with("Withdrawn") && outcome.files.is_empty(), "{}", outcome.subject);
    assert!(outcome.text.contains("certificate is delayed"), "{}", outcome.text);
    queue.run_now(MailAction::NotifyCertificate.on(&mail.id)).await;
    assert!(queue.mails_for("anna@").is_empty());
    assert_eq!(cleanup::remove_old(&queue.gateway, days_later(200)).await.unwrap(), 0);
    assert_eq!(first.files.iter().map(|(name, _)| name).collect::<Vec<_>>(), [OPENING_FILE]);
    assert!(stored_file(&queue.gateway, &mail.certificate_file()).await.is_none());
    let unsealed =
        evidence::certificate_without_content(&queue.gateway, &queue.reload(&mail).await, Reader::Sender)
            .await;
    assert!(unsealed.err().unwrap().is::<evidence::SealUnavailable>(), "this must not delay archiving");

    tsa.set_down(false);
    let tasks = [MailAction::NotifyPosted.on(&mail.id), MailAction::NotifyCertificate.on(&mail.id)];
    for task in tasks {
        assert!(queue.gateway.store.is_queued(&task).await);
        queue.gateway.store.make_due_now(&task).await.unwrap();
    }
    queue.run_due().await;
    let later = queue.mails_for("anna@");
    assert_eq!(later.len(), 2);
    for (_, pdf) in later.iter().map(|mail| &mail.files[0]) {
        let report = pades::verify(pdf, &TrustedCas::default());
        assert!(report.status == Status::Intact && report.timestamp.is_some(), "{report:?}");
        assert_eq!(
            queue.proven_content(&contents(pdf).posting.unwrap_or(contents(pdf).proof), &first.files[0].1),
            MAIL
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn reminders_go_once_and_not_after_verdicts() {
    let mut queue = QueueGateway::new().await;
    let mail = queue.submit("[provider]\nreminders = ['1d', '2d']", "").await;
    queue.run_due().await;
    assert_eq!(queue.mails_for("ben@").len(), 1);
    let (second, remind) = (Gateway::open(queue.gateway.config.as_ref().clone()).await.unwrap(), |number| {
        MailAction::Remind { number }.on(&mail.id)
    });
    let due = mail.created.plus(Span::from_seconds(86_400));
    let (one, two) = tokio::join!(queue.gateway.store.take_tasks(due, 9), second.store.take_tasks(due, 9));
    let leased: Vec<_> = [one.unwrap(), two.unwrap()]
        .concat()
        .into_iter()
        .filter(|leased| leased.task.label() == "remind")
        .collect();
    assert_eq!(leased.iter().map(|leased| &leased.task).collect::<Vec<_>>(), [&remind(0)]);
    // The second run is that of a gateway which has taken the task over from one that died.
    for gateway in [&queue.gateway, &second] {
        perform(gateway, &remind(0), Some(queue.reload(&mail).await)).await.unwrap();
    }
    let [reminder] = &queue.mails_for("ben@")[..] else { panic!("one reminder") };
    assert!(
        reminder.subject.starts_with("Reminder: ") && reminder.text.contains("https://pickup.example.org/m/")
    );

    // The cluster decides the mail without the gateway noticing.
    let sealed =
        SealedMail::read(stored_file(&second, &mail.sealed_file()).await.unwrap().as_slice()).unwrap();
    let sender = second.customers.identity(&mail.sender).await.unwrap();
    second.clusters.get("one").unwrap().client.withdraw(&sender, &sealed).await.unwrap();
    queue.run_now(remind(1)).await;
    assert!(queue.mails_for("ben@").is_empty() && queue.reload(&mail).await.stage == Stage::Withdrawn);
    let steps: Vec<_> =
        second.store.timeline(&mail.exchange).await.unwrap().iter().map(|entry| entry.step).collect();
    assert_eq!(steps, [TimelineEventKind::Invited, TimelineEventKind::Reminded]);
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_mails_get_certificates_but_no_notifications() {
    let mut queue = QueueGateway::new().await;
    let mail = queue.submit("", "Fairpost-Notify: no\r\n").await;

    queue.run_due().await;
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    assert!(queue.mails_for("anna@").is_empty());
    assert!(
        contents(&stored_file(&queue.gateway, &mail.certificate_file()).await.unwrap()).posting.is_some()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn evidence_outlasts_content_and_is_exported() {
    let mut queue = QueueGateway::new().await;
    let mail = queue.submit("", "").await;
    queue.run_due().await;
    queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    let (gateway, out) = (&queue.gateway, tempfile::tempdir().unwrap());
    let export = async |gateway: &std::sync::Arc<Gateway>, name: &str| {
        let (owner, directory) = (AddressOrDomain::Domain("example.org".to_owned()), out.path().join(name));
        let filter = MailFilter {
            recipient: Some(mail.recipient.clone()),
            stage: Some(Stage::Withdrawn),
            ..MailFilter::default()
        };
        let exported = Box::pin(export::export(gateway, &owner, &filter, true, &directory)).await.unwrap();
        assert_eq!((exported.mails, exported.missing_files), (1, vec![]));
        let mut index = csv::Reader::from_path(directory.join("index.csv")).unwrap();
        let row = index.records().next().unwrap().unwrap();
        (
            row[3].to_owned(),
            row[12].to_owned(),
            contents(&std::fs::read(directory.join(&row[11]).join("certificate.pdf")).unwrap()),
        )
    };
    let (subject, files, embedded) = export(gateway, "fresh").await;
    assert!(embedded.opening.is_none(), "only the file that is named so discloses the letter");
    assert_eq!(
        (subject.as_str(), files.as_str()),
        (
            "'=1+1;'@SUM(A1)",
            "posting.cbor mail.json discloses-letter_certificate.pdf certificate.pdf proof.cbor \
             discloses-letter_message.opening"
        )
    );

    assert_eq!(cleanup::remove_old(gateway, days_later(100)).await.unwrap(), 1);
    for file in [mail.sealed_file(), mail.certificate_file(), mail.opening_file()] {
        assert!(stored_file(gateway, &file).await.is_none(), "{file}");
    }
    assert!(gateway.store.delivery_by_exchange(&mail.exchange).await.unwrap().is_none());
    assert!(
        backup::save(&gateway.config, &out.path().join("backup")).await.unwrap().missing_files.is_empty()
    );
    let config = Config { data: out.path().join("restored"), ..gateway.config.as_ref().clone() };
    assert!(backup::restore(&config, &out.path().join("backup")).await.unwrap().missing_files.is_empty());
    let restored = Gateway::open(config).await.unwrap();
    let (subject, files, embedded) = export(&restored, "old").await;
    assert_eq!(
        (subject.as_str(), files.as_str()),
        ("", "posting.cbor mail.json discloses-letter_certificate.pdf certificate.pdf proof.cbor")
    );
    assert!(embedded.posting.is_some() && embedded.sealed.is_none() && embedded.opening.is_none());
    assert_eq!(
        verify::verify(&Proof::parse(&embedded.proof).unwrap(), &queue.cluster.trust).unwrap().verdict,
        Verdict::Withdrawn
    );

    assert_eq!(cleanup::remove_old(gateway, days_later(3600)).await.unwrap(), 0);
    assert_eq!(cleanup::remove_old(gateway, days_later(3700)).await.unwrap(), 1);
    restored.store.erase(&mail.sender).await.unwrap();
    for gateway in [gateway, &restored] {
        let store = &gateway.store;
        assert!(
            store.posting_proof(&mail.exchange).await.unwrap().is_none()
                && store.timeline(&mail.exchange).await.unwrap().is_empty()
        );
        assert!(stored_file(gateway, &mail.evidence_file()).await.is_none());
    }
    let usage = restored.store.usage(None, None).await.unwrap();
    assert_eq!(
        usage.iter().map(|usage| (usage.sender.as_deref(), usage.mails)).collect::<Vec<_>>(),
        [(None, 2)]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn evidence_outlives_its_cluster() {
    // The new cluster may also take over the old one's name.
    for name in ["two", "one"] {
        let mut queue = QueueGateway::new().await;
        let mail = queue.submit("", "").await;
        queue.run_due().await;
        queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
        let (mail, old, new) = (queue.reload(&mail).await, &queue.cluster.trust, Provider::new());
        let mut config = queue.gateway.config.as_ref().clone();
        (config.clusters[0].name, config.clusters[0].trust) = (name.to_owned(), new.trust_file());
        let gateway = Gateway::open(config.clone()).await.unwrap();

        assert!(
            evidence::posting_certificate(&gateway, &mail, Reader::Sender, false).await.unwrap().is_some()
        );
        assert_eq!(cleanup::remove_old(&gateway, days_later(100)).await.unwrap(), 1);
        let embedded = contents(&stored_file(&gateway, &mail.evidence_file()).await.unwrap());
        assert!(embedded.posting.is_some());
        let (owner, out) = (AddressOrDomain::Domain("example.org".to_owned()), tempfile::tempdir().unwrap());
        let exported = Box::pin(export::export(&gateway, &owner, &MailFilter::default(), false, out.path()))
            .await
            .unwrap();
        // The fixture's other mail has only its `mail.json`.
        assert_eq!((exported.mails, exported.files, exported.missing_files), (2, 5, vec![]));
        let trust = trust::load(&trust::kept(out.path(), old)).unwrap();
        verify::verify(&Proof::parse(&embedded.proof).unwrap(), &trust).unwrap();

        // The verification page gets the files that a running gateway has saved.
        trust::keep(&config.data, old).unwrap();
        trust::keep(&config.data, &new.trust).unwrap();
        let restarted = Gateway::open(config).await.unwrap();
        let trusted: Vec<_> = restarted.clusters.trust_files().map(|trust| trust.cluster()).collect();
        assert_eq!(trusted, [new.trust.cluster(), old.cluster()]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_misplaced_proof_costs_no_certificate() {
    let mut queue = QueueGateway::new().await;
    let damaged = queue.submit("", "").await;
    let intact = submit(&queue.gateway, "anna@example.org", "carl@example.net", MAIL).await.unwrap();
    queue.run_due().await;
    for mail in [&damaged, &intact] {
        queue.run_now(MailAction::Withdraw.on(&mail.id)).await;
    }
    let mut config = queue.gateway.config.as_ref().clone();
    // As if they had ended with a release that stored these only on demand.
    for mail in [&damaged, &intact] {
        queue.gateway.store.files().remove(&mail.evidence_file()).await.unwrap();
    }
    // Otherwise the proof would be fetched again.
    config.clusters[0].name = "renamed".to_owned();
    let gateway = Gateway::open(config).await.unwrap();
    let own = stored_file(&gateway, &damaged.proof_file()).await.unwrap();
    let other = stored_file(&gateway, &intact.proof_file()).await.unwrap();
    for (proof, archived, is_kept) in [(other, 1, true), (b"garbage".to_vec(), 0, true), (own, 1, false)] {
        gateway.store.files().remove(&damaged.proof_file()).await.unwrap();
        gateway.store.files().put(&damaged.proof_file(), proof).await.unwrap();
        assert_eq!(cleanup::remove_old(&gateway, days_later(100)).await.unwrap(), archived);
        assert_eq!(stored_file(&gateway, &damaged.certificate_file()).await.is_some(), is_kept);
    }
}
