//! The raw fields of a certificate (RFC 5280 §4.1).

use super::der::{
    BIT_STRING, BOOLEAN, Error, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, Reader, SEQUENCE, Value, sequence,
};

/// subjectAltName (RFC 5280 §4.2.1.6), as the content of an OBJECT IDENTIFIER, and the others likewise.
pub(super) const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 17];
pub(super) const KEY_USAGE: &[u8] = &[0x55, 0x1d, 15];
pub(super) const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
pub(super) const NAME_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 30];
pub(super) const PURPOSES: &[u8] = &[0x55, 0x1d, 37];
const REVOCATION_LISTS: &[u8] = &[0x55, 0x1d, 31];
/// The list of SCTs (RFC 6962 §3.3).
const TIMESTAMPS: &[u8] = &[0x2b, 0x06, 0x01, 0x04, 0x01, 0xd6, 0x79, 0x02, 0x04, 0x02];
/// The known extensions. Any other extension that is critical makes the certificate invalid.
const KNOWN: [&[u8]; 7] = [
    ALTERNATIVE_NAMES,
    KEY_USAGE,
    BASIC_CONSTRAINTS,
    NAME_CONSTRAINTS,
    PURPOSES,
    REVOCATION_LISTS,
    TIMESTAMPS,
];

/// A SubjectPublicKeyInfo in parts.
#[derive(Clone, Copy, Debug)]
pub(super) struct PublicKey<'a> {
    /// The content of its AlgorithmIdentifier.
    pub(super) algorithm: &'a [u8],
    pub(super) key: &'a [u8],
}

/// The certificate fields that validation uses.
#[derive(Clone, Debug)]
pub(super) struct CertificateFields<'a> {
    /// What the issuer signed, with its tag and length.
    pub(super) signed: &'a [u8],
    /// The content of the signature's AlgorithmIdentifier.
    pub(super) algorithm: &'a [u8],
    pub(super) signature: &'a [u8],
    /// The content of the INTEGER.
    pub(super) serial: &'a [u8],
    /// Includes tag and length, as do `subject` and `spki`.
    pub(super) issuer: &'a [u8],
    pub(super) subject: &'a [u8],
    pub(super) spki: &'a [u8],
    /// The content of the SEQUENCE.
    pub(super) validity: &'a [u8],
    pub(super) extensions: Vec<Extension<'a>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Extension<'a> {
    pub(super) oid: &'a [u8],
    pub(super) is_critical: bool,
    pub(super) content: &'a [u8],
}

impl<'a> CertificateFields<'a> {
    pub(super) fn read(certificate: &'a [u8]) -> Result<Self, Error> {
        let mut outer = sequence(certificate)?;
        let signed = outer.expect(SEQUENCE)?;
        let algorithm = outer.expect(SEQUENCE)?.content;
        let signature = bits(outer.expect(BIT_STRING)?)?;
        outer.end()?;

        let mut inner = Reader::new(signed.content);
        if inner.accept(0xa0)?.is_none_or(|version| version.content != [INTEGER, 1, 2]) {
            return Err(Error::Value("the certificate is not of version 3"));
        }
        let serial = inner.expect(INTEGER)?.content;
        if serial.len() > 21 {
            return Err(Error::Value("the certificate's serial number has more than 21 bytes"));
        }
        if inner.expect(SEQUENCE)?.content != algorithm {
            return Err(Error::Value("the certificate's inner and outer signature algorithm fields differ"));
        }
        let issuer = inner.expect(SEQUENCE)?.whole;
        let validity = inner.expect(SEQUENCE)?.content;
        let subject = inner.expect(SEQUENCE)?.whole;
        let spki = inner.expect(SEQUENCE)?.whole;
        let extensions = match inner.accept(0xa3)? {
            Some(tagged) => Extension::all(tagged.content)?,
            None => vec![],
        };
        inner.end()?;
        Ok(Self {
            signed: signed.whole,
            algorithm,
            signature,
            serial,
            issuer,
            subject,
            spki,
            validity,
            extensions,
        })
    }

    /// The content of the extension with this OID.
    pub(super) fn extension(&self, oid: &[u8]) -> Option<&'a [u8]> {
        self.extensions.iter().find(|extension| extension.oid == oid).map(|extension| extension.content)
    }

    /// The subject alternative names (GeneralNames), each with its tag.
    pub(super) fn names(&self) -> Result<Vec<Value<'a>>, Error> {
        self.extension(ALTERNATIVE_NAMES).map_or_else(|| Ok(vec![]), |names| sequence(names)?.all())
    }

    pub(super) fn public_key(&self) -> Result<PublicKey<'a>, Error> {
        let mut parts = sequence(self.spki)?;
        let algorithm = parts.expect(SEQUENCE)?.content;
        let key = bits(parts.expect(BIT_STRING)?)?;
        parts.end()?;
        Ok(PublicKey { algorithm, key })
    }
}

impl<'a> Extension<'a> {
    /// Parses the extensions in the SEQUENCE that fills `bytes`.
    pub(super) fn all(bytes: &'a [u8]) -> Result<Vec<Self>, Error> {
        sequence(bytes)?.all()?.into_iter().map(Self::read).collect()
    }

    fn read(value: Value<'a>) -> Result<Self, Error> {
        let mut parts = sequence(value.whole)?;
        let oid = parts.expect(OBJECT_IDENTIFIER)?.content;
        // DER has no FALSE here, but some authorities write it.
        let is_critical = match parts.accept(BOOLEAN)?.map(|critical| critical.content) {
            None | Some([0]) => false,
            Some([0xff]) => true,
            Some(_) => return Err(Error::Value("a BOOLEAN is neither true nor false")),
        };
        let content = parts.expect(OCTET_STRING)?.content;
        parts.end()?;
        Ok(Self { oid, is_critical, content })
    }

    /// Whether the extension is critical and unknown.
    pub(super) fn is_in_the_way(&self) -> bool {
        self.is_critical && !KNOWN.contains(&self.oid)
    }
}

pub(super) fn bits(value: Value<'_>) -> Result<&[u8], Error> {
    match value.content.split_first() {
        Some((0, bits)) => Ok(bits),
        _ => Err(Error::Value("a BIT STRING has unused bits")),
    }
}
