//! Just enough ASN.1 to tell what a file contains, and which certificate issued which. Validation is left to
//! [`fairpost_proto::cert_chain`].
//!
//! BER is read as well as DER: many CAs write PKCS #7 with indefinite lengths (X.690 §8.1.3.6).

use std::iter;

use asn1_rs::{Any, Class, FromBer as _, Tag};

/// subjectAltName (RFC 5280 §4.2.1.6), as the content of an OBJECT IDENTIFIER.
const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 0x11];
/// subjectKeyIdentifier (RFC 5280 §4.2.1.2).
const SUBJECT_KEY_ID: &[u8] = &[0x55, 0x1d, 0x0e];
/// authorityKeyIdentifier (RFC 5280 §4.2.1.1).
const AUTHORITY_KEY_ID: &[u8] = &[0x55, 0x1d, 0x23];

/// An ASN.1 value.
#[derive(Clone, Copy)]
pub(crate) struct Element<'a> {
    /// The full encoding, including tag and length.
    pub(crate) encoded: &'a [u8],
    pub(crate) content: &'a [u8],
    class: Class,
    tag: Tag,
}

impl<'a> Element<'a> {
    pub(crate) fn is(&self, tag: Tag) -> bool {
        self.class == Class::Universal && self.tag == tag
    }

    /// Whether it has the context-specific tag of this number.
    pub(crate) fn has_context_tag(&self, number: u32) -> bool {
        self.class == Class::ContextSpecific && self.tag.0 == number
    }

    /// The child elements.
    pub(crate) fn elements(&self) -> impl Iterator<Item = Element<'a>> + use<'a> {
        elements(self.content)
    }
}

/// Iterates over the consecutive values in `bytes`, up to the first that fails to parse.
pub(crate) fn elements(bytes: &[u8]) -> impl Iterator<Item = Element<'_>> {
    let mut rest = bytes;
    iter::from_fn(move || {
        let (after, any) = Any::from_ber(rest).ok()?;
        let encoded = rest.get(..rest.len() - after.len())?;
        rest = after;
        Some(Element { encoded, content: any.as_bytes(), class: any.class(), tag: any.tag() })
    })
}

/// The parts of a certificate that are needed for path building.
#[derive(Clone, Debug)]
pub(super) struct Certificate<'a> {
    pub(super) der: &'a [u8],
    subject: Vec<u8>,
    issuer: Vec<u8>,
}

impl<'a> Certificate<'a> {
    pub(super) fn parse(der: &'a [u8]) -> Option<Self> {
        let mut fields = tbs_fields(der)?.filter(|field| field.is(Tag::Sequence)).skip(1);
        let (issuer, _validity, subject) = (fields.next()?, fields.next()?, fields.next()?);
        Some(Self { der, subject: canonical_name(subject), issuer: canonical_name(issuer) })
    }

    /// Whether `other` names this certificate as its issuer, by name or by key identifier.
    pub(super) fn is_issuer_of(&self, other: &Self) -> bool {
        self.subject == other.issuer || self.matches_authority_key_id(other)
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether the authority key identifier of `other` matches this certificate's subject key identifier.
    pub(super) fn matches_authority_key_id(&self, other: &Self) -> bool {
        let authority_key_id = extension(other.der, AUTHORITY_KEY_ID)
            .and_then(|value| value.elements().find(|element| element.has_context_tag(0)));
        let subject_key_id = extension(self.der, SUBJECT_KEY_ID);
        matches!((authority_key_id, subject_key_id), (Some(authority_key_id), Some(subject_key_id))
            if authority_key_id.content == subject_key_id.content)
    }
}

/// The mail addresses that a certificate is for.
pub(crate) fn addresses(der: &[u8]) -> Vec<String> {
    let names = extension(der, SUBJECT_ALT_NAME).into_iter().flat_map(|names| names.elements());
    let addresses = names.filter(|name| name.has_context_tag(1));
    addresses.map(|address| String::from_utf8_lossy(address.content).into_owned()).collect()
}

/// The fields of the part of a certificate that is signed.
fn tbs_fields(der: &[u8]) -> Option<impl Iterator<Item = Element<'_>>> {
    Some(elements(der).next()?.elements().next()?.elements())
}

/// The decoded value of the extension with this OID.
fn extension<'a>(der: &'a [u8], oid: &[u8]) -> Option<Element<'a>> {
    let extensions = tbs_fields(der)?.find(|field| field.has_context_tag(3))?.elements().next()?;
    let found = extensions.elements().find(|extension| {
        extension.elements().next().is_some_and(|first| first.is(Tag::Oid) && first.content == oid)
    })?;
    elements(found.elements().last()?.content).next()
}

/// A canonical form of an X.509 name, for comparisons: CAs write the attributes of a SET in any order.
fn canonical_name(name: Element<'_>) -> Vec<u8> {
    let mut comparable = Vec::with_capacity(name.encoded.len());
    for set in name.elements() {
        let mut attributes: Vec<&[u8]> = set.elements().map(|attribute| attribute.encoded).collect();
        attributes.sort_unstable();
        // The SET tag is an unambiguous separator, since no attribute begins with it.
        comparable.push(0x31);
        comparable.extend(attributes.concat());
    }
    comparable
}
