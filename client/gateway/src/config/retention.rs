//! The retention in force, and the dates that follow from it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fairpost::{Address, Timestamp};

use super::{Config, default_keep_days};
use crate::model::custody::{Custody, Period, Periods, SenderSide};
use crate::model::retention::{Configured, Record, Setting, UNKNOWN_DAYS, days};
use crate::model::{Mail, MailOptions};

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

    /// The periods by which the cleanup deletes.
    pub(crate) fn periods_in_force(&self) -> Periods {
        Periods {
            content: Some(Period { days: self.retention_in_force(Setting::ContentDays), reduction: None }),
            evidence: self.evidence_days().map(|days| Period { days, reduction: None }),
            opening_days: self.evidence.opening_days,
        }
    }

    /// The periods for the dates that users are told, which take a scheduled reduction into account.
    pub(crate) fn announced_periods(&self) -> Periods {
        let with_reduction = |setting, period: Option<Period>| {
            let record = self.recorded_retention.values().get(&setting).copied().unwrap_or_default();
            // Right after a start, this gateway has not yet recorded a lower configured value in the database.
            let next =
                || record.next(self.configured_retention(setting), fairpost::now()).scheduled_reduction;
            period.map(|period| Period { reduction: record.scheduled_reduction.or_else(next), ..period })
        };
        let periods = self.periods_in_force();
        Periods {
            content: with_reduction(Setting::ContentDays, periods.content),
            evidence: with_reduction(Setting::EvidenceDays, periods.evidence),
            ..periods
        }
    }

    /// For how many whole days after its deadline a mail keeps its content.
    pub(crate) fn content_days(&self, mail: &Mail) -> u64 {
        self.content_kept_until(mail).distance(mail.expires).millis() / days(1).millis()
    }

    pub(crate) fn content_kept_until(&self, mail: &Mail) -> Timestamp {
        SenderSide::of(mail).content_kept_until(self.announced_periods()).unwrap_or(Timestamp::MAX)
    }

    /// `None` until the provider sets a period.
    pub(crate) fn evidence_kept_until(&self, mail: &Mail) -> Option<Timestamp> {
        SenderSide::of(mail).evidence_kept_until(self.announced_periods())
    }

    /// Until when a recipient can read a letter that he has accepted.
    pub(crate) fn readable_until(&self, custody: &Custody) -> Timestamp {
        custody.readable_until(self.announced_periods())
    }

    /// The period for a new mail's opening; `None` for as long as its other content. A mailing is exempt, because its
    /// summaries bring the sender no evidence.
    pub(crate) fn opening_days_for(&self, sender: &Address, options: &MailOptions) -> Option<u32> {
        let is_exempt = options.is_summarized()
            || self.setting(sender, |profile| profile.keep_content.then_some(())).is_some();
        self.evidence.opening_days.filter(|_| !is_exempt)
    }

    pub(crate) fn opening_days_of(&self, mail: &Mail) -> Option<u32> {
        SenderSide::of(mail).opening_days(self.periods_in_force())
    }

    /// Until when a mail's opening is kept at least.
    pub(crate) fn opening_kept_until(&self, mail: &Mail) -> Timestamp {
        SenderSide::of(mail).opening_kept_until(self.announced_periods()).unwrap_or(Timestamp::MAX)
    }
}
