//! Compares the original HTML of mails with our frame in Chromium: the visible text and its order, list markers,
//! strike-through, direction and contrast. All documents are frames of one page, which one run of Chromium measures.

mod exhibit;
mod mails;

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Path;
use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::response::Html;
use axum::routing::get;
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;
use tokio::process::Command;

use super::PickupGateway;
use super::opened_mail::{multipart, part, sample_mail};

const GENERATED: usize = 36;
const WIDE: u32 = 1100;
const NARROW: u32 = 375;
/// Keeps originals from loading anything, as the frame's own policy does.
const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; img-src data:";
/// The WCAG's minimum for text.
const LEGIBLE: f64 = 4.5;

#[derive(Deserialize)]
struct View {
    words: Vec<Word>,
    scrolls: bool,
}

#[derive(Debug, PartialEq, Deserialize)]
struct Word {
    text: String,
    is_above_previous: bool,
    is_struck: bool,
    contrast: f64,
    direction: String,
    marker: Option<String>,
    lines: usize,
}

/// Documents, each with the width at which it is measured.
#[derive(Default)]
struct Frames(Vec<(String, u32)>);

impl Frames {
    fn add(&mut self, html: &str, width: u32) -> usize {
        self.0.push((html.to_owned(), width));
        self.0.len() - 1
    }

    async fn add_mail(&mut self, pickup: &PickupGateway, mail: impl AsRef<[u8]>, width: u32) -> usize {
        let frame = pickup.view(mail).await.frame;
        // The sandbox would keep the measuring script out, and changes nothing else.
        let policy = frame.header("content-security-policy");
        assert!(POLICY.split("; ").all(|directive| policy.contains(directive)), "{policy}");
        self.add(frame.text(), width)
    }

    /// Returns what `script` passes to `report` of `measure.js`.
    async fn measure<T: DeserializeOwned>(&self, script: &str) -> Vec<T> {
        let frames = self.0.iter().enumerate();
        let frames: String = frames
            .map(|(number, (_, width))| format!("<iframe src=/{number} width={width}></iframe>"))
            .collect();
        let page = format!(
            "<!DOCTYPE html><meta charset=utf-8><script>{}\n{script}</script>{frames}",
            include_str!("measure.js")
        );
        let documents = Arc::new(self.0.clone());
        let document = async move |Path(number): Path<usize>| {
            let headers = [(CONTENT_TYPE, "text/html; charset=utf-8"), (CONTENT_SECURITY_POLICY, POLICY)];
            (headers, documents[number].0.clone())
        };
        let router = Router::new().route("/", get(Html(page))).route("/{number}", get(document));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(axum::serve(listener, router).into_future());
        let dom = run_chromium(&["--dump-dom", &format!("http://{address}/")]).await;
        server.abort();
        let result = dom.rsplit_once("RESULT ").and_then(|(_, rest)| rest.split_once(" END")).unwrap().0;
        serde_json::from_str(&percent_decode_str(result).decode_utf8().unwrap())
            .expect("the script reports JSON")
    }
}

/// Returns Chromium's output.
async fn run_chromium(arguments: &[&str]) -> String {
    let profile = tempfile::tempdir().unwrap();
    let mut chromium = Command::new("chromium");
    chromium
        .args([
            "--headless",
            "--disable-gpu",
            "--disable-dev-shm-usage",
            "--no-first-run",
            "--no-proxy-server",
        ])
        .args(["--disable-background-networking", "--disable-component-update", "--disable-sync"])
        .arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
        .args(rustix::process::geteuid().is_root().then_some("--no-sandbox"))
        .arg(format!("--user-data-dir={}", profile.path().display()))
        .args(arguments)
        .env("HOME", profile.path())
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = tokio::time::timeout(Duration::from_secs(300), chromium.output())
        .await
        .expect("Chromium exits in time");
    let output = output.expect("chromium is missing: run `tools/setup test` first");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
#[ignore = "system, ci: needs Chromium"]
async fn the_recipient_sees_what_the_sender_saw() {
    let (pickup, mut frames) = (PickupGateway::new().await, Frames::default());
    let samples = ["font-many", "outlook-table", "rtl-html", "cid-link"].map(|name| {
        mail_parser::MessageParser::new()
            .parse(&sample_mail(name))
            .unwrap()
            .body_html(0)
            .unwrap()
            .into_owned()
    });
    let mut pairs = Vec::new();
    for (number, html) in mails::generate(GENERATED).iter().chain(&samples).enumerate() {
        let (width, mail) = ([WIDE, NARROW][number / 6 % 2], part("text/html; charset=utf-8", html));
        let original = frames.add(html, width);
        pairs.push((original, frames.add_mail(&pickup, &mail, width).await));
        if html.starts_with("<!DOCTYPE") {
            // Neither the styles nor the unclosed elements of one part may reach another.
            let other = part("text/html", "<style>*,body{color:red;display:none}</style><table><td><s>x");
            pairs.push((original, frames.add_mail(&pickup, multipart("mixed", &[other, mail]), width).await));
        }
    }
    let table = frames.add_mail(&pickup, sample_mail("wide-table"), NARROW).await;
    let lost = "<table background=https://a.example/a><tr><td><font color=white>one</font> two</table>\
        <style>.hero{background:#fff url(//a.example/b)}</style><div class=hero><p style=color:#eee>three</div>\
        <div style='background:#000'><p style='background-image:url(cid:missing)'>four</div>";
    let lost = frames.add_mail(&pickup, part("text/html", lost), WIDE).await;
    let dark = frames.add_mail(&pickup, sample_mail("style-sheet"), WIDE).await;
    let plain = frames.add_mail(&pickup, sample_mail("rtl-plain"), WIDE).await;

    let views: Vec<View> = frames.measure("report(view)").await;
    for (original, ours) in pairs {
        let (expected, found) = (&views[original].words, &views[ours].words);
        let documents = format!("{}\n\n{}", frames.0[original].0, frames.0[ours].0);
        assert!(!expected.is_empty(), "{documents}");
        for index in 0..expected.len().max(found.len()) {
            assert_eq!(found.get(index), expected.get(index), "{documents}");
        }
    }
    let (table, lost, plain) = (&views[table], &views[lost].words, &views[plain].words);
    assert!(table.scrolls && table.words.iter().all(|word| word.lines == 1), "{:?}", table.words);
    assert!(lost.len() == 4 && lost.iter().all(|word| word.contrast >= LEGIBLE), "{lost:?}");
    // The original has black text on its dark background.
    let dark = &views[dark].words;
    let struck: Vec<&str> =
        dark.iter().filter(|word| word.is_struck).map(|word| word.text.as_str()).collect();
    assert_eq!(struck, ["800", "70"]);
    assert!(dark.iter().all(|word| word.contrast >= LEGIBLE && word.text != "HIDDEN"), "{dark:?}");
    assert!(!plain.is_empty() && plain.iter().all(|word| word.direction.starts_with("rtl")), "{plain:?}");
}
