//! With the default settings, the one file that a sender gets at the outcome proves the letter.

use std::io::Cursor;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use fairpost::{Proof, Trust, Verdict, content_proof, delivery_certificate, verify};
use fairpost_proto::ids::Digest;
use mail_parser::MessageParser;
use serde_json::json;
use tokio::net::TcpListener;

use super::filing::{clean_up_after, pdf_text};
use super::fixture::{ANNA, Browser, PortalGateway, code_in};
use crate::frontends::api;
use crate::frontends::lmtp::tests::submit_by_lmtp;
use crate::model::{Mail, Stage};

const TEXT: &str = "The lease ends.";
const FILE_NAME: &str = "lease.txt";
/// The demo's mails to `expire+TAG@` expire within seconds.
const OUTCOMES: [(&str, Stage, Verdict); 5] = [
    ("expire", Stage::Expired, Verdict::Expired),
    ("accept", Stage::Accepted, Verdict::Released),
    ("refuse", Stage::Refused, Verdict::Refused),
    ("withdraw", Stage::Withdrawn, Verdict::Withdrawn),
    ("bounce", Stage::Undeliverable, Verdict::Withdrawn),
];

#[derive(Clone, Copy, Debug)]
enum Channel {
    Api,
    Smtp,
    Portal,
}

/// Anna, with each of her ways to the gateway.
struct Sender {
    portal: PortalGateway,
    browser: Browser,
    api_key: String,
}

impl Sender {
    async fn new() -> Self {
        let mut portal = PortalGateway::open("submission.listen = '127.0.0.1:0'").await;
        portal.gateway = portal.open_second(|config| config.is_demo = true).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        portal.api = format!("http://{}/v1", listener.local_addr().unwrap());
        tokio::spawn(Box::pin(api::serve(Arc::clone(&portal.gateway), listener)));
        portal.start_queue();
        let (database, config) = (portal.gateway.store.database(), &portal.gateway.config);
        let (_, api_key) = api::keys::add(database, config, "example.org", "Letters").await.unwrap();
        Self { browser: portal.log_in(ANNA).await, portal, api_key }
    }

    /// Each letter's attachment is its recipient's address, so that no two have the same hash.
    async fn send(&self, channel: Channel, to: &str) -> Mail {
        let attachment = BASE64_STANDARD.encode(to);
        match channel {
            Channel::Api => {
                let attachments = [json!({"name": FILE_NAME, "content": attachment})];
                let body = json!({"from": ANNA, "to": to, "subject": "Termination", "text": TEXT, "attachments": attachments});
                let request = crate::common::network::http_client()
                    .build()
                    .unwrap()
                    .post(format!("{}/mails", self.portal.api));
                let request = request.bearer_auth(&self.api_key).header("content-type", "application/json");
                request.body(body.to_string()).send().await.unwrap().error_for_status().unwrap();
            }
            Channel::Smtp => {
                let mail = format!(
                    "From: {ANNA}\r\nTo: {to}\r\nSubject: Termination\r\nMIME-Version: 1.0\r\n\
                     Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n\r\n{TEXT}\r\n--b\r\n\
                     Content-Disposition: attachment; filename={FILE_NAME}\r\n\
                     Content-Transfer-Encoding: base64\r\n\r\n{attachment}\r\n--b--\r\n"
                );
                submit_by_lmtp(&self.portal.gateway, to, &mail).await;
            }
            Channel::Portal => drop(self.browser.send(&[("to", to)], &[(FILE_NAME, to)]).await.mail_path()),
        }
        self.portal.mails_of(ANNA).await.into_iter().find(|mail| mail.recipient.as_str() == to).unwrap()
    }

    async fn end(&self, mail: &Mail, stage: Stage) {
        let (portal, to) = (&self.portal, mail.recipient.as_str());
        let invitation = portal.await_mail(to, "/m/").await.body_text(0).unwrap().into_owned();
        let link = invitation.split_whitespace().find(|word| word.contains("/m/")).unwrap();
        match stage {
            Stage::Accepted => drop(portal.accept(to).await),
            Stage::Refused => {
                let client = crate::common::network::http_client().build().unwrap();
                client.post(format!("{link}/code")).send().await.unwrap();
                let code = code_in(&portal.await_mail(to, "Your code").await);
                let fields = [("code", code.as_str()), ("sure", "yes")];
                client.post(format!("{link}/refuse")).form(&fields).send().await.unwrap();
            }
            Stage::Withdrawn => {
                drop(self.browser.post(&format!("/mails/{}/withdraw", mail.exchange), &[]).await)
            }
            Stage::Undeliverable => {
                assert!(
                    portal.gateway.store.mark_undeliverable(&mail.id, "550 5.1.1 unknown").await.unwrap()
                );
            }
            _ => {}
        }
    }

    /// Waits for the outcome, and returns the name and the content of the file that this channel has for it.
    async fn file(&self, channel: Channel, mail: &Mail) -> (String, Vec<u8>) {
        let final_attachment = |bytes: &[u8]| {
            let notification = MessageParser::new().parse(bytes)?;
            let file = notification.attachments().next()?;
            let name = file.attachment_name().filter(|name| name.ends_with("certificate.pdf"))?;
            let is_about_mail = notification.body_text(0)?.contains(mail.exchange.as_str());
            is_about_mail.then(|| (name.to_owned(), file.decoded().into_owned()))
        };
        let attachment = self.portal.mailboxes.wait_for_mail(ANNA, 0, final_attachment).await;
        match channel {
            Channel::Api => self.fetch(mail, "certificate").await,
            Channel::Smtp => attachment,
            Channel::Portal => self.download(mail, "certificate").await,
        }
    }

    async fn fetch(&self, mail: &Mail, kind: &str) -> (String, Vec<u8>) {
        let request = crate::common::network::http_client()
            .build()
            .unwrap()
            .get(format!("{}/mails/{}/{kind}", self.portal.api, mail.id));
        let response = request.bearer_auth(&self.api_key).send().await.unwrap().error_for_status().unwrap();
        let name = response.headers()["content-disposition"].to_str().unwrap().to_owned();
        (name, response.bytes().await.unwrap().to_vec())
    }

    async fn download(&self, mail: &Mail, kind: &str) -> (String, Vec<u8>) {
        let page = self.browser.get(&format!("/mails/{}/evidence/{kind}", mail.exchange)).await;
        (page.headers["content-disposition"].to_str().unwrap().to_owned(), page.bytes)
    }
}

/// What a judge gets from the file and the trust file alone: the mail's ID, its verdict, and the letter if it is inside.
fn verify_offline(pdf: &[u8], trust: &Trust) -> (String, Verdict, Vec<u8>) {
    let files = delivery_certificate::read(pdf).unwrap().unwrap();
    let (proof, mut letter) = (Proof::parse(&files.proof).unwrap(), Vec::new());
    let report = match files.sealed {
        Some(sealed) => verify::verify_with_mail(&proof, trust, Cursor::new(sealed), &mut letter).unwrap(),
        None => verify::verify(&proof, trust).unwrap(),
    };
    if let Some(opening) = files.opening {
        content_proof::check(&report.terms, opening.as_slice(), &mut letter).unwrap();
    }
    (report.exchange.to_string(), report.verdict, letter)
}

/// A hash may be broken across lines.
fn has_hash(pdf: &[u8], content: &[u8]) -> bool {
    pdf_text(pdf).split_whitespace().collect::<String>().contains(&Digest::of(content).to_string())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn one_file_proves_each_letter_for_years() {
    let sender = Box::pin(Sender::new()).await;
    let (gateway, trust) = (&sender.portal.gateway, &sender.portal.cluster.trust);
    let mut sent_mails = Vec::new();
    for (action, stage, verdict) in OUTCOMES {
        for (index, channel) in [Channel::Api, Channel::Smtp, Channel::Portal].into_iter().enumerate() {
            let mail = Box::pin(sender.send(channel, &format!("{action}+{index}@example.net"))).await;
            Box::pin(sender.end(&mail, stage)).await;
            sent_mails.push((mail, channel, stage, verdict));
        }
    }

    let mut letters = Vec::new();
    for (mail, channel, stage, verdict) in &sent_mails {
        let (case, attachment) = (format!("{stage:?} by {channel:?}"), mail.recipient.as_str().as_bytes());
        let (name, pdf) = sender.file(*channel, mail).await;
        assert_eq!(gateway.store.expect_mail(&mail.id).await.stage, *stage, "{case}");
        let (exchange, proved_verdict, letter) = verify_offline(&pdf, trust);
        assert_eq!((&exchange, proved_verdict), (&mail.exchange.to_string(), *verdict), "{case}");
        let message =
            MessageParser::new().parse(&letter).unwrap_or_else(|| panic!("{case} proves no letter"));
        assert!(message.body_text(0).unwrap().contains(TEXT), "{case}");
        assert_eq!(message.attachments().next().unwrap().decoded(), attachment, "{case}");
        let first_page = pdf_text(&pdf).split('\u{c}').next().unwrap().to_owned();
        let warnings = [name.contains("discloses-letter"), first_page.contains("discloses the letter")];
        assert_eq!(warnings, [*stage != Stage::Accepted; 2], "{case}: {name}");

        let kind = "certificate-without-content";
        let mut copies = vec![sender.fetch(mail, kind).await.1, sender.download(mail, kind).await.1];
        if *stage != Stage::Accepted {
            let link = gateway.store.expect_delivery(&mail.exchange).await.link;
            let url =
                format!("{}/m/{}/certificate", gateway.config.pickup_url().unwrap(), link.expose_secret());
            copies.push(
                crate::common::network::http_client()
                    .build()
                    .unwrap()
                    .get(url)
                    .send()
                    .await
                    .unwrap()
                    .bytes()
                    .await
                    .unwrap()
                    .to_vec(),
            );
        }
        for copy in copies {
            assert_eq!(verify_offline(&copy, trust), (exchange.clone(), *verdict, Vec::new()), "{case}");
            assert!(!has_hash(&copy, attachment) && !has_hash(&copy, &letter), "{case}");
            assert!(!pdf_text(&copy).contains("Termination"), "{case}");
        }
        letters.push(letter);
    }

    clean_up_after(gateway, &sent_mails.last().unwrap().0, 3 * 365).await.expect("the evidence is kept");
    for ((mail, .., verdict), letter) in sent_mails.iter().zip(letters) {
        assert!(gateway.store.expect_mail(&mail.id).await.is_archived);
        let (name, pdf) = sender.fetch(mail, "certificate").await;
        assert_eq!(verify_offline(&pdf, trust), (mail.exchange.to_string(), *verdict, Vec::new()));
        assert!(has_hash(&pdf, &letter) && has_hash(&pdf, mail.recipient.as_str().as_bytes()));
        let text = pdf_text(&pdf);
        assert!(
            !name.contains("discloses") && !text.contains(FILE_NAME) && !text.contains("Termination"),
            "{text}"
        );
        assert!(!has_hash(&sender.fetch(mail, "certificate-without-content").await.1, &letter));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn an_oversized_letter_names_its_second_file() {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    let mail = portal.gateway.send_to_ben("Plans").await;
    let oversized = vec![0; delivery_certificate::MAX_SEALED + 1];
    portal.gateway.store.files().put(&mail.opening_file(), oversized).await.unwrap();
    portal.start_queue();
    let path = format!("/mails/{}", mail.exchange);
    anna.post(&format!("{path}/withdraw"), &[]).await;
    let notification = portal.await_mail(ANNA, "Withdrawn:").await;
    assert!(notification.body_text(0).unwrap().contains("Please download it"));
    anna.get(&path).await.expect(200, &format!("also save this file: <a href=\"{path}/evidence/opening"));
    let download = anna.get(&format!("{path}/evidence/certificate")).await;
    assert!(!download.headers["content-disposition"].to_str().unwrap().contains("discloses"));
    for pdf in [&download.bytes[..], &notification.attachments().next().unwrap().decoded()] {
        let first_page = pdf_text(pdf).split('\u{c}').next().unwrap().to_owned();
        assert!(first_page.contains(".opening") && !first_page.contains("discloses"), "{first_page}");
    }
}
