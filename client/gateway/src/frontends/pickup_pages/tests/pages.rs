//! Tests of properties that all pages share, such as security headers, language and accessibility.

use axum::http::{Method, StatusCode};

use super::{MAIL, PickupGateway};
use crate::frontends::pickup_pages::middleware::LARGEST_FORM;

#[tokio::test]
async fn every_answer_has_its_security_headers() {
    let (_pickup, delivery, mut browser) = PickupGateway::with_accepted(MAIL).await;
    let link = format!("/m/{}", delivery.link.expose_secret());
    let requests = [
        (Method::GET, link.clone()),
        (Method::HEAD, link.clone()),
        (Method::GET, format!("{link}/mail")),
        (Method::GET, format!("{link}/mail/whole")),
        (Method::POST, format!("{link}/accept")),
        (Method::PUT, link.clone()),
        (Method::GET, "/".to_owned()),
        (Method::GET, "/m/%FF".to_owned()),
    ];
    for (method, path) in requests {
        let response = browser.request(method.clone(), &path, "").await;
        let policy = response.header("content-security-policy");
        assert!(
            policy.contains("default-src 'none'") && !policy.contains("script-src"),
            "{method} {path}: {policy}"
        );
        for (name, value) in [
            ("x-content-type-options", "nosniff"),
            ("cache-control", "no-store"),
            ("strict-transport-security", "max-age=31536000"),
            ("x-robots-tag", "noindex, nofollow"),
        ] {
            assert_eq!(response.header(name), value, "{method} {path}");
        }
        assert!(
            ["same-origin", "no-referrer"].contains(&response.header("referrer-policy")),
            "{method} {path}"
        );
        let is_page = response.header("content-type").starts_with("text/html");
        assert!(!is_page || !response.text().contains("<script"), "{method} {path}");
    }
}

#[tokio::test]
async fn every_wrong_link_gets_the_same_answer() {
    let (_pickup, delivery, mut browser) = PickupGateway::with_pending_mail().await;
    let expected = browser.get(&format!("/m/{}", "0".repeat(32))).await;
    assert_eq!(expected.status, StatusCode::NOT_FOUND);
    let shortened = &delivery.link.expose_secret()[..31];
    for path in [
        "/m/",
        "/m/x",
        "/m/%00",
        "/m/%FF",
        "/m/%27%20OR%201=1",
        &format!("/m/{shortened}"),
        &format!("/m/{}/mail", "0".repeat(32)),
    ] {
        let page = browser.get(path).await;
        assert!(
            page.status == StatusCode::NOT_FOUND && page.bytes == expected.bytes,
            "{path}: {}",
            page.status
        );
    }
    for suffix in ["code", "accept", "refuse", "deliver", "leave"] {
        let page = browser.post(&format!("/m/{}/{suffix}", "0".repeat(32)), "code=123456").await;
        assert!(
            page.status == StatusCode::NOT_FOUND && page.bytes == expected.bytes,
            "{suffix}: {}",
            page.status
        );
    }
}

#[tokio::test]
async fn the_language_is_the_readers() {
    let (pickup, delivery, mut browser) = PickupGateway::with_pending_mail().await;
    let link = format!("/m/{}", delivery.link.expose_secret());
    let cases =
        [("nl", "", "de"), ("it-CH, en;q=0.5", "", "it"), ("it", "?lang=en", "en"), ("it", "?lang=nl", "it")];
    for (accepted, query, expected) in cases {
        browser.headers = vec![("accept-language", accepted)];
        let page = browser.get(&format!("{link}{query}")).await;
        assert!(
            page.text().contains(&format!("<html lang=\"{expected}\">")),
            "{accepted} {query}\n{}",
            page.text()
        );
        assert_eq!(page.header("content-language"), expected);
    }
    // A language that was chosen stays from page to page, and is that of the mail with the code.
    let page = browser.get(&format!("{link}?lang=de")).await;
    assert!(page.text().contains(&format!("action=\"{link}/code?lang=de\"")), "{}", page.text());
    let sent = browser.post(&format!("{link}/code?lang=de"), "").await;
    assert_eq!(sent.header("location"), format!("{link}?lang=de"));
    let (_, mail) = pickup.backend.mails.lock().unwrap()[0].clone();
    let mail = mail_parser::MessageParser::new().parse(&mail).unwrap().into_owned();
    let number = &delivery.exchange.as_str()[..16];
    let subject = format!("Ihr Code für die E-Mail von o'neil&anna@example.org - Sendungsnummer {number}");
    assert_eq!(mail.subject(), Some(&*subject));
    assert!(mail.body_text(0).unwrap().contains(&format!("https://pickup.example.org{link}")));
}

#[tokio::test]
async fn cross_site_forms_are_refused() {
    let (pickup, delivery, mut browser) = PickupGateway::with_pending_mail().await;
    let send = format!("/m/{}/code", delivery.link.expose_secret());
    for foreign in [
        ("sec-fetch-site", "cross-site"),
        ("sec-fetch-site", "same-site"),
        ("origin", "https://evil.example"),
        ("origin", "null"),
    ] {
        browser.headers = vec![foreign];
        let refused = browser.post(&send, "").await;
        assert!(
            refused.status == StatusCode::FORBIDDEN && refused.text().contains("was not processed"),
            "{foreign:?}"
        );
    }
    assert!(pickup.backend.mails.lock().unwrap().is_empty());
    for own in [("sec-fetch-site", "same-origin"), ("origin", "https://pickup.example.org")] {
        browser.headers = vec![own];
        assert_eq!(browser.post(&send, "").await.status, StatusCode::SEE_OTHER, "{own:?}");
    }
}

#[tokio::test]
async fn large_forms_are_not_read() {
    let (pickup, delivery, mut browser) = PickupGateway::with_pending_mail().await;
    let (accept, filler) = (format!("/m/{}/accept", delivery.link.expose_secret()), "x".repeat(LARGEST_FORM));
    browser.post(&format!("/m/{}/code", delivery.link.expose_secret()), "").await;
    let refused = browser.post(&accept, &format!("code={}&more={filler}", pickup.last_code())).await;
    assert!(refused.status == StatusCode::UNPROCESSABLE_ENTITY && pickup.signed_requests().is_empty());
}

#[tokio::test]
async fn pages_are_served_under_the_public_urls_path() {
    for (url, base, secure) in
        [("https://example.org/post/", "/post", "; Secure"), ("http://127.0.0.1:8080", "", "")]
    {
        let pickup = PickupGateway::with_url(url).await;
        let delivery = pickup.deliver(MAIL).await;
        let mut browser = pickup.browser().await;
        let link = format!("{base}/m/{}", delivery.link.expose_secret());
        let page = browser.get(&link).await;
        assert!(page.text().contains(&format!("action=\"{link}/code\"")), "{}", page.text());
        // A reverse proxy may strip the path prefix.
        assert_eq!(
            browser.post(&format!("/m/{}/code", delivery.link.expose_secret()), "").await.header("location"),
            link
        );
        let accepted = browser.post(&format!("{link}/accept"), &format!("code={}", pickup.last_code())).await;
        let cookie = accepted.header("set-cookie");
        let expected = format!("; Path={link}; Max-Age=3600; HttpOnly; SameSite=Lax{secure}");
        assert!(cookie.ends_with(&expected), "{cookie}");
    }
}

#[tokio::test]
async fn pages_suit_keyboards_and_screen_readers() {
    let (pickup, delivery, mut browser) = PickupGateway::with_pending_mail().await;
    let link = format!("/m/{}", delivery.link.expose_secret());
    let mut pages = vec![browser.get(&link).await];
    browser.post(&format!("{link}/code"), "").await;
    pages.push(browser.get(&link).await);
    let failed = browser.post(&format!("{link}/accept"), "code=").await;
    assert!(
        failed.text().contains("aria-describedby=\"problem hint\"")
            && failed.text().contains("id=\"problem\" role=\"alert\"")
    );
    pages.push(failed);
    let form = format!("code={}", pickup.last_code());
    pages.push(browser.post(&format!("{link}/refuse"), &form).await);
    browser.post(&format!("{link}/accept"), &form).await;
    pages.push(browser.get(&format!("{link}/mail")).await);
    for page in pages {
        let text = page.text();
        assert_eq!(text.matches("<h1>").count(), 1, "{text}");
        assert!(
            text.contains("<html lang=\"en\">") && text.contains("<main>") && text.contains("<title>"),
            "{text}"
        );
        let fields = text.matches("<input").count() - text.matches("type=\"hidden\"").count();
        assert_eq!(fields, text.matches("<label for=\"code\">").count(), "{text}");
        // The sender's markup is escaped.
        assert!(!text.contains("<script>") && !text.contains("Anna <b>"), "{text}");
    }
}

#[tokio::test]
async fn the_verification_page_trusts_this_providers_cluster() {
    let pickup = PickupGateway::with_url("https://example.org/certified").await;
    let mut browser = pickup.browser().await;
    let armor = fairpost::trust::to_text(&pickup.provider.trust);
    for path in ["/verify", "/certified/verify"] {
        let page = browser.get(path).await;
        assert_eq!(page.status, StatusCode::OK, "{path}");
        assert_eq!(page.header("content-type"), "text/html; charset=utf-8");
        assert_eq!(page.header("x-content-type-options"), "nosniff");
        assert!(page.text().contains(&format!("id=\"provider-trust\" hidden>{armor}</pre>")));
        let policy = page.header("content-security-policy");
        let own = policy.strip_suffix("; frame-ancestors 'none'").unwrap();
        assert!(own.starts_with("default-src 'none'; script-src 'sha256-"), "{policy}");
        assert!(page.text().contains(&format!("content=\"{own}\"")), "{policy}");
    }
}
