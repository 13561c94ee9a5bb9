//! The safety rules of the hand-over at levels 2 and 3. Today's protocol uses [closings](crate::epoch::closing).
//!
//! Each old member **claims** all exchanges that it has voted for, or still may. The next epoch decides those that a
//! quorum does not claim: that quorum has an honest member in common with any that has voted (the model `hand_over`).

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use fairpost_proto::ids::{ExchangeId, Timestamp};

use crate::epoch::tenure::{InheritedMailStatus, Tenure};

/// One member's claims.
pub trait Claims {
    /// They say nothing of exchanges that were created up to this time.
    fn since(&self) -> Timestamp;
    fn has(&self, exchange: &ExchangeId) -> io::Result<bool>;
}

/// For a cluster that never hands over by claims.
impl Claims for Infallible {
    fn since(&self) -> Timestamp {
        match *self {}
    }

    fn has(&self, _: &ExchangeId) -> io::Result<bool> {
        match *self {}
    }
}

/// Whether the member has never voted for this exchange, and never will. Returns `false` on a read error.
pub fn leaves(claims: &impl Claims, exchange: &ExchangeId, created: Timestamp) -> bool {
    created > claims.since() && claims.has(exchange).is_ok_and(|has| !has)
}

/// What earlier epochs have kept: all exchanges created up to `since`, and those that `least` of the `claims` have.
pub struct KeptClaims<C> {
    pub since: Timestamp,
    pub claims: Vec<Arc<C>>,
    pub least: usize,
}

impl<C: Claims> KeptClaims<C> {
    pub const fn until(since: Timestamp) -> Self {
        Self { since, claims: Vec::new(), least: 1 }
    }

    /// Combines the members' claims; `None` if there are fewer than `quorum`.
    pub fn by(mut claims: Vec<Arc<C>>, quorum: usize) -> Option<Self> {
        claims.sort_by_key(|claims| claims.since());
        let since = claims.get(quorum.checked_sub(1)?)?.since();
        claims.retain(|claims| claims.since() <= since);
        Some(Self { since, least: claims.len() + 1 - quorum, claims })
    }
}

/// `before` has the claims of the previous epoch's members, by their index.
impl<C: Claims> Tenure<C> {
    pub fn are_enough_claims(&self, members: usize) -> bool {
        self.begins.get().is_some_and(|begins| members >= begins.quorum)
    }

    pub fn status_by(
        &self,
        before: &BTreeMap<u16, Arc<C>>,
        exchange: &ExchangeId,
        created: Timestamp,
    ) -> InheritedMailStatus {
        let leave = before.values().filter(|claims| leaves(&***claims, exchange, created)).count();
        if self.are_enough_claims(leave) {
            InheritedMailStatus::Inherited
        } else {
            InheritedMailStatus::Unknown
        }
    }

    /// Whether so many of the `members` keep this exchange that no quorum can pass it on any more.
    pub fn is_kept_by(
        &self,
        before: &BTreeMap<u16, Arc<C>>,
        members: usize,
        exchange: &ExchangeId,
        created: Timestamp,
    ) -> bool {
        let keep = before.values().filter(|claims| !leaves(&***claims, exchange, created)).count();
        self.begins.get().is_some_and(|begins| members.saturating_sub(keep) < begins.quorum)
    }

    pub fn kept_by(&self, before: &BTreeMap<u16, Arc<C>>) -> KeptClaims<C> {
        let Some(begins) = self.begins.get() else { return KeptClaims::until(Timestamp::EPOCH) };
        let kept = KeptClaims::by(before.values().cloned().collect(), begins.quorum);
        // The members before say what they like of later times.
        kept.filter(|kept| kept.since < begins.behind).unwrap_or(KeptClaims::until(begins.behind))
    }
}
