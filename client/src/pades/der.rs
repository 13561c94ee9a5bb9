//! Writes DER, and names the object identifiers of CMS, RFC 3161 and OCSP.
//!
//! The crates `cms` and `x509-tsp` refuse what real time-stamp services send: fractions of seconds, and a certificate
//! that is listed twice. So these few structures are read with [`crate::certificates::asn1`].

use asn1_rs::Tag;
use fairpost_proto::ids::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

pub(super) use crate::certificates::asn1::{Element, elements};

/// Object identifiers, each with its tag and length.
pub(super) mod oid {
    pub(crate) const SHA1: &[u8] = b"\x06\x05\x2B\x0E\x03\x02\x1A";
    pub(crate) const SHA256: &[u8] = b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x01";
    pub(crate) const SHA384: &[u8] = b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x02";
    pub(crate) const SHA512: &[u8] = b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x03";
    pub(crate) const RSA: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x01\x01";
    pub(crate) const RSA_SHA256: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x01\x0B";
    pub(crate) const RSA_SHA384: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x01\x0C";
    pub(crate) const RSA_SHA512: &[u8] = b"\x06\x09\x2A\x86\x48\x86\xF7\x0D\x01\x01\x0D";
    pub(crate) const EC: &[u8] = b"\x06\x07\x2A\x86\x48\xCE\x3D\x02\x01";
    pub(crate) const P256: &[u8] = b"\x06\x08\x2A\x86\x48\xCE\x3D\x03\x01\x07";
    pub(crate) const ECDSA_SHA256: &[u8] = b"\x06\x08\x2A\x86\x48\xCE\x3D\x04\x03\x02";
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

pub(super) const NULL: &[u8] = b"\x05\x00";

/// A value with this tag, whose content is the concatenation of `parts`.
pub(super) fn value(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let digits = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0);
    let length: Vec<u8> = match u8::try_from(content.len()) {
        Ok(short @ ..0x80) => vec![short],
        _ => std::iter::once(0x80 | digits.clone().count() as u8).chain(digits).collect(),
    };
    [&[tag][..], &length, &content].concat()
}

pub(super) fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    value(0x30, parts)
}

/// A SET OF with this tag; DER sorts its members.
pub(super) fn set_of(tag: u8, members: &[&[u8]]) -> Vec<u8> {
    let mut members = members.to_vec();
    members.sort_unstable();
    members.dedup();
    value(tag, &members)
}

pub(crate) fn octets(bytes: &[u8]) -> Vec<u8> {
    value(0x04, &[bytes])
}

/// A non-negative INTEGER from its big-endian bytes.
pub(super) fn integer(bytes: &[u8]) -> Vec<u8> {
    let digits: Vec<u8> = bytes.iter().copied().skip_while(|byte| *byte == 0).collect();
    let sign: &[u8] = if digits.first().is_none_or(|first| *first >= 0x80) { &[0] } else { &[] };
    value(0x02, &[sign, &digits])
}

/// `time` as YYYYMMDDHHMMSS in UTC, as GeneralizedTime and PDF dates begin.
pub(super) fn digits(time: Timestamp) -> String {
    let time = jiff::Timestamp::from_second(i64::try_from(time.seconds()).unwrap_or_default());
    time.unwrap_or_default().strftime("%Y%m%d%H%M%S").to_string()
}

/// The reverse of [`digits`]; what follows them is ignored.
pub(super) fn parse_digits(text: &[u8]) -> Option<Timestamp> {
    let time = Offset::UTC.to_timestamp(DateTime::strptime("%Y%m%d%H%M%S", text.get(..14)?).ok()?).ok()?;
    Timestamp::from_seconds(u64::try_from(time.as_second()).ok()?)
}

/// A GeneralizedTime, to the second.
pub(super) fn time(element: Element<'_>) -> Option<Timestamp> {
    (element.is(Tag::GeneralizedTime) && element.content.ends_with(b"Z"))
        .then(|| parse_digits(element.content))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_and_integers_are_minimal() {
        assert_eq!(octets(&[7; 127])[..2], [4, 127]);
        assert_eq!(octets(&[7; 128])[..3], [4, 0x81, 128]);
        assert_eq!(octets(&[7; 256])[..4], [4, 0x82, 1, 0]);
        assert_eq!(integer(&[0, 0]), [2, 1, 0]);
        assert_eq!(integer(&[0, 0x7F]), [2, 1, 0x7F]);
        assert_eq!(integer(&[0x80]), [2, 2, 0, 0x80]);
    }

    #[test]
    fn times_may_have_fractions() {
        let encoded = value(0x18, &[b"20261224063304.512Z"]);
        let time = time(elements(&encoded).next().unwrap()).unwrap();
        assert_eq!((time.seconds(), digits(time).as_str()), (1_798_093_984, "20261224063304"));
    }
}
