//! Tests of listing mails, and of each API key's access rights and rate limit.

use axum::http::Method;
use serde_json::Value;

use super::ApiGateway;
use crate::frontends::api::keys;
use crate::model::Stage;

fn ids(list: &Value) -> Vec<String> {
    list["mails"].as_array().unwrap().iter().map(|mail| mail["id"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn pages_hold_each_mail_once() {
    let api = ApiGateway::new().await;
    let mut mails = Vec::new();
    for number in 0..7 {
        // Some of them were sealed in the same second.
        mails.push(api.add_mail("anna@example.org", Stage::Sent, number / 3).await);
    }
    api.add_mail("eve@example.com", Stage::Sent, 1).await;
    let (mut seen, mut path) = (Vec::new(), "/v1/mails?limit=2".to_owned());
    loop {
        let page = api.get(&path).await.json();
        seen.extend(ids(&page));
        let Some(next) = page["next"].as_str() else { break };
        path = format!("/v1/mails?limit=2&cursor={next}");
    }
    mails.sort_by_key(|mail| std::cmp::Reverse((mail.created, mail.id.clone())));
    assert_eq!(seen, mails.into_iter().map(|mail| mail.id.to_string()).collect::<Vec<_>>());
}

#[tokio::test]
async fn mails_are_listed_by_stage() {
    let api = ApiGateway::new().await;
    api.add_mail("anna@example.org", Stage::Sent, 0).await;
    let accepted = api.add_mail("bob@example.org", Stage::Accepted, 1).await;
    assert_eq!(ids(&api.get("/v1/mails?stage=accepted").await.json()), [accepted.id.as_str()]);
    for wrong in ["stage=open", "limit=0", "limit=101", "cursor=abc"] {
        assert_eq!(
            api.get(&format!("/v1/mails?{wrong}")).await.problem(),
            (422, "invalid_field".to_owned()),
            "{wrong}"
        );
    }
    for wrong in ["limit=many", "page=2"] {
        assert_eq!(
            api.get(&format!("/v1/mails?{wrong}")).await.problem(),
            (400, "invalid_request".to_owned()),
            "{wrong}"
        );
    }
}

#[tokio::test]
async fn others_mails_are_not_found() {
    let api = ApiGateway::new().await;
    let mail = api.add_mail("eve@example.com", Stage::Accepted, 0).await;
    let unknown = api.get("/v1/mails/0123456789abcdef0123456789abcdef").await;
    assert_eq!(unknown.problem(), (404, "not_found".to_owned()));
    for part in ["", "/certificate", "/proof", "/sealed"] {
        let response = api.get(&format!("/v1/mails/{}{part}", mail.id)).await;
        assert_eq!(response.problem(), unknown.problem(), "{part}");
        let detail = response.text("detail").replace(mail.id.as_str(), "0123456789abcdef0123456789abcdef");
        assert_eq!(detail, unknown.text("detail"));
    }
    let response = api.request(Method::POST, &format!("/v1/mails/{}/withdraw", mail.id), &[], "").await;
    assert_eq!(response.problem(), unknown.problem());
}

#[tokio::test]
async fn a_removed_key_is_refused() {
    let api = ApiGateway::new().await;
    let database = api.gateway.store.database();
    assert_eq!(api.get("/v1/mails").await.status, 200);
    let [key] = database.api_keys().await.unwrap().try_into().unwrap();
    assert_eq!((key.name.as_str(), key.owner.to_string().as_str()), ("Invoices", "example.org"));
    assert!(key.used.is_some());
    assert!(database.remove_api_key(&key.id).await.unwrap());
    assert!(!database.remove_api_key(&key.id).await.unwrap());
    let refused = api.get("/v1/mails").await;
    assert_eq!(refused.problem(), (401, "unauthorized".to_owned()));
    assert!(refused.header("www-authenticate").unwrap().starts_with("Bearer"));
    for wrong in ["", "Bearer", "Bearer fp_", "Basic fp_0", &api.key] {
        assert_eq!(
            api.request(Method::GET, "/v1/mails", &[("authorization", wrong)], "").await.status,
            401,
            "{wrong}"
        );
    }
}

#[tokio::test]
async fn keys_are_for_customers_alone() {
    let api = ApiGateway::new().await;
    let database = api.gateway.store.database();
    for (owner, name) in [
        ("example.net", "a"),
        ("eve@example.net", "a"),
        ("", "a"),
        ("a b", "a"),
        ("example.org", ""),
        ("example.org", "a\nb"),
    ] {
        assert!(keys::add(database, &api.gateway.config, owner, name).await.is_err(), "{owner:?} {name:?}");
    }
    let (key, _) = keys::add(database, &api.gateway.config, " Anna <anna@Example.ORG> ", "a").await.unwrap();
    assert_eq!(key.owner.to_string(), "anna@example.org");
}

#[tokio::test]
async fn only_a_hash_of_a_key_is_stored() {
    let api = ApiGateway::new().await;
    api.get("/v1/mails").await;
    let secret = api.key.trim_start_matches("fp_").as_bytes();
    let directory = &api.gateway.config.data;
    for file in
        std::fs::read_dir(directory).unwrap().map(|file| file.unwrap().path()).filter(|path| path.is_file())
    {
        let bytes = std::fs::read(&file).unwrap();
        assert!(!bytes.windows(secret.len()).any(|found| found == secret), "{}", file.display());
    }
}

#[tokio::test]
async fn requests_over_the_rate_limit_are_told_to_wait() {
    let api = ApiGateway::open("requests_per_minute = 2").await;
    for _ in 0..2 {
        assert_eq!(api.get("/v1/mails").await.status, 200);
    }
    let refused = api.get("/v1/mails").await;
    assert_eq!(refused.problem(), (429, "too_many_requests".to_owned()));
    assert!((1..=30).contains(&refused.header("retry-after").unwrap().parse::<u64>().unwrap()));
}
