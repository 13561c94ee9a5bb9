//! Lists of addresses as people paste them from Outlook, Gmail or a spreadsheet.

use std::collections::BTreeMap;

use fairpost::Address;
use fairpost::internal::address;
use fairpost_common::text::sanitized_line;

use super::{domain, is_same};

const MAX_QUOTED_CHARS: usize = 80;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AddressListError {
    #[error("{0:?} is not an e-mail address")]
    Invalid(String),
    #[error("the list may have at most {0} addresses")]
    TooMany(usize),
}

/// The addresses in `text`, each once. Other words count as a name only if brackets or a tab set the address apart.
/// Elsewhere they are an error: they may be a part of the address, or stand for somebody who would get nothing.
pub(crate) fn read_address_list(text: &str, limit: usize) -> Result<Vec<Address>, AddressListError> {
    let mut list: Vec<Address> = Vec::new();
    for line in text.split(['\n', '\r']) {
        for address in read_spreadsheet_row(line).map_or_else(|| read_line(line), Ok)? {
            if !list.iter().any(|listed| is_same(listed, &address)) {
                list.push(address);
            }
            if list.len() > limit {
                return Err(AddressListError::TooMany(limit));
            }
        }
    }
    Ok(list)
}

/// The words of a valid list that count as a name or another cell, but could also stand for a further person.
pub(crate) fn ambiguous_words(text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    for line in text.split(['\n', '\r']) {
        if read_spreadsheet_row(line).is_some() {
            // An address that has lost its at sign looks like a web site.
            found.extend(line.split('\t').map(str::trim).filter(|cell| {
                let after_last_dot = cell.rsplit_once('.').map_or("", |(_, after_last_dot)| after_last_dot);
                after_last_dot.len() > 1
                    && after_last_dot.chars().all(char::is_alphabetic)
                    && !cell.contains([' ', '@'])
            }));
        } else if !line.contains(';') {
            let is_list = line.matches('@').count() > 1;
            found.extend(entries(line).filter_map(|entry| {
                let (start, _) = entry.trim_matches([',', ' ']).rsplit_once(',')?;
                (!start.contains(['"', '@']) && (is_list || start.contains(' '))).then_some(start.trim())
            }));
        }
    }
    found
}

/// The lines without an at sign, each with its place among the lines that are not empty.
pub(crate) fn rows_without_address(text: &str) -> impl Iterator<Item = (usize, String)> {
    let lines = text.split(['\n', '\r']).filter(|line| !read_line(line).is_ok_and(|found| found.is_empty()));
    let lines = lines.enumerate().filter(|(_, line)| !line.contains('@'));
    lines.map(|(index, line)| (index, sanitized_line(line, MAX_QUOTED_CHARS)))
}

/// Whether the rows of a spreadsheet have addresses in more than one column.
pub(crate) fn has_several_address_columns(text: &str) -> bool {
    let rows = text.split(['\n', '\r']).filter(|line| read_spreadsheet_row(line).is_some());
    let cells = rows.flat_map(|line| line.split('\t').enumerate());
    let mut columns = cells.filter(|(_, cell)| cell.contains('@')).map(|(column, _)| column);
    columns.next().is_some_and(|first| columns.any(|column| column != first))
}

/// The names in a valid list, by their addresses in lower case.
pub(crate) fn names(text: &str) -> BTreeMap<String, String> {
    let mut names = BTreeMap::new();
    let mut add = |address: &Address, name: &str| {
        let name = name.trim_matches([' ', '"']);
        if !name.is_empty() && !name.contains('@') {
            names.entry(address.as_str().to_ascii_lowercase()).or_insert_with(|| name.to_owned());
        }
    };
    for line in text.split(['\n', '\r']) {
        let addresses = read_spreadsheet_row(line);
        for cell in line.split(|character| character == '\t' && addresses.is_some()) {
            for entry in entries(&sanitized_line(cell, usize::MAX)) {
                let entry = entry.trim_matches([';', ',', ' ']);
                let parts = entry.split_once('<').or_else(|| entry.rsplit_once(['(', '[']));
                if let Some((address, (before, inside))) = read_named_address(entry).zip(parts) {
                    add(
                        &address,
                        if inside.contains('@') { before } else { inside.trim_end_matches([')', ']']) },
                    );
                }
            }
        }
        // Take a spreadsheet row's name from the cells before the address, or from the only other cell. Cells with
        // digits are flat numbers, streets or amounts.
        if let Some(first) = addresses.iter().flatten().next() {
            let has_two_cells = line.trim().matches('\t').count() == 1;
            let cells = line.split('\t').take_while(|cell| has_two_cells || !cell.contains('@'));
            let cells =
                cells.filter(|cell| !cell.contains(|letter: char| letter == '@' || letter.is_numeric()));
            add(first, &cells.collect::<Vec<_>>().join(" "));
        }
    }
    names
}

/// The addresses in a row of a spreadsheet, whose other cells may hold anything.
fn read_spreadsheet_row(line: &str) -> Option<Vec<Address>> {
    let mut found = Vec::new();
    for cell in line.contains('\t').then_some(line)?.split('\t') {
        if cell.contains('@') {
            found.extend(read_line(cell).ok()?);
        } else if cell.trim_end().ends_with([',', ';']) {
            // A list in a folded header field.
            return None;
        }
    }
    Some(found).filter(|found| !found.is_empty())
}

fn read_line(line: &str) -> Result<Vec<Address>, AddressListError> {
    let (mut found, mut separator_after_bare_address) = (Vec::new(), None);
    for raw_entry in entries(&sanitized_line(line, usize::MAX)) {
        let entry = raw_entry.trim_matches([';', ',', ' ']);
        if entry.is_empty() {
            continue;
        }
        let bare_addresses: Option<Vec<_>> = entry.split(' ').map(read_bare_address).collect();
        // After `a@example.net,` the entry `Carl Roth, Ben <b@example.net>` is two people. After `a@example.co;` the
        // entry `uk, Ben <b@example.net>` has the end of that address.
        let commas_separate = separator_after_bare_address == Some(',')
            || separator_after_bare_address == Some(';') && !raw_entry.starts_with(' ');
        let is_two_people = commas_separate && !entry.starts_with('"') && entry.contains(',');
        separator_after_bare_address = raw_entry.chars().next_back().filter(|_| bare_addresses.is_some());
        let addresses =
            bare_addresses.or_else(|| Some(vec![read_named_address(entry).filter(|_| !is_two_people)?]));
        found.extend(
            addresses.ok_or_else(|| AddressListError::Invalid(sanitized_line(entry, MAX_QUOTED_CHARS)))?,
        );
    }
    Ok(found)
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
            ';' => !is_quoted,
            ',' | '>' => !is_quoted && has_address && depth == 0,
            _ => false,
        };
        if is_end {
            (is_quoted, has_address, depth) = (false, false, 0);
        }
        is_end
    })
}

/// An address with nothing around it but quotes.
fn read_bare_address(word: &str) -> Option<Address> {
    let unquote = |quote: char| word.strip_prefix(quote)?.strip_suffix(quote);
    let word = unquote('"').or_else(|| unquote('\'')).unwrap_or(word);
    let address = address::read(word.strip_prefix("mailto:").unwrap_or(word)).ok()?;
    (!word.contains('<') && !word.starts_with('\'') && domain(&address).contains('.')).then_some(address)
}

/// An address and a name, one of which is in brackets.
fn read_named_address(entry: &str) -> Option<Address> {
    // A quoted display name may look like an address.
    let entry = match entry.strip_prefix('"').and_then(|rest| rest.rsplit_once('"')) {
        Some((_, rest)) if rest.trim_start().starts_with('<') => rest,
        _ => entry,
    };
    // Outlook adds a link: `Anna <a@example.net<mailto:a@example.net>>`.
    let entry = entry.strip_suffix('>').filter(|rest| rest.ends_with('>')).unwrap_or(entry);
    let (before, inside) = [('<', '>'), ('(', ')'), ('[', ']')]
        .into_iter()
        .find_map(|(open, close)| entry.strip_suffix(close)?.rsplit_once(open))?;
    if !inside.contains('@') {
        return read_bare_address(before.strip_suffix(' ')?);
    }
    let address = read_bare_address(inside.trim())?;
    let is_name = |word: &str| match word.contains('@') {
        true => read_bare_address(word).is_some_and(|other| is_same(&other, &address)),
        // A name may have dots, but `a.example.net,` is an address that has lost its at sign.
        false => !word.strip_suffix(',').is_some_and(|word| word.contains('.') && !word.ends_with('.')),
    };
    // A bracket that is still open may have the address's beginning.
    let is_complete = inside.starts_with("mailto:")
        || before.matches(['<', '(', '[']).count() <= before.matches([')', ']']).count();
    // A stray quotation mark hides the end of another entry.
    (is_complete && !before.contains(';') && before.split([' ', '<', '(', ')', '[', ']']).all(is_name))
        .then_some(address)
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
            "Example S.A.\ta@example.net\tMain St. 1, Bern\nMeier, Ben; Shop.example\t\tb@example.net\t31.12.2026",
            "Muster, Anna <a@example.net>, Meier, Ben <b@example.net>",
            "a@example.net (Anna),\tBen\t<b@example.net>",
        ] {
            let list = read_address_list(text, 2).unwrap();
            assert_eq!(
                list.iter().map(Address::as_str).collect::<Vec<_>>(),
                ["a@example.net", "b@example.net"]
            );
        }
    }

    #[test]
    fn names_stay_with_their_addresses() {
        for (text, name) in [
            ("Ben <b@example.net>; Berg, Ida <I@example.net>", "Berg, Ida"),
            ("\"Berg; Ida\" <i@example.net<mailto:i@example.net>>", "Berg; Ida"),
            ("i@example.net (Ida)", "Ida"),
            ("Flat 3\tIda\tBerg\ti@example.net\tBern", "Ida Berg"),
            ("i@example.net\tIda", "Ida"),
            ("Bern\tIda <i@example.net>", "Ida"),
            ("Ben\tb@example.net\ti@example.net", ""),
            ("Ben <b@example.net>, i@example.net", ""),
        ] {
            assert_eq!(names(text).remove("i@example.net").unwrap_or_default(), name, "{text}");
        }
    }

    #[test]
    fn typos_are_refused_and_quoted() {
        for entry in [
            "paul,weber@example.net",
            "ben. meier@example.net",
            "ben meier@example.net",
            "meier- huber@example.net",
            "Carl Roth, ben@example.net",
            "Carl Roth, Ben <ben@example.net>",
            "ben@example. net",
            "ben@example",
        ] {
            let refusal = Err(AddressListError::Invalid(entry.to_owned()));
            assert_eq!(read_address_list(&format!("a@example.net, {entry}"), 9), refusal);
        }
    }

    #[test]
    fn no_stray_key_shortens_an_address() {
        let address = "paul.weber@mail.example.net";
        for form in ["_", "Paul <_>", "Paul (_)", "Paul\t_\tBern", "a@example.net, _; B <b@example.net>"] {
            for index in 1..address.len() - 1 {
                for key in " ,;:<>()[]\"\\\n".chars() {
                    // The character is inserted, and then replaces another.
                    for rest in [index, index + 1] {
                        let text =
                            form.replace('_', &format!("{}{key}{}", &address[..index], &address[rest..]));
                        assert!(read_address_list(&text, 9).is_err(), "{text:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn words_that_may_be_people_are_found() {
        for (text, words) in [
            ("a@example.net\tb.example.net", "b.example.net"),
            ("Anna <a@example.net>, Carl, Ben <b@example.net>", "Carl"),
            ("Carl Roth, Ben <b@example.net>", "Carl Roth"),
            ("Muster, Anna <a@example.net>", ""),
            ("von Roth, Carl <c@example.net>; Meier, Ben <b@example.net>", ""),
            ("\"Muster, Anna\" <a@example.net>, b@example.net, c@example.net", ""),
            ("Example S.A.\ta@example.net\t31.12.2026", ""),
        ] {
            assert_eq!(ambiguous_words(text).concat(), words, "{text}");
        }
    }

    #[test]
    fn nobody_is_dropped_silently() {
        for text in [
            "Muster, Anna; b@example.net",
            "a.example.net, b@example.net",
            "a.example.net, Ben <b@example.net>",
            "a@example.net, Ben",
            "a@example.co;uk, Ben <b@example.net>",
            "a@example.net Ben <b@example.net>",
            "a@",
        ] {
            assert!(matches!(read_address_list(text, 2), Err(AddressListError::Invalid(_))), "{text}");
        }
        assert_eq!(read_address_list("a@example.net b@example.net", 1), Err(AddressListError::TooMany(1)));
    }
}
