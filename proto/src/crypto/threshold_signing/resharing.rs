//! Resharing of an existing key: each old share is dealt to all new members, and nobody ever holds the key.
//!
//! # Specification
//!
//! The key is F(0) of a polynomial F of degree `q - 1`, and the old member with index `i` has the share F(i + 1). `q`
//! of the old members each make a [dealing](super::BivariateCommitment) Pᵢ for the new threshold `q'`, whose constant
//! Pᵢ(0, 0) is their share. With λᵢ, the Lagrange weight of `i + 1` among these `q` at 0, the new polynomial is the sum
//! of λᵢ Pᵢ(x, 0): its value at 0 is F(0), and the new member with index `j` has its value at `j + 1`. The new
//! commitment is the same sum over the commitments' rows at 0.
//!
//! # Guarantees
//!
//! - The public key stays, and any `q'` new shares make its tokens ([`reshared_commitment`]; test
//!   `new_shares_make_the_old_keys_tokens`).
//! - Old shares and new ones lie on polynomials that have nothing but the key in common, as long as one of the `q`
//!   dealers is honest: together they make no token, unless there are enough of one kind (test
//!   `old_and_new_shares_make_no_token`).
//! - A member that deals anything but its share is detected by all (test `a_dealer_of_another_value_is_identified`).

use std::collections::BTreeMap;

use threshold_crypto::group::{Curve as _, Group as _};
use threshold_crypto::{Fr, G1Projective};
use zeroize::Zeroizing;

use super::combine::{check_distinct, lagrange_at_zero};
use super::secret_sharing::encode;
use super::{BivariateCommitment, Error, KeyShare, PolynomialCommitment, PolynomialRow};

/// The commitment to the new shares that result from these dealings, each paired with its dealer's old index. `old` is
/// the commitment to the old shares.
///
/// # Errors
///
/// - [`Error::Dealings`] unless their number equals the old threshold; [`Error::DuplicateIndex`] if two are from one
///   member.
/// - [`Error::WrongConstant`] if one does not deal its dealer's share.
/// - [`Error::Threshold`] if they are for different thresholds.
/// - [`Error::Identity`] if they cancel out, which no dealer can cause as long as one other dealer is honest.
pub fn reshared_commitment(
    old: &PolynomialCommitment,
    dealings: &[(u16, &BivariateCommitment)],
) -> Result<PolynomialCommitment, Error> {
    let (needed, got) = (old.threshold(), dealings.len());
    if needed != got {
        return Err(Error::Dealings { needed, got });
    }
    let weights = lagrange_weights(dealings.iter().map(|(index, _)| *index).collect())?;
    if let Some((index, _)) =
        dealings.iter().find(|(index, dealing)| dealing.constant() != old.share_key(*index))
    {
        return Err(Error::WrongConstant { index: *index });
    }
    let q = dealings.first().map_or(0, |(_, first)| first.threshold());
    if let Some((_, other)) = dealings.iter().find(|(_, dealing)| dealing.threshold() != q) {
        return Err(Error::Threshold { q: other.threshold(), n: q });
    }
    let coefficient = |power| {
        let parts = dealings
            .iter()
            .zip(&weights)
            .map(|((_, dealing), weight)| dealing.coefficient(0, power) * *weight);
        parts.fold(G1Projective::identity(), |sum, part| sum + part).to_affine()
    };
    PolynomialCommitment::parse(&encode(&(0..q).map(coefficient).collect::<Vec<_>>()), q)
}

/// Computes a member's new share from its rows: one from each qualified dealing, paired with its dealer's old index.
///
/// # Errors
///
/// [`Error::DuplicateIndex`] if two are of one dealer; [`Error::Scalar`] if they cancel out, as for
/// [`reshared_commitment`].
pub fn reshared_share(rows: &[(u16, PolynomialRow)]) -> Result<KeyShare, Error> {
    let weights = lagrange_weights(rows.iter().map(|(index, _)| *index).collect())?;
    let parts = rows.iter().zip(&weights).map(|((_, row), weight)| row.0.evaluate(0_u64) * weight);
    let share: Fr = parts.sum();
    KeyShare::from_bytes(&Zeroizing::new(share.to_bytes_be()))
}

/// Reconstructs a secret key from enough of its shares, by index. Never used for the cluster's key, which nobody may
/// hold.
pub(crate) fn interpolate(shares: &BTreeMap<u16, &KeyShare>) -> Result<KeyShare, Error> {
    let weights = lagrange_weights(shares.keys().copied().collect())?;
    let parts = shares.values().zip(weights).map(|(share, weight)| {
        Option::<Fr>::from(Fr::from_bytes_be(&share.to_bytes()))
            .map(|share| share * weight)
            .ok_or(Error::Scalar)
    });
    KeyShare::from_bytes(&Zeroizing::new(parts.sum::<Result<Fr, _>>()?.to_bytes_be()))
}

/// The Lagrange weights at 0 of the old members with these indices.
fn lagrange_weights(indices: Vec<u16>) -> Result<Vec<Fr>, Error> {
    check_distinct(indices.iter().copied())?;
    // Distinct indices always have weights.
    indices.iter().map(|index| lagrange_at_zero(*index, &indices).ok_or(Error::Scalar)).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rand::SeedableRng as _;
    use rand::seq::IndexedRandom as _;
    use rand_chacha::ChaCha20Rng;

    use super::super::{Message, Polynomial, SignatureShare, combine, deal};
    use super::*;
    use crate::encoding::ids::{ClusterId, ExchangeId};
    use crate::encoding::quorum::Quorum;

    fn message() -> Message {
        Message::released(ClusterId::new([1; 32]), ExchangeId::new([2; 32]))
    }

    fn size(n: usize, f: usize) -> Quorum {
        Quorum::new(n, f).unwrap()
    }

    struct SharedKey {
        quorum: Quorum,
        commitment: PolynomialCommitment,
        shares: Vec<(u16, KeyShare)>,
    }

    impl SharedKey {
        fn fresh(quorum: Quorum, rng: &mut ChaCha20Rng) -> Self {
            let (commitment, shares) = deal(quorum.q(), quorum.n(), rng).unwrap();
            Self { quorum, commitment, shares: (0..).zip(shares).collect() }
        }

        /// Reshares the key, with `q` random members as dealers.
        fn reshare(&self, quorum: Quorum, rng: &mut ChaCha20Rng) -> Self {
            let dealers = self.shares.sample(rng, self.quorum.q()).collect::<Vec<_>>();
            let dealt: Vec<(u16, Polynomial)> = dealers
                .into_iter()
                .map(|(index, share)| (*index, Polynomial::of_share(share, quorum.q(), rng).unwrap()))
                .collect();
            let commitments: Vec<_> =
                dealt.iter().map(|(index, dealt)| (*index, dealt.commitment().unwrap())).collect();
            let commitments: Vec<_> = commitments.iter().map(|(index, dealt)| (*index, dealt)).collect();
            let commitment = reshared_commitment(&self.commitment, &commitments).unwrap();
            let share = |member| {
                let rows: Vec<_> = dealt.iter().map(|(index, dealt)| (*index, dealt.row(member))).collect();
                for ((_, row), (_, commitment)) in rows.iter().zip(&commitments) {
                    assert!(commitment.holds(member, row));
                }
                (member, reshared_share(&rows).unwrap())
            };
            Self { quorum, commitment, shares: (0..quorum.n() as u16).map(share).collect() }
        }

        /// The signature shares of `count` random members.
        fn sign(&self, count: usize, rng: &mut ChaCha20Rng) -> Vec<(u16, SignatureShare)> {
            let signers = self.shares.sample(rng, count);
            signers.map(|(index, share)| (*index, share.sign(&message()))).collect()
        }
    }

    fn assert_same_key(old: &SharedKey, new: &SharedKey, rng: &mut ChaCha20Rng) {
        assert_eq!(new.commitment.public_key(), old.commitment.public_key());
        for (index, share) in &new.shares {
            assert_eq!(share.public_share(), new.commitment.share_key(*index));
        }
        let token = |shared: &SharedKey, rng: &mut ChaCha20Rng| {
            combine(shared.quorum.q(), &shared.sign(shared.quorum.q(), rng)).unwrap()
        };
        let (before, after) = (token(old, rng), token(new, rng));
        old.commitment.public_key().verify(&message(), &after).unwrap();
        assert_eq!(before, after);
    }

    fn sizes() -> impl Strategy<Value = Quorum> {
        (1_usize..=10).prop_flat_map(|n| (Just(n), 0..=Quorum::most_faults(n))).prop_map(|(n, f)| size(n, f))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn new_shares_make_the_old_keys_tokens(old in sizes(), new in sizes(), seed in any::<u64>()) {
            let mut rng = ChaCha20Rng::seed_from_u64(seed);
            let old = SharedKey::fresh(old, &mut rng);
            let new = old.reshare(new, &mut rng);
            assert_same_key(&old, &new, &mut rng);
        }

        #[test]
        fn old_and_new_shares_make_no_token(old in sizes(), new in sizes(), seed in any::<u64>()) {
            // With a threshold of 1, a share is the key itself.
            prop_assume!(old.q() > 1 && new.q() > 1);
            let mut rng = ChaCha20Rng::seed_from_u64(seed);
            let old = SharedKey::fresh(old, &mut rng);
            let new = old.reshare(new, &mut rng);
            for q in [old.quorum.q(), new.quorum.q()] {
                for old_count in 1..q {
                    let mut mixed = old.sign(old_count.min(old.quorum.q() - 1), &mut rng);
                    let old_indices: Vec<u16> = mixed.iter().map(|(index, _)| *index).collect();
                    let others = new.sign(new.quorum.n(), &mut rng).into_iter();
                    mixed.extend(others.filter(|(index, _)| !old_indices.contains(index)).take(new.quorum.q() - 1));
                    let Ok(token) = combine(q, &mixed) else { continue };
                    prop_assert!(old.commitment.public_key().verify(&message(), &token).is_err());
                }
            }
        }
    }

    #[test]
    fn a_key_outlives_every_size_of_its_cluster() {
        let mut rng = ChaCha20Rng::seed_from_u64(1);
        let first = SharedKey::fresh(size(4, 1), &mut rng);
        let mut last = first.reshare(size(7, 2), &mut rng);
        for next in [size(4, 1), size(1, 0), size(64, 21), size(4, 1)] {
            last = last.reshare(next, &mut rng);
            assert_same_key(&first, &last, &mut rng);
        }
    }

    #[test]
    fn a_dealer_of_another_value_is_identified() {
        let mut rng = ChaCha20Rng::seed_from_u64(2);
        let old = SharedKey::fresh(size(4, 1), &mut rng);
        let commitment_of = |share: usize, q| {
            let polynomial = Polynomial::of_share(&old.shares[share].1, q, &mut rng.clone()).unwrap();
            polynomial.commitment().unwrap()
        };
        let dealt = [commitment_of(0, 5), commitment_of(1, 5), commitment_of(3, 5)];
        let reshare =
            |dealings: &[(u16, &BivariateCommitment)]| reshared_commitment(&old.commitment, dealings);
        let [zero, one, three] = &dealt;
        assert!(reshare(&[(0, zero), (1, one), (3, three)]).is_ok());
        assert_eq!(zero.constant(), old.commitment.share_key(0));
        // A share dealt under another index, a random polynomial, and a polynomial for another threshold.
        let fresh = Polynomial::random(5, &mut rng.clone()).unwrap().commitment().unwrap();
        for wrong in [three, &fresh] {
            let outcome = reshare(&[(0, zero), (1, one), (2, wrong)]);
            assert_eq!(outcome, Err(Error::WrongConstant { index: 2 }));
        }
        let outcome = reshare(&[(0, zero), (1, one), (3, &commitment_of(3, 4))]);
        assert_eq!(outcome, Err(Error::Threshold { q: 4, n: 5 }));
        // Too few, too many, and one twice.
        assert_eq!(reshare(&[(0, zero), (1, one)]), Err(Error::Dealings { needed: 3, got: 2 }));
        let four = [(0, zero), (1, one), (3, three), (2, &commitment_of(2, 5))];
        assert_eq!(reshare(&four), Err(Error::Dealings { needed: 3, got: 4 }));
        assert_eq!(reshare(&[(0, zero), (1, one), (1, one)]), Err(Error::DuplicateIndex { index: 1 }));
        let row = || Polynomial::random(2, &mut rng.clone()).unwrap().row(0);
        let outcome = reshared_share(&[(1, row()), (1, row())]);
        assert_eq!(outcome.err(), Some(Error::DuplicateIndex { index: 1 }));
    }
}
