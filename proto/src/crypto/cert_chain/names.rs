//! X.509 distinguished names (RFC 5280 §4.1.2.4), each as the raw DER of an RDNSequence.

use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::asn1::Any;
use x509_cert::der::{Decode as _, Tag};
use x509_cert::name::Name;
use x509_cert::spki::ObjectIdentifier;

use super::der::{Error, OBJECT_IDENTIFIER, Reader, SET, Value, sequence};
use crate::encoding::escaped_excerpt;

/// Formats a name as text (RFC 4514), truncated if it is long.
pub(super) fn text(name: &[u8]) -> String {
    if let Ok(name) = Name::from_der(name) {
        return escaped_excerpt::display(&name);
    }
    let Ok(mut rdns) = parse_rdns(name) else { return format!("#{}", hex::encode(excerpt(name))) };
    rdns.reverse();
    let rdns = rdns.iter().map(|rdn| rdn.iter().map(Attribute::text).collect::<Vec<_>>().join("+"));
    escaped_excerpt::printable(&rdns.collect::<Vec<_>>().join(","))
}

/// Whether `name` is in the directory subtree `tree`, that is, equals it or begins with it (RFC 5280 §4.2.1.10).
pub(super) fn is_within(name: &[u8], tree: &[u8]) -> Result<bool, Error> {
    Ok(normalize(name)?.starts_with(&normalize(tree)?))
}

/// Normalizes a name for comparison: the sorted attributes of each RDN.
fn normalize(name: &[u8]) -> Result<Vec<Vec<NormalizedAttribute<'_>>>, Error> {
    let rdns = parse_rdns(name)?.into_iter().map(|rdn| {
        let mut rdn: Vec<_> = rdn.iter().map(Attribute::normalize).collect();
        rdn.sort_unstable();
        rdn
    });
    Ok(rdns.collect())
}

/// An attribute's type and value.
struct Attribute<'a> {
    oid: &'a [u8],
    value: Value<'a>,
}

/// An attribute's OID and value, normalized for comparison.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum NormalizedAttribute<'a> {
    /// Texts compare without regard to their encoding, to the case of ASCII letters and to the number of spaces.
    Text(&'a [u8], String),
    Other(&'a [u8], &'a [u8]),
}

impl<'a> Attribute<'a> {
    fn read(value: Value<'a>) -> Result<Self, Error> {
        let mut parts = sequence(value.encoded)?;
        let oid = parts.expect(OBJECT_IDENTIFIER)?.content;
        match parts.read_all()?.as_slice() {
            [value] => Ok(Self { oid, value: *value }),
            _ => Err(Error::Value(
                "an attribute of an X.509 distinguished name does not have exactly one value",
            )),
        }
    }

    fn normalize(&self) -> NormalizedAttribute<'a> {
        match decode_string(self.value) {
            Some(text) => {
                let words: Vec<&str> = text.split_ascii_whitespace().collect();
                NormalizedAttribute::Text(self.oid, words.join(" ").to_ascii_lowercase())
            }
            None => NormalizedAttribute::Other(self.oid, self.value.encoded),
        }
    }

    fn text(&self) -> String {
        let oid = ObjectIdentifier::from_bytes(self.oid);
        let value =
            decode_string(self.value).and_then(|text| Any::new(Tag::Utf8String, text.into_bytes()).ok());
        match (oid, value) {
            (Ok(oid), Some(value)) => AttributeTypeAndValue { oid, value }.to_string(),
            _ => format!("#{}", hex::encode(excerpt(self.value.encoded))),
        }
    }
}

/// The attributes of each relative distinguished name (RDN).
fn parse_rdns(name: &[u8]) -> Result<Vec<Vec<Attribute<'_>>>, Error> {
    let rdns = sequence(name)?.read_all()?.into_iter().map(|rdn| {
        if rdn.tag != SET {
            return Err(Error::Missing(SET));
        }
        Reader::new(rdn.content).read_all()?.into_iter().map(Attribute::read).collect()
    });
    rdns.collect()
}

/// Decodes an ASN.1 string; `None` if it is invalid or of another type.
fn decode_string(value: Value<'_>) -> Option<String> {
    let bytes = value.content;
    match value.tag {
        // UTF8String; NumericString, PrintableString, IA5String and VisibleString.
        0x0c | 0x12 | 0x13 | 0x16 | 0x1a => String::from_utf8(bytes.to_vec()).ok(),
        // TeletexString, which CAs write in Latin-1.
        0x14 => Some(bytes.iter().copied().map(char::from).collect()),
        // UniversalString
        0x1c => {
            let (characters, []) = bytes.as_chunks::<4>() else { return None };
            characters.iter().map(|character| char::from_u32(u32::from_be_bytes(*character))).collect()
        }
        // BMPString
        0x1e => {
            let (units, []) = bytes.as_chunks::<2>() else { return None };
            char::decode_utf16(units.iter().map(|unit| u16::from_be_bytes(*unit)))
                .collect::<Result<_, _>>()
                .ok()
        }
        _ => None,
    }
}

fn excerpt(bytes: &[u8]) -> &[u8] {
    bytes.get(..32).unwrap_or(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crypto::cert_chain::der::SEQUENCE;

    fn value(tag: u8, content: &[u8]) -> Vec<u8> {
        [&[tag, content.len() as u8], content].concat()
    }

    /// A SET with one attribute of type 2.5.4.N.
    fn set(kind: u8, tag: u8, content: &[u8]) -> Vec<u8> {
        let attribute = [value(OBJECT_IDENTIFIER, &[0x55, 4, kind]), value(tag, content)].concat();
        value(SET, &value(SEQUENCE, &attribute))
    }

    fn name(sets: &[&[u8]]) -> Vec<u8> {
        value(SEQUENCE, &sets.concat())
    }

    #[test]
    fn texts_are_equal_in_any_encoding() {
        let utf32 =
            |text: &str| text.chars().flat_map(|char| u32::from(char).to_be_bytes()).collect::<Vec<_>>();
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<_>>();
        let tree = name(&[&set(10, 0x0c, "Müller & Co".as_bytes())]);
        let within = |set: &[u8]| is_within(&name(&[set]), &tree);
        for same in [
            set(10, 0x0c, " MüLLER  & co ".as_bytes()),
            set(10, 0x14, b"M\xfcller & Co"),
            set(10, 0x1c, &utf32("Müller & Co")),
            set(10, 0x1e, &utf16("Müller & Co")),
        ] {
            assert_eq!(within(&same), Ok(true), "{same:02x?}");
        }
        for other in [set(10, 0x0c, "Müller".as_bytes()), set(11, 0x0c, "Müller & Co".as_bytes()), vec![]] {
            assert_eq!(within(&other), Ok(false), "{other:02x?}");
        }
    }

    #[test]
    fn a_subtree_matches_a_prefix_of_a_name() {
        let (country, company, person) =
            (set(6, 0x13, b"DE"), set(10, 0x13, b"Acme"), set(3, 0x13, b"Alice"));
        let (tree, alice) = (name(&[&country, &company]), name(&[&country, &company, &person]));
        let within = |name: &[u8], tree: &[u8]| is_within(name, tree).unwrap();
        assert!(within(&alice, &tree) && within(&tree, &tree) && within(&alice, &name(&[])));
        assert!(!within(&tree, &alice) && !within(&name(&[&company, &country]), &tree));
        assert!(is_within(&alice, &[SEQUENCE, 2, SET, 1]).is_err());
    }

    #[test]
    fn names_with_any_content_can_be_formatted() {
        assert_eq!(text(&name(&[&set(3, 0x0c, b"Root")])), "CN=Root");
        assert_eq!(text(&name(&[&set(3, 0x1c, b"\0\0\0R\0\0\0\xf6")])), "CN=Rö");
        let uuid = [value(OBJECT_IDENTIFIER, &[0x69, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f]), value(12, b"hi")];
        let uuid = name(&[&value(SET, &value(SEQUENCE, &uuid.concat())), &set(3, 0x0c, b"Root")]);
        assert_eq!(text(&uuid), "CN=Root,#0c026869");
        assert_eq!(text(&[SET]), "#31");
    }

    /// x509-cert must check a length before it allocates memory for the value.
    #[test]
    fn a_length_beyond_the_name_allocates_nothing() {
        let attribute = [value(OBJECT_IDENTIFIER, &[0x55, 4, 3]), vec![0x0c, 0x84, 0x0f, 0, 0, 0]].concat();
        let name = name(&[&value(SET, &value(SEQUENCE, &attribute))]);
        let peak = fairpost_hostile::peak(|| assert_eq!(text(&name), format!("#{}", hex::encode(&name))));
        assert!(peak < 64 * 1024, "{peak} bytes were allocated for a name of {} bytes", name.len());
    }
}
