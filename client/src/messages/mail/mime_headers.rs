//! Finds the header fields that describe a MIME part (RFC 2045 §5, RFC 2183), also in a header that was damaged.

use fairpost_common::text::excerpt;
use fairpost_mime::mime::{Parameters, without_comments};

use super::body::{Encoding, begins_inline_base64};
use super::line_reader::{Lines, MAX_BOUNDARY, MimePartTerminator};
use super::{EXTENSION, Error, MAX_FIELD, MAX_HEADER, MEDIA_TYPE};

/// What a part's header says about it.
#[derive(Debug)]
pub(super) struct Part {
    /// In lower case, and safe to display: without control characters, and truncated.
    pub(super) media_type: String,
    /// The file name for display: without control characters, and truncated.
    pub(super) name: Option<String>,
    /// A file name ends in [`EXTENSION`].
    pub(super) has_sealed_extension: bool,
    pub(super) kind: MimePartKind,
    pub(super) encoding: Encoding,
    /// Whether the part had any header field.
    pub(super) has_header: bool,
}

impl Part {
    /// A plain text part, for content without a usable header.
    fn of_text(has_header: bool) -> Self {
        Self {
            media_type: "text/plain".to_owned(),
            name: None,
            has_sealed_extension: false,
            kind: MimePartKind::Leaf,
            encoding: Encoding::Identity,
            has_header,
        }
    }
}

/// What may be inside a part.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum MimePartKind {
    /// Parts, with this boundary between them.
    Multipart { boundary: Vec<u8> },
    /// A mail.
    Message,
    /// Content.
    Leaf,
}

const MIME_FIELDS: [&str; 3] = ["Content-Type", "Content-Disposition", "Content-Transfer-Encoding"];

/// Reads a header. `default_type` is the media type of a part that declares none. A terminator is returned if the
/// header ran into one, so that the part has no content.
pub(super) fn read(
    lines: &mut Lines<'_>,
    default_type: &str,
) -> Result<(Part, Option<MimePartTerminator>), Error> {
    let mut values: [Vec<u8>; 3] = Default::default();
    let mut current_field: Option<usize> = None;
    let mut length = 0;
    let mut has_header = false;
    let terminator = loop {
        let terminator = lines.next()?;
        if terminator.is_some() {
            break terminator;
        }
        let (text, line_end) = lines.chunk();
        length += text.len() + line_end.len();
        if length > MAX_HEADER {
            return Err(Error::HeaderTooLong { limit: MAX_HEADER });
        }
        let mut text = text;
        if lines.starts_line() {
            // An empty line ends the header. It still has a CR if the line ending is CR CR LF.
            if text.iter().all(|byte| *byte == b'\r') {
                break None;
            }
            // Base64 within a header means that empty lines were lost. The fields so far may then belong to several
            // parts, so they are discarded.
            if begins_inline_base64(text) {
                lines.push_back();
                return Ok((Part::of_text(has_header), None));
            }
            // A folded line may have lost its indent. A colon after `=` is in a parameter's value, and ends no field
            // name.
            let colon = text.iter().position(|byte| b":=".contains(byte)).unwrap_or(0);
            let colon = if text.get(colon) == Some(&b':') { colon } else { 0 };
            let value = current_field.and_then(|index| values.get(index));
            let has_lost_indent =
                colon == 0 && value.is_some_and(|value| value.trim_ascii_end().ends_with(b";"));
            if !text.starts_with(b" ") && !text.starts_with(b"\t") && !has_lost_indent {
                let (name, value) = text.split_at(colon);
                has_header |= colon > 0;
                let name = name.trim_ascii();
                // If a field is repeated, the first occurrence wins.
                current_field = MIME_FIELDS.iter().zip(&values).position(|(field_name, value)| {
                    value.is_empty() && name.eq_ignore_ascii_case(field_name.as_bytes())
                });
                text = value;
            }
        }
        let slot = current_field.and_then(|index| Some((values.get_mut(index)?, MIME_FIELDS.get(index)?)));
        if let Some((value, field)) = slot {
            if value.len() + text.len() > MAX_FIELD {
                return Err(Error::FieldTooLong { field, limit: MAX_FIELD });
            }
            value.extend_from_slice(text);
        }
    };
    let [content_type, disposition, encoding] = values.map(|field| {
        // Relays add comments, also after a file name, where they would hide its extension.
        let value = without_comments(field.strip_prefix(b":").unwrap_or(field.as_slice()));
        Parameters::parse(value.trim_ascii())
    });
    Ok((part(&content_type, &disposition, &encoding, default_type, has_header), terminator))
}

fn part(
    content_type: &Parameters,
    disposition: &Parameters,
    encoding: &Parameters,
    default_type: &str,
    has_header: bool,
) -> Part {
    let media_type = content_type.media_type().unwrap_or(default_type);
    // Only a name's ASCII ending decides anything, so its charset is not worth detecting for each part.
    let charset_hint = Some("windows-1252");
    let names = [disposition.text("filename", charset_hint), content_type.text("name", charset_hint)];
    let ends_in = |extension: &str| {
        names.iter().flatten().any(|name| name.trim_end().to_ascii_lowercase().ends_with(extension))
    };
    let boundary = content_type.boundary().filter(|boundary| (1..=MAX_BOUNDARY).contains(&boundary.len()));
    let is_message = matches!(media_type, "message/rfc822" | "message/global") || ends_in(".eml");
    let kind = match boundary {
        Some(boundary) if media_type.starts_with("multipart/") => MimePartKind::Multipart { boundary },
        _ if is_message && media_type != MEDIA_TYPE => MimePartKind::Message,
        _ => MimePartKind::Leaf,
    };
    Part {
        has_sealed_extension: ends_in(EXTENSION),
        name: names.iter().flatten().next().map(|name| excerpt(name, 100)),
        media_type: excerpt(media_type, 100),
        kind,
        encoding: match encoding.value.trim_matches('"') {
            "base64" => Encoding::Base64,
            "quoted-printable" => Encoding::QuotedPrintable,
            _ => Encoding::Identity,
        },
        has_header,
    }
}

/// Whether a text begins with a mail header that has a MIME field.
pub(super) fn begins_mail(text: &[u8]) -> bool {
    let is_name = |name: &[u8]| !name.is_empty() && name.iter().all(|byte| matches!(byte, b'!'..=b'~'));
    let lines =
        text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_end).skip_while(|line| line.is_empty());
    let header: Vec<&[u8]> = lines.take_while(|line| !line.is_empty()).collect();
    let name =
        |line: &[u8]| line.split(|byte| *byte == b':').next().unwrap_or_default().trim_ascii_end().to_vec();
    let starts_with_field = header.first().is_some_and(|line| line.contains(&b':') && is_name(&name(line)));
    starts_with_field
        && header.iter().any(|line| {
            MIME_FIELDS.iter().any(|field_name| name(line).eq_ignore_ascii_case(field_name.as_bytes()))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_raw_name_keeps_its_extension_without_charset_detection() {
        // "Договор аренды" in Windows-1251.
        let field = b"a/b; name=\xc4\xee\xe3\xee\xe2\xee\xf0 \xe0\xf0\xe5\xed\xe4\xfb";
        let content_type = Parameters::parse(&[field.as_slice(), EXTENSION.as_bytes()].concat());
        let empty = Parameters::parse(b"");
        let found = part(&content_type, &empty, &empty, "text/plain", true);
        assert!(found.has_sealed_extension);
        assert_eq!(found.name, Some(format!("Äîãîâîð àðåíäû{EXTENSION}")));
    }
}
