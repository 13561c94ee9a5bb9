//! Verifying many tokens for about the price of one.
//!
//! # Specification
//!
//! Tokens T of messages with hashes H under one key PK are checked together, each with a random weight r, odd and of 64
//! bits, by one equation of pairings (the small-exponents test of Bellare, Garay and Rabin, EUROCRYPT 1998):
//!
//! ```text
//! e(PK, sum of r H) = e(P, sum of r T)          P the generator of G1
//! ```
//!
//! A member that has signed a message need not hash it again. Its share is S = s H and its share key K = s P, so the
//! token is right if and only if e(PK, S) = e(K, T). Such tokens, T', join the same equation:
//!
//! ```text
//! e(PK, sum of r H + sum of r S) = e(P, sum of r T) e(K, sum of r T')
//! ```
//!
//! # Relies on
//!
//! - The verifier has made each S itself, for that message.
//! - The weights are drawn after the tokens are fixed, by a generator that their makers can't predict.
//! - Tokens lie in the subgroup of prime order, which [`Token`] guarantees.
//!
//! # Guarantees
//!
//! If any token is wrong, the answer is `false`, but for a chance of 2⁻⁶³ for each try
//! (`one_wrong_token_spoils_a_batch`, `wrong_tokens_that_cancel_out_do_not_pass`).

use blst::{MultiPoint as _, blst_fp12, blst_p2, blst_p2_affine};
use rand::{CryptoRng, Rng, RngExt as _};
use threshold_crypto::group::prime::PrimeCurveAffine as _;
use threshold_crypto::group::{Curve as _, Group as _};
use threshold_crypto::{G1Affine, G2Affine, G2Projective};

use super::{CIPHERSUITE, Message, PublicKey, SharePublicKey, SignatureShare, Token};

/// The length of a weight.
const WEIGHT_BITS: usize = 64;

impl PublicKey {
    /// Whether every token is the cluster's signature on its message. To find an invalid one, use
    /// [`PublicKey::verify`].
    pub fn verify_batch<R: CryptoRng>(&self, batch: &[(Message, Token)], rng: &mut R) -> bool {
        let batch = batch.iter().map(|(message, token)| (message, token, None));
        self.verify_together(&G1Affine::generator(), batch, rng)
    }

    /// Like [`PublicKey::verify_batch`], and faster for a member that has signed some of the messages.
    ///
    /// A share stands in for its message, and is not checked. So pass only shares that the caller has made itself, for
    /// that message, with the key share of `own_key`.
    pub fn verify_batch_with_own_shares<R: CryptoRng>(
        &self,
        own_key: &SharePublicKey,
        batch: &[(Message, Token, Option<SignatureShare>)],
        rng: &mut R,
    ) -> bool {
        let batch = batch.iter().map(|(message, token, share)| (message, token, share.as_ref()));
        self.verify_together(&own_key.0, batch, rng)
    }

    /// Checks all tokens with one randomly weighted pairing equation. The caller's own signature share, if given,
    /// replaces the hash of its message.
    fn verify_together<'s>(
        &self,
        own_share_key: &G1Affine,
        batch: impl ExactSizeIterator<Item = (&'s Message, &'s Token, Option<&'s SignatureShare>)>,
        rng: &mut impl Rng,
    ) -> bool {
        let mut weights = vec![0_u64; batch.len()];
        // Random weights keep invalid tokens from cancelling each other out, so a single token needs none.
        if weights.len() > 1 {
            rng.fill(weights.as_mut_slice());
        }
        let [mut messages, mut tokens_without_share, mut tokens_with_share] = <[WeightedSum; 3]>::default();
        for ((message, token, share), weight) in batch.zip(weights) {
            let (point, tokens) = match share {
                Some(share) => (share.0, &mut tokens_with_share),
                None => (
                    G2Projective::hash_to_curve(&message.to_bytes(), CIPHERSUITE, &[]).to_affine(),
                    &mut tokens_without_share,
                ),
            };
            // A weight of 0 would leave its token out.
            messages.add(&point, weight | 1);
            tokens.add(token.point(), weight | 1);
        }
        let right_side = tokens_without_share.miller_loop(&G1Affine::generator())
            * tokens_with_share.miller_loop(own_share_key);
        messages.points.is_empty() || blst_fp12::finalverify(&messages.miller_loop(self.point()), &right_side)
    }
}

#[derive(Default)]
struct WeightedSum {
    points: Vec<blst_p2_affine>,
    weights: Vec<u8>,
}

impl WeightedSum {
    fn add(&mut self, point: &G2Affine, weight: u64) {
        self.points.push(*point.as_ref());
        self.weights.extend(weight.to_le_bytes());
    }

    /// The Miller loop of the sum with `key`.
    fn miller_loop(&self, key: &G1Affine) -> blst_fp12 {
        let sum = match self.points.as_slice() {
            // The default value is 1, the neutral element of the product.
            [] => return blst_fp12::default(),
            [point] if self.weights == 1_u64.to_le_bytes() => *point,
            points => *affine(points.mult(&self.weights, WEIGHT_BITS)).as_ref(),
        };
        blst_fp12::miller_loop(&sum, key.as_ref())
    }
}

fn affine(point: blst_p2) -> G2Affine {
    let mut projective = G2Projective::identity();
    *projective.as_mut() = point;
    projective.to_affine()
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;
    use rand_chacha::ChaCha20Rng;

    use super::super::{combine, deal};
    use super::*;
    use crate::encoding::ids::{ClusterId, ExchangeId};

    fn signed(count: u8, rng: &mut ChaCha20Rng) -> (PublicKey, Vec<(Message, Token)>) {
        let (commitment, shares) = deal(1, 1, rng).unwrap();
        let token = |index| {
            let message = Message::released(ClusterId::new([1; 32]), ExchangeId::new([index; 32]));
            (message, combine(1, &[(0, shares[0].sign(&message))]).unwrap())
        };
        (commitment.public_key(), (0..count).map(token).collect())
    }

    #[test]
    fn batches_of_right_tokens_pass() {
        let mut rng = ChaCha20Rng::seed_from_u64(7);
        let (key, signed) = signed(40, &mut rng);
        for count in [0, 1, 2, 3, 8, 33, 40] {
            assert!(key.verify_batch(&signed[..count], &mut rng), "{count}");
        }
    }

    #[test]
    fn one_wrong_token_spoils_a_batch() {
        let mut rng = ChaCha20Rng::seed_from_u64(8);
        let (key, valid) = signed(9, &mut rng);
        for index in 0..valid.len() {
            let mut invalid = valid.clone();
            invalid[index].1 = valid[(index + 1) % valid.len()].1;
            assert!(!key.verify_batch(&invalid, &mut rng), "{index}");
        }
        let (other, _) = signed(1, &mut rng);
        assert!(!other.verify_batch(&valid, &mut rng), "another key");
    }

    #[test]
    fn own_shares_stand_in_for_hashes() {
        let mut rng = ChaCha20Rng::seed_from_u64(10);
        let (commitment, keys) = deal(2, 3, &mut rng).unwrap();
        let signed = |index: u8| {
            let message = Message::released(ClusterId::new([1; 32]), ExchangeId::new([index; 32]));
            let token = combine(2, &[(0, keys[0].sign(&message)), (1, keys[1].sign(&message))]).unwrap();
            (message, token, (index % 3 < 2).then(|| keys[2].sign(&message)))
        };
        let mut passes = |member, batch: &[_]| {
            commitment.public_key().verify_batch_with_own_shares(
                &commitment.share_key(member),
                batch,
                &mut rng,
            )
        };
        for count in [1, 2, 3, 7] {
            let valid: Vec<_> = (0..count).map(signed).collect();
            assert!(passes(2, &valid), "{count}");
            assert!(!passes(1, &valid), "the shares are not member 1's");
            for (index, (message, ..)) in valid.iter().enumerate() {
                for token in [signed(99).1, Token(keys[2].sign(message).0)] {
                    let mut invalid = valid.clone();
                    invalid[index].1 = token;
                    assert!(!passes(2, &invalid), "{index} of {count}");
                }
            }
        }
        let (one, two) = (signed(0), signed(1));
        assert!(!passes(2, &[(one.0, two.1, one.2), (two.0, one.1, two.2)]), "valid only in sum");
    }

    #[test]
    fn wrong_tokens_that_cancel_out_do_not_pass() {
        let mut rng = ChaCha20Rng::seed_from_u64(9);
        let (key, valid) = signed(2, &mut rng);
        let mut invalid = valid.clone();
        // Add a point to one token and subtract it from the other: both are invalid, but their sum is valid.
        let delta = G2Affine::generator();
        let changed = |token: &Token, sign: bool| {
            let point = G2Projective::from(token.point());
            Token((if sign { point + delta } else { point - delta }).to_affine())
        };
        invalid[0].1 = changed(&valid[0].1, true);
        invalid[1].1 = changed(&valid[1].1, false);
        assert!(!key.verify_batch(&invalid, &mut rng));
        // Swapped tokens have a valid sum too.
        (invalid[0].1, invalid[1].1) = (valid[1].1, valid[0].1);
        assert!(!key.verify_batch(&invalid, &mut rng));
    }
}
