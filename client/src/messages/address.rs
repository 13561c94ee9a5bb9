//! Normalizes mail addresses to the canonical form that is signed.
//!
//! Terms name addresses with domains in lower case and ASCII only ([`Address`]).
//! Domains are case-insensitive (RFC 5321 §2.4), and an internationalized domain has an ASCII form (RFC 5891):
//! both are converted. The local part stays as it is, because only the domain's own server knows whether its case
//! matters.

use fairpost_proto::delivery_terms::{Address, AddressError};

/// The maximum number of input characters quoted in an error.
const MAX_QUOTED_CHARS: usize = 80;

/// Why the input is not a usable address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The local part has characters that a signed address can't contain.
    #[error(
        "{found:?} can't be used: in front of the @, Fairpost accepts a to z, 0 to 9 and signs such as . - _ + \
         only. Ask your mail provider for a second address (an alias) without other letters"
    )]
    LocalPart {
        /// The input.
        found: String,
    },
    /// The domain name is invalid.
    #[error("{found:?} is not a valid address: the part after the @ is not a domain name")]
    Domain {
        /// The input.
        found: String,
    },
    /// The input has several addresses instead of one.
    #[error("{found:?} names several addresses, and only one is accepted here")]
    Several {
        /// The input.
        found: String,
    },
    /// The address is malformed.
    #[error(transparent)]
    Address(#[from] AddressError),
}

/// Parses an address as a user types it: `Anna <anna@Bücher.example>` becomes `anna@xn--bcher-kva.example`.
pub fn read(input: &str) -> Result<Address, Error> {
    let input = input.trim();
    let name_and_address = input.strip_suffix('>').and_then(|input| input.rsplit_once('<'));
    if name_and_address.is_some_and(|(name, address)| is_list(name, address)) {
        return Err(Error::Several { found: input.chars().take(MAX_QUOTED_CHARS).collect() });
    }
    if let Some((name, rest)) = name_and_address
        && let Some((_, start)) = name.rsplit_once('<')
        && start.contains(char::is_alphabetic)
        && !start.contains(|char: char| char.is_whitespace() || "@>\")".contains(char))
    {
        // In `Paul <paul<weber@example.net>` the second `<` is a typo, and the address after it is somebody else's.
        return Err(Error::LocalPart {
            found: format!("{start}<{rest}").chars().take(MAX_QUOTED_CHARS).collect(),
        });
    }
    let text = name_and_address.map_or(input, |(_, address)| address.trim());
    let quoted_input = || text.chars().take(MAX_QUOTED_CHARS).collect();
    let Some((local, domain)) = text.rsplit_once('@') else { return Ok(Address::parse(text)?) };
    if !local.is_ascii() {
        return Err(Error::LocalPart { found: quoted_input() });
    }
    let domain = domain.strip_suffix('.').unwrap_or(domain);
    // Such a domain is invalid anyway, and IDNA conversion would be slow.
    if domain.len() > 4 * Address::MAX_BYTES {
        return Err(Error::Domain { found: quoted_input() });
    }
    let domain = idna::domain_to_ascii_strict(domain).map_err(|_| Error::Domain { found: quoted_input() })?;
    Ok(Address::parse(&format!("{local}@{domain}"))?)
}

/// Whether what precedes `<address>` has another mailbox, rather than being a display name. People rarely quote a
/// name, so an `@` does not suffice: another address must be followed by a separator or a closing bracket.
fn is_list(name: &str, address: &str) -> bool {
    const SEPARATORS: [char; 7] = [',', ';', '>', '\n', '，', '；', '、'];
    let stripped = without_quotes_and_comments(name);
    let Some((items, _)) = stripped.as_deref().unwrap_or(name).rsplit_once(SEPARATORS) else { return false };
    let mut words =
        items.split(|char: char| char.is_whitespace() || char == '<' || SEPARATORS.contains(&char));
    words.any(|word| {
        word.split_once('@').is_some_and(|(local, domain)| !local.is_empty() && domain.contains('.'))
            && !word.trim_matches('\'').eq_ignore_ascii_case(address.trim())
    })
}

/// Empties quoted strings, and removes comments (RFC 5322 §3.2). `None` if one of them is not closed.
fn without_quotes_and_comments(text: &str) -> Option<String> {
    let (mut stripped, mut is_quoted, mut comment_depth) = (String::new(), false, 0_usize);
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        match char {
            '\\' => _ = chars.next(),
            '"' if comment_depth == 0 => {
                is_quoted = !is_quoted;
                stripped.push(char);
            }
            _ if is_quoted => {}
            '(' => comment_depth += 1,
            ')' if comment_depth > 0 => comment_depth -= 1,
            _ if comment_depth == 0 => stripped.push(char),
            _ => {}
        }
    }
    (!is_quoted && comment_depth == 0).then_some(stripped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn domains_are_normalized_to_lower_case_ascii() {
        for (typed, address) in [
            ("anna@example.org", "anna@example.org"),
            ("Anna.Muster@Example.ORG", "Anna.Muster@example.org"),
            ("anna@bücher.example", "anna@xn--bcher-kva.example"),
            ("anna@BÜCHER.example", "anna@xn--bcher-kva.example"),
            // As macOS writes it: u and a combining diaeresis.
            ("anna@bu\u{308}cher.example", "anna@xn--bcher-kva.example"),
            ("anna@XN--BCHER-KVA.example", "anna@xn--bcher-kva.example"),
            (" Anna Muster <anna@Example.org>\n", "anna@example.org"),
            ("anna@example.org.", "anna@example.org"),
        ] {
            assert_eq!(read(typed).map(|address| address.to_string()).as_deref(), Ok(address), "{typed}");
        }
    }

    #[test]
    fn a_list_is_not_its_last_address() {
        for list in [
            "A <a@example.net>, B <b@example.net>",
            "a@example.net; B <b@example.net>",
            "\"A\" <a@example.net>, \"B\" <b@example.net>",
            "\"A <a@example.net>, B <b@example.net>",
            "A :-( <a@example.net>, B <b@example.net>",
            "A <a@example.net> B <b@example.net>",
            "a@example.net (A), <b@example.net>",
            "'a@example.net'; 'B' <b@example.net>",
            "a@example.net\r\nB <b@example.net>",
        ] {
            assert!(matches!(read(list), Err(Error::Several { .. })), "{list}");
        }
        assert!(read("a@example.net,b@example.net").is_err());
    }

    #[test]
    fn a_display_name_needs_no_quotes() {
        for name in [
            "Ben @ Home",
            "Muster@Home, Ben",
            "Claims @ example.net, Inc.",
            "Ben (b@example.net)",
            "Ben (a@example.net, at work)",
            "'b@example.net'",
            "b@example.net, Ben",
            "a@example.net via Support",
            "\"a@example.net, A\"",
            "27\" @ Home",
            "Muster, Ben",
            "Ben <3",
            "\"Ben \\\" @ home\"",
            "B@example.net",
        ] {
            assert_eq!(read(&format!("{name} <b@example.net>")).unwrap().as_str(), "b@example.net");
        }
    }

    #[test]
    fn the_error_for_an_unusable_address_names_the_cause() {
        assert!(matches!(read("müller@example.org"), Err(Error::LocalPart { .. })));
        assert!(matches!(read("Paul <paul<weber@example.net>"), Err(Error::LocalPart { .. })));
        for bad in ["anna@exa mple.org", "anna@-example.org", "anna@", "anna@a..b", "anna@a_b.example"] {
            assert!(matches!(read(bad), Err(Error::Domain { .. })), "{bad}: {:?}", read(bad));
        }
        for bad in ["", "anna", "an na@example.org", "@example.org"] {
            assert!(matches!(read(bad), Err(Error::Address(_))), "{bad}: {:?}", read(bad));
        }
        assert!(read(&format!("a@{}", "ü".repeat(100_000))).unwrap_err().to_string().len() < 400);
    }
}
