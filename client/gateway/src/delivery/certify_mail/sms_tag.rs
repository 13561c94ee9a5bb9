//! Finds a tag such as `[SMS +44 7700 900123]` in a subject, for senders who can add no header field.
//!
//! A mistyped number is a tag too, to be refused: ignoring it would send the mail without its second factor.
//!
//! A tag counts only if it has something like a phone number, so `(SMS + MMS)`, a date with its punctuation and a file
//! number such as `2026-00417` are plain text. In square brackets, any other nine digits without a letter between them
//! count as a number, and so do eight that begin with 0 or `+`.

use fairpost_common::text::sanitized_line;
use unicode_normalization::UnicodeNormalization as _;

use super::SubmissionRejection;
use super::sender_options::SMS;

const MAX_TAG_CHARS: usize = 100;

pub(crate) struct SmsTag {
    /// The tag as it appears in the subject.
    pub(crate) text: String,
    pub(super) number: String,
}

impl SmsTag {
    pub(crate) fn find(subject: &str) -> Option<Self> {
        let subject: String = subject.nfkc().collect();
        let mut starts = subject.match_indices('[').chain(subject.match_indices('('));
        starts.find_map(|(offset, _)| {
            Self::parse(&subject.get(offset..)?.chars().take(MAX_TAG_CHARS).collect::<String>())
        })
    }

    /// Parses a tag at the start of `text`, which begins with a bracket.
    fn parse(text: &str) -> Option<Self> {
        let lower = text.to_ascii_lowercase();
        let after_keyword =
            lower.get(1..)?.trim_start_matches("certified").trim_start().strip_prefix("sms")?;
        // False for `[SMSF 1]` and `[SMS] Invoice 1`.
        let is_inside_tag =
            !after_keyword.starts_with(char::is_alphabetic) && !after_keyword.trim_start().starts_with(']');
        let number_and_rest =
            after_keyword.trim_start_matches([' ', ':', '=', ']']).trim_start_matches("tel:");
        let has_square_brackets = text.starts_with('[');
        // A number can have brackets of its own.
        let mut depth = 0;
        let end = number_and_rest.find(|char| {
            depth += i32::from(char == '(') - i32::from(char == ')');
            char == ']' || depth < 0 && !has_square_brackets
        });
        let number =
            number_and_rest.get(..end.unwrap_or(number_and_rest.len()))?.trim_end_matches([' ', ')']);
        let text = text.get(..end.map_or(text.len(), |end| text.len() - number_and_rest.len() + end + 1))?;
        (resembles_number(number, has_square_brackets)
            || may_contain_number(number, has_square_brackets, is_inside_tag && end.is_some()))
        .then(|| Self { text: sanitized_line(text, MAX_TAG_CHARS), number: number.to_owned() })
    }

    /// Quotes the tag in a rejection that it has caused.
    pub(super) fn quote_in(&self, rejection: SubmissionRejection) -> SubmissionRejection {
        match rejection {
            SubmissionRejection::Option { name: SMS, problem } => {
                SMS.rejection(format!("{problem} (the subject has \"{}\")", self.text))
            }
            other => other,
        }
    }
}

/// Whether `text` begins like a phone number. Round brackets are common in prose, so they need a closer match.
fn resembles_number(text: &str, has_square_brackets: bool) -> bool {
    let is_numeric = |word: &&str| {
        !word.contains(['%', '€', '$', '£'])
            && (word.contains(char::is_numeric) || !word.contains(char::is_alphabetic))
    };
    let words: Vec<_> = text.split_whitespace().take_while(is_numeric).collect();
    let groups: Vec<_> = words
        .iter()
        .flat_map(|word| word.split(|char: char| !char.is_numeric()))
        .filter(|group| !group.is_empty())
        .collect();
    let digits: usize = groups.iter().map(|group| group.chars().count()).sum();
    if let Some(after_plus) = text.trim_start_matches('(').strip_prefix('+') {
        let is_truncated_number = digits > 0
            && after_plus.starts_with(char::is_numeric)
            && (has_square_brackets
                || digits > 1 && after_plus.chars().all(|char| char.is_numeric() || char == ' '));
        return digits >= 6 || is_truncated_number;
    }
    let is_year = |group: &&str| group.len() == 4 && (group.starts_with("19") || group.starts_with("20"));
    let is_day = |group: &&str| group.len() <= 2 && group.parse().is_ok_and(|day: u8| day <= 31);
    // A date and whatever follows it, or a file number such as 2026-00417.
    let has_year = groups.iter().take(5).find(|group| !is_day(group)).is_some_and(is_year);
    let is_date = has_year || groups.len() % 3 == 0 && groups.iter().all(is_day);
    text.starts_with(|char: char| char == '(' || char.is_numeric())
        && digits >= if has_square_brackets { 6 } else { 8 }
        && !is_date
        && !words.iter().any(|word| word.contains(':'))
}

/// Whether enough digits for a phone number are left beside the dates and times. In doubt it says yes: a wrong
/// rejection costs a resubmission, whereas a missed number sends the mail without its second factor.
fn may_contain_number(text: &str, has_square_brackets: bool, is_inside_tag: bool) -> bool {
    let text =
        text.replace(|char| matches!(char, '\u{2010}'..='\u{2015}' | '\u{2212}'), "-").replace(" - ", "-");
    let words = text
        .split_whitespace()
        .map(|word| if is_date_or_time(word.trim_end_matches([',', ';', ':'])) { "x" } else { word });
    let text = words.collect::<Vec<_>>().join(" ");
    let count_digits = |run: &str| run.matches(char::is_numeric).count();
    if has_square_brackets && is_inside_tag {
        return text.split(char::is_alphabetic).any(|run| {
            let run = run.trim_start_matches(|char: char| char != '+' && !char.is_numeric());
            count_digits(run) >= if run.starts_with(['0', '+']) { 8 } else { 9 }
                && !is_file_number(run.trim_end())
        });
    }
    let mut runs = text.split(|char: char| !char.is_numeric() && !" +-./()".contains(char));
    let run = runs.next().unwrap_or_default().trim_start_matches([' ', '(']);
    match run.chars().next() {
        Some('0' | '+') => count_digits(run) >= if has_square_brackets { 8 } else { 9 },
        Some('1'..='9') => count_digits(run) >= 10 && !run.contains(['-', '/', '.']),
        _ => false,
    }
}

/// Whether `text` is a year with a serial number, such as 2026-004170.
fn is_file_number(text: &str) -> bool {
    text.split_once(['-', '/']).is_some_and(|(year, number)| {
        matches!(year.parse(), Ok(1900..=2099_u16)) && number.chars().all(char::is_numeric)
    })
}

/// Whether a word is a date with its punctuation, a time of day, or a range of these or of months.
fn is_date_or_time(word: &str) -> bool {
    // A pattern has a letter for each group of digits: `d` up to 31, `n` two other digits, `Y` a year, `_` none.
    let matches_pattern = |text: &str, separator: char, patterns: &[&str]| {
        let shape: String = text
            .split(separator)
            .map(|group| match (group.len(), group.parse::<u16>()) {
                (0, _) => '_',
                (1 | 2, Ok(0..=31)) => 'd',
                (2, Ok(_)) => 'n',
                (4, Ok(1900..=2099)) => 'Y',
                _ => '?',
            })
            .collect();
        patterns.contains(&shape.as_str())
    };
    let is_point_in_time = |text: &str| {
        ['.', '/', '-']
            .iter()
            .any(|separator| matches_pattern(text, *separator, &["ddY", "ddd", "ddn", "Ydd"]))
            || matches_pattern(text, ':', &["dd", "dn", "ddd", "ddn", "dnd", "dnn"])
    };
    let is_range_bound = |text: &str| {
        is_point_in_time(text)
            || matches_pattern(text, '.', &["dd_", "d_", "dY"])
            || matches_pattern(text, '/', &["dY"])
    };
    is_point_in_time(word)
        || word
            .match_indices('-')
            .filter_map(|(offset, _)| word.get(..offset).zip(word.get(offset + 1..)))
            .any(|(from, until)| is_range_bound(from) && is_range_bound(until))
}

#[cfg(test)]
mod tests {
    use super::SmsTag;

    #[test]
    fn tags_are_found_as_people_type_them() {
        let number = |tag: &str| SmsTag::find(&format!("Notice {tag}")).expect(tag).number;
        for tag in [
            "(SMS +44 77)",
            "[SMS] +44 77",
            "[certified SMS +44 77]",
            "［SMS：+44 77］",
            "[SMS news] [sms+44 77]",
        ] {
            assert_eq!(number(tag), "+44 77");
        }
        for typed in [
            "+44 (0) 7700 900123",
            "(+44) 7700 900123",
            "+ 44 7700 900123",
            "+44 77oo 9oo123",
            "+44",
            "07700 900123",
            "06.12.24.16.28",
            "079 123 2026",
            "+44 7700 900123 ben",
        ] {
            assert_eq!(
                [format!("(SMS {typed}) of 2026"), format!("[SMS {typed}] (2)")].map(|tag| number(&tag)),
                [typed; 2]
            );
        }
    }

    #[test]
    fn an_ambiguous_number_counts_as_a_tag() {
        for typed in [
            "00 31 6 2012 3456",
            "06 2012 3456",
            "06-1923 4567",
            "06/2012 3456",
            "06.2012.3456",
            "06 12 20 26 01 11",
            "31 6 2012 3456",
            "07700900123: Ben",
            "Ben: 07700 900123",
            "to +44 7700 900123",
            "01.11.2026 07700900123",
            "06\u{2011}2012\u{2011}3456",
            "06_2012_3456",
            "202-555-0123: Ben",
            "Ben: 612 345 678",
            "to 447700900123",
            "31-6-2012-3456",
        ] {
            assert!(SmsTag::find(&format!("Notice [SMS {typed}]")).is_some(), "{typed}");
        }
        assert!(SmsTag::find("Notice (SMS 06 2012 3456)").is_some());
    }

    #[test]
    fn a_number_is_found_in_any_digit_grouping() {
        use rand::RngExt as _;
        let mut random = crate::testing::seeded_rng();
        for _ in 0..10_000 {
            // Many of these groups look like days and years.
            let mut typed = format!("0{}", random.random_range(0..10));
            while typed.matches(char::is_numeric).count() < 8 {
                let group =
                    [random.random_range(1..32), random.random_range(1900..2100)][random.random_range(0..2)];
                typed += &format!("{}{group}", [" ", "", "_", ", "][random.random_range(0..4)]);
            }
            let end = ["", ":", ": Ben", " Ben"][random.random_range(0..4)];
            assert!(SmsTag::find(&format!("Notice [SMS {typed}{end}]")).is_some(), "{typed}{end}");
        }
    }

    #[test]
    fn ordinary_subjects_have_no_tag() {
        for text in [
            "-2026-00417",
            "F 2025/2026",
            " campaign 2026-12-31",
            " + MMS",
            "+",
            " 01.11.2026 - 30.11.2026",
            " 12 March",
            " 1.11.26",
            " 1.11.-30.11.2026",
            " 2025/2026",
            " 2026-11-01 14:45",
            " 08:00-17:45",
            " + 100 minutes",
            " +10% from 01.01.2027",
            " 2026-00417",
            " + 5G",
            " 01/11/2026",
            " 01-11-2026",
            " 01.11.2026 08:00",
            " 01-11-2026 - 30-11-2026",
            " 06/2025-07/2026",
            " 01 March 2026 - 30 April 2026",
        ] {
            for subject in [format!("Objection (SMS{text}) to invoice 40418"), format!("[SMS{text}] 404180")]
            {
                assert!(SmsTag::find(&subject).is_none(), "{subject}");
            }
        }
        for subject in [
            "Your SMS +44 7700 900123",
            "(SMS +0.05)",
            "(SMS +10 EUR)",
            "(SMS 100000 pack)",
            "[SMS] Invoice 00404180",
            "[SMSF 00404180]",
        ] {
            assert!(SmsTag::find(subject).is_none(), "{subject}");
        }
    }
}
