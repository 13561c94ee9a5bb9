//! Tests of a domain that changes its owner.

use axum::http::Method;
use fairpost::now;
use serde_json::json;

use super::ApiGateway;
use super::idempotency::{new_mail, send};
use super::webhooks::{Receiver, add_webhook, run_calls};
use crate::model::{AddressOrDomain, Mail, MailAction, MailId, Stage, TaskOutcome};
use crate::storage::store::closed_accounts::Closing;
use crate::storage::store::paginated_queries::MailFilter;
use crate::storage::store::personal_data_erasure::PersonalData;
use crate::testing::postgres::Server;

const DOMAIN: &str = "example.org";

/// Sends a mail, always with the same idempotency key.
async fn send_mail(api: &ApiGateway) -> Mail {
    api.gateway.store.expect_mail(&MailId::new(send(api, "1", &new_mail()).await.text("id"))).await
}

async fn check_new_owner(database: &str) {
    let (old_hook, new_hook) = (Receiver::new().await, Receiver::new().await);
    let mut api = ApiGateway::with_database(
        database,
        &format!("internal_webhooks = {:?}", [&old_hook.url, &new_hook.url]),
    )
    .await;
    let gateway = api.gateway.clone();
    let (store, owner) = (&gateway.store, AddressOrDomain::Domain(DOMAIN.to_owned()));
    add_webhook(&api, &old_hook, json!([])).await;
    api.create_key("anna@example.org").await;
    api.create_key("example.com").await;
    let old = send_mail(&api).await;
    let neighbour = crate::testing::send(&gateway, "carl@example.com", "anna@example.org", "Rent").await;
    let old_key = gateway.customers.identity(&old.sender).await.unwrap().key_id();
    let untouched = store.preview_closing("example.com").await.unwrap();
    let expected =
        Closing { api_keys: 2, webhooks: 1, identities: 1, mails: 1, open_mails: 1, ..Closing::default() };
    assert_eq!(store.preview_closing(DOMAIN).await.unwrap(), expected);
    assert_eq!(store.preview_closing("ample.org").await.unwrap(), Closing::default());
    store.erase_in(&owner, store.ownership_period(DOMAIN, 0).await.unwrap()).await.unwrap_err();

    store.close_account(DOMAIN).await.unwrap();
    assert_eq!(api.get("/v1/mails").await.status, 401);
    assert_eq!(store.preview_closing(DOMAIN).await.unwrap(), Closing::default());
    let former = store.choose_tenure(DOMAIN, false, None).await.unwrap();

    api.key = api.create_key(DOMAIN).await;
    add_webhook(&api, &new_hook, json!([])).await;
    let (old, new) = (store.expect_mail(&old.id).await, send_mail(&api).await);
    for mail in [&old, &new] {
        let reached = TaskOutcome::Reached { stage: Stage::Sent, at: None };
        store.complete(&MailAction::Deliver.on(&mail.id), &reached).await.unwrap();
        run_calls(&api, mail, Stage::Sent, now()).await;
    }
    assert!(String::from_utf8_lossy(&new_hook.next_call().await.1).contains(new.id.as_str()));
    assert!(old_hook.is_quiet().await && new_hook.is_quiet().await);
    for list in ["/v1/mails", "/v1/events"] {
        let text = api.get(list).await.json().to_string();
        assert!(text.contains(new.id.as_str()) && !text.contains(old.id.as_str()), "{text}");
    }
    for (method, suffix) in [(Method::GET, ""), (Method::GET, "/opening"), (Method::POST, "/withdraw")] {
        assert_eq!(api.request(method, &format!("/v1/mails/{}{suffix}", old.id), &[], "").await.status, 404);
    }
    assert_eq!(api.get("/v1/usage").await.json()["usage"][0]["mails"], 1);
    assert_ne!(gateway.customers.identity(&old.sender).await.unwrap().key_id(), old_key);

    // Neither owner's erasure touches the other's evidence.
    store.erase(&new.sender).await.unwrap();
    let filter = MailFilter { tenure: Some(former), ..MailFilter::default() };
    let new = gateway.send_to_ben("Later").await;
    let [former_mail] = store.mails_of(&owner, &filter, None, 9).await.unwrap().try_into().unwrap();
    assert!(
        former_mail.id == old.id && gateway.customers.with_key(&old.sender, old_key).await.unwrap().is_some()
    );
    assert_eq!(store.choose_tenure(DOMAIN, false, None).await.unwrap().closed, None);
    assert_eq!(store.choose_tenure(DOMAIN, true, Some(1)).await.unwrap(), former);
    store.erase_in(&owner, former).await.unwrap();
    let remaining = PersonalData { mails_of_others: 1, ..PersonalData::default() };
    assert_eq!(store.personal_data_in(&owner, former).await.unwrap(), remaining);
    assert!(gateway.customers.with_key(&old.sender, old_key).await.unwrap().is_none());
    for (mail, is_kept) in [(old, false), (new, true), (neighbour, true)] {
        assert_eq!(store.files().exists(&mail.sealed_file()).await.unwrap(), is_kept);
    }
    assert_eq!(store.usage(Some(&owner), None).await.unwrap().iter().map(|row| row.mails).sum::<u64>(), 3);
    assert_eq!(store.preview_closing("example.com").await.unwrap(), untouched);
}

#[tokio::test]
async fn a_domains_owners_share_nothing() {
    Box::pin(check_new_owner("")).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_domains_owners_share_nothing_on_postgresql() {
    let server = Server::start();
    Box::pin(check_new_owner(&format!("database = '{}'", server.address("postgres")))).await;
}

#[tokio::test]
async fn a_removed_customer_only_reads_and_withdraws() {
    let api = ApiGateway::new().await;
    let (mail, path) = (send_mail(&api).await, api.gateway.config.path());
    std::fs::write(path, std::fs::read_to_string(path).unwrap().replace("'example.org', ", "")).unwrap();
    api.gateway.reload().await.unwrap();
    for (method, suffix, status) in
        [(Method::GET, "", 200), (Method::POST, "/remind", 403), (Method::POST, "/withdraw", 202)]
    {
        assert_eq!(
            api.request(method, &format!("/v1/mails/{}{suffix}", mail.id), &[], "").await.status,
            status
        );
    }
}

#[tokio::test]
async fn the_provider_removes_a_thiefs_webhook() {
    let thief = Receiver::new().await;
    let api = ApiGateway::open(&format!("internal_webhooks = {:?}", [&thief.url])).await;
    let (database, (id, _)) = (api.gateway.store.database(), add_webhook(&api, &thief, json!([])).await);
    assert_eq!(database.webhooks().await.unwrap()[0].id, id);
    assert!(database.remove_webhook(&id).await.unwrap() && !database.remove_webhook(&id).await.unwrap());
    run_calls(&api, &send_mail(&api).await, Stage::Sent, now()).await;
    assert!(thief.is_quiet().await);
}

#[tokio::test]
async fn a_future_mail_hides_no_new_owners() {
    let api = ApiGateway::new().await;
    let (store, mail) = (&api.gateway.store, api.add_mail("anna@example.org", Stage::Expired, 1 << 32).await);
    assert!(store.close_account(DOMAIN).await.unwrap_err().to_string().contains("customer remove"));
    store.erase(&mail.sender).await.unwrap();
    store.close_account(DOMAIN).await.unwrap();
}
