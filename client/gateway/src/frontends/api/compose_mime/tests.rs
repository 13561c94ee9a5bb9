//! Tests of composing a MIME message from a request's JSON fields.

use std::io::Read as _;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fairpost::Timestamp;
use fairpost_mime::mime::Entity;
use mail_parser::MessageParser;
use serde_json::{Value, json};

use super::*;
use crate::frontends::api::error_response::Code;
use crate::frontends::api::upload::read_form;

const ATTEMPT: StoredRandomSeedAndTime = StoredRandomSeedAndTime { seed: [7; 16], time: Timestamp::EPOCH };

/// A whole request, with these fields in place of its own.
fn with(fields: Value) -> Vec<u8> {
    let mut all =
        json!({"from": "anna@example.org", "to": "ben@example.net", "subject": "Notice", "text": "June."});
    all.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    // As PHP and .NET escape them.
    all.to_string().replace('/', "\\/").replace('+', "\\u002B").into_bytes()
}

fn compose(fields: Value) -> Result<String, Problem> {
    let mut text = String::new();
    let (json, large) = crate::frontends::api::large_json::split(with(fields).as_slice(), 41)?;
    let mut new: NewMail = serde_json::from_slice(&json).unwrap();
    let mut files = new.take_files(large, Vec::new())?;
    new.compose(&mut files, &ATTEMPT)?.mail.read_to_string(&mut text).unwrap();
    Ok(text)
}

#[test]
fn all_fields_arrive_as_they_were() {
    let file: Vec<u8> = (0..=255).cycle().take(2000).collect();
    let (plain, wrapped) =
        (BASE64_STANDARD.encode(&file), BASE64_STANDARD.encode(&file).replace('A', "A\r\n"));
    let url_safe = format!(
        "data:application/pdf;base64,{}",
        plain.replace('+', "-").replace('/', "_").trim_end_matches('=')
    );
    let mail = compose(json!({
        "from": "\"Muster, Anna\" <anna@Example.org>",
        "subject": "Kündigung – größte Überraschung, die sich nicht in eine einzige kurze Zeile schreiben lässt",
        "text": "Grüße\r\n.\r\nFrom here", "html": "<p>Grüße",
        "attachments": [
            {"name": "Verträge \"alt\".pdf", "type": "application/pdf", "content": plain},
            {"name": "b", "type": "image/png", "content": wrapped}, {"name": "c", "content": url_safe},
            {"name": "d.eml", "type": "message/rfc822", "content": ""},
            {"name": "e.csv", "type": "text/csv", "content": BASE64_STANDARD.encode("a\nb\r\nc\r")},
        ],
    }));
    let mail = mail.unwrap();
    let mail = MessageParser::new().parse(&mail).unwrap();
    let from = mail.from().unwrap().first().unwrap();
    assert_eq!((from.name(), from.address()), (Some("Muster, Anna"), Some("anna@example.org")));
    assert!(
        mail.subject()
            .unwrap()
            .ends_with("größte Überraschung, die sich nicht in eine einzige kurze Zeile schreiben lässt")
    );
    assert_eq!(mail.body_text(0).unwrap().replace("\r\n", "\n"), "Grüße\n.\nFrom here");
    assert_eq!(mail.body_html(0).unwrap(), "<p>Grüße");
    let files: Vec<_> =
        mail.attachments().map(|part| (part.attachment_name().unwrap(), part.decoded())).collect();
    assert_eq!(files[0], ("Verträge \"alt\".pdf", file.as_slice().into()));
    assert_eq!(files[1], ("b", file.as_slice().into()));
    assert_eq!(files[2], ("c", file.as_slice().into()));
    assert_eq!(files[3], ("d.eml", (&[][..]).into()));
    assert_eq!(files[4], ("e.csv", (&b"a\nb\r\nc\r"[..]).into()));
}

/// Gateways of consecutive releases recognize a retried request's mail by its bytes, so `expected.eml` never changes.
/// It has each encoding, and a long ASCII subject, which mail-builder folds since 2.0.2 instead of encoding it.
#[test]
fn the_same_request_makes_the_same_mail() {
    let mail = compose(json!({
        "from": "Anna Müller-Lüdenscheid von der Hausverwaltung <anna@example.org>",
        "to": "Борис Петров <ben@example.net>",
        "reply_to": "\"Claims, North\" <claims@example.org>",
        "subject": "Notice of termination of the lease for the flat on the second floor, with effect from June",
        "text": "Dear Ben,\nthe lease for the flat on the second floor in Königstraße ends on the last day of June. \n",
        "html": "<p>Договор аренды заканчивается в июне.</p>",
        "attachments": [{"name": "Kündigung.pdf", "type": "application/pdf", "content": "JVBERi0xLjcK"}],
    }));
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/frontends/api/compose_mime/expected.eml");
    let expected = std::fs::read_to_string(path).unwrap();
    assert_eq!(mail.unwrap(), expected, "see the note on mail-builder in Cargo.toml");
}

#[test]
fn line_breaks_add_no_header_lines() {
    for break_ in ["\r\n", "\n", "\r", "\0", "\u{85}"] {
        let text = format!("a{break_}Bcc: eve@example.com");
        let file = |name: &str, media_type: &str| json!({"attachments": [{"name": name, "type": media_type, "content": ""}]});
        for (fields, field) in [
            (json!({"subject": text}), "subject"),
            (json!({"from": format!("{text} <anna@example.org>")}), "from"),
            (json!({"to": format!("{text} <ben@example.net>")}), "to"),
            (json!({"to": format!("ben@example.net{break_}Bcc: <eve@example.com>")}), "to"),
            (file(&text, "text/plain"), "attachments[0].name"),
            (file("a", &format!("text/plain{break_}Bcc: eve@example.com")), "attachments[0].type"),
        ] {
            let problem = compose(fields).unwrap_err();
            assert_eq!(
                (problem.code, problem.field.as_deref()),
                (Code::InvalidField, Some(field)),
                "{problem:?}"
            );
        }
    }
}

#[test]
fn an_invalid_field_is_named_in_the_problem() {
    let many = vec![json!({"name": "a", "content": ""}); 101];
    for (fields, field) in [
        (json!({"to": "ben"}), "to"),
        (json!({"to": "müller@example.org"}), "to"),
        (json!({"to": "ben@example.net, carla@example.net"}), "to"),
        (json!({"subject": "a".repeat(901)}), "subject"),
        (json!({"text": " \n"}), "text"),
        (json!({"text": null}), "text"),
        (
            json!({"attachments": [{"name": "a", "content": ""}, {"name": "b", "content": "%PDF-1.7"}]}),
            "attachments[1].content",
        ),
        (json!({"attachments": [{"name": " ", "content": ""}]}), "attachments[0].name"),
        (json!({"attachments": [{"name": "a", "type": "pdf", "content": ""}]}), "attachments[0].type"),
        (
            json!({"attachments": [{"name": "a", "type": "multipart/mixed", "content": ""}]}),
            "attachments[0].type",
        ),
        (json!({"attachments": many}), "attachments"),
    ] {
        let problem = compose(fields).unwrap_err();
        assert_eq!(problem.field.as_deref(), Some(field), "{problem:?}");
    }
}

#[test]
fn text_like_an_encoded_word_stays_text() {
    for text in ["=?utf-8?q?Final_notice=0A=1B?=".to_owned(), "a =?utf-8?B?YQ==?= b".repeat(9)] {
        let mailbox = format!("{text} <anna@example.org>");
        let file = json!({"name": text, "content": ""});
        let fields = json!({
            "subject": text, "from": mailbox, "to": mailbox, "reply_to": mailbox, "attachments": [file],
        });
        let mail = compose(fields).unwrap();
        let root = Entity::read(mail.as_bytes()).unwrap().unwrap();
        assert_eq!(root.header.text("subject", None), text);
        assert_eq!(["from", "to"].map(|name| root.header.mailboxes(name, None).concat()), [&*mailbox; 2]);
        assert_eq!(root.parts[1].header.file_name(None).unwrap(), text);
        assert!(!mail.contains(&text[..20]) && mail.lines().all(|line| line.len() <= 78), "{mail}");
    }
}

#[test]
fn a_files_type_keeps_its_parameters() {
    let with_type = |media_type: &str| {
        compose(json!({"attachments": [{"name": "a", "type": media_type, "content": ""}]}))
    };
    for media_type in
        ["text/csv; charset=windows-1252", "text/csv;header=present;name=b; charset=\"windows-1252\";"]
    {
        let root = Entity::read(with_type(media_type).unwrap().as_bytes()).unwrap().unwrap();
        let found = root.parts[1].header.content_type();
        assert_eq!((found.charset().unwrap(), found.text("name", None)), ("windows-1252".to_owned(), None));
    }
    for media_type in ["text/csv; charset", "text/csv; a=\"b", "text/csv; a=b c"] {
        assert_eq!(with_type(media_type).unwrap_err().field.as_deref(), Some("attachments[0].type"));
    }
    let form = "--b\r\nContent-Disposition: form-data; name=mail\r\n\r\n{}\r\n--b\r\n\
                Content-Disposition: form-data; name=file; filename=a\r\nContent-Type: text/csv; charset=KOI8-R\r\n\r\n\
                a\r\n--b--\r\n";
    let upload = read_form(b"multipart/form-data; boundary=b", "/", std::io::Cursor::new(form)).unwrap();
    assert_eq!(upload.files[0].media_type, "text/csv; charset=koi8-r");
}
