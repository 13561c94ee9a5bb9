//! Tests that the costliest requests within the size limit fit into the manual's 512 MB, four at a time.

use fairpost_tests::fault_injection::command;
use futures::future::join_all;
use tokio::process::Command;

use super::site::TestProvider;

/// A little less than the default limit for JSON.
const BODY_BYTES: usize = 24_800_000;
/// What `sizing.md` states for requests.
const MAX_GROWTH_KILOBYTES: u64 = 250_000;

#[tokio::test(flavor = "multi_thread")]
async fn costly_requests_fit_into_the_stated_memory() {
    let provider = TestProvider::start().await;
    provider.gateway.wait_ready().await;
    let key = provider.gateway.succeed("api-key new --name test example.org").await;
    command("prlimit", ["--data=512000000", "--pid", &provider.gateway.pid().to_string()]).unwrap();
    let initial_peak = provider.gateway.peak_memory_kilobytes();

    let json_body =
        |fields: String| format!(r#"{{"from": "anna@example.org", "subject": "Notice", {fields}}}"#);
    let many_objects = |bytes: usize| json_body(format!(r#""to": [{}0]"#, r#"{"a":0},"#.repeat(bytes / 8)));
    let long_field = |to: &str, field: &str, text: &str| {
        json_body(format!(r#""to": {to}, "{field}": "{}\n""#, text.repeat(BODY_BYTES)))
    };
    let utf16 = format!("\u{feff}{}", many_objects(BODY_BYTES / 2))
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let many_header_lines =
        |line: &str| format!("From: anna@example.org\n{}\n\n", line.repeat(1_000_000 / line.len())).into();
    let many_recipients =
        |item: &str, count: usize| format!("From: anna@example.org\nTo: {}\n\nx", item.repeat(count)).into();
    let accepted_text = format!(r#""to": "ben@example.net", "text": "{}""#, "a".repeat(12_000_000));
    let requests: [(&str, &str, Vec<u8>, &str); 12] = [
        ("mails", "application/json", many_objects(BODY_BYTES).into(), "422"),
        ("batches", "application/json", many_objects(BODY_BYTES).into(), "422"),
        ("batches", "application/json", utf16, "422"),
        ("mails", "application/json", long_field(r#""ben@example.net""#, "language", "\u{7f}").into(), "422"),
        ("mails", "application/json", long_field(r#""ben@example.net""#, "text", "=").into(), "413"),
        ("batches", "application/json", long_field(r#"["ben@example.net"]"#, "text", "=").into(), "413"),
        ("mails?to=ben@example.net", "message/rfc822", many_header_lines("a:\n"), "422"),
        (
            "mails?to=ben@example.net",
            "message/rfc822",
            many_header_lines(&format!("To: {}\n", "a,".repeat(400))),
            "422",
        ),
        ("mails?to=ben@example.net", "message/rfc822", many_recipients("a:", 500_000), "422"),
        ("mails?to=ben@example.net", "message/rfc822", many_recipients("(a)", 320_000), "422"),
        ("mails?to=ben@example.net", "message/rfc822", many_recipients("a:", 39_000), "201"),
        ("mails", "application/json", json_body(accepted_text).into(), "201"),
    ];
    let file = tempfile::NamedTempFile::new().unwrap();
    for (index, (path, media_type, body, status)) in requests.into_iter().enumerate() {
        std::fs::write(&file, body).unwrap();
        let send = async |copy| {
            let mut curl = Command::new("curl");
            curl.args(["-s", "-w", "%{stderr}%{http_code}", "--oauth2-bearer", key.trim()])
                .args(["-H", &format!("Content-Type: {media_type}")])
                .args(["-H", &format!("Idempotency-Key: {index} {copy}")])
                .args(["--data-binary", &format!("@{}", file.path().display())])
                .arg(format!("http://{}/v1/{path}", provider.postfix.ports.spare[3]));
            String::from_utf8(curl.output().await.unwrap().stderr).unwrap()
        };
        assert_eq!(join_all((0..4).map(send)).await, [status; 4], "request {index}");
        let growth = provider.gateway.peak_memory_kilobytes() - initial_peak;
        println!("after request {index}, the peak has grown by {growth} kB");
        assert!(growth < MAX_GROWTH_KILOBYTES, "request {index}");
    }
}
