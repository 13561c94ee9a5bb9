//! Passphrases, names, dates and phone numbers as people type them.

use std::ops::RangeInclusive;

use fairpost::internal::address;
use fairpost_common::text::sanitized_line;
use jiff::civil::Date;
use unicode_normalization::UnicodeNormalization as _;

use super::is_same;

/// The claims that hold a person's name. Others may be identifiers, in which `ss` is not `ß`.
const NAME_CLAIMS: [&str; 8] = [
    "name",
    "given_name",
    "middle_name",
    "family_name",
    "birth_given_name",
    "birth_middle_name",
    "birth_family_name",
    "birthplace",
];
/// Country codes after which a zero belongs to the number.
const COUNTRIES_WITH_LEADING_ZERO: [&str; 6] = ["39", "225", "229", "241", "242", "378"];

/// Normalizes text for comparison: ignores letter case, white space, dashes, the shape of quotation marks, and whether
/// umlauts are written out.
pub(crate) fn normalize_spelling(input: &str) -> String {
    // NFKC would turn the acute accent, which many type for an apostrophe, into a space and a combining mark.
    let input = sanitized_line(input, usize::MAX).replace('´', "'");
    // By way of upper case, ß becomes ss, and both forms of sigma become one.
    let letters =
        input.nfkc().flat_map(char::to_lowercase).flat_map(char::to_uppercase).flat_map(char::to_lowercase);
    let mut folded = String::new();
    for letter in letters {
        match letter {
            '`' | '‘' | '’' | '‚' | '‛' | 'ʼ' | 'ʻ' | '′' | '‹' | '›' => folded.push('\''),
            '“' | '”' | '„' | '‟' | '«' | '»' => folded.push('"'),
            'ä' | 'æ' => folded.push_str("ae"),
            'ö' | 'ø' | 'œ' => folded.push_str("oe"),
            'ü' => folded.push_str("ue"),
            'å' => folded.push_str("aa"),
            // The dot that remains of a Turkish İ.
            '\u{307}' => {}
            _ if letter.is_whitespace() || is_dash(letter) => {}
            _ => folded.push(letter),
        }
    }
    folded
}

pub(super) const fn is_dash(character: char) -> bool {
    matches!(character, '-' | '\u{2010}'..='\u{2015}' | '\u{2212}')
}

/// Whether an OpenID claim has the value that a sender requires.
pub(crate) fn is_same_claim(name: &str, found: &str, expected: &str) -> bool {
    let lower = |text: &str| text.trim().nfc().flat_map(char::to_lowercase).collect::<String>();
    match name {
        "sub" => found == expected,
        "email" => address::read(found)
            .ok()
            .zip(address::read(expected).ok())
            .is_some_and(|(one, other)| !found.contains('<') && is_same(&one, &other)),
        _ if lower(found) == lower(expected) => true,
        "birthdate" => date(found).is_some_and(|found| Some(found) == date(expected)),
        "phone_number" => phone_number(found).is_some_and(|found| Some(found) == phone_number(expected)),
        _ => NAME_CLAIMS.contains(&name) && normalize_spelling(found) == normalize_spelling(expected),
    }
}

/// Why no login could have this value of a claim.
pub(crate) fn claim_problem(name: &str, value: &str) -> Option<&'static str> {
    let is_year = value.len() == 4 && value.parse::<u16>().is_ok();
    match name {
        "birthdate" if date(value).is_none() && !is_year => {
            Some("write the birthdate as 1980-04-01 or 01.04.1980")
        }
        "email" if address::read(value).is_err() => Some("the claim email must be one mail address"),
        "phone_number" if phone_number(value).is_none() => {
            Some("the claim phone_number must be a complete number with its country code")
        }
        _ => None,
    }
}

/// A date in figures, with the whole year. `None` also if day and month could be swapped, as in `01/04/1980`.
pub(crate) fn date(input: &str) -> Option<Date> {
    let parts =
        input.trim().trim_end_matches('.').split(|character| is_dash(character) || "./".contains(character));
    let date = |year: &str, month: &str, day: &str| {
        Date::new(year.parse().ok()?, month.parse().ok()?, day.parse().ok()?).ok()
    };
    match *parts.map(str::trim).collect::<Vec<_>>() {
        [digits] if digits.len() == 8 => date(digits.get(..4)?, digits.get(4..6)?, digits.get(6..)?),
        [year, month, day] if year.len() == 4 => date(year, month, day),
        [day, month, year] if year.len() == 4 && input.contains('.') => date(year, month, day),
        [first, second, year] if year.len() == 4 => {
            match (date(year, first, second), date(year, second, first)) {
                (Some(one), Some(other)) if one != other => None,
                (one, other) => one.or(other),
            }
        }
        _ => None,
    }
}

/// A mobile number in E.164 form, without the zero that is dialled only within its country.
pub(crate) fn phone_number(input: &str) -> Option<String> {
    let input = normalize_spelling(input).replace("(0)", "").replace(['.', '/', '(', ')'], "");
    let input = input.strip_prefix("tel:").unwrap_or(&input);
    let digits = input.strip_prefix('+').or_else(|| input.strip_prefix("00"))?;
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let (country, national) = digits.split_at_checked(match digits.get(..2)?.parse::<u8>().ok()? {
        0..=9 => return None,
        10..=19 | 70..=79 => 1,
        20 | 27 | 30..=34 | 36 | 39..=41 | 43..=49 | 51..=58 | 60..=66 | 81 | 82 | 84 | 86 | 90..=95 | 98 => {
            2
        }
        _ => 3,
    })?;
    let national = national
        .strip_prefix('0')
        .filter(|_| !COUNTRIES_WITH_LEADING_ZERO.contains(&country))
        .unwrap_or(national);
    national_lengths(country).contains(&national.len()).then(|| format!("+{country}{national}"))
}

/// The possible lengths of a mobile number after this country code. Prefixes are not checked: new ones are allocated
/// too often for a built-in list.
fn national_lengths(country: &str) -> RangeInclusive<usize> {
    match country {
        "45" | "47" | "65" => 8..=8,
        "32" | "36" => 8..=9,
        "33" | "34" | "40" | "41" | "48" | "61" | "351" | "420" | "421" => 9..=9,
        "31" | "39" => 9..=11,
        "1" | "7" | "30" | "44" | "90" | "91" => 10..=10,
        "49" => 9..=13,
        _ if country.len() == 2 => 7..=13,
        _ => 4..=12,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_values_stay_different() {
        for (name, found, wanted) in [
            ("email", "ben@straße.example", "ben@strasse.example"),
            ("email", "b-en@example.net", "ben@example.net"),
            ("preferred_username", "b-en", "ben"),
            ("sub", "A", "a"),
            ("family_name", "Muller", "Müller"),
            ("birthdate", "1980-01-04", "01.04.1980"),
            ("birthdate", "unknown", "1980"),
        ] {
            assert!(!is_same_claim(name, found, wanted), "{found}");
        }
        assert!(is_same_claim("family_name", "MUELLER D'ISIK", "Müller-d´İsık"));
    }

    #[test]
    fn dates_are_read_unless_ambiguous() {
        for typed in ["1980-04-21", "21. 4. 1980", "21/04/1980", "4/21/1980", "19800421"] {
            assert_eq!(date(typed).unwrap().to_string(), "1980-04-21");
        }
        assert_eq!(["01/04/1980", "21.04.80", "30.02.1980"].map(date), [None; 3]);
    }

    #[test]
    fn only_a_trunk_zero_is_dropped() {
        for (typed, number) in
            [("0049 (0171) 123–4567", "+491711234567"), ("+225 07 12 34 56 78", "+2250712345678")]
        {
            assert_eq!(phone_number(typed).unwrap(), number);
        }
    }
}
