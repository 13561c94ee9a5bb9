//! A period in which recipients may have been unable to answer.

use fairpost::{Span, Timestamp};

use super::{TimelineEntry, TimelineEventKind, parse_time};

/// An interruption of up to this length is a restart, and no outage.
pub(crate) const RESTART: Span = Span::from_seconds(120);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    pub began: Timestamp,
    /// The present time, while it lasts.
    pub ended: Timestamp,
    /// What failed, unless it was the gateway itself.
    pub reason: String,
}

impl Outage {
    /// Its detail in the timeline: an ISO 8601 interval, followed by the reason.
    pub fn detail(&self) -> String {
        format!("{}/{} {}", self.began, self.ended, self.reason).trim_end().to_owned()
    }

    pub(crate) fn from_detail(detail: &str) -> Option<Self> {
        let (period, reason) = detail.split_once(' ').unwrap_or((detail, ""));
        let (began, ended) = period.split_once('/')?;
        Some(Self {
            began: parse_time(began).ok()?,
            ended: parse_time(ended).ok()?,
            reason: reason.to_owned(),
        })
    }

    pub(crate) fn entry(&self) -> TimelineEntry {
        TimelineEntry { at: self.began, step: TimelineEventKind::Outage, detail: self.detail() }
    }

    pub(crate) fn of_entry(entry: &TimelineEntry) -> Option<Self> {
        Self::from_detail(&entry.detail).filter(|_| entry.step == TimelineEventKind::Outage)
    }
}
