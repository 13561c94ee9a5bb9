//! A table that is loaded from a file.

use encoding_rs::{WINDOWS_1250, WINDOWS_1251, WINDOWS_1252, WINDOWS_1254};

use super::super::fixture::{Browser, MULTIPART, Page, PortalGateway, multipart};
use super::submit;

/// Submits a new draft with this file and an earlier table.
pub(super) async fn load(browser: &Browser, name: &str, content: &[u8]) -> Page {
    load_with_headers(browser, name, content, &[MULTIPART]).await
}

async fn load_with_headers(browser: &Browser, name: &str, content: &[u8], headers: &[(&str, &str)]) -> Page {
    let fields = [("mailing", "1"), ("subject", "Rent"), ("text", "Hello"), ("table", "old@example.net")];
    let form = multipart(&fields, &[(name, "CONTENT")]).replace("\"files\"", "\"table_file\"");
    let (before, after) = form.split_once("CONTENT").unwrap();
    let body = [before.as_bytes(), content, after.as_bytes()].concat();
    browser.request("POST", &browser.get("/new").await.path, headers, body.into()).await
}

pub(super) fn letters(review: &Page) -> String {
    review.between("Columns of your table", "Details").to_owned()
        + &review.between("<tbody>", "</tbody>").replace(&review.path, "")
}

#[tokio::test]
async fn a_file_gives_the_same_as_pasting() {
    let (portal, anna) = PortalGateway::with_anna().await;
    for (separator, end) in [(";", "\r\n"), (",", "\n"), ("\t", "\r")] {
        let text = "Tenants\n\nE-mail|Name|Référence\nben@example.net|\"Müller, Ben\"|90 €\nida@example.net|Muñoz|2\n";
        let text = text.replace('|', separator).replace('\n', end);
        let pasted = submit(&anna, &anna.get("/new").await.path, &[("table", &text)], &[]).await;
        assert!(!pasted.expect(200, "Müller, Ben").text.contains("filtered"));
        let marked = format!("\u{feff}{text}");
        let files: [(Vec<u8>, bool); 5] = [
            (WINDOWS_1252.encode(&text).0.to_vec(), true),
            (marked.encode_utf16().flat_map(u16::to_le_bytes).collect(), false),
            (marked.encode_utf16().flat_map(u16::to_be_bytes).collect(), false),
            (marked.into_bytes(), false),
            (text.into_bytes(), false),
        ];
        for (file, is_guessed) in files {
            let review = load(&anna, "tenants.csv", &file).await;
            assert_eq!(letters(review.expect(200, "filtered out or hidden")), letters(&pasted));
            assert_eq!(review.text.contains("CSV UTF-8"), is_guessed);
        }
    }
    assert_eq!(portal.stored_draft_files(), 0);
}

#[tokio::test]
async fn the_code_page_is_guessed_from_the_users_language() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    for (languages, encoding, name) in [
        ("", WINDOWS_1252, "Rent £120"),
        ("en-GB,pl;q=0.5", WINDOWS_1252, "Rent £120"),
        ("de-CH", WINDOWS_1252, "Jürgen Müller"),
        ("pl-PL,en;q=0.5", WINDOWS_1250, "Michał Wałęsa"),
        ("TR", WINDOWS_1254, "Ayşe Yıldız"),
        ("en", WINDOWS_1251, "Иван Петров"),
    ] {
        let table = format!("ben@example.net;{name}\r\n\u{1a}");
        let headers = [MULTIPART, ("accept-language", languages)];
        load_with_headers(&anna, "a.txt", &encoding.encode(&table).0, &headers).await.expect(200, name);
    }
}

#[tokio::test]
async fn other_files_get_advice_and_change_nothing() {
    let (portal, anna) = PortalGateway::with_anna().await;
    for (name, content, advice) in [
        ("tenants.XLSX", &b"a"[..], "paste its cells"),
        ("renamed.csv", b"PK\x03\x04\x14\0\x06\0\x08", "paste its cells"),
        ("export.csv", b"\r\n<HTML><table>", "paste its cells"),
        ("unmarked.csv", b"a\0@\0b\0", "without a byte order mark"),
        ("empty.csv", b"\xef\xbb\xbf\r\n", "is empty"),
        ("long.csv", &vec![b'a'; 1_000_001], "more than 1"),
        ("longer.csv", &vec![b'a'; 2_000_001], "more than 1"),
    ] {
        load(&anna, name, content).await.expect_all(422, &[advice, "old@example.net</textarea>"]);
    }
    assert_eq!(portal.stored_draft_files(), 0);
}
