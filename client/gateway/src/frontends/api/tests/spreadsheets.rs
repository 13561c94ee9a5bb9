//! Runs `bulk.py` on spreadsheets as people keep them.

use super::ApiGateway;
use super::features::values;

/// Whether it succeeded, and all that it printed.
async fn run_bulk(api: &ApiGateway, rows: impl AsRef<[u8]>, flags: &[&str]) -> (bool, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, rows).unwrap();
    let output = tokio::process::Command::new("python3")
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .args("examples/bulk.py --campaign rent --sender anna@example.org --subject $name".split(' '))
        .args(flags)
        .arg(file.path())
        .arg("src/frontends/api/tests/inputs/letter.txt")
        .env("FAIRPOST_API", format!("http://{}", api.listen().await))
        .env("FAIRPOST_API_KEY", &api.key)
        .env("no_proxy", "*")
        .output()
        .await
        .unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[tokio::test]
async fn one_bad_row_stops_all_letters() {
    let api = ApiGateway::new().await;
    for (rows, expected) in [
        (include_str!("inputs/first.csv"), "row 3: column `email`"),
        (include_str!("inputs/gaps.csv"), "row 2: column `amount` is empty"),
        (include_str!("inputs/gaps.csv"), "row 3: column `amount` has #N/A"),
        (include_str!("inputs/same-heading.csv"), "one column `email`, and has 2"),
        ("Name;Email;Amount\nBen;ben@example.net;5\nTotal;;5", "row 3: column `email`"),
        ("Name,Email,Amount\nBen,ben@example.net,\"5\nIda,ida@example.net,6", "row 2 has a misplaced"),
    ] {
        let (is_ok, output) = run_bulk(&api, rows, &[]).await;
        assert!(!is_ok && output.contains(expected), "{output}");
    }
    let (is_ok, output) = run_bulk(&api, include_str!("inputs/second.csv"), &["--dry-run"]).await;
    assert!(is_ok && output.contains("Dear Ida Holm, please pay 980.00 EUR."), "{output}");
    assert!(values(&api, "/v1/mails", "mails", "to").await.is_empty());
}

#[tokio::test]
async fn edited_spreadsheets_send_each_letter_once() {
    let api = ApiGateway::new().await;
    let saved_again = "\u{feff}\t\t\r\nAmount\tE-Mail\tName\r\n980\tIDA@example.net\tIda  Holm\r\n";
    let saved_again: Vec<u8> = saved_again.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (rows, total) in [
        (&b"Name,Email,Amount\nBen Ek,ben@example.net,1250.50"[..], 1),
        (include_bytes!("inputs/second.csv"), 2),
        (&saved_again, 2),
        (b"sep=;\nName;Email;Amount\nIda Holm;ida@example.net;98\nIda Holm;ida@example.net;98", 3),
    ] {
        let (is_ok, output) = run_bulk(&api, rows, &[]).await;
        assert!(is_ok && values(&api, "/v1/mails", "mails", "to").await.len() == total, "{output}");
    }
}

#[tokio::test]
async fn a_readable_reference_identifies_no_letter() {
    let api = ApiGateway::new().await;
    // Ben's row, as released versions of the script referred to it.
    let digest = "694f2c44de3ddfaad1ba50c48b1b32be4abe3ad051f2c3cc2c905ec49c263c87";
    let old = serde_json::json!({
        "from": "anna@example.org", "to": "ben@example.net", "subject": "a", "text": "b", "reference": digest
    });
    api.post("/v1/mails", &old).await;
    let rows =
        "Name,Email,Amount,Flat\nBen,ben@example.net,5,1\nIda,ida@example.net,6,2\nIda,ida@example.net,7,3";
    assert!(run_bulk(&api, rows, &[]).await.0);
    assert!(
        run_bulk(&api, format!("{rows}\nIda,ida@example.net,8,4"), &["--reference", "flat $flat"]).await.0
    );
    let mut references = values(&api, "/v1/mails", "mails", "reference").await;
    references.sort();
    assert_eq!(references, [digest, "flat 4", "rent", "rent"]);
}
