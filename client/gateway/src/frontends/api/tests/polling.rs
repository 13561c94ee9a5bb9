//! Tests that a program that polls with `after` gets every event once.

use sqlx::{Any, Executor};

use super::ApiGateway;
use crate::model::{Mail, Stage};
use crate::testing::postgres::Server;

/// Records an event as a gateway whose clock shows `time`.
async fn record(database: impl Executor<'_, Database = Any>, mail: &Mail, time: i64) {
    let query =
        "INSERT INTO api_events (mail, stage, sender, domain, created) VALUES ($1, 'sent', $2, $3, $4)";
    let query = sqlx::query(query).bind(&mail.id).bind(mail.sender.as_str());
    query.bind(crate::model::domain(&mail.sender)).bind(time).execute(database).await.unwrap();
}

async fn add_event(api: &ApiGateway, sender: &str, time: i64) -> String {
    let mail = api.add_mail(sender, Stage::Sent, 0).await;
    record(&*api.gateway.store.database().pool(), &mail, time).await;
    mail.id.to_string()
}

/// The mails of the next two events.
async fn poll(api: &ApiGateway, after: &mut String) -> Vec<String> {
    let page = api.get(&format!("/v1/events?limit=2&after={after}")).await;
    *after = page.text("next");
    let events = page.json()["events"].as_array().unwrap().clone();
    events.iter().map(|event| event["data"]["id"].as_str().unwrap().to_owned()).collect()
}

/// Two gateways with random clocks record events, while a program polls at each.
async fn race(api: &ApiGateway) {
    let second = api.open_second().await;
    let write = async |api: &ApiGateway| {
        let mut ids = Vec::new();
        for _ in 0..20 {
            ids.push(add_event(api, "anna@example.org", rand::random::<u32>().into()).await);
        }
        ids
    };
    let read = async |api: &ApiGateway, mut after: String, mut seen: Vec<String>| {
        for _ in 0..25 {
            seen.extend(poll(api, &mut after).await);
        }
        (after, seen)
    };
    let (mut all, more, one, other) = tokio::join!(
        write(api),
        write(&second),
        read(api, "0".into(), vec![]),
        read(&second, "0".into(), vec![])
    );
    all.extend(more);
    all.sort();
    for (after, seen) in [one, other] {
        let (_, mut seen) = read(api, after, seen).await;
        seen.sort();
        assert_eq!(seen, all);
    }
}

#[tokio::test]
async fn two_gateways_show_each_event_once() {
    Box::pin(race(&ApiGateway::new().await)).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn postgresql_shows_an_event_that_commits_late() {
    let server = Server::start();
    let api =
        ApiGateway::with_database(&format!("database = '{}'", server.database("polling").await), "").await;
    Box::pin(race(&api)).await;
    let mut after = "0".to_owned();
    while !poll(&api, &mut after).await.is_empty() {}
    let slow = api.add_mail("anna@example.org", Stage::Sent, 0).await;
    let mut transaction = api.gateway.store.database().pool().begin().await.unwrap();
    record(&mut *transaction, &slow, 1).await;
    let quick = add_event(&api, "anna@example.org", 2).await;
    assert_eq!(poll(&api, &mut after).await, [quick]);
    transaction.commit().await.unwrap();
    assert_eq!(poll(&api, &mut after).await, [slow.id.as_str()]);
}

#[tokio::test]
async fn a_position_survives_a_restore() {
    let api = ApiGateway::new().await;
    let mut after = "0".to_owned();
    add_event(&api, "anna@example.org", 2).await;
    assert_eq!(poll(&api, &mut after).await.len(), 1);
    // Like a backup from before that event.
    let restored = ApiGateway::new().await;
    let next = add_event(&restored, "anna@example.org", 1).await;
    assert_eq!(poll(&restored, &mut after).await, [next]);
}

#[tokio::test]
async fn polling_keeps_to_the_owner_and_filter() {
    let mut api = ApiGateway::new().await;
    api.key = api.create_key("anna@example.org").await;
    let backlog = "WITH RECURSIVE n(i) AS (SELECT 1 UNION SELECT i + 1 FROM n WHERE i < 2500) INSERT INTO api_events \
                   (mail, stage, sender, domain, created) SELECT i, 'sent', 'bob@example.org', 'example.org', 0 FROM n";
    api.gateway.store.database().pool().execute(backlog).await.unwrap();
    add_event(&api, "bob@example.org", 1).await;
    add_event(&api, "anna@example.com", 1).await;
    let own = add_event(&api, "anna@example.org", 2).await;
    assert_eq!(poll(&api, &mut "0".to_owned()).await, [own]);
    assert_eq!(api.get("/v1/events?after=0&type=mail.accepted").await.text("next"), "0");
    for wrong in ["after=", "after=-1", "after=2027-01-01", "after=0&cursor=1-a"] {
        assert_eq!(api.get(&format!("/v1/events?{wrong}")).await.text("field"), "after");
    }
}
