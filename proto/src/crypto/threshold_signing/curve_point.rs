//! Keys, shares and tokens as curve points, validated when they are parsed.

use core::fmt;

use blst::{BLST_ERROR, blst_p1_affine, blst_p2_affine, min_pk};
use threshold_crypto::group::prime::PrimeCurveAffine as _;
use threshold_crypto::{G1Affine, G2Affine};

use super::{CIPHERSUITE, Error, Message};
use crate::crypto::signature_cache;
use crate::encoding::ids::Digest;

/// Parses a point of G1 from its 48 compressed bytes; `label` names it in errors.
pub(crate) fn parse_g1(label: &'static str, bytes: &[u8]) -> Result<G1Affine, Error> {
    check_length(label, 48, bytes)?;
    let point = min_pk::PublicKey::uncompress(bytes)
        .and_then(|point| point.validate().map(|()| point))
        .map_err(|error| point_error(label, bytes, error))?;
    let mut affine = G1Affine::default();
    *affine.as_mut() = blst_p1_affine::from(point);
    Ok(affine)
}

/// Parses a point of G2 from its 96 compressed bytes; `label` names it in errors.
pub(super) fn parse_g2(label: &'static str, bytes: &[u8]) -> Result<G2Affine, Error> {
    check_length(label, 96, bytes)?;
    let point = min_pk::Signature::uncompress(bytes)
        .and_then(|point| point.validate(true).map(|()| point))
        .map_err(|error| point_error(label, bytes, error))?;
    let mut affine = G2Affine::default();
    *affine.as_mut() = blst_p2_affine::from(point);
    Ok(affine)
}

fn check_length(label: &'static str, expected: usize, bytes: &[u8]) -> Result<(), Error> {
    if bytes.len() == expected {
        Ok(())
    } else {
        Err(Error::Length { what: label, expected, found: bytes.len() })
    }
}

fn point_error(label: &'static str, bytes: &[u8], error: BLST_ERROR) -> Error {
    let found = hex::encode(bytes);
    match error {
        BLST_ERROR::BLST_PK_IS_INFINITY => Error::Identity { what: label },
        BLST_ERROR::BLST_POINT_NOT_ON_CURVE => Error::OffCurve { what: label, found },
        BLST_ERROR::BLST_POINT_NOT_IN_GROUP => Error::OffSubgroup { what: label, found },
        _ => Error::NotCanonical { what: label, found },
    }
}

/// Whether `signature` signs `message` under `key`. The key was validated when it was parsed. The signature's subgroup
/// is checked only if `check_group` is set.
fn verifies(key: &G1Affine, message: &[u8], signature: &G2Affine, check_group: bool) -> bool {
    let key = min_pk::PublicKey::from(*key.as_ref());
    let signature = min_pk::Signature::from(*signature.as_ref());
    signature.verify(check_group, message, CIPHERSUITE, &[], &key, false) == BLST_ERROR::BLST_SUCCESS
}

/// Defines a newtype for a curve point, displayed as its compressed encoding in lower-case hexadecimal.
macro_rules! point {
    ($(#[$doc:meta])* $name:ident, $affine:ty, $size:literal, $parse:ident, $what:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq)]
        pub struct $name(pub(super) $affine);

        impl $name {
            /// Its length in bytes.
            pub const SIZE: usize = $size;

            /// Reads it from its compressed encoding.
            ///
            /// # Errors
            ///
            /// [`Error::Length`], [`Error::NotCanonical`], [`Error::OffCurve`], [`Error::OffSubgroup`] or
            /// [`Error::Identity`].
            pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
                $parse($what, bytes).map(Self)
            }

            /// Its compressed encoding.
            pub fn to_bytes(&self) -> [u8; $size] {
                self.0.to_compressed()
            }
        }

        impl core::hash::Hash for $name {
            fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
                self.to_bytes().hash(state);
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&hex::encode(self.to_bytes()))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}({self})", stringify!($name))
            }
        }
    };
}

point! {
    /// The cluster's public key: the only thing that a verifier must get from an independent source.
    PublicKey, G1Affine, 48, parse_g1, "public key"
}
point! {
    /// The public key that verifies one member's shares.
    ///
    /// One that [`share_key`](super::PolynomialCommitment::share_key) computed can be the identity if the
    /// commitment was made to have it so; then no share verifies under it.
    SharePublicKey, G1Affine, 48, parse_g1, "share key"
}
point! {
    /// The cluster's signature: a point of the right group, which [`PublicKey::verify`] ties to a message.
    Token, G2Affine, 96, parse_g2, "token"
}

/// One member's share of a signature by the cluster: a point of the curve, not the identity.
///
/// It is encoded uncompressed, and parsing does not check its subgroup: decompression and that check would cost more
/// than combining, and would be done `q` times. [`combine`](super::combine) checks the subgroup of its result, and
/// [`SharePublicKey::verify`] that of the share.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct SignatureShare(pub(super) G2Affine);

impl SignatureShare {
    /// Its length in bytes.
    pub(crate) const SIZE: usize = 192;

    /// Reads it from its uncompressed encoding.
    ///
    /// # Errors
    ///
    /// [`Error::Length`], [`Error::NotCanonical`], [`Error::OffCurve`] or [`Error::Identity`].
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let what = "share";
        check_length(what, Self::SIZE, bytes)?;
        let point = min_pk::Signature::deserialize(bytes).map_err(|error| point_error(what, bytes, error))?;
        let mut affine = G2Affine::default();
        *affine.as_mut() = blst_p2_affine::from(point);
        if bool::from(affine.is_identity()) { Err(Error::Identity { what }) } else { Ok(Self(affine)) }
    }

    /// Its uncompressed encoding.
    pub fn to_bytes(&self) -> [u8; 192] {
        self.0.to_uncompressed()
    }
}

impl fmt::Debug for SignatureShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SignatureShare({})", hex::encode(self.to_bytes()))
    }
}

/// Whether a point of the curve lies in the group of prime order.
pub(super) fn in_group(point: &G2Affine) -> bool {
    min_pk::Signature::from(*point.as_ref()).subgroup_check()
}

impl PublicKey {
    /// Checks that `token` is the cluster's signature on `message`. The process caches a success.
    ///
    /// # Errors
    ///
    /// [`Error::WrongToken`].
    pub fn verify(&self, message: &Message, token: &Token) -> Result<(), Error> {
        let message_bytes = message.to_bytes();
        let signed_message = Digest::of_parts(&[&token.to_bytes(), &message_bytes]);
        signature_cache::verify_once("token", &self.to_bytes(), signed_message, || {
            if self.verifies(&message_bytes, token) {
                Ok(())
            } else {
                Err(Error::WrongToken { message: *message, key: self.to_string() })
            }
        })
    }

    /// Whether `token` signs these raw bytes. Only [`PublicKey::verify`] and published vectors need it.
    pub(crate) fn verifies(&self, message: &[u8], token: &Token) -> bool {
        verifies(&self.0, message, &token.0, false)
    }

    /// The point itself, for the pairing in [`crate::key_encryption`].
    pub(crate) const fn point(&self) -> &G1Affine {
        &self.0
    }
}

impl Token {
    /// The point itself, for the pairing in [`crate::key_encryption`].
    pub(crate) const fn point(&self) -> &G2Affine {
        &self.0
    }
}

impl SharePublicKey {
    /// Checks that `share` is this member's share of the signature on `message`.
    ///
    /// # Errors
    ///
    /// [`Error::WrongShare`].
    pub fn verify(&self, message: &Message, share: &SignatureShare) -> Result<(), Error> {
        if verifies(&self.0, &message.to_bytes(), &share.0, true) {
            Ok(())
        } else {
            Err(Error::WrongShare { message: *message, key: self.to_string() })
        }
    }
}
