//! Decides whether two versions of a text have the same words, so that the recipient needs only one.
//!
//! Case and punctuation outside numbers make no difference. A list mark, a URL, or a picture's name or description is
//! skipped only if the other version has that list item, link or picture. In doubt, the versions differ.

use std::collections::BTreeSet;

use super::plain_text::is_blank;

const URL_SCHEMES: [&str; 10] =
    ["https://", "http://", "ftp://", "file://", "mailto:", "tel:", "callto:", "sip:", "sms:", "cid:"];
const PICTURE_EXTENSIONS: [&str; 7] = ["png", "jpg", "jpeg", "gif", "webp", "tiff", "heic"];
const MAX_FILE_NAME_BYTES: usize = 80;
/// Bounds the time of a comparison: how many ways to match the words so far are followed.
const MAX_CANDIDATES: usize = 16;

/// What a text says, without its formatting.
#[derive(Default)]
pub(super) struct Wording(Vec<Piece>);

/// A [`Wording`] that is split into words, for several comparisons.
pub(super) struct Words<'a> {
    pieces: Vec<(&'a Piece, Vec<Word>)>,
    /// The link targets that are not also written out. Another version may have them anywhere.
    link_targets: BTreeSet<&'a str>,
}

enum Piece {
    Text(String),
    ListLabel,
    /// With its description.
    Picture(String),
    /// The end of a link. The page shows `label`, the target's host or address, beside it.
    Link {
        target: String,
        label: String,
    },
}

struct Word {
    text: String,
    /// It starts a line, and looks like "1." or "b)".
    may_be_list_mark: bool,
    /// It is a URL, or a picture's file name.
    is_reference: bool,
}

impl Wording {
    pub(super) fn push(&mut self, letter: char) {
        match self.0.last_mut() {
            Some(Piece::Text(text)) => text.push(letter),
            _ => self.0.push(Piece::Text(letter.to_string())),
        }
    }

    pub(super) fn push_paragraph(&mut self, text: &str) {
        self.0.push(Piece::Text(format!("{text}\n")));
    }

    pub(super) fn push_list_label(&mut self) {
        self.0.push(Piece::ListLabel);
    }

    pub(super) fn push_picture(&mut self, description: &str) {
        self.0.push(Piece::Picture(description.to_owned()));
    }

    pub(super) fn push_link(&mut self, target: &str, label: &str) {
        let target = trim_url(target.trim()).to_owned();
        self.0.push(Piece::Link { target, label: label.to_owned() });
    }

    pub(super) fn append(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    pub(super) fn words(&self) -> Words<'_> {
        let pieces: Vec<(&Piece, Vec<Word>)> = self.0.iter().map(|piece| (piece, piece.words())).collect();
        let mut link_targets: BTreeSet<&str> = self.0.iter().filter_map(Piece::link_target).collect();
        for word in pieces.iter().flat_map(|(_, words)| words) {
            link_targets.remove(word.text.as_str());
        }
        Words { pieces, link_targets }
    }
}

impl Words<'_> {
    /// Whether `other` has the same words in the same order.
    pub(super) fn cover(&self, other: &Wording) -> bool {
        let other_words: Vec<Word> = other
            .0
            .iter()
            .filter(|piece| piece.link_target().is_none())
            .flat_map(Piece::words)
            .filter(|word| !(word.is_reference && self.link_targets.contains(word.text.as_str())))
            .collect();
        let end_of_match = |start: usize, words: &[Word]| {
            let found = other_words.get(start..start + words.len())?;
            found.iter().zip(words).all(|(one, other)| one.text == other.text).then_some(start + words.len())
        };
        let mut positions = BTreeSet::from([0]);
        for (piece, words) in &self.pieces {
            if positions.is_empty() {
                return false;
            }
            let mut next_positions = BTreeSet::new();
            for position in positions.into_iter().rev().take(MAX_CANDIDATES) {
                let next_word = other_words.get(position);
                match piece {
                    Piece::Text(_) => next_positions.extend(end_of_match(position, words)),
                    Piece::ListLabel => {
                        let has_mark = next_word.is_some_and(|word| word.may_be_list_mark);
                        next_positions.extend([position, position + usize::from(has_mark)]);
                    }
                    Piece::Picture(_) | Piece::Link { .. } => {
                        // Gmail writes "[image: description]", and a link's address without "mailto:" or "tel:".
                        let has_prefix = piece.link_target().is_none()
                            && next_word.is_some_and(|word| word.text == "image");
                        let starts = [position, position + usize::from(has_prefix)];
                        let ends = starts.into_iter().filter_map(|start| end_of_match(start, words));
                        for end in ends.chain(starts) {
                            let has_reference = other_words.get(end).is_some_and(|word| word.is_reference);
                            next_positions.extend([end, end + usize::from(has_reference)]);
                        }
                    }
                }
            }
            positions = next_positions;
        }
        positions.contains(&other_words.len())
    }
}

impl Piece {
    fn words(&self) -> Vec<Word> {
        match self {
            Self::Text(text) | Self::Picture(text) | Self::Link { label: text, .. } => {
                text.lines().flat_map(words_of_line).collect()
            }
            Self::ListLabel => Vec::new(),
        }
    }

    fn link_target(&self) -> Option<&str> {
        if let Self::Link { target, .. } = self { Some(target.as_str()) } else { None }
    }
}

fn words_of_line(line: &str) -> Vec<Word> {
    let mut rest = skip_letter_bullet(line).unwrap_or(line);
    let (mut words, mut word) = (Vec::<Word>::new(), String::new());
    let end_word = |words: &mut Vec<Word>, word: &mut String, next: char| {
        if !word.is_empty() {
            let may_be_list_mark = words.is_empty() && is_list_mark(word, next);
            words.push(Word { text: std::mem::take(word), may_be_list_mark, is_reference: false });
        }
    };
    while let Some(letter) = rest.chars().next() {
        let url = if word.is_empty() { split_url(rest) } else { None };
        if let Some((reference, after)) = url.or_else(|| split_picture_name(rest)) {
            end_word(&mut words, &mut word, ' ');
            words.push(Word { text: reference.to_owned(), may_be_list_mark: false, is_reference: true });
            rest = after;
            continue;
        }
        rest = rest.strip_prefix(letter).unwrap_or_default();
        let is_before_digit = rest.starts_with(|next: char| next.is_ascii_digit());
        let is_in_number = is_before_digit && word.ends_with(|last: char| last.is_ascii_digit());
        match letter {
            _ if letter.is_whitespace() || letter == '|' => end_word(&mut words, &mut word, letter),
            _ if is_blank(letter) || letter == '^' => {}
            '-' | '–' | '−' if is_in_number || is_before_digit && word.is_empty() => word.push('-'),
            _ if is_in_number => word.push(letter),
            // Plain text marks emphasis with these, also within a word.
            '*' | '_' => {}
            _ if letter.is_alphanumeric() && !is_written_without_spaces(letter) => {
                word.extend(letter.to_lowercase())
            }
            _ if is_punctuation(letter) => end_word(&mut words, &mut word, letter),
            _ => {
                end_word(&mut words, &mut word, letter);
                end_word(&mut words, &mut letter.to_string(), ' ');
            }
        }
    }
    end_word(&mut words, &mut word, ' ');
    words
}

/// Word's second-level bullet is an "o" before a tab, or before the spaces that imitate one.
fn skip_letter_bullet(line: &str) -> Option<&str> {
    let rest = line.trim_start().strip_prefix('o')?;
    let space_count = rest.chars().take_while(|letter| letter.is_whitespace()).count();
    (rest.starts_with('\t') || space_count > 1).then_some(rest)
}

/// The URL at the start of a text, and the rest.
fn split_url(text: &str) -> Option<(&str, &str)> {
    let address = URL_SCHEMES.iter().find_map(|scheme| text.strip_prefix(scheme))?;
    let rest =
        address.trim_start_matches(|letter: char| letter.is_ascii_graphic() && !"<>[]\"".contains(letter));
    Some((trim_url(text.get(..text.len() - rest.len())?), rest))
}

/// Plain text does not show whether punctuation at the end of a URL belongs to it.
fn trim_url(url: &str) -> &str {
    url.trim_end_matches(|letter: char| letter.is_ascii_punctuation())
}

/// The name in a placeholder such as `<logo.png>` or `[image: logo.png]` at the start of a text, and the rest.
fn split_picture_name(text: &str) -> Option<(&str, &str)> {
    let inner = text.strip_prefix(['<', '['])?;
    let inner = inner.strip_prefix("image: ").unwrap_or(inner);
    let end = inner.bytes().take(MAX_FILE_NAME_BYTES).position(|byte| b" >]".contains(&byte))?;
    let (name, rest) = inner.split_at_checked(end)?;
    let extension = name.rsplit_once('.')?.1.to_ascii_lowercase();
    let rest = rest.strip_prefix(['>', ']'])?;
    PICTURE_EXTENSIONS.contains(&extension.as_str()).then_some((name, rest))
}

fn is_list_mark(word: &str, next: char) -> bool {
    let is_number =
        |text: &str, max_digits| text.len() <= max_digits && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_counter = word.chars().count() == 1
        || word.chars().all(|letter| "ivx".contains(letter))
        || is_number(word, 3)
        || word.split('.').all(|level| is_number(level, 2));
    is_counter && matches!(next, '.' | ')') || word == "o"
}

/// Mail programs wrap Thai, Chinese and Japanese between any two letters.
fn is_written_without_spaces(letter: char) -> bool {
    matches!(letter, '\u{e00}'..='\u{eff}' | '\u{2e80}'..='\u{9fff}')
}

/// Also bullets, and the characters with which plain text draws lines. Currency signs and the like are words.
fn is_punctuation(letter: char) -> bool {
    letter.is_ascii_punctuation() && !matches!(letter, '$' | '%')
        || matches!(letter, '«' | '»' | '·' | '\u{2010}'..='\u{2027}' | '\u{2500}'..='\u{25ff}' | '\u{fffc}')
}
