//! The likely slips that a user must confirm before letters leave. Starting and continuing a mailing both ask here.
//!
//! A confirmation covers only the questions that its page has shown (`portal::tests::mailing::confirmations`).

use std::collections::{HashMap, HashSet};

use fairpost::{Address, Timestamp};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use maud::{Html, html};

use super::access::VisibleMailing;
use super::check::{CONCURRENT_LOOKUPS, DraftMailing};
use super::columns::column_name;
use crate::frontends::portal::visit::{Failure, User};
use crate::frontends::portal::{doubts, session};
use crate::model::mailing::{Mailing, Row, RowState, UNSENT_RETENTION};
use crate::model::{AddressOrDomain, Mail, Stage};
use crate::storage::store::portal_drafts::Fields;

/// How many of the sender's last mailings are compared with this one.
const MAX_COMPARED_MAILINGS: u32 = 10;

pub(super) struct Questions(Vec<String>);

impl Questions {
    pub(super) async fn at_start(user: &User, draft_mailing: &DraftMailing) -> Result<Self, Failure> {
        let DraftMailing { mailing, plan, .. } = draft_mailing;
        let mut questions = Self::about_repeated_rows(user, &repeated_rows(user, mailing, &plan.rows).await?);
        questions.add_rows(user, "mailing-doubt-address", &plan.rows_sharing_address);
        questions.add_rows(user, "mailing-doubt-phone", &rows_sharing_phone_number(&plan.rows));
        for column in &plan.unused_file_columns {
            questions.0.push(user.translate_with("mailing-doubt-files", "column", column_name(*column)));
        }
        Ok(questions)
    }

    pub(super) fn about_repeated_rows(user: &User, numbers: &[u32]) -> Self {
        let mut questions = Self(Vec::new());
        questions.add_rows(user, "mailing-doubt-repeated", numbers);
        questions
    }

    fn add_rows(&mut self, user: &User, id: &str, numbers: &[u32]) {
        let runs = numbers.chunk_by(|one, next| one + 1 == *next).map(|run| match run {
            [first, _, .., last] => format!("{first}–{last}"),
            _ => run.iter().map(u32::to_string).collect::<Vec<_>>().join(", "),
        });
        let rows = runs.collect::<Vec<_>>().join(", ");
        self.0.extend((!rows.is_empty()).then(|| user.translate_with(id, "rows", rows)));
    }

    /// The value of a form's field `confirmed` that answers exactly these questions.
    pub(super) fn digest(&self) -> String {
        session::digest(&self.0.iter().map(String::as_str).collect::<Vec<_>>())
    }

    pub(super) fn are_confirmed(&self, fields: &Fields) -> bool {
        self.0.is_empty() || fields.get("confirmed") == self.digest()
    }

    pub(super) fn render(&self) -> Html {
        html! { @for question in &self.0 { p.warning { (question) } } }
    }

    /// The questions, and the box that confirms them.
    pub(super) fn render_with_checkbox(&self, user: &User) -> Html {
        html! {
            @if !self.0.is_empty() {
                (self.render())
                label.check {
                    input type="checkbox" name="confirmed" value=(self.digest()) required;
                    (user.translate("mailing-confirm"))
                }
            }
        }
    }
}

pub(super) fn lowercase(address: &Address) -> String {
    address.as_str().to_ascii_lowercase()
}

/// The sender's other recent mailings with this one's subject, the newest first.
pub(super) async fn similar_mailings(user: &User, mailing: &Mailing) -> Result<Vec<VisibleMailing>, Failure> {
    let owner = AddressOrDomain::Address(mailing.sender.clone());
    let mut similar = Vec::new();
    for other in user.store().mailings_of(&owner, (i64::MAX, ""), MAX_COMPARED_MAILINGS).await? {
        if other.id != mailing.id && other.metadata.subject == mailing.metadata.subject {
            similar.extend(VisibleMailing::of(user, other).await?);
        }
    }
    Ok(similar)
}

/// The numbers of those rows whose recipient has a letter with the same subject and reference from outside this
/// mailing: one that waits to be sent, is open, or was accepted and is recent.
pub(super) async fn repeated_rows(user: &User, mailing: &Mailing, rows: &[Row]) -> Result<Vec<u32>, Failure> {
    let mut letters = HashSet::new();
    // Waiting rows have no mails yet, so the lookup below would miss them.
    for other in similar_mailings(user, mailing).await? {
        let numbers: Vec<_> =
            other.rows_where(|state| state == RowState::Waiting).iter().map(|row| row.number).collect();
        let waiting_rows = user.store().mailing_rows(&other.mailing.id, &numbers).await?;
        letters.extend(
            waiting_rows.into_iter().map(|(row, _)| (lowercase(&row.recipient), row.content.reference)),
        );
    }
    let since = Timestamp::from_millis(mailing.created.millis().saturating_sub(UNSENT_RETENTION.millis()));
    let recipients: HashMap<_, _> =
        rows.iter().map(|row| (lowercase(&row.recipient), &row.recipient)).collect();
    let mut lookups = Vec::new();
    for recipient in recipients.into_values() {
        lookups.push(async move {
            let subject = &mailing.metadata.subject;
            let mut mails = doubts::pending_mails_with_subject(user, recipient, subject).await?;
            mails.extend(doubts::mails_with_subject(user, recipient, subject, Stage::Accepted, since).await?);
            Ok::<_, Failure>(mails)
        });
    }
    let mut lookups = stream::iter(lookups).buffered(CONCURRENT_LOOKUPS);
    let is_other = |mail: &Mail| mail.options.mailing.as_ref().is_none_or(|row| row.mailing != mailing.id);
    while let Some(mails) = lookups.try_next().await? {
        let mails = mails.into_iter().filter(is_other);
        letters.extend(
            mails.map(|mail| (lowercase(&mail.recipient), mail.options.reference.unwrap_or_default())),
        );
    }
    let is_repeated =
        |row: &&Row| letters.contains(&(lowercase(&row.recipient), row.content.reference.clone()));
    Ok(rows.iter().filter(is_repeated).map(|row| row.number).collect())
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
