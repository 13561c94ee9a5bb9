//! Tests that an export has only the side of the party that it names, and that each party's mails can be found.

use std::collections::BTreeMap;
use std::path::Path;

use fairpost::internal::authentication::{Authentication, Method};
use serde_json::{Value, json};

use super::firms::{ANNA, BEA, Firms, SUBJECT, TEXT};
use crate::admin::export;
use crate::delivery::answer::RecipientAgent;
use crate::delivery::answer::cluster_and_smtp_calls::RecipientRequest;
use crate::delivery::answer::sign_receipt_or_refusal::{Credentials, submit_answer};
use crate::delivery::support;
use crate::frontends::api::keys::read_owner;
use crate::model::{Exchange, Mail};
use crate::storage::store::paginated_queries::MailFilter;
use crate::testing::address;

/// No customer.
const BEN: &str = "ben@example.net";
const REFERENCE: &str = "bad payer 2027/7";
const METADATA: &str = "second warning";

/// An export's indexes by their paths, and one mail's files by `sent/NAME` and `received/NAME`.
type Exported = BTreeMap<String, Vec<u8>>;

fn read_export(directory: &Path) -> Exported {
    let mut files = Exported::new();
    for (side, directory) in [("sent", directory.to_owned()), ("received", directory.join("received"))] {
        let Ok(index) = std::fs::read(directory.join("index.csv")) else { continue };
        for row in csv::Reader::from_reader(index.as_slice()).into_records().map(Result::unwrap) {
            let mail_directory = directory.join(&row[row.len() - 2]);
            for file in std::fs::read_dir(mail_directory).unwrap().map(Result::unwrap) {
                files.insert(
                    format!("{side}/{}", file.file_name().display()),
                    std::fs::read(file.path()).unwrap(),
                );
            }
            files.insert(format!("{side}/index.csv"), index.clone());
        }
    }
    files
}

fn has_text(files: &Exported, text: &str) -> bool {
    files.values().any(|file| String::from_utf8_lossy(file).contains(text))
}

fn names(files: &Exported) -> String {
    files.keys().map(String::as_str).collect::<Vec<_>>().join(" ")
}

impl Firms {
    async fn send_private(&self, to: &str, mut fields: Value) -> Mail {
        (fields["reference"], fields["metadata"]) = (json!(REFERENCE), json!({"note": METADATA}));
        let mail = self.submit(to, fields).await;
        self.run_tasks().await;
        mail
    }

    async fn answer_on_page(&self, mail: &Mail, request: RecipientRequest) {
        let gateway = &self.api.gateway;
        let authentication = Authentication::new(Method::EmailCode);
        let credentials = Credentials { authentication, confirmation: None, needs_confirmation: false };
        let delivery = gateway.store.expect_delivery(&mail.exchange).await;
        submit_answer(RecipientAgent::new(gateway), delivery, request, credentials).await.unwrap();
        self.run_tasks().await;
    }

    /// `party` is an owner, and which of its domain's closed accounts is meant: 0 for none.
    async fn export_one(&self, party: Option<(&str, u32)>, exchange: &Exchange) -> anyhow::Result<Exported> {
        let (gateway, directory) = (&self.api.gateway, tempfile::tempdir().unwrap());
        let owner = party.map(|(owner, _)| read_owner(owner).unwrap());
        let party = match owner.as_ref().zip(party) {
            Some((owner, (_, former))) => {
                Some((owner, gateway.store.ownership_period(owner.domain(), former).await?))
            }
            None => None,
        };
        let summary = Box::pin(export::export_mail(gateway, party, exchange, true, directory.path())).await?;
        assert_eq!(summary.missing_files, [""; 0]);
        Ok(read_export(directory.path()))
    }

    async fn export_to(&self, recipient: &str, includes_content: bool) -> anyhow::Result<Exported> {
        let (directory, recipient, all) =
            (tempfile::tempdir().unwrap(), address(recipient), MailFilter::default());
        let summary =
            export::export_to(&self.api.gateway, &recipient, &all, includes_content, directory.path());
        assert_eq!(Box::pin(summary).await?.missing_files, [""; 0]);
        Ok(read_export(directory.path()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recipients_export_has_no_more_than_his_page() {
    let firms = Firms::new().await;
    let (open, ended) = ("received/index.csv received/mail.json", "received/mail.json received/proof.cbor");
    let without_letter = format!("received/certificate.pdf received/index.csv {ended}");
    let with_letter = format!("received/certificate.pdf received/index.csv received/letter.eml {ended}");
    // Only the first domain is a customer.
    for domain in ["example.com", "example.net"] {
        for (case, stage, expected) in [
            ("open", "open", open),
            ("refused", "refused", &without_letter),
            ("withdrawn", "withdrawn", &without_letter),
            ("guarded", "accepted", &without_letter),
            ("accepted", "accepted", &with_letter),
        ] {
            let to = format!("{case}@{domain}");
            let fields =
                if case == "guarded" { json!({"factor": {"passphrase": "blue harbour"}}) } else { json!({}) };
            let mail = firms.send_private(&to, fields).await;
            match stage {
                "accepted" => firms.answer_on_page(&mail, RecipientRequest::Accept).await,
                "refused" => firms.answer_on_page(&mail, RecipientRequest::Decline).await,
                "withdrawn" => support::withdraw(&firms.api.gateway.store, mail.id.as_str()).await.unwrap(),
                _ => {}
            }
            firms.run_tasks().await;
            let by_number = firms.export_one(Some((&to, 0)), &mail.exchange).await.unwrap();
            let without_content = firms.export_to(&to, false).await.unwrap();
            assert_eq!(
                [names(&by_number), names(&firms.export_to(&to, true).await.unwrap())],
                [expected; 2],
                "{to}"
            );
            for (files, has_letter) in [(by_number, case == "accepted"), (without_content, false)] {
                assert!(!has_text(&files, REFERENCE) && !has_text(&files, METADATA), "{to}");
                assert_eq!([SUBJECT, TEXT].map(|text| has_text(&files, text)), [has_letter; 2], "{to}");
                assert!(
                    files.get("received/certificate.pdf").is_none_or(|pdf| firms.verify(pdf).1 == has_letter)
                );
                assert_eq!(
                    serde_json::from_slice::<Value>(&files["received/mail.json"]).unwrap()["stage"],
                    stage
                );
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recipient_gets_nothing_of_a_mail_before_its_invitation() {
    let firms = Firms::new().await;
    let mail = firms.submit(BEN, json!({})).await;
    assert!(firms.export_to(BEN, true).await.is_err());
    assert!(firms.export_one(Some((BEN, 0)), &mail.exchange).await.is_err());
    firms.run_tasks().await;
    assert!(firms.export_to(BEN, true).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_senders_side_needs_the_senders_name() {
    let firms = Firms::new().await;
    for to in [BEA, BEN] {
        let exchange = &firms.send_private(to, json!({})).await.exchange;
        let refusal = firms.export_one(None, exchange).await.unwrap_err().to_string();
        assert!(
            [ANNA, to].iter().all(|party| refusal.contains(&format!("`{party} {exchange:.16}`"))),
            "{refusal}"
        );
        for stranger in ["cleo@example.org", "cleo@example.com"] {
            assert!(firms.export_one(Some((stranger, 0)), exchange).await.is_err(), "{stranger}");
        }
        for sender in [ANNA, "example.org"] {
            let files = firms.export_one(Some((sender, 0)), exchange).await.unwrap();
            assert_eq!(
                names(&files),
                "sent/discloses-letter_message.opening sent/discloses-letter_posting.pdf sent/index.csv \
                 sent/mail.json sent/posting.cbor sent/posting.pdf"
            );
            assert!([REFERENCE, METADATA, TEXT].iter().all(|text| has_text(&files, text)));
            for (name, has_letter) in
                [("sent/discloses-letter_posting.pdf", true), ("sent/posting.pdf", false)]
            {
                let embedded = fairpost::delivery_certificate::read(files[name].as_slice()).unwrap().unwrap();
                assert_eq!(embedded.opening.is_some(), has_letter, "{name}");
            }
        }
    }
    let inbound = firms.arrive().await;
    assert_eq!(
        names(&firms.export_one(None, &inbound).await.unwrap()),
        "received/index.csv received/mail.json"
    );
    assert!(firms.export_one(Some(("eve@example.net", 0)), &inbound).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_domains_next_owner_has_no_side() {
    let firms = Firms::new().await;
    let (mail, _) = firms.accepted_mails().await;
    for domain in ["example.org", "example.com"] {
        firms.api.gateway.store.close_account(domain).await.unwrap();
        assert!(firms.export_one(Some((domain, 0)), &mail.exchange).await.is_err(), "{domain}");
        assert!(
            has_text(&firms.export_one(Some((domain, 1)), &mail.exchange).await.unwrap(), TEXT),
            "{domain}"
        );
    }
    let (gateway, bea) = (&firms.api.gateway, address(BEA));
    for (former, expected) in [(0, None), (1, Some(2))] {
        let tenure = Some(gateway.store.ownership_period("example.com", former).await.unwrap());
        let (filter, directory) =
            (MailFilter { tenure, ..MailFilter::default() }, tempfile::tempdir().unwrap());
        let summary = Box::pin(export::export_to(gateway, &bea, &filter, true, directory.path())).await;
        assert_eq!(summary.ok().map(|summary| summary.received_mails), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outsiders_mails_are_found_in_both_directions() {
    let firms = Firms::new().await;
    let (store, eve) = (&firms.api.gateway.store, address("Eve@example.net"));
    let (_, from_eve) = firms.accepted_mails().await;
    let to_eve = firms.submit("eve@example.net", json!({})).await.exchange;
    firms.run_tasks().await;
    assert_eq!(store.exchanges_to(&eve, 9).await.unwrap(), std::slice::from_ref(&to_eve));
    // Only the register has the mail once its content is deleted.
    for days in [0, 200] {
        firms.clean_up_after(days).await;
        // Mails of the same second come in the order of their IDs.
        let exchanges = store.exchanges_from_or_to(&eve, 9).await.unwrap();
        assert!(
            exchanges.len() == 2 && exchanges.contains(&to_eve) && exchanges.contains(&from_eve),
            "{exchanges:?}"
        );
    }
}
