//! References, retention, and the ZIP file of certificates.

use std::io::Read as _;

use fairpost::Span;
use mail_parser::MessageParser;

use super::fixture::{ANNA, BEN, CLERK, MANAGER, PARTNER, PortalGateway, address};
use crate::delivery::evidence;
use crate::delivery::gateway::Gateway;
use crate::model::custody::Reader;
use crate::model::{AddressOrDomain, Exchange, Mail, MailId, Stage};
use crate::storage::store::paginated_queries::MailFilter;
use crate::testing::{files_containing, new_storage_cipher, postgres, unpack_zip};

pub(super) const KEEP_EVIDENCE: &str = "evidence = { keep_days = 3653, keep_references = true }";
const REFERENCE: &str = "KP-2026/114 Müller";

/// Runs the cleanup so many days after the mail's deadline, and returns what is left of the mail. All sessions end.
pub(super) async fn clean_up_after(gateway: &Gateway, mail: &Mail, days: u64) -> Option<Mail> {
    let then = mail.expires.plus(Span::from_seconds(days * 86_400));
    Box::pin(crate::delivery::queue::cleanup::remove_old(gateway, then)).await.unwrap();
    gateway.store.mail(&mail.id).await.unwrap()
}

async fn check_references(portal: PortalGateway) {
    let store = &portal.gateway.store;
    let erasing = portal.open_second(|config| config.evidence.keep_references = false).await;
    let count = async |query: &str| {
        sqlx::query(sqlx::AssertSqlSafe(query)).fetch_all(&*store.database().pool()).await.unwrap().len()
    };
    let search = async |words: &str| {
        portal.log_in(CLERK).await.get(&format!("/?mailbox={PARTNER}&reference={words}")).await
    };
    for (gateway, is_kept) in [(&erasing, false), (&portal.gateway, true)] {
        let clerk = portal.log_in(CLERK).await;
        let path = clerk.send(&[("from", PARTNER), ("reference", REFERENCE)], &[]).await.mail_path();
        clerk.post(&format!("{path}/remind"), &[]).await.expect(200, "Reminder requested by");
        let mail = portal.mails_of(PARTNER).await.remove(0);
        if is_kept {
            store.index_references(None).await.unwrap();
        }
        search("kp-2026/114").await.expect(200, &path);
        portal.set_stage(&mail, Stage::Expired).await;
        let archived = clean_up_after(gateway, &mail, 500).await.unwrap();
        assert!(archived.is_archived && archived.subject.is_empty() && archived.options.factor.is_none());

        for words in ["KP-2026/114", "+kp+2026+/+114++MUELLER", "m%C3%BCller"] {
            assert_eq!(search(words).await.expect(200, "").text.contains(&path), is_kept, "{words}");
        }
        search("KP-2026/11").await.expect(200, "No mail matches");
        let (page, owner) =
            (portal.log_in(CLERK).await.get(&path).await, AddressOrDomain::Address(address(PARTNER)));
        assert_eq!([REFERENCE, "<dt>Sent by"].map(|words| page.text.contains(words)), [is_kept; 2]);
        for (reference, is_found) in [(REFERENCE, is_kept), ("KP-2026/114", false)] {
            let exact = MailFilter { reference: Some(reference.to_owned()), ..MailFilter::default() };
            assert_eq!(store.mails_of(&owner, &exact, None, 9).await.unwrap().len(), usize::from(is_found));
        }
        // As after the loss of the key for which the secret was encrypted.
        let replace_secret = sqlx::query("UPDATE secrets SET secret = $1")
            .bind(new_storage_cipher().encrypt(b"lost").unwrap());
        replace_secret.execute(&*store.database().pool()).await.unwrap();
        assert_eq!(search("2026/114").await.expect(200, "").text.contains(&path), is_kept);
        let exact = MailFilter { reference: Some(REFERENCE.to_owned()), ..MailFilter::default() };
        assert_eq!(store.mails_of(&owner, &exact, None, 9).await.unwrap().len(), usize::from(is_kept));
        assert!(files_containing(&portal.directory.join("data"), "2026/114").is_empty());
        assert_eq!(
            count("SELECT id FROM mails WHERE length(reference_hash) = 64").await,
            0,
            "no unkeyed hash of a reference is stored"
        );
        assert_eq!(count("SELECT term FROM reference_terms").await > 0, is_kept);
        // A pending notification keeps the mail for another year.
        assert!(clean_up_after(gateway, &mail, 3654 + 365).await.is_none());
        assert_eq!(count("SELECT term FROM reference_terms UNION SELECT step FROM timeline").await, 0);
    }
}

#[tokio::test]
async fn references_outlast_the_content_only_on_request() {
    Box::pin(check_references(PortalGateway::open(KEEP_EVIDENCE).await)).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn references_are_kept_alike_in_postgresql() {
    let server = postgres::Server::start();
    let portal =
        PortalGateway::open(&format!("{KEEP_EVIDENCE}\ndatabase = '{}'", server.database("filing").await))
            .await;
    Box::pin(check_references(portal)).await;
}

#[tokio::test]
async fn no_later_configuration_shortens_a_domains_period() {
    for settings in ["", KEEP_EVIDENCE] {
        let portal = PortalGateway::open(settings).await;
        let longer = portal.open_second(|config| {
            config.domains.entry("example.org".to_owned()).or_default().keep_days = Some(730)
        });
        let longer = longer.await;
        let retained = longer.send_to_ben("Held").await;
        let other = crate::testing::send(&longer, CLERK, BEN, "Other").await;
        for mail in [&retained, &other] {
            portal.set_stage(mail, Stage::Accepted).await;
        }
        let until = portal
            .gateway
            .texts
            .get("en")
            .last_whole_day(retained.created, retained.expires.plus(Span::from_seconds(730 * 86_400)));
        let page = portal.log_in(ANNA).await.get(&format!("/mails/{}", retained.exchange)).await;
        page.expect(200, &format!("Content kept until</dt><dd>{until}"));
        for (mail, days, is_kept) in [(&other, 500, false), (&retained, 729, true), (&retained, 731, false)] {
            assert_eq!(
                clean_up_after(&portal.gateway, mail, days).await.is_some_and(|mail| !mail.is_archived),
                is_kept
            );
            assert_eq!(
                portal.gateway.store.files().read(&mail.sealed_file()).await.unwrap().is_some(),
                is_kept
            );
        }
    }
}

pub(super) fn pdf_text(pdf: &[u8]) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, pdf).unwrap();
    let output = std::process::Command::new("pdftotext").arg(file.path()).arg("-").output().unwrap();
    assert!(output.status.success());
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn the_reference_reaches_the_sender_alone() {
    let mut portal = PortalGateway::open(KEEP_EVIDENCE).await;
    portal.start_queue();
    let (anna, other) = (portal.log_in(ANNA).await, "carl@example.net");
    anna.send(&[("reference", REFERENCE)], &[]).await;
    let (cookie, letter) = portal.accept(BEN).await;
    let path = anna.send(&[("reference", REFERENCE), ("to", other)], &[]).await.mail_path();
    anna.post(&format!("{path}/withdraw"), &[("notify", "on")]).await;
    for subject in ["Sent:", "Accepted:", "Withdrawn:"] {
        let notification = portal.await_mail(ANNA, subject).await;
        assert!(notification.body_text(0).unwrap().contains(REFERENCE), "{subject}");
        assert!(
            notification
                .attachments()
                .next()
                .unwrap()
                .attachment_name()
                .unwrap()
                .starts_with("KP-2026-114-Müller_")
        );
    }
    let posting = anna.get(&format!("{path}/evidence/posting-certificate-with-letter")).await;
    assert!(
        posting.headers["content-disposition"]
            .to_str()
            .unwrap()
            .contains("KP-2026-114-M%C3%BCller_discloses-letter_posting")
    );
    assert!(pdf_text(&posting.bytes).contains(REFERENCE));

    let mut received = vec![String::from_utf8_lossy(letter.raw()).into_owned()];
    for mail in portal.mails_of(ANNA).await {
        for (_, stored) in portal.mailboxes.mails_to(mail.recipient.as_str()) {
            for part in MessageParser::new().parse(&stored.mail[..]).unwrap().parts() {
                received.extend(part.headers().iter().map(|field| format!("{:?}", field.value())));
                received.push(String::from_utf8_lossy(&part.decoded()).into_owned());
            }
        }
        let (certificate, mut pdf) = (
            Box::pin(evidence::recipient_certificate(&portal.gateway, &mail, Reader::Recipient)),
            Vec::new(),
        );
        certificate.await.unwrap().unwrap().read_to_end(&mut pdf).unwrap();
        received.push(pdf_text(&pdf));
        let link = portal.gateway.store.expect_delivery(&mail.exchange).await.link;
        for page in ["", "/mail", "/mail/whole", "/certificate"] {
            let url =
                format!("{}/m/{}{page}", portal.gateway.config.pickup_url().unwrap(), link.expose_secret());
            let response = crate::common::network::http_client()
                .build()
                .unwrap()
                .get(url)
                .header("cookie", &cookie)
                .send()
                .await
                .unwrap();
            received.push(format!("{:?}", response.headers()));
            received.push(response.text().await.unwrap());
        }
    }
    assert!(received.concat().contains("available here until"));
    assert_eq!(received.iter().find(|text| text.contains("KP-2026")), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_zip_file_accounts_for_every_mail() {
    let mut portal = PortalGateway::open(KEEP_EVIDENCE).await;
    portal.start_queue();
    let (anna, manager) = (portal.log_in(ANNA).await, portal.log_in(MANAGER).await);
    let fields = [("reference", "../=A,=B 7")];
    let path = anna.send(&fields, &[]).await.mail_path();
    let page = manager.post(&format!("{path}/withdraw"), &[]).await;
    page.expect(200, &format!("Withdrawal requested by {MANAGER}"));
    let notification = portal.await_mail(ANNA, "Withdrawn:").await;
    assert_eq!(
        notification.attachments().next().unwrap().attachment_name(),
        Some("A-B-7_discloses-letter_certificate.pdf")
    );
    let mut mail = clean_up_after(&portal.gateway, &portal.mails_of(ANNA).await[0], 500).await.unwrap();
    let (anna, manager) = (portal.log_in(ANNA).await, portal.log_in(MANAGER).await);
    let open = anna.send(&fields, &[]).await.mail_path();
    portal.await_mail(ANNA, &open).await;
    anna.send(&[], &[]).await;

    let download = async || unpack_zip(&manager.get("/certificates.zip?reference=7&lang=de").await.bytes, 0);
    let mut files = download().await;
    let index = String::from_utf8(files.remove("index.csv").unwrap()).unwrap();
    let (name, pdf) = files.pop_first().unwrap();
    assert!(
        files
            .pop_last()
            .unwrap()
            .0
            .starts_with("vertraulich-mit-Briefinhalt/A-B-7_discloses-letter_posting-")
    );
    assert!(files.is_empty() && name.starts_with("A-B-7_certificate-"), "{name}");
    assert!(pdf == manager.get(&format!("{path}/evidence/certificate")).await.bytes);
    assert_eq!(index.lines().count(), 3);
    for cells in
        [";../=A,'=B 7;", &format!(";{name};Mit unseren Dateien"), ";;Noch kein Ergebnis | Inhaltsnachweis"]
    {
        assert!(index.contains(cells), "{cells}: {index}");
    }

    // A mail whose files are lost.
    (mail.id, mail.fingerprint, mail.exchange) = (MailId::new("00"), "00".to_owned(), Exchange::new("00"));
    portal.gateway.store.add_mail(&mail, &[]).await.unwrap();
    let files = download().await;
    assert!(files.contains_key("INCOMPLETE.txt") && files.contains_key(&name));
    assert!(String::from_utf8_lossy(&files["index.csv"]).contains(";00;;;Nachweis fehlt"));
}

#[tokio::test]
async fn the_zip_file_has_large_accepted_mails() {
    let (portal, limit) = (PortalGateway::new().await, fairpost::delivery_certificate::MAX_SEALED);
    let (files, mail) = (portal.gateway.store.files(), portal.gateway.send_to_ben("Plans").await);
    portal.set_stage(&mail, Stage::Accepted).await;
    files.put(&mail.certificate_file(), b"%PDF-1.7".to_vec()).await.unwrap();
    let anna = portal.log_in(ANNA).await;
    assert!(!anna.get("/certificates.zip").await.expect(200, "%PDF-1.7").text.contains(".fairpost"));
    files.put(&mail.sealed_file(), vec![0_u8; limit + 1]).await.unwrap();
    let zip = anna.get("/certificates.zip").await.bytes;
    assert!(String::from_utf8_lossy(&zip[limit..]).contains("also save this file: sealed-"));
}
