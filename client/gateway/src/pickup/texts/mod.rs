//! What the pages and the mails with codes say, in each language.
//!
//! In all texts `{sender}`, `{recipient}` and the like stand for facts, which [`fill`] puts there. They become text in a page, never markup.

mod english;
mod german;
mod italian;

use fairpost::{Span, Timestamp};
use time::OffsetDateTime;

use crate::i18n::Language;
pub(super) use crate::i18n::fill;

/// All texts in one language.
pub(super) struct Texts {
    /// The language's own name.
    pub(super) name: &'static str,
    pub(super) months: [&'static str; 12],
    /// `{day}`, `{month}`, `{year}`, `{time}`.
    pub(super) date: &'static str,
    /// One and several of each: days, hours, minutes.
    pub(super) spans: [[&'static str; 2]; 3],
    /// `{span}`.
    pub(super) remaining: &'static str,

    pub(super) from: &'static str,
    pub(super) to: &'static str,
    pub(super) copy: &'static str,
    pub(super) sent: &'static str,
    pub(super) until: &'static str,
    pub(super) languages: &'static str,
    pub(super) footer: &'static str,

    pub(super) look: Look,
    pub(super) code: Code,
    pub(super) decline: Decline,
    pub(super) ends: Ends,
    pub(super) faults: Faults,
    pub(super) read: Reading,
    pub(super) mail: CodeMail,
}

/// The page behind the link.
pub(super) struct Look {
    pub(super) title: &'static str,
    pub(super) meaning: &'static str,
    pub(super) you_read: &'static str,
    pub(super) sender_proves: &'static str,
    pub(super) nothing_yet: &'static str,
    pub(super) otherwise: &'static str,
    /// The same page once the mail was accepted.
    pub(super) accepted: &'static str,
    pub(super) read_again: &'static str,
    /// The same page after the deadline, where the mail may have been accepted in time.
    pub(super) late: &'static str,
    pub(super) late_help: &'static str,
}

/// The two steps with the code.
pub(super) struct Code {
    pub(super) first: &'static str,
    pub(super) why: &'static str,
    pub(super) send: &'static str,
    pub(super) second: &'static str,
    pub(super) label: &'static str,
    pub(super) hint: &'static str,
    pub(super) accept: &'static str,
    pub(super) read: &'static str,
    pub(super) ask: &'static str,
    pub(super) decline: &'static str,
    pub(super) missed: &'static str,
    pub(super) again: &'static str,
    pub(super) missing: &'static str,
    pub(super) wrong: &'static str,
    pub(super) old: &'static str,
    pub(super) closed: &'static str,
    pub(super) too_many: &'static str,
    pub(super) unsent: &'static str,
    pub(super) bounced: &'static str,
}

/// Asking once more before a mail is declined.
pub(super) struct Decline {
    pub(super) title: &'static str,
    pub(super) meaning: &'static str,
    pub(super) sure: &'static str,
    pub(super) back: &'static str,
}

/// The mail has come to an end without its being accepted.
pub(super) struct Ends {
    pub(super) expired: [&'static str; 2],
    pub(super) withdrawn: [&'static str; 2],
    pub(super) undeliverable: [&'static str; 2],
    pub(super) refused: [&'static str; 2],
}

/// What went wrong, and what to do: title and text.
pub(super) struct Faults {
    pub(super) no_mail: [&'static str; 2],
    pub(super) later: [&'static str; 2],
    pub(super) try_again: &'static str,
    pub(super) undecided: [&'static str; 2],
    pub(super) identify: [&'static str; 2],
    pub(super) elsewhere: [&'static str; 2],
    pub(super) ours: [&'static str; 2],
    pub(super) certificate_rejected: [&'static str; 2],
    pub(super) foreign_key: [&'static str; 2],
    pub(super) fraud: [&'static str; 2],
    pub(super) fraud_proof: [&'static str; 2],
    pub(super) back: &'static str,
}

/// The opened mail.
pub(super) struct Reading {
    pub(super) no_subject: &'static str,
    pub(super) text: &'static str,
    pub(super) remote_pictures: &'static str,
    pub(super) alone: &'static str,
    pub(super) links: &'static str,
    pub(super) cut: &'static str,
    pub(super) empty: &'static str,
    pub(super) unreadable: &'static str,
    pub(super) files: &'static str,
    pub(super) file: &'static str,
    pub(super) forwarded: &'static str,
    /// The heading of the omissions.
    pub(super) incomplete: &'static str,
    pub(super) encrypted: &'static str,
    pub(super) wrapper: &'static str,
    pub(super) styles: &'static str,
    pub(super) pictures: &'static str,
    pub(super) embedded: &'static str,
    pub(super) text_pictures: &'static str,
    pub(super) sources: &'static str,
    /// The name of such a file that has none: `{number}`.
    pub(super) source: &'static str,
    pub(super) event: &'static str,
    pub(super) event_cancelled: &'static str,
    pub(super) event_start: &'static str,
    pub(super) event_end: &'static str,
    pub(super) event_place: &'static str,
    pub(super) event_organizer: &'static str,
    pub(super) event_recurring: &'static str,
    /// `{day}`, `{month}`, `{year}`.
    pub(super) event_day: &'static str,
    pub(super) keep: &'static str,
    pub(super) whole: &'static str,
    pub(super) whole_help: &'static str,
    pub(super) deliver: &'static str,
    pub(super) deliver_help: &'static str,
    pub(super) delivered: [&'static str; 2],
    pub(super) undelivered: [&'static str; 2],
    pub(super) leave: &'static str,
    pub(super) leave_help: &'static str,
    pub(super) left: [&'static str; 2],
    pub(super) to_mail: &'static str,
}

/// The mail that brings the code.
pub(super) struct CodeMail {
    pub(super) name: &'static str,
    pub(super) subject: &'static str,
    pub(super) text: &'static str,
}

impl Texts {
    /// The texts in this language.
    pub(super) const fn of(language: Language) -> &'static Self {
        match language {
            Language::English => &english::TEXTS,
            Language::German => &german::TEXTS,
            Language::Italian => &italian::TEXTS,
        }
    }

    /// A time with its date. Nobody tells a server where its reader lives, so it is in UTC, and says so.
    pub(super) fn date(&self, at: Timestamp) -> String {
        let at = moment(at);
        let month = self.months.get(usize::from(u8::from(at.month())) - 1).copied().unwrap_or_default();
        let (day, year) = (at.day().to_string(), at.year().to_string());
        let facts = [("day", day.as_str()), ("month", month), ("year", &year), ("time", &clock(at))];
        fill(self.date, &facts)
    }

    /// The time of day until when something holds, and how long that is.
    pub(super) fn until(&self, now: Timestamp, at: Timestamp) -> String {
        let remaining = self.remaining(now, at);
        let time = clock(moment(at));
        if remaining.is_empty() { format!("{time} UTC") } else { format!("{time} UTC ({remaining})") }
    }

    /// How long it is until then, in one unit: it helps whoever does not think in UTC. Nothing if it is over.
    pub(super) fn remaining(&self, now: Timestamp, until: Timestamp) -> String {
        let minutes = until.millis().saturating_sub(now.millis()) / 60_000;
        let [days, hours, minutes_words] = self.spans;
        let (number, [one, several]) = match minutes {
            0 => return String::new(),
            1..120 => (minutes, minutes_words),
            120..2880 => (minutes / 60, hours),
            _ => (minutes / 1440, days),
        };
        let span = format!("{number} {}", if number == 1 { one } else { several });
        fill(self.remaining, &[("span", &span)])
    }
}

/// The longest pause that a page speaks of: an hour.
pub(super) const HOUR: Span = Span::from_seconds(3600);

fn moment(at: Timestamp) -> OffsetDateTime {
    let seconds = i64::try_from(at.seconds()).unwrap_or_default();
    OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

fn clock(at: OffsetDateTime) -> String {
    format!("{:02}:{:02}", at.hour(), at.minute())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_are_not_looked_into_again() {
        let filled = fill(
            "{sender} writes {nothing}to {recipient}",
            &[("sender", "{recipient}"), ("recipient", "ben")],
        );
        assert_eq!(filled, "{recipient} writes to ben");
    }

    #[test]
    fn dates_are_in_words_of_each_language() {
        let at = Timestamp::from_seconds(1_798_121_100).unwrap();
        let dates = Language::ALL.map(|language| Texts::of(language).date(at));
        assert_eq!(
            dates,
            [
                "24 December 2026, 14:05 UTC",
                "24. Dezember 2026, 14:05 Uhr (UTC)",
                "24 dicembre 2026, ore 14:05 (UTC)"
            ]
        );
        let english = Texts::of(Language::English);
        let remaining = |seconds| english.remaining(at, at.plus(Span::from_seconds(seconds)));
        assert_eq!(
            [remaining(259_200), remaining(7_200), remaining(60), remaining(0)],
            ["in 3 days", "in 2 hours", "in 1 minute", ""]
        );
    }
}
