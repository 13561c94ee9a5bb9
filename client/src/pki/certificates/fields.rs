//! Single fields of an X.509 certificate.
//!
//! A cluster accepts certificates whose other fields are malformed, which a complete parser would reject.

use fairpost_common::text::printable;

use super::asn1::{Element, elements};

/// The tags of the two lists in NameConstraints.
pub(crate) const PERMITTED_SUBTREES: u8 = 0xA0;
pub(crate) const EXCLUDED_SUBTREES: u8 = 0xA1;
const RFC822_NAME: u8 = 0x81;

const ALTERNATIVE_NAMES: &[u64] = &[2, 5, 29, 17];
const NAME_CONSTRAINTS: &[u64] = &[2, 5, 29, 30];
const EXTENDED_KEY_USAGE: &[u64] = &[2, 5, 29, 37];

/// A field of TBSCertificate, which in version 3 has the key at index 6 and the extensions at 7.
fn tbs_field(certificate: &[u8], index: usize) -> Option<Element<'_>> {
    elements(certificate).next()?.elements().next()?.elements().nth(index)
}

/// The subjectPublicKey.
pub(crate) fn public_key(certificate: &[u8]) -> Option<&[u8]> {
    tbs_field(certificate, 6)?.elements().nth(1)?.content.get(1..)
}

/// The decoded value of an extension.
pub(crate) fn extension<'c>(certificate: &'c [u8], oid: &[u64]) -> Option<Element<'c>> {
    elements(extension_bytes(certificate, oid)?).next()
}

/// The encoded value of an extension.
pub(crate) fn extension_bytes<'c>(certificate: &'c [u8], oid: &[u64]) -> Option<&'c [u8]> {
    let mut extensions = tbs_field(certificate, 7)?.elements().next()?.elements();
    let found =
        extensions.find(|extension| extension.elements().next().is_some_and(|id| is_oid(&id, oid)))?;
    Some(found.elements().last()?.content)
}

/// Whether the extended key usage lists exactly this purpose.
pub(crate) fn has_purpose(certificate: &[u8], oid: &[u64]) -> bool {
    extension(certificate, EXTENDED_KEY_USAGE)
        .is_some_and(|purposes| purposes.elements().any(|id| is_oid(&id, oid)))
}

/// The first mail address among the alternative names.
pub(crate) fn first_address(certificate: &[u8]) -> Option<String> {
    extension(certificate, ALTERNATIVE_NAMES)?.elements().find_map(|name| address(&name))
}

/// The constraints on mail addresses in the list [`PERMITTED_SUBTREES`] or [`EXCLUDED_SUBTREES`], in lower case.
pub(crate) fn address_constraints(certificate: &[u8], list_tag: u8) -> Vec<String> {
    let lists = extension(certificate, NAME_CONSTRAINTS);
    let found = lists.and_then(|lists| lists.elements().find(|found| found.encoded.starts_with(&[list_tag])));
    found
        .iter()
        .flat_map(|list| list.elements())
        .filter_map(|tree| address(&tree.elements().next()?))
        .collect()
}

fn address(name: &Element<'_>) -> Option<String> {
    let text = || printable(&String::from_utf8_lossy(name.content)).to_ascii_lowercase();
    name.encoded.starts_with(&[RFC822_NAME]).then(text)
}

fn is_oid(element: &Element<'_>, arcs: &[u64]) -> bool {
    element.encoded.starts_with(&[0x06])
        && asn1_rs::Oid::from(arcs).is_ok_and(|oid| oid.as_bytes() == element.content)
}
