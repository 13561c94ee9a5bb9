//! Tests of second factors, with a mock SMS service and a mock OpenID provider on loopback.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ed25519_dalek::{Signer as _, SigningKey};
use fairpost::Span;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{Browser, Page, PickupGateway, RECIPIENT};
use crate::frontends::pages::one_time_codes::{CodeCheck, OneTimeCodes};
use crate::model::PickupLink;
use crate::testing::submit;

/// A recipient who has typed the code from his mailbox.
pub(super) struct Recipient {
    pub(super) browser: Browser,
    pub(super) link: PickupLink,
    code: String,
}

impl PickupGateway {
    pub(super) async fn recipient(&self, field: &str) -> Recipient {
        let mail = format!("From: anna@example.org\r\n{field}\r\nSubject: Notice\r\n\r\nThe lease ends.\r\n");
        let mail = submit(&self.gateway, "anna@example.org", RECIPIENT, &mail).await.unwrap();
        let link = self.gateway.store.expect_delivery(&mail.exchange).await.link;
        let mut browser = self.browser().await;
        browser.post(&format!("/m/{}/code", link.expose_secret()), "").await;
        Recipient { browser, link, code: self.last_code() }
    }
}

impl Recipient {
    pub(super) async fn accept(&mut self, fields: &str) -> Page {
        self.browser
            .post(
                &format!("/m/{}/accept", self.link.expose_secret()),
                &format!("code={}&{fields}", self.code),
            )
            .await
    }

    pub(super) async fn can_read(&mut self) -> bool {
        self.browser
            .get(&format!("/m/{}/mail", self.link.expose_secret()))
            .await
            .text()
            .contains("The lease ends.")
    }

    /// The recipient's X.509 certificate, which goes into the proof, as lossy text.
    async fn certificate(&self, pickup: &PickupGateway) -> String {
        let stored = pickup.gateway.store.delivery(&self.link).await.unwrap().unwrap().identity.unwrap();
        let text = String::from_utf8(pickup.gateway.vault.decrypt(&stored).unwrap().to_vec()).unwrap();
        let identity = fairpost::Identity::from_secret_text(&text).unwrap();
        String::from_utf8_lossy(&identity.chain().unwrap().certificates()[0]).into_owned()
    }
}

pub(super) async fn serve(router: impl FnOnce(String) -> Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, router(url.clone())).into_future());
    url
}

pub(super) fn between<'t>(text: &'t str, start: &str, end: char) -> &'t str {
    text.split_once(start).unwrap_or_else(|| panic!("{start} in {text}")).1.split(end).next().unwrap()
}

#[tokio::test]
async fn the_mailbox_alone_signs_and_reads_nothing() {
    let pickup = PickupGateway::new().await;
    let mut ben = pickup.recipient("Fairpost-Passphrase: Blue Harbour-7").await;
    assert!(ben.accept("").await.text().contains("name=\"factor\""));
    assert!(ben.accept("factor=blue+harbour").await.text().contains("Attempts remaining: 9"));
    let refusal = format!("code={}&sure=yes", ben.code);
    ben.browser.post(&format!("/m/{}/refuse", ben.link.expose_secret()), &refusal).await;
    let without_code =
        ben.browser.post(&format!("/m/{}/accept", ben.link.expose_secret()), "factor=blueharbour7").await;
    assert_eq!(without_code.status, StatusCode::UNPROCESSABLE_ENTITY);
    assert!(pickup.signed_requests().is_empty() && !ben.can_read().await);

    assert_eq!(ben.accept("factor=BLUE+harbour+7").await.status, StatusCode::SEE_OTHER);
    assert!(pickup.signed_requests().len() == 1 && ben.can_read().await);
    assert!(
        ben.certificate(&pickup)
            .await
            .contains(fairpost::internal::authentication::Method::Passphrase.code())
    );
    ben.browser.cookie = None;
    ben.accept("").await;
    assert!(!ben.can_read().await);
    assert_eq!(
        ben.browser.get(&format!("/m/{}/certificate", ben.link.expose_secret())).await.status,
        StatusCode::FORBIDDEN
    );
}

#[tokio::test]
async fn a_stale_tab_is_told_what_has_happened() {
    let pickup = PickupGateway::new().await;
    for (field, is_accepted) in [("Fairpost-Days: 1", true), ("Fairpost-Days: 2", false)] {
        let mut ben = pickup.recipient(field).await;
        if is_accepted {
            ben.accept("").await;
        }
        let refusal = format!("code={}&sure=yes", ben.code);
        let page = ben.browser.post(&format!("/m/{}/refuse", ben.link.expose_secret()), &refusal).await;
        assert_eq!([page.text().contains("declining has no effect"), ben.can_read().await], [is_accepted; 2]);
        let status = ben.browser.get(&format!("/m/{}/mail", ben.link.expose_secret())).await.status;
        assert_eq!(status, if is_accepted { StatusCode::OK } else { StatusCode::SEE_OTHER });
    }
}

#[tokio::test]
async fn guessing_closes_the_factor_for_an_hour() {
    let pickup = PickupGateway::new().await;
    let mut ben = pickup.recipient("Fairpost-Passphrase: blue harbour").await;
    for _ in 0..10 {
        ben.accept("factor=guess").await;
        // A new code gives no new tries.
        OneTimeCodes::of(&pickup.gateway).issue("another link", fairpost::now()).await.unwrap();
    }
    assert_eq!(ben.accept("factor=blue+harbour").await.status, StatusCode::TOO_MANY_REQUESTS);
    assert!(pickup.signed_requests().is_empty());
    let store = &pickup.gateway.store;
    let timeline = store.timeline(&store.delivery(&ben.link).await.unwrap().unwrap().exchange).await.unwrap();
    assert_eq!(timeline.iter().filter(|entry| entry.detail.contains("ten wrong passphrases")).count(), 1);
    let (key, later) =
        (format!("{}:factor", ben.link.expose_secret()), fairpost::now().plus(Span::from_seconds(3601)));
    assert_eq!(
        OneTimeCodes::of(&pickup.gateway).count_attempt(&key, true, later).await.unwrap(),
        CodeCheck::Correct
    );
}

#[tokio::test]
async fn sms_outage_is_explained_and_loses_nothing() {
    // None while the service is down.
    let received = Arc::new(Mutex::new(None::<Vec<Value>>));
    let inbox = Arc::clone(&received);
    let service = async move |headers: axum::http::HeaderMap, Json(sms): Json<Value>| {
        assert_eq!(headers["authorization"], "Bearer s3cret");
        inbox
            .lock()
            .unwrap()
            .as_mut()
            .map(|all| all.push(sms))
            .map_or(StatusCode::SERVICE_UNAVAILABLE, |()| StatusCode::OK)
    };
    let url = serve(|_| Router::new().route("/", post(service))).await;
    let pickup = PickupGateway::with_settings(&format!("[sms]\nurl = '{url}'\ntoken_file = 'secret'")).await;
    let mut ben = pickup.recipient("Fairpost-SMS: +41 79 123 45 67").await;
    let page = ben.accept("").await;
    assert!(page.status == StatusCode::SERVICE_UNAVAILABLE && page.text().contains("SMS could not be sent"));

    *received.lock().unwrap() = Some(Vec::new());
    for _ in 0..2 {
        let page = ben.accept("").await;
        assert!(page.text().contains("ending in 67") && !page.text().contains("1234567"));
    }
    let [sms] = &received.lock().unwrap().clone().unwrap()[..] else { panic!("one SMS") };
    assert_eq!(sms["to"], "+41791234567");
    let code: u32 = sms["text"].as_str().unwrap()[..6].parse().unwrap();
    ben.accept(&format!("factor={:06}", (code + 1) % 1_000_000)).await;
    assert!(pickup.signed_requests().is_empty());
    ben.accept(&format!("factor={code:06}")).await;
    assert!(ben.can_read().await);
    assert_eq!(pickup.gateway.store.usage(None, None).await.unwrap()[0].sms, 1);
}

/// An OpenID provider whose ID token is the code that it is given.
fn openid_provider(url: String, key: &SigningKey) -> Router {
    let discovery = json!({
        "issuer": url, "authorization_endpoint": format!("{url}/auth"), "token_endpoint": format!("{url}/token"), "jwks_uri": format!("{url}/keys"),
    });
    let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": BASE64_URL_SAFE_NO_PAD.encode(key.verifying_key())}]});
    let token =
        async |axum::Form(form): axum::Form<HashMap<String, String>>| Json(json!({"id_token": form["code"]}));
    Router::new()
        .route("/.well-known/openid-configuration", get(async move || Json(discovery)))
        .route("/keys", get(async move || Json(keys)))
        .route("/token", post(token))
}

pub(super) fn id_token(key: &SigningKey, claims: &Value) -> String {
    let signed = [json!({"alg": "EdDSA"}).to_string(), claims.to_string()]
        .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part))
        .join(".");
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()).to_bytes()))
}

#[tokio::test]
async fn only_the_named_persons_fresh_login_counts() {
    let (key, other_key) = (SigningKey::from_bytes(&[1; 32]), SigningKey::from_bytes(&[2; 32]));
    let url = serve(|url| openid_provider(url, &key)).await;
    let table = format!(
        "[oidc.eid]\nissuer = '{url}'\nlabel = 'Example ID'\nclient_id = 'gateway'\nclient_secret_file = 'secret'"
    );
    let pickup = PickupGateway::with_settings(&table).await;
    let mut ben = pickup.recipient("Fairpost-OIDC: EID; family_name=Müller").await;
    let now = fairpost::now().seconds();
    let login = async |ben: &mut Recipient, key: &SigningKey, changes: Value| {
        let page = ben.accept("").await;
        let mut claims = json!({
            "iss": url, "aud": "gateway", "sub": "1", "exp": now + 600, "nonce": between(page.text(), "nonce=", '&'),
            "auth_time": fairpost::now().seconds(), "family_name": "MÜLLER", "name": "Ben <b>Müller\u{202e}",
        });
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let callback = format!(
            "/oidc/callback?state={}&code={}",
            between(page.text(), "state=", '&'),
            id_token(key, &claims)
        );
        (ben.browser.get(&callback).await, callback)
    };
    for (key, changes, expected) in [
        (&key, json!({"exp": now - 600}), "could not be verified"),
        (&key, json!({"nonce": "of an earlier login"}), "could not be verified"),
        (&key, json!({"aud": "another client"}), "could not be verified"),
        (&key, json!({"iss": "https://other.example"}), "could not be verified"),
        (&other_key, json!({}), "could not be verified"),
        (&key, json!({"family_name": "Meier"}), "does not match"),
    ] {
        let (page, _) = login(&mut ben, key, changes).await;
        assert!(page.status == StatusCode::FORBIDDEN && page.text().contains(expected), "{}", page.text());
        // The login's `state` does not count as a ticket.
        ben.accept(&format!("factor={}", between(page.text(), "state=", '&'))).await;
    }
    let (page, callback) = login(&mut ben, &key, json!({})).await;
    assert!(page.text().contains("signed in as Ben &lt;b&gt;Müller."), "{}", page.text());
    assert!(ben.browser.get(&callback).await.text().contains("already been used"));
    let ticket = format!("factor={}", between(page.text(), "name=\"factor\" value=\"", '"'));
    pickup.recipient("Fairpost-OIDC: eid").await.accept(&ticket).await;
    assert!(pickup.signed_requests().is_empty());
    ben.accept(&ticket).await;
    assert!(ben.can_read().await && ben.certificate(&pickup).await.contains("Ben <b>Müller"));
}

#[tokio::test]
async fn the_providers_own_outages_are_obstacles() {
    let pickup = PickupGateway::new().await;
    let mut ben = pickup.recipient("Fairpost-Days: 1").await;
    pickup.set_backend(super::BackendState::Unreachable);
    for _ in 0..2 {
        ben.accept("").await;
    }
    ben.browser.post(&format!("/m/{}/code", ben.link.expose_secret()), "").await;
    let store = &pickup.gateway.store;
    let timeline = store.timeline(&store.delivery(&ben.link).await.unwrap().unwrap().exchange).await.unwrap();
    let problems: Vec<_> =
        timeline.iter().filter(|entry| entry.step.is_problem()).map(|entry| entry.step.name()).collect();
    assert_eq!(problems, ["answer_failed", "code_failed"]);
}
