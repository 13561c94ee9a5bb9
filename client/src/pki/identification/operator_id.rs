//! The name of a CA's operator, in the CA's certificate (docs/internals/protocol.md, "Operator IDs").

use std::fmt;

use crate::files::der;
use crate::pki::certificates::asn1::elements;
use crate::pki::certificates::fields;
use crate::pki::confirmation;

const IA5_STRING: u8 = 0x16;

/// Who runs a CA: a DNS name that all CAs of one provider or company share. It is the CA's own statement, which the
/// cluster's operators check when they approve the CA.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OperatorId(String);

impl OperatorId {
    /// The non-critical extension of a CA's certificate whose value is the ID, as an IA5String.
    pub const EXTENSION: &'static [u64] = &confirmation::oid(3);

    /// `None` unless `text` is a DNS name in lower-case ASCII without a final dot, so that an ID has one spelling.
    pub fn parse(text: &str) -> Option<Self> {
        let is_label = |label: &str| {
            (1..=63).contains(&label.len())
                && label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
                && label.trim_matches('-') == label
        };
        (text.len() <= 253 && text.split('.').all(is_label)).then(|| Self(text.to_owned()))
    }

    /// The DNS name.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// `None` if the extension is missing or malformed.
    pub(crate) fn of_certificate(certificate: &[u8]) -> Option<Self> {
        let value = fields::extension_bytes(certificate, Self::EXTENSION)?;
        let text = std::str::from_utf8(elements(value).next()?.content).ok()?;
        Self::parse(text).filter(|id| id.to_der() == value)
    }

    pub(crate) fn to_der(&self) -> Vec<u8> {
        der::value(IA5_STRING, &[self.0.as_bytes()])
    }
}

impl fmt::Display for OperatorId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}
