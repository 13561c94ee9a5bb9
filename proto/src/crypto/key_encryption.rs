//! The lock: a mail's file key, encrypted to the cluster's *future* signature on a message.
//!
//! # Specification
//!
//! Boneh-Franklin identity-based encryption, FullIdent (<https://eprint.iacr.org/2001/090>, section 4.2), with keys in
//! G1 and signatures in G2, in the form that drand's timelock encryption gave it (<https://eprint.iacr.org/2023/189>;
//! interoperable with tlock-js for a G2 beacon). The identity is [`Message::to_bytes`], hashed to G2 with the
//! ciphersuite of [`crate::threshold_signing`]: so the private key of an identity is the token for that message.
//!
//! With P the generator of G1, PK the cluster's key, Q the message hashed to G2, and a file key of 16 bytes:
//!
//! ```text
//! sigma = 16 random bytes
//! r     = H3(sigma, file key)
//! U     = rP                              48 bytes, compressed
//! V     = sigma    xor H2(e(rPK, Q))      16 bytes
//! W     = file key xor H4(sigma)          16 bytes
//!
//! H2(g)    = the first 16 bytes of SHA-256("IBE-H2" || g)
//! H4(s)    = the first 16 bytes of SHA-256("IBE-H4" || s)
//! H3(s, m) = for i = 1, 2, ...: SHA-256(i as u16, little-endian || SHA-256("IBE-H3" || s || m)),
//!            its first byte shifted right by one bit, read big-endian: the first that lies strictly
//!            between 0 and the group's order
//! ```
//!
//! An [`EncryptedFileKey`] is U || V || W. In H2, g is written as twelve base-field elements of 48 bytes, big-endian,
//! the highest coefficient first at every level of the tower (Fp12 over Fp6 over Fp2 over Fp).
//!
//! To open it with a token T: sigma = V xor H2(e(U, T)), file key = W xor H4(sigma), and then U must equal rP.
//!
//! # Relies on
//!
//! The caller of [`EncryptedFileKey::unlock`] has verified the token ([`PublicKey::verify`]): only then does a failure
//! say that the lock is bad.
//!
//! # Guarantees
//!
//! - Decryption returns only the key that was encrypted: any change to the 80 bytes, or another token, is rejected
//!   ([`EncryptedFileKey::unlock`] checks U = rP; test `no_lock_with_a_changed_byte_opens`).
//! - It is the published construction (test `a_lock_made_by_tlock_opens`).

use core::fmt;

use blst::{blst_fp12, min_pk};
use rand::CryptoRng;
use sha2::{Digest as _, Sha256};
use threshold_crypto::{G1Affine, G2Affine};
use zeroize::Zeroizing;

use crate::crypto::threshold_signing::{self, CIPHERSUITE, Message, PublicKey, Token, parse_g1};
use crate::encoding::ids::Digest;

/// The length of a file key, and of V and W.
const KEY_BYTES: usize = 16;

/// Why a lock cannot be parsed or decrypted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The input is not 80 bytes long.
    #[error("the encrypted mail key must have {expected} bytes, not {found}")]
    Length {
        /// The length of a lock.
        expected: usize,
        /// The length of the input.
        found: usize,
    },
    /// U is not a valid point.
    #[error("the encrypted mail key has an invalid curve point: {0}")]
    U(#[from] threshold_signing::Error),
    /// After decryption with this token, U does not equal rP: the lock is corrupt, or is for another message.
    #[error(
        "the encrypted mail key does not decrypt: it is damaged or belongs to another mail or outcome. Its \
         integrity check expected the curve point {expected}, but found {found}"
    )]
    WrongU {
        /// rP as computed from the decrypted content, in hexadecimal; "no valid curve point" if there is no such r.
        expected: String,
        /// The lock's U, in hexadecimal.
        found: String,
    },
}

/// An encrypted file key (a *lock*): U || V || W.
#[derive(Clone, PartialEq, Eq)]
pub struct EncryptedFileKey {
    u: G1Affine,
    v: [u8; KEY_BYTES],
    w: [u8; KEY_BYTES],
}

impl EncryptedFileKey {
    /// Its length in bytes.
    pub(crate) const SIZE: usize = 48 + 2 * KEY_BYTES;

    /// Parses a lock: a Boneh-Franklin ciphertext of the curve point U, the masked seed V and the masked file key W.
    ///
    /// # Errors
    ///
    /// [`Error::Length`], or [`Error::U`] where U is not canonical, off the curve, outside the prime-order
    /// subgroup, or the identity.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let length_error = || Error::Length { expected: Self::SIZE, found: bytes.len() };
        let (u, rest) = bytes.split_first_chunk::<48>().ok_or_else(length_error)?;
        let (v, rest) = rest.split_first_chunk::<KEY_BYTES>().ok_or_else(length_error)?;
        let w: &[u8; KEY_BYTES] = rest.try_into().map_err(|_| length_error())?;
        Ok(Self { u: parse_g1("point", u)?, v: *v, w: *w })
    }

    /// Its 80 bytes: the curve point U, the masked seed V and the masked file key W.
    pub fn to_bytes(&self) -> [u8; Self::SIZE] {
        let mut bytes = [0; Self::SIZE];
        let parts = self.u.to_compressed().into_iter().chain(self.v).chain(self.w);
        bytes.iter_mut().zip(parts).for_each(|(to, from)| *to = from);
        bytes
    }

    /// SHA-256 of its 80 bytes.
    pub fn digest(&self) -> Digest {
        Digest::of(&self.to_bytes())
    }

    /// Decrypts the file key with the token that it was encrypted to. Names follow Boneh-Franklin's FullIdent: `v`
    /// masks the random seed `sigma`, `w` masks the file key, and the curve point `u` is derived from seed and file
    /// key.
    ///
    /// # Errors
    ///
    /// [`Error::WrongU`] if the recomputed point differs: the lock is damaged, or is for another token.
    pub fn unlock(&self, token: &Token) -> Result<Zeroizing<[u8; KEY_BYTES]>, Error> {
        let sigma = xor(&self.v, &h2_seed_mask(&self.u, token.point()));
        let file_key = xor(&self.w, &h4_file_key_mask(&sigma));
        let expected = h3_scalar(&sigma, &file_key).map(|r| r.sk_to_pk().compress());
        let found = self.u.to_compressed();
        if expected == Some(found) {
            return Ok(file_key);
        }
        let expected = expected.map_or_else(|| "no valid curve point".to_owned(), hex::encode);
        Err(Error::WrongU { expected, found: hex::encode(found) })
    }
}

impl fmt::Debug for EncryptedFileKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Locked({})", hex::encode(self.to_bytes()))
    }
}

/// Encrypts `file_key` so that it can be decrypted only once the cluster with this key signs `message`.
pub(crate) fn lock<R: CryptoRng>(
    key: &PublicKey,
    message: &Message,
    file_key: &[u8; KEY_BYTES],
    rng: &mut R,
) -> EncryptedFileKey {
    loop {
        // `sigma` is the random seed of Boneh-Franklin encryption.
        let mut sigma = Zeroizing::new([0; KEY_BYTES]);
        rng.fill_bytes(&mut *sigma);
        // Retry if the seed hashes to no valid scalar, which has a probability of about 2^-220000.
        if let Some(encrypted_key) = lock_with_seed(key, &message.to_bytes(), file_key, &sigma) {
            return encrypted_key;
        }
    }
}

/// Boneh-Franklin encryption (FullIdent) with the random seed `sigma`. `u` is the ephemeral public key of the scalar
/// `r`, `v` masks the seed, and `w` masks the file key. `None` if the seed hashes to no valid scalar.
fn lock_with_seed(
    key: &PublicKey,
    message: &[u8],
    file_key: &[u8; KEY_BYTES],
    sigma: &[u8; KEY_BYTES],
) -> Option<EncryptedFileKey> {
    let r = h3_scalar(sigma, file_key)?;
    let mut u = G1Affine::default();
    *u.as_mut() = r.sk_to_pk().into();
    // rQ is the BLS signature on the message with the key r, and e(PK, rQ) = e(rPK, Q).
    let mut r_times_q = G2Affine::default();
    *r_times_q.as_mut() = r.sign(message, CIPHERSUITE, &[]).into();
    Some(EncryptedFileKey {
        u,
        v: *xor(sigma, &h2_seed_mask(key.point(), &r_times_q)),
        w: *xor(file_key, &h4_file_key_mask(sigma)),
    })
}

/// Boneh-Franklin's hash H2: derives the mask for the random seed from the pairing of the two points.
fn h2_seed_mask(p: &G1Affine, q: &G2Affine) -> Zeroizing<[u8; KEY_BYTES]> {
    let pairing = blst_fp12::miller_loop(q.as_ref(), p.as_ref()).final_exp();
    let bytes = Zeroizing::new(pairing.to_bendian());
    let elements = bytes.as_chunks::<48>().0;
    let mut hasher = Sha256::new_with_prefix(b"IBE-H2");
    // blst lays out coefficient i of Fp12, j of Fp6 and k of Fp2 as element (2j + i) * 2 + k.
    for index in [11, 10, 7, 6, 3, 2, 9, 8, 5, 4, 1, 0] {
        hasher.update(elements.get(index).map_or(&[][..], |element| element));
    }
    truncated_digest(hasher)
}

/// Boneh-Franklin's hash H3: derives a scalar from the random seed `sigma` and the file key, by rejection sampling. The
/// scalar is returned as a signing key, because blst wipes those, and multiplies by them in constant time.
fn h3_scalar(sigma: &[u8; KEY_BYTES], file_key: &[u8; KEY_BYTES]) -> Option<min_pk::SecretKey> {
    let seed = Zeroizing::new(<[u8; 32]>::from(
        Sha256::new_with_prefix(b"IBE-H3").chain_update(sigma).chain_update(file_key).finalize(),
    ));
    (1..u16::MAX).find_map(|i| {
        let digest = Sha256::new().chain_update(i.to_le_bytes()).chain_update(*seed).finalize();
        let mut bytes = Zeroizing::new(<[u8; 32]>::from(digest));
        if let Some(first) = bytes.first_mut() {
            *first >>= 1;
        }
        min_pk::SecretKey::from_bytes(&*bytes).ok()
    })
}

/// Boneh-Franklin's hash H4: derives the mask for the file key from the random seed `sigma`.
fn h4_file_key_mask(sigma: &[u8; KEY_BYTES]) -> Zeroizing<[u8; KEY_BYTES]> {
    truncated_digest(Sha256::new_with_prefix(b"IBE-H4").chain_update(sigma))
}

/// The first 16 bytes of the digest.
fn truncated_digest(hasher: Sha256) -> Zeroizing<[u8; KEY_BYTES]> {
    let digest = Zeroizing::new(<[u8; 32]>::from(hasher.finalize()));
    let mut prefix = Zeroizing::new([0; KEY_BYTES]);
    prefix.iter_mut().zip(digest.iter()).for_each(|(to, from)| *to = *from);
    prefix
}

fn xor(a: &[u8; KEY_BYTES], b: &[u8; KEY_BYTES]) -> Zeroizing<[u8; KEY_BYTES]> {
    let mut result = Zeroizing::new(*a);
    result.iter_mut().zip(b).for_each(|(to, from)| *to ^= from);
    result
}

#[cfg(test)]
mod tests;
