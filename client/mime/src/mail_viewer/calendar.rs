//! The events in an iCalendar part (RFC 5545), as far as a reader needs them: what, when and where.

use maud::{Html, html};
use time::macros::format_description;
use time::{Date, Duration, PrimitiveDateTime, Time};

use super::plain_text;
use crate::mail_viewer::Texts;
use crate::mime::charset;

#[derive(Default, PartialEq)]
pub struct Event {
    summary: String,
    start: Option<EventTime>,
    end: Option<EventTime>,
    duration: Option<Duration>,
    location: String,
    organizer: String,
    description: String,
    is_recurring: bool,
    is_cancelled: bool,
}

/// A time in the sender's zone. It is not converted, since the reader's zone is unknown.
#[derive(Clone, PartialEq)]
enum EventTime {
    Day(Date),
    Time { at: PrimitiveDateTime, zone: String },
    Unparsed(String),
}

/// The first `limit` events.
pub(super) fn events(calendar: &[u8], charset_label: Option<&str>, limit: usize) -> Vec<Event> {
    // Lines are unfolded as bytes, because they can be folded within a character.
    let mut unfolded = Vec::with_capacity(calendar.len());
    for line in calendar.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line)) {
        match line {
            [b' ' | b'\t', rest @ ..] => unfolded.extend(rest),
            _ => unfolded.extend(b"\n".iter().chain(line)),
        }
    }
    let unfolded = charset::decode(&unfolded, charset_label);
    let mut events = Vec::new();
    let mut current = None;
    let mut is_cancelled = false;
    // The depth of components within the event, such as alarms, which have properties of the same names.
    let mut depth = 0;
    for (name, parameters, value) in unfolded.lines().filter_map(content_line) {
        match (name.to_ascii_uppercase().as_str(), &mut current) {
            ("METHOD", None) => is_cancelled = value.eq_ignore_ascii_case("CANCEL"),
            ("BEGIN", None) if value.eq_ignore_ascii_case("VEVENT") && events.len() < limit => {
                current = Some(Event { is_cancelled, ..Event::default() });
            }
            ("BEGIN", Some(_)) => depth += 1,
            ("END", Some(_)) if depth > 0 => depth -= 1,
            ("END", Some(_)) => events.extend(current.take()),
            (name, Some(event)) if depth == 0 => event.set_property(name, parameters, value),
            _ => {}
        }
    }
    events.extend(current);
    events
}

/// Splits `NAME;PARAMETERS:VALUE`.
fn content_line(line: &str) -> Option<(&str, &str, &str)> {
    let mut is_quoted = false;
    let (head, value) = line.split_once(|letter| {
        is_quoted ^= letter == '"';
        letter == ':' && !is_quoted
    })?;
    let (name, parameters) = head.split_once(';').unwrap_or((head, ""));
    Some((name, parameters, value.trim()))
}

fn parameter<'a>(parameters: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = parameters.split(';').filter_map(|parameter| parameter.split_once('='));
    pairs.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim_matches('"'))
}

fn unescape(value: &str) -> String {
    let unescape =
        |chunk: &str| chunk.replace("\\n", "\n").replace("\\N", "\n").replace("\\,", ",").replace("\\;", ";");
    value.split("\\\\").map(unescape).collect::<Vec<_>>().join("\\").trim().to_owned()
}

/// A duration such as `P1DT2H30M`.
fn parse_duration(value: &str) -> Option<Duration> {
    let mut seconds = 0_i64;
    for term in
        value.trim_start_matches('+').strip_prefix('P')?.replace('T', "").split_inclusive(char::is_alphabetic)
    {
        let (number, unit) = term.split_at_checked(term.len() - 1)?;
        let units = [("W", 604_800), ("D", 86_400), ("H", 3600), ("M", 60), ("S", 1)];
        let (_, factor) = units.into_iter().find(|(name, _)| *name == unit)?;
        seconds = seconds.checked_add(i64::from(number.parse::<u32>().ok()?) * factor)?;
    }
    Some(Duration::seconds(seconds))
}

impl Event {
    fn set_property(&mut self, name: &str, parameters: &str, value: &str) {
        match name {
            "SUMMARY" => self.summary = unescape(value),
            "LOCATION" => self.location = unescape(value),
            "DESCRIPTION" => self.description = unescape(value),
            "DTSTART" => self.start = Some(EventTime::parse(parameters, value)),
            "DTEND" => self.end = Some(EventTime::parse(parameters, value)),
            "DURATION" => self.duration = parse_duration(value),
            "RRULE" | "RDATE" => self.is_recurring = true,
            "STATUS" => self.is_cancelled |= value.eq_ignore_ascii_case("CANCELLED"),
            "ORGANIZER" => {
                let address = value.split_once(':').map_or(value, |(_, address)| address);
                let name = parameter(parameters, "CN");
                self.organizer =
                    name.map_or_else(|| address.to_owned(), |name| format!("{name} <{address}>"));
            }
            _ => {}
        }
    }

    /// The end as people state it: an all-day event's DTEND is the day after its last day.
    fn inclusive_end(&self) -> Option<EventTime> {
        let end = self.end.clone().or_else(|| self.start.clone()?.checked_add(self.duration?))?;
        let last = if let EventTime::Day(day) = end { EventTime::Day(day.previous_day()?) } else { end };
        Some(last).filter(|last| Some(last) != self.start.as_ref())
    }

    pub fn render(&self, texts: &dyn Texts) -> Html {
        let format_time = |time: Option<EventTime>| time.map(|time| time.text(texts));
        let rows = [
            (texts.get("read-event-start"), format_time(self.start.clone()).unwrap_or_default()),
            (texts.get("read-event-end"), format_time(self.inclusive_end()).unwrap_or_default()),
            (texts.get("read-event-place"), self.location.clone()),
            (texts.get("read-event-organizer"), self.organizer.clone()),
        ];
        html! {
            section.event {
                h2 {
                    (if self.is_cancelled { texts.get("read-event-cancelled") } else { texts.get("read-event") })
                    @if !self.summary.is_empty() { ": " bdi { (self.summary) } }
                }
                dl {
                    @for (name, value) in rows {
                        @if !value.is_empty() { dt { (name) } dd { bdi { (value) } } }
                    }
                }
                @if self.is_recurring { p { (texts.get("read-event-recurring")) } }
                @if !self.description.is_empty() { (plain_text::render(&self.description)) }
            }
        }
    }
}

impl EventTime {
    fn parse(parameters: &str, value: &str) -> Self {
        let day = |day| Date::parse(day, format_description!("[year][month][day]")).ok();
        let parsed = match value.split_once('T') {
            None => day(value).map(Self::Day),
            Some((date, time)) => {
                let zone = if time.ends_with('Z') { Some("UTC") } else { parameter(parameters, "TZID") };
                let time =
                    Time::parse(time.trim_end_matches('Z'), format_description!("[hour][minute][second]"));
                let zone = zone.unwrap_or_default().to_owned();
                day(date).zip(time.ok()).map(|(day, time)| Self::Time { at: day.with_time(time), zone })
            }
        };
        parsed.unwrap_or_else(|| Self::Unparsed(value.to_owned()))
    }

    fn checked_add(self, duration: Duration) -> Option<Self> {
        match self {
            Self::Day(day) => day.midnight().checked_add(duration).map(|at| Self::Day(at.date())),
            Self::Time { at, zone } => Some(Self::Time { at: at.checked_add(duration)?, zone }),
            Self::Unparsed(_) => None,
        }
    }

    fn text(&self, texts: &dyn Texts) -> String {
        let day = |date| texts.day(date);
        match self {
            Self::Day(date) => day(*date),
            Self::Time { at, zone } => {
                format!("{}, {:02}:{:02} {zone}", day(at.date()), at.hour(), at.minute())
                    .trim_end()
                    .to_owned()
            }
            Self::Unparsed(value) => value.clone(),
        }
    }
}
