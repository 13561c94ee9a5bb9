//! Parses durations as people write them: `3d`, `2w`, `14 days`.

use fairpost_proto::ids::Span;

/// Seconds, and what a unit is called: first the letter that [`in_units`] uses.
const UNITS: [(u64, &[&str]); 5] = [
    (7 * 86_400, &["w", "week", "weeks"]),
    (86_400, &["d", "day", "days"]),
    (3600, &["h", "hr", "hrs", "hour", "hours"]),
    (60, &["m", "min", "mins", "minute", "minutes"]),
    (1, &["s", "sec", "secs", "second", "seconds"]),
];

/// The longest, in seconds: a century is more than any of this will take.
const MOST: u64 = 100 * 366 * 86_400;

/// Parses a duration: a number and a unit, in any letter case, with or without a space between them.
pub(crate) fn span(text: &str) -> Result<Span, String> {
    let expected = || {
        format!("{text:?} is not a duration; expected a number and a unit, such as 12h, 14d, 2w or 14 days")
    };
    let written = text.trim();
    let digits = written.find(|char: char| !char.is_ascii_digit()).unwrap_or(written.len());
    let (number, unit) = written.split_at_checked(digits).ok_or_else(expected)?;
    let unit = unit.trim_start();
    // systemd and others write M for months.
    if unit == "M" || unit.to_ascii_lowercase().starts_with("month") {
        return Err(format!(
            "{text:?}: months differ in length; give days, such as 30d, or minutes, such as 5m"
        ));
    }
    let known = UNITS.iter().find(|(_, names)| names.iter().any(|name| name.eq_ignore_ascii_case(unit)));
    let (seconds, _) = known.ok_or_else(expected)?;
    let number = number.parse::<u64>().ok().filter(|number| *number > 0).ok_or_else(expected)?;
    let total = number.checked_mul(*seconds).filter(|total| *total <= MOST);
    total.map(Span::from_seconds).ok_or_else(|| format!("{text:?} is longer than a century"))
}

/// Formats a duration as one word that [`span`] parses. Weeks are written as days, which are easier to compare.
pub(crate) fn in_units(span: Span) -> String {
    let seconds = span.millis() / 1000;
    let mut units = UNITS.iter().skip(1).filter_map(|(length, names)| Some((*length, *names.first()?)));
    let (length, unit) = units.find(|(length, _)| seconds.is_multiple_of(*length)).unwrap_or((1, "s"));
    format!("{}{unit}", seconds / length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_of_time_are_read_as_written() {
        for (texts, seconds) in [
            (["90s", "90 sec", "90 Seconds"], 90),
            (["5m", "5min", "5 minutes"], 300),
            (["12h", "12H", "12 hours"], 43_200),
            (["36h", " 36 hours ", "36 hrs"], 129_600),
            (["3d", "3 D", "3 days"], 259_200),
            (["2w", "14 days", "2\u{a0}Weeks"], 1_209_600),
        ] {
            for text in texts {
                assert_eq!(span(text), Ok(Span::from_seconds(seconds)), "{text}");
            }
        }
        assert_eq!(span("1 week"), span("7d"));
    }

    #[test]
    fn lengths_are_said_in_words_that_are_read() {
        for text in ["90s", "5m", "12h", "3d", "14d", "90d"] {
            assert_eq!(in_units(span(text).unwrap()), text);
        }
    }

    #[test]
    fn what_is_no_length_is_refused() {
        let (huge, century) = ("99999999999999999999d", "36600000d");
        for bad in ["", "d", "3", "-1d", "0s", "1.5h", "1d 2h", "5µ", "1дн", "3 dogs", huge, century] {
            assert!(span(bad).is_err(), "{bad}");
        }
        // A month is no minute.
        for month in ["1M", "1 month", "3 Months"] {
            assert!(span(month).unwrap_err().contains("30d"), "{month}");
        }
    }
}
