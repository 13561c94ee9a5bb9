//! Tests the pickup pages on PostgreSQL, whose types and locking differ from SQLite's.

use axum::http::StatusCode;
use futures::future::join_all;

use super::{MAIL, PickupGateway};
use crate::testing::postgres::Server;

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn gateways_on_postgresql_share_codes_and_sessions() {
    let server = Server::start();
    let database = server.database("pickup").await;
    let pickup = PickupGateway::with_settings(&format!("database = '{database}'")).await;
    let delivery = pickup.deliver(MAIL).await;
    let mut reader = pickup.accept(&delivery).await;
    reader.router = pickup.browser().await.router;
    let page = reader.get(&format!("/m/{}/mail", delivery.link.expose_secret())).await;
    assert!(page.status == StatusCode::OK && page.text().contains("in June."), "{}", page.text());
    assert_eq!(reader.get("/m/a%00b").await.status, StatusCode::NOT_FOUND);

    // However many guess at once, each try counts.
    let delivery = pickup.deliver(MAIL).await;
    let (accept, send) = (
        format!("/m/{}/accept", delivery.link.expose_secret()),
        format!("/m/{}/code", delivery.link.expose_secret()),
    );
    pickup.browser().await.post(&send, "").await;
    let wrong = if pickup.last_code() == "000000" { "code=000001" } else { "code=000000" };
    let guesses = (0..12).map(|_| async { pickup.browser().await.post(&accept, wrong).await.status });
    let refused = join_all(guesses).await;
    let is_closed = |status: &&StatusCode| **status == StatusCode::TOO_MANY_REQUESTS;
    assert_eq!(refused.iter().filter(is_closed).count(), 3, "{refused:?}");
}
