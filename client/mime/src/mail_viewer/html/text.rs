//! Writes a text node, with the places where a line must not break, and where it may.

use super::rules::{RULES, SymbolFont};
use crate::mail_viewer::push_html;

/// Word also writes a symbol font's characters at this offset, in the private use area.
const SYMBOL_OFFSET: u32 = 0xf000;

pub(super) fn write(text: &str, font: Option<&SymbolFont>, out: &mut String) {
    let symbols = font.map(|font| text.chars().map(|letter| to_unicode(letter, font)).collect::<String>());
    let text = symbols.as_deref().unwrap_or(text);
    let (mut markup, mut end) = (String::new(), 0);
    if text.bytes().any(|byte| byte.is_ascii_digit()) {
        for figure in RULES.patterns.figure.find_iter(text) {
            write_with_break_points(text.get(end..figure.start()).unwrap_or_default(), &mut markup);
            markup.extend(["<nobr>", figure.as_str(), "</nobr>"]);
            end = figure.end();
        }
    }
    write_with_break_points(text.get(end..).unwrap_or_default(), &mut markup);
    if markup.contains('<') {
        // In a flex or grid container, each piece would otherwise be an item of its own.
        out.extend(["<data>", &markup, "</data>"]);
    } else {
        out.push_str(&markup);
    }
}

fn to_unicode(letter: char, font: &SymbolFont) -> char {
    let code = u32::from(letter).checked_sub(SYMBOL_OFFSET).and_then(|code| u8::try_from(code).ok());
    font.get(&code.map_or(letter, char::from)).copied().unwrap_or(letter)
}

/// Lets a line break in a long URL or a run of fixed spaces, which would widen the letter. Never beside a digit.
fn write_with_break_points(text: &str, out: &mut String) {
    let limits = &RULES.limits;
    let is_breakable = |letter: char| letter.is_ascii_graphic() && !letter.is_ascii_digit();
    let (mut unbroken_count, mut space_count, mut previous, mut start) = (0, 0, ' ', 0);
    for (index, letter) in text.char_indices() {
        let is_long_word =
            unbroken_count >= limits.unbroken_characters && is_breakable(previous) && is_breakable(letter);
        if is_long_word || space_count == limits.fixed_spaces_per_line {
            push_html(out, text.get(start..index).unwrap_or_default());
            out.push_str("<wbr>");
            (unbroken_count, space_count, start) = (0, 0, index);
        }
        let is_fixed_space = matches!(letter, '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{3000}');
        unbroken_count = if letter.is_ascii_graphic() { unbroken_count + 1 } else { 0 };
        space_count = if is_fixed_space { space_count + 1 } else { 0 };
        previous = letter;
    }
    push_html(out, text.get(start..).unwrap_or_default());
}
