//! Tests that private headers are stripped from a draft before it is sealed, and that suspect drafts are reported.

use std::io::Cursor;

use super::*;

const CLEAN: &str = "From: anna@example.org\nTo: ben@example.net\nSubject: Notice\n\nBcc: is a word here.\n";

fn ben() -> Address {
    Address::parse("ben@example.net").unwrap()
}

fn draft(mail: impl AsRef<[u8]>) -> Draft<Cursor<Vec<u8>>> {
    Draft::read(Cursor::new(mail.as_ref().to_vec())).unwrap()
}

fn read_all(draft: &mut Draft<Cursor<Vec<u8>>>) -> Vec<u8> {
    let mut bytes = Vec::new();
    draft.read_to_end(&mut bytes).unwrap();
    bytes
}

/// Returns the mail without its private fields, and their names.
fn strip(mail: impl AsRef<[u8]>) -> (String, Vec<String>) {
    let mut draft = draft(mail);
    let left_out = draft.warnings(&ben()).into_iter().find_map(|warning| match warning {
        Warning::LeftOut { fields } => Some(fields),
        _ => None,
    });
    (String::from_utf8_lossy(&read_all(&mut draft)).into_owned(), left_out.unwrap_or_default())
}

#[test]
fn private_fields_are_removed_in_every_file_format() {
    let private =
        "BCC : lawyer@example.com,\n\tpress@example.com\n wife@example.com\nX-Mozilla-Status: 0001\n";
    let public = "From: anna@example.org\nTo: ben@example.net\n";
    let rest = "x-identity-key: id1\nSubject: Notice\n\nBcc: is a word here.\n";
    let names = ["BCC", "X-Mozilla-Status", "x-identity-key"];
    let prefix = ["", "\u{feff}", "\n\n", "From - Thu Dec 24 10:00:00 2026\n", "1234      \n"];
    let line_ends = ["\n", "\r\n", "\r", "\r\r\n"];
    for (prefix, line_end) in prefix.iter().flat_map(|prefix| line_ends.map(|end| (prefix, end))) {
        let with_line_ends = |text: &str| text.replace('\n', line_end);
        let first = with_line_ends(&format!("{prefix}{private}{public}{rest}"));
        let middle = with_line_ends(&format!("{prefix}{public}{private}{rest}"));
        let expected = with_line_ends(&format!("{prefix}{CLEAN}"));
        for mail in [&first, &middle] {
            let (found, left_out) = strip(mail);
            assert_eq!(found, expected, "{mail:?}");
            assert_eq!(left_out, names, "{mail:?}");
        }
    }
}

#[test]
fn a_mail_in_utf16_is_rejected() {
    for text in [format!("\u{feff}{CLEAN}"), CLEAN.to_owned()] {
        for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let mail: Vec<u8> = text.encode_utf16().flat_map(to_bytes).collect();
            assert!(matches!(Draft::read(Cursor::new(mail)), Err(Error::Utf16)), "{text:?}");
        }
    }
}

#[test]
fn other_content_is_kept_byte_for_byte() {
    let mails: [&[u8]; 7] = [
        CLEAN.as_bytes(),
        b"Subject: gr\xfc\xdfe\r\nX-Raw:\0\r\n\r\n\0body\xff",
        b"Subject: without an end",
        b"Bccs: no field of mails\nR: 5\n\nSubject: late",
        b"x",
        &[0; 70_000],
        b"Content-Type: multipart/mixed; boundary=\"\r\n\r\n--\r\nBcc: x\r\n",
    ];
    for mail in mails {
        assert!(read_all(&mut draft(mail)) == mail, "{}", String::from_utf8_lossy(mail));
    }
}

#[test]
fn the_envelope_of_a_queued_mail_is_removed() {
    let queued =
        "S:anna@example.org\nR:<ben@example.net>,<lawyer@example.com>\nX-Claws-End-Special-Headers: 1\n";
    let (found, left_out) = strip(format!("{queued}{CLEAN}"));
    assert_eq!((found.as_str(), left_out.len()), (CLEAN, 1));
}

/// A mail with a text, and with another mail forwarded in it.
fn forward(media: &str, boundary: &str, mail: &str) -> String {
    format!(
        "Subject: Fwd\nContent-Type: multipart/{media};\n boundary=\"{boundary}\"\n\n--{boundary}\n\nSee below.\nBcc: a word\n\
         --{boundary}\nContent-Type: message/rfc822\nBcc: of a part\n\n{mail}\n--{boundary}--\n"
    )
}

#[test]
fn bcc_is_removed_from_forwarded_mails() {
    let with_bcc = CLEAN.replace("To:", "Bcc: lawyer@example.com\nTo:");
    let left_out = vec!["Bcc".to_owned()];
    for depth in 1..5 {
        let forwarded = |mail: &str| {
            (0..depth).fold(mail.to_owned(), |mail, level| forward("mixed", &format!("level {level}"), &mail))
        };
        assert_eq!(strip(forwarded(&with_bcc)), (forwarded(CLEAN), left_out.clone()));
    }
    let digest = "Subject: x\nContent-Type: multipart/digest; boundary=d\n\n--d\n\nBcc: x@example.org\nSubject: y\n\n--d--\n";
    assert_eq!(strip(digest).0, digest.replace("Bcc: x@example.org\n", ""));
    // Removing a field from a signed part would break its signature.
    let signed = forward("signed", "b", &with_bcc);
    let mut found = draft(&signed);
    assert_eq!(read_all(&mut found), signed.as_bytes());
    assert_eq!(found.warnings(&ben()), [Warning::Kept { fields: left_out }]);
}

#[test]
fn an_mbox_with_several_mails_gets_a_warning() {
    let mail = format!("From - Thu Dec 24 10:00:00 2026\nBcc: x@example.org\n{CLEAN}\n");
    let (found, left_out) = strip(mail.repeat(3));
    assert_eq!((found, left_out.len()), (mail.replace("Bcc: x@example.org\n", "").repeat(3), 1));
    assert!(draft(mail.repeat(3)).warnings(&ben()).contains(&Warning::Several { mails: 3 }));
    assert_eq!(draft(&mail).warnings(&ben()).len(), 1);
}

#[test]
fn a_file_that_is_not_a_mail_gets_a_warning() {
    for (file, kind) in [
        (&b"%PDF-1.7\n%%EOF\n"[..], FileKind::Pdf),
        (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\0\0", FileKind::Outlook),
        (b"PK\x03\x04", FileKind::Zip),
        (b"Dear Ben,\n\nthe lease ends.\n", FileKind::Other),
        (b"Note: this is a text\n\nof mine.\n", FileKind::Other),
    ] {
        assert_eq!(draft(file).warnings(&ben()), [Warning::NoMail(kind)]);
    }
    assert_eq!(draft(CLEAN).warnings(&ben()), []);
}

#[test]
fn a_mail_to_other_recipients_gets_a_warning() {
    let has_warning = |header: &str| !draft(format!("{header}\nSubject: x\n\n")).warnings(&ben()).is_empty();
    for to_ben in [
        "To: Ben <BEN@example.net>",
        "To: carol@example.com\nCc: \"Ben, the lawyer\" (at work)\n <ben@example.net>",
        "To: friends: carol@example.com, ben@example.net;",
        "To: carol@example.com\nResent-To: ben@example.net",
        "To: undisclosed-recipients:;",
        "To: ben@bücher.example",
        "From: carol@example.com",
    ] {
        assert!(!has_warning(to_ben), "{to_ben}");
    }
    assert!(has_warning("From: carol@example.com\nTo: dave@example.com"));
    assert!(has_warning("To: ben@example.net.example.com"));
    // A Bcc field that names Ben counts as addressing him.
    let with_bcc = draft("To: carol@example.com\nBcc: ben@example.net\n\n").warnings(&ben());
    assert_eq!(with_bcc, [Warning::LeftOut { fields: vec!["Bcc".to_owned()] }]);
}

#[test]
fn an_empty_mail_is_rejected() {
    for empty in [&b""[..], b"Bcc: x@example.org\n", b" \r\n\r\n", b"\xEF\xBB\xBF", b"\xFF\xFE\r\0\n\0"] {
        assert!(matches!(Draft::read(Cursor::new(empty)), Err(Error::Empty)), "{empty:?}");
    }
}

#[test]
fn a_draft_can_be_read_from_any_offset() {
    let mail = CLEAN.replace("To:", "Bcc: x@example.org\nTo:").replace("Subject:", "Fcc: Sent\nSubject:");
    // The draft starts at the reader's current position.
    let mut file = Cursor::new(format!("above{mail}").into_bytes());
    file.set_position(5);
    let mut draft = Draft::read(file).unwrap();
    for offset in 0..=CLEAN.len() {
        let expected = &CLEAN.as_bytes()[offset..];
        assert_eq!(draft.seek(SeekFrom::Start(offset as u64)).unwrap(), offset as u64);
        assert_eq!(draft.stream_position().unwrap(), offset as u64);
        assert_eq!(read_all(&mut draft), expected);
        draft.seek(SeekFrom::End(-(expected.len() as i64))).unwrap();
        assert_eq!(read_all(&mut draft), expected);
    }
    assert!(draft.seek(SeekFrom::Current(-1000)).is_err());
    assert_eq!(read_all(&mut draft.as_is().unwrap()), mail.as_bytes());
}
