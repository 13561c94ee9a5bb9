//! Lists of addresses as people paste them from Outlook, Gmail or a spreadsheet.

use fairpost::{Address, address};

use super::{display_line, is_same};

const MAX_QUOTED_CHARS: usize = 80;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AddressListError {
    #[error("{0:?} is not an e-mail address")]
    Invalid(String),
    #[error("the list may have at most {0} addresses")]
    TooMany(usize),
}

/// The addresses in `text`, each once. An entry without one is an error, since it stands for somebody who would get
/// nothing. Words before an address on the same line, up to a semicolon, are its display name.
pub(crate) fn read_address_list(text: &str, limit: usize) -> Result<Vec<Address>, AddressListError> {
    let mut list: Vec<Address> = Vec::new();
    for entry in entries(text) {
        let entry = display_line(entry, usize::MAX);
        if entry.trim_matches([' ', ',']).is_empty() {
            continue;
        }
        let found = addresses(&entry);
        for address in
            found.ok_or_else(|| AddressListError::Invalid(display_line(&entry, MAX_QUOTED_CHARS)))?
        {
            if !list.iter().any(|known| is_same(known, &address)) {
                list.push(address);
            }
            if list.len() > limit {
                return Err(AddressListError::TooMany(limit));
            }
        }
    }
    Ok(list)
}

/// Outlook writes `Muster, Anna <anna@example.org>` without quotes, so a comma ends an entry only after an address.
fn entries(text: &str) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut has_address, mut depth) = (false, false, 0_usize);
    text.split_inclusive(move |character| {
        match character {
            '"' => is_quoted = !is_quoted,
            '@' if !is_quoted => has_address = true,
            '<' if !is_quoted => depth += 1,
            '>' if !is_quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
        let is_end = match character {
            '\n' | '\r' => true,
            ';' => !is_quoted,
            ',' | '>' => !is_quoted && has_address && depth == 0,
            _ => false,
        };
        if is_end {
            (is_quoted, has_address, depth) = (false, false, 0);
        }
        is_end
    })
    .map(|entry| entry.trim_matches([';', ',', ' ']))
}

fn addresses(entry: &str) -> Option<Vec<Address>> {
    // A quoted display name may look like an address.
    let unquoted = match entry.strip_prefix('"').and_then(|rest| rest.rsplit_once('"')) {
        Some((_, rest)) if rest.trim_start().starts_with('<') => rest,
        _ => entry,
    };
    let words = unquoted.split([' ', ',', '<', '>', '(', ')', '[', ']']).filter(|word| !word.is_empty());
    // A display name may have dots, but `a.example.net,` is none.
    let is_name = unquoted.contains(['<', '(', '['])
        && !unquoted.split(' ').any(|word| {
            word.strip_suffix(',').is_some_and(|word| word.contains('.') && !word.ends_with('.'))
        });
    let mut found = Vec::new();
    for word in words.map(|word| word.trim_matches(['\'', '"'])) {
        if word.contains('@') {
            found.push(address::read(word.strip_prefix("mailto:").unwrap_or(word)).ok()?);
        } else if word.trim_end_matches('.').contains('.') && !is_name {
            // Probably an address that has lost its at sign.
            return None;
        }
    }
    let first = found.first()?;
    (!unquoted.contains('<') || found.iter().all(|other| is_same(first, other))).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_lists_give_their_addresses() {
        for text in [
            "a@example.net, b@example.net",
            "Muster, Anna <a@example.net>; Dr. Beispiel, Ben (Legal) <b@example.net>; ",
            "\"Muster; A\" <a@example.net>, \"c@example.net\" <b@example.net>,",
            "'a@example.net'; Ben (b@example.net) <b@example.net>",
            "\u{feff}Anna\ta@example.net\r\nBen\tb@example.net\r\n\r\nA@example.net",
            "Anna <a@example.net<mailto:a@example.net>> Ben [mailto:b@example.net]",
            "a@example.net\u{a0}b@example.net\u{200b}",
        ] {
            let list = read_address_list(text, 2).unwrap();
            assert_eq!(
                list.iter().map(Address::as_str).collect::<Vec<_>>(),
                ["a@example.net", "b@example.net"]
            );
        }
    }

    #[test]
    fn nobody_is_dropped_silently() {
        for text in [
            "Muster, Anna; b@example.net",
            "a.example.net, b@example.net",
            "a.example.net, Ben <b@example.net>",
            "a@example.net, Ben",
            "a@example.net Ben <b@example.net>",
            "a@",
        ] {
            assert!(matches!(read_address_list(text, 2), Err(AddressListError::Invalid(_))), "{text}");
        }
        assert_eq!(read_address_list("a@example.net b@example.net", 1), Err(AddressListError::TooMany(1)));
    }
}
