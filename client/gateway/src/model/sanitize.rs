//! Sanitizes untrusted text for display.

use fairpost_common::text::sanitized_line;

/// Escapes a cell so that no spreadsheet treats it as a formula, even one that splits lines at semicolons.
pub(crate) fn spreadsheet_cell(cell: &str) -> String {
    let is_formula = |part: &str| {
        part.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
    };
    let quote = |part: &str| if is_formula(part) { format!("'{part}") } else { part.to_owned() };
    sanitized_line(cell, usize::MAX).split(';').map(quote).collect::<Vec<_>>().join(";")
}

/// Masks what may be a one-time code, a phone number or a link's secret in a server's reply, which can quote them.
pub(crate) fn without_secrets(text: &str) -> String {
    let is_separator = |character: char| !character.is_ascii_alphanumeric();
    let mask = |token: &str| {
        let word = token.trim_end_matches(is_separator);
        if word.bytes().filter(u8::is_ascii_digit).count() < 6 {
            token.to_owned()
        } else {
            token.replace(word, "…")
        }
    };
    text.split_inclusive(is_separator).map(mask).collect()
}
