//! What a firm files a mail by: its reference, and who sent it.

use std::collections::BTreeSet;

use unicode_normalization::UnicodeNormalization as _;

use super::Mail;
use super::spelling::{fold, is_dash};

/// The key in a mail's metadata under which the portal names the user of a shared mailbox.
pub(crate) const SENT_BY: &str = "sent_by";
const NUMBER_DIGITS: usize = 16;
const MAX_WORDS: usize = 8;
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
pub(crate) fn number(exchange: &str) -> &str {
    exchange.get(..NUMBER_DIGITS).unwrap_or(exchange)
}

/// The digits of a mail's number or of its exchange's id, if that is what was typed.
pub(crate) fn read_number(typed: &str) -> Option<String> {
    Some(fold(typed))
        .filter(|digits| digits.len() >= NUMBER_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|letter: char| letter.is_whitespace() || ",;:()".contains(letter))
        .map(fold)
        .filter(|word| !word.is_empty())
}

/// What is looked up for a search.
pub(crate) fn term(typed: &str) -> String {
    words(typed).collect()
}

/// The terms that find a reference: all of it, each of its first words, and all up to such a word.
pub(crate) fn terms(reference: &str) -> BTreeSet<String> {
    let mut terms = BTreeSet::from([term(reference)]);
    // A hyphen may join the parts of a number, or stand between words.
    for text in [reference.to_owned(), reference.replace(is_dash, " ")] {
        let mut start = String::new();
        for word in words(&text).take(MAX_WORDS) {
            start += &word;
            terms.extend([start.clone(), word]);
        }
    }
    terms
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
