//! Field values with parameters, such as Content-Type (RFC 2045 §5.1, RFC 2231).

use std::collections::BTreeMap;

use percent_encoding::percent_decode;

use super::{charset, encoded_words};

/// These end an unquoted value even without a semicolon. Any other word may belong to a file name.
const COMMON_PARAMETERS: [&str; 7] =
    ["boundary=", "charset=", "filename=", "format=", "name=", "size=", "type="];

/// A value and its parameters.
pub struct Parameters {
    /// In lower case, without comments and quotes: `text/plain`, `attachment`.
    pub value: String,
    /// Names in lower case, and values without their quotes.
    parameters: Vec<(String, Vec<u8>)>,
}

impl Parameters {
    /// `raw` is an unfolded field's value, without white space before it. Parameters keep what looks like a comment,
    /// because of file names such as `name=a (1).pdf`.
    pub fn parse(raw: &[u8]) -> Self {
        let is_separator = |byte: &u8| b"; \t(".contains(byte);
        let stripped = without_comments(raw);
        let value = stripped.trim_ascii_start().split(is_separator).next().unwrap_or_default();
        let (_, mut rest) = raw.split_at(raw.iter().position(is_separator).unwrap_or(raw.len()));
        let is_utf8 = str::from_utf8(raw).is_ok();
        let mut parameters = Vec::new();
        while let Some(equals) = rest.iter().position(|byte| *byte == b'=') {
            let (before, after) = rest.split_at(equals);
            let name = before.trim_ascii_end().rsplit(|byte| b"; \t)".contains(byte)).next();
            let name = String::from_utf8_lossy(name.unwrap_or_default()).to_ascii_lowercase();
            let (value, tail) =
                parameter_value(after.get(1..).unwrap_or_default().trim_ascii_start(), is_utf8);
            parameters.push((name, value));
            rest = tail;
        }
        Self { value: String::from_utf8_lossy(value).trim_matches('"').to_ascii_lowercase(), parameters }
    }

    /// A parameter as text, unless it is blank. `hint` is the likely charset of raw 8-bit text.
    pub fn text(&self, name: &str, hint: Option<&str>) -> Option<String> {
        let text = match self.raw_value_and_charset(name)? {
            (bytes, Some(charset_label)) => charset::decode(&bytes, Some(&charset_label)),
            // Encoded words are not allowed here, but most clients write them.
            (bytes, None) => encoded_words::decode(&bytes, hint),
        };
        let is_blank = |char: char| char.is_whitespace() || char.is_control() || char == '\u{feff}';
        Some(text).filter(|text| !text.chars().all(is_blank))
    }

    /// A parameter that is a single token, in lower case.
    pub fn token(&self, name: &str) -> Option<String> {
        let text = self.text(name, None)?;
        Some(text.split([' ', '(']).next()?.trim_matches('\'').to_ascii_lowercase())
    }

    pub fn charset(&self) -> Option<String> {
        self.token("charset")
    }

    /// The value, if it has the form of a media type.
    pub fn media_type(&self) -> Option<&str> {
        self.value.contains('/').then_some(self.value.as_str())
    }

    pub fn boundary(&self) -> Option<Vec<u8>> {
        self.raw_value_and_charset("boundary").map(|(boundary, _)| boundary.trim_ascii_end().to_vec())
    }

    /// A parameter with its continuation sections (RFC 2231) joined, and the charset that the first section names.
    fn raw_value_and_charset(&self, name: &str) -> Option<(Vec<u8>, Option<String>)> {
        let mut sections = BTreeMap::new();
        for (key, value) in &self.parameters {
            let Some(suffix) = key.strip_prefix(name).and_then(|key| key.strip_prefix('*')) else { continue };
            let number = if suffix.is_empty() { Ok(0) } else { suffix.trim_end_matches('*').parse::<u32>() };
            if let Ok(number) = number {
                sections.entry(number).or_insert((key.ends_with('*'), value.as_slice()));
            }
        }
        if sections.is_empty() {
            return self
                .parameters
                .iter()
                .find(|(key, _)| key == name)
                .map(|(_, value)| (value.clone(), None));
        }
        let (mut bytes, mut charset_label) = (Vec::new(), None);
        for (is_encoded, mut value) in sections.into_values() {
            if !is_encoded {
                bytes.extend(value);
                continue;
            }
            let fields: Vec<&[u8]> = value.splitn(3, |byte| *byte == b'\'').collect();
            if let &[charset, _language, text] = fields.as_slice() {
                // Some senders repeat the charset in each section.
                let label = String::from_utf8_lossy(charset);
                if *charset_label.get_or_insert_with(|| label.to_string()) == label {
                    value = text;
                }
            }
            bytes.extend(percent_decode(value));
        }
        Some((bytes, charset_label))
    }
}

/// A field's value without CRs and comments (RFC 5322 §3.2.2).
pub fn without_comments(field: &[u8]) -> Vec<u8> {
    let mut value = Vec::new();
    let (mut is_quoted, mut is_escaped, mut comment_depth) = (false, false, 0_usize);
    for byte in field {
        let is_in_comment = comment_depth > 0;
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if is_quoted || is_in_comment => is_escaped = true,
            b'"' if !is_in_comment => is_quoted = !is_quoted,
            b'(' if !is_quoted => comment_depth += 1,
            b')' if is_in_comment => comment_depth -= 1,
            _ => {}
        }
        if !is_in_comment && comment_depth == 0 && *byte != b'\r' {
            value.push(*byte);
        }
    }
    value
}

fn ends_unquoted_value(rest: &[u8]) -> bool {
    match rest {
        [b' ' | b'\t', tail @ ..] => COMMON_PARAMETERS.iter().any(|name| {
            tail.get(..name.len()).is_some_and(|head| head.eq_ignore_ascii_case(name.as_bytes()))
        }),
        _ => rest.starts_with(b";"),
    }
}

/// The quoted or unquoted value at the start of `raw`, and what follows it.
fn parameter_value(raw: &[u8], is_utf8: bool) -> (Vec<u8>, &[u8]) {
    let Some(mut rest) = raw.strip_prefix(b"\"") else {
        let end = (0..raw.len()).find(|index| raw.get(*index..).is_some_and(ends_unquoted_value));
        let (value, rest) = raw.split_at(end.unwrap_or(raw.len()));
        return (value.trim_ascii().to_vec(), rest);
    };
    let mut value = Vec::new();
    loop {
        let may_be_trail_byte = !is_utf8 && value.last().is_some_and(|byte: &u8| !byte.is_ascii());
        let escapable: &[u8] = if may_be_trail_byte { b"\"\\" } else { b"\"\\() " };
        match rest {
            // Any other backslash is part of a Windows path or of a Shift_JIS character.
            [b'\\', byte, tail @ ..] if escapable.contains(byte) => {
                value.push(*byte);
                rest = tail;
            }
            [b'"', tail @ ..] => return (value, tail),
            [byte, tail @ ..] => {
                value.push(*byte);
                rest = tail;
            }
            [] => return (value, rest),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shift_jis_characters_keep_their_backslash_byte() {
        let field = Parameters::parse(b"a/b; name=\"\x95\\(1\\).pdf\"");
        assert_eq!(field.text("name", Some("shift_jis")).unwrap(), "表(1).pdf");
    }

    #[test]
    fn file_names_are_decoded_in_any_form() {
        for (raw, expected) in [
            ("name=two words.pdf; size=1", "two words.pdf"),
            (r#"NAME = "a;\"b\".pdf""#, "a;\"b\".pdf"),
            ("name=fallback; name*=iso-8859-1'de'Gr%F6%DFe", "Größe"),
            ("name*1*=%BChr; name*2=\" 5%25\"; name*0*=UTF-8''Geb%C3", "Gebühr 5%25"),
            ("name*0*=shift_jis''%8C; name*1*=%5F", "契"),
            ("name*0=\"=?utf-8?q?Geb=C3\"; name*1=\"=BChr?=\"", "Gebühr"),
            ("name=\"=?utf-8?q?Geb=C3?= =?utf-8?q?=BChr?=\"", "Gebühr"),
        ] {
            let field = Parameters::parse(format!("Application/PDF (comment); {raw}").as_bytes());
            assert_eq!(
                (field.value.as_str(), field.text("name", None).unwrap().as_str()),
                ("application/pdf", expected)
            );
        }
    }
}
