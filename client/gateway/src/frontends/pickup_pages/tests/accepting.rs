//! Tests of who may accept or decline a mail, and of the effects of doing so.

use std::collections::HashSet;
use std::time::Duration;

use axum::http::{Method, StatusCode};
use fairpost::{Protocol, Span, Verdict};
use fairpost_fixtures::mock_cluster::certified;

use super::{BackendState, Browser, CUSTOMER, MAIL, PickupGateway, RECIPIENT};
use crate::delivery::answer::cluster_and_smtp_calls::RecipientRequest;
use crate::model::{Mail, MailAction, Stage, Task};
use crate::testing::stored_mail;

#[tokio::test]
async fn looking_signs_nothing_and_shows_no_content() {
    let (pickup, delivery, mut browser) = PickupGateway::with_pending_mail().await;
    for suffix in
        ["", "/code", "/accept", "/refuse", "/mail", "/mail/whole", "/mail/files/1", "/deliver", "/leave"]
    {
        for method in [Method::GET, Method::HEAD] {
            let page =
                browser.request(method, &format!("/m/{}{suffix}", delivery.link.expose_secret()), "").await;
            assert!(!page.text().contains("June") && !page.text().contains("Notice"), "{suffix}");
        }
    }
    let page = browser.get(&format!("/m/{}", delivery.link.expose_secret())).await;
    for fact in
        ["o'neil&amp;anna@example.org", RECIPIENT, "Can be accepted until", "proof of your acceptance"]
    {
        assert!(page.text().contains(fact), "{fact}\n{}", page.text());
    }
    assert_eq!(pickup.gateway.store.delivery(&delivery.link).await.unwrap(), Some(delivery));
    assert!(pickup.signed_requests().is_empty() && pickup.backend.mails.lock().unwrap().is_empty());
}

/// The requests that a link scanner would make: a page's links, and its forms with their fields filled in.
fn links_and_forms(page: &str) -> Vec<(Method, String, String)> {
    let attribute = |tag: &str, name: &str| {
        let value = tag.split_once(&format!(" {name}=\""))?.1.split_once('"')?.0;
        Some(value.replace("&amp;", "&"))
    };
    let mut found = Vec::new();
    let (mut action, mut fields) = (String::new(), String::new());
    for tag in page.split('<').skip(1) {
        let tag = tag.split('>').next().unwrap();
        if let Some(address) = attribute(tag, "href").or_else(|| attribute(tag, "src")) {
            found.push((Method::GET, address, String::new()));
        }
        if tag.starts_with("form") {
            (action, fields) = (attribute(tag, "action").unwrap(), String::new());
        }
        if tag.starts_with("input") {
            let value = attribute(tag, "value").unwrap_or_else(|| "123456".to_owned());
            fields += &format!("{}={value}&", attribute(tag, "name").unwrap());
        }
        if tag.starts_with("button") {
            let action = attribute(tag, "formaction").unwrap_or_else(|| action.clone());
            found.push((Method::POST, action, fields.clone()));
        }
    }
    found
}

#[tokio::test]
async fn no_button_signs_anything_without_the_code() {
    let (pickup, delivery, mut browser) = PickupGateway::with_pending_mail().await;
    let mut visited = HashSet::new();
    let mut pending = vec![(Method::GET, format!("/m/{}", delivery.link.expose_secret()), String::new())];
    while let Some((method, path, form)) = pending.pop() {
        if path.starts_with("/m/") && visited.insert((method.clone(), path.clone(), form.clone())) {
            let page = browser.request(method, &path, &form).await;
            pending.extend(links_and_forms(&String::from_utf8_lossy(&page.bytes)));
            let next =
                browser.get(page.headers.get("location").map_or(&path, |next| next.to_str().unwrap())).await;
            pending.extend(links_and_forms(&String::from_utf8_lossy(&next.bytes)));
        }
    }
    assert!(visited.iter().any(|(_, path, _)| path.contains("/accept")), "{visited:?}");
    assert!(pickup.signed_requests().is_empty());
}

#[tokio::test]
async fn the_mailed_code_accepts_and_opens() {
    let (pickup, delivery, mut browser) = PickupGateway::with_accepted(MAIL).await;
    assert_eq!(pickup.signed_requests().len(), 1);
    let (to, _) = pickup.backend.mails.lock().unwrap()[0].clone();
    assert_eq!(to.as_str(), RECIPIENT);
    let page = browser.get(&format!("/m/{}/mail", delivery.link.expose_secret())).await;
    assert!(page.text().contains("The flat &lt;b&gt;ends&lt;/b&gt; in June."), "{}", page.text());
    let first = browser.get(&format!("/m/{}", delivery.link.expose_secret())).await;
    assert_eq!(first.header("location"), format!("/m/{}/mail", delivery.link.expose_secret()));
    let stored = pickup.gateway.store.delivery(&delivery.link).await.unwrap().unwrap();
    assert_eq!(stored.verdict, Some(Verdict::Released.code()));
}

#[tokio::test]
async fn a_code_is_good_for_its_own_mail() {
    let pickup = PickupGateway::new().await;
    let (own, other) = (pickup.deliver(MAIL).await, pickup.deliver(MAIL).await);
    let mut browser = pickup.browser().await;
    browser.post(&format!("/m/{}/code", other.link.expose_secret()), "").await;
    browser.post(&format!("/m/{}/code", own.link.expose_secret()), "").await;
    let code = format!("code={}", pickup.last_code());
    let refused = browser.post(&format!("/m/{}/accept", other.link.expose_secret()), &code).await;
    assert_eq!(refused.status, StatusCode::UNPROCESSABLE_ENTITY);
    assert!(refused.text().contains("aria-invalid=\"true\"") && refused.text().contains("Incorrect code"));
    assert!(pickup.signed_requests().is_empty());
    // Nor does the session of one mail open another.
    let accepted = browser.post(&format!("/m/{}/accept", own.link.expose_secret()), &code).await;
    assert_eq!(accepted.status, StatusCode::SEE_OTHER);
    pickup.accept(&other).await;
    assert_eq!(
        browser.get(&format!("/m/{}/mail", other.link.expose_secret())).await.status,
        StatusCode::FORBIDDEN
    );
}

#[tokio::test]
async fn ten_wrong_codes_lock_out_on_all_gateways() {
    let pickup = PickupGateway::new().await;
    let delivery = pickup.deliver(MAIL).await;
    let (accept, send) = (
        format!("/m/{}/accept", delivery.link.expose_secret()),
        format!("/m/{}/code", delivery.link.expose_secret()),
    );
    let mut gateways = [pickup.browser().await, pickup.browser().await];
    gateways[0].post(&send, "").await;
    let right = pickup.last_code();
    let wrong = if right == "000000" { "code=000001" } else { "code=000000" };
    for guess in 0..10 {
        let refused = gateways[guess % 2].post(&accept, wrong).await;
        let expected =
            if guess < 9 { StatusCode::UNPROCESSABLE_ENTITY } else { StatusCode::TOO_MANY_REQUESTS };
        assert_eq!(refused.status, expected, "{guess}");
    }
    for browser in &mut gateways {
        let refused = browser.post(&accept, &format!("code={right}")).await;
        assert_eq!(refused.status, StatusCode::TOO_MANY_REQUESTS);
        assert!(refused.text().contains("Please request a new code then"), "{}", refused.text());
        assert_eq!(browser.post(&send, "").await.status, StatusCode::TOO_MANY_REQUESTS);
    }
    assert!(pickup.signed_requests().is_empty());
}

#[tokio::test]
async fn codes_are_taken_as_people_type_them() {
    let (pickup, delivery, mut browser) = PickupGateway::with_pending_mail().await;
    let accept = format!("/m/{}/accept", delivery.link.expose_secret());
    browser.post(&format!("/m/{}/code", delivery.link.expose_secret()), "").await;
    for empty in ["", "code=", "code=12345", "code=hello"] {
        let refused = browser.post(&accept, empty).await;
        assert!(refused.text().contains("enter the six digits"), "{empty}");
    }
    let code = pickup.last_code();
    let spaced = format!("code=+{}+{}%0A", &code[..3], &code[3..]);
    assert_eq!(browser.post(&accept, &spaced).await.status, StatusCode::SEE_OTHER);
}

#[tokio::test]
async fn a_lost_answer_leads_to_the_same_receipt() {
    let (pickup, delivery, mut browser) = PickupGateway::with_pending_mail().await;
    let accept = format!("/m/{}/accept", delivery.link.expose_secret());
    browser.post(&format!("/m/{}/code", delivery.link.expose_secret()), "").await;
    for state in [BackendState::Unreachable, BackendState::LosesResponses] {
        // The mail with the code has already arrived.
        pickup.set_backend(state);
        let page = browser.post(&accept, &format!("code={}", pickup.last_code())).await;
        assert_eq!(page.status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(page.text().contains("only be counted once"), "{}", page.text());
        let (_, action, form) =
            links_and_forms(page.text()).into_iter().find(|(method, ..)| *method == Method::POST).unwrap();
        assert_eq!((action, form), (accept.clone(), format!("code={}&", pickup.last_code())));
    }
    pickup.set_backend(BackendState::Healthy);
    // A double click, at two gateways that know nothing of each other's work.
    let mut second = pickup.browser().await;
    let form = format!("code={}", pickup.last_code());
    let (one, two) = tokio::join!(browser.post(&accept, &form), second.post(&accept, &form));
    assert_eq!([one.status, two.status], [StatusCode::SEE_OTHER; 2]);
    let keys: HashSet<_> = pickup.signed_requests().into_iter().map(|(_, key)| key).collect();
    assert_eq!(keys.len(), 1);
}

#[tokio::test]
async fn a_late_receipt_is_asked_for_again() {
    let (pickup, delivery, mut browser) = PickupGateway::with_pending_mail().await;
    browser.post(&format!("/m/{}/code", delivery.link.expose_secret()), "").await;
    let (accept, form) =
        (format!("/m/{}/accept", delivery.link.expose_secret()), format!("code={}", pickup.last_code()));
    pickup.set_backend(BackendState::TooLate);
    let page = browser.post(&accept, &form).await;
    assert!(
        page.status == StatusCode::ACCEPTED && page.text().contains("still determining"),
        "{}",
        page.text()
    );
    pickup.set_backend(BackendState::Healthy);
    assert_eq!(browser.post(&accept, &form).await.status, StatusCode::SEE_OTHER);
}

#[tokio::test]
async fn an_answer_counts_after_the_browser_left() {
    let (pickup, delivery, mut browser) = PickupGateway::with_pending_mail().await;
    browser.post(&format!("/m/{}/code", delivery.link.expose_secret()), "").await;
    pickup.set_backend(BackendState::Blocked);
    let (accept, form) =
        (format!("/m/{}/accept", delivery.link.expose_secret()), format!("code={}", pickup.last_code()));
    tokio::select! {
        _ = browser.post(&accept, &form) => panic!("the page must wait for the cluster"),
        () = pickup.backend.arrived.notified() => {}
    }
    pickup.backend.unblocked.notify_one();
    let stored = async {
        while pickup.gateway.store.delivery(&delivery.link).await.unwrap().unwrap().token.is_none() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), stored).await.expect("the token is stored in time");
}

#[tokio::test]
async fn declining_takes_the_code_and_two_steps() {
    let (pickup, delivery, mut browser) = PickupGateway::with_pending_mail().await;
    let refuse = format!("/m/{}/refuse", delivery.link.expose_secret());
    browser.post(&format!("/m/{}/code", delivery.link.expose_secret()), "").await;
    let form = format!("code={}", pickup.last_code());
    let response = browser.post(&refuse, &form).await;
    assert!(
        response.text().contains("Decline this mail permanently?") && pickup.signed_requests().is_empty()
    );
    assert_eq!(browser.post(&refuse, "sure=yes&code=1").await.status, StatusCode::UNPROCESSABLE_ENTITY);
    let declined = browser.post(&refuse, &format!("{form}&sure=yes")).await;
    assert_eq!(declined.header("location"), format!("/m/{}", delivery.link.expose_secret()));
    assert!(matches!(pickup.signed_requests()[..], [(RecipientRequest::Decline, _)]));
    let page = browser.get(&format!("/m/{}", delivery.link.expose_secret())).await;
    assert!(page.text().contains("You have declined this mail") && !page.text().contains("<form"));
}

#[tokio::test]
async fn an_existing_verdict_gets_its_page() {
    let pickup = PickupGateway::new().await;
    for (verdict, words) in [
        (Verdict::Withdrawn, "This mail was withdrawn"),
        (Verdict::Expired, "has expired"),
        (Verdict::Refused, "You have declined this mail"),
    ] {
        let delivery = pickup.deliver(MAIL).await;
        let mut browser = pickup.browser().await;
        browser.post(&format!("/m/{}/code", delivery.link.expose_secret()), "").await;
        let exchange = delivery.exchange.clone();
        let id = (0..32)
            .map(|at| u8::from_str_radix(&exchange.as_str()[at * 2..at * 2 + 2], 16).unwrap())
            .collect::<Vec<_>>();
        let id = fairpost_proto::ids::ExchangeId::from_slice(&id).unwrap();
        pickup.backend.verdicts.lock().unwrap().insert(id, verdict);
        let accepted = browser
            .post(
                &format!("/m/{}/accept", delivery.link.expose_secret()),
                &format!("code={}", pickup.last_code()),
            )
            .await;
        assert_eq!(accepted.header("location"), format!("/m/{}", delivery.link.expose_secret()));
        let page = browser.get(&format!("/m/{}", delivery.link.expose_secret())).await;
        assert!(page.text().contains(words), "{}", page.text());
        let reading = browser.get(&format!("/m/{}/mail", delivery.link.expose_secret())).await;
        assert_eq!(reading.header("location"), format!("/m/{}", delivery.link.expose_secret()));
    }
}

#[tokio::test]
async fn after_the_deadline_nothing_is_signed() {
    let pickup = PickupGateway::new().await;
    let (lifetime, now) = (Span::from_seconds(1200), fairpost::now());
    let earlier = fairpost::Timestamp::from_seconds(now.seconds() - 1800).unwrap();
    // Without a stored identity no receipt was signed, so the mail has certainly expired.
    let delivery = pickup.deliver_with(MAIL, lifetime, earlier).await;
    let mut browser = pickup.browser().await;
    let page = browser.get(&format!("/m/{}", delivery.link.expose_secret())).await;
    assert!(page.text().contains("was not accepted") && !page.text().contains("<form"), "{}", page.text());
    // With a stored identity, a receipt may have been signed and the cluster's response lost.
    let identity =
        certified(&pickup.provider.folder.path().join("pickup-ca"), RECIPIENT, 365, fairpost::now());
    let secret = pickup.gateway.vault.encrypt(identity.to_secret_text().unwrap().as_bytes()).unwrap();
    pickup.gateway.store.keep_identity(&delivery.link, None, &secret).await.unwrap();
    let page = browser.get(&format!("/m/{}", delivery.link.expose_secret())).await;
    assert!(page.text().contains("If you accepted the mail in time"), "{}", page.text());
    browser.post(&format!("/m/{}/code", delivery.link.expose_secret()), "").await;
    let response = browser
        .post(
            &format!("/m/{}/accept", delivery.link.expose_secret()),
            &format!("code={}", pickup.last_code()),
        )
        .await;
    assert_eq!(response.status, StatusCode::ACCEPTED);
    assert!(pickup.signed_requests().is_empty());
}

#[tokio::test]
async fn customers_open_with_their_own_identity() {
    let pickup = PickupGateway::new().await;
    let delivery = pickup.deliver_to_customer(MAIL).await;
    assert_eq!(delivery.protocol, Protocol::Cmp2);
    let mut browser: Browser = pickup.accept(&delivery).await;
    let page = browser.get(&format!("/m/{}/mail", delivery.link.expose_secret())).await;
    assert!(page.text().contains("in June."), "{}", page.text());
    let customer = pickup.gateway.customers.identity(&super::address(CUSTOMER)).await.unwrap();
    assert_eq!(pickup.signed_requests(), [(RecipientRequest::Accept, customer.key_id())]);
}

#[tokio::test]
async fn the_sender_is_told_soon() {
    let pickup = PickupGateway::new().await;
    let delivery = pickup.deliver(MAIL).await;
    let mail = Mail {
        sender: delivery.sender.clone(),
        exchange: delivery.exchange.clone(),
        created: delivery.created,
        expires: delivery.expires,
        stage: Stage::Sent,
        ..stored_mail(&"1".repeat(32))
    };
    pickup.gateway.store.add_mail(&mail, &[]).await.unwrap();
    pickup.accept(&delivery).await;
    let soon = fairpost::now().plus(Span::from_seconds(1));
    let tasks = pickup.gateway.store.take_tasks(soon, 10).await.unwrap();
    let tasks: Vec<Task> = tasks.into_iter().map(|leased| leased.task).collect();
    assert_eq!(tasks, [MailAction::Follow.on(&mail.id)]);
}

#[tokio::test]
async fn an_unsent_code_does_not_count_towards_the_limit() {
    let pickup = PickupGateway::new().await;
    let delivery = pickup.deliver(MAIL).await;
    let (mut browser, send) = (pickup.browser().await, format!("/m/{}/code", delivery.link.expose_secret()));
    pickup.set_backend(BackendState::Unreachable);
    for _ in 0..10 {
        let page = browser.post(&send, "").await;
        assert_eq!(page.status, StatusCode::SERVICE_UNAVAILABLE);
        assert!(page.text().contains("could not be sent") && !page.text().contains("<input"));
    }
    pickup.set_backend(BackendState::Healthy);
    assert_eq!(browser.post(&send, "").await.status, StatusCode::SEE_OTHER);
}
