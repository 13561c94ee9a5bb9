//! The retention in force, and the dates that follow from it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fairpost::Timestamp;

use super::{Config, default_keep_days};
use crate::model::retention::{Configured, NOTICE, Record, Setting, UNKNOWN, days};
use crate::model::{Mail, MailForPickup};

/// The values that were last read from the database. Clones share them, so they outlast a reload.
#[derive(Clone, Debug, Default)]
pub struct RecordedRetention(Arc<Mutex<BTreeMap<Setting, Record>>>);

impl RecordedRetention {
    pub(crate) fn values(&self) -> MutexGuard<'_, BTreeMap<Setting, Record>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Config {
    pub(crate) fn configured(&self, setting: Setting) -> Configured {
        let (value, default) = match setting {
            Setting::ContentDays => (self.keep_days, default_keep_days()),
            Setting::EvidenceDays => (self.evidence.keep_days.unwrap_or(0), 0),
            Setting::References => (self.evidence.keep_references.into(), 0),
        };
        Configured { value, is_written: value != default || self.sources.written.contains(&setting) }
    }

    pub(crate) fn in_force(&self, setting: Setting) -> u32 {
        let recorded = self.recorded_retention.values().get(&setting).map(|record| record.in_force);
        recorded.unwrap_or(0).max(self.configured(setting).value)
    }

    /// For how many days after its deadline a mail's evidence is kept; `None` until the provider sets a period.
    pub fn evidence_days(&self) -> Option<u32> {
        let days = self.in_force(Setting::EvidenceDays).max(self.in_force(Setting::ContentDays));
        (days != UNKNOWN).then_some(days)
    }

    /// The end of a period from this deadline on. A lower value that has been announced counts, since people are told
    /// this date.
    fn period_end(&self, setting: Setting, deadline: Timestamp) -> Timestamp {
        let end = deadline.plus(days(self.in_force(setting)));
        let record = self.recorded_retention.values().get(&setting).copied().unwrap_or_default();
        // Right after a start, this gateway has not announced its own value yet.
        let lowered =
            record.lowered.or_else(|| record.next(self.configured(setting), fairpost::now()).lowered);
        lowered.map_or(end, |(value, from)| end.min(from.max(deadline.plus(days(value)))))
    }

    /// For how many whole days after its deadline a mail keeps its content.
    pub(crate) fn content_days(&self, mail: &Mail) -> u64 {
        self.content_kept_until(mail).distance(mail.expires).millis() / days(1).millis()
    }

    pub(crate) fn content_kept_until(&self, mail: &Mail) -> Timestamp {
        let own = mail.expires.plus(days(mail.options.keep_days.unwrap_or(0)));
        // The sender of an undecidable mail needs time to save it, however late it is marked.
        let notice_end = mail.undecidable.map_or(Timestamp::EPOCH, |since| since.plus(NOTICE));
        own.max(self.period_end(Setting::ContentDays, mail.expires)).max(notice_end)
    }

    /// `None` until the provider sets a period.
    pub(crate) fn evidence_kept_until(&self, mail: &Mail) -> Option<Timestamp> {
        let end = self.evidence_days().map(|_| self.period_end(Setting::EvidenceDays, mail.expires));
        end.map(|end| end.max(self.content_kept_until(mail)))
    }

    /// Until when a recipient's link works. `mail` is `None` if it came from another provider.
    pub(crate) fn readable_until(&self, delivery: &MailForPickup, mail: Option<&Mail>) -> Timestamp {
        let general = self.period_end(Setting::ContentDays, delivery.expires);
        mail.map_or(general, |mail| self.content_kept_until(mail))
    }

    /// Whether the domain's `keep_content` applies. A new owner's does not reach a closed account.
    pub(crate) fn keeps_content_of(&self, mail: &Mail) -> bool {
        mail.customer().is_some_and(|sender| self.keeps_content(sender))
    }

    /// Until when this mail's opening is kept at least; `None` if as long as the mail, or until after an outcome that
    /// it does not have yet. `Store::remove_old_openings` applies the same rule.
    pub fn opening_kept_until(&self, mail: &Mail) -> Option<Timestamp> {
        let (opening, end) = (mail.options.opening, self.content_kept_until(mail));
        if mail.undecidable_since().is_some() && opening.days.is_none() {
            return Some(end);
        }
        let current = self.evidence.opening_days;
        let period = opening.days.filter(|_| !self.keeps_content_of(mail))?.max(current);
        let until = match opening.is_unmailed {
            true if period > 0 => mail.decided?.plus(days(period)),
            false if current > 0 && opening.counts_from_outcome => mail.decided?.plus(days(period)),
            false if current > 0 => mail.created.plus(days(period)),
            _ => mail.created,
        };
        Some(until.min(end))
    }
}
