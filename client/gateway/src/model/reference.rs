//! What a firm files a mail by: its number, its reference, its recipient's name, and who sent it.

use std::collections::BTreeSet;

use fairpost_common::text::sanitized_line;
use unicode_normalization::UnicodeNormalization as _;

use super::spelling::{is_dash, normalize_spelling};
use super::{Exchange, Mail};

/// The key in a mail's metadata under which the portal names the user of a shared mailbox.
pub(crate) const SENT_BY: &str = "sent_by";
const NUMBER_DIGITS: usize = 16;
const MAX_COMPOUNDS: usize = 8;
/// Bounds the size of a query.
const MAX_SEARCH_TERMS: usize = 32;
/// File systems allow 255 bytes, and Windows 260 characters for the whole path.
const MAX_PREFIX_BYTES: usize = 80;

/// The API key, or the user of a shared mailbox. The metadata counts only for mails of version 0.3.0, since every
/// later mail that has metadata also has `sent_by`.
pub(crate) fn sent_by(mail: &Mail) -> Option<&str> {
    mail.options.sent_by.as_ref().or(mail.options.metadata.get(SENT_BY)).map(String::as_str)
}

/// The address of the person who wrote the mail. An API key counts as the sender.
pub(crate) fn author(mail: &Mail) -> &str {
    sent_by(mail).filter(|actor| actor.contains('@')).unwrap_or(mail.sender.as_str())
}

/// The beginning of an exchange's id, by which people name the mail.
pub(crate) fn mail_number(exchange: &Exchange) -> &str {
    exchange.as_str().get(..NUMBER_DIGITS).unwrap_or(exchange.as_str())
}

/// The digits of a mail's number or of its exchange's id, if that is what was typed.
pub(crate) fn read_number(input: &str) -> Option<String> {
    Some(normalize_spelling(input))
        .filter(|digits| digits.len() >= NUMBER_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn split(text: &str, is_separator: impl Fn(char) -> bool) -> Vec<String> {
    let text: String = sanitized_line(text, usize::MAX).nfc().collect();
    text.split(is_separator).map(normalize_spelling).filter(|word| !word.is_empty()).collect()
}

fn words(text: &str) -> Vec<String> {
    split(text, |letter| !letter.is_alphanumeric())
}

/// Splits text into compounds: words that stay joined by slashes and dots, as in a file number.
fn compounds(text: &str) -> Vec<String> {
    split(text, |letter| letter.is_whitespace() || ",;:()".contains(letter))
}

/// Each two adjacent words, joined by a space. No word contains a space, so `1/23` and `12/3` stay distinct.
fn pairs(words: &[String]) -> Vec<String> {
    words.windows(2).map(|pair| pair.join(" ")).collect()
}

/// A reference matches what was typed if it has all terms of one of these lists.
pub(crate) fn search_alternatives(input: &str) -> Vec<Vec<String>> {
    let words = words(input);
    let phrase = if words.len() > 1 { pairs(&words) } else { words };
    // The first term selects the candidates, and a firm's references tend to differ at their end.
    let phrase = phrase.into_iter().rev().take(MAX_SEARCH_TERMS).collect();
    let mut searches = vec![vec![compounds(input).concat()], phrase];
    searches.retain(|terms| !terms.is_empty());
    searches.dedup();
    searches
}

/// The search terms that find a reference: each word and each two adjacent ones. For users who leave out spaces and
/// hyphens, also the whole reference, each of its first [`compounds`], and each prefix that ends with one of those.
pub(crate) fn terms(reference: &str) -> BTreeSet<String> {
    let words = words(reference);
    let mut terms = BTreeSet::from([compounds(reference).concat()]);
    terms.extend(pairs(&words));
    terms.extend(words);
    // A hyphen may join the parts of a number, or stand between words.
    for text in [reference.to_owned(), reference.replace(is_dash, " ")] {
        let mut prefix = String::new();
        for compound in compounds(&text).into_iter().take(MAX_COMPOUNDS) {
            prefix += &compound;
            terms.extend([prefix.clone(), compound]);
        }
    }
    terms
}

/// The search terms of a recipient's name: each word with and without its accents. A leading space keeps them distinct
/// from the terms of references.
pub(crate) fn name_terms(name: &str) -> Vec<[String; 2]> {
    let name: String = sanitized_line(name, usize::MAX).nfc().collect();
    let words = name.rsplit(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());
    let terms = |word: &str| {
        let unaccented: String =
            word.nfd().filter(|letter| !('\u{300}'..='\u{36f}').contains(letter)).collect();
        // These letters have no decomposition.
        let unaccented = unaccented.to_lowercase().replace('ø', "o").replace('ł', "l").replace('đ', "d");
        [word, &unaccented].map(|word| format!(" {}", normalize_spelling(word)))
    };
    words.take(MAX_SEARCH_TERMS).map(terms).collect()
}

/// Puts the letters and digits of the mail's reference before a name. Never use it for a recipient's file.
pub(crate) fn file_name(mail: &Mail, name: &str) -> String {
    let reference: String = mail.options.reference.as_deref().unwrap_or_default().nfc().collect();
    let words = reference.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());
    let mut prefix = words.collect::<Vec<_>>().join("-");
    while prefix.len() > MAX_PREFIX_BYTES {
        prefix.pop();
    }
    if prefix.is_empty() { name.to_owned() } else { format!("{prefix}_{name}") }
}
