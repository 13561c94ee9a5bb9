//! Tests what programs see after a restore that has rebuilt their mails.

use axum::http::Method;
use fairpost::Verdict;
use serde_json::json;

use super::ApiGateway;
use super::firms::Firms;
use super::idempotency::{new_mail, send};
use crate::admin::backup::{self, Aftermath};
use crate::config::Config;
use crate::delivery::erasure;
use crate::delivery::gateway::Gateway;
use crate::model::MailId;
use crate::storage::store::records::StaleCredential;

impl Firms {
    /// Takes a backup, runs `meanwhile`, and continues with the backup's database and the same files.
    async fn rebuild_after<T>(&mut self, meanwhile: impl AsyncFnOnce(&Self) -> T) -> (T, Aftermath) {
        let old = Config::clone(&self.api.gateway.config);
        let directory = old.data.with_file_name("backup");
        Box::pin(backup::save(&old, &directory)).await.unwrap();
        let result = Box::pin(meanwhile(self)).await;
        let config = Config { data: old.data.with_file_name("restored"), files: Some(old.files()), ..old };
        let (_, aftermath) =
            Box::pin(backup::restore_with(&config, &directory, &Default::default(), None)).await.unwrap();
        let gateway = Gateway::open_existing(config).await.unwrap();
        let key = self.api.key.clone();
        self.api = ApiGateway::of_gateway(gateway, self.api.provider.clone(), String::new());
        self.api.key = key;
        (result, aftermath)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_after_a_restore_sends_nothing() {
    let mut firms = Firms::new().await;
    let (first, _) = firms
        .rebuild_after(async |firms| {
            let first = send(&firms.api, "a", &new_mail()).await;
            firms.run_tasks().await;
            first
        })
        .await;
    let retry = send(&firms.api, "a", &new_mail()).await;
    assert_eq!((retry.text("id"), retry.header("idempotent-replayed")), (first.text("id"), Some("true")));
    firms.run_tasks().await;
    assert_eq!(firms.mailboxes.mails_to("ben@example.net").len(), 1);
    assert_eq!(firms.api.get("/v1/events").await.json()["events"][0]["type"], "mail.sent");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_gets_the_letters_that_it_accepted() {
    let mut firms = Firms::new().await;
    let ((sent, inbound, link), aftermath) = firms
        .rebuild_after(async |firms| {
            let (sent, inbound) = firms.accepted_mails().await;
            let link = firms.api.gateway.store.expect_delivery(&inbound).await.link;
            (sent, inbound, link)
        })
        .await;
    assert_eq!(aftermath.recovery.rebuilt_mails, 2);
    firms.run_tasks().await;
    assert_eq!(firms.api.gateway.store.expect_delivery(&inbound).await.link, link);
    for id in [&sent.exchange, &inbound] {
        assert!(firms.can_read(id).await && firms.listed_ids().await.contains(id));
        assert_eq!(firms.certificate(id).await, (Verdict::Released, true));
    }
    let certificate = firms.api.get(&format!("/v1/mails/{}/certificate", sent.id)).await;
    assert_eq!(firms.verify(&certificate.body), (Verdict::Released, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_webhooks_stay_removed_and_new_ones_are_named() {
    let mut firms = Firms::new().await;
    let add = async |firms: &Firms| {
        firms.api.post("/v1/webhooks", &json!({"url": "https://hooks.example.org/a"})).await.text("id")
    };
    let removed = add(&firms).await;
    let (id, aftermath) = firms
        .rebuild_after(async |firms| {
            firms.api.request(Method::DELETE, &format!("/v1/webhooks/{removed}"), &[], "").await;
            add(firms).await
        })
        .await;
    assert_eq!(firms.api.get("/v1/webhooks").await.json()["webhooks"], json!([]));
    assert_eq!(
        aftermath.recovery.stale_credentials,
        [StaleCredential { owner: "example.org".to_owned(), id }]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_does_not_send_an_erased_letter() {
    let mut firms = Firms::new().await;
    firms
        .rebuild_after(async |firms| {
            let id = send(&firms.api, "a", &new_mail()).await.text("id");
            firms.api.post(&format!("/v1/mails/{id}/withdraw"), &json!({})).await;
            firms.run_tasks().await;
            let mail = firms.api.gateway.store.expect_mail(&MailId::new(id)).await;
            Box::pin(erasure::erase(&firms.api.gateway, &mail.exchange)).await.unwrap();
        })
        .await;
    assert_eq!(
        send(&firms.api, "a", &new_mail()).await.problem(),
        (422, "idempotency_key_reused".to_owned())
    );
}
