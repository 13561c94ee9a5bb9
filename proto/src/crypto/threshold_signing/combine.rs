//! Combines `q` signature shares into the token.

use std::collections::BTreeSet;

use threshold_crypto::group::ff::Field;
use threshold_crypto::group::{Curve, Group};
use threshold_crypto::{Fr, G2Affine, G2Projective};

use super::curve_point::in_group;
use super::{Error, SignatureShare, Token};

/// Combines the first `q` of these shares into the token. Each share comes with its member's index, counted from 0.
///
/// No share is checked here: if one is wrong, so is the token. Verify the token first, and the shares only when
/// that fails.
///
/// # Errors
///
/// [`Error::DuplicateIndex`] if any two shares, used or not, have one index; [`Error::NotEnough`] if there are
/// fewer than `q`; [`Error::Threshold`] for a `q` of zero; [`Error::Identity`] if the shares cancel out and
/// [`Error::OffSubgroup`] if they leave the group, which correct ones can't.
pub fn combine(q: usize, shares: &[(u16, SignatureShare)]) -> Result<Token, Error> {
    if q == 0 {
        return Err(Error::Threshold { q, n: shares.len() });
    }
    check_distinct(shares.iter().map(|(index, _)| *index))?;
    let not_enough = || Error::NotEnough { needed: q, got: shares.len() };
    let quorum_shares = shares.get(..q).ok_or_else(not_enough)?;
    let indices: Vec<u16> = quorum_shares.iter().map(|(index, _)| *index).collect();
    let sum = match SmallLagrangeWeights::at_zero(&indices) {
        Some(weights) => weights.sum(quorum_shares),
        None => interpolate_with_field_weights(quorum_shares, &indices),
    };
    let sum = sum.ok_or_else(not_enough)?;
    if bool::from(sum.is_identity()) {
        return Err(Error::Identity { what: "token" });
    }
    let token = Token(sum.to_affine());
    if in_group(&token.0) {
        Ok(token)
    } else {
        Err(Error::OffSubgroup { what: "token", found: token.to_string() })
    }
}

/// Checks that no index occurs twice.
pub(super) fn check_distinct(mut indices: impl Iterator<Item = u16>) -> Result<(), Error> {
    let mut seen_indices = BTreeSet::new();
    match indices.find(|index| !seen_indices.insert(*index)) {
        Some(index) => Err(Error::DuplicateIndex { index }),
        None => Ok(()),
    }
}

/// The point at which the polynomial is evaluated for a member's share. The value at 0 is the key itself.
fn x_coordinate(index: u16) -> i64 {
    i64::from(index) + 1
}

/// The Lagrange weights at 0 as small fractions over one denominator.
///
/// The x coordinates are small integers, and so are the weights of a small cluster: for the members 0, 1 and 2 they
/// are 3, -3 and 1. Multiplying by such a number takes a few additions, where a multiplication by a field element
/// takes hundreds.
#[derive(Debug, PartialEq, Eq)]
struct SmallLagrangeWeights {
    numerators: Vec<i64>,
    denominator: u64,
}

impl SmallLagrangeWeights {
    /// The Lagrange weights at 0 of these distinct members, or `None` if they are not fractions of small integers.
    fn at_zero(indices: &[u16]) -> Option<Self> {
        let mut fractions = Vec::with_capacity(indices.len());
        let mut common_denominator = 1_i64;
        for index in indices {
            let others = indices.iter().filter(|other| *other != index);
            let (mut numerator, mut denominator) = (1_i64, 1_i64);
            for other in others {
                numerator = numerator.checked_mul(x_coordinate(*other))?;
                denominator = denominator.checked_mul(x_coordinate(*other) - x_coordinate(*index))?;
                let divisor = gcd(numerator, denominator);
                (numerator, denominator) = (numerator / divisor, denominator / divisor);
            }
            if denominator < 0 {
                (numerator, denominator) = (-numerator, -denominator);
            }
            common_denominator =
                (common_denominator / gcd(common_denominator, denominator)).checked_mul(denominator)?;
            fractions.push((numerator, denominator));
        }
        let numerators: Option<Vec<i64>> = fractions
            .into_iter()
            .map(|(numerator, denominator)| numerator.checked_mul(common_denominator / denominator))
            .collect();
        let numerators = numerators?;
        // For larger weights, a multiplication in the field is as fast.
        let is_small = |weight: &i64| weight.unsigned_abs() < 1 << 32;
        numerators
            .iter()
            .all(is_small)
            .then_some(Self { numerators, denominator: common_denominator.unsigned_abs() })
    }

    /// Interpolates the signature shares: sums them with these Lagrange weights.
    fn sum(&self, shares: &[(u16, SignatureShare)]) -> Option<G2Projective> {
        let parts =
            shares.iter().zip(&self.numerators).map(|((_, share), weight)| multiply_small(&share.0, *weight));
        let sum: G2Projective = parts.sum();
        if self.denominator == 1 {
            return Some(sum);
        }
        Option::<Fr>::from(Fr::from(self.denominator).invert()).map(|inverse| sum * inverse)
    }
}

/// The point times a small whole number. Shares are no secrets: this need not be in constant time.
fn multiply_small(point: &G2Affine, weight: i64) -> G2Projective {
    let mut product = G2Projective::identity();
    for bit in (0..u64::BITS - weight.unsigned_abs().leading_zeros()).rev() {
        product = product.double();
        if weight.unsigned_abs() >> bit & 1 == 1 {
            product += point;
        }
    }
    if weight < 0 { -product } else { product }
}

/// The greatest common divisor, positive.
fn gcd(a: i64, b: i64) -> i64 {
    let (mut a, mut b) = (a.abs(), b.abs());
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a.max(1)
}

/// Interpolates the shares with Lagrange weights in the scalar field, where small fractions cannot express them.
fn interpolate_with_field_weights(shares: &[(u16, SignatureShare)], indices: &[u16]) -> Option<G2Projective> {
    let weighted =
        |(index, share): &(u16, SignatureShare)| Some(share.0 * lagrange_at_zero(*index, indices)?);
    shares.iter().map(weighted).sum()
}

/// The weight at 0 of the member `index` among `indices`: the product of x / (x - x_index) over the others. The
/// indices must be distinct.
pub(super) fn lagrange_at_zero(index: u16, indices: &[u16]) -> Option<Fr> {
    let x_of = |index: u16| Fr::from(u64::from(index) + 1);
    let x_index = x_of(index);
    let (mut numerator, mut denominator) = (Fr::one(), Fr::one());
    for other in indices.iter().filter(|other| **other != index) {
        numerator *= x_of(*other);
        denominator *= x_of(*other) - x_index;
    }
    Option::<Fr>::from(denominator.invert()).map(|inverse| numerator * inverse)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_weights_of_the_default_cluster_are_small() {
        let weights =
            |indices: &[u16]| SmallLagrangeWeights::at_zero(indices).map(|w| (w.numerators, w.denominator));
        assert_eq!(weights(&[0, 1, 2]), Some((vec![3, -3, 1], 1)));
        assert_eq!(weights(&[2, 0, 1]), Some((vec![1, 3, -3], 1)));
        assert_eq!(weights(&[0, 1, 3]), Some((vec![8, -6, 1], 3)));
        assert_eq!(weights(&[0, 2, 3]), Some((vec![2, -2, 1], 1)));
        assert_eq!(weights(&[1, 2, 3]), Some((vec![6, -8, 3], 1)));
        assert_eq!(weights(&[u16::MAX, 65_000, 64_000, 63_000]), None, "too large for integer weights");
    }

    proptest! {
        #[test]
        fn small_weights_equal_the_lagrange_coefficients(indices in proptest::collection::btree_set(0_u16..40, 1..9)) {
            let indices: Vec<u16> = indices.into_iter().collect();
            let Some(weights) = SmallLagrangeWeights::at_zero(&indices) else { return Ok(()) };
            let inverse = Fr::from(weights.denominator).invert().unwrap();
            for (index, weight) in indices.iter().zip(weights.numerators) {
                let numerator = Fr::from(weight.unsigned_abs());
                let numerator = if weight < 0 { -numerator } else { numerator };
                prop_assert_eq!(lagrange_at_zero(*index, &indices).unwrap(), numerator * inverse);
            }
        }
    }
}
