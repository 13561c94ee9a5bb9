//! Tests that cards, trust files and sealed parts are found in what users save from a mail, however mail clients and
//! Windows have transformed it.

use std::fs;
use std::io::{self, Read as _};
use std::path::Path;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fairpost::ca::{Ca, Role};
use fairpost::internal::{file_import, mail};
use fairpost::{Card, SealedMail, trust};
use fairpost_fixtures::mock_cluster::MockCluster;
use fairpost_proto::ids::{Protocol, Verdict};
use fairpost_proto::proof::Claim;

use crate::workdir::Workdir;

fn base64_lines(bytes: &[u8]) -> String {
    let text = STANDARD.encode(bytes);
    text.as_bytes().chunks(76).map(|line| format!("{}\r\n", std::str::from_utf8(line).unwrap())).collect()
}

fn in_utf16(text: &str) -> Vec<u8> {
    format!("\u{FEFF}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// A mail with these parts, each of which has its own header.
fn multipart(parts: &[&str]) -> String {
    let parts: String = parts.iter().map(|part| format!("--b\r\n{part}\r\n")).collect();
    format!(
        "From: ben@example.net\r\nSubject: Hello\r\nContent-Type: multipart/mixed; boundary=b\r\n\r\n{parts}--b--\r\n"
    )
}

/// A picture of 300 KB, as in a company's mail signature.
fn logo_part() -> String {
    format!(
        "Content-Type: image/png\r\nContent-Transfer-Encoding: base64\r\n\r\n{}",
        base64_lines(&[0x5A; 300_000])
    )
}

/// The mail also has a text and a large logo.
fn mail_with_attachment(bytes: &[u8], name: &str) -> Vec<u8> {
    let header = format!(
        "Content-Type: application/octet-stream; name=\"{name}\"\r\nContent-Transfer-Encoding: base64"
    );
    multipart(&["\r\nSee below.", &logo_part(), &format!("{header}\r\n\r\n{}", base64_lines(bytes))])
        .into_bytes()
}

/// The forms in which users save a text that came in a mail's body or attachment.
fn saved_forms(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let crlf = text.replace('\n', "\r\n");
    let greeting = format!("Grüße! Hier ist es:\r\n\r\n{crlf}");
    let encoded = format!(
        "Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: base64\r\n\r\n{}",
        base64_lines(greeting.as_bytes())
    );
    let quoted = format!(
        "Content-Transfer-Encoding: quoted-printable\r\n\r\nGr=C3=BC=C3=9Fe=\r\n!\r\n{}",
        crlf.replace('=', "=3D")
    );
    let html = format!(
        "Content-Type: text/html\r\n\r\n<html><body><p>Here:</p><div>{}</div></body></html>",
        text.replace('\n', "<br>\r\n").replace("BEGIN ", "BEGIN&nbsp;")
    );
    let forwarded = format!("Content-Type: message/rfc822\r\n\r\nSubject: Hello\r\n{encoded}");
    vec![
        ("as it is", text.as_bytes().to_vec()),
        ("in base64, for an umlaut", encoded.clone().into_bytes()),
        ("in quoted-printable", quoted.into_bytes()),
        ("in HTML alone", html.clone().into_bytes()),
        ("in HTML beside a logo", multipart(&[&html, &logo_part()]).into_bytes()),
        ("attached", mail_with_attachment(text.as_bytes(), "it")),
        ("attached, in UTF-16", mail_with_attachment(&in_utf16(&crlf), "it")),
        ("forwarded", multipart(&["\r\nSee below.", &forwarded]).into_bytes()),
        ("forwarded as a text", mail_with_attachment(forwarded.as_bytes(), "ATT00001.txt")),
        ("twice", multipart(&[&encoded, &html]).into_bytes()),
        ("quoted", format!("Did you mean this?\n\n> > {}", text.replace('\n', "\n> > ")).into_bytes()),
        ("copied with no-break spaces", text.replace('\n', "\u{A0}\n\u{A0} ").into_bytes()),
        ("redirected by PowerShell", in_utf16(&crlf)),
        ("with CR CR LF", text.replace('\n', "\r\r\n").into_bytes()),
        ("with a line above", format!("\u{FEFF}Ben's:\n\n{text}").into_bytes()),
        ("with an empty line between lines", text.replace('\n', "\n\n").into_bytes()),
    ]
}

#[test]
fn a_card_is_found_however_it_was_saved() {
    let world = MockCluster::new();
    let text = world.recipient.card(fairpost::now()).unwrap();
    for (form, file) in saved_forms(&text) {
        let card = Card::parse(&file_import::text(file.as_slice()).unwrap());
        assert_eq!(
            card.unwrap_or_else(|error| panic!("{form}: {error}")).key_id(),
            world.recipient.key_id(),
            "{form}"
        );
    }
}

#[test]
fn trust_files_are_found_however_saved() {
    let world = MockCluster::new();
    let path = world.folder.path().join("saved");
    for (form, file) in saved_forms(&trust::to_text(&world.trust)) {
        fs::write(&path, file).unwrap();
        let found = trust::load(&path).unwrap_or_else(|error| panic!("{form}: {error}"));
        assert_eq!(found.cluster(), world.trust.cluster(), "{form}");
    }
}

/// A cover mail, and the sealed part in it.
fn cover_mail(world: &MockCluster) -> (String, Vec<u8>) {
    let (sealed, part) = world.seal(Protocol::Cmp2);
    let cover = mail::CoverMail {
        from: &sealed.terms.sender.address,
        to: &sealed.terms.recipient.address,
        expires: sealed.terms.expires,
        exchange: sealed.exchange,
        protocol: Protocol::Cmp2,
        message_id: "one@example.org",
        date: fairpost::now(),
    };
    let mut packed = Vec::new();
    mail::pack(&cover, part.as_slice(), &mut packed).unwrap();
    (String::from_utf8(packed).unwrap(), part)
}

fn find(file: &[u8]) -> Result<Vec<u8>, fairpost::MimeError> {
    let mut part = Vec::new();
    mail::find(file, &mut part).map(|_| part)
}

#[test]
fn sealed_parts_are_found_however_saved() {
    let (mail, part) = cover_mail(&MockCluster::new());
    let body = &mail[mail.find("RlBTRUFMMQ").unwrap()..];
    let as_text = format!(
        "Content-Type: text/plain; name=\"ATT00001.txt\"\r\nContent-Transfer-Encoding: base64\r\n\r\n{}",
        base64_lines(mail.as_bytes())
    );
    for (form, file) in [
        ("with LF", mail.replace("\r\n", "\n").into_bytes()),
        ("with CR CR LF", mail.replace("\r\n", "\r\r\n").into_bytes()),
        ("in UTF-16", in_utf16(&mail)),
        ("in UTF-16BE", format!("\u{FEFF}{mail}").encode_utf16().flat_map(u16::to_be_bytes).collect()),
        ("with a line above", format!("\u{FEFF}Anna's mail:\r\n\r\n{mail}").into_bytes()),
        ("with a line above its header", format!("Anna's mail\r\n{mail}").into_bytes()),
        ("quoted", format!("> {}", mail.replace('\n', "\n> ")).into_bytes()),
        ("indented", format!("    {}", mail.replace('\n', "\n    ")).into_bytes()),
        ("copied with no-break spaces", format!("\u{A0}{}", mail.replace('\n', "\n\u{A0}")).into_bytes()),
        ("with no-break spaces after lines", mail.replace("\r\n", "\u{A0}\r\n").into_bytes()),
        ("with an empty line between lines", mail.replace("\r\n", "\r\n\r\n").into_bytes()),
        ("without indents", mail.replace("\n ", "\n").into_bytes()),
        ("without its header", body.as_bytes().to_vec()),
        ("without empty lines", mail.replace("\r\n\r\n", "\r\n").into_bytes()),
        ("with dashes escaped, as PGP signs texts", mail.replace("\r\n--", "\r\n- --").into_bytes()),
        ("as a text attachment", multipart(&["\r\nSee below.", &as_text]).into_bytes()),
        ("as a text in UTF-16", mail_with_attachment(&in_utf16(&mail), "mail.txt")),
        ("as base64 in a file", mail_with_attachment(body.as_bytes(), "message.txt")),
        ("attached twice", multipart(&[&sealed_attachment(&part), &sealed_attachment(&part)]).into_bytes()),
        ("in an mbox twice", format!("From a@b Mon Dec 21 10:00:00 2026\n{mail}\n").repeat(2).into_bytes()),
    ] {
        let found = find(&file).unwrap_or_else(|error| panic!("{form}: {error}"));
        assert!(found == part, "{form}: {} of {} bytes", found.len(), part.len());
    }
}

fn sealed_attachment(part: &[u8]) -> String {
    let header = "Content-Type: application/octet-stream; name=\"message.fairpost\"\r\nContent-Transfer-Encoding: base64";
    format!("{header}\r\n\r\n{}", base64_lines(part))
}

#[test]
fn two_different_sealed_parts_are_reported() {
    let world = MockCluster::new();
    let parts = [cover_mail(&world).1, cover_mail(&world).1];
    let [one, two] = parts.each_ref().map(|part| sealed_attachment(part));
    let error = find(multipart(&[&one, &two, &one]).as_bytes()).unwrap_err().to_string();
    assert!(error.contains("different sealed parts"), "{error}");
}

fn read_sample(name: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/promises/saved").join(name)).unwrap()
}

#[test]
fn containers_of_other_programs_are_unpacked() {
    let part = find(&read_sample("sealed.eml")).unwrap();
    // By Outlook, by a gateway that signs, and by SpamAssassin.
    for name in ["winmail.eml", "gateway-signed.eml", "spam-report.eml"] {
        let found = find(&read_sample(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(found == part, "{name}: {} of {} bytes", found.len(), part.len());
    }
}

/// Files that the parser can't unpack or read, each with the name that the error gives it.
fn opaque_containers() -> [(Vec<u8>, &'static str); 6] {
    let outlook = [b"\xD0\xCF\x11\xE0\xA1\xB1\x1A\xE1".as_slice(), &[0; 5000]].concat();
    let zip = [b"PK\x03\x04".as_slice(), &[0; 100]].concat();
    let enveloped = b"\x30\x80\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x07\x03\xA0\x80";
    [
        (mail_with_attachment(&outlook, "Certified mail.msg"), "an Outlook .msg file"),
        (outlook, "an Outlook .msg file"),
        (zip, "a zip archive"),
        (mail_with_attachment(enveloped, "smime.p7m"), "an encrypted mail"),
        (in_utf16(&multipart(&["\r\nHello"]))[2..].to_vec(), "UTF-16 without a byte order mark"),
        (multipart(&["\r\nHello"]).replace('\n', "").into_bytes(), "lines end in CR alone"),
    ]
}

#[test]
fn opaque_containers_are_reported_with_advice() {
    for (file, name) in opaque_containers() {
        for error in [
            find(&file).unwrap_err().to_string(),
            file_import::text(file.as_slice()).unwrap_err().to_string(),
        ] {
            assert!(error.contains(name) && error.contains(", and give "), "{error}");
        }
    }
    // A Word document begins like a .msg file, but contains no mail.
    let document = mail_with_attachment(b"\xD0\xCF\x11\xE0\xA1\xB1\x1A\xE1", "contract.doc");
    assert!(!find(&document).unwrap_err().to_string().contains("Outlook"));
}

#[test]
fn an_attachment_without_its_content_is_named() {
    let (mail, _) = cover_mail(&MockCluster::new());
    let (header, content) = mail.split_at(mail.find("RlBTRUFMMQ").unwrap());
    let stripped = [header, &content[content.find("\r\n--").unwrap()..]].concat();
    for read in [SealedMail::read(stripped.as_bytes()), SealedMail::read_header(stripped.as_bytes())] {
        let error = read.err().unwrap().to_string();
        assert!(error.contains("download the whole mail"), "{error}");
    }
}

#[test]
fn oversized_input_is_refused() {
    let limit = |error| match error {
        file_import::Error::TooLong { limit } => limit,
        other => panic!("{other}"),
    };
    assert_eq!(limit(file_import::text(io::repeat(b'x')).unwrap_err()), file_import::MAX_PIECE as u64);
    let mail = b"Content-Type: text/plain\n\n".as_slice().chain(io::repeat(b'x'));
    assert_eq!(limit(file_import::text(mail).unwrap_err()), file_import::MAX_MAIL);
}

#[test]
fn commands_accept_a_saved_mail_in_place_of_its_attachment() {
    let dir = Workdir::online();
    for name in ["recipient.card", "cluster.trust"] {
        dir.write(&format!("{name}.eml"), &mail_with_attachment(&dir.read(name), name));
    }
    let line = "seal --identity sender.id --to recipient.card.eml --cluster cluster.trust.eml --output sealed.eml mail.eml";
    dir.expect(0, line);

    let world = &dir.world;
    let certificate = Ca::new(&dir.folder.join("ca")).issue(
        world.sender.address(),
        &world.sender.verifying_key(),
        Role::User,
        30,
        fairpost::now(),
    );
    dir.write("answer.eml", &mail_with_attachment(certificate.unwrap().as_bytes(), "sender.crt"));
    dir.expect(0, "identity install sender.id answer.eml");

    let sealed = SealedMail::read(fs::File::open(dir.folder.join("sealed.eml")).unwrap()).unwrap();
    let proof = world.proof(&sealed, Verdict::Released, Claim::Verdict).to_bytes();
    dir.write("proof.eml", &mail_with_attachment(&proof, "proof"));
    dir.expect(0, "verify --cluster cluster.trust proof.eml --mail sealed.eml");
}

#[test]
fn the_error_names_the_type_of_a_wrong_file() {
    let dir = Workdir::online();
    dir.expect(
        0,
        "seal --identity sender.id --to recipient.card --cluster cluster.trust --output sealed.eml mail.eml",
    );
    let sealed = SealedMail::read(fs::File::open(dir.folder.join("sealed.eml")).unwrap()).unwrap();
    dir.write("proof", &dir.world.proof(&sealed, Verdict::Released, Claim::Verdict).to_bytes());
    dir.expect(
        0,
        "seal --identity sender.id --to recipient.card --cluster cluster.trust --output other.eml mail.eml",
    );
    dir.write("redirected", &in_utf16("\u{A7}\0qfairpost/proof/v1"));
    for (code, line, expected) in [
        (
            1,
            "status --identity recipient.card --cluster cluster.trust sealed.eml",
            "expected an identity, but this is a card",
        ),
        (
            1,
            "seal --identity sender.id --to cluster.trust --cluster cluster.trust mail.eml",
            "expected a card, but this is a cluster's trust file",
        ),
        (
            1,
            "status --identity sender.id --cluster proof sealed.eml",
            "expected a cluster's trust file, but this is a proof",
        ),
        (
            1,
            "verify --cluster cluster.trust proof --mail mail.eml",
            "this mail is not sealed (encrypted). --mail requires the sealed mail",
        ),
        (
            4,
            "verify --cluster cluster.trust proof --mail other.eml",
            "other.eml is not the mail that the proof is about",
        ),
        (4, "verify --cluster cluster.trust redirected", "damaged by being redirected as text"),
        (1, "show recipient.card", "only a card"),
    ] {
        dir.expect_stderr(code, line, expected);
    }
}

#[test]
fn a_wrong_file_in_a_pipe_does_not_block_the_command() {
    let dir = Workdir::online();
    let pipe = dir.folder.join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let card = dir.read("recipient.card");
    let writer = std::thread::spawn(move || fs::write(pipe, card));
    let line = "seal --identity sender.id --to recipient.card --cluster pipe mail.eml";
    dir.expect_stderr(1, line, "the trust file");
    writer.join().unwrap().unwrap();
}
