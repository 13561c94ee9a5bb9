//! Finds a tag such as `[SMS +44 7700 900123]` in a subject, for senders who can add no header field.
//!
//! A mistyped number is a tag too, to be refused: ignoring it would send the mail without its second factor.

use unicode_normalization::UnicodeNormalization as _;

use super::SubmissionRejection;
use super::sender_options::SMS;
use crate::model::display_line;

/// How far a tag is read.
const MAX_CHARS: usize = 100;

pub(crate) struct SmsTag {
    /// The part of the subject.
    pub(crate) text: String,
    pub(super) number: String,
}

impl SmsTag {
    pub(crate) fn find(subject: &str) -> Option<Self> {
        let subject: String = subject.nfkc().collect();
        let mut starts = subject.match_indices('[').chain(subject.match_indices('('));
        starts.find_map(|(at, _)| Self::read(&subject.get(at..)?.chars().take(MAX_CHARS).collect::<String>()))
    }

    /// `text` begins with a bracket.
    fn read(text: &str) -> Option<Self> {
        let lower = text.to_ascii_lowercase();
        let rest = lower.get(1..)?.trim_start_matches("certified").trim_start().strip_prefix("sms")?;
        let rest = rest.trim_start_matches([' ', ':', '=', ']']).trim_start_matches("tel:");
        let is_square = text.starts_with('[');
        // A number can have brackets of its own.
        let mut depth = 0;
        let end = rest.find(|char| {
            depth += i32::from(char == '(') - i32::from(char == ')');
            char == ']' || depth < 0 && !is_square
        });
        let number = rest.get(..end.unwrap_or(rest.len()))?.trim_end_matches([' ', ')']);
        let text = text.get(..end.map_or(text.len(), |end| text.len() - rest.len() + end + 1))?;
        resembles_number(number, is_square)
            .then(|| Self { text: display_line(text, MAX_CHARS), number: number.to_owned() })
    }

    /// Quotes the tag in a refusal that it has caused.
    pub(super) fn explain(&self, refusal: SubmissionRejection) -> SubmissionRejection {
        match refusal {
            SubmissionRejection::Option { name: SMS, problem } => {
                SMS.refuse(format!("{problem} (the subject has \"{}\")", self.text))
            }
            other => other,
        }
    }
}

/// Round brackets are common in prose, so they need a closer resemblance.
fn resembles_number(text: &str, is_square: bool) -> bool {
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
    if let Some(rest) = text.trim_start_matches('(').strip_prefix('+') {
        let is_cut_short = digits > 0
            && rest.starts_with(char::is_numeric)
            && (is_square || digits > 1 && rest.chars().all(|char| char.is_numeric() || char == ' '));
        return digits >= 6 || is_cut_short;
    }
    let is_year = |group: &&str| group.len() == 4 && (group.starts_with("19") || group.starts_with("20"));
    let is_day = |group: &&str| group.len() <= 2 && group.parse().is_ok_and(|day: u8| day <= 31);
    // A date and whatever follows it, or a file number such as 2026-00417.
    let has_year = groups.iter().take(5).find(|group| !is_day(group)).is_some_and(is_year);
    let is_date = has_year || groups.len() % 3 == 0 && groups.iter().all(is_day);
    text.starts_with(|char: char| char == '(' || char.is_numeric())
        && digits >= if is_square { 6 } else { 8 }
        && !is_date
        && !words.iter().any(|word| word.contains(':'))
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
        ] {
            for subject in [format!("Objection (SMS{text}) to invoice 40418"), format!("[SMS{text}] 404180")]
            {
                assert!(SmsTag::find(&subject).is_none(), "{subject}");
            }
        }
        for subject in ["Your SMS +44 7700 900123", "(SMS +0.05)", "(SMS +10 EUR)", "(SMS 100000 pack)"] {
            assert!(SmsTag::find(subject).is_none(), "{subject}");
        }
    }
}
