//! Fuzzes the formats of an opened mail, each from its bytes to the page and the downloads.

use std::{fs, io};

use fairpost_hostile::{Target, run};

use super::{MailStructure, Texts, Timestamp, rtf};

/// Text is escaped, so that these can only occur as markup.
const ACTIVE_TAGS: [&str; 10] =
    ["<script", "<iframe", "<object", "<embed", "<svg", "<math", "<form", "<link", "<meta", "<base "];

pub(super) struct Untranslated;

impl Texts for Untranslated {
    fn format(&self, id: &str, variables: &[(&str, &str)]) -> String {
        variables.iter().fold(id.to_owned(), |text, (_, value)| format!("{text} {value}"))
    }

    fn date(&self, at: Timestamp) -> String {
        at.seconds().to_string()
    }

    fn day(&self, date: time::Date) -> String {
        date.to_string()
    }
}

/// A target for what follows `start` in a mail. Malformed content is no error: the page says what it leaves out.
fn viewer(name: &'static str, start: &'static str) -> Target {
    let target = Target::lenient(name, move |content| {
        let (mut mail, texts) = (tempfile::tempfile().unwrap(), &Untranslated);
        io::copy(&mut io::Read::chain(start.as_bytes(), content), &mut mail).unwrap();
        let Some(mail) = MailStructure::read(&super::TempFileRange::new(mail).unwrap(), texts).unwrap()
        else {
            return;
        };
        let events = mail.events.iter().map(|event| event.render(texts));
        let text = mail.page(texts).body.unwrap_or_default();
        for markup in events.chain([mail.heading.render(texts), text]) {
            let markup = markup.into_string().to_ascii_lowercase();
            // For a browser, a style sheet is text up to the first end tag.
            let markup: String =
                markup.split("</style").filter_map(|part| part.split("<style>").next()).collect();
            assert_eq!(ACTIVE_TAGS.iter().find(|tag| markup.contains(**tag)), None);
            for tag in markup.split('<').filter_map(|rest| Some(rest.split_once('>')?.0)) {
                // Each value is quoted, and may look like an attribute itself.
                let mut pieces = tag.split('"');
                while let (Some(name), Some(value)) = (pieces.next(), pieces.next()) {
                    let is_script = name.ends_with(" href=") && value.starts_with("javascript:");
                    assert!(!name.contains(" on") && !is_script, "{tag}");
                }
            }
        }
        for file in &mail.files {
            assert!(
                !file.name.contains(['/', '\\']) && !file.name.contains(char::is_control),
                "{:?}",
                file.name
            );
            assert!(!file.media_type.contains(char::is_control), "{:?}", file.media_type);
            io::copy(&mut file.read_from(0).unwrap(), &mut io::sink()).unwrap();
        }
    });
    target.memory(64, 4 << 20).slow()
}

#[test]
fn mime() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/samples");
    let mut paths: Vec<_> = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    let target =
        viewer("mime", "").seed("Content-Type: multipart/mixed; boundary=b\n\n--b\nContent-Type: text/plain");
    run(vec![paths.iter().fold(target, |target, path| target.seed(fs::read(path).unwrap())).dictionary(
        b"\n--b\n\na|\nContent-Type: message/rfc822\n\n|\nContent-Transfer-Encoding: base64|; name*1*=%2F|=?utf-7?q?+A\
          |; charset=utf-16|; format=flowed; delsp=yes|\n\nbegin 644 a\n|=\n|\n\nhttp://a.example/(|\nTo: a:(b)<c@d>;\
          |\nDate: 31 Dec 9999 23:59 -9999",
    )]);
}

/// The seeds of this target and the next are in `tests/corpus`.
#[test]
fn tnef() {
    run(vec![
        viewer("tnef", "Content-Type: application/ms-tnef\n\n")
            .seed(*b"\x78\x9f\x3e\x22\x01\0")
            .dictionary(b"\x02\x02\x90\x06\0\0\0\0\0\0\0|\x01\x03\x90\x06\0\x04\0\0\0\0\0\0\0\0\0"),
    ]);
}

#[test]
fn smime() {
    run(vec![
        viewer("smime", "Content-Type: application/pkcs7-mime\n\n")
            .seed(
                *b"\x30\x80\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02\xa0\x80\x30\x80\x02\x01\x01\x31\x80",
            )
            .dictionary(b"\x24\x80|\0\0|\x04\x01a|\x84\xff\xff\xff\xff|\x88\xff\xff\xff\xff\xff\xff\xff\xff"),
    ]);
}

#[test]
fn rtf() {
    let read = |bytes: &[u8]| (rtf::decompress(bytes, 1 << 20), rtf::to_html(bytes, 1 << 20));
    run(vec![
        Target::lenient("rtf", read)
            .seed(r"{\rtf1\ansi\ansicpg932{\fonttbl{\f1\fcharset204 A;}}\f1\'e4{\strike 8}\uc2\u-10179??\par\bin2 ab")
            .seed(r"{\rtf1\fromhtml1{\*\htmltag64 <p>}\htmlrtf a\htmlrtf0 b\{\~{\v c}}")
            .seed(*b"\x2d\0\0\0\x2b\0\0\0LZFu\0\0\0\0\x03\0\x0a\0rcpg125B2\x0a\xf3 hel\x09\0 bw\x05\xb0ld}\x0a\x80\x0f\xa0")
            .dictionary(br"{|}|\u55357|\uc|\bin|\'|\b a\i |\f|-2147483648|\*|<")
            .memory(64, 1 << 20)
            .slow(),
    ]);
}

#[test]
fn calendar() {
    run(vec![
        viewer("calendar", "Content-Type: text/calendar\n\n")
            .seed("BEGIN:VCALENDAR\nBEGIN:VEVENT\nSUMMARY:a")
            .seed(
                "BEGIN:VCALENDAR\r\nMETHOD:CANCEL\r\nBEGIN:VEVENT\r\nSUMMARY:a\\, b\\n\r\n c\r\nLOCATION:<script>\r\n\
                 DTSTART;TZID=\"Europe/Zurich\":20261224T090000\r\nDTEND;VALUE=DATE:20261225\r\nRRULE:FREQ=DAILY\r\n\
                 ORGANIZER;CN=Anna:mailto:anna@example.org\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n",
            )
            .dictionary(b"\nBEGIN:VEVENT\n|\nEND:VEVENT\n|\n a|\nDTSTART:99991231T235960Z\n|\nDTEND:00000101\n|\xc3\xa4"),
    ]);
}

#[test]
fn html() {
    run(vec![
        viewer("html", "Content-Type: text/html; charset=utf-8\n\n")
            .seed("<p>")
            .seed(
                "<!DOCTYPE html><base href=https://a.example/><body bgcolor=#012 text=white dir=rtl><ol start=3><li>a\
                 </ol><table background=cid:a><tr><td colspan=2><font size=+1 color=red>b<b><p>c</font>&euro;</table>\
                 <a href='/b?c#d' title=e>f</a><img src='data:image/gif;base64,R0lGODlh' alt=g onerror=h>\
                 <a href=javascript:i>j</a><!--[if mso]>k<![endif]--><form><input value=l><select><option>m</form>",
            )
            .dictionary(
                b"<script>|<svg>|<math><mtext>|<style>|</style>|<template>|<noscript>|<table>a|<b>|</b>|<frameset>\
                  |<a href=http://a.example>a|<body a=b>|<textarea>|<!--|&#x|&lt;script|<img src=data:image/png;base64,",
            )
            // A tree of at most 100,000 nodes, which misnested tags can reach with a short input.
            .memory(64, 48 << 20),
    ]);
}

#[test]
fn css() {
    run(vec![
        viewer("css", "Content-Type: text/html; charset=utf-8\n\n<p>a<style>")
            .seed("p{color:red}")
            .seed(
                "@import 'a';@media screen and (max-width:600px){body>p.a:not([b='c']),html *::after{content:'\\3c';\
                 margin:calc(1px + -2e3%)!important}}/* d */body{background:#012 url(cid:e);color:rgb(1 2 3/50%);--f:{}}\
                 </style><body style=\"background-color:hsl(1,2%,3%);position:fixed;font:1em/2 'G'\">",
            )
            .dictionary(br"@media a{|p{|}|:is(|calc(|url(|a,|p{top:0}|/*|\3c/style>\3c script|<|\0 |1e39"),
    ]);
}
