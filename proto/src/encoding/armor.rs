//! Text armour for files that people mail and paste: PEM (RFC 7468) with labels of our own.
//!
//! White space and a mail's quoting marks are skipped, since they can't change a block's content. An altered BEGIN line
//! is reported, not repaired. The caller validates the decoded bytes.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use encoding_rs::UTF_8;
use zeroize::Zeroizing;

/// The label of a trust file.
pub const TRUST: &str = "FAIRPOST CLUSTER TRUST";
/// The label of a proposal with its approvals.
pub const PROPOSAL: &str = "FAIRPOST PROPOSAL";
/// The label of a change with its approvals.
pub const CHANGE: &str = "FAIRPOST CHANGE";
/// The label of one operator's reinstatement of a change.
pub const REINSTATEMENT: &str = "FAIRPOST REINSTATEMENT";
/// The label of a node card.
pub const NODE_CARD: &str = "FAIRPOST NODE CARD";
/// The label of a card.
pub const CARD: &str = "FAIRPOST CARD";

/// The size limit of the input text, in bytes.
pub const MAX_BYTES: usize = 12 * 1024 * 1024;
const LINE_LENGTH: usize = 64;

/// Why a text cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// It exceeds the size limit.
    #[error("the file has {found} bytes, the limit is {MAX_BYTES}")]
    TooLarge {
        /// Its size.
        found: usize,
    },
    /// The text has no block with the expected label.
    #[error("expected a block that begins with -----BEGIN {expected}-----, found {found}")]
    Missing {
        /// The expected label.
        expected: &'static str,
        /// The first BEGIN line found instead, if any.
        found: String,
    },
    /// The block has no END line.
    #[error("the PEM block has no -----END {label}----- line: the file is truncated")]
    Unended {
        /// Its label.
        label: &'static str,
    },
    /// The block's content is not valid base64.
    #[error(
        "the {label} block is damaged, and is no longer valid base64 ({problem}): have it sent again, as a file"
    )]
    Base64 {
        /// Its label.
        label: &'static str,
        /// What is wrong.
        problem: String,
    },
    /// A BEGIN line has other dashes, spaces or letter case.
    #[error("an editor or mail program has altered -----BEGIN in line {line}: use the original file")]
    AlteredMarker {
        /// The number of the first such line.
        line: usize,
    },
    /// The text has NUL bytes.
    #[error("the file is UTF-16 without a byte order mark, or no text at all: save it as UTF-8")]
    UnmarkedUtf16,
    /// The text is in another encoding.
    #[error("line {line} is not UTF-8: save the file as UTF-8")]
    NotUtf8 {
        /// The number of the first such line.
        line: usize,
    },
    /// A line ends with CR alone.
    #[error("a line ends with CR alone: save the file with LF or CRLF line endings")]
    BareCr,
}

/// Encodes `bytes` as a PEM block with this label.
pub fn encode(label: &str, bytes: &[u8]) -> String {
    let body = STANDARD.encode(bytes);
    let mut text = format!("-----BEGIN {label}-----\n");
    let mut rest = body.as_str();
    while !rest.is_empty() {
        // Base64 is ASCII, so every index is a character boundary.
        let (line, following) = rest.split_at(rest.len().min(LINE_LENGTH));
        text.push_str(line);
        text.push('\n');
        rest = following;
    }
    text.push_str(&format!("-----END {label}-----\n"));
    text
}

/// Decodes the first valid block with this label in `text`.
pub fn decode(label: &'static str, text: &str) -> Result<Vec<u8>, Error> {
    let mut first_error = None;
    for block in blocks(label, text)? {
        match block {
            Ok(bytes) => return Ok(bytes),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    first_error.map_or_else(|| check_markers(text), Err)?;
    let other_begin_line = text.lines().find(|line| line.contains("-----BEGIN "));
    let found =
        other_begin_line.map_or("no PEM block".to_owned(), crate::encoding::escaped_excerpt::printable);
    Err(Error::Missing { expected: label, found })
}

/// Explains why a block was not found in `text`: fails if a BEGIN line is altered, or in UTF-16.
pub fn check_markers(text: &str) -> Result<(), Error> {
    let is_altered = |line: &str| {
        if !line.trim_end().ends_with(|char: char| matches!(char, '-' | '\u{2010}'..='\u{2015}')) {
            return false;
        }
        let upper_case = Zeroizing::new(line.to_ascii_uppercase());
        let is_marker = upper_case.contains("BEGIN")
            && ["FAIRPOST", "KEY", "CERTIFICATE"].into_iter().any(|word| upper_case.contains(word));
        let label = line.split_once("-----BEGIN ").and_then(|(_, rest)| rest.split_once("-----"));
        is_marker && label.is_none_or(|(label, _)| !label.is_ascii() || label.contains(char::is_lowercase))
    };
    if text.contains("B\0E\0G\0I\0N") {
        Err(Error::UnmarkedUtf16)
    } else if let Some(index) = text.lines().position(is_altered) {
        Err(Error::AlteredMarker { line: index + 1 })
    } else {
        Ok(())
    }
}

/// Decodes each block with this label in `text`, in order. An error in one block does not affect the others.
///
/// # Errors
///
/// [`Error::TooLarge`].
pub fn blocks(label: &'static str, text: &str) -> Result<Vec<Result<Vec<u8>, Error>>, Error> {
    if text.len() > MAX_BYTES {
        return Err(Error::TooLarge { found: text.len() });
    }
    let bodies = labelled_bodies(text).filter(|(found, _)| found == label);
    Ok(bodies.map(|(_, body)| read_body(label, body.ok_or(Error::Unended { label })?)).collect())
}

/// Decodes every valid block in `text`, and returns it with its label.
pub fn labelled(text: &str) -> Vec<(String, Vec<u8>)> {
    labelled_bodies(text).filter_map(|(label, body)| Some((label, read_body("", body?).ok()?))).collect()
}

/// Each block's label, and its body if it has an END line.
fn labelled_bodies(text: &str) -> impl Iterator<Item = (String, Option<&str>)> {
    text.split("-----BEGIN").skip(1).filter_map(|block| {
        let (label, rest) = split_label(block)?;
        let body_and_end = rest
            .split_once("-----END")
            .filter(|(_, end)| split_label(end).is_some_and(|(end_label, _)| end_label == label));
        Some((label, body_and_end.map(|(body, _)| body)))
    })
}

/// Splits what follows BEGIN or END into the label and the rest. In an HTML mail, the label may have no-break spaces.
fn split_label(text: &str) -> Option<(String, &str)> {
    let (label, rest) = text.split_once("-----").filter(|(label, _)| label.len() < LINE_LENGTH)?;
    Some((label.split_whitespace().collect::<Vec<_>>().join(" "), rest))
}

/// Decodes a PEM block's body. [`digits`] yields its base64 characters, without white space and quoting marks.
fn read_body(label: &'static str, body: &str) -> Result<Vec<u8>, Error> {
    // Undo quoted-printable (RFC 2045): `=3D` never occurs in base64, and a block's lines are too short to get soft
    // line breaks.
    let compact = digits(body).collect::<String>().replace("=3D", "=");
    STANDARD.decode(compact).map_err(|error| Error::Base64 { label, problem: error.to_string() })
}

/// The characters of a block's body without white space (visible or not) and mail quoting marks. For an intact block,
/// this is base64.
pub fn digits(body: &str) -> impl Iterator<Item = char> {
    body.split(['\n', '\r']).flat_map(|line| unquoted(line).chars()).filter(|char| !is_space(*char))
}

/// A line without what mail programs put before it when they quote or indent.
pub fn unquoted(line: &str) -> &str {
    line.trim_start_matches(|char: char| is_space(char) || matches!(char, '>' | '|'))
}

/// Whether `char` is white space, including zero-width characters.
fn is_space(char: char) -> bool {
    char.is_whitespace() || matches!(char, '\u{AD}' | '\u{200B}'..='\u{200F}' | '\u{2060}' | '\u{FEFF}')
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, and converts CRLF to LF. Invalid bytes become U+FFFD, which suits a
/// search for blocks; settings need [`checked_text`].
pub fn text(bytes: &[u8]) -> String {
    with_lf(UTF_8.decode(bytes).0.into_owned())
}

/// Converts CRLF in place, because the text of a binary file already has three times its size.
fn with_lf(text: String) -> String {
    let mut bytes = text.into_bytes();
    bytes.dedup_by(|next, previous| {
        let is_crlf = [*previous, *next] == *b"\r\n";
        if is_crlf {
            *previous = b'\n';
        }
        is_crlf
    });
    // Removing ASCII leaves the text valid.
    String::from_utf8(bytes).unwrap_or_default()
}

/// Like [`text`], but fails if that would change a setting. A comment in TOML's syntax may have any bytes.
pub fn checked_text(bytes: &[u8]) -> Result<String, Error> {
    let (text, _, has_invalid_bytes) = UTF_8.decode(bytes);
    let text = with_lf(text.into_owned());
    if text.contains('\0') {
        Err(Error::UnmarkedUtf16)
    } else if text.lines().any(|line| line.contains('\r')) {
        Err(Error::BareCr)
    } else if let Some(index) = has_invalid_bytes.then(|| first_damaged_line(&text)).flatten() {
        Err(Error::NotUtf8 { line: index + 1 })
    } else {
        Ok(text)
    }
}

/// The index of the first line with U+FFFD outside a comment. A `#` within quotes starts none.
fn first_damaged_line(text: &str) -> Option<usize> {
    const QUOTES: [&str; 4] = ["\"\"\"", "'''", "\"", "'"];
    let mut open_quote: Option<&str> = None;
    for (index, mut rest) in text.lines().enumerate() {
        while let Some(next) = rest.chars().next() {
            let mut length = next.len_utf8();
            let is_escape = rest.starts_with("\\\"") || rest.starts_with("\\\\");
            match open_quote {
                _ if next == char::REPLACEMENT_CHARACTER => return Some(index),
                None if next == '#' => break,
                None => {
                    open_quote = QUOTES.into_iter().find(|quote| rest.starts_with(*quote));
                    length = open_quote.map_or(length, str::len);
                }
                Some(quote) if is_escape && quote.starts_with('"') => length = 2,
                Some(quote) if rest.starts_with(quote) => (open_quote, length) = (None, quote.len()),
                Some(_) => {}
            }
            rest = rest.get(length..).unwrap_or_default();
        }
        // Only triple quotes span lines.
        open_quote = open_quote.filter(|quote| quote.len() > 1);
    }
    None
}

/// Decodes a secret, and leaves no copy of it in memory. Keys are encrypted with what this returns for a passphrase
/// file, so its results must never change: unlike [`text`], it also reads Latin-1, unmarked UTF-16 and bare CR.
pub fn secret_text(bytes: &[u8]) -> Zeroizing<String> {
    // Allocate once, because growing would leave copies.
    let mut text = Zeroizing::new(String::with_capacity(2 * bytes.len()));
    let utf16 = |bytes: &[u8], to_code_unit: fn([u8; 2]) -> u16, text: &mut String| {
        let units = bytes.as_chunks::<2>().0.iter().map(|pair| to_code_unit(*pair));
        append_lines(char::decode_utf16(units).map(|char| char.unwrap_or(char::REPLACEMENT_CHARACTER)), text);
    };
    match bytes {
        [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes, &mut text),
        [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes, &mut text),
        [1..=255, 0, 1..=255, 0, ..] => utf16(bytes, u16::from_le_bytes, &mut text),
        [0, 1..=255, 0, 1..=255, ..] => utf16(bytes, u16::from_be_bytes, &mut text),
        _ => {
            let chars =
                bytes.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(bytes).utf8_chunks().flat_map(|chunk| {
                    chunk.valid().chars().chain(chunk.invalid().iter().copied().map(char::from))
                });
            append_lines(chars, &mut text);
        }
    }
    text
}

/// Appends `chars`, and converts line endings to LF: CR LF, CR, and CR CR LF, which results from converting twice.
fn append_lines(chars: impl Iterator<Item = char>, text: &mut String) {
    let mut pending_crs = 0;
    for char in chars {
        match char {
            '\r' => pending_crs += 1,
            '\n' => {
                pending_crs = 0;
                text.push('\n');
            }
            other => {
                text.extend(core::iter::repeat_n('\n', core::mem::take(&mut pending_crs)));
                text.push(other);
            }
        }
    }
    text.extend(core::iter::repeat_n('\n', pending_crs));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn armoured_bytes_round_trip() {
        for length in [0, 1, 47, 48, 49, 1000] {
            let bytes: Vec<u8> = (0..length).map(|byte| byte as u8).collect();
            let text = encode(CARD, &bytes);
            assert_eq!(decode(CARD, &text), Ok(bytes.clone()));
            let mangled = format!("Hello,\r\nhere is my card:\r\n{}\r\n-- \r\n", text.replace('\n', "\r\n "));
            assert_eq!(decode(CARD, &mangled), Ok(bytes));
        }
    }

    #[test]
    fn a_wrong_label_or_truncated_block_is_reported() {
        let card = encode(CARD, b"card");
        assert!(decode(TRUST, &card).unwrap_err().to_string().contains("BEGIN FAIRPOST CARD"));
        assert_eq!(decode(CARD, &card[..40]), Err(Error::Unended { label: CARD }));
        assert!(matches!(decode(CARD, &card.replace("Y2", "*")), Err(Error::Base64 { .. })));
        assert_eq!(
            decode(CARD, "").unwrap_err(),
            Error::Missing { expected: CARD, found: "no PEM block".into() }
        );
    }

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn a_byte_order_mark_and_crlf_make_no_difference() {
        let clean = "name = 'Grüße 𝔊'\ndays = 9\n";
        let marked = format!("\u{FEFF}{}", clean.replace('\n', "\r\n"));
        let (little, big) = (utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes));
        for saved in [clean.as_bytes(), marked.as_bytes(), little.as_slice(), big.as_slice()] {
            assert_eq!(text(saved), clean);
            assert_eq!(checked_text(saved).unwrap(), clean);
            assert_eq!(secret_text(saved).as_str(), clean);
        }
    }

    #[test]
    fn another_encoding_is_named() {
        assert!(checked_text(b"# F\xFCr Anna's\nname = 'a' # f\xFCr\n").is_ok());
        assert_eq!(checked_text(b"days = 9\nname = '#1 B\xFCcher'\n"), Err(Error::NotUtf8 { line: 2 }));
        assert_eq!(checked_text(b"# Settings\rdays = 9\r"), Err(Error::BareCr));
        let card = encode(CARD, b"card");
        assert!(decode(CARD, &text(&[b"Gr\xFC\xDFe\n", card.as_bytes()].concat())).is_ok());
        for unmarked in [utf16(&card, u16::to_le_bytes), utf16(&card, u16::to_be_bytes)] {
            assert_eq!(checked_text(&unmarked), Err(Error::UnmarkedUtf16));
            assert_eq!(decode(CARD, &text(&unmarked)), Err(Error::UnmarkedUtf16));
        }
    }

    #[test]
    fn only_a_hash_outside_quotes_starts_a_comment() {
        let cases: [(&[u8], Option<usize>); 7] = [
            (b"color = \"#0f6b5c\" # f\xFCr", None),
            (b"name = \"Anna's\" # f\xFCr", None),
            (b"path = 'C:\\' # f\xFCr", None),
            (b"text = '''\nAnna's\n''' # f\xFCr", None),
            (b"name = \"Anna's #1 B\xFCcher\"", Some(1)),
            (b"name = \"a\\\" #1 B\xFCcher\"", Some(1)),
            (b"text = '''\n#1 B\xFCcher\n'''", Some(2)),
        ];
        for (saved, line) in cases {
            assert_eq!(
                checked_text(saved).err(),
                line.map(|line| Error::NotUtf8 { line }),
                "{}",
                text(saved)
            );
        }
    }

    #[test]
    fn stored_passphrase_files_give_the_same_text() {
        for saved in [&b"f\xFCr\r"[..], b"f\0\xFC\0r\0\n\0", b"\xFF\xFEf\0\xFC\0r\0\r\0\r\0\n\0\n"] {
            assert_eq!(secret_text(saved).as_str(), "für\n", "{saved:?}");
        }
    }

    #[test]
    fn blocks_changed_by_mail_programs_are_read() {
        let bytes: Vec<u8> = (0..=200).collect();
        let text = encode(CARD, &bytes);
        for changed in [
            text.replace('\n', "\n> "),
            text.replace('\n', "\n | >>\u{A0}"),
            text.replace('\n', "\u{A0}\n\u{200B}\t"),
            text.replace('\n', " "),
            text.replace('\n', "\n\n"),
            text.replace(' ', "\u{A0}"),
            text.replace("-----BEGIN", "My card: -----BEGIN"),
            text.replace('=', "=3D"),
        ] {
            assert_eq!(decode(CARD, &changed).as_ref(), Ok(&bytes), "{changed}");
        }
    }

    #[test]
    fn a_damaged_block_hides_no_whole_one() {
        let (one, two) = (encode(CARD, b"one"), encode(CARD, b"two"));
        let truncated = one.get(..30).unwrap();
        let found = blocks(CARD, &[truncated, &one, &two.replace("dHdv", "d*dv"), &two].concat()).unwrap();
        assert!(matches!(
            found.as_slice(),
            [Err(Error::Unended { .. }), Ok(first), Err(Error::Base64 { .. }), Ok(last)] if first == b"one" && last == b"two"
        ));
        assert_eq!(decode(CARD, &[truncated, &two].concat()), Ok(b"two".to_vec()));
    }

    #[test]
    fn blocks_of_all_labels_come_in_their_order() {
        let text = [encode(CARD, b"one"), encode(CARD, b"x").replace('=', "*"), encode("X", b"")].concat();
        assert_eq!(labelled(&text), [(CARD.to_owned(), b"one".to_vec()), ("X".to_owned(), Vec::new())]);
    }

    #[test]
    fn an_altered_marker_is_named_but_prose_is_not() {
        let card = encode(CARD, b"card");
        for (plain, altered) in [("-----", "\u{2014}"), ("BEGIN", "Begin"), ("CARD", "Card"), ("-B", "- B")] {
            let text = format!("Hello,\n{}", card.replace(plain, altered));
            assert_eq!(decode(CARD, &text), Err(Error::AlteredMarker { line: 2 }), "{altered}");
        }
        for text in
            ["Begin Fairpost Card", "--- Begin forwarded message ---", "-----BEGIN FAIRPOST CARDS-----"]
        {
            assert!(matches!(decode(CARD, text), Err(Error::Missing { .. })), "{text}");
        }
    }
}
