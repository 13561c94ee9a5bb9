//! What really happened on a bad day, as the test and its relay saw it. Nothing here comes from the gateway's records.

use std::ops::Range;

use fairpost::{Span, Timestamp};
use serde_json::Value;

use super::text;
use crate::killed::faults::relay::QueuedMail;

pub(super) type Period = Range<Timestamp>;

#[derive(Default)]
pub(super) struct Record {
    pub(super) letters: Vec<Letter>,
    /// The periods in which no recipient could answer, including the time that the clock has skipped.
    pub(super) downtimes: Vec<Period>,
    /// The periods that restores have lost: from each backup until its gateway was stopped.
    pub(super) lost_periods: Vec<Period>,
    pub(super) kills: Vec<Timestamp>,
    /// The recipients of signed letters that a clerk has stopped, and nobody has continued.
    pub(super) stopped_recipients: Vec<String>,
    /// The recipients whose delivered mails did not open at the end, each with the page's status.
    pub(super) locked_out: Vec<(String, u16)>,
    /// When example.com's account was closed.
    pub(super) closed_at: Option<Timestamp>,
    /// When a gateway first started with the lower `keep_days`.
    pub(super) lowered_at: Option<Timestamp>,
    /// The administrator's command lines, each with the time of its start.
    pub(super) commands: Vec<(Timestamp, String)>,
}

impl Record {
    /// Whether `at` lies between two outages that are too close for a probe to tell them apart.
    pub(super) fn was_up_briefly(&self, at: Timestamp, probe_delay: Span) -> bool {
        let recovered_at = self.downtimes.iter().map(|downtime| downtime.end).filter(|end| *end <= at).max();
        recovered_at.is_some_and(|recovered_at| {
            self.downtimes.iter().any(|next| at <= next.start && next.start < recovered_at.plus(probe_delay))
        })
    }
}

/// A certified mail. Each has a recipient of its own.
#[derive(Clone, Debug)]
pub(super) struct Letter {
    pub(super) id: String,
    pub(super) from: String,
    pub(super) to: String,
    /// From its submission to its deadline.
    pub(super) lifetime: Period,
    /// Whether it is a row of a mailing.
    pub(super) is_row: bool,
    /// Whether it was submitted after a backup that was restored.
    pub(super) is_lost: bool,
    /// Whether it was open when the cluster was lost, or the CA removed.
    pub(super) is_undecidable: bool,
    /// When its withdrawal was confirmed, and who had asked for it.
    pub(super) withdrawn: Option<(Timestamp, Party)>,
    pub(super) erased_at: Option<Timestamp>,
    /// When its recipient tried to accept it, and whether he could read it then.
    pub(super) accept_attempt: Option<(Timestamp, bool)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Party {
    Sender,
    Provider,
}

impl Letter {
    /// Reads the API's description of a mail.
    pub(super) fn new(mail: &Value, is_row: bool) -> Self {
        let [id, from, to] = ["id", "from", "to"].map(|key| text(&mail[key]).to_owned());
        let lifetime = parse_time(text(&mail["created"]))..parse_time(text(&mail["expires"]));
        Self {
            id,
            from,
            to,
            lifetime,
            is_row,
            is_lost: false,
            is_undecidable: false,
            withdrawn: None,
            erased_at: None,
            accept_attempt: None,
        }
    }

    pub(super) fn accepted_at(&self) -> Option<Timestamp> {
        self.accept_attempt.filter(|(_, has_read)| *has_read).map(|(at, _)| at)
    }

    /// The period until it was withdrawn, was accepted or expired.
    pub(super) fn open_period(&self) -> Period {
        self.lifetime.start
            ..self.withdrawn.map(|(at, _)| at).or(self.accepted_at()).unwrap_or(self.lifetime.end)
    }

    /// When the relay queued mails to its recipient that contain `text`.
    pub(super) fn times_of_mails_with(&self, queued: &[QueuedMail], text: &str) -> Vec<Timestamp> {
        queued
            .iter()
            .filter(|mail| mail.to == self.to && mail.text.contains(text))
            .map(|mail| mail.at)
            .collect()
    }

    pub(super) fn invitations(&self, queued: &[QueuedMail]) -> Vec<Timestamp> {
        self.times_of_mails_with(queued, "Subject: Certified mail from")
    }
}

/// Reads an RFC 3339 time in UTC, to the second.
pub(super) fn parse_time(text: &str) -> Timestamp {
    let fields: Vec<u64> =
        text.split(|char: char| !char.is_ascii_digit()).take(6).map(|field| field.parse().unwrap()).collect();
    let seconds = fields[3] * 3600 + fields[4] * 60 + fields[5];
    Timestamp::from_seconds(midnight(fields[0], fields[1], fields[2]).seconds() + seconds).unwrap()
}

/// The start of a day in UTC.
pub(super) fn midnight(year: u64, month: u64, day: u64) -> Timestamp {
    // In years that begin with March, the leap day comes last.
    let (year, month) = if month < 3 { (year - 1, month + 9) } else { (year, month - 3) };
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day - 719_469;
    Timestamp::from_seconds(days * 86_400).unwrap()
}
