//! Parses durations as people write them: `3d`, `2w`, `14 days`.

use fairpost_proto::ids::Span;
use jiff::SpanRelativeTo;

/// A century, which is longer than any deadline or timeout.
const MAX_SECONDS: u64 = 100 * 366 * 86_400;

/// Parses a positive duration in whole seconds. Months and years are refused, because their lengths vary.
pub(crate) fn span(text: &str) -> Result<Span, String> {
    // systemd and others write M for months.
    let has_months = text.split(|char: char| !char.is_alphabetic()).any(|unit| unit == "M");
    let parsed = text.trim().to_ascii_lowercase().parse::<jiff::Span>();
    let duration = parsed.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let seconds = duration.ok().and_then(|duration| u64::try_from(duration.as_secs()).ok());
    let seconds = seconds.filter(|seconds| !has_months && (1..=MAX_SECONDS).contains(seconds));
    seconds.map(Span::from_seconds).ok_or_else(|| {
        format!("{text:?} is not a duration from 1s to a century; expected one such as 5m, 12h, 30d, 2w or 14 days")
    })
}

/// Formats a duration as one word that [`span`] parses. Weeks are written as days, which are easier to compare.
pub(crate) fn format_span(span: Span) -> String {
    let seconds = span.millis() / 1000;
    let mut units = [(86_400, 'd'), (3600, 'h'), (60, 'm')].into_iter();
    let (length, unit) = units.find(|(length, _)| seconds.is_multiple_of(*length)).unwrap_or((1, 's'));
    format!("{}{unit}", seconds / length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_in_each_spelling() {
        for (texts, seconds) in [
            (["90s", "90 sec", "1m 30s"], 90),
            (["5m", "5min", "5 minutes"], 300),
            (["36h", " 36 Hours ", "1d 12h"], 129_600),
            (["2w", "14 days", "2 weeks"], 1_209_600),
        ] {
            for text in texts {
                assert_eq!(span(text), Ok(Span::from_seconds(seconds)), "{text}");
            }
        }
    }

    #[test]
    fn a_formatted_duration_parses_again() {
        for text in ["90s", "5m", "12h", "3d", "14d", "90d"] {
            assert_eq!(format_span(span(text).unwrap()), text);
        }
    }

    #[test]
    fn invalid_durations_are_rejected() {
        // Neither `1M` nor a month may be read as a minute.
        for bad in
            ["", "3", "-1d", "1d ago", "0s", "3 dogs", "36700d", "99999999999999999999d", "1M", "1 month"]
        {
            assert!(span(bad).unwrap_err().contains("30d"), "{bad}");
        }
    }
}
