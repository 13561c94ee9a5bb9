//! Plain text: the uuencoded files in it, its blank space, its direction, and its web addresses.

use std::io::{self, BufRead as _, Read as _};

use maud::Html;
use url::Url;

use super::html::{column_lines, frame, plain_blocks};
use super::spooled_content::TempFileRange;
use crate::mail_viewer::push_html;

/// Longer lines are read in chunks.
const MAX_LINE_BYTES: u64 = 4 << 10;
/// Further uuencoded files stay in the text.
const MAX_FILES: usize = 100;
/// Longer runs of blank space are shortened, so that no text hides behind empty pages.
const MAX_EMPTY_LINES: usize = 8;
const MAX_BLANK_CHARS: usize = 200;
/// It would show "009" as "900", so it is dropped.
const RIGHT_TO_LEFT_OVERRIDE: char = '\u{202e}';

/// A text without its uuencoded files.
#[derive(Default)]
pub(super) struct UudecodedText {
    pub(super) text: Vec<u8>,
    pub(super) is_truncated: bool,
    /// Raw names, and content that is still uuencoded.
    pub(super) files: Vec<(Vec<u8>, TempFileRange)>,
}

/// A `begin` line whose `end` has not been seen yet. Until then, what follows counts as text.
struct UuencodeStart {
    name: Vec<u8>,
    content_offset: u64,
    text_length: usize,
    was_truncated: bool,
}

/// Keeps about `limit` bytes of text, and finds the files in all of it.
pub(super) fn extract_uuencoded(content: &TempFileRange, limit: usize) -> io::Result<UudecodedText> {
    let mut extracted = UudecodedText::default();
    let mut input = content.reader();
    let mut line = Vec::new();
    let mut offset = 0;
    let mut begin = None;
    while input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line)? > 0 {
        let (end, trimmed) = (offset + line.len() as u64, line.trim_ascii_end());
        if let Some(name) = uuencode_file_name(trimmed).filter(|_| extracted.files.len() < MAX_FILES) {
            let (text_length, was_truncated) = (extracted.text.len(), extracted.is_truncated);
            begin =
                Some(UuencodeStart { name: name.to_vec(), content_offset: end, text_length, was_truncated });
        } else if trimmed != b"end"
            && begin.is_some()
            && !trimmed.iter().all(|byte| (b' '..=b'`').contains(byte))
        {
            begin = None;
        }
        if let Some(begin) = begin.take_if(|_| trimmed == b"end") {
            extracted.files.push((begin.name, content.slice(begin.content_offset..offset)));
            extracted.text.truncate(begin.text_length);
            extracted.is_truncated = begin.was_truncated;
        } else if extracted.text.len() < limit {
            extracted.text.extend(&line);
        } else {
            extracted.is_truncated = true;
        }
        offset = end;
        line.clear();
    }
    Ok(extracted)
}

/// The name in a line such as `begin 644 name`.
fn uuencode_file_name(line: &[u8]) -> Option<&[u8]> {
    let mut fields = line.strip_prefix(b"begin ")?.splitn(2, |byte| *byte == b' ');
    let is_mode = |mode: &&[u8]| {
        (3..=6).contains(&mode.len()) && mode.iter().all(|digit| (b'0'..=b'7').contains(digit))
    };
    fields.next().filter(is_mode).and(fields.next())
}

/// Whether a character is white space or invisible.
fn is_blank(letter: char) -> bool {
    letter.is_whitespace()
        || matches!(
            letter,
            '\u{ad}' | '\u{34f}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}'
        )
}

/// The text without long gaps and reversed letters.
pub(super) fn legible(text: &str) -> String {
    let (mut line_ends, mut blank_chars) = (0, 0);
    let mut legible_text = String::with_capacity(text.len());
    for letter in text.chars().filter(|letter| *letter != RIGHT_TO_LEFT_OVERRIDE) {
        match letter {
            '\n' => line_ends += 1,
            _ if is_blank(letter) => blank_chars += 1,
            _ => (line_ends, blank_chars) = (0, 0),
        }
        let is_within_limit =
            if letter == '\n' { line_ends <= MAX_EMPTY_LINES + 1 } else { blank_chars <= MAX_BLANK_CHARS };
        if is_within_limit {
            legible_text.push(letter);
        } else if letter.is_whitespace() && !legible_text.ends_with(char::is_whitespace) {
            legible_text.push(' ');
        }
    }
    legible_text
}

/// Browsers take a line's direction from its first letter. This puts a right-to-left mark before lines that are mostly
/// right-to-left but start with a Latin word, such as "Re:".
pub(super) fn with_direction_marks(text: &str) -> String {
    let is_right_to_left =
        |letter| matches!(letter, '\u{590}'..='\u{8ff}' | '\u{fb1d}'..='\u{fdff}' | '\u{fe70}'..='\u{fefc}');
    let mut marked_text = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        let initials =
            line.split_whitespace().filter_map(|word| word.chars().find(|letter| letter.is_alphabetic()));
        let mut word_directions = initials.map(is_right_to_left).peekable();
        if word_directions.peek() == Some(&false)
            && word_directions.map(|is_rtl| if is_rtl { 1 } else { -1 }).sum::<i32>() > 0
        {
            marked_text.push('\u{200f}');
        }
        marked_text.push_str(line);
    }
    marked_text
}

pub(super) fn render(text: &str) -> Html {
    maud::html! { @for block in plain_blocks(text) { div.plain dir="auto" { (linkify(block)) } } }
}

/// A plain text as a letter, whose sheet is as wide as its columns need.
pub(super) fn letter(text: &str) -> Html {
    let columns = column_lines(text);
    let ruler = maud::html! { @for block in plain_blocks(&columns) { div.plain { (block) } } };
    Html::from_already_escaped(frame(true, &ruler.into_string(), &render(text).into_string()))
}

/// Plain text with its web addresses as links. Each is its own label, so it shows where it leads.
fn linkify(plain: &str) -> Html {
    let mut out = String::with_capacity(plain.len() + 256);
    for word in plain.split_inclusive(char::is_whitespace) {
        let url_start = ["https://", "http://"].iter().filter_map(|scheme| word.find(scheme)).min();
        let (before, address) = word.split_at(url_start.unwrap_or(word.len()));
        let address_end = address
            .find(|letter: char| letter.is_whitespace() || "<>\"".contains(letter))
            .unwrap_or(address.len());
        let address_end = address
            .get(..address_end)
            .unwrap_or_default()
            .trim_end_matches(['.', ',', ';', ':', '!', '?', ')', ']', '\''])
            .len();
        let (address, after) = address.split_at(address_end);
        push_html(&mut out, before);
        match Url::parse(address).ok().filter(|url| url.host_str().is_some()) {
            Some(url) => {
                let link = maud::html! {
                    a href=(url.as_str()) target="_blank" rel="noopener noreferrer" { (address) }
                };
                push_html(&mut out, link);
            }
            None => push_html(&mut out, address),
        }
        push_html(&mut out, after);
    }
    Html::from_already_escaped(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_words_decide_a_lines_direction() {
        let text = with_direction_marks("Re: שלום עולם\nשלום EUR\nHe said שלום\n900");
        assert_eq!(text, "\u{200f}Re: שלום עולם\nשלום EUR\nHe said שלום\n900");
    }

    #[test]
    fn addresses_in_plain_text_are_links() {
        let text = linkify("See https://a.example/b?c=1&d=2, <b> or (http://x.example).\nBye").into_string();
        assert_eq!(
            text,
            "See <a href=\"https://a.example/b?c=1&amp;d=2\" target=\"_blank\" rel=\"noopener noreferrer\">\
             https://a.example/b?c=1&amp;d=2</a>, \
             &lt;b&gt; or (<a href=\"http://x.example/\" \
             target=\"_blank\" rel=\"noopener noreferrer\">http://x.example</a>).\nBye"
        );
    }
}
