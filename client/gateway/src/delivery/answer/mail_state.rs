//! Whether a recipient can still answer a mail, or read it.

use fairpost::{Protocol, Timestamp, Verdict};

use crate::model::mail_status::{MailFacts, MailStatus, State};
use crate::model::{Mail, MailForPickup};

/// A mail's state from the recipient's point of view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MailState {
    /// It can be accepted.
    Open,
    Accepted,
    /// Its deadline has passed, but it may have been accepted in time: only the cluster knows.
    PastDeadline,
    /// It has this verdict, and will never be opened.
    Ended(Verdict),
    /// It has no verdict, and its cluster can no longer reach one.
    Undecidable,
}

impl MailState {
    /// `sent_mail` is the sender's side of the mail, if she is a customer.
    pub(crate) fn of(delivery: &MailForPickup, sent_mail: Option<&Mail>, now: Timestamp) -> Self {
        match delivery.verdict.and_then(Verdict::from_code) {
            Some(Verdict::Released) => return Self::Accepted,
            Some(verdict) => return Self::Ended(verdict),
            None => {}
        }
        // The sender's record of the mail may have a verdict that the recipient's lacks.
        match sent_mail.map(|mail| MailStatus::of(MailFacts::of(mail)).state) {
            Some(State::Accepted) => Self::Accepted,
            Some(State::Refused) => Self::Ended(Verdict::Refused),
            Some(State::Expired) => Self::Ended(Verdict::Expired),
            Some(State::Withdrawn | State::Undeliverable) => Self::Ended(Verdict::Withdrawn),
            Some(State::Undecidable) => Self::Undecidable,
            _ if now < delivery.expires => Self::Open,
            // Accepting needs an identity, so a mail without one can't have been accepted in time.
            _ if delivery.identity.is_some() || delivery.protocol == Protocol::Cmp2 => Self::PastDeadline,
            _ => Self::Ended(Verdict::Expired),
        }
    }
}
