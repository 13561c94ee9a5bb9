//! A member's secret share of the key, the public commitment to all of them, and the dealer.

use blst::min_pk;
use rand::CryptoRng;
use subtle::{Choice, ConstantTimeEq};
use threshold_crypto::poly::Poly;
use threshold_crypto::{G1Affine, G2Affine};
use zeroize::Zeroizing;

use super::rng_adapter::RngAdapter;
use super::secret_sharing::{encode, evaluate};
use super::{CIPHERSUITE, Error, Message, PublicKey, SharePublicKey, SignatureShare, parse_g1};

/// A member's share of the cluster's secret key.
///
/// It is wiped from memory when dropped, has no `Debug`, and is compared in constant time.
pub struct KeyShare(min_pk::SecretKey);

impl KeyShare {
    /// Reads a share from its 32 bytes, big-endian.
    ///
    /// # Errors
    ///
    /// [`Error::Scalar`] for zero, and for what is not below the group's order.
    pub fn from_bytes(bytes: &[u8; 32]) -> Result<Self, Error> {
        min_pk::SecretKey::from_bytes(bytes).map(Self).map_err(|_| Error::Scalar)
    }

    /// Its 32 bytes, big-endian.
    pub fn to_bytes(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.0.to_bytes())
    }

    /// The key that verifies what this share signs. It must equal the [`PolynomialCommitment::share_key`] of its
    /// member.
    pub fn public_share(&self) -> SharePublicKey {
        let mut point = G1Affine::default();
        *point.as_mut() = self.0.sk_to_pk().into();
        SharePublicKey(point)
    }

    /// This member's share of the cluster's signature on `message`.
    pub fn sign(&self, message: &Message) -> SignatureShare {
        let mut point = G2Affine::default();
        *point.as_mut() = self.0.sign(&message.to_bytes(), CIPHERSUITE, &[]).into();
        SignatureShare(point)
    }
}

impl ConstantTimeEq for KeyShare {
    fn ct_eq(&self, other: &Self) -> Choice {
        self.to_bytes().ct_eq(&*other.to_bytes())
    }
}

/// The public commitment to a shared key: the `q` coefficients of its polynomial, times the generator of G1.
///
/// Encoded as these `q` points of 48 bytes, the constant term first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolynomialCommitment(Vec<G1Affine>);

impl PolynomialCommitment {
    /// Reads the commitment to a key with threshold `q`.
    ///
    /// # Errors
    ///
    /// [`Error::Threshold`] for a threshold of zero, [`Error::Length`] unless there are `q` points, and those of
    /// [`PublicKey::parse`] for each of them. (A dealer draws the identity with probability 2⁻²⁵⁵.)
    pub fn parse(bytes: &[u8], q: usize) -> Result<Self, Error> {
        if q == 0 {
            return Err(Error::Threshold { q, n: 0 });
        }
        let expected = q.saturating_mul(PublicKey::SIZE);
        if bytes.len() != expected {
            return Err(Error::Length { what: "commitment", expected, found: bytes.len() });
        }
        let points = bytes.chunks(PublicKey::SIZE).map(|chunk| parse_g1("commitment", chunk));
        Ok(Self(points.collect::<Result<_, _>>()?))
    }

    /// Its encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        encode(&self.0)
    }

    /// The number of shares required for a token.
    pub(crate) fn threshold(&self) -> usize {
        self.0.len()
    }

    /// The key under which the token verifies.
    pub fn public_key(&self) -> PublicKey {
        PublicKey(evaluate(self.0.iter().copied(), 0))
    }

    /// The key that verifies the shares of the member with this index, counted from 0.
    pub fn share_key(&self, index: u16) -> SharePublicKey {
        // Member 0 has the value at x = 1, because the value at 0 is the key itself.
        SharePublicKey(evaluate(self.0.iter().copied(), u64::from(index) + 1))
    }
}

/// Deals a fresh key: any `q` of the `n` shares make a token. The caller sees the whole key.
///
/// # Errors
///
/// [`Error::Threshold`] unless 1 ≤ `q` ≤ `n` ≤ 65535.
pub fn deal<R: CryptoRng>(
    q: usize,
    n: usize,
    rng: &mut R,
) -> Result<(PolynomialCommitment, Vec<KeyShare>), Error> {
    let invalid_threshold = Error::Threshold { q, n };
    let members = u16::try_from(n).map_err(|_| invalid_threshold.clone())?;
    if q > n {
        return Err(invalid_threshold);
    }
    let degree = q.checked_sub(1).ok_or_else(|| invalid_threshold.clone())?;
    let polynomial = Poly::try_random(degree, &mut RngAdapter(rng)).map_err(|_| invalid_threshold)?;
    let commitment = PolynomialCommitment::parse(&polynomial.commitment().to_bytes(), q)?;
    let shares: Result<Vec<_>, _> = (0..members)
        .map(|index| {
            let value = polynomial.evaluate(u64::from(index) + 1);
            KeyShare::from_bytes(&Zeroizing::new(value.to_bytes_be()))
        })
        .collect();
    Ok((commitment, shares?))
}
