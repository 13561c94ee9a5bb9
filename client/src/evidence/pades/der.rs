//! The ASN.1 values and object identifiers of CMS, RFC 3161 and OCSP.
//!
//! The crates `cms` and `x509-tsp` refuse what real time-stamp services send: fractions of seconds, and a certificate
//! that is listed twice. So these few structures are read with [`crate::pki::certificates::asn1`].

use asn1_rs::Tag;
use fairpost_proto::ids::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

pub(super) use crate::files::der::{NULL, integer, octets, sequence, value};
pub(super) use crate::pki::certificates::asn1::{Element, elements};

/// Object identifiers, each with its tag and length.
pub(super) mod oid {
    pub(crate) const SHA1: &[u8] = b"\x06\x05\x2B\x0E\x03\x02\x1A";
    pub(crate) const RSA_SHA256: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x01\x0B";
    pub(crate) const ECDSA_SHA256: &[u8] = b"\x06\x08\x2A\x86\x48\xCE\x3D\x04\x03\x02";
    pub(crate) const ECDSA_SHA384: &[u8] = b"\x06\x08\x2A\x86\x48\xCE\x3D\x04\x03\x03";
    pub(crate) const ECDSA_SHA512: &[u8] = b"\x06\x08\x2A\x86\x48\xCE\x3D\x04\x03\x04";
    pub(crate) const RSA_PSS: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x01\x0A";
    pub(crate) const MGF1: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x01\x08";
    pub(crate) const ED25519: &[u8] = b"\x06\x03\x2B\x65\x70";
    pub(crate) const DATA: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x07\x01";
    pub(crate) const SIGNED_DATA: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x07\x02";
    pub(crate) const CONTENT_TYPE: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x09\x03";
    pub(crate) const MESSAGE_DIGEST: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x09\x04";
    pub(crate) const TST_INFO: &[u8] = b"\x06\x0B\x2A\x86\x48\x86\xF7\x0D\x01\x09\x10\x01\x04";
    pub(crate) const SIGNING_CERTIFICATE: &[u8] = b"\x06\x0B\x2A\x86\x48\x86\xF7\x0D\x01\x09\x10\x02\x0C";
    pub(crate) const SIGNING_CERTIFICATE_V2: &[u8] = b"\x06\x0B\x2A\x86\x48\x86\xF7\x0D\x01\x09\x10\x02\x2F";
    pub(crate) const TIMESTAMP_TOKEN: &[u8] = b"\x06\x0B\x2A\x86\x48\x86\xF7\x0D\x01\x09\x10\x02\x0E";
    pub(crate) const TIME_STAMPING: &[u8] = b"\x06\x08\x2B\x06\x01\x05\x05\x07\x03\x08";
    pub(crate) const ANY_POLICY: &[u8] = b"\x06\x04\x55\x1D\x20\x00";
}

/// A SET OF with this tag; DER sorts its members.
pub(super) fn set_of(tag: u8, members: &[&[u8]]) -> Vec<u8> {
    let mut members = members.to_vec();
    members.sort_unstable();
    members.dedup();
    value(tag, &members)
}

/// An OBJECT IDENTIFIER from its dotted form.
pub(super) fn object_identifier(text: &str) -> Option<Vec<u8>> {
    let arcs: Vec<u128> = text.split('.').map(|arc| arc.parse().ok()).collect::<Option<_>>()?;
    let ([first @ 0..2, second @ 0..40, rest @ ..] | [first @ 2, second, rest @ ..]) = arcs.as_slice() else {
        return None;
    };
    let mut content = Vec::new();
    for arc in [&second.checked_add(40 * first)?].into_iter().chain(rest) {
        let digit_indexes = (0..=arc.checked_ilog2().unwrap_or(0) / 7).rev();
        content.extend(
            digit_indexes.map(|index| ((arc >> (7 * index)) as u8 & 0x7F) | (u8::from(index > 0) << 7)),
        );
    }
    Some(value(0x06, &[&content]))
}

/// The content of an OCTET STRING, which BER may split into nested pieces.
pub(super) fn joined_octets(string: Element<'_>) -> Option<Vec<u8>> {
    fn join(string: Element<'_>, depth: u8, out: &mut Vec<u8>) -> Option<()> {
        match string.encoded.first()? {
            0x04 => out.extend(string.content),
            0x24 => string.elements().try_for_each(|chunk| join(chunk, depth.checked_sub(1)?, out))?,
            _ => return None,
        }
        Some(())
    }
    let mut out = Vec::new();
    join(string, 5, &mut out).map(|()| out)
}

/// `time` as YYYYMMDDHHMMSS in UTC, as GeneralizedTime and PDF dates begin.
pub(super) fn time_digits(time: Timestamp) -> String {
    let time = jiff::Timestamp::from_second(i64::try_from(time.seconds()).unwrap_or_default());
    time.unwrap_or_default().strftime("%Y%m%d%H%M%S").to_string()
}

/// The reverse of [`time_digits`]; what follows them is ignored.
pub(super) fn parse_time_digits(text: &[u8]) -> Option<Timestamp> {
    let time = Offset::UTC.to_timestamp(DateTime::strptime("%Y%m%d%H%M%S", text.get(..14)?).ok()?).ok()?;
    Timestamp::from_seconds(u64::try_from(time.as_second()).ok()?)
}

/// A GeneralizedTime, to the second.
pub(super) fn time(element: Element<'_>) -> Option<Timestamp> {
    (element.is(Tag::GeneralizedTime) && element.content.ends_with(b"Z"))
        .then(|| parse_time_digits(element.content))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_identifiers_are_encoded() {
        assert_eq!(object_identifier("1.2.840.113549.1.7.1").unwrap(), oid::DATA);
        assert_eq!(object_identifier("2.999.0").unwrap(), [6, 3, 0x88, 0x37, 0]);
        assert!(
            ["", "1", "1.40", "3.1", "1..2", "baseline"].iter().all(|text| object_identifier(text).is_none())
        );
    }

    #[test]
    fn times_may_have_fractions() {
        let encoded = value(0x18, &[b"20261224063304.512Z"]);
        let time = time(elements(&encoded).next().unwrap()).unwrap();
        assert_eq!((time.seconds(), time_digits(time).as_str()), (1_798_093_984, "20261224063304"));
    }
}
