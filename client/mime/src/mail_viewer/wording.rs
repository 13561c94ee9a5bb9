//! Decides whether two versions of a text have the same words, so that the recipient needs only one.
//!
//! Case, punctuation outside numbers, and link targets make no difference. A list mark or a picture's description is
//! skipped only where the other version has that list item or picture. In doubt, the versions differ.

use std::collections::BTreeSet;

use super::plain_text::is_blank;

const URL_SCHEMES: [&str; 5] = ["https://", "http://", "mailto:", "tel:", "cid:"];
const PICTURE_EXTENSIONS: [&str; 7] = ["png", "jpg", "jpeg", "gif", "webp", "tiff", "heic"];
const MAX_FILE_NAME_BYTES: usize = 80;
/// Bounds the time of a comparison: how many ways to match the words so far are followed.
const MAX_CANDIDATES: usize = 16;

/// What a text says, without its formatting.
#[derive(Default)]
pub(super) struct Wording(Vec<Piece>);

/// A [`Wording`] that is split into words, for several comparisons.
pub(super) struct Words<'a>(Vec<(&'a Piece, Vec<Word>)>);

enum Piece {
    Text(String),
    ListLabel,
    /// With its description.
    Picture(String),
}

struct Word {
    text: String,
    /// It starts a line, and looks like "1." or "b)".
    may_be_list_mark: bool,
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

    pub(super) fn append(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    pub(super) fn words(&self) -> Words<'_> {
        Words(self.0.iter().map(|piece| (piece, piece.words())).collect())
    }
}

impl Words<'_> {
    /// Whether `other` has the same words in the same order.
    pub(super) fn cover(&self, other: &Wording) -> bool {
        let other_words: Vec<Word> = other.0.iter().flat_map(Piece::words).collect();
        let end_of_match = |start: usize, words: &[Word]| {
            let found = other_words.get(start..start + words.len())?;
            found.iter().zip(words).all(|(one, other)| one.text == other.text).then_some(start + words.len())
        };
        let mut positions = BTreeSet::from([0]);
        for (piece, words) in &self.0 {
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
                    Piece::Picture(_) => {
                        // Gmail writes "[image: description]".
                        let has_prefix = next_word.is_some_and(|word| word.text == "image");
                        for start in [position, position + usize::from(has_prefix)] {
                            next_positions.insert(start);
                            next_positions.extend(end_of_match(start, words));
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
            Self::Text(text) | Self::Picture(text) => text.lines().flat_map(words_of_line).collect(),
            Self::ListLabel => Vec::new(),
        }
    }
}

fn words_of_line(mut rest: &str) -> Vec<Word> {
    let (mut words, mut word) = (Vec::<Word>::new(), String::new());
    let mut end_word = |word: &mut String, next: char| {
        if !word.is_empty() {
            let may_be_list_mark = words.is_empty() && is_list_mark(word, next);
            words.push(Word { text: std::mem::take(word), may_be_list_mark });
        }
    };
    while let Some(letter) = rest.chars().next() {
        if let Some(after) = skip_picture_name(rest).or_else(|| skip_url(rest).filter(|_| word.is_empty())) {
            end_word(&mut word, ' ');
            rest = after;
            continue;
        }
        rest = rest.strip_prefix(letter).unwrap_or_default();
        let is_before_digit = rest.starts_with(|next: char| next.is_ascii_digit());
        let is_in_number = is_before_digit && word.ends_with(|last: char| last.is_ascii_digit());
        match letter {
            _ if letter.is_whitespace() || letter == '|' => end_word(&mut word, letter),
            _ if is_blank(letter) || letter == '^' => {}
            '-' | '–' | '−' if is_in_number || is_before_digit && word.is_empty() => word.push('-'),
            _ if is_in_number => word.push(letter),
            // Plain text marks emphasis with these, also within a word.
            '*' | '_' => {}
            _ if letter.is_alphanumeric() && !is_written_without_spaces(letter) => {
                word.extend(letter.to_lowercase())
            }
            _ if is_punctuation(letter) => end_word(&mut word, letter),
            _ => {
                end_word(&mut word, letter);
                end_word(&mut letter.to_string(), ' ');
            }
        }
    }
    end_word(&mut word, ' ');
    words
}

fn skip_url(text: &str) -> Option<&str> {
    let address = URL_SCHEMES.iter().find_map(|scheme| text.strip_prefix(scheme))?;
    Some(address.trim_start_matches(|letter: char| letter.is_ascii_graphic() && !"<>[]\"".contains(letter)))
}

/// Skips a placeholder such as `<logo.png>` or `[image: logo.png]`.
fn skip_picture_name(text: &str) -> Option<&str> {
    let inner = text.strip_prefix(['<', '['])?;
    let inner = inner.strip_prefix("image: ").unwrap_or(inner);
    let end = inner.bytes().take(MAX_FILE_NAME_BYTES).position(|byte| b" >]".contains(&byte))?;
    let (name, rest) = inner.split_at_checked(end)?;
    let extension = name.rsplit_once('.')?.1.to_ascii_lowercase();
    rest.strip_prefix(['>', ']']).filter(|_| PICTURE_EXTENSIONS.contains(&extension.as_str()))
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
