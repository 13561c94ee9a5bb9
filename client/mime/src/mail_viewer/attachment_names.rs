//! Sanitizes the names and media types of attachments for browsers and file systems.

const MAX_NAME_CHARS: usize = 120;
/// Parts of media types that a browser may render as a page or execute.
const ACTIVE_CONTENT_MARKERS: [&str; 4] = ["html", "svg", "script", "flash"];
/// The usual extensions of types for which `mime_guess` knows several or none.
const EXTENSIONS: [(&str, &str); 30] = [
    ("application/ics", "ics"),
    ("application/ms-tnef", "dat"),
    ("application/msword", "doc"),
    ("application/pgp-encrypted", "txt"),
    ("application/pgp-keys", "asc"),
    ("application/pgp-signature", "asc"),
    ("application/pkcs7-mime", "p7m"),
    ("application/postscript", "ps"),
    ("application/vnd.ms-excel", "xls"),
    ("application/vnd.ms-powerpoint", "ppt"),
    ("application/x-pkcs7-mime", "p7m"),
    ("application/x-pkcs7-signature", "p7s"),
    ("application/xml", "xml"),
    ("application/zip", "zip"),
    ("audio/mpeg", "mp3"),
    ("audio/ogg", "ogg"),
    ("image/jpeg", "jpg"),
    ("message/delivery-status", "txt"),
    ("message/disposition-notification", "txt"),
    ("message/global", "eml"),
    ("message/rfc822", "eml"),
    ("text/calendar", "ics"),
    ("text/html", "html"),
    ("text/markdown", "md"),
    ("text/plain", "txt"),
    ("text/rtf", "rtf"),
    ("text/vcard", "vcf"),
    ("text/xml", "xml"),
    ("video/mp4", "mp4"),
    ("video/quicktime", "mov"),
];
pub(super) const UNKNOWN_TYPE: &str = "application/octet-stream";

/// The extension for a file of this type that has no name. `head` is the start of its content.
pub(super) fn extension(media_type: &str, head: &[u8]) -> &'static str {
    let extension_of = |media_type: &str| {
        let usual_extension = EXTENSIONS
            .iter()
            .find(|(listed_type, _)| *listed_type == media_type)
            .map(|(_, extension)| *extension);
        usual_extension.or_else(|| mime_guess::get_mime_extensions_str(media_type)?.first().copied())
    };
    let declared = Some(media_type).filter(|declared| *declared != UNKNOWN_TYPE && !declared.contains('*'));
    let fallback = if media_type.starts_with("text/") { "txt" } else { "bin" };
    declared
        .and_then(extension_of)
        .or_else(|| sniff_media_type(head).and_then(extension_of))
        .unwrap_or(fallback)
}

/// Detects the media type from a file's first bytes. It recognizes only picture types that can't contain a script.
pub(super) fn sniff_media_type(head: &[u8]) -> Option<&'static str> {
    Some(match head {
        [0x89, b'P', b'N', b'G', ..] => "image/png",
        [0xff, 0xd8, 0xff, ..] => "image/jpeg",
        [b'G', b'I', b'F', b'8', ..] => "image/gif",
        [b'R', b'I', b'F', b'F', _, _, _, _, b'W', b'E', b'B', b'P', ..] => "image/webp",
        [_, _, _, _, b'f', b't', b'y', b'p', b'a', b'v', b'i', b'f', ..] => "image/avif",
        [b'B', b'M', _, _, _, _, 0, 0, 0, 0, ..] => "image/bmp",
        [b'%', b'P', b'D', b'F', ..] => "application/pdf",
        [b'P', b'K', 3, 4, ..] => "application/zip",
        _ => return None,
    })
}

/// Sanitizes a file name: no path components, no disguised extension, no control characters. `None` if nothing is left.
pub fn safe(name: &str) -> Option<String> {
    // Some clients send the whole Windows path. Any other slash is part of the name, as in "Invoice 12/2026".
    let is_path = name.get(1..3) == Some(":\\");
    let name = if is_path { name.rsplit('\\').next().unwrap_or_default() } else { name };
    let name: String = name.chars().filter(|letter| !is_invisible_or_bidi(*letter)).collect();
    let name = name
        .trim_start_matches(['.', '/', '\\', ' '])
        .replace(['/', '\\', '<', '>', ':', '"', '|', '?', '*'], "_");
    let name = name.trim().trim_start_matches('.').trim_end_matches(['.', ' ']);
    let length = name.chars().count();
    let name = if length > MAX_NAME_CHARS {
        // Keep the extension, which decides which program opens the file.
        let extension =
            name.rsplit_once('.').map(|(_, extension)| extension).filter(|extension| extension.len() <= 10);
        let stem: String = name.chars().take(MAX_NAME_CHARS - 11).collect();
        extension.map_or_else(|| stem.clone(), |extension| format!("{stem}.{extension}"))
    } else {
        name.to_owned()
    };
    Some(name).filter(|name| !name.is_empty())
}

/// Characters that show nothing, or turn the order of others round: `exe.txt` can be `txt.exe`.
fn is_invisible_or_bidi(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

/// The media type to serve a file with: the declared one, unless it is malformed or a browser could execute it.
pub(crate) fn media_type(declared: &str) -> &str {
    let is_token = |part: &str| {
        !part.is_empty()
            && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&byte))
    };
    let is_well_formed = declared.len() <= 127
        && declared.split_once('/').is_some_and(|(kind, sub)| is_token(kind) && is_token(sub));
    let is_active =
        declared.ends_with("xml") || ACTIVE_CONTENT_MARKERS.iter().any(|active| declared.contains(active));
    if is_well_formed && !is_active { declared } else { UNKNOWN_TYPE }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_escape_their_directory() {
        let cases = [
            ("../../etc/passwd", Some("etc_passwd")),
            ("Rechnung 12/2026.pdf", Some("Rechnung 12_2026.pdf")),
            ("C:\\Users\\Anna\\Bill.pdf", Some("Bill.pdf")),
            (".bashrc", Some("bashrc")),
            ("in\u{202e}fdp.exe", Some("infdp.exe")),
            ("a\r\nSet-Cookie: b", Some("aSet-Cookie_ b")),
            ("Rechnung Müller.pdf", Some("Rechnung Müller.pdf")),
            ("..", None),
            (" ", None),
        ];
        for (name, expected) in cases {
            assert_eq!(safe(name).as_deref(), expected, "{name:?}");
        }
        let long = safe(&("ü".repeat(500) + ".pdf")).unwrap();
        assert!(long.ends_with("ü.pdf") && long.chars().count() <= MAX_NAME_CHARS, "{long}");
    }

    #[test]
    fn active_content_is_served_as_octet_stream() {
        for active in [
            "text/html",
            "image/svg+xml",
            "application/xhtml+xml",
            "text/xml",
            "text/javascript",
            "x",
            "a/b\r\nc: d",
            "",
        ] {
            assert_eq!(media_type(active), "application/octet-stream", "{active:?}");
        }
        let office = "application/vnd.openxmlformats-officedocument.wordprocessingml.document";
        for passive in ["application/pdf", office] {
            assert_eq!(media_type(passive), passive);
        }
    }
}
