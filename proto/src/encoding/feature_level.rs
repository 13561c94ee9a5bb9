//! Feature levels: the version of the rules that a cluster applies.
//!
//! All servers of a cluster must come to the same answer, also while some run an older version. So a rule that changes
//! what is valid belongs to a level, and applies in a cluster from the entry that raises the cluster to it.
//!
//! A version runs at most two levels: its own and its predecessor's. Views and ledgers keep lower numbers, which are
//! signed and hashed, and follow the rules of [`FeatureLevel::OLDEST`].

use core::fmt;

/// A set of rules, by its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FeatureLevel(u16);

impl FeatureLevel {
    /// The oldest rules that this version runs.
    pub const OLDEST: Self = Self(5);
    /// The newest rules that this version knows.
    pub const NEWEST: Self = Self(5);

    /// The level with this number; none if this version does not know it.
    pub const fn new(number: u16) -> Option<Self> {
        if 1 <= number && number <= Self::NEWEST.0 { Some(Self(number)) } else { None }
    }

    /// Its number.
    pub const fn get(self) -> u16 {
        self.0
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_levels_can_be_made() {
        let known = |number| FeatureLevel::new(number).map(FeatureLevel::get);
        assert_eq!(
            [0, 1, 2, 3, 4, 5, 6].map(known),
            [None, Some(1), Some(2), Some(3), Some(4), Some(5), None]
        );
    }
}
