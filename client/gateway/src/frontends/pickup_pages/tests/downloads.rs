//! Tests of large downloads.

use axum::http::StatusCode;
use rand::Rng as _;

use super::PickupGateway;
use super::opened_mail::{base64_part, multipart, part};
use crate::model::custody::MailFile;
use crate::testing::stored_file;

#[tokio::test]
async fn downloads_resume_without_decrypting_again() {
    let (pickup, mut file) = (PickupGateway::new().await, vec![0; 3_500_000]);
    fairpost_proto::os_rng().fill_bytes(&mut file);
    let mail =
        multipart("mixed", &[part("text/plain", "June."), base64_part("application/zip; name=a.zip", &file)]);
    let (delivery, mut stranger) = (pickup.deliver(&mail).await, pickup.browser().await);
    let (path, files) = (
        |suffix: &str| format!("/m/{}{suffix}", delivery.link.expose_secret()),
        pickup.gateway.store.files(),
    );
    assert!(stranger.get(&path("")).await.text().contains(&path("/sealed")));
    assert!(
        stranger.get(&path("/sealed")).await.bytes
            == stored_file(&pickup.gateway, &MailFile::Sealed.name(&delivery.exchange)).await.unwrap()
    );

    let mut browser = pickup.accept(&delivery).await;
    assert_eq!(browser.get(&path("/mail/files/1")).await.header("content-length"), "3500000");
    let page = browser.get(&path("/mail")).await.text().to_owned();
    assert!(page.contains(&path("/mail/files/1")));
    assert!(!page.contains("\" download"), "a browser would hide the page that an ended session gets");
    files.remove(&MailFile::Sealed.name(&delivery.exchange)).await.unwrap();
    files.put(&MailFile::Certificate.name(&delivery.exchange), file.clone()).await.unwrap();
    browser.headers.push(("range", "bytes=3000000-"));
    for (suffix, expected) in
        [("/mail/files/1", &file[..]), ("/mail/whole", mail.as_bytes()), ("/certificate", &file)]
    {
        let rest = browser.get(&path(suffix)).await;
        assert!(
            rest.status == StatusCode::PARTIAL_CONTENT && rest.bytes == expected[3_000_000..],
            "{suffix}"
        );
        assert!(rest.header("etag").len() > 60);
    }
    browser.cookie = None;
    for suffix in ["/mail/files/1", "/sealed"] {
        assert_eq!(browser.get(&path(suffix)).await.status, StatusCode::FORBIDDEN);
    }
}
