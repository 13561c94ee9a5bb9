//! Tests of how an opened mail is displayed, who may read it, and how it is downloaded.

use axum::http::StatusCode;
use fairpost::Timestamp;

use super::{BackendState, MAIL, PickupGateway, RECIPIENT};
use crate::model::custody::MailFile;
use crate::storage::store::millis;

/// A mail with HTML, its own picture, and files with odd names.
const RICH: &str = "From: Anna <anna@example.org>\r\nTo: ben@example.net\r\nSubject: =?utf-8?q?Gr=C3=BC=C3=9Fe?=\r\nMIME-Version: 1.0\r\n\
    Content-Type: multipart/mixed; boundary=mixed\r\n\r\n\
    --mixed\r\nContent-Type: multipart/related; boundary=related\r\n\r\n\
    --related\r\nContent-Type: text/html; charset=utf-8\r\n\r\n\
    <p>Hello <a href=\"https://evil.example/login\">https://bank.example</a></p><script>alert(1)</script>\
    <img src=\"cid:logo@a\"><img src=\"https://spy.example/pixel.gif\"><form action=\"https://spy.example\"><input name=code></form>\r\n\
    --related\r\nContent-Type: image/png\r\nContent-ID: <logo@a>\r\nContent-Transfer-Encoding: base64\r\n\r\niVBORw0KGgo=\r\n\
    --related--\r\n\
    --mixed\r\nContent-Type: text/html\r\nContent-Disposition: attachment; filename=\"../../x\\\"<b>.html\"\r\n\r\n<script>alert(2)</script>\r\n\
    --mixed\r\nContent-Type: application/pdf; name=\"=?utf-8?q?Vertrag_M=C3=BCller.pdf?=\"\r\nContent-Disposition: attachment\r\n\
    Content-Transfer-Encoding: base64\r\n\r\nJVBERi0x\r\nLjcK\r\n\
    --mixed--\r\n";

#[tokio::test]
async fn hostile_html_is_harmless_in_its_frame() {
    let (_pickup, delivery, mut browser) = PickupGateway::with_accepted(RICH).await;
    let page = browser.get(&format!("/m/{}/mail", delivery.link.expose_secret())).await;
    let text = page.text();
    assert!(text.contains(">Grüße</h1>") && text.contains("to: evil.example</p>"), "{text}");
    for trace in ["<script", "alert", "spy.example", "<input", "<iframe"] {
        assert!(!text.contains(trace), "{trace}\n{text}");
    }
    assert!(text.contains("src=\"data:image/png;base64,iVBORw0KGgo=\""), "{text}");
    assert_eq!(
        page.header("content-security-policy"),
        "default-src 'none'; base-uri 'none'; style-src 'unsafe-inline'; img-src data:; form-action 'self'; \
         frame-ancestors 'none'"
    );
    let landing_page = browser.get(&format!("/m/{}", delivery.link.expose_secret())).await;
    assert!(!landing_page.header("content-security-policy").contains("unsafe-inline"));
}

#[tokio::test]
async fn attachments_are_saved_and_never_shown() {
    let (_pickup, delivery, mut browser) = PickupGateway::with_accepted(RICH).await;
    let page = browser.get(&format!("/m/{}/mail", delivery.link.expose_secret())).await;
    // The picture in the text comes after the attachments.
    assert_eq!(page.text().matches("/mail/files/").count(), 3, "{}", page.text());
    assert!(
        page.text().contains("Vertrag Müller.pdf") && !page.text().contains("<b>.html"),
        "{}",
        page.text()
    );
    let files: Vec<&str> =
        page.text().split("href=\"").skip(1).map(|after| after.split('"').next().unwrap()).collect();
    let files: Vec<&str> = files.into_iter().filter(|address| address.contains("/mail/files/")).collect();
    let (active, contract) = (browser.get(files[0]).await, browser.get(files[1]).await);
    assert_eq!(
        (active.text(), active.header("content-type")),
        ("<script>alert(2)</script>", "application/octet-stream")
    );
    assert_eq!((contract.text(), contract.header("content-type")), ("%PDF-1.7\n", "application/pdf"));
    assert!(contract.header("content-disposition").ends_with("filename*=UTF-8''Vertrag%20M%C3%BCller.pdf"));
    for file in [active, contract] {
        assert!(file.header("content-disposition").starts_with("attachment; filename=\""));
        assert_eq!(file.header("x-content-type-options"), "nosniff");
    }
    for missing in ["0", "9", "x", "-1", "99999999999999999999999"] {
        let page = browser.get(&format!("/m/{}/mail/files/{missing}", delivery.link.expose_secret())).await;
        assert_eq!(page.status, StatusCode::NOT_FOUND, "{missing}");
    }
}

#[tokio::test]
async fn the_whole_mail_leaves_byte_for_byte() {
    let pickup = PickupGateway::new().await;
    let long = format!("{MAIL}{}", "A line of a long mail.\r\n".repeat(100_000));
    let delivery = pickup.deliver(&long).await;
    let mut browser = pickup.accept(&delivery).await;
    let file = browser.get(&format!("/m/{}/mail/whole", delivery.link.expose_secret())).await;
    assert!(file.bytes == long.as_bytes());
    assert_eq!(file.header("content-length"), long.len().to_string());
    assert!(file.header("content-disposition").contains(".eml\""), "{:?}", file.headers);
    let page = browser.get(&format!("/m/{}/mail", delivery.link.expose_secret())).await;
    assert!(page.text().contains("only its beginning is shown") && page.bytes.len() < 1 << 20);

    let sent = browser.post(&format!("/m/{}/deliver", delivery.link.expose_secret()), "").await;
    assert!(sent.text().contains("The mail is on its way"));
    let (to, mail) = pickup.backend.mails.lock().unwrap().last().unwrap().clone();
    assert!(to.as_str() == RECIPIENT && mail == long.as_bytes());
    pickup.set_backend(BackendState::Unreachable);
    let unsent = browser.post(&format!("/m/{}/deliver", delivery.link.expose_secret()), "").await;
    assert!(unsent.status == StatusCode::SERVICE_UNAVAILABLE && unsent.text().contains("remains available"));
}

#[tokio::test]
async fn a_session_ends_after_an_hour_or_on_leaving() {
    let (pickup, delivery, mut browser) = PickupGateway::with_accepted(MAIL).await;
    let mail = format!("/m/{}/mail", delivery.link.expose_secret());
    let cookie = browser.cookie.clone();
    assert_eq!(browser.get(&mail).await.status, StatusCode::OK);
    browser.post(&format!("/m/{}/leave", delivery.link.expose_secret()), "").await;
    browser.cookie = cookie;
    assert_eq!(browser.get(&mail).await.status, StatusCode::FORBIDDEN);
    // The mail can be read again with a new code, and is accepted once.
    let mut browser = pickup.accept(&delivery).await;
    assert_eq!((browser.get(&mail).await.status, pickup.signed_requests().len()), (StatusCode::OK, 1));
    let now = Timestamp::from_seconds(fairpost::now().seconds()).unwrap();
    let pool = &*pickup.gateway.store.database().pool();
    sqlx::query("UPDATE pickup_sessions SET ends = $1").bind(millis(now)).execute(pool).await.unwrap();
    let page = browser.get(&mail).await;
    assert!(
        page.status == StatusCode::FORBIDDEN && page.text().contains("Send me the code"),
        "{}",
        page.text()
    );
}

#[tokio::test]
async fn content_that_is_not_a_mail_can_be_downloaded() {
    let pickup = PickupGateway::new().await;
    for content in ["\0\u{1}\u{2}".to_owned(), "Content-Type: message/rfc822\n\n".repeat(5000)] {
        let delivery = pickup.deliver(&content).await;
        let mut browser = pickup.accept(&delivery).await;
        let page = browser.get(&format!("/m/{}/mail", delivery.link.expose_secret())).await;
        assert!(
            page.status == StatusCode::OK && page.text().contains("Download the whole mail"),
            "{}",
            page.text()
        );
        let file = browser.get(&format!("/m/{}/mail/whole", delivery.link.expose_secret())).await;
        assert!(file.bytes == content.as_bytes());
    }
}

#[tokio::test]
async fn a_missing_file_is_the_providers_fault() {
    let (pickup, delivery, mut browser) = PickupGateway::with_accepted(MAIL).await;
    pickup.gateway.store.files().remove(&MailFile::Sealed.name(&delivery.exchange)).await.unwrap();
    let page = browser.get(&format!("/m/{}/mail", delivery.link.expose_secret())).await;
    assert!(page.status == StatusCode::INTERNAL_SERVER_ERROR && page.text().contains("fault in our service"));
}
