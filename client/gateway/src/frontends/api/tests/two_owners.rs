//! Tests that each party of a letter keeps its own side, whatever becomes of the other's.

use axum::http::Method;
use fairpost::{Verdict, now};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::firms::{ANNA, BEA, Firms, SUBJECT, pdf_text};
use crate::admin::export;
use crate::delivery::support;
use crate::model::AddressOrDomain;
use crate::model::Exchange;
use crate::model::retention::{Setting, days};
use crate::storage::store::paginated_queries::MailFilter;
use crate::testing::{address, files_containing, stored_file};

impl Firms {
    /// A mail with an attachment and one from another provider, both accepted. Returns each with its letter's hash.
    async fn accepted_letters(&self) -> Vec<(Exchange, [u8; 32])> {
        let attachment = json!({"attachments": [{"name": "secret-name.txt", "content": "YW5uZXg="}]});
        let sent = self.submit(BEA, attachment).await;
        self.run_tasks().await;
        let mut letters = Vec::new();
        for id in [sent.exchange, self.arrive().await] {
            self.answer(&id, "accept").await;
            let hash = Sha256::digest(self.get(&format!("/{id}/letter")).await.body).into();
            letters.push((id, hash));
        }
        self.run_tasks().await;
        letters
    }

    async fn event_types(&self) -> Vec<Value> {
        let feed = self.api.get("/v1/events?after=0").await.json();
        feed["events"].as_array().unwrap().iter().map(|event| event["type"].clone()).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_register_keeps_the_hashes_of_a_deleted_letter() {
    for ending in ["retention", "erasure", "sender's removal"] {
        let firms = Firms::new().await;
        let (letters, store) = (firms.accepted_letters().await, &firms.api.gateway.store);
        if ending == "sender's removal" {
            store.erase(&address(ANNA)).await.unwrap();
        }
        for (id, _) in letters.iter().filter(|_| ending == "erasure") {
            firms.erase(id).await.unwrap();
        }
        firms.clean_up_after(if ending == "erasure" { 0 } else { 200 }).await;
        for (id, hash) in &letters {
            assert_eq!(store.letter_hashes(id).await.unwrap().unwrap().letter_sha256, *hash, "{ending}");
            assert_eq!(firms.certificate(id).await, (Verdict::Released, false));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn the_recipients_certificate_lists_the_hashes_and_no_names() {
    let firms = Firms::new().await;
    let (id, letter_hash) = firms.accepted_letters().await.remove(0);
    firms.clean_up_after(200).await;
    let text = |pdf: &[u8]| pdf_text(pdf).replace(' ', "");
    let hashes = [hex::encode(letter_hash), hex::encode(Sha256::digest("annex"))];
    let (from_api, exported) =
        (firms.get(&format!("/{id}/certificate")).await.body, firms.export(true).await);
    for text in [text(&from_api), text(&exported[id.as_str()]["certificate.pdf"])] {
        assert!(hashes.iter().all(|hash| text.contains(hash)), "{text}");
        assert!(!text.contains("secret-name") && !text.contains(SUBJECT), "{text}");
    }
    assert!(!text(&firms.export(false).await[id.as_str()]["certificate.pdf"]).contains(&hashes[0]));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_hashes_are_kept_of_a_declined_or_guarded_letter() {
    let firms = Firms::new().await;
    let (declined, (guarded, _)) = (firms.send().await, firms.accepted_mails().await);
    firms.answer(&declined.exchange, "decline").await;
    firms.run_tasks().await;
    let store = &firms.api.gateway.store;
    store
        .execute_sql(&format!(
            "UPDATE received_mails SET is_guarded = 1 WHERE exchange = '{}'",
            guarded.exchange
        ))
        .await;
    firms.clean_up_after(200).await;
    for mail in [declined, guarded] {
        assert_eq!(store.letter_hashes(&mail.exchange).await.unwrap(), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recipient_is_told_his_own_longer_period() {
    let firms = Firms::with_settings("[domains.'example.com']\nkeep_days = 400", "").await;
    let (sent, _) = firms.accepted_mails().await;
    let gateway = &firms.api.gateway;
    let custody = gateway.store.database().custody(&sent.exchange).await.unwrap();
    assert_eq!(gateway.config.readable_until(&custody), sent.expires.plus(days(400)));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_leaves_the_events_without_their_content() {
    let firms = Firms::new().await;
    let (sent, _) = firms.accepted_mails().await;
    firms.erase(&sent.exchange).await.unwrap();
    assert_eq!(firms.event_types().await, ["mail.sent", "mail.accepted"]);
    assert!(!firms.api.get("/v1/events").await.json().to_string().contains(SUBJECT));
    firms.clean_up_after(200).await;
    assert_eq!(firms.event_types().await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_stored_response_outlives_an_erasure_or_a_removal() {
    for removes_sender in [false, true] {
        let firms = Firms::new().await;
        let body = json!({"from": ANNA, "to": BEA, "subject": SUBJECT, "text": "Text", "metadata": {"case": "7-secret"}});
        let headers = [("content-type", "application/json"), ("idempotency-key", "one")];
        let exchange =
            firms.api.request(Method::POST, "/v1/mails", &headers, body.to_string()).await.text("exchange");
        let store = &firms.api.gateway.store;
        support::withdraw(store, &exchange).await.unwrap();
        firms.run_tasks().await;
        let has_content = async || {
            let stored =
                store.idempotent_request("example.org one").await.unwrap().and_then(|stored| stored.response);
            stored
                .is_some_and(|response| response.body.contains(SUBJECT) || response.body.contains("7-secret"))
        };
        assert!(has_content().await);
        match removes_sender {
            true => store.erase(&address(ANNA)).await.unwrap(),
            false => firms.erase(&Exchange::new(&exchange)).await.unwrap(),
        }
        assert!(!has_content().await);
        let retry = firms.api.request(Method::POST, "/v1/mails", &headers, body.to_string()).await;
        assert_eq!(retry.status, if removes_sender { 422 } else { 201 });
        assert_eq!(store.database().newest_mails(None, 9).await.unwrap().len(), usize::from(!removes_sender));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_warning_of_a_shorter_period_counts_no_held_mail() {
    let firms = Firms::new().await;
    let ((sent, _), store) = (firms.accepted_mails().await, &firms.api.gateway.store);
    let count = async || {
        store.database().mails_affected(Setting::ContentDays, 1, now().plus(days(80))).await.unwrap()
    };
    assert_eq!(count().await, 2);
    store.hold(&sent.exchange).await.unwrap();
    assert_eq!(count().await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_letter_that_no_key_decrypts_is_still_erased() {
    let firms = Firms::new().await;
    let (sent, _) = firms.accepted_mails().await;
    firms.api.gateway.store.execute_sql("UPDATE deliveries SET identity = x'00'").await;
    firms.erase(&sent.exchange).await.unwrap();
    assert_eq!(firms.stored_files(&sent.exchange).await, ["evidence", "proofs"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_passing_failure_does_not_cost_a_letters_hashes() {
    let firms = Firms::new().await;
    let (sent, _) = firms.accepted_mails().await;
    let store = &firms.api.gateway.store;
    store
        .execute_sql("UPDATE deliveries SET identity = NULL; ALTER TABLE retired_identities RENAME TO away")
        .await;
    assert_eq!(firms.erase(&sent.exchange).await.unwrap_err().to_string(), "nothing was erased");
    store.execute_sql("ALTER TABLE away RENAME TO retired_identities").await;
    firms.erase(&sent.exchange).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exports_plain_certificate_never_describes_an_unaccepted_letter() {
    let firms = Firms::new().await;
    let declined = firms.send().await;
    firms.answer(&declined.exchange, "decline").await;
    firms.run_tasks().await;
    firms.clean_up_after(200).await;
    let (directory, sender) = (tempfile::tempdir().unwrap(), AddressOrDomain::Address(address(ANNA)));
    let (gateway, all) = (&firms.api.gateway, MailFilter::default());
    Box::pin(export::export(gateway, &sender, &all, true, directory.path())).await.unwrap();
    let without_content = stored_file(gateway, &declined.evidence_file()).await.unwrap();
    let [plain] = &files_containing(directory.path(), &without_content)[..] else {
        panic!("one such certificate")
    };
    assert!(
        plain.ends_with("certificate.pdf")
            && plain.with_file_name("discloses-letter_certificate.pdf").exists()
    );
}
