//! Finds the rows whose file seems, by its name, to be meant for another row (`tests`).

use std::collections::{BTreeSet, HashMap, HashSet};

use unicode_normalization::UnicodeNormalization as _;

use crate::model::mailing::Row;
use crate::model::spelling::normalize_spelling;

/// The rows with a file whose name has another row's reference or recipient, but not their own.
pub(super) fn find_rows(rows: &[Row]) -> Vec<u32> {
    let mut numbers = BTreeSet::from_iter(rows_with_other_reference(rows));
    numbers.extend(rows_with_other_name(rows));
    numbers.into_iter().collect()
}

fn rows_with_other_reference(rows: &[Row]) -> Vec<u32> {
    let references: HashSet<_> = rows.iter().map(|row| words(&row.content.reference)).collect();
    let word_counts: BTreeSet<_> = references.iter().map(Vec::len).filter(|length| *length > 0).collect();
    let has_others_file = |row: &&Row| {
        let row_reference = words(&row.content.reference);
        row.content.files.iter().map(|file| words(&file.name)).any(|name| {
            let name_parts = || word_counts.iter().flat_map(|length| name.windows(*length));
            name_parts().any(|part| references.contains(part))
                && name_parts().all(|part| part != row_reference)
        })
    };
    rows.iter().filter(has_others_file).map(|row| row.number).collect()
}

/// A file may have only the surname, and two people may share a first name. So a file counts as another row's if it
/// has more words of that row's name than of its own.
fn rows_with_other_name(rows: &[Row]) -> Vec<u32> {
    let (mut owners_by_word, mut file_counts) = (HashMap::<_, Vec<u32>>::new(), HashMap::<_, usize>::new());
    for row in rows {
        for word in name_words(&row.content.name) {
            owners_by_word.entry(word).or_default().push(row.number);
        }
        for word in row.content.files.iter().flat_map(|file| name_words(&file.name)).collect::<HashSet<_>>() {
            *file_counts.entry(word).or_default() += 1;
        }
    }
    // The month in "Statement May 12.pdf" is not the tenant Ida May.
    owners_by_word.retain(|word, owners| {
        file_counts.get(word).is_some_and(|count| *count < rows.len() && *count <= 2 * owners.len())
    });
    let has_others_file = |row: &&Row| {
        row.content.files.iter().any(|file| {
            let mut matches = HashMap::<u32, usize>::new();
            for owner in name_words(&file.name).iter().filter_map(|word| owners_by_word.get(word)).flatten() {
                *matches.entry(*owner).or_default() += 1;
            }
            matches.values().max() > matches.get(&row.number)
        })
    };
    rows.iter().filter(has_others_file).map(|row| row.number).collect()
}

/// The words that can be part of a person's name. Initials are too common to tell anybody apart.
fn name_words(text: &str) -> HashSet<String> {
    let is_name = |word: &String| word.chars().all(char::is_alphabetic) && word.len() > 1;
    words(text).into_iter().filter(is_name).map(|word| normalize_spelling(&word)).collect()
}

/// Splits text into lower-case runs of letters or of digits. Separators are dropped, since a file name can't contain
/// all of them.
pub(super) fn words(text: &str) -> Vec<String> {
    let letters: Vec<_> = text.nfc().flat_map(char::to_lowercase).collect();
    let kind = |letter: &char| (letter.is_alphabetic(), letter.is_numeric());
    let runs = letters.chunk_by(|one, other| kind(one) == kind(other));
    runs.filter(|run| run.iter().all(|letter| letter.is_alphanumeric())).map(String::from_iter).collect()
}
