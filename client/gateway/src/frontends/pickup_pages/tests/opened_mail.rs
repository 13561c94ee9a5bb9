//! Test helpers that build mails and collect everything that the recipient can see or download of one.

use std::path::Path;

use axum::http::StatusCode;

use super::PickupGateway;
use crate::common::i18n::Catalog;
pub(super) use crate::testing::mime::{base64_part, multipart, part};

/// Returns the English text `read-{id}` of the page that shows an opened mail.
pub(super) fn page_text(id: &str) -> &'static str {
    Catalog::open(None, "en").unwrap().get("en").get(&format!("read-{id}")).leak()
}

pub(super) const PDF: &[u8] = b"%PDF-1.4\n% lease\n";
/// A one-pixel image.
pub(super) const GIF: &[u8] =
    b"GIF89a\x01\0\x01\0\x80\0\0\0\0\0\xff\xff\xff,\0\0\0\0\x01\0\x01\0\0\x02\x02D\x01\0;";

pub(super) struct OpenedMail {
    pub(super) page: String,
    /// The files that the page links to, in page order.
    pub(super) files: Vec<(String, Vec<u8>)>,
}

impl PickupGateway {
    pub(super) async fn view(&self, mail: impl AsRef<[u8]>) -> OpenedMail {
        let delivery = self.deliver(mail).await;
        let mut browser = self.accept(&delivery).await;
        let address = format!("/m/{}/mail", delivery.link.expose_secret());
        let page = browser.get(&address).await;
        assert_eq!(page.status, StatusCode::OK);
        let mut files = Vec::new();
        for link in page.text().split("/mail/files/").skip(1) {
            let number = link.split('"').next().unwrap();
            let name = link.split(['>', '<']).nth(1).unwrap();
            let file = browser.get(&format!("{address}/files/{number}")).await;
            assert_eq!(file.status, StatusCode::OK);
            files.push((name.to_owned(), file.bytes.to_vec()));
        }
        OpenedMail { page: page.text().to_owned(), files }
    }
}

impl OpenedMail {
    /// Returns the body of the page.
    pub(super) fn text(&self) -> &str {
        self.page.split_once("<body").unwrap().1
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.files.iter().map(|(name, _)| name.as_str()).collect()
    }

    pub(super) fn file(&self, name: &str) -> &[u8] {
        let file = self.files.iter().find(|(listed, _)| listed == name);
        &file.unwrap_or_else(|| panic!("no {name} in {:?}", self.names())).1
    }

    /// Returns the omissions that the page lists next to the download link.
    pub(super) fn omissions(&self) -> Vec<&str> {
        let Some((_, note)) = self.page.split_once(page_text("incomplete")) else { return Vec::new() };
        let (note, _) = note.split_once("</div>").unwrap();
        assert!(note.contains("/mail/whole"), "{note}");
        note.split("<li>").skip(1).map(|item| item.split_once("</li>").unwrap().0).collect()
    }

    /// Asserts that the text has these pieces in this order.
    #[track_caller]
    pub(super) fn assert_text(&self, pieces: &[&str]) {
        let mut rest = self.text();
        for piece in pieces {
            rest = rest.split_once(piece).unwrap_or_else(|| panic!("no {piece:?} in {}", self.text())).1;
        }
    }
}

/// Reads a sample mail from `client/mime/samples`.
pub(super) fn sample_mail(name: &str) -> Vec<u8> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../mime/samples");
    std::fs::read(directory.join(format!("{name}.eml"))).unwrap()
}
