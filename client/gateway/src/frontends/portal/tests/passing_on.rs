//! What happens if a sender forwards a download to the recipient unopened.

use fairpost::delivery_certificate;

use super::filing::pdf_text;
use super::fixture::{ANNA, BEN, Browser, MANAGER, PortalGateway};
use crate::frontends::api::keys;
use crate::testing::unpack_zip;

const REFERENCE: &str = "badpayer";
const SUBJECT: &str = "Eviction";
const WARNING: &str = "discloses-letter_";

/// A running gateway, Anna's browser, and the path of her open mail, which has its proof of posting.
async fn open_mail() -> (PortalGateway, Browser, String) {
    let (mut portal, anna) = PortalGateway::with_anna().await;
    portal.start_queue();
    let path = anna.send(&[("reference", REFERENCE), ("subject", SUBJECT)], &[]).await.mail_path();
    portal.await_mail(ANNA, "Sent:").await;
    let store = &portal.gateway.store;
    let exchange = portal.mail_at(&path).await.exchange;
    while store.posting_proof(&exchange).await.unwrap().is_none() {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    (portal, anna, path)
}

/// The names and the content of all evidence that the mail's page links to, in its order, and of the ZIP file's.
async fn downloads(portal: &PortalGateway, anna: &Browser, path: &str) -> Vec<(String, Vec<u8>)> {
    let (page, mut files) = (anna.get(path).await, Vec::new());
    for link in page.text.split(&format!("href=\"{path}/evidence/")).skip(1) {
        let file = anna.get(&format!("{path}/evidence/{}", link.split('"').next().unwrap())).await;
        files.push((file.headers["content-disposition"].to_str().unwrap().to_owned(), file.bytes));
    }
    let letter = anna.get(&format!("{path}/letter.eml")).await;
    files.push((letter.headers["content-disposition"].to_str().unwrap().to_owned(), letter.bytes));
    files.extend(unpack_zip(&portal.log_in(MANAGER).await.get("/certificates.zip").await.bytes, 0));
    files
}

fn has_opening(file: &[u8]) -> bool {
    match delivery_certificate::read(file) {
        Ok(Some(embedded)) => embedded.opening.is_some(),
        _ => String::from_utf8_lossy(file).contains(&format!("Subject: {SUBJECT}")),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_files_name_says_whether_it_has_an_unaccepted_letter() {
    for is_accepted in [false, true] {
        let (portal, anna, path) = open_mail().await;
        let (mail, gateway) = (portal.mail_at(&path).await, &portal.gateway);
        let (_, key) = keys::add(gateway.store.database(), &gateway.config, ANNA, "Billing").await.unwrap();
        let mut files = downloads(&portal, &anna, &path).await;
        assert!(files[0].0.contains("posting-certificate-without-content-") && has_opening(&files[1].1));
        if is_accepted {
            files.clear();
            portal.accept(BEN).await;
        } else {
            anna.post(&format!("{path}/withdraw"), &[]).await;
        }
        portal.await_mail(ANNA, if is_accepted { "Accepted:" } else { "Withdrawn:" }).await;
        files.extend(downloads(&portal, &anna, &path).await);
        for kind in ["posting-certificate", "opening"] {
            let client = crate::common::network::http_client().build().unwrap();
            let request = client.get(format!("{}/mails/{}/{kind}", portal.api, mail.id)).bearer_auth(&key);
            let response = request.send().await.unwrap();
            let name = response.headers()["content-disposition"].to_str().unwrap().to_owned();
            let file = response.bytes().await.unwrap().to_vec();
            assert!(has_opening(&file), "{name}");
            files.push((name, file));
        }
        for (name, file) in &files {
            assert_eq!(name.contains(WARNING), has_opening(file) && !is_accepted, "{name}");
        }
        let for_passing_on: Vec<_> =
            files.iter().filter(|(name, _)| name.contains("without-content")).collect();
        assert_eq!(for_passing_on.len(), if is_accepted { 2 } else { 4 });
        assert!(for_passing_on.iter().all(|(name, file)| !name.contains(REFERENCE) && !has_opening(file)));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: needs Poppler"]
async fn a_file_for_passing_on_shows_no_subject_or_reference() {
    let (portal, anna, path) = open_mail().await;
    anna.post(&format!("{path}/withdraw"), &[]).await;
    portal.await_mail(ANNA, "Withdrawn:").await;
    for (name, pdf) in downloads(&portal, &anna, &path).await.iter().filter(|(name, _)| name.contains(".pdf"))
    {
        let (text, is_private) = (pdf_text(pdf), !name.contains("without-content"));
        assert_eq!([REFERENCE, SUBJECT].map(|word| text.contains(word)), [is_private; 2], "{name}");
    }
}
