//! The retention in force, and the dates that follow from it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fairpost::Timestamp;

use super::{Config, default_keep_days};
use crate::model::retention::{Configured, NOTICE, Setting, UNKNOWN, days};
use crate::model::{Mail, MailForPickup};

/// The values that were last read from the database. Clones share them, so they outlast a reload.
#[derive(Clone, Debug, Default)]
pub struct RecordedRetention(Arc<Mutex<BTreeMap<Setting, u32>>>);

impl RecordedRetention {
    pub(crate) fn values(&self) -> MutexGuard<'_, BTreeMap<Setting, u32>> {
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
        let recorded = self.recorded_retention.values().get(&setting).copied();
        recorded.unwrap_or(0).max(self.configured(setting).value)
    }

    /// For how many days after its deadline a mail's evidence is kept; `None` until the provider sets a period.
    pub fn evidence_days(&self) -> Option<u32> {
        let days = self.in_force(Setting::EvidenceDays).max(self.in_force(Setting::ContentDays));
        (days != UNKNOWN).then_some(days)
    }

    /// For how many days after its deadline a mail keeps its content.
    pub(crate) fn content_days(&self, mail: &Mail) -> u32 {
        mail.options.keep_days.unwrap_or(0).max(self.in_force(Setting::ContentDays))
    }

    pub(crate) fn content_kept_until(&self, mail: &Mail) -> Timestamp {
        mail.expires.plus(days(self.content_days(mail)))
    }

    /// Until when a recipient's link works. `mail` is `None` if it came from another provider.
    pub(crate) fn readable_until(&self, delivery: &MailForPickup, mail: Option<&Mail>) -> Timestamp {
        let general = delivery.expires.plus(days(self.in_force(Setting::ContentDays)));
        mail.map_or(general, |mail| self.content_kept_until(mail))
    }

    /// Until when this mail's opening is kept at least; `None` if as long as the mail, or until after an outcome that
    /// it does not have yet. `Store::remove_old_openings` applies the same rule.
    pub fn opening_kept_until(&self, mail: &Mail) -> Option<Timestamp> {
        let (opening, end) = (mail.options.opening, self.content_kept_until(mail));
        if let Some(since) = mail.undecidable_since().filter(|_| opening.days.is_none()) {
            // A sender who is told only after the end still needs time to fetch it.
            return Some(if since < end { end } else { since.plus(NOTICE) });
        }
        let current = self.evidence.opening_days;
        let period = opening.days.filter(|_| !self.keeps_content(&mail.sender))?.max(current);
        let until = match opening.is_unmailed {
            true if period > 0 => mail.decided?.plus(days(period)),
            false if current > 0 && opening.counts_from_outcome => mail.decided?.plus(days(period)),
            false if current > 0 => mail.created.plus(days(period)),
            _ => mail.created,
        };
        Some(until.min(end))
    }
}
