//! The schemes and hash functions with which seals and CAs sign.

#![cfg_attr(not(all(feature = "pdf", feature = "pkcs11")), allow(dead_code, reason = "each uses only some"))]

use ring::digest::{self, Context, Digest};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scheme {
    Rsa,
    RsaPss { salt: u16 },
    Ecdsa,
    Ed25519,
}

#[derive(Clone, Copy)]
pub(crate) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    /// The digest of the concatenation of `parts`.
    pub(crate) fn of(self, parts: &[&[u8]]) -> Digest {
        let mut context = Context::new(self.select([&digest::SHA256, &digest::SHA384, &digest::SHA512]));
        parts.iter().for_each(|part| context.update(part));
        context.finish()
    }

    /// Its object identifier, with tag and length.
    pub(crate) const fn oid(self) -> &'static [u8] {
        match self {
            Self::Sha256 => b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x01",
            Self::Sha384 => b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x02",
            Self::Sha512 => b"\x06\x09\x60\x86\x48\x01\x65\x03\x04\x02\x03",
        }
    }

    pub(super) fn select<T>(self, [sha256, sha384, sha512]: [T; 3]) -> T {
        match self {
            Self::Sha256 => sha256,
            Self::Sha384 => sha384,
            Self::Sha512 => sha512,
        }
    }
}
