//! The retention in force, and the dates that follow from it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fairpost::{Address, Timestamp};

use super::{Config, default_keep_days};
use crate::model::retention::{Configured, NOTICE_PERIOD, Record, Setting, UNKNOWN_DAYS, days};
use crate::model::{Mail, MailForPickup, MailOptions};

const DEFAULT_EVIDENCE_DAYS: u32 = 3653;

/// The values that were last read from the database. Clones share them, so they outlast a reload.
#[derive(Clone, Debug, Default)]
pub struct RecordedRetention(Arc<Mutex<BTreeMap<Setting, Record>>>);

impl RecordedRetention {
    pub(crate) fn values(&self) -> MutexGuard<'_, BTreeMap<Setting, Record>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Config {
    pub(crate) fn configured_retention(&self, setting: Setting) -> Configured {
        let (value, default) = match setting {
            Setting::ContentDays => (self.keep_days, default_keep_days()),
            Setting::EvidenceDays => {
                (self.evidence.keep_days.unwrap_or(DEFAULT_EVIDENCE_DAYS), DEFAULT_EVIDENCE_DAYS)
            }
            Setting::KeepReferences => (self.evidence.keep_references.into(), 0),
        };
        Configured {
            value,
            is_explicit: value != default || self.sources.explicit_settings.contains(&setting),
        }
    }

    /// The higher of a setting's configured value and the one recorded in the database, since lowering is delayed.
    pub(crate) fn retention_in_force(&self, setting: Setting) -> u32 {
        let recorded = self.recorded_retention.values().get(&setting).map(|record| record.in_force);
        recorded.unwrap_or(0).max(self.configured_retention(setting).value)
    }

    /// For how many days after its deadline a mail's evidence is kept; `None` until the provider sets a period.
    pub fn evidence_days(&self) -> Option<u32> {
        let days =
            self.retention_in_force(Setting::EvidenceDays).max(self.retention_in_force(Setting::ContentDays));
        (days != UNKNOWN_DAYS).then_some(days)
    }

    /// The end of a retention period that starts at `deadline`. A scheduled reduction is taken into account, since
    /// users are told this date.
    fn retention_end(&self, setting: Setting, deadline: Timestamp) -> Timestamp {
        let end = deadline.plus(days(self.retention_in_force(setting)));
        let record = self.recorded_retention.values().get(&setting).copied().unwrap_or_default();
        // Right after a start, this gateway has not yet recorded a lower configured value in the database.
        let reduction = record
            .scheduled_reduction
            .or_else(|| record.next(self.configured_retention(setting), fairpost::now()).scheduled_reduction);
        reduction
            .map_or(end, |(lower_days, applies_at)| end.min(applies_at.max(deadline.plus(days(lower_days)))))
    }

    /// For how many whole days after its deadline a mail keeps its content.
    pub(crate) fn content_days(&self, mail: &Mail) -> u64 {
        self.content_kept_until(mail).distance(mail.expires).millis() / days(1).millis()
    }

    pub(crate) fn content_kept_until(&self, mail: &Mail) -> Timestamp {
        let mail_specific_end = mail.expires.plus(days(mail.options.keep_days.unwrap_or(0)));
        // The sender of an undecidable mail needs time to save it, however late it was found to be undecidable.
        let notice_end = mail.undecidable.map_or(Timestamp::EPOCH, |since| since.plus(NOTICE_PERIOD));
        mail_specific_end.max(self.retention_end(Setting::ContentDays, mail.expires)).max(notice_end)
    }

    /// `None` until the provider sets a period.
    pub(crate) fn evidence_kept_until(&self, mail: &Mail) -> Option<Timestamp> {
        let end = self.evidence_days().map(|_| self.retention_end(Setting::EvidenceDays, mail.expires));
        end.map(|end| end.max(self.content_kept_until(mail)))
    }

    /// Until when a recipient's link works. `mail` is `None` if it came from another provider.
    pub(crate) fn readable_until(&self, delivery: &MailForPickup, mail: Option<&Mail>) -> Timestamp {
        let default_end = self.retention_end(Setting::ContentDays, delivery.expires);
        mail.map_or(default_end, |mail| self.content_kept_until(mail))
    }

    /// The period for a new mail's opening; `None` for as long as its other content. A mailing is exempt, because its
    /// summaries bring the sender no evidence.
    pub(crate) fn opening_days_for(&self, sender: &Address, options: &MailOptions) -> Option<u32> {
        let is_exempt = options.is_summarized()
            || self.setting(sender, |profile| profile.keep_content.then_some(())).is_some();
        self.evidence.opening_days.filter(|_| !is_exempt)
    }

    /// The longer of the period that a mail's opening got at submission and the configured one.
    pub(crate) fn opening_days_of(&self, mail: &Mail) -> Option<u32> {
        Some(mail.options.opening_days?.max(self.evidence.opening_days?))
    }

    /// Until when a mail's opening is kept at least. An open mail is assumed to end at its deadline.
    /// `Store::mails_with_old_openings` applies the same rule.
    pub(crate) fn opening_kept_until(&self, mail: &Mail) -> Timestamp {
        let content_end = self.content_kept_until(mail);
        match self.opening_days_of(mail) {
            Some(0) => mail.created,
            Some(count) if mail.undecidable_since().is_none() => {
                mail.decided.unwrap_or(mail.expires).plus(days(count)).min(content_end)
            }
            _ => content_end,
        }
    }
}
