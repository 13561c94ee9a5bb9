//! Tests of the mails that lead a recipient to the pages: invitations, lost links and late codes.

use axum::http::StatusCode;
use fairpost::Verdict;
use mail_parser::MessageParser;

use super::{BackendState, Browser, MAIL, PickupGateway, RECIPIENT};
use crate::delivery::gateway::Gateway;
use crate::frontends::pickup_pages::{Pickup, lost_link, router};
use crate::model::sender_label;

#[tokio::test]
async fn the_first_of_several_codes_still_works() {
    let pickup = PickupGateway::new().await;
    let (link, mut browser) = (pickup.deliver(MAIL).await.link, pickup.browser().await);
    browser.post(&format!("/m/{}/code", link.expose_secret()), "").await;
    let first = pickup.last_code();
    for state in [BackendState::Unreachable, BackendState::Healthy] {
        pickup.set_backend(state);
        browser.post(&format!("/m/{}/code", link.expose_secret()), "").await;
    }
    let routes = pickup.backend.routes.lock().unwrap().clone();
    assert_eq!((&routes[0], &first), (&routes[1], &pickup.last_code()));
    assert_eq!(
        browser.post(&format!("/m/{}/accept", link.expose_secret()), &format!("code={first}")).await.status,
        StatusCode::SEE_OTHER
    );
}

#[tokio::test]
async fn lost_links_go_only_to_their_recipient() {
    let pickup = PickupGateway::with_url("https://example.org/post").await;
    let (open, declined, others) =
        (pickup.deliver(MAIL).await, pickup.deliver(MAIL).await, pickup.deliver_to_customer(MAIL).await);
    pickup.gateway.store.keep_verdict(&declined.link, Verdict::Refused.code(), b"").await.unwrap();
    let service = Pickup::new(pickup.gateway.clone(), Box::new(pickup.backend.clone())).await.unwrap();
    let mut browser = Browser { router: router(service.clone()), cookie: None, headers: vec![] };
    for path in ["/", "/post", "/post/"] {
        assert!(browser.get(path).await.text().contains("name=\"address\""), "{path}");
    }
    assert_eq!(browser.post("/", "address=ben").await.status, StatusCode::UNPROCESSABLE_ENTITY);
    let unknown = browser.post("/", "address=eve@example.net").await;
    for state in [BackendState::Unreachable, BackendState::Healthy, BackendState::Healthy] {
        pickup.set_backend(state);
        let page = browser.post("/", "address=+BEN@example.net").await;
        assert_eq!(
            (page.status, &page.headers, page.text()),
            (StatusCode::OK, &unknown.headers, unknown.text())
        );
        drop(service.lost_link_permits.acquire_many(lost_link::MAX_CONCURRENT_REQUESTS as u32).await);
    }
    let [(to, mail)] = &pickup.backend.mails.lock().unwrap().clone()[..] else { panic!("one mail") };
    let text = MessageParser::new().parse(mail).unwrap().body_text(0).unwrap().into_owned();
    assert_eq!(
        (to.as_str(), [open, declined, others].map(|mail| text.contains(mail.link.expose_secret()))),
        (RECIPIENT, [true, false, false])
    );
}

#[tokio::test]
async fn domains_are_shown_as_owners_write_them() {
    let mut pickup = PickupGateway::new().await;
    let mut config = pickup.gateway.config.as_ref().clone();
    config.customers.push("xn--mller-kva.example".to_owned());
    pickup.gateway = Gateway::open(config).await.unwrap();
    let mail = crate::testing::send(
        &pickup.gateway,
        "kanzlei@xn--mller-kva.example",
        "ben@xn--bcher-kva.example",
        "Notice",
    )
    .await;
    assert_eq!(sender_label(&mail.sender, &mail.options), "kanzlei@müller.example");
    let link = pickup.gateway.store.expect_delivery(&mail.exchange).await.link;
    let page = pickup.browser().await.get(&format!("/m/{}", link.expose_secret())).await;
    assert!(page.text().contains("ben@bücher.example") && !page.text().contains("xn--"), "{}", page.text());
}

#[tokio::test]
async fn a_domains_new_owner_gets_no_old_links() {
    for (is_closed, mails) in [(false, 1), (true, 0)] {
        let pickup = PickupGateway::new().await;
        let recipient = pickup.deliver_to_customer(MAIL).await.recipient;
        if is_closed {
            pickup.gateway.store.close_account(crate::model::domain(&recipient)).await.unwrap();
        }
        let service = Pickup::new(pickup.gateway.clone(), Box::new(pickup.backend.clone())).await.unwrap();
        let mut browser = Browser { router: router(service.clone()), cookie: None, headers: vec![] };
        browser.post("/", &format!("address={recipient}")).await;
        drop(service.lost_link_permits.acquire_many(lost_link::MAX_CONCURRENT_REQUESTS as u32).await);
        assert_eq!(pickup.backend.routes.lock().unwrap().len(), mails);
    }
}
