//! Normalizes mail addresses to the canonical form that is signed.
//!
//! Terms name addresses with domains in lower case and ASCII only ([`Address`]), and level 1 compares them byte by
//! byte. Domains are case-insensitive (RFC 5321 §2.4), and an internationalized domain has an ASCII form (RFC 5891):
//! both are converted. The local part stays as it is, because only the domain's own server knows whether its case
//! matters.

use fairpost_proto::delivery_terms::{Address, AddressError};

/// The maximum number of input characters quoted in an error.
const SHOWN: usize = 80;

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
pub fn read(typed: &str) -> Result<Address, Error> {
    let typed = typed.trim();
    let named = typed.strip_suffix('>').and_then(|typed| typed.rsplit_once('<'));
    if named.is_some_and(|(name, address)| hides_address(name, address)) {
        return Err(Error::Several { found: typed.chars().take(SHOWN).collect() });
    }
    let text = named.map_or(typed, |(_, address)| address.trim());
    let found = || text.chars().take(SHOWN).collect();
    let Some((local, domain)) = text.rsplit_once('@') else { return Ok(Address::parse(text)?) };
    if !local.is_ascii() {
        return Err(Error::LocalPart { found: found() });
    }
    let domain = domain.strip_suffix('.').unwrap_or(domain);
    // A longer one is no domain, and takes the library long.
    if domain.len() > 4 * Address::MAX_BYTES {
        return Err(Error::Domain { found: found() });
    }
    let domain = idna::domain_to_ascii_strict(domain).map_err(|_| Error::Domain { found: found() })?;
    Ok(Address::parse(&format!("{local}@{domain}"))?)
}

/// Whether the display name contains another address outside of quotes (RFC 5322 §3.4).
fn hides_address(name: &str, address: &str) -> bool {
    if name.trim().eq_ignore_ascii_case(address.trim()) {
        return false;
    }
    let (mut is_quoted, mut is_escaped, mut has_at) = (false, false, false);
    for char in name.chars() {
        match char {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => is_quoted = !is_quoted,
            '@' if !is_quoted => return true,
            '@' => has_at = true,
            _ => {}
        }
    }
    is_quoted && has_at
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn domains_are_written_as_signatures_have_them() {
        for (typed, address) in [
            ("anna@example.org", "anna@example.org"),
            ("Anna.Muster@Example.ORG", "Anna.Muster@example.org"),
            ("anna@bücher.example", "anna@xn--bcher-kva.example"),
            ("anna@BÜCHER.example", "anna@xn--bcher-kva.example"),
            // As macOS writes it: u and a mark.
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
        ] {
            assert!(matches!(read(list), Err(Error::Several { .. })), "{list}");
        }
        assert!(read("a@example.net,b@example.net").is_err());
        for name in ["Muster, Ben", "\"Ben \\\" @ home\"", "B@example.net"] {
            assert_eq!(read(&format!("{name} <b@example.net>")).unwrap().as_str(), "b@example.net");
        }
    }

    #[test]
    fn what_no_signature_can_have_names_the_cause() {
        assert!(matches!(read("müller@example.org"), Err(Error::LocalPart { .. })));
        for bad in ["anna@exa mple.org", "anna@-example.org", "anna@", "anna@a..b", "anna@a_b.example"] {
            assert!(matches!(read(bad), Err(Error::Domain { .. })), "{bad}: {:?}", read(bad));
        }
        for bad in ["", "anna", "an na@example.org", "@example.org"] {
            assert!(matches!(read(bad), Err(Error::Address(_))), "{bad}: {:?}", read(bad));
        }
        assert!(read(&format!("a@{}", "ü".repeat(100_000))).unwrap_err().to_string().len() < 400);
    }
}
