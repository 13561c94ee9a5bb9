//! Names for which a CA may issue certificates (NameConstraints, RFC 5280 §4.2.1.10).
//!
//! Constraints on mail addresses, DNS names, IP addresses and directory names are evaluated. A constrained name of any
//! other type is rejected.

use webpki::Error;

use super::der::{self, Reader, SEQUENCE, Value, sequence};
use super::fields::{CertificateFields, NAME_CONSTRAINTS};
use super::names;

/// Kinds of names, by their tags (GeneralName).
pub(super) const RFC822_NAME: u8 = 0x81;
pub(super) const DNS_NAME: u8 = 0x82;
pub(super) const X400_ADDRESS: u8 = 0xa3;
pub(super) const DIRECTORY_NAME: u8 = 0xa4;
pub(super) const URI: u8 = 0x86;
const IP_ADDRESS: u8 = 0x87;

/// Checks that the name constraints of `issuer` allow all names in the certificates `below` it.
pub(super) fn check(issuer: &CertificateFields<'_>, below: &[CertificateFields<'_>]) -> Result<(), Error> {
    let Some(constraints) = issuer.extension(NAME_CONSTRAINTS) else { return Ok(()) };
    let (permitted, excluded) = parse_subtrees(constraints).map_err(malformed)?;
    for certificate in below {
        for name in names_of(certificate).map_err(malformed)? {
            let mut is_permitted = !permitted.iter().any(|subtree| subtree.tag == name.tag);
            for subtree in permitted.iter().filter(|subtree| subtree.tag == name.tag) {
                is_permitted |= is_within(name, *subtree, ConstraintEffect::Permits)?;
            }
            for subtree in excluded.iter().filter(|subtree| subtree.tag == name.tag) {
                is_permitted &= !is_within(name, *subtree, ConstraintEffect::Excludes)?;
            }
            if !is_permitted {
                return Err(Error::NameConstraintViolation);
            }
        }
    }
    Ok(())
}

/// Whether a subtree is permitted or excluded.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ConstraintEffect {
    Permits,
    Excludes,
}

/// The names that are permitted, and those that are excluded.
fn parse_subtrees(constraints: &[u8]) -> Result<(Vec<Value<'_>>, Vec<Value<'_>>), der::Error> {
    let mut parts = sequence(constraints)?;
    let (permitted, excluded) = (parts.read_optional(0xa0)?, parts.read_optional(0xa1)?);
    parts.finish()?;
    Ok((names_in(permitted)?, names_in(excluded)?))
}

fn names_in(subtrees: Option<Value<'_>>) -> Result<Vec<Value<'_>>, der::Error> {
    let subtrees = subtrees.map_or_else(|| Ok(vec![]), |element| Reader::new(element.content).read_all())?;
    // RFC 5280 does not use a subtree's minimum and maximum fields.
    let names = subtrees.into_iter().map(|subtree| match sequence(subtree.encoded)?.read_all()?.as_slice() {
        [name] => Ok(*name),
        _ => Err(der::Error::Value("a name constraint has an unsupported minimum or maximum")),
    });
    names.collect()
}

/// The subject alternative names, and the subject if it is not empty.
fn names_of<'a>(certificate: &CertificateFields<'a>) -> Result<Vec<Value<'a>>, der::Error> {
    let mut names = certificate.alternative_names()?;
    let subject = certificate.subject;
    if subject != [SEQUENCE, 0] {
        names.push(Value { tag: DIRECTORY_NAME, content: subject, encoded: subject });
    }
    Ok(names)
}

/// Whether a name is within a constraint of its kind.
fn is_within(name: Value<'_>, subtree: Value<'_>, effect: ConstraintEffect) -> Result<bool, Error> {
    match name.tag {
        RFC822_NAME => Ok(is_address_within(name.content, subtree.content, effect)),
        DNS_NAME => is_dns_name_within(name.content, subtree.content, effect),
        IP_ADDRESS => is_ip_address_within(name.content, subtree.content),
        DIRECTORY_NAME => names::is_within(name.content, subtree.content).map_err(malformed),
        _ => Ok(effect == ConstraintEffect::Excludes),
    }
}

/// Matches a mail address, ignoring case. `subtree` is a mailbox, a host, or with a leading dot all subdomains.
fn is_address_within(address: &[u8], subtree: &[u8], effect: ConstraintEffect) -> bool {
    let Some(at_sign) = address.iter().rposition(|byte| *byte == b'@') else {
        return effect == ConstraintEffect::Excludes;
    };
    let (mailbox, host) = (address, address.get(at_sign + 1..).unwrap_or_default());
    match subtree {
        [] => true,
        [b'.', ..] => host.len() > subtree.len() && ends_with_ignore_case(host, subtree),
        // Some CAs write a host as `@host`, and OpenSSL accepts that.
        [b'@', subtree @ ..] => host.eq_ignore_ascii_case(subtree),
        _ if subtree.contains(&b'@') => mailbox.eq_ignore_ascii_case(subtree),
        _ => host.eq_ignore_ascii_case(subtree),
    }
}

/// Matches a DNS name. `subtree` covers a domain and its subdomains, or with a leading dot only the subdomains.
fn is_dns_name_within(name: &[u8], subtree: &[u8], effect: ConstraintEffect) -> Result<bool, Error> {
    let is_too_long = |text: &[u8]| text.len() > 253;
    let is_valid_name = match name {
        // Two labels must follow a wildcard.
        [b'*', b'.', rest @ ..] => is_domain(rest) && rest.contains(&b'.'),
        _ => is_domain(name),
    };
    if is_too_long(name) || !is_valid_name {
        return Err(Error::MalformedDnsIdentifier);
    }
    let domain = subtree.strip_prefix(b".").unwrap_or(subtree);
    if is_too_long(subtree) || !(subtree.is_empty() || is_domain(domain)) {
        return Err(Error::MalformedNameConstraint);
    }
    if name.len() > subtree.len() {
        let is_subdomain =
            || ends_with_ignore_case(name, domain) && name.get(name.len() - domain.len() - 1) == Some(&b'.');
        return Ok(subtree.is_empty() || is_subdomain());
    }
    match name {
        // The wildcard could match the excluded name's first label.
        [b'*', rest @ ..] if effect == ConstraintEffect::Excludes => {
            let label_end = subtree.iter().skip(1).position(|byte| *byte == b'.').map(|index| index + 1);
            Ok(label_end
                .and_then(|end| subtree.get(end..))
                .is_some_and(|subtree| subtree.eq_ignore_ascii_case(rest)))
        }
        _ => Ok(name.eq_ignore_ascii_case(subtree)),
    }
}

/// Whether all labels are well-formed, and the last one is not numeric.
fn is_domain(text: &[u8]) -> bool {
    let mut labels = text.rsplit(|byte| *byte == b'.').peekable();
    let is_number = labels.peek().is_some_and(|last| last.iter().all(u8::is_ascii_digit));
    !is_number
        && labels.all(|label| {
            let is_label_byte = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
            (1..=63).contains(&label.len())
                && label.iter().all(is_label_byte)
                && !label.starts_with(b"-")
                && !label.ends_with(b"-")
        })
}

/// Matches an IP address. `range` is an address and a mask, which is validated only up to the first mismatching byte.
fn is_ip_address_within(address: &[u8], range: &[u8]) -> Result<bool, Error> {
    match (address.len(), range.len()) {
        (4, 8) | (16, 32) => {}
        (4, 32) | (16, 8) => return Ok(false),
        (4 | 16, _) => return Err(Error::InvalidNetworkMaskConstraint),
        _ => return Err(Error::BadDer),
    }
    let (base, mask) = range.split_at(address.len());
    let mut prefix_ended = false;
    for ((byte, base), mask) in address.iter().zip(base).zip(mask) {
        // A valid mask has ones followed by zeros.
        if mask.leading_ones() + mask.trailing_zeros() != 8 || (prefix_ended && *mask != 0) {
            return Err(Error::InvalidNetworkMaskConstraint);
        }
        if (byte ^ base) & mask != 0 {
            return Ok(false);
        }
        prefix_ended |= *mask != 0xff;
    }
    Ok(true)
}

fn ends_with_ignore_case(text: &[u8], suffix: &[u8]) -> bool {
    text.len()
        .checked_sub(suffix.len())
        .and_then(|start| text.get(start..))
        .is_some_and(|rest| rest.eq_ignore_ascii_case(suffix))
}

fn malformed(_: der::Error) -> Error {
    Error::BadDer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_within_mailbox_host_or_domain() {
        let within = |address: &str, tree: &str| {
            let (address, tree) = (address.as_bytes(), tree.as_bytes());
            let permitted = is_address_within(address, tree, ConstraintEffect::Permits);
            assert_eq!(permitted, is_address_within(address, tree, ConstraintEffect::Excludes));
            permitted
        };
        for tree in
            ["", "example.org", "Example.ORG", "@example.org", "alice@example.org", "Alice@EXAMPLE.org"]
        {
            assert!(within("alice@example.org", tree), "{tree}");
        }
        for tree in
            [".example.org", "org", ".alice@example.org", "lice@example.org", "bob@example.org", "ample.org"]
        {
            assert!(!within("alice@example.org", tree), "{tree}");
        }
        for (tree, expected) in
            [(".example.org", true), (".org", true), ("example.org", false), (".ample.org", false)]
        {
            assert_eq!(within("alice@mail.example.org", tree), expected, "{tree}");
        }
    }

    #[test]
    fn a_name_without_an_at_sign_is_never_permitted() {
        assert!(!is_address_within(b"alice", b"alice", ConstraintEffect::Permits));
        assert!(is_address_within(b"alice", b"example.org", ConstraintEffect::Excludes));
    }

    #[test]
    fn a_truncated_directory_name_is_an_error() {
        let name = Value { tag: DIRECTORY_NAME, content: &[SEQUENCE, 5], encoded: &[] };
        assert!(matches!(is_within(name, name, ConstraintEffect::Excludes), Err(Error::BadDer)));
    }
}
