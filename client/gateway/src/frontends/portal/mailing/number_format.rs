//! Applies an .xlsx file's number format (ECMA-376 §18.8.31) to a whole number or a text.
//!
//! Only what looks the same in every locale is applied: digits and literal text. For anything else, such as a
//! separator, a currency or a condition, the file does not say what its user saw (`tests`).

/// Spreadsheets allow 255 characters.
const MAX_CODE_BYTES: usize = 1020;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token {
    Literal(char),
    /// A digit's place, with what fills it if the number has no digit there.
    Digit(Option<char>),
    /// `General`
    Number,
    /// `@`
    Text,
    Unsupported,
}

/// The sections for positive numbers, negative numbers, zero and text, as far as the code has them.
fn parse(code: &str) -> Option<Vec<Vec<Token>>> {
    let mut rest = Some(code).filter(|code| code.len() <= MAX_CODE_BYTES)?.chars();
    let mut sections = vec![Vec::new()];
    while let Some(symbol) = rest.next() {
        let section = sections.last_mut()?;
        match symbol {
            ';' => sections.push(Vec::new()),
            '"' => section.extend(rest.by_ref().take_while(|letter| *letter != '"').map(Token::Literal)),
            '\\' => section.extend(rest.next().map(Token::Literal)),
            // Padding with the width of the next character, or a fill with it.
            '_' | '*' => section.extend(rest.next().map(|_| Token::Literal(' '))),
            '0' => section.push(Token::Digit(Some('0'))),
            '?' => section.push(Token::Digit(Some(' '))),
            '#' => section.push(Token::Digit(None)),
            '@' => section.push(Token::Text),
            ' ' | '-' | '+' | '(' | ')' => section.push(Token::Literal(symbol)),
            '[' => {
                let modifier: String = rest.by_ref().take_while(|letter| *letter != ']').collect();
                // A condition also changes what the other sections apply to.
                if modifier.starts_with(['<', '>', '=']) {
                    return None;
                }
                section.extend((!is_colour_or_locale(&modifier)).then_some(Token::Unsupported));
            }
            'G' | 'g' if rest.as_str().get(..6).is_some_and(|word| word.eq_ignore_ascii_case("eneral")) => {
                rest.nth(5);
                section.push(Token::Number);
            }
            _ => section.push(Token::Unsupported),
        }
    }
    Some(sections)
}

fn is_colour_or_locale(modifier: &str) -> bool {
    let prefixes = ["$-", "black", "blue", "color", "cyan", "green", "magenta", "red", "white", "yellow"];
    prefixes.iter().any(|prefix| modifier.to_ascii_lowercase().starts_with(prefix))
}

pub(super) fn show_number(code: &str, number: i64) -> Option<String> {
    let mut sections = parse(code)?;
    // A number in a cell that is formatted as text is shown plainly.
    sections.retain(|section| !section.contains(&Token::Text));
    let (sign, section) = match (number.signum(), sections.as_slice()) {
        (_, []) => return Some(number.to_string()),
        (-1, [_, section, ..]) | (0, [_, _, section, ..]) => ("", section),
        (-1, [section]) => ("-", section),
        (_, [section, ..]) => ("", section),
    };
    let plain = number.unsigned_abs().to_string();
    let mut digits = plain.trim_start_matches('0').chars().rev();
    let first_place = section.iter().position(|token| matches!(token, Token::Digit(_)));
    let mut reversed = String::new();
    for (index, token) in section.iter().enumerate().rev() {
        match *token {
            Token::Literal(letter) => reversed.push(letter),
            Token::Digit(filler) => reversed.extend(digits.next().or(filler)),
            Token::Number => reversed.extend(plain.chars().rev()),
            Token::Text | Token::Unsupported => return None,
        }
        // The first place takes all the digits that have none.
        if first_place == Some(index) {
            reversed.extend(digits.by_ref());
        }
    }
    Some(sign.chars().chain(reversed.chars().rev()).collect())
}

pub(super) fn show_text(code: &str, text: &str) -> Option<String> {
    let sections = parse(code).unwrap_or_default();
    let Some(section) = sections.get(3).or(sections.last().filter(|section| section.contains(&Token::Text)))
    else {
        return Some(text.to_owned());
    };
    let mut unused_text = Some(text);
    let mut shown = String::new();
    for token in section {
        match *token {
            Token::Literal(letter) => shown.push(letter),
            // Repeating the text would multiply the memory that a file can claim.
            Token::Text | Token::Number => shown += unused_text.take()?,
            Token::Digit(_) | Token::Unsupported => return None,
        }
    }
    Some(shown)
}
