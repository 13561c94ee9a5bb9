use fairpost::Timestamp;

use super::fixture::{ANNA, BEN, Browser, CLERK, LETTER, PortalGateway, address, code_in};
use crate::config::Config;
use crate::frontends::portal::session;
use crate::frontends::portal::visit::local_path;
use crate::model::AddressOrDomain;
use crate::testing::{serve_http, write_secret};

async fn is_signed_in(browser: &Browser) -> bool {
    browser.get("/").await.path == "/"
}

#[tokio::test]
async fn a_code_works_once_in_its_browser() {
    let portal = PortalGateway::new().await;
    let browser = portal.browser();
    browser.post("/sign-in", &[("address", BEN)]).await.expect(422, "cannot sign in");
    let response = browser.post("/sign-in", &[("address", " Anna@Example.org")]).await;
    assert!(response.headers["set-cookie"].to_str().unwrap().ends_with("HttpOnly; SameSite=Lax; Secure"));
    let code = code_in(&portal.await_mail(ANNA, "sign-in code").await);
    let form = [("address", ANNA), ("code", &code), ("next", "/drafts")];
    let stranger = portal.browser();
    for _ in 0..11 {
        assert_eq!(stranger.post("/sign-in/code", &form).await.status, 422);
    }
    browser.post("/sign-in/code", &[("address", CLERK), ("code", &code)]).await.expect(422, "incorrect");
    let elsewhere = browser.via(&portal.open_second(|_| ()).await);
    assert_eq!(elsewhere.post("/sign-in/code", &form).await.expect(200, ANNA).path, "/drafts");
    // A double click, without and with the first response's cookie.
    for _ in 0..2 {
        assert_eq!(browser.post("/sign-in/code", &form).await.path, "/drafts");
    }

    let copy = elsewhere.via(&portal.gateway);
    assert!(is_signed_in(&copy).await);
    elsewhere.post("/sign-out", &[]).await;
    assert!(!is_signed_in(&copy).await && !is_signed_in(&browser).await);
    browser.post("/sign-in/code", &form).await.expect(422, "incorrect");
}

#[tokio::test]
async fn signing_out_voids_unused_codes() {
    for users in [
        None,
        Some(AddressOrDomain::Address(address(ANNA))),
        Some(AddressOrDomain::Domain("example.org".into())),
    ] {
        let portal = PortalGateway::new().await;
        let (browser, mut codes) = (portal.browser(), Vec::new());
        for _ in 0..2 {
            browser.post("/sign-in", &[("address", ANNA)]).await;
            codes.push(code_in(&portal.await_mail(ANNA, "sign-in code").await));
        }
        assert_ne!(codes[0], codes[1]);
        browser.post("/sign-in/code", &[("address", ANNA), ("code", &codes[0])]).await.expect(200, ANNA);
        match users {
            None => drop(browser.post("/sign-out", &[]).await),
            Some(users) => assert_eq!(portal.gateway.store.end_portal_sessions(&users).await.unwrap(), 1),
        }
        for code in &codes {
            browser
                .post("/sign-in/code", &[("address", ANNA), ("code", code)])
                .await
                .expect(422, "incorrect");
        }
    }
}

#[tokio::test]
async fn signing_out_ends_single_sign_on() {
    let portal = PortalGateway::new().await;
    let discovery = async |headers: axum::http::HeaderMap| {
        let url = format!("http://{}", headers["host"].to_str().unwrap());
        // The browser of these tests follows a redirect within the portal, and so records it.
        let login = format!("{url}/login");
        axum::Json(serde_json::json!({
            "issuer": url, "authorization_endpoint": login, "token_endpoint": url, "jwks_uri": url,
        }))
    };
    let router =
        axum::Router::new().route("/.well-known/openid-configuration", axum::routing::get(discovery));
    let (issuer, secret) = (serve_http(router).await, portal.directory.join("secret"));
    write_secret(&secret, "s3cret");
    let oidc = format!("issuer = '{issuer}'\nlabel = 'ID'\nclient_id = 'a'\nclient_secret_file = {secret:?}");
    let gateway = portal.open_second(|config| {
        let settings = config.portal.as_mut().unwrap().domains.get_mut("example.org").unwrap();
        settings.oidc = Some(toml::from_str(&oidc).unwrap());
    });
    let browser = portal.log_in(ANNA).await.via(&gateway.await);
    for is_signed_out in [false, true] {
        let url = browser.post("/sign-in", &[("address", ANNA)]).await.path;
        assert!(url.contains("/login?") && url.contains("prompt=login") == is_signed_out, "{url}");
        browser.post("/sign-out", &[]).await;
    }
}

#[tokio::test]
async fn codes_and_guesses_are_limited() {
    let portal = PortalGateway::new().await;
    let browser = portal.browser();
    for status in [200, 200, 200, 200, 200, 429] {
        assert_eq!(browser.post("/sign-in", &[("address", ANNA)]).await.status, status);
    }
    let code = code_in(&portal.await_mail(ANNA, "sign-in code").await);
    for _ in 0..10 {
        browser.post("/sign-in/code", &[("address", ANNA), ("code", "1")]).await;
    }
    browser.post("/sign-in/code", &[("address", ANNA), ("code", &code)]).await.expect(422, "Too many");
}

#[tokio::test]
async fn sessions_end_by_time_command_and_configuration() {
    let portal = PortalGateway::new().await;
    let (store, settings) = (&portal.gateway.store, portal.gateway.config.portal.as_ref().unwrap());
    for (hours, is_valid) in [(9, true), (10, false)] {
        let began = Timestamp::from_seconds(fairpost::now().seconds() - hours * 3600).unwrap();
        let secret = session::add(store, &session::new(settings, address(ANNA), began)).await.unwrap();
        let browser = portal.browser();
        browser.set_cookie(&format!("__Host-fairpost-session={secret}"));
        assert_eq!(is_signed_in(&browser).await, is_valid);
    }
    let (anna, clerk) = (portal.log_in(ANNA).await, portal.log_in(CLERK).await);
    let strict = portal.open_second(|config| {
        config.portal.as_mut().unwrap().domains.get_mut("example.org").unwrap().code = false
    });
    let without_codes = anna.via(&strict.await);
    assert!(!is_signed_in(&without_codes).await);
    without_codes
        .post("/sign-in", &[("address", ANNA), ("method", "code")])
        .await
        .expect(422, "does not allow codes");

    let draft = anna.get("/new").await.path;
    store.end_portal_sessions(&AddressOrDomain::Domain("example.org".to_owned())).await.unwrap();
    assert!(is_signed_in(&clerk).await);
    anna.post(&draft, &LETTER).await.expect_all(403, &["name=\"text\" value=\"The lease ends.\"", &draft]);
}

#[test]
fn signing_in_leads_to_no_other_site() {
    for next in ["//example.net", "/\\example.net", "/\t/example.net", "https://example.net", ""] {
        assert_eq!(local_path(next), "/");
    }
}

#[tokio::test]
async fn mistakes_in_the_section_are_named() {
    let portal = PortalGateway::new().await;
    let path = portal.directory.join("gateway.toml");
    let text = std::fs::read_to_string(&path).unwrap();
    let google = ".oidc = { issuer = 'https://accounts.google.com', label = 'G', client_id = 'a', \
                  client_secret_file = 'b' }";
    for (right, wrong, words) in [
        ("send.example.org", "example.org/send", "without a path"),
        (".code = true", ".code = false", "no way to sign in"),
        (".code = true", google, "private Google accounts"),
        ("'bank.example'.", "'example.net'.", "not in `customers`"),
        ("partner@law.example", ANNA, "not an address in that domain"),
        ("manager@bank.example", ANNA, "has the manager \"anna@example.org"),
        ("manager@bank.example", "paul,weber@bank.example", "paul,weber"),
        ("factor = \"sms\"", "senders = ['anna@example.org']", "senders has \"anna@example.org"),
        ("factor = \"sms\"", "keep_days = 89", "less than keep_days"),
        ("cards.ask_providers = false", "provider.senders = []", "only a customer domain"),
        (CLERK, BEN, "not a customer's address"),
    ] {
        std::fs::write(&path, text.replace(right, wrong)).unwrap();
        assert!(Config::read(&path).unwrap_err().to_string().contains(words), "{words}");
    }
}
