//! Character sets: those of the WHATWG Encoding Standard, a few more that only mail uses, and detection.

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, ISO_2022_JP, UTF_8};
use mail_parser::decoders::charsets::charset_decoder;

use super::find;

/// How far into an HTML document a `<meta>` charset is looked for.
const META_SCAN_BYTES: usize = 16 << 10;

/// Decodes text in its declared charset, or detects it if the label is missing, unknown, or wrongly ASCII or UTF-8.
pub fn decode(bytes: &[u8], label: Option<&str>) -> String {
    let Some(label) = label.filter(|label| !is_ascii_label(label)) else {
        return decode_as(bytes, detect_encoding(bytes));
    };
    match (encoding_for_label(label), charset_decoder(label.as_bytes())) {
        (Some(encoding), _) if encoding != UTF_8 => decode_as(bytes, encoding),
        // UTF-7 and DOS code pages.
        (None, Some(decoder)) if !label.to_ascii_lowercase().contains("2022") => decoder(bytes),
        _ => decode_as(bytes, detect_encoding(bytes)),
    }
}

/// Decodes text that declares no charset itself. `hint` is tried after UTF-8 and before detection.
pub(crate) fn decode_undeclared(bytes: &[u8], hint: Option<&str>) -> String {
    let text_in_hinted_charset = hint
        .filter(|hint| !is_ascii_label(hint) && str::from_utf8(bytes).is_err())
        .and_then(encoding_for_label)
        .filter(|encoding| encoding.is_ascii_compatible())
        .and_then(|encoding| encoding.decode_without_bom_handling_and_without_replacement(bytes));
    text_in_hinted_charset.map_or_else(|| decode(bytes, None), Into::into)
}

/// Decodes HTML, whose `<meta>` charset applies if the MIME header declares none.
pub fn decode_html(bytes: &[u8], label: Option<&str>) -> String {
    match label.filter(|label| !is_ascii_label(label) && !label.contains("unknown")) {
        Some(label) => decode(bytes, Some(label)),
        None => decode_undeclared(bytes, meta_charset(bytes)),
    }
}

/// The label of a Windows code page.
pub(crate) fn code_page(number: u32) -> String {
    match (number, u16::try_from(number).ok().and_then(codepage::to_encoding_no_replacement)) {
        (_, Some(encoding)) => encoding.name().into(),
        (850, _) => "ibm850".into(),
        (51932, _) => "euc-jp".into(),
        _ => format!("windows-{number}"),
    }
}

fn is_ascii_label(label: &str) -> bool {
    ["", "us-ascii", "ascii", "ansi_x3.4-1968"].iter().any(|ascii| ascii.eq_ignore_ascii_case(label.trim()))
}

fn encoding_for_label(label: &str) -> Option<&'static Encoding> {
    let label = label.trim().to_ascii_lowercase();
    let look_up = |label: &str| Encoding::for_label_no_replacement(label.as_bytes());
    look_up(&label).or_else(|| look_up(&label.replace('_', "-"))).or_else(|| {
        if label.starts_with("iso-2022-jp") {
            return Some(ISO_2022_JP);
        }
        let number = ["cp", "ms", "windows", "x-windows"].iter().find_map(|name| label.strip_prefix(name))?;
        look_up(&code_page(number.trim_start_matches('-').parse().ok()?))
    })
}

fn decode_as(bytes: &[u8], encoding: &'static Encoding) -> String {
    if encoding != ISO_2022_JP {
        return encoding.decode(bytes).0.into_owned();
    }
    // Joined encoded words have two escape sequences in a row, which the Encoding Standard treats as an error.
    let (mut joined, mut rest) = (Vec::with_capacity(bytes.len()), bytes);
    while let Some((byte, tail)) = rest.split_first() {
        if let [0x1b, b'(', _, 0x1b, ..] = rest {
            rest = tail.get(2..).unwrap_or_default();
        } else {
            joined.push(*byte);
            rest = tail;
        }
    }
    encoding.decode(&joined).0.into_owned()
}

fn detect_encoding(bytes: &[u8]) -> &'static Encoding {
    if bytes.is_ascii() {
        return if bytes.contains(&0x1b) && find(bytes, b"\x1b$").is_some() { ISO_2022_JP } else { UTF_8 };
    }
    // A few damaged characters don't make UTF-8 text something else.
    let (mut valid_non_ascii_count, mut invalid_sequence_count) = (0, 0);
    for chunk in bytes.utf8_chunks() {
        valid_non_ascii_count += chunk.valid().chars().filter(|letter| !letter.is_ascii()).count();
        invalid_sequence_count += usize::from(!chunk.invalid().is_empty());
    }
    if valid_non_ascii_count >= 2 * invalid_sequence_count {
        return UTF_8;
    }
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(bytes, true);
    detector.guess(None, Utf8Detection::Deny)
}

fn meta_charset(html: &[u8]) -> Option<&str> {
    html.get(..META_SCAN_BYTES).unwrap_or(html).split(|byte| *byte == b'<').find_map(|tag| {
        let tag = tag.split(|byte| *byte == b'>').next()?;
        tag.get(..4).filter(|name| name.eq_ignore_ascii_case(b"meta"))?;
        let value = tag.get(find(tag, b"charset")? + "charset".len()..)?;
        let mut words = value.split(|byte| b"=\"'/; \t\r\n".contains(byte));
        str::from_utf8(words.find(|word| !word.is_empty())?).ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLES: [(&str, &str); 9] = [
        ("windows-1252", "Kündigung: 900 € Gebühr"),
        ("windows-1251", "Договор аренды заканчивается в июне"),
        ("iso-8859-2", "Wypowiedzenie umowy: zapłać należność"),
        ("iso-8859-7", "Η σύμβαση λήγει τον Ιούνιο"),
        ("shift_jis", "契約は六月に終了します"),
        ("iso-2022-jp", "契約は六月に終了します"),
        ("euc-kr", "계약은 유월에 끝납니다"),
        ("gbk", "合同将于六月到期，请支付租金"),
        ("utf-8", "Grüße"),
    ];

    #[test]
    fn declared_and_undeclared_charsets_are_decoded() {
        for (label, text) in SAMPLES {
            let bytes = Encoding::for_label(label.as_bytes()).unwrap().encode(text).0;
            for declared in [Some(label), None, Some("US-ASCII"), Some("unknown-8bit"), Some("utf-8")] {
                assert_eq!(decode(&bytes, declared), text, "{label} as {declared:?}");
            }
        }
    }

    #[test]
    fn labels_that_only_mail_uses_are_known() {
        assert_eq!(decode(b"Gr+APw-n", Some("UTF-7")), "Grün");
        assert_eq!(decode(b"\x8c\x5f", Some("cp932")), "契");
        assert_eq!(decode(b"\xb7\xc0", Some("cp51932")), "契");
        assert_eq!(decode(b"\x81", Some(&code_page(850))), "ü");
        assert_eq!(decode(b"\xa4", Some("ISO_8859_15")), "€");
    }

    #[test]
    fn meta_applies_only_without_a_declaration() {
        let html = b"<META http-equiv=Content-Type content='text/html; charset=koi8-r'>\xe4\xc1";
        assert!(decode_html(html, None).ends_with("Да"));
        assert!(decode_html(html, Some("us-ascii")).ends_with("Да"));
        assert!(decode_html(html, Some("latin1")).ends_with("äÁ"));
    }
}
