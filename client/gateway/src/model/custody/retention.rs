//! Until when each item is kept, and which files a backup has.

use fairpost::Timestamp;

use super::Item::{File, Rows};
use super::MailFile::{Certificate, Evidence, Header, Opening, Proof, Record, Sealed};
use super::MailRows::{
    Copies, Details, Events, History, Link, MailingRow, ReceivedEntry, ReceivedLetter, Reports, SentRecord,
};
use super::{Custody, Item, MailFile, SenderSide, Term};
use crate::model::Stage;
use crate::model::retention::{NOTICE_PERIOD, days};

/// How much longer a mail is kept while its sender has yet to be notified of the outcome.
const NOTIFICATION_GRACE_DAYS: u32 = 365;

/// The provider's retention settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Periods {
    /// `None`, like the next, keeps items indefinitely.
    pub(crate) content: Option<Period>,
    pub(crate) evidence: Option<Period>,
    /// `None` keeps openings like the other content.
    pub(crate) opening_days: Option<u32>,
}

impl Periods {
    /// With these periods nothing expires, so only an erasure, a removal or a closing deletes an item.
    pub(crate) const UNLIMITED: Self = Self { content: None, evidence: None, opening_days: None };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Period {
    pub(crate) days: u32,
    /// A lower number of days, and when it will apply.
    pub(crate) reduction: Option<(u32, Timestamp)>,
}

/// The end of an item's retention. A later one compares as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Until {
    Deleted,
    Time(Timestamp),
    Indefinite,
}

impl Until {
    const fn time(self) -> Option<Timestamp> {
        match self {
            Self::Time(time) => Some(time),
            Self::Deleted | Self::Indefinite => None,
        }
    }

    const fn only_if(self, is_kept: bool) -> Self {
        if is_kept { self } else { Self::Deleted }
    }
}

/// What a backup does with a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Backup {
    Skip,
    IfPresent,
    /// The mail is damaged without it.
    Required,
}

impl Term {
    fn end(self, period: Option<Period>) -> Until {
        let Some(period) = period else { return Until::Indefinite };
        let end = self.deadline.plus(days(period.days));
        let reduced_end = period.reduction.map(|(count, from)| from.max(self.deadline.plus(days(count))));
        Until::Time(end.min(reduced_end.unwrap_or(end)).max(self.domain_end))
    }

    /// No evidence is deleted before the content.
    fn evidence_end(self, periods: Periods) -> Until {
        self.end(periods.evidence).max(self.end(periods.content))
    }
}

impl SenderSide {
    /// The sender of an undecidable mail needs time to save it, however late it was found to be undecidable.
    pub(super) fn content_term(&self) -> Term {
        let notice_end = self.undecidable.map_or(Timestamp::EPOCH, |since| since.plus(NOTICE_PERIOD));
        Term { domain_end: self.term.domain_end.max(notice_end), ..self.term }
    }

    /// The date that the sender is told for her content; `None` if there is no limit.
    pub(crate) fn content_kept_until(&self, periods: Periods) -> Option<Timestamp> {
        self.content_term().end(periods.content).time()
    }

    /// Likewise for her evidence.
    pub(crate) fn evidence_kept_until(&self, periods: Periods) -> Option<Timestamp> {
        self.content_term().evidence_end(periods).time()
    }

    /// Likewise for the opening. An open mail is assumed to end at its deadline.
    pub(crate) fn opening_kept_until(&self, periods: Periods) -> Option<Timestamp> {
        let outcome_at = self.decided.or(self.undecidable.is_none().then_some(self.term.deadline));
        self.own_opening_end(periods, outcome_at).min(self.content_term().end(periods.content)).time()
    }

    /// The longer of the period that the opening got at submission and the configured one.
    pub(crate) fn opening_days(&self, periods: Periods) -> Option<u32> {
        Some(self.opening_days?.max(periods.opening_days?))
    }

    fn own_opening_end(&self, periods: Periods, outcome_at: Option<Timestamp>) -> Until {
        match (self.opening_days(periods), outcome_at) {
            (Some(0), _) => Until::Time(self.created),
            (Some(count), Some(outcome_at)) => Until::Time(outcome_at.plus(days(count))),
            _ => Until::Indefinite,
        }
    }

    /// When a period that ends at `end` leads to a deletion: never while a verdict is expected.
    fn postpone(&self, end: Until) -> Until {
        match end {
            _ if !self.stage.is_end() && self.undecidable.is_none() => Until::Indefinite,
            Until::Time(end) if self.awaits_final_notice => {
                Until::Time(end.plus(days(NOTIFICATION_GRACE_DAYS)))
            }
            end => end,
        }
    }
}

impl Custody {
    /// Whether anybody keeps the item at this time.
    pub(crate) fn keeps(&self, item: impl Into<Item>, periods: Periods, now: Timestamp) -> bool {
        self.is_held || self.kept_until(item.into(), periods) >= Until::Time(now)
    }

    /// Whether the item may be stored: it is unless it has been deleted for all parties, or is about to be.
    pub(crate) fn is_stored(&self, item: impl Into<Item>) -> bool {
        self.kept_until(item.into(), Periods::UNLIMITED) != Until::Deleted
    }

    /// The date that the recipient is told for an accepted letter.
    pub(crate) fn readable_until(&self, periods: Periods) -> Timestamp {
        let page_term = self.page.as_ref().map(|page| Term::new(page.deadline, None));
        let sender_term = self.sent.as_ref().filter(|sent| !sent.is_archived).map(SenderSide::content_term);
        let ends = [page_term, sender_term].into_iter().flatten().map(|term| term.end(periods.content));
        let ends = ends.chain([self.recipient_keeps(File(Sealed), periods)]);
        ends.filter_map(Until::time).max().unwrap_or(Timestamp::EPOCH)
    }

    pub(crate) fn backup(&self, file: MailFile) -> Backup {
        // A backup's rows must not be older than its evidence, so that of an open mail is left out.
        let is_open = self.sent.as_ref().is_some_and(|sent| !sent.stage.is_end());
        let has_letter = self.sent.as_ref().is_some_and(|sent| !sent.is_archived) || self.page.is_some();
        let has_proof =
            self.sent.is_some() || self.received.as_ref().is_some_and(|entry| entry.verdict.is_some());
        match file {
            _ if !self.is_stored(file) && !self.is_held => Backup::Skip,
            Header | Record => Backup::Skip,
            Proof | Certificate | Evidence if is_open => Backup::Skip,
            Sealed if has_letter && !self.is_erased => Backup::Required,
            Proof if has_proof => Backup::Required,
            Sealed | Opening | Proof | Certificate | Evidence => Backup::IfPresent,
        }
    }

    fn kept_until(&self, item: Item, periods: Periods) -> Until {
        if item == Rows(Link) && self.page.is_none() {
            return Until::Deleted;
        }
        self.sender_keeps(item, periods)
            .max(self.recipient_keeps(item, periods))
            .max(self.orphan_keeps(item, periods))
    }

    fn sender_keeps(&self, item: Item, periods: Periods) -> Until {
        let Some(sent) = &self.sent else { return Until::Deleted };
        let content_end = sent.postpone(sent.content_term().end(periods.content));
        let content = content_end.only_if(!sent.is_archived && !self.is_erased);
        match item {
            File(Opening)
                if sent.stage == Stage::Sealed || sent.awaits_opening || sent.awaits_final_notice =>
            {
                content
            }
            File(Opening) => content.min(sent.own_opening_end(periods, sent.decided)),
            // The sender's evidence says whether the recipient could answer, so his page lasts as long as her content.
            File(Sealed | Header | Certificate) | Rows(Details | Link) => content,
            Rows(MailingRow) => content.only_if(!sent.is_account_closed),
            Rows(Copies) => Until::Indefinite.only_if(!self.is_erased),
            // An erasure leaves these two, so that a program which polls late still learns the outcome.
            Rows(Events) => content_end.only_if(!sent.is_account_closed),
            Rows(Reports) => content_end,
            File(Proof | Evidence | Record) | Rows(SentRecord | History) => {
                sent.postpone(sent.content_term().evidence_end(periods))
            }
            Rows(ReceivedLetter | ReceivedEntry) => Until::Deleted,
        }
    }

    fn recipient_keeps(&self, item: Item, periods: Periods) -> Until {
        let entry = self.received.as_ref();
        let claim = entry.map_or(Until::Deleted, |entry| {
            entry.term.end(periods.content).only_if(!entry.is_archived && !self.is_erased)
        });
        let page_end = match self.page.as_ref().map(|page| page.inherited_term) {
            Some(Some(term)) => term.end(periods.content),
            // Another provider's mail gets its period when it is entered in the register.
            Some(None) if self.sent.is_none() && entry.is_none() => Until::Indefinite,
            _ => Until::Deleted,
        };
        let letter = claim.only_if(self.register_claims_letter()).max(page_end.only_if(!self.is_erased));
        let entry_end = entry.map_or(Until::Deleted, |entry| entry.term.evidence_end(periods));
        match item {
            File(Sealed | Certificate) | Rows(Link) => letter,
            Rows(ReceivedLetter) => claim,
            Rows(ReceivedEntry) => entry_end,
            File(Proof | Evidence | Record) | Rows(History) => entry_end.max(letter),
            File(Opening | Header) | Rows(Details | MailingRow | Copies | Events | Reports | SentRecord) => {
                Until::Deleted
            }
        }
    }

    /// Files without a row are kept as long as their mail could be. The evidence among them may be the last, so it stays
    /// until a person decides.
    fn orphan_keeps(&self, item: Item, periods: Periods) -> Until {
        let Some(term) = self.orphan else { return Until::Deleted };
        match item {
            File(Opening | Sealed | Header | Certificate | Record) => {
                term.end(periods.content).only_if(!self.is_erased)
            }
            File(Proof | Evidence) | Rows(History) => Until::Indefinite,
            Rows(Link | ReceivedLetter | ReceivedEntry)
            | Rows(Details | MailingRow | Copies | Events | Reports | SentRecord) => Until::Deleted,
        }
    }
}
