//! Tests of the support desk's endpoints.

use axum::http::Method;
use serde_json::json;

use super::ApiGateway;
use super::features::mail;
use crate::model::{Exchange, MailAction, MailId, Stage, TimelineEventKind};

#[tokio::test]
async fn support_finds_and_resends_but_cannot_send() {
    let (file, token) = (tempfile::NamedTempFile::new().unwrap(), crate::model::random_id());
    std::fs::write(&file, format!("{token}\r\n")).unwrap();
    let mut api = ApiGateway::open(&format!("support_token_file = {:?}", file.path())).await;
    let (sent, store) = (api.post("/v1/mails", &mail(json!({}))).await, api.gateway.store.clone());
    let (id, exchange) = (sent.text("id"), sent.text("exchange"));
    store.set_stage(MailAction::Deliver.on(&MailId::new(&id)), Stage::Sent).await;
    store
        .add_timeline_entry(&Exchange::new(&exchange), TimelineEventKind::Delayed, "451 greylisted")
        .await
        .unwrap();
    let expired = api.add_mail("bea@example.com", Stage::Expired, 0).await;
    api.post("/v1/mails", &mail(json!({"to": "carl@example.net"}))).await;
    let resend = async |api: &ApiGateway, exchange: &Exchange| {
        api.request(Method::POST, &format!("/v1/support/mails/{exchange}/resend"), &[], "").await.status
    };
    let find = "/v1/support/mails?to=BEN@example.net";
    assert_eq!([api.get(find).await.status, resend(&api, &Exchange::new(&exchange)).await], [401, 401]);

    api.key = token;
    let found = api.get(find).await.json()["mails"].take();
    assert!(
        found[0]["exchange"] == exchange && found[1]["stage"] == "expired" && found[2].is_null(),
        "{found}"
    );
    let (found, link) = (found.to_string(), store.expect_delivery(&Exchange::new(&exchange)).await.link);
    assert!(
        found.contains("451 greylisted")
            && !found.contains("Notice")
            && !found.contains(link.expose_secret())
    );
    assert_eq!(
        [resend(&api, &Exchange::new(&exchange)).await, resend(&api, &expired.exchange).await],
        [202, 409]
    );
    assert!(store.is_queued(&MailAction::Resend.on(&MailId::new(&id))).await);
    assert_eq!(api.post("/v1/mails", &mail(json!({}))).await.status, 401);
    assert_eq!(api.get(&format!("/v1/mails/{id}/opening")).await.status, 401);
}
