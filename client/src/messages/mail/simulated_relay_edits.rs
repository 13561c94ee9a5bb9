//! What relays, lists and people do to a mail on its way, for tests.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;

use super::MEDIA_TYPE;

/// What a relay does to the transfer encoding of the sealed part.
#[derive(Clone, Copy, Debug)]
pub(super) enum TransferEncoding {
    Base64 { width: usize, blank_lines: bool },
    Quoted,
    Binary,
}

pub(super) fn encoded(sealed: &[u8], encoding: TransferEncoding) -> (&'static str, Vec<u8>) {
    match encoding {
        TransferEncoding::Base64 { width, blank_lines } => {
            let text = STANDARD.encode(sealed);
            let end = if blank_lines { " \t\r\n\r\n" } else { "\r\n" };
            let lines = text.as_bytes().chunks(width).map(|line| [line, end.as_bytes()].concat());
            ("base64", lines.flatten().collect())
        }
        TransferEncoding::Quoted => {
            let mut text = Vec::new();
            for line in sealed.chunks(20) {
                for byte in line {
                    match byte {
                        b'!'..=b'~' if *byte != b'=' => text.push(*byte),
                        other => text.extend_from_slice(format!("={other:02X}").as_bytes()),
                    }
                }
                text.extend_from_slice(b"=\r\n");
            }
            ("Quoted-Printable", text)
        }
        TransferEncoding::Binary => ("binary", [sealed, b"\r\n"].concat()),
    }
}

/// The packed mail with its sealed part in another encoding.
pub(super) fn recoded(mail: &[u8], sealed: &[u8], encoding: TransferEncoding) -> Vec<u8> {
    let (name, body) = encoded(sealed, encoding);
    let marker = b"Content-Disposition: attachment; filename=\"message.fairpost\"\r\n\r\n";
    let offset = mail.windows(marker.len()).position(|window| window == marker).unwrap() + marker.len();
    let end = mail.len() - mail.rsplitn(2, |byte| *byte == b'=').next().unwrap().len() - 3;
    assert!(mail[end..].starts_with(b"--=_fairpost_"));
    let mail = [&mail[..offset], &body, &mail[end..]].concat();
    replaced(
        &mail,
        "Content-Transfer-Encoding: base64",
        format!("Content-Transfer-Encoding: {name}").as_bytes(),
    )
}

#[derive(Clone, Copy, Debug)]
pub(super) enum MtaRewrite {
    RefoldHeaders,
    RewriteMessageId,
    ManyHeaders,
    MixedCase,
    LineFeedsOnly,
    FooterPart,
    FooterText,
    NewBoundary,
    MboxLine,
    Forward { base64: bool },
    ForwardAsFile { name: &'static str },
    LoseMediaType,
    Rename,
}

/// How programs write the name of a file that holds a mail.
pub(super) const FILE_NAMES: [&str; 5] = [
    "filename*0*=utf-8''a%20;\r\n filename*1=\"mail.eml\"",
    "filename*=utf-8''K%C3%BCndigung%2Eeml",
    "filename=\"=?utf-8?B?S8O8bmRpZ3VuZy5lbWw=?=\"",
    "filename=\"=?iso-8859-1?q?K=FCndigung_per_?=\r\n =?iso-8859-1?q?Post=2Eeml?=\"",
    "filename=\"=?utf-8?B?RndkOiBLw7xuZGlndW5nLmU=?= =?utf-8?Q?ml?=\"",
];

pub(super) fn rewritten(mail: &[u8], rewrite: MtaRewrite) -> Vec<u8> {
    let map_lines = |change: &dyn Fn(&[u8]) -> Vec<u8>| -> Vec<u8> {
        mail.split_inclusive(|byte| *byte == b'\n').flat_map(change).collect()
    };
    let has_prefix = |line: &[u8], prefix: &str| {
        line.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
    };
    let replace_all = |from: &str, to: &str| -> Vec<u8> {
        let mut rest = mail;
        let mut out = Vec::new();
        while let Some(offset) = rest.windows(from.len()).position(|window| window == from.as_bytes()) {
            out.extend_from_slice(&rest[..offset]);
            out.extend_from_slice(to.as_bytes());
            rest = &rest[offset + from.len()..];
        }
        [&out, rest].concat()
    };
    let forwarded = |headers: &str, body: &[u8]| {
        let start = format!(
            "From: x@example.org\r\nSubject: Fwd\r\nContent-Type: multipart/mixed; boundary=fwd{0}\r\n\r\n--fwd{0}\r\n\r\n\
             See below\r\n--fwd{0}\r\n{headers}\r\n",
            mail.len()
        );
        [start.as_bytes(), body, format!("\r\n--fwd{}--\r\n", mail.len()).as_bytes()].concat()
    };
    match rewrite {
        MtaRewrite::RefoldHeaders => map_lines(&|line| {
            if !has_prefix(line, "Content-Type:") {
                return line.to_vec();
            }
            String::from_utf8_lossy(line).replace(": ", ":\r\n\t (a \\) comment (nested))\r\n ").into_bytes()
        }),
        MtaRewrite::RewriteMessageId => map_lines(&|line| match has_prefix(line, "Message-ID:") {
            true => b"Message-ID: <another@relay.example>\r\n".to_vec(),
            false => line.to_vec(),
        }),
        MtaRewrite::ManyHeaders => {
            let headers: String =
                (0..10_000).map(|n| format!("X-Hop-{n}: {}\r\n\tfolded\r\n", n * n)).collect();
            [headers.as_bytes(), mail].concat()
        }
        MtaRewrite::MixedCase => {
            map_lines(&|line| match has_prefix(line, "Content-") && !line.contains(&b'=') {
                true => line.to_ascii_uppercase(),
                false => line.to_vec(),
            })
        }
        MtaRewrite::LineFeedsOnly => replace_all("\r\n", "\n"),
        MtaRewrite::FooterPart => {
            let tail = b"\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: 8bit\r\n\r\nScanned \xC3\xBC\r\n";
            let Some(offset) = mail.windows(3).rposition(|window| window == b"\n--") else {
                return mail.to_vec();
            };
            let last = mail[offset + 1..].trim_ascii_end();
            let boundary = last.strip_suffix(b"--").unwrap_or(last);
            [&mail[..=offset], boundary, tail, last, b"\r\n"].concat()
        }
        MtaRewrite::FooterText => [mail, b"\r\n-- \r\nThis list is run by nobody.\r\n"].concat(),
        MtaRewrite::NewBoundary => replace_all("=_fairpost_", "----=_Part 7?/'_"),
        MtaRewrite::MboxLine => [b"From sender@example.org Mon Nov 23 12:00:00 2026\n", mail].concat(),
        MtaRewrite::Forward { base64: false } => forwarded("Content-Type: message/rfc822\r\n", mail),
        MtaRewrite::Forward { base64: true } => {
            let (_, body) = encoded(mail, TransferEncoding::Base64 { width: 76, blank_lines: false });
            forwarded("Content-Type: message/rfc822\r\nContent-Transfer-Encoding: base64\r\n", &body)
        }
        MtaRewrite::ForwardAsFile { name } => {
            let (_, body) = encoded(mail, TransferEncoding::Base64 { width: 72, blank_lines: false });
            let headers = format!(
                "Content-Type: application/octet-stream\r\nContent-Transfer-Encoding: base64\r\n\
                 Content-Disposition: attachment;\r\n {name}\r\n"
            );
            forwarded(&headers, &body)
        }
        MtaRewrite::LoseMediaType => replace_all(MEDIA_TYPE, "application/octet-stream"),
        MtaRewrite::Rename => replace_all("message.fairpost\"", "attachment-1.bin\""),
    }
}

pub(super) fn any_rewrite() -> impl Strategy<Value = MtaRewrite> {
    prop_oneof![
        Just(MtaRewrite::RefoldHeaders),
        Just(MtaRewrite::RewriteMessageId),
        Just(MtaRewrite::ManyHeaders),
        Just(MtaRewrite::MixedCase),
        Just(MtaRewrite::LineFeedsOnly),
        Just(MtaRewrite::FooterPart),
        Just(MtaRewrite::FooterText),
        Just(MtaRewrite::NewBoundary),
        Just(MtaRewrite::MboxLine),
        any::<bool>().prop_map(|base64| MtaRewrite::Forward { base64 }),
        prop::sample::select(FILE_NAMES.to_vec()).prop_map(|name| MtaRewrite::ForwardAsFile { name }),
        Just(MtaRewrite::LoseMediaType),
        Just(MtaRewrite::Rename),
    ]
}

pub(super) fn any_recoding() -> impl Strategy<Value = TransferEncoding> {
    prop_oneof![
        4 => (1usize..2000, any::<bool>())
            .prop_map(|(width, blank_lines)| TransferEncoding::Base64 { width, blank_lines }),
        2 => Just(TransferEncoding::Quoted),
        1 => Just(TransferEncoding::Binary),
    ]
}

fn replaced(mail: &[u8], from: &str, to: &[u8]) -> Vec<u8> {
    let offset = mail
        .windows(from.len())
        .position(|window| window == from.as_bytes())
        .unwrap_or_else(|| panic!("no {from}"));
    [&mail[..offset], to, &mail[offset + from.len()..]].concat()
}
