//! Finds the letters with the same subject that a recipient has, or is about to get.
//!
//! Single mails and mailings ask the same question before they send another (`tests::repeated_letters`).

use std::collections::{BTreeMap, HashMap};

use fairpost::{Address, Timestamp};
use fairpost_common::text::sanitized_line;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::draft_state;
use super::letter::MAX_RECIPIENTS;
use super::mailing::access::VisibleMailing;
use super::questions::Questions;
use super::visit::{Failure, User};
use crate::model::mail_status::State;
use crate::model::mailing::{RowState, UNSENT_RETENTION};
use crate::model::spelling::normalize_spelling;
use crate::model::{AddressOrDomain, Exchange, Mail, MailingId, Stage, is_same, read_address_list};
use crate::storage::store::paginated_queries::MailFilter;
use crate::storage::store::portal_drafts::Draft;

/// How many of the sender's last mailings are compared.
const MAX_COMPARED_MAILINGS: u32 = 10;
/// How many of the newest mails to a recipient are compared, in each stage.
const MAX_COMPARED_MAILS: u32 = 200;
/// How many recipients are looked up at once.
pub(super) const CONCURRENT_LOOKUPS: usize = 8;

/// A letter's reference, however it is spelled.
pub(super) struct Reference(String);

impl Reference {
    pub(super) fn new(text: &str) -> Self {
        Self(normalize_spelling(text))
    }

    /// Whether two letters to one address with one subject may be the same. Only two references tell them apart, as
    /// with a tenant's two flats.
    pub(super) fn may_be_same_letter(&self, other: &Self) -> bool {
        self.0.is_empty() || other.0.is_empty() || self.0 == other.0
    }
}

pub(super) fn lowercase(address: &Address) -> String {
    address.as_str().to_ascii_lowercase()
}

/// A letter that waits in a mailing, is on its way, or was accepted recently.
pub(super) struct EarlierLetter {
    reference: Reference,
    mailing: Option<MailingId>,
    /// `None` while it waits.
    exchange: Option<Exchange>,
}

impl EarlierLetter {
    pub(super) fn is_in(&self, mailing: &MailingId) -> bool {
        self.mailing.as_ref() == Some(mailing)
    }
}

/// By their recipient's address in lower case.
pub(super) struct EarlierLetters(HashMap<String, Vec<EarlierLetter>>);

impl EarlierLetters {
    pub(super) async fn find(
        user: &User,
        sender: &Address,
        subject: &str,
        recipients: Vec<&Address>,
    ) -> Result<Self, Failure> {
        let mut letters = HashMap::<_, Vec<_>>::new();
        // Waiting rows come first, so that one which becomes a mail meanwhile is not missed.
        for other in mailings_with_subject(user, sender, subject).await? {
            let numbers: Vec<_> =
                other.rows_where(|state| state == RowState::Waiting).iter().map(|row| row.number).collect();
            for (row, _) in user.store().mailing_rows(&other.mailing.id, &numbers).await? {
                let mailing = Some(other.mailing.id.clone());
                let letter = EarlierLetter {
                    reference: Reference::new(&row.content.reference),
                    mailing,
                    exchange: None,
                };
                letters.entry(lowercase(&row.recipient)).or_default().push(letter);
            }
        }
        let recipients: BTreeMap<_, _> = recipients.into_iter().map(|to| (lowercase(to), to)).collect();
        let mut lookups = Vec::new();
        for recipient in recipients.into_values() {
            lookups.push(mails_with_subject(user, recipient, subject));
        }
        let mut lookups = stream::iter(lookups).buffered(CONCURRENT_LOOKUPS);
        while let Some(mails) = lookups.try_next().await? {
            for Mail { recipient, exchange, options, .. } in mails {
                letters.entry(lowercase(&recipient)).or_default().push(EarlierLetter {
                    reference: Reference::new(&options.reference.unwrap_or_default()),
                    mailing: options.mailing.map(|row| row.mailing),
                    exchange: Some(exchange),
                });
            }
        }
        Ok(Self(letters))
    }

    /// Those that a letter to this recipient with this reference may repeat.
    pub(super) fn like(&self, recipient: &Address, reference: &str) -> Vec<&EarlierLetter> {
        let letters = self.0.get(&lowercase(recipient)).into_iter().flatten();
        let reference = Reference::new(reference);
        letters.filter(|letter| letter.reference.may_be_same_letter(&reference)).collect()
    }
}

/// The questions before a single mail is sent. The user is asked about `open_original` in another way.
pub(super) async fn questions(
    user: &User,
    draft: &Draft,
    open_original: Option<&Exchange>,
) -> Result<Questions, Failure> {
    let [subject, reference] =
        ["subject", "reference"].map(|name| sanitized_line(draft.fields.get(name), usize::MAX));
    let sender = user.mailbox(draft.fields.get("from")).unwrap_or(&user.address);
    let sent_mails = draft_state::sent_mails(user, draft).await?;
    let mut recipients = read_address_list(draft.fields.get("to"), MAX_RECIPIENTS).unwrap_or_default();
    recipients.retain(|recipient| !sent_mails.iter().any(|mail| is_same(&mail.recipient, recipient)));
    let earlier_letters = EarlierLetters::find(user, sender, &subject, recipients.iter().collect()).await?;
    let mut questions = Questions::default();
    for recipient in &recipients {
        let mut letters = earlier_letters.like(recipient, &reference).into_iter();
        if let Some(letter) =
            letters.find(|letter| open_original.is_none() || letter.exchange.as_ref() != open_original)
        {
            questions.add(
                user.translate_with("portal-doubt-second", "recipient", recipient),
                letter.exchange.clone(),
            );
        }
    }
    Ok(questions)
}

/// The sender's recent mailings with this subject, the newest first.
pub(super) async fn mailings_with_subject(
    user: &User,
    sender: &Address,
    subject: &str,
) -> Result<Vec<VisibleMailing>, Failure> {
    let owner = AddressOrDomain::Address(sender.clone());
    let mut mailings = Vec::new();
    for mailing in user.store().mailings_of(&owner, (i64::MAX, ""), MAX_COMPARED_MAILINGS).await? {
        if is_same_subject(&mailing.metadata.subject, subject) {
            mailings.extend(VisibleMailing::of(user, mailing).await?);
        }
    }
    Ok(mailings)
}

/// A subject that is typed again may differ in letter case or spacing.
fn is_same_subject(subject: &str, other: &str) -> bool {
    normalize_spelling(subject) == normalize_spelling(other)
}

/// The mails with this recipient and subject that are on their way or were accepted recently, among all that the user
/// may see.
async fn mails_with_subject(user: &User, recipient: &Address, subject: &str) -> Result<Vec<Mail>, Failure> {
    let since = Timestamp::from_millis(user.now.millis().saturating_sub(UNSENT_RETENTION.millis()));
    let mut mails = Vec::new();
    for (stage, created_from) in [(Stage::Sealed, None), (Stage::Sent, None), (Stage::Accepted, since)] {
        let filter = MailFilter {
            recipient: Some(recipient.clone()),
            stage: Some(stage),
            created_from,
            ..MailFilter::default()
        };
        for owner in user.visible_scopes() {
            mails.extend(user.store().mails_of(&owner, &filter, None, MAX_COMPARED_MAILS).await?);
        }
    }
    mails.retain(|mail| is_same_subject(&mail.subject, subject) && user.may_see(mail));
    let statuses = user.store().statuses(&mails).await?;
    mails.retain(|mail| {
        let status = statuses.of(mail);
        status.state == State::Accepted || status.is_on_its_way() && mail.is_answerable(user.now)
    });
    Ok(mails)
}
