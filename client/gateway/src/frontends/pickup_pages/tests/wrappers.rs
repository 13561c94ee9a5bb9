//! Tests that wrapped content (S/MIME, TNEF, uuencode, forwarded mails) is either unpacked or reported as unopened.

use super::PickupGateway;
use super::opened_mail::{GIF, PDF, base64_part, multipart, page_text, part, sample_mail};
use crate::testing::mime::{cms, length_prefixed, tnef};

const TNEF: &str = "application/ms-tnef; name=winmail.dat";
const SMIME: &str = "application/pkcs7-mime; name=smime.p7m";

/// A list of MAPI properties of variable length, by their tags, after a named one of fixed length.
fn properties(properties: &[(u32, &[u8])]) -> Vec<u8> {
    let mut list = u32::try_from(properties.len() + 1).unwrap().to_le_bytes().to_vec();
    list.extend(
        [&b"\x03\0\x01\x80"[..], &[7; 16], b"\x01\0\0\0", &length_prefixed(b"n\0"), &[0; 6]].concat(),
    );
    for (tag, value) in properties {
        list.extend([&tag.to_le_bytes()[..], b"\x01\0\0\0", &length_prefixed(value)].concat());
        list.resize(list.len().next_multiple_of(4), 0);
    }
    list
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().chain([0]).flat_map(u16::to_le_bytes).collect()
}

#[tokio::test]
async fn wrapped_inputs_are_opened() {
    let pickup = PickupGateway::new().await;
    for (mail, text, names) in [
        ("smime-opaque", "SIGNED TEXT: the lease ends.", &["notice.pdf", "smime.p7m"][..]),
        ("tnef", "The notice is attached.", &["notice.pdf", "winmail.dat"]),
        ("uuencode", "Invoice below.", &["invoice.pdf"]),
        ("x-uuencode", "Invoice.", &["invoice.pdf"]),
    ] {
        let opened = pickup.view(sample_mail(mail)).await;
        assert_eq!(opened.text().matches(text).count(), 1, "{mail}");
        assert_eq!((opened.names(), opened.file(names[0])), (names.to_vec(), PDF));
        assert!(opened.omissions().is_empty() && !opened.text().contains("begin 644"), "{mail}");
    }
}

#[tokio::test]
async fn text_that_only_resembles_uuencode_stays() {
    let text = "begin 100 days from now\nand pay by the\nend\nbegin 644 a.txt\n#86)C\n`\nend\nBye";
    let opened = PickupGateway::new().await.view(part("text/plain", text)).await;
    opened.assert_text(&["begin 100 days from now\nand pay by the\nend\nBye"]);
    assert_eq!(opened.files, [("a.txt".to_owned(), b"abc".to_vec())]);
}

#[tokio::test]
async fn tnef_has_html_pictures_and_long_names() {
    let container = tnef(&[
        (0x6_9003, properties(&[(0x1013_0102, b"<s>800</s> 900 \x80<img src=cid:logo>")])),
        (0x6_9002, vec![0; 14]),
        (0x1_8010, b"KNDIGU~1.PDF\0".to_vec()),
        (0x6_800f, PDF.to_vec()),
        (0x6_9005, properties(&[(0x3707_001f, &utf16("Kündigung März.pdf"))])),
        (0x6_9002, vec![0; 14]),
        (0x6_9005, properties(&[(0x3712_001e, b"logo\0"), (0x3701_0102, GIF)])),
    ]);
    let opened = PickupGateway::new().await.view(base64_part(TNEF, &container)).await;
    opened.assert_text(&["<s><x-t x-figure>800</x-t></s>", "900 €", "<img src=\"data:image/gif"]);
    assert_eq!(opened.file("Kündigung März.pdf"), PDF);
    assert!(opened.omissions().is_empty());
}

#[tokio::test]
async fn an_rtf_body_is_shown_and_listed() {
    let rtf = br"{\rtf1\ansi The rent is {\strike 800} 900.}";
    let stored = length_prefixed(&[&length_prefixed(rtf)[..4], b"MELA\0\0\0\0", rtf].concat());
    let container = tnef(&[(0x6_9003, properties(&[(0x1009_0102, &stored)]))]);
    let opened = PickupGateway::new().await.view(base64_part(TNEF, &container)).await;
    opened.assert_text(&["The rent is ", "<s><x-t x-figure>800</x-t></s>", " 900."]);
    assert_eq!((opened.omissions(), opened.file("Other version.rtf")), (vec![page_text("styles")], &rtf[..]));
}

#[tokio::test]
async fn streamed_smime_and_signed_files_are_opened() {
    let pickup = PickupGateway::new().await;
    let inner = multipart(
        "mixed",
        &[part("text/html", "<b>signed</b>"), base64_part("application/pdf; name=a.pdf", PDF)],
    );
    let opened = pickup.view(base64_part(SMIME, &cms(2, inner.as_bytes()))).await;
    opened.assert_text(&["<b><x-t>signed</x-t></b>"]);
    assert_eq!(opened.file("a.pdf"), PDF);
    let opened = pickup.view(base64_part("application/octet-stream; name=lease.pdf.p7m", &cms(2, PDF))).await;
    assert_eq!((opened.names(), opened.file("lease.pdf")), (vec!["lease.pdf.p7m", "lease.pdf"], PDF));
}

#[tokio::test]
async fn encrypted_content_is_reported() {
    let pickup = PickupGateway::new().await;
    let armor = "-----BEGIN PGP MESSAGE-----\r\n\r\nhQEM\r\n-----END PGP MESSAGE-----";
    let pgp = [part("application/pgp-encrypted", "Version: 1"), part("application/octet-stream", armor)];
    for (mail, files) in [
        (include_str!("../../lmtp/tests/inputs/content-elsewhere-protected.eml").to_owned(), 1),
        (base64_part(SMIME, &cms(3, b"x")), 1),
        (multipart("encrypted", &pgp), 2),
        (part("text/plain", armor), 0),
    ] {
        let opened = pickup.view(mail).await;
        assert_eq!((opened.omissions(), opened.files.len()), (vec![page_text("encrypted")], files));
        assert!(!opened.page.contains(page_text("empty")));
    }
}

#[tokio::test]
async fn unopened_wrappers_are_reported_and_listed() {
    let pickup = PickupGateway::new().await;
    let container = tnef(&[(0x6_9002, vec![0; 14]), (0x6_800f, PDF.to_vec())]);
    let endless = tnef(&[(0x6_9003, b"\xff\xff\xff\xff\x03\x10\x01\0\xff\xff\xff\xff".to_vec())]);
    let meeting = tnef(&[(0x7_8008, b"IPM.Microsoft Schedule.MtgReq\0".to_vec())]);
    let signed = cms(2, b"\r\nThe lease ends.");
    for (content_type, content) in [
        (TNEF, &container[..container.len() - 5]),
        (TNEF, &endless),
        (TNEF, &meeting),
        (TNEF, b"other"),
        (SMIME, &signed[..signed.len() - 20]),
        (SMIME, b"\x30\x84\xff\xff\xff\xff\x06\x84\xff\xff\xff\xff"),
    ] {
        let opened = pickup.view(base64_part(content_type, content)).await;
        assert_eq!((opened.omissions(), opened.files[0].1.as_slice()), (vec![page_text("wrapper")], content));
    }
}

#[tokio::test]
async fn forwarded_messages_are_shown_and_listed() {
    let inner = multipart(
        "mixed",
        &[part("text/plain", "inner text"), base64_part("application/pdf; name=a.pdf", PDF)],
    );
    let inner = format!("From: carla@example.org\r\nSubject: Rent 1/2\r\n{inner}");
    let parts = [
        part("text/plain", "See below."),
        base64_part("message/rfc822", inner.as_bytes()),
        part("message/rfc822\r\nContent-Disposition: attachment", "\r\nnot shown"),
    ];
    let opened = PickupGateway::new().await.view(multipart("mixed", &parts)).await;
    opened.assert_text(&[
        "See below.",
        page_text("forwarded"),
        "Rent 1/2",
        "carla@example.org",
        "inner text",
    ]);
    assert_eq!(opened.names(), ["Rent 1_2.eml", "a.pdf", "Forwarded mail.eml"]);
    assert!(opened.file("Rent 1_2.eml") == inner.as_bytes() && !opened.text().contains("not shown"));
}
