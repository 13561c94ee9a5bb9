//! Tests that closing a mail ends every way back to it.

use axum::http::StatusCode;

use super::PickupGateway;
use crate::frontends::pages::one_time_codes::{CodeCheck, IssueResult, OneTimeCodes};
use crate::frontends::pickup_pages::second_factor;
use crate::testing::postgres::Server;

async fn check_closing(database: &str) {
    let pickup = PickupGateway::with_settings(database).await;
    let (mut ben, mut neighbour) =
        (pickup.recipient("Fairpost-Days: 1").await, pickup.recipient("Fairpost-Days: 2").await);
    let (leave, now) = (format!("/m/{}/leave", ben.link.expose_secret()), fairpost::now());
    let (store, codes) = (&pickup.gateway.store, OneTimeCodes::of(&pickup.gateway));
    let sms_key = second_factor::code_key(&ben.link);
    let IssueResult::Code { code: sms_code, .. } = codes.issue(&sms_key, now).await.unwrap() else {
        panic!("an SMS code is issued")
    };
    store.add_login("ticket", &ben.link, now.plus(fairpost::Span::from_seconds(900)), b"").await.unwrap();
    neighbour.accept("").await;

    // The form can be repeated, and the link alone closes nothing.
    ben.accept("").await;
    let first_cookie = ben.browser.cookie.clone();
    pickup.browser().await.post(&leave, "").await;
    assert_eq!(ben.accept("").await.status, StatusCode::SEE_OTHER);
    assert!(ben.can_read().await && ben.browser.cookie != first_cookie);

    assert_eq!(ben.browser.post(&leave, "").await.status, StatusCode::OK);
    assert!(ben.accept("").await.text().contains("This code has expired") && !ben.can_read().await);
    ben.browser.cookie = first_cookie;
    assert!(!ben.can_read().await, "the session of the first tap has ended too");
    assert_eq!(codes.check(&sms_key, &sms_code, now).await.unwrap(), CodeCheck::Expired);
    assert!(store.login("ticket", now).await.unwrap().is_none());
    assert!(neighbour.can_read().await && neighbour.accept("").await.status == StatusCode::SEE_OTHER);

    ben.browser = pickup.accept(&store.delivery(&ben.link).await.unwrap().unwrap()).await;
    assert!(ben.can_read().await);
}

#[tokio::test]
async fn a_closed_mail_needs_a_new_code() {
    Box::pin(check_closing("")).await;
}

#[tokio::test]
#[ignore = "system, ci: needs PostgreSQL"]
async fn a_closed_mail_needs_a_new_code_on_postgresql() {
    let server = Server::start();
    Box::pin(check_closing(&format!("database = '{}'", server.address("postgres")))).await;
}
