//! Writes a text node in the wrapper that carries its ink, with the places where a long word may break.

use super::rules::{RULES, SymbolFont};
use crate::mail_viewer::push_html;

/// Word also writes a symbol font's characters at this offset, in the private use area.
const SYMBOL_OFFSET: u32 = 0xf000;

/// Blank text gets no wrapper, which would be an item of a flex row or a grid, and give a spacer a height.
pub(super) fn markup(text: &str) -> String {
    let mut out = String::new();
    if RULES.patterns.word.is_match(text) {
        out.push_str(if RULES.patterns.figure.is_match(text) { "<x-t x-figure>" } else { "<x-t>" });
        write_with_break_points(text, &mut out);
        out.push_str("</x-t>");
    } else {
        out.push_str(text);
    }
    out
}

pub(super) fn to_unicode(text: &str, font: &SymbolFont) -> String {
    let symbol = |letter: char| {
        let code = u32::from(letter).checked_sub(SYMBOL_OFFSET).and_then(|code| u8::try_from(code).ok());
        font.get(&code.map_or(letter, char::from)).copied().unwrap_or(letter)
    };
    text.chars().map(symbol).collect()
}

/// Lets a line break in a long URL, which would widen the letter. Never beside a digit.
fn write_with_break_points(text: &str, out: &mut String) {
    let is_breakable = |letter: char| letter.is_ascii_graphic() && !letter.is_ascii_digit();
    let (mut unbroken_count, mut previous, mut start) = (0, ' ', 0);
    for (index, letter) in text.char_indices() {
        if unbroken_count >= RULES.limits.unbroken_characters
            && is_breakable(previous)
            && is_breakable(letter)
        {
            push_html(out, text.get(start..index).unwrap_or_default());
            out.push_str("<wbr>");
            (unbroken_count, start) = (0, index);
        }
        unbroken_count = if letter.is_ascii_graphic() { unbroken_count + 1 } else { 0 };
        previous = letter;
    }
    push_html(out, text.get(start..).unwrap_or_default());
}
