//! Encoded words (RFC 2047).

use percent_encoding::percent_decode;

use super::{charset, find};

/// How many unescaped question marks the text of a word may have. The limit keeps decoding linear.
const MAX_QUESTION_MARKS: usize = 16;

/// An encoded word, with its transfer encoding removed.
pub(super) struct EncodedWord<'a> {
    charset: &'a str,
    bytes: Vec<u8>,
    /// What follows it in the field.
    pub(super) rest: &'a [u8],
}

impl<'a> EncodedWord<'a> {
    /// The encoded word at the start of `raw`, if there is one.
    pub(super) fn parse(raw: &'a [u8]) -> Option<Self> {
        let mut fields = raw.strip_prefix(b"=?")?.splitn(3, |byte| *byte == b'?');
        let (label, encoding, tail) = (fields.next()?, fields.next()?, fields.next()?);
        let question_marks = (0..tail.len()).filter(|index| tail.get(*index) == Some(&b'?'));
        let end =
            question_marks.take(MAX_QUESTION_MARKS + 1).find(|index| tail.get(*index + 1) == Some(&b'='))?;
        let (text, rest) = (tail.get(..end)?, tail.get(end + 2..)?);
        let bytes = match encoding {
            b"B" | b"b" if !text.contains(&b'?') => decode_b(text)?,
            // A word that lacks its end must not swallow the next one.
            b"Q" | b"q" if find(text, b"=?").is_none() => decode_q(text),
            _ => return None,
        };
        // RFC 2231 §5: a language may follow the charset.
        let charset = str::from_utf8(label).ok()?.split('*').next()?;
        Some(Self { charset, bytes, rest })
    }
}

/// Decodes a field value. Adjacent words in one charset are joined as bytes, because senders split them within
/// characters. `hint` is the likely charset of raw 8-bit text.
pub(super) fn decode(raw: &[u8], hint: Option<&str>) -> String {
    let (mut text, mut literal, mut rest) = (String::new(), Vec::new(), raw);
    while let Some((byte, tail)) = rest.split_first() {
        let Some(mut word) = EncodedWord::parse(rest) else {
            literal.push(*byte);
            rest = tail;
            continue;
        };
        text.push_str(&charset::decode_undeclared(&std::mem::take(&mut literal), hint));
        rest = word.rest;
        while let Some(next) = EncodedWord::parse(rest.trim_ascii_start()) {
            rest = next.rest;
            if next.charset.eq_ignore_ascii_case(word.charset) {
                word.bytes.extend(next.bytes);
            } else {
                text.push_str(&charset::decode(&word.bytes, Some(word.charset)));
                word = next;
            }
        }
        text.push_str(&charset::decode(&word.bytes, Some(word.charset)));
    }
    text.push_str(&charset::decode_undeclared(&literal, hint));
    text.replace('\u{feff}', "").replace(char::is_control, " ").trim().to_owned()
}

/// Some senders join several padded runs in one word.
fn decode_b(text: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for run in text.split(|byte| *byte == b'=').filter(|run| !run.is_empty()) {
        let mut padded: Vec<u8> = run.iter().copied().filter(|byte| !b" \t".contains(byte)).collect();
        padded.resize(padded.len().next_multiple_of(4), b'=');
        let (decoded, is_malformed) = mail_parser::Encoding::Base64.decode_checked(&padded);
        if is_malformed {
            return None;
        }
        bytes.extend_from_slice(&decoded);
    }
    Some(bytes)
}

fn decode_q(text: &[u8]) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(text.len());
    for (index, byte) in text.iter().enumerate() {
        let is_escape =
            text.get(index + 1..index + 3).is_some_and(|two| two.iter().all(u8::is_ascii_hexdigit));
        match byte {
            b'_' => escaped.push(b' '),
            b'=' if is_escape => escaped.push(b'%'),
            b'%' => escaped.extend(b"%25"),
            _ => escaped.push(*byte),
        }
    }
    percent_decode(&escaped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_joined_before_they_are_decoded() {
        for (raw, expected) in [
            ("=?utf-8?q?K=C3?= =?utf-8?b?vG4?=digung", "Kündigung"),
            ("=?shift_jis?q?=8C?=\t=?Shift_JIS?q?=5F?=", "契"),
            ("=?iso-2022-jp?B?GyRCN0AbKEI=?= =?iso-2022-jp?B?GyRCTHMbKEI=?=", "契約"),
            ("=?latin1?q?=E4?= =?koi8-r*ru?q?=E4?= and =?utf-8?q?10%25_off?=", "äД and 10%25 off"),
            ("=?utf-8?Q?Noch_Fragen??= =?utf-8?Q?_Ja?_Gut?=", "Noch Fragen? Ja? Gut"),
            ("=?utf-8?q?a =?utf-8?q?b?=", "=?utf-8?q?a b"),
            ("a =?b?c =? d ?=", "a =?b?c =? d ?="),
            ("=?utf-8?q?a=0D=0ABcc:_b?=", "a  Bcc: b"),
        ] {
            assert_eq!(decode(raw.as_bytes(), None), expected);
        }
    }

    #[test]
    fn question_marks_in_a_word_are_limited() {
        let word = |count: usize| format!("=?utf-8?q?{}?=", "?".repeat(count));
        assert_eq!(decode(word(MAX_QUESTION_MARKS).as_bytes(), None), "?".repeat(MAX_QUESTION_MARKS));
        assert_eq!(decode(word(MAX_QUESTION_MARKS + 1).as_bytes(), None), word(MAX_QUESTION_MARKS + 1));
    }
}
