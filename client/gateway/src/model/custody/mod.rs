//! Decides who gets which item of a mail, and until when each is kept. It does no I/O, and has no clock.
//!
//! The store derives a [`Custody`] from a mail's rows whenever it needs one, so no restore can make the two disagree.
//! It reads and writes a mail's files only if this type allows it (`store::mail_files`), and deletes only what this
//! type does not keep (`store::purge`).
//!
//! # Guarantees
//!
//! `store::tests::custody` has the table of all readers, items and states.
//!
//! - A recipient gets nothing of a letter that he has not accepted, and never anything that is the sender's alone.
//! - Each party's retention ends only its own access. An item is deleted once neither party keeps it.
//! - An accepted letter stays with its recipient until the date that he was told, also if its sender is removed.
//! - A hold prevents every deletion, and gives nobody access.

mod access;
mod items;
mod retention;

use fairpost::{Protocol, Timestamp, Verdict};

use super::retention::days;
use super::{Mail, Stage};
pub(crate) use items::{Item, MailFile, MailRows, Reader};
pub(crate) use retention::{Backup, Period, Periods};

/// The facts about one exchange.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Custody {
    /// Set if the sender is a customer.
    pub(crate) sent: Option<SenderSide>,
    /// Set if the recipient has a page on this gateway.
    pub(crate) page: Option<RecipientPage>,
    /// Set if the mail is in a customer's register.
    pub(crate) received: Option<RegisterEntry>,
    /// Set for files without a row, which may belong to a mail that a restore has lost.
    pub(crate) orphan: Option<Term>,
    pub(crate) is_held: bool,
    /// Whether the provider has erased the content.
    pub(crate) is_erased: bool,
}

/// What a party's retention is counted from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Term {
    /// The deadline for accepting the mail, at which the provider's periods begin.
    pub(crate) deadline: Timestamp,
    /// The end of a domain's own period, which can only prolong the provider's.
    pub(crate) domain_end: Timestamp,
}

impl Term {
    pub(crate) fn new(deadline: Timestamp, domain_days: Option<u32>) -> Self {
        Self {
            deadline,
            domain_end: domain_days.map_or(Timestamp::EPOCH, |count| deadline.plus(days(count))),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SenderSide {
    pub(crate) term: Term,
    pub(crate) stage: Stage,
    pub(crate) protocol: Protocol,
    pub(crate) created: Timestamp,
    pub(crate) decided: Option<Timestamp>,
    /// When the cluster said that it can no longer decide the mail. A verdict may have come since.
    pub(crate) undecidable: Option<Timestamp>,
    /// The opening's own period; `None` if it is kept like the other content.
    pub(crate) opening_days: Option<u32>,
    /// Whether the sender's content has been deleted.
    pub(crate) is_archived: bool,
    pub(crate) is_account_closed: bool,
    /// Whether the notification of the outcome has yet to be sent.
    pub(crate) awaits_final_notice: bool,
    /// Whether the sender may lack a copy of the opening that she was promised.
    pub(crate) awaits_opening: bool,
}

impl SenderSide {
    /// The facts that the dates for the sender follow from. Pending notifications change none of those dates.
    pub(crate) fn of(mail: &Mail) -> Self {
        Self {
            term: Term::new(mail.expires, mail.options.keep_days),
            stage: mail.stage,
            protocol: mail.protocol,
            created: mail.created,
            decided: mail.decided,
            undecidable: mail.undecidable,
            opening_days: mail.options.opening_days,
            is_archived: mail.is_archived,
            is_account_closed: mail.is_account_closed,
            awaits_final_notice: false,
            awaits_opening: false,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecipientPage {
    pub(crate) deadline: Timestamp,
    /// The verdict, if the page has learned it.
    pub(crate) verdict: Option<Verdict>,
    /// Whether reading may need a second factor or a confirmation.
    pub(crate) is_guarded: bool,
    /// The sender's term, which an accepted letter has inherited when its sender was removed.
    pub(crate) inherited_term: Option<Term>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RegisterEntry {
    pub(crate) term: Term,
    pub(crate) protocol: Protocol,
    /// The verdict, once the entry has its evidence.
    pub(crate) verdict: Option<Verdict>,
    /// Whether the mail needs a second factor, a confirmation, or a key that the gateway lacks.
    pub(crate) is_guarded: bool,
    /// Whether the register no longer claims the letter.
    pub(crate) is_archived: bool,
    pub(crate) is_account_closed: bool,
}

impl Custody {
    /// The verdict, if any side knows it.
    fn verdict(&self) -> Option<Verdict> {
        let sender_verdict = self.sent.as_ref().and_then(|sent| sent.stage.verdict());
        let page_verdict = self.page.as_ref().and_then(|page| page.verdict);
        page_verdict.or(sender_verdict).or_else(|| self.received.as_ref()?.verdict)
    }

    fn is_accepted(&self) -> bool {
        self.verdict() == Some(Verdict::Released)
    }

    /// Whether the recipient has inherited the letter from a sender who has been removed.
    pub(crate) fn has_removed_sender(&self) -> bool {
        self.page.as_ref().is_some_and(|page| page.inherited_term.is_some())
    }

    pub(crate) fn is_guarded(&self) -> bool {
        self.page.as_ref().is_some_and(|page| page.is_guarded)
            || self.received.as_ref().is_some_and(|entry| entry.is_guarded)
    }

    /// Whether a customer keeps the letter for his own period. While the sender's side exists, that is so only for an
    /// accepted letter. A second factor is stored on the sender's side, so a letter behind one ends with that.
    fn register_claims_letter(&self) -> bool {
        self.received.as_ref().is_some_and(|entry| !entry.is_archived)
            && (self.sent.is_none() || self.is_accepted() && !self.is_guarded())
    }

    /// The facts once the provider has removed the sender. The recipient keeps an accepted letter, and a customer also
    /// the evidence of any verdict.
    pub(crate) fn without_sender(&self) -> Self {
        let Some(sent) = &self.sent else { return self.clone() };
        let inherited_term = (self.is_accepted() && !sent.is_archived).then(|| sent.content_term());
        let claims_letter = self.register_claims_letter();
        let page = self.page.clone().filter(|_| inherited_term.is_some() || claims_letter);
        let received = self.received.clone().filter(|_| sent.stage.is_end() || self.is_accepted());
        Self {
            sent: None,
            page: page.map(|page| RecipientPage { verdict: Some(Verdict::Released), inherited_term, ..page }),
            received: received.map(|entry| RegisterEntry { is_archived: !claims_letter, ..entry }),
            ..self.clone()
        }
    }

    /// The facts once the provider has removed the recipient.
    pub(crate) fn without_recipient(&self) -> Self {
        Self { page: None, received: None, ..self.clone() }
    }
}
