//! Tests that a sealed part is extracted intact from the MIME message around it, and that invalid messages are
//! rejected.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use fairpost_proto::delivery_terms::Address;
use fairpost_proto::ids::{ExchangeId, Protocol, Timestamp};
use mail_parser::MessageParser;
use proptest::prelude::*;

use super::simulated_relay_edits::{
    FILE_NAMES, MtaRewrite, TransferEncoding, any_recoding, any_rewrite, encoded, recoded, rewritten,
};
use super::*;

fn cover_mail_with_id(message_id: &str, sealed: &[u8]) -> Result<Vec<u8>, Error> {
    let from = Address::parse("o'hara&sons@example.org").unwrap();
    let to = Address::parse("bob@example.net").unwrap();
    let cover = CoverMail {
        from: &from,
        to: &to,
        expires: Timestamp::from_seconds(1_795_478_399).unwrap(),
        exchange: ExchangeId::new([0xA5; 32]),
        protocol: Protocol::Cmp2,
        message_id,
        date: Timestamp::from_seconds(1_795_391_999).unwrap(),
    };
    let mut mail = Vec::new();
    pack(&cover, sealed, &mut mail).map(|()| mail)
}

fn cover_mail(sealed: &[u8]) -> Vec<u8> {
    cover_mail_with_id("one@example.org", sealed).unwrap()
}

fn extract(mail: &[u8]) -> Result<(SealedPart, Vec<u8>), Error> {
    let mut out = Vec::new();
    find(mail, &mut out).map(|found| (found, out))
}

fn sealed_part() -> Vec<u8> {
    [MAGIC, &(0..=255).collect::<Vec<u8>>(), b"\r\n--\r\n\n\r"].concat()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn any_bytes_come_back_from_the_mail_as_they_went_in(bytes in prop::collection::vec(any::<u8>(), 0..70_000)) {
        let (found, out) = extract(&cover_mail(&bytes)).unwrap();
        prop_assert_eq!(found.mark, DetectionMethod::MediaType);
        prop_assert!(out == bytes);
    }

    #[test]
    fn a_mangled_mail_gives_back_the_same_bytes(
        bytes in prop::collection::vec(any::<u8>(), 0..5000),
        recoding in any_recoding(),
        rewrites in prop::collection::vec(any_rewrite(), 0..8),
    ) {
        let sealed = [MAGIC, &bytes].concat();
        let mut mail = recoded(&cover_mail(&sealed), &sealed, recoding);
        for rewrite in rewrites {
            // A relay that turns CRLF into LF has no way to keep binary content.
            if !matches!((rewrite, recoding), (MtaRewrite::LineFeedsOnly, TransferEncoding::Binary)) {
                mail = rewritten(&mail, rewrite);
            }
        }
        let (_, out) = extract(&mail).unwrap();
        prop_assert!(out == sealed);
    }

    #[test]
    fn any_bytes_are_survived(bytes in prop::collection::vec(any::<u8>(), 0..3000)) {
        let _ = extract(&bytes);
    }

    #[test]
    fn any_damage_to_a_mail_is_survived(damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..40)) {
        let mut mail = rewritten(&cover_mail(&sealed_part()), MtaRewrite::Forward { base64: true });
        for (index, byte) in damage {
            let at = index.index(mail.len());
            mail[at] = byte;
        }
        let _ = extract(&mail);
    }
}

#[test]
fn another_parser_reads_the_mail_in_the_same_way() {
    let mail = cover_mail(&sealed_part());
    let parsed = MessageParser::new().parse(&mail).unwrap();
    assert_eq!(parsed.subject(), Some("Certified mail from o'hara&sons@example.org"));
    assert_eq!(parsed.from().and_then(|from| from.first()?.address()), Some("o'hara&sons@example.org"));
    assert_eq!(parsed.to().and_then(|to| to.first()?.address()), Some("bob@example.net"));
    assert_eq!(parsed.message_id(), Some("one@example.org"));
    assert_eq!(parsed.date().map(|date| date.to_timestamp()), Some(1_795_391_999));
    assert_eq!((parsed.text_body().len(), parsed.html_body().len(), parsed.attachments().len()), (1, 1, 1));
    let attachment = parsed.attachments().next().unwrap();
    assert_eq!(attachment.attachment_name(), Some("message.fairpost"));
    assert!(attachment.is_content_type("application", "vnd.fairpost.sealed+cose"));
    assert!(attachment.decoded() == sealed_part());
    let text = parsed.body_text(0).unwrap();
    for expected in [
        "Only you and its sender can read it",
        "23 November 2026, 23:59:59 UTC",
        "o'hara&sons@example.org",
        "CMP2",
        "fairpost open",
        &"a5".repeat(32),
    ] {
        assert!(text.contains(expected), "{expected} in {text}");
    }
    let html = parsed.body_html(0).unwrap();
    for expected in [
        "23 November 2026, 23:59:59 UTC",
        "<td>o&#39;hara&amp;sons@example.org</td>",
        "CMP2",
        "fairpost open",
    ] {
        assert!(html.contains(expected), "{expected} in {html}");
    }
}

#[test]
fn the_mail_is_ascii_in_short_lines_that_end_with_crlf() {
    let mail = cover_mail(&[0xFF; 10_000]);
    assert!(mail.is_ascii());
    assert!(mail.ends_with(b"\r\n"));
    for line in mail.split_inclusive(|byte| *byte == b'\n') {
        let line = line.strip_suffix(b"\r\n").expect("CRLF");
        assert!(line.len() <= 78 && !line.contains(&b'\r'), "{}", String::from_utf8_lossy(line));
    }
}

#[test]
fn a_message_id_cannot_add_a_header() {
    for bad in [
        "a\r\nBcc: x@y",
        "a@b\r\nBcc: x@y",
        "a@b\nX",
        "a@b>\r",
        "",
        "@",
        "a@",
        "a@b@c",
        "ä@b",
        "a b@c",
        "<a@b>",
        "a\0@b",
    ] {
        assert!(matches!(cover_mail_with_id(bad, b""), Err(Error::MessageId { .. })), "{bad:?}");
    }
    assert!(Address::parse("a@b\r\nBcc: x@y").is_err());
}

#[test]
fn the_bare_attachment_is_known_by_its_first_bytes() {
    let (found, out) = extract(&sealed_part()).unwrap();
    assert_eq!(
        (found.mark, found.media_type, found.size),
        (DetectionMethod::FirstBytes, None, sealed_part().len() as u64)
    );
    assert!(out == sealed_part());
}

#[test]
fn a_mail_that_is_nothing_but_the_attachment_is_read() {
    for type_and_name in [
        "Content-Type: application/vnd.fairpost.sealed+cose",
        "Content-Type: application/octet-stream; name=\"=?utf-8?Q?F=C3=BCr_Bob?=\"; NAME=\"für Bob.FairPost\"",
        "Content-Disposition: attachment; filename*=utf-8''f%C3%BCr%20Bob.fairpost",
        "Content-Type: application/vnd.fairpost.sealed+cose; name=\"renamed.eml\"",
        "X-Nothing: at all",
    ] {
        let (_, body) = encoded(&sealed_part(), TransferEncoding::Base64 { width: 60, blank_lines: true });
        let head = format!(
            "From: a@example.org\r\n{type_and_name}\r\ncontent-transfer-ENCODING : Base64 (rfc 2045)\r\n\r\n"
        );
        let (_, out) = extract(&[head.as_bytes(), &body].concat()).unwrap();
        assert!(out == sealed_part(), "{type_and_name}");
    }
}

#[test]
fn the_media_type_goes_before_the_extension_and_the_extension_before_the_first_bytes() {
    let parts = [
        "Content-Type: application/octet-stream\r\n\r\nFPSEAL1\nbytes",
        "Content-Type: application/octet-stream; name=\"x.fairpost\"\r\n\r\nFPSEAL1\nextension",
        "Content-Type: Application/Vnd.Fairpost.Sealed+COSE\r\n\r\nFPSEAL1\nmedia type",
    ];
    let marks = [
        (DetectionMethod::FirstBytes, "bytes"),
        (DetectionMethod::Extension, "extension"),
        (DetectionMethod::MediaType, "media type"),
    ];
    for (count, (mark, content)) in (1..).zip(marks) {
        let (found, out) = extract(&multipart(&parts[..count])).unwrap();
        assert_eq!(found.mark, mark);
        assert_eq!(String::from_utf8_lossy(&out), format!("FPSEAL1\n{content}"));
    }
}

fn multipart(parts: &[&str]) -> Vec<u8> {
    let parts: String = parts.iter().map(|part| format!("--b\r\n{part}\r\n")).collect();
    format!("Content-Type: multipart/mixed; boundary=b\r\n\r\n{parts}--b--\r\n").into_bytes()
}

#[test]
fn the_magic_decides_between_equal_candidates() {
    let named = "Content-Type: application/applefile; name=x.fairpost\r\n\r\nresource fork";
    let sealed = "Content-Type: application/octet-stream; name=x.fairpost\r\n\r\nFPSEAL1\nsealed";
    for parts in [[named, sealed], [sealed, named]] {
        let (found, out) = extract(&multipart(&parts)).unwrap();
        assert_eq!(
            (found.name.as_deref(), out.as_slice()),
            (Some("x.fairpost"), b"FPSEAL1\nsealed".as_slice())
        );
    }
}

#[test]
fn more_than_one_sealed_part_is_an_error_that_counts_them() {
    let part = "Content-Type: application/vnd.fairpost.sealed+cose\r\n\r\nFPSEAL1\nsealed";
    let [second, third] = ["2", "3"].map(|end| format!("{part}{end}"));
    let mut out = Vec::new();
    let error = find(multipart(&[part, &second, &third, &third]).as_slice(), &mut out).unwrap_err();
    assert!(matches!(error, Error::MoreThanOne { count: 3 }), "{error}");
    assert!(out.is_empty());
}

#[test]
fn all_mails_of_an_mbox_file_are_looked_at() {
    let mbox_entry = |mail: &[u8]| [rewritten(mail, MtaRewrite::MboxLine), b"\n".to_vec()].concat();
    let (sealed_mail, plain) =
        (mbox_entry(&cover_mail(&sealed_part())), mbox_entry(b"Subject: plain\n\ntext\n"));
    let other = mbox_entry(&cover_mail(&[sealed_part(), vec![0]].concat()));
    for mails in [[&sealed_mail, &other, &plain], [&sealed_mail, &plain, &other]] {
        let error = extract(&mails.map(Vec::as_slice).concat()).unwrap_err();
        assert!(matches!(error, Error::MoreThanOne { count: 2 }), "{error}");
    }
    assert!(extract(&[plain.as_slice(), &sealed_mail].concat()).unwrap().1 == sealed_part());
}

#[test]
fn a_sentence_that_begins_with_from_begins_no_mail() {
    let parts = ["\r\nDear Ben,\r\n\r\nFrom 12:30 on I am here.", "Content-Type: x/y\r\n\r\nFPSEAL1\nsealed"];
    let mail = rewritten(&multipart(&parts), MtaRewrite::MboxLine);
    assert!(extract(&mail).unwrap().1 == b"FPSEAL1\nsealed");
}

#[test]
fn without_a_sealed_part_the_error_lists_the_media_types() {
    let parts =
        ["Content-Type: text/html\r\n\r\nx", "Content-Type: application/ms-tnef; name=winmail.dat\r\n\r\nx"];
    let error = extract(&multipart(&parts)).unwrap_err().to_string();
    for expected in ["message.fairpost", "multipart/mixed, text/html, application/ms-tnef"] {
        assert!(error.contains(expected), "{expected} in {error}");
    }
    let error = extract(b"\x89PNG\r\n\r\nno mail").unwrap_err().to_string();
    assert!(error.contains("a text without a mail header"), "{error}");
    let error = extract(b"").unwrap_err().to_string();
    assert!(error.contains("only an empty file"), "{error}");
}

#[test]
fn the_name_of_a_sealed_part_is_decoded() {
    let part =
        "Content-Type: (a comment) x/y; name=\"=?iso-8859-1?q?F=FCr_Ben_(1).fairpost?=\"\r\n\r\nsealed";
    let (found, _) = extract(&multipart(&[part])).unwrap();
    assert_eq!(
        (found.media_type.as_deref(), found.name.as_deref()),
        (Some("x/y"), Some("Für Ben (1).fairpost"))
    );
}

#[test]
fn names_from_a_mail_have_no_control_characters() {
    let part =
        "Content-Type: application/vnd.fairpost.sealed+cose; name=\"\x1b[2J\x07x.fairpost\"\r\n\r\nFPSEAL1\n";
    let (found, _) = extract(&multipart(&[part])).unwrap();
    assert!(found.name.unwrap().chars().all(|letter| !letter.is_control()));
    let error = extract(&multipart(&["Content-Type: a/\x1b[2J\u{202E}\r\n\r\n"])).unwrap_err().to_string();
    assert!(!error.contains(['\x1b', '\u{202E}']), "{error:?}");
}

#[test]
fn eight_levels_of_forwarding_are_followed_and_the_ninth_is_an_error() {
    for base64 in [false, true] {
        let mut mail = cover_mail(&sealed_part());
        for level in 1..=MAX_FORWARDED {
            mail = rewritten(&mail, MtaRewrite::Forward { base64 });
            let (found, out) = extract(&mail).unwrap();
            assert_eq!(found.forwarded, level);
            assert!(out == sealed_part());
        }
        mail = rewritten(&mail, MtaRewrite::Forward { base64 });
        assert!(matches!(extract(&mail), Err(Error::ForwardedTooDeep { limit: MAX_FORWARDED })));
    }
}

#[test]
fn thirty_two_multiparts_within_each_other_are_followed_and_no_more() {
    let nested = |levels: usize| -> String {
        let open: String = (0..levels)
            .map(|level| format!("Content-Type: multipart/mixed; boundary=b{level}\n\n--b{level}\n"))
            .collect();
        open + "Content-Type: application/vnd.fairpost.sealed+cose\n\nFPSEAL1\nsealed"
    };
    // None of them is closed, as in a mail that was cut off.
    let (_, out) = extract(nested(MAX_NESTED).as_bytes()).unwrap();
    assert!(out == b"FPSEAL1\nsealed");
    let error = extract(nested(MAX_NESTED + 1).as_bytes()).unwrap_err();
    assert!(matches!(error, Error::NestedTooDeep { limit: MAX_NESTED }), "{error}");
}

#[test]
fn a_header_beyond_its_limits_is_an_error() {
    let long = format!("X: {}\r\n\r\nFPSEAL1\n", "x".repeat(MAX_HEADER));
    assert!(matches!(extract(long.as_bytes()), Err(Error::HeaderTooLong { limit: MAX_HEADER })));
    let field = format!("Content-Type: text/plain; {}\r\n\r\n", " x=y;\r\n".repeat(MAX_FIELD / 5));
    let error = extract(field.as_bytes()).unwrap_err();
    assert!(matches!(error, Error::FieldTooLong { field: "Content-Type", limit: MAX_FIELD }), "{error}");
    let within = format!("X: {}\r\n\r\nFPSEAL1\n", "x".repeat(MAX_HEADER - 100));
    assert!(extract(within.as_bytes()).is_ok());
}

/// A single-part mail with the sealed part's media type.
fn base64_mail(body: &str) -> Vec<u8> {
    format!("Content-Type: {MEDIA_TYPE}\nContent-Transfer-Encoding: base64\n\n{body}").into_bytes()
}

/// Sealed parts whose base64 ends with each of the three possible paddings.
fn parts_with_each_padding() -> [Vec<u8>; 3] {
    [sealed_part(), [sealed_part(), vec![0]].concat(), [sealed_part(), vec![0; 2]].concat()]
}

#[test]
fn a_footer_below_the_base64_is_left_out() {
    for footer in [
        "_______________\r\nlist mailing list",
        "-- \r\nSent from my phone",
        "\r\nScanned by a gateway, twice.",
        "This message was scanned by our gateway",
        "\r\nConfidential\r\nDo not forward",
    ] {
        for bytes in parts_with_each_padding() {
            let (_, body) = encoded(&bytes, TransferEncoding::Base64 { width: 76, blank_lines: false });
            let mail = base64_mail(&format!("{}{footer}\n", String::from_utf8(body).unwrap()));
            assert!(extract(&mail).unwrap().1 == bytes, "{footer}");
        }
    }
}

#[test]
fn a_banner_above_the_base64_is_passed_over() {
    for banner in ["This message was scanned by our gateway", "=======\r\nFrom outside!\r\n=======\r\n"] {
        for bytes in parts_with_each_padding() {
            let mail = base64_mail(&format!("{banner}\n{}\n", STANDARD.encode(&bytes)));
            assert!(extract(&mail).unwrap().1 == bytes, "{banner}");
        }
    }
}

#[test]
fn base64_is_read_wherever_a_relay_has_cut_its_lines() {
    let text = STANDARD.encode([sealed_part(), vec![0; 20_000]].concat());
    // Lines of 76, 76, 2000 and 10,000 characters after a relay has split them; and a short line before longer ones.
    for widths in [&[72, 4][..], &[30, 30, 16], &[998, 997, 5], &[9_990, 10], &[20, 76, 76]] {
        for end in ["\n", "\r\n", "\r\r\n", " \r\n", "\r\n "] {
            let (mut rest, mut body) = (text.as_str(), String::new());
            for width in widths.iter().cycle() {
                let (line, after) = rest.split_at((*width).min(rest.len()));
                body.extend([line, end]);
                rest = after;
                if rest.is_empty() {
                    break;
                }
            }
            let bytes = extract(&base64_mail(&body)).unwrap().1;
            assert!(bytes == STANDARD.decode(&text).unwrap(), "{widths:?} {end:?}");
        }
    }
}

#[test]
fn base64_is_read_where_a_relay_encodes_so_many_bytes_at_a_time() {
    for size in 2990..3070 {
        let mut bytes = sealed_part();
        bytes.resize(size, 0);
        let lines = |chunk| encoded(chunk, TransferEncoding::Base64 { width: 76, blank_lines: false }).1;
        let body: Vec<u8> = bytes.chunks(3000).flat_map(lines).collect();
        assert!(extract(&base64_mail(&String::from_utf8(body).unwrap())).unwrap().1 == bytes, "{size}");
    }
}

#[test]
fn base64_is_read_where_line_ends_have_become_blanks() {
    // The line's last chunk starts at every possible offset.
    for size in 6000..6200 {
        let mut bytes = sealed_part();
        bytes.resize(size, 0);
        let (_, body) = encoded(&bytes, TransferEncoding::Base64 { width: 76, blank_lines: false });
        let body = String::from_utf8(body).unwrap().replace("\r\n", " ");
        assert!(extract(&base64_mail(&body)).unwrap().1 == bytes, "{size}");
    }
}

#[test]
fn binary_content_keeps_its_line_ends_wherever_pieces_of_lines_are_cut() {
    for length in (0..20).chain(8170..8210).chain(16_370..16_390) {
        for end in ["", "\n", "\r", "\r\n", "\n\r", "\r\r", "\r\n\r\n"] {
            let content = format!("FPSEAL1\n{}{end}", "x".repeat(length));
            let mail = multipart(&[&format!("Content-Type: x/y\r\n\r\n{content}"), "\r\nnext"]);
            assert!(extract(&mail).unwrap().1 == content.as_bytes(), "{length} {end:?}");
        }
    }
}

#[test]
fn quoted_printable_is_decoded_wherever_pieces_of_lines_are_cut() {
    for length in 8170..8200 {
        let body = format!("=46PSEAL1=0a{}=3D=3d=\r\n=C3=BC  \r\n=ZZ", "x".repeat(length));
        let mail = multipart(&[&format!("Content-Transfer-Encoding: quoted-printable\r\n\r\n{body}")]);
        let content = format!("FPSEAL1\n{}==ü\r\n=ZZ", "x".repeat(length));
        assert!(extract(&mail).unwrap().1 == content.as_bytes(), "{length}");
    }
}

#[test]
fn the_parts_of_a_digest_are_mails() {
    let mail =
        b"Content-Type: multipart/digest; boundary=d\n\n--d\n\nContent-Type: x/y\n\nFPSEAL1\nsealed\n--d--\n";
    let (found, out) = extract(mail).unwrap();
    assert_eq!((found.forwarded, out.as_slice()), (1, b"FPSEAL1\nsealed".as_slice()));
}

#[test]
fn a_byte_order_mark_and_empty_lines_before_a_mail_are_passed_over() {
    let mail = [b"\xEF\xBB\xBF\r\n\n".as_slice(), &cover_mail(&sealed_part())].concat();
    assert!(extract(&mail).unwrap().1 == sealed_part());
}

#[test]
fn a_mail_that_a_library_forwards_is_found() {
    let mut mail = Vec::new();
    mail_builder::MessageBuilder::new()
        .from("a@example.org")
        .to("b@example.org")
        .subject("Fwd: Certified mail")
        .text_body("see attached")
        .attachment("message/rfc822", "forwarded.eml", cover_mail(&sealed_part()))
        .write_to(&mut mail)
        .unwrap();
    let (found, out) = extract(&mail).unwrap();
    assert_eq!((found.forwarded, found.mark), (1, DetectionMethod::MediaType));
    assert!(out == sealed_part());
}

#[test]
fn a_mail_forwarded_as_a_file_is_found_however_its_name_is_written() {
    for name in FILE_NAMES {
        let (found, out) =
            extract(&rewritten(&cover_mail(&sealed_part()), MtaRewrite::ForwardAsFile { name })).unwrap();
        assert!(found.forwarded == 1 && out == sealed_part(), "{name}");
    }
}

#[test]
fn a_line_that_only_begins_like_a_boundary_is_content() {
    let content = "FPSEAL1\n--bc\n--b--c\n --b\n--B\n-b";
    let mail = multipart(&[&format!("Content-Type: x/y\r\n\r\n{content}")]);
    assert_eq!(String::from_utf8(extract(&mail).unwrap().1).unwrap(), content);
}

#[test]
fn the_first_of_two_equally_named_fields_wins() {
    let head = format!("Content-Type: {MEDIA_TYPE}\nContent-Type: text/plain; name=x.eml\n\n");
    assert_eq!(extract(format!("{head}sealed").as_bytes()).unwrap().1, b"sealed");
}
