//! Parses times given on the command line.

use fairpost::now;
use fairpost_proto::ids::Timestamp;
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::{Span, SpanRelativeTo};

const UNIX_EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const ACCEPTED_FORMS: &str = "expected 2026-06-01, 2026-06-01T12:00:00Z, or how long ago: 90s, 30m, 2h, 3d";

/// Parses a date, a time with its offset, or an age such as `2h`.
///
/// # Errors
///
/// If `text` is none of these. The message lists the accepted forms.
pub fn parse_time(text: &str) -> Result<Timestamp, String> {
    parse(text, now()).ok_or_else(|| ACCEPTED_FORMS.to_owned())
}

fn parse(text: &str, now: Timestamp) -> Option<Timestamp> {
    // jiff would read the time of day `12:00:00` as twelve hours.
    if let Some(age) = text.parse::<Span>().ok().filter(|_| !text.contains(':')) {
        let age = age.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
        return Timestamp::from_millis(now.millis().checked_sub(age.as_millis().try_into().ok()?)?);
    }
    let time = if text.contains('T') { text } else { &format!("{text}T00:00:00Z") };
    // jiff's own timestamps end before 9999-12-31.
    let pieces = Pieces::parse(time).ok()?;
    let local_millis = pieces.date().to_datetime(pieces.time()?).duration_since(UNIX_EPOCH).as_millis();
    let offset_millis = i128::from(pieces.to_numeric_offset()?.seconds()) * 1000;
    Timestamp::from_millis((local_millis - offset_millis).try_into().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_they_are_shown() {
        let now = Timestamp::from_seconds(1_800_000_000).unwrap();
        for seconds in [0, 951_782_400, 951_868_799, 1_795_478_399, 4_102_444_800, 253_402_300_799] {
            let time = Timestamp::from_seconds(seconds).unwrap();
            assert_eq!(parse(&time.to_string(), now), Some(time), "{time}");
        }
        assert_eq!(parse("9999-12-31", now), Timestamp::from_seconds(253_402_214_400));
        assert_eq!(parse("2026-06-01", now), Timestamp::from_seconds(1_780_272_000));
        assert_eq!(parse("2026-06-01T01:00:00+01:00", now), Timestamp::from_seconds(1_780_272_000));
        for (text, ago) in [("90s", 90), ("30m", 1800), ("2h", 7200), ("3d", 259_200), ("0s", 0)] {
            assert_eq!(parse(text, now), Timestamp::from_seconds(1_800_000_000 - ago), "{text}");
        }
    }

    #[test]
    fn invalid_times_are_refused() {
        let now = Timestamp::from_seconds(1_800_000_000).unwrap();
        for wrong in [
            "",
            "s",
            "-1s",
            "1mo",
            "12:00:00",
            "2026-13-01",
            "2026-02-29",
            "2026-6-1",
            "2026-06-01T24:00:00Z",
            "2026-06-01T12:00:00",
            "1969-12-31",
            "99999999999999999999d",
            "18446744073709551615s",
            "2026-06-01-01",
            "ä",
            "2026-06-31",
        ] {
            assert_eq!(parse(wrong, now), None, "{wrong}");
        }
    }
}
