//! Tests of what the pages show when there are problems with mail servers, cookies or keys.

use axum::http::StatusCode;
use fairpost::Verdict;

use super::{CUSTOMER, MAIL, PickupGateway, RECIPIENT, address};
use crate::delivery::answer::cluster_and_smtp_calls::ReinjectionRoute;
use crate::model::{Mail, MailAction, MailForPickup, Stage, TaskOutcome};
use crate::services::smtp::ReturnPath;
use crate::testing::send;

/// A mail that a customer sends to another address of the provider.
async fn from_customer(pickup: &PickupGateway, to: &str) -> (Mail, MailForPickup) {
    let mail = send(&pickup.gateway, "anna@example.org", to, "Lease").await;
    let delivery = pickup.gateway.store.expect_delivery(&mail.exchange).await;
    (mail, delivery)
}

fn last_route(pickup: &PickupGateway) -> ReinjectionRoute {
    pickup.backend.routes.lock().unwrap().last().unwrap().clone()
}

#[tokio::test]
async fn the_page_says_when_a_code_bounced() {
    let pickup = PickupGateway::new().await;
    let (link, mut browser) =
        (format!("/m/{}", pickup.deliver(MAIL).await.link.expose_secret()), pickup.browser().await);
    let words = format!("could not be delivered to {RECIPIENT}");
    browser.post(&format!("{link}/code"), "").await;
    let ReinjectionRoute::DkimSigned(ReturnPath::Code(id)) = last_route(&pickup) else {
        panic!("the code is sent with its own return path")
    };
    assert!(!browser.get(&link).await.text().contains(&words));

    assert!(pickup.gateway.store.mark_code_bounced(&id).await.unwrap());
    assert!(browser.get(&link).await.text().contains(&words));
    browser.post(&format!("{link}/code"), "").await;
    assert!(!browser.get(&link).await.text().contains(&words));
}

#[tokio::test]
async fn only_customers_opened_mails_are_signed() {
    let pickup = PickupGateway::new().await;
    for (delivery, route) in [
        (pickup.deliver_to_customer(MAIL).await, ReinjectionRoute::Unsigned(ReturnPath::Ignored)),
        (from_customer(&pickup, CUSTOMER).await.1, ReinjectionRoute::DkimSigned(ReturnPath::Ignored)),
    ] {
        let page = pickup
            .accept(&delivery)
            .await
            .post(&format!("/m/{}/deliver", delivery.link.expose_secret()), "")
            .await;
        assert_eq!((page.status, last_route(&pickup)), (StatusCode::OK, route));
    }
}

#[tokio::test]
async fn cookies_of_the_parent_domain_do_no_harm() {
    let (_pickup, delivery, mut browser) = PickupGateway::with_accepted(MAIL).await;
    browser.cookie = browser.cookie.map(|own| format!("city=Zürich; fairpost-mail=other; {own}"));
    assert_eq!(
        browser.get(&format!("/m/{}/mail", delivery.link.expose_secret())).await.status,
        StatusCode::OK
    );
}

#[tokio::test]
async fn an_undeliverable_mail_is_not_blamed_on_its_sender() {
    let pickup = PickupGateway::new().await;
    let ((mail, delivery), store) = (from_customer(&pickup, CUSTOMER).await, &pickup.gateway.store);
    let end = TaskOutcome::Reached { stage: Stage::Undeliverable, at: Some(fairpost::now()) };
    store.complete(&MailAction::Withdraw.on(&mail.id), &end).await.unwrap();
    store.keep_verdict(&delivery.link, Verdict::Withdrawn.code(), b"token").await.unwrap();
    let page = pickup.browser().await.get(&format!("/m/{}", delivery.link.expose_secret())).await;
    assert!(
        page.text().contains("withdrawn automatically") && !page.text().contains("called"),
        "{}",
        page.text()
    );
}

#[tokio::test]
async fn answering_makes_a_recipient_a_customer() {
    let pickup = PickupGateway::new().await;
    let (customers, carla) = (&pickup.gateway.customers, address(CUSTOMER));
    let deliveries = [from_customer(&pickup, CUSTOMER).await.1, from_customer(&pickup, CUSTOMER).await.1];
    assert!(customers.stored(&carla).await.unwrap().is_none());
    for delivery in &deliveries {
        let page = pickup
            .accept(delivery)
            .await
            .get(&format!("/m/{}/mail/whole", delivery.link.expose_secret()))
            .await;
        assert!(page.text().contains("Text of Lease"));
        assert_eq!(customers.stored(&carla).await.unwrap().unwrap().key_id(), pickup.signed_requests()[0].1);
    }
}

#[tokio::test]
async fn mails_to_a_replaced_identity_still_open() {
    let pickup = PickupGateway::new().await;
    let delivery = pickup.deliver_to_customer(MAIL).await;
    pickup.gateway.customers.replace(&address(CUSTOMER)).await.unwrap().unwrap();
    let page =
        pickup.accept(&delivery).await.get(&format!("/m/{}/mail/whole", delivery.link.expose_secret())).await;
    assert!(page.text().contains("in June."));
}
