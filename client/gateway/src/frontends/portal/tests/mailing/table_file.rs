//! A table that is loaded from a file.

use encoding_rs::{MACINTOSH, WINDOWS_1250, WINDOWS_1251, WINDOWS_1252};

use super::super::fixture::{Browser, MULTIPART, Page, PortalGateway, multipart};
use super::submit;

/// Submits a new draft with this file and an earlier table.
pub(super) async fn load(browser: &Browser, name: &str, content: &[u8]) -> Page {
    let fields = [("mailing", "1"), ("subject", "Rent"), ("text", "Hello"), ("table", "old@example.net")];
    let form = multipart(&fields, &[(name, "CONTENT")]).replace("\"files\"", "\"table_file\"");
    let (before, after) = form.split_once("CONTENT").unwrap();
    let body = [before.as_bytes(), content, after.as_bytes()].concat();
    browser.request("POST", &browser.get("/new").await.path, &[MULTIPART], body.into()).await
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
        let mut files =
            vec![(WINDOWS_1252.encode(&text).0.to_vec(), true), (MACINTOSH.encode(&text).0.to_vec(), true)];
        for text in [format!("\u{feff}{text}"), text] {
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                files.push((text.encode_utf16().flat_map(order).collect(), false));
            }
            files.push((text.into_bytes(), false));
        }
        for (file, is_guessed) in files {
            let review = load(&anna, "tenants.csv", &file).await;
            assert_eq!(letters(review.expect(200, "filtered out or hidden")), letters(&pasted));
            assert_eq!(review.text.contains("CSV UTF-8"), is_guessed);
        }
    }
    assert_eq!(portal.stored_draft_files(), 0);
}

#[tokio::test]
async fn one_name_decides_between_old_encodings() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let names = [
        (WINDOWS_1252, "Niccolò Lefèvre"),
        (WINDOWS_1252, "Šimon D’Amato"),
        (WINDOWS_1252, "Søren Ågård"),
        (MACINTOSH, "René Bär"),
        (WINDOWS_1250, "Michał Wałęsa"),
        (WINDOWS_1251, "Иван Петров"),
    ];
    let encoded = names.map(|(encoding, name)| (encoding.encode(name).0.to_vec(), name));
    let dos = (b"J\x94rg M\x81ller\r\n\x1a".to_vec(), "Jörg Müller");
    for (bytes, name) in encoded.into_iter().chain([dos]) {
        load(&anna, "a.txt", &[b"ben@example.net;", &bytes[..]].concat()).await.expect(200, name);
    }
}

#[tokio::test]
async fn fractions_and_units_fit_windows_1252() {
    let (_portal, anna) = PortalGateway::with_anna().await;
    let table =
        "E-mail;Name;Rooms\nzoe@example.net;Zoé Lefèvre;3½\nben@example.net;Ben;80 m³, 4×5 m, ¼ ± 2 µm";
    load(&anna, "a.csv", &WINDOWS_1252.encode(table).0).await.expect(200, "Zoé Lefèvre");
    let table = "E-mail;Name\nm@example.net;Michał Nowak\np@example.net;Paweł Kowal";
    load(&anna, "a.csv", &WINDOWS_1250.encode(table).0).await.expect(200, "Michał Nowak");
}

#[tokio::test]
async fn other_files_get_advice_and_change_nothing() {
    let (portal, anna) = PortalGateway::with_anna().await;
    for (name, content, advice) in [
        ("tenants.XLSX", &b"a"[..], "paste its cells"),
        ("renamed.csv", b"PK\x03\x04\x14\0\x06\0\x08", "paste its cells"),
        ("export.csv", b"\r\n<HTML><table>", "paste its cells"),
        ("empty.csv", b"\xef\xbb\xbf\r\n", "is empty"),
        ("long.csv", &vec![b'a'; 1_000_001], "more than 1"),
        ("longer.csv", &vec![b'a'; 2_000_001], "more than 1"),
    ] {
        load(&anna, name, content).await.expect_all(422, &[advice, "old@example.net</textarea>"]);
    }
    assert_eq!(portal.stored_draft_files(), 0);
}
