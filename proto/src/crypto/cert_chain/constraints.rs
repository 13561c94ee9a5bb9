//! Names for which a CA may issue certificates (NameConstraints, RFC 5280 §4.2.1.10).
//!
//! Constraints on mail addresses, DNS names, IP addresses and directory names are evaluated. A constrained name of any
//! other type is rejected.

use webpki::Error;

use super::der::{self, Reader, SEQUENCE, Value, sequence};
use super::fields::{CertificateFields, NAME_CONSTRAINTS};
use super::names;

/// Kinds of names, by their tags (GeneralName).
pub(super) const ADDRESS: u8 = 0x81;
pub(super) const DNS: u8 = 0x82;
pub(super) const X400: u8 = 0xa3;
pub(super) const DIRECTORY: u8 = 0xa4;
pub(super) const URI: u8 = 0x86;
const IP: u8 = 0x87;

/// Checks that the name constraints of `issuer` allow all names in the certificates `below` it.
pub(super) fn check(issuer: &CertificateFields<'_>, below: &[CertificateFields<'_>]) -> Result<(), Error> {
    let Some(constraints) = issuer.extension(NAME_CONSTRAINTS) else { return Ok(()) };
    let (permitted, excluded) = subtrees(constraints).map_err(malformed)?;
    for certificate in below {
        for name in names_of(certificate).map_err(malformed)? {
            let mut is_permitted = !permitted.iter().any(|tree| tree.tag == name.tag);
            for tree in permitted.iter().filter(|tree| tree.tag == name.tag) {
                is_permitted |= is_within(name, *tree, Effect::Permits)?;
            }
            for tree in excluded.iter().filter(|tree| tree.tag == name.tag) {
                is_permitted &= !is_within(name, *tree, Effect::Excludes)?;
            }
            if !is_permitted {
                return Err(Error::NameConstraintViolation);
            }
        }
    }
    Ok(())
}

/// What becomes of a name within a constraint.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Permits,
    Excludes,
}

/// The names that are permitted, and those that are excluded.
fn subtrees(constraints: &[u8]) -> Result<(Vec<Value<'_>>, Vec<Value<'_>>), der::Error> {
    let mut parts = sequence(constraints)?;
    let (permitted, excluded) = (parts.accept(0xa0)?, parts.accept(0xa1)?);
    parts.end()?;
    Ok((names_in(permitted)?, names_in(excluded)?))
}

fn names_in(trees: Option<Value<'_>>) -> Result<Vec<Value<'_>>, der::Error> {
    let trees = trees.map_or_else(|| Ok(vec![]), |trees| Reader::new(trees.content).all())?;
    // The least and greatest distance have no use in certificates.
    let names = trees.into_iter().map(|tree| match sequence(tree.whole)?.all()?.as_slice() {
        [name] => Ok(*name),
        _ => Err(der::Error::Value("a name constraint has an unsupported minimum or maximum")),
    });
    names.collect()
}

/// All names of a certificate's owner. The subject is one, too, if it is not empty.
fn names_of<'a>(certificate: &CertificateFields<'a>) -> Result<Vec<Value<'a>>, der::Error> {
    let mut names = certificate.names()?;
    let subject = certificate.subject;
    if subject != [SEQUENCE, 0] {
        names.push(Value { tag: DIRECTORY, content: subject, whole: subject });
    }
    Ok(names)
}

/// Whether a name is within a constraint of its kind.
fn is_within(name: Value<'_>, tree: Value<'_>, effect: Effect) -> Result<bool, Error> {
    match name.tag {
        ADDRESS => Ok(is_address_within(name.content, tree.content, effect)),
        DNS => is_dns_name_within(name.content, tree.content, effect),
        IP => is_ip_address_within(name.content, tree.content),
        DIRECTORY => names::is_within(name.content, tree.content).map_err(malformed),
        _ => Ok(effect == Effect::Excludes),
    }
}

/// A mailbox, all mailboxes at a host, or with a dot in front all at hosts below a domain. Addresses compare as
/// everywhere here: without regard to case.
fn is_address_within(address: &[u8], tree: &[u8], effect: Effect) -> bool {
    let Some(at) = address.iter().rposition(|byte| *byte == b'@') else { return effect == Effect::Excludes };
    let (mailbox, host) = (address, address.get(at + 1..).unwrap_or_default());
    match tree {
        [] => true,
        [b'.', ..] => host.len() > tree.len() && ends_with(host, tree),
        // Some authorities write a host so, and OpenSSL takes it.
        [b'@', tree @ ..] => host.eq_ignore_ascii_case(tree),
        _ if tree.contains(&b'@') => mailbox.eq_ignore_ascii_case(tree),
        _ => host.eq_ignore_ascii_case(tree),
    }
}

/// A name and those below it; with a dot in front, only those below.
fn is_dns_name_within(name: &[u8], tree: &[u8], effect: Effect) -> Result<bool, Error> {
    let is_long = |text: &[u8]| text.len() > 253;
    let is_name = match name {
        // Two labels must follow a wildcard.
        [b'*', b'.', rest @ ..] => is_domain(rest) && rest.contains(&b'.'),
        _ => is_domain(name),
    };
    if is_long(name) || !is_name {
        return Err(Error::MalformedDnsIdentifier);
    }
    let domain = tree.strip_prefix(b".").unwrap_or(tree);
    if is_long(tree) || !(tree.is_empty() || is_domain(domain)) {
        return Err(Error::MalformedNameConstraint);
    }
    if name.len() > tree.len() {
        let is_below = || ends_with(name, domain) && name.get(name.len() - domain.len() - 1) == Some(&b'.');
        return Ok(tree.is_empty() || is_below());
    }
    match name {
        // It could be any one label.
        [b'*', rest @ ..] if effect == Effect::Excludes => {
            let label = tree.iter().skip(1).position(|byte| *byte == b'.').map(|place| place + 1);
            Ok(label.and_then(|end| tree.get(end..)).is_some_and(|tree| tree.eq_ignore_ascii_case(rest)))
        }
        _ => Ok(name.eq_ignore_ascii_case(tree)),
    }
}

/// Whether all labels are well-formed, and the last one is no number.
fn is_domain(text: &[u8]) -> bool {
    let mut labels = text.rsplit(|byte| *byte == b'.').peekable();
    let is_number = labels.peek().is_some_and(|last| last.iter().all(u8::is_ascii_digit));
    !is_number
        && labels.all(|label| {
            let is_letter = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
            (1..=63).contains(&label.len())
                && label.iter().all(is_letter)
                && !label.starts_with(b"-")
                && !label.ends_with(b"-")
        })
}

/// A range is an address and a mask. It is read byte by byte, up to the first one that differs.
fn is_ip_address_within(address: &[u8], range: &[u8]) -> Result<bool, Error> {
    match (address.len(), range.len()) {
        (4, 8) | (16, 32) => {}
        (4, 32) | (16, 8) => return Ok(false),
        (4 | 16, _) => return Err(Error::InvalidNetworkMaskConstraint),
        _ => return Err(Error::BadDer),
    }
    let (base, mask) = range.split_at(address.len());
    let mut has_ended = false;
    for ((byte, base), mask) in address.iter().zip(base).zip(mask) {
        // Ones and then zeros.
        if mask.leading_ones() + mask.trailing_zeros() != 8 || (has_ended && *mask != 0) {
            return Err(Error::InvalidNetworkMaskConstraint);
        }
        if (byte ^ base) & mask != 0 {
            return Ok(false);
        }
        has_ended |= *mask != 0xff;
    }
    Ok(true)
}

fn ends_with(text: &[u8], end: &[u8]) -> bool {
    text.len()
        .checked_sub(end.len())
        .and_then(|start| text.get(start..))
        .is_some_and(|rest| rest.eq_ignore_ascii_case(end))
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
            let permitted = is_address_within(address, tree, Effect::Permits);
            assert_eq!(permitted, is_address_within(address, tree, Effect::Excludes));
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
    fn a_name_that_is_no_address_is_outside() {
        assert!(!is_address_within(b"alice", b"alice", Effect::Permits));
        assert!(is_address_within(b"alice", b"example.org", Effect::Excludes));
    }
}
