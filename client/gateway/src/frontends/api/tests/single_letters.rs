//! Tests that the provider can export, hold and erase one letter.

use axum::http::Method;
use fairpost::Verdict;
use serde_json::json;

use super::firms::{ANNA, BEA, Firms, SUBJECT, pdf_text};
use crate::admin::{backup, export};
use crate::delivery::{erasure, queue, support};
use crate::frontends::api::keys::read_owner;
use crate::model::custody::MailFile;
use crate::model::retention::days;
use crate::model::{Exchange, reference};
use crate::storage::store::paginated_queries::MailFilter;
use crate::testing::{address, stored_file};

impl Firms {
    pub(super) async fn erase(&self, exchange: &Exchange) -> anyhow::Result<()> {
        Box::pin(erasure::expect_erasable(&self.api.gateway, exchange)).await?;
        Box::pin(erasure::erase(&self.api.gateway, exchange)).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_ends_every_way_to_one_letter() {
    let firms = Firms::new().await;
    let ((sent, inbound), (other, _)) = (firms.accepted_mails().await, firms.accepted_mails().await);
    let (gateway, store) = (&firms.api.gateway, &firms.api.gateway.store);
    for id in [&sent.exchange, &inbound] {
        let (link, part) = (
            store.expect_delivery(id).await.link,
            stored_file(gateway, &MailFile::Sealed.name(id)).await.unwrap(),
        );
        assert_eq!(firms.certificate(id).await, (Verdict::Released, true));
        let position = firms.get("").await.text("next");
        for _ in 0..2 {
            firms.erase(id).await.unwrap();
        }
        assert_eq!(super::firms::ids(&firms.get(&format!("?after={position}")).await), [id.as_str()]);
        assert_eq!(store.delivery(&link).await.unwrap(), None);
        assert_eq!(store.timeline_names(id).await.iter().filter(|step| **step == "erased").count(), 1);

        // A copy arrives again, and a task that was running stores what it had read.
        firms.pass_inbound(&part, "").await;
        assert_eq!(firms.stored_files(id).await, ["evidence", "proofs"]);
        store.files().put(&MailFile::Certificate.name(id), part).await.unwrap();
        Box::pin(queue::run_tasks_within(gateway, days(1))).await;
        assert_eq!(firms.stored_files(id).await, ["evidence", "proofs"]);
        assert!(!firms.can_read(id).await && store.delivery_by_exchange(id).await.unwrap().is_none());
        assert_eq!(firms.certificate(id).await, (Verdict::Released, false));
    }
    let path = format!("/v1/mails/{}", sent.id);
    assert!(!firms.api.get(&path).await.json().to_string().contains(SUBJECT));
    for file in ["sealed", "opening"] {
        assert_eq!(firms.api.get(&format!("{path}/{file}")).await.status, 404);
    }
    let certificate = firms.api.get(&format!("{path}/certificate")).await.body;
    let files = fairpost::delivery_certificate::read(certificate.as_slice()).unwrap().unwrap();
    assert!(files.sealed.is_none() && files.opening.is_none());
    assert!(firms.can_read(&other.exchange).await);
    let directory = firms.cluster.folder.path().join("backup");
    assert_eq!(Box::pin(backup::save(&gateway.config, &directory)).await.unwrap().missing_files, [""; 0]);

    // The recipient's side still knows of the erasure when the sender's is gone, and the last to go takes it along.
    store.erase(&address(ANNA)).await.unwrap();
    assert!(store.is_erased(&sent.exchange).await.unwrap());
    firms.clean_up_after(3700).await;
    assert!(!store.is_erased(&sent.exchange).await.unwrap() && !store.is_erased(&inbound).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn both_parties_certificates_state_an_erasure() {
    let firms = Firms::new().await;
    let (sent, inbound) = firms.accepted_mails().await;
    for is_erased in [false, true] {
        let mut certificates = Vec::new();
        for id in [&sent.exchange, &inbound] {
            if is_erased {
                firms.erase(id).await.unwrap();
            }
            certificates.push(firms.get(&format!("/{id}/certificate")).await);
        }
        for file in ["certificate", "certificate-without-content"] {
            certificates.push(firms.api.get(&format!("/v1/mails/{}/{file}", sent.id)).await);
        }
        for text in certificates.iter().map(|response| pdf_text(&response.body)) {
            assert_eq!(text.contains("Content erased by the provider"), is_erased, "{text}");
            assert!(text.contains("a program answered") && !(is_erased && text.contains(SUBJECT)), "{text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_mail_is_not_erased_and_no_key_erases() {
    let firms = Firms::new().await;
    let (sent, inbound) = (firms.send().await, firms.arrive().await);
    for id in [&sent.exchange, &inbound] {
        assert!(firms.erase(id).await.unwrap_err().to_string().contains("still open"));
        assert!(firms.stored_files(id).await.contains(&"sealed"));
    }
    support::withdraw(&firms.api.gateway.store, sent.id.as_str()).await.unwrap();
    firms.run_tasks().await;
    let path = format!("/v1/mails/{}", sent.id);
    assert_eq!(firms.api.request(Method::DELETE, &path, &[], "").await.status, 405);
    assert_eq!(firms.api.post(&format!("{path}/erase"), &json!({})).await.status, 404);
    firms.erase(&sent.exchange).await.unwrap();
    assert_eq!(firms.stored_files(&sent.exchange).await, ["evidence", "proofs"]);
}

pub(super) async fn hold_and_erase(firms: &Firms) {
    let ((sent, inbound), (unheld, _)) = (firms.accepted_mails().await, firms.accepted_mails().await);
    let store = &firms.api.gateway.store;
    for id in [&sent.exchange, &inbound] {
        store.hold(id).await.unwrap();
        assert!(
            support::show(store, reference::mail_number(id)).await.unwrap().unwrap().held_since.is_some()
        );
        assert!(firms.erase(id).await.unwrap_err().to_string().contains("on hold"));
    }
    for party in [ANNA, BEA] {
        let refusal = store.erase(&address(party)).await.unwrap_err().to_string();
        assert!(refusal.contains(reference::mail_number(&sent.exchange)), "{refusal}");
    }
    // A cleanup has read its batch before the hold was placed.
    store.archive(&sent.exchange).await;
    store.archive(&inbound).await;
    firms.clean_up_after(9000).await;
    assert!(firms.stored_files(&unheld.exchange).await.is_empty());
    assert_eq!(firms.stored_files(&sent.exchange).await.len(), 5);
    assert_eq!(store.expect_mail(&sent.id).await.subject, SUBJECT);
    for id in [&sent.exchange, &inbound] {
        assert!(firms.can_read(id).await);
        store.lift_hold(id).await.unwrap();
    }
    firms.erase(&inbound).await.unwrap();
    assert!(!firms.export(true).await[inbound.as_str()].contains_key("letter.eml"));
    store.close_account("example.com").await.unwrap();
    let former_owner = store.choose_tenure("example.com", true, Some(1)).await.unwrap();
    store.erase_in(&read_owner("example.com").unwrap(), former_owner).await.unwrap();
    firms.clean_up_after(9000).await;
    assert!(
        firms.stored_files(&sent.exchange).await.is_empty() && firms.stored_files(&inbound).await.is_empty()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hold_outlasts_every_period_and_refuses_erasures() {
    Box::pin(hold_and_erase(&Firms::with_settings("[evidence]\nopening_days = 1", "").await)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_can_have_one_letter() {
    let firms = Firms::new().await;
    let ((sent, inbound), gateway) = (firms.accepted_mails().await, &firms.api.gateway);
    firms.submit("ben@example.net", json!({})).await;
    let directory = |name: &str| firms.cluster.folder.path().join(name);
    // As if a gateway without registers had stored the mails.
    let unregister = format!(
        "UPDATE deliveries SET has_mail = 0; DELETE FROM received_mails WHERE exchange = '{inbound}'"
    );
    gateway.store.execute_sql(&unregister).await;
    let (anna, tenure) =
        (read_owner(ANNA).unwrap(), gateway.store.ownership_period("example.org", 0).await.unwrap());
    for (id, party, expected) in [(sent.exchange, Some((&anna, tenure)), (1, 0)), (inbound, None, (0, 1))] {
        let summary =
            Box::pin(export::export_mail(gateway, party, &id, true, &directory(id.as_str()))).await.unwrap();
        assert_eq!(((summary.mails, summary.received_mails), summary.missing_files), (expected, vec![]));
    }
    assert_eq!(gateway.store.unchecked_deliveries().await.unwrap().len(), 1, "no other mail is read");
    for (owner, to, expected) in [
        ("example.org", BEA, Some((1, 0))),
        ("example.com", BEA, Some((0, 2))),
        ("example.com", "cleo@example.com", Some((0, 0))),
        ("ben@example.net", BEA, None),
    ] {
        let (filter, out) = (
            MailFilter { recipient: Some(address(to)), ..MailFilter::default() },
            directory(&format!("{owner}{to}")),
        );
        let result =
            Box::pin(export::export(gateway, &read_owner(owner).unwrap(), &filter, true, &out)).await;
        assert_eq!(result.ok().map(|summary| (summary.mails, summary.received_mails)), expected, "{owner}");
        assert_eq!(out.exists(), expected.is_some());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replayed_response_has_no_erased_subject() {
    let firms = Firms::new().await;
    for (path, to) in [("/v1/mails", json!(BEA)), ("/v1/batches", json!([BEA, "cleo@example.com"]))] {
        let body = json!({"from": ANNA, "to": to, "subject": SUBJECT, "text": "Text"}).to_string();
        let headers = [("content-type", "application/json"), ("idempotency-key", path)];
        let submit = async || firms.api.request(Method::POST, path, &headers, body.clone()).await.json();
        let first = submit().await;
        let exchange = first.pointer("/mails/0").unwrap_or(&first)["exchange"].as_str().unwrap();
        support::withdraw(&firms.api.gateway.store, exchange).await.unwrap();
        firms.run_tasks().await;
        assert_eq!(submit().await, first);
        firms.erase(&Exchange::new(exchange)).await.unwrap();
        let count_subjects = |response: &serde_json::Value| response.to_string().matches(SUBJECT).count();
        assert_eq!(count_subjects(&submit().await), count_subjects(&first) - 1);
    }
}
