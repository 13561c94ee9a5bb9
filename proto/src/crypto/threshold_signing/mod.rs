//! The cluster's threshold key: shares of it sign a few kinds of message, and `q` shares make a token.
//!
//! Shares are uncompressed, because decompressing each share and checking its subgroup costs more than combining them.
//! The subgroup is checked once, for the token, and for individual shares only if the token is invalid.
//!
//! # Specification
//!
//! BLS signatures on BLS12-381 (draft-irtf-cfrg-bls-signature-05, minimal public-key size), ciphersuite
//! `BLS_SIG_BLS12381G2_XMD:SHA-256_SSWU_RO_NUL_`: public keys are 48 bytes (compressed G1), signatures are 96 bytes
//! (compressed G2), both in the ZCash encoding that the draft's appendix describes. Shares, which only members send
//! each other, are 192 bytes: the same points, uncompressed.
//!
//! The secret key is the value at 0 of a polynomial of degree `q - 1` over the scalar field. The member with index `i`
//! (counted from 0) holds its value at `i + 1`. A [`PolynomialCommitment`] is the list of the polynomial's `q`
//! coefficients times the generator of G1, the constant first: from it anybody computes the [`PublicKey`] and the key
//! that verifies each member's shares. A [`Token`] is the Lagrange interpolation at 0 of `q` shares.
//!
//! What a share may sign is the closed enum [`Message`], and nothing else.
//!
//! # Relies on
//!
//! - The index that comes with a share is taken from the authenticated member, never from the share's message.
//! - `blst` multiplies by secret scalars in constant time.
//!
//! # Guarantees
//!
//! - Every key or token is canonical, on the curve, in the prime-order subgroup and not the identity
//!   (`curve_point::parse_g1`, `curve_point::parse_g2`, [`combine`]; tests `every_invalid_point_is_refused_by_name`,
//!   `shares_outside_the_subgroup_make_no_token`). The same is true of a [`SignatureShare`], except for the subgroup.
//! - The encoding of messages is unique and prefix-free ([`Message::to_bytes`]; tests
//!   `distinct_messages_have_prefix_free_bytes`, `messages_that_resemble_each_other_are_prefix_free`).
//! - [`combine`] never mixes two shares of one index, and uses exactly `q` (test
//!   `a_repeated_index_is_refused_even_beyond_the_quorum`).
//! - Share `i` verifies under [`PolynomialCommitment::share_key`] of `i` and no other (test
//!   `a_share_verifies_under_its_own_index_only`).

mod batch;
mod combine;
mod curve_point;
mod key;
mod message;
mod resharing;
mod rng_adapter;
mod secret_sharing;
#[cfg(test)]
mod tests;

pub use combine::combine;
pub(crate) use curve_point::parse_g1;
pub use curve_point::{PublicKey, SharePublicKey, SignatureShare, Token};
pub use key::{KeyShare, PolynomialCommitment, deal};
pub use message::Message;
pub(crate) use resharing::interpolate;
pub use resharing::{reshared_commitment, reshared_share};
pub use secret_sharing::{BivariateCommitment, Polynomial, PolynomialRow};
pub(crate) use secret_sharing::{sum_of_commitments, sum_of_rows};

/// The ciphersuite's domain separation tag.
pub(crate) const CIPHERSUITE: &[u8] = b"BLS_SIG_BLS12381G2_XMD:SHA-256_SSWU_RO_NUL_";

/// Why a key, share or token is invalid, or why shares cannot be combined.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The input has the wrong length.
    #[error("a {what} has {expected} bytes, not {found}")]
    Length {
        /// What was to be read.
        what: &'static str,
        /// The expected length.
        expected: usize,
        /// The length of the input.
        found: usize,
    },
    /// The bytes are not the canonical compressed encoding of any field element or of infinity.
    #[error("{found} is not a canonical encoding of a {what}")]
    NotCanonical {
        /// What was to be read.
        what: &'static str,
        /// The bytes, in hexadecimal.
        found: String,
    },
    /// No point of the curve has this x coordinate.
    #[error("{found} is not a point on the BLS curve, so it is not a valid {what}")]
    OffCurve {
        /// What was to be read.
        what: &'static str,
        /// The bytes, in hexadecimal.
        found: String,
    },
    /// The point lies on the curve, but outside the subgroup of prime order.
    #[error("{found} lies outside the curve's prime-order subgroup, so it is not a valid {what}")]
    OffSubgroup {
        /// What was to be read.
        what: &'static str,
        /// The bytes, in hexadecimal.
        found: String,
    },
    /// The identity: as a key it would accept anything, as a signature it says nothing.
    #[error("the identity point of the curve (infinity) is not a valid {what}")]
    Identity {
        /// What was to be read.
        what: &'static str,
    },
    /// The scalar is zero, or not below the order of the group. (Its value is secret, and not shown.)
    #[error("a key share must be a nonzero number below the order of the curve's group")]
    Scalar,
    /// A threshold of zero, or above the number of members, or more members than indices.
    #[error("{q} of {n} is not a valid signing threshold: q of n requires 1 <= q <= n <= {}", u16::MAX)]
    Threshold {
        /// The threshold.
        q: usize,
        /// Members.
        n: usize,
    },
    /// Too few shares for a token.
    #[error("a threshold signature requires {needed} shares, but there are only {got}")]
    NotEnough {
        /// The threshold.
        needed: usize,
        /// The number of shares given.
        got: usize,
    },
    /// Two shares claim the same member.
    #[error("the member with index {index} has contributed two shares")]
    DuplicateIndex {
        /// The index, counted from 0.
        index: u16,
    },
    /// The number of dealings in a resharing differs from the old threshold.
    #[error(
        "resharing the key requires contributions from {needed} holders of old key shares, but there are only {got}"
    )]
    Dealings {
        /// The old threshold.
        needed: usize,
        /// The number of dealings given.
        got: usize,
    },
    /// A dealer dealt a value other than its own share.
    #[error(
        "the member with index {index} contributed a value other than its own key share to the key resharing"
    )]
    WrongConstant {
        /// The dealer's old index, counted from 0.
        index: u16,
    },
    /// The share is not its member's signature on this message.
    #[error("the signature share on ({message}) does not verify under the member's share key {key}")]
    WrongShare {
        /// The message that it was to sign.
        message: Message,
        /// The key that it was checked against, in hexadecimal.
        key: String,
    },
    /// The token is not the cluster's signature on this message.
    #[error("the token (threshold signature) on ({message}) does not verify under the cluster's key {key}")]
    WrongToken {
        /// The message that it was to sign.
        message: Message,
        /// The key that it was checked against, in hexadecimal.
        key: String,
    },
}
