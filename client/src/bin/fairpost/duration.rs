//! Parses durations as people write them: `3d`, `2w`, `14 days`.

use fairpost_proto::ids::Span;

/// Each unit's length in seconds, and its names. The first name is the one that [`format_span`] writes.
const UNITS: [(u64, &[&str]); 5] = [
    (7 * 86_400, &["w", "week", "weeks"]),
    (86_400, &["d", "day", "days"]),
    (3600, &["h", "hr", "hrs", "hour", "hours"]),
    (60, &["m", "min", "mins", "minute", "minutes"]),
    (1, &["s", "sec", "secs", "second", "seconds"]),
];

/// A century, which is longer than any deadline or timeout.
const MAX_SECONDS: u64 = 100 * 366 * 86_400;

/// Parses a duration: a number and a unit, in any letter case, with or without a space between them.
pub(crate) fn span(text: &str) -> Result<Span, String> {
    let syntax_error = || {
        format!("{text:?} is not a duration; expected a number and a unit, such as 12h, 14d, 2w or 14 days")
    };
    let trimmed = text.trim();
    let digit_count = trimmed.find(|char: char| !char.is_ascii_digit()).unwrap_or(trimmed.len());
    let (number, unit) = trimmed.split_at_checked(digit_count).ok_or_else(syntax_error)?;
    let unit = unit.trim_start();
    // systemd and others write M for months.
    if unit == "M" || unit.to_ascii_lowercase().starts_with("month") {
        return Err(format!(
            "{text:?}: months differ in length; give days, such as 30d, or minutes, such as 5m"
        ));
    }
    let matching_unit =
        UNITS.iter().find(|(_, names)| names.iter().any(|name| name.eq_ignore_ascii_case(unit)));
    let (seconds, _) = matching_unit.ok_or_else(syntax_error)?;
    let number = number.parse::<u64>().ok().filter(|number| *number > 0).ok_or_else(syntax_error)?;
    let total = number.checked_mul(*seconds).filter(|total| *total <= MAX_SECONDS);
    total.map(Span::from_seconds).ok_or_else(|| format!("{text:?} is longer than a century"))
}

/// Formats a duration as one word that [`span`] parses. Weeks are written as days, which are easier to compare.
pub(crate) fn format_span(span: Span) -> String {
    let seconds = span.millis() / 1000;
    let mut units = UNITS.iter().skip(1).filter_map(|(length, names)| Some((*length, *names.first()?)));
    let (length, unit) = units.find(|(length, _)| seconds.is_multiple_of(*length)).unwrap_or((1, "s"));
    format!("{}{unit}", seconds / length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_in_each_spelling() {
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
    fn a_formatted_duration_parses_again() {
        for text in ["90s", "5m", "12h", "3d", "14d", "90d"] {
            assert_eq!(format_span(span(text).unwrap()), text);
        }
    }

    #[test]
    fn invalid_durations_are_rejected() {
        let (huge, too_long) = ("99999999999999999999d", "36600000d");
        for bad in ["", "d", "3", "-1d", "0s", "1.5h", "1d 2h", "5µ", "1дн", "3 dogs", huge, too_long] {
            assert!(span(bad).is_err(), "{bad}");
        }
        // A month must not be read as a minute.
        for month in ["1M", "1 month", "3 Months"] {
            assert!(span(month).unwrap_err().contains("30d"), "{month}");
        }
    }
}
