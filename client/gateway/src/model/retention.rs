//! Which retention is in force, given what the database remembers and what one gateway's configuration says.
//!
//! A higher value applies at once, a missing one lowers nothing, and a lower one waits for [`NOTICE_PERIOD`], during
//! which any gateway that does not ask for it calls it off (`queue::tests::retention`).

use fairpost::{Span, Timestamp};

pub(crate) const NOTICE_PERIOD: Span = days(7);
/// The period of an archive from a version that recorded none.
pub(crate) const UNKNOWN_DAYS: u32 = u32::MAX;

pub(crate) const fn days(count: u32) -> Span {
    Span::from_seconds(count as u64 * 86_400)
}

/// A setting with which one gateway could erase what all of them keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Setting {
    ContentDays,
    EvidenceDays,
    /// 0 or 1.
    KeepReferences,
}

impl Setting {
    pub(crate) const ALL: [Self; 3] = [Self::ContentDays, Self::EvidenceDays, Self::KeepReferences];

    /// Its name in the configuration, the database and the metrics.
    pub(crate) const fn key(self) -> &'static str {
        match self {
            Self::ContentDays => "keep_days",
            Self::EvidenceDays => "evidence.keep_days",
            Self::KeepReferences => "evidence.keep_references",
        }
    }

    pub(crate) fn format_value(self, value: u32) -> String {
        if self == Self::KeepReferences { (value > 0).to_string() } else { value.to_string() }
    }
}

/// A setting's value in a configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Configured {
    pub(crate) value: u32,
    /// False if the value is only the default.
    pub(crate) is_explicit: bool,
}

/// What the database remembers of a setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) in_force: u32,
    /// A lower value, and when it applies.
    pub(crate) scheduled_reduction: Option<(u32, Timestamp)>,
}

impl Record {
    /// The record after a gateway has applied its configured value.
    pub(crate) fn next(self, Configured { value, is_explicit }: Configured, now: Timestamp) -> Self {
        if value >= self.in_force || !is_explicit {
            return Self { in_force: value.max(self.in_force), scheduled_reduction: None };
        }
        match self.scheduled_reduction.filter(|(announced, _)| *announced == value) {
            Some((_, effective_at)) if effective_at <= now => {
                Self { in_force: value, scheduled_reduction: None }
            }
            Some(_) => self,
            None => Self { scheduled_reduction: Some((value, now.plus(NOTICE_PERIOD))), ..self },
        }
    }
}
