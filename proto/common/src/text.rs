//! Makes untrusted text safe to show on a terminal, in a log or on a page.
//!
//! Certificates and the gateway's records store the results, so a change here changes what they say.

/// `text` with control characters and bidirectional overrides replaced by `�`, and all white space by spaces.
pub fn printable(text: &str) -> String {
    let printable = |character: char| match character {
        _ if character.is_whitespace() => ' ',
        '\u{61C}' | '\u{200E}' | '\u{200F}' | '\u{202A}'..='\u{202E}' | '\u{2066}'..='\u{2069}' => '\u{FFFD}',
        _ if character.is_control() => '\u{FFFD}',
        _ => character,
    };
    text.chars().map(printable).collect()
}

/// The first `max_chars` characters of `text`, made [`printable`].
pub fn excerpt(text: &str, max_chars: usize) -> String {
    printable(&text.chars().take(max_chars).collect::<String>())
}

/// The text in one line, without control, bidirectional or invisible characters. After `max_chars` characters it is cut
/// off, and `…` is appended.
pub fn sanitized_line(text: &str, max_chars: usize) -> String {
    let is_invisible = |character: &char| {
        matches!(character, '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{115f}' | '\u{1160}' | '\u{2800}' | '\u{3164}' | '\u{ffa0}')
    };
    let text: String = text.chars().filter(|character| !is_invisible(character)).collect();
    let words = text.split(|character: char| character.is_whitespace() || character.is_control());
    let mut line = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    if let Some((end, _)) = line.char_indices().nth(max_chars) {
        line.truncate(end);
        line.push('…');
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "\x1b[2J\u{9b}a\r\nb\u{202e}ä";

    #[test]
    fn unprintable_characters_are_replaced() {
        assert_eq!(printable(HOSTILE), "\u{FFFD}[2J\u{FFFD}a  b\u{FFFD}ä");
        assert_eq!(excerpt(HOSTILE, 6), "\u{FFFD}[2J\u{FFFD}a");
    }

    #[test]
    fn a_line_has_only_visible_words_and_shows_where_it_was_cut() {
        assert_eq!(sanitized_line(HOSTILE, 8), "[2J a bä");
        assert_eq!(sanitized_line(HOSTILE, 7), "[2J a b…");
    }
}
