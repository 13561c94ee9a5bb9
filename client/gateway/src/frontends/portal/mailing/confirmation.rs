//! The questions that a user must confirm before a mailing starts or continues
//! (`portal::tests::mailing::confirmations`).

use std::collections::{HashMap, HashSet};

use super::check::DraftMailing;
use super::swapped_files;
use super::table::column_name;
use crate::frontends::portal::questions::Questions;
use crate::frontends::portal::repeated_letters::{EarlierLetters, Reference, lowercase};
use crate::frontends::portal::visit::{Failure, User};
use crate::model::mailing::{Mailing, Row};

pub(super) async fn questions_at_start(
    user: &User,
    draft_mailing: &DraftMailing,
) -> Result<Questions, Failure> {
    let DraftMailing { mailing, plan, .. } = draft_mailing;
    let mut questions = questions_about_repeated_rows(user, &repeated_rows(user, mailing, &plan.rows).await?);
    // Rows with different names have their own question.
    let mut doubled_rows = doubled_rows(&plan.rows);
    doubled_rows.retain(|number| !plan.rows_sharing_address.contains(number));
    questions.add_rows(user, "mailing-doubt-doubled", &doubled_rows);
    questions.add_rows(user, "mailing-doubt-address", &plan.rows_sharing_address);
    questions.add_rows(user, "mailing-doubt-phone", &rows_sharing_phone_number(&plan.rows));
    questions.add_rows(user, "mailing-doubt-swapped", &swapped_files::find_rows(&plan.rows));
    for column in &plan.unused_file_columns {
        questions.add(user.translate_with("mailing-doubt-files", "column", column_name(*column)), None);
    }
    Ok(questions)
}

pub(super) fn questions_about_repeated_rows(user: &User, numbers: &[u32]) -> Questions {
    let mut questions = Questions::default();
    questions.add_rows(user, "mailing-doubt-second", numbers);
    questions
}

/// The numbers of the rows that may repeat a letter from outside this mailing.
pub(super) async fn repeated_rows(user: &User, mailing: &Mailing, rows: &[Row]) -> Result<Vec<u32>, Failure> {
    let recipients = rows.iter().map(|row| &row.recipient).collect();
    let letters = EarlierLetters::find(user, &mailing.sender, &mailing.metadata.subject, recipients).await?;
    let is_repeated = |row: &&Row| {
        letters.like(&row.recipient, &row.content.reference).iter().any(|letter| !letter.is_in(&mailing.id))
    };
    Ok(rows.iter().filter(is_repeated).map(|row| row.number).collect())
}

/// The rows that may be the same letter as another row.
fn doubled_rows(rows: &[Row]) -> Vec<u32> {
    let mut by_address = HashMap::<_, Vec<_>>::new();
    for row in rows {
        by_address
            .entry(lowercase(&row.recipient))
            .or_default()
            .push((row.number, Reference::new(&row.content.reference)));
    }
    let is_doubled = |row: &&Row| {
        let reference = Reference::new(&row.content.reference);
        let mut letters = by_address.get(&lowercase(&row.recipient)).into_iter().flatten();
        letters.any(|(number, other)| *number != row.number && reference.may_be_same_letter(other))
    };
    rows.iter().filter(is_doubled).map(|row| row.number).collect()
}

/// The rows whose mobile number also gets the codes for another address.
fn rows_sharing_phone_number(rows: &[Row]) -> Vec<u32> {
    let mut addresses = HashMap::<_, HashSet<_>>::new();
    for row in rows.iter().filter(|row| !row.content.phone.is_empty()) {
        addresses.entry(&row.content.phone).or_default().insert(lowercase(&row.recipient));
    }
    let is_shared = |row: &&Row| addresses.get(&row.content.phone).is_some_and(|all| all.len() > 1);
    rows.iter().filter(is_shared).map(|row| row.number).collect()
}
