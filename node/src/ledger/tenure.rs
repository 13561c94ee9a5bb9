//! Which exchanges the members of an epoch decide: those that were created in it, and those that the epoch before has left, until it closes itself.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use parking_lot::RwLock;
use tokio::sync::watch;

use super::claims::{self, Claims};

/// The time of an epoch, as far as it is known. It has neither beginning nor end at first.
#[derive(Debug, Default)]
pub struct Tenure {
    begins: OnceLock<Beginning>,
    ends: RwLock<Option<End>>,
    /// The claims of the members before, by their places in their view.
    before: watch::Sender<BTreeMap<u16, Arc<Claims>>>,
    /// Whether a quorum of this epoch has enough of those to vote by them.
    is_taken_over: watch::Sender<bool>,
    stage: watch::Sender<Stage>,
}

#[derive(Debug)]
struct Beginning {
    behind: Timestamp,
    /// Of the epoch before.
    quorum: usize,
}

/// How far a server is with leaving its undecided exchanges to the next epoch.
#[derive(Clone, Debug, Default)]
pub enum Stage {
    #[default]
    Deciding,
    /// It has nothing new ordered.
    Stopped,
    /// Nor does it vote, until its claims are on disk.
    Closing,
    /// It votes for these exchanges, and never for another.
    Closed(Arc<Claims>),
}

/// When an epoch ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    pub with: Timestamp,
    /// Whether a quorum says so, and not this server alone.
    pub is_agreed: bool,
}

/// Whose exchange it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    Before,
    This,
    Next,
}

impl Tenure {
    /// It begins behind this time, after an epoch with this quorum. Once that is known, it stays.
    pub fn begin(&self, behind: Timestamp, quorum: usize) {
        let _ = self.begins.set(Beginning { behind, quorum });
    }

    /// It ends with this time, as this server says, or a quorum: then that stays.
    pub fn end(&self, end: End) {
        let mut ends = self.ends.write();
        if !ends.is_some_and(|known| known.is_agreed) {
            *ends = Some(end);
        }
    }

    /// This server has not said after all that it ends.
    pub fn goes_on(&self) {
        let mut ends = self.ends.write();
        *ends = ends.filter(|known| known.is_agreed);
    }

    pub fn ends(&self) -> Option<End> {
        *self.ends.read()
    }

    /// Whether there is another epoch beside it.
    pub fn is_bounded(&self) -> bool {
        self.begins.get().is_some() || self.ends().is_some()
    }

    /// In whose time terms were created.
    pub fn owner(&self, created: Timestamp) -> Owner {
        if self.begins.get().is_some_and(|begins| created <= begins.behind) {
            Owner::Before
        } else if self.ends().is_some_and(|ends| created > ends.with) {
            Owner::Next
        } else {
            Owner::This
        }
    }

    /// Who decides the exchange of this NRO. What is none is for whoever is asked to refuse.
    pub fn owner_of(&self, nro: &[u8]) -> Owner {
        if !self.is_bounded() {
            return Owner::This;
        }
        terms(nro).map_or(Owner::This, |(exchange, created)| self.decider(&exchange, created))
    }

    fn decider(&self, exchange: &ExchangeId, created: Timestamp) -> Owner {
        match (self.owner(created), self.stage()) {
            (Owner::Next, _) => Owner::Next,
            (Owner::Before, _) if !self.was_left(exchange, created) => Owner::Before,
            // Claims that can't be read allow no vote.
            (_, Stage::Closed(own)) if !own.has(exchange).unwrap_or(false) => Owner::Next,
            _ => Owner::This,
        }
    }

    /// Whether this server may vote for the exchange of this NRO.
    pub fn votes_for(&self, nro: &[u8]) -> bool {
        let is_own = |(exchange, created)| self.decider(&exchange, created) == Owner::This;
        !self.is_bounded() || !matches!(self.stage(), Stage::Closing) && terms(nro).is_some_and(is_own)
    }

    /// Whether this server has what a party asks about the exchange of this NRO left unordered, because its epoch is over.
    pub fn turns_away(&self, nro: &[u8]) -> bool {
        match self.stage() {
            Stage::Deciding => false,
            Stage::Stopped | Stage::Closing => true,
            Stage::Closed(_) => self.owner_of(nro) != Owner::This,
        }
    }
}

/// What the epoch before leaves to this one.
impl Tenure {
    /// Any quorum that has voted for an exchange has an honest member in common with a quorum that leaves it.
    fn was_left(&self, exchange: &ExchangeId, created: Timestamp) -> bool {
        let leave = self.before.borrow().values().filter(|claims| claims.leaves(exchange, created)).count();
        self.begins.get().is_some_and(|begins| leave >= begins.quorum)
    }

    /// These are the claims of the member at this place of the view before.
    pub fn hear(&self, member: u16, claims: Claims) {
        self.before.send_modify(|before| {
            before.entry(member).or_insert_with(|| Arc::new(claims));
        });
    }

    pub fn claims_before(&self, member: u16) -> Option<Arc<Claims>> {
        self.before.borrow().get(&member).cloned()
    }

    /// Whether any member before claims this exchange.
    pub fn is_claimed_before(&self, exchange: &ExchangeId) -> bool {
        self.before.borrow().values().any(|claims| claims.has(exchange).unwrap_or(false))
    }

    /// Whether so many of the `members` before keep this exchange that no quorum can leave it any more.
    pub fn is_kept_before(&self, exchange: &ExchangeId, created: Timestamp, members: usize) -> bool {
        let keep = self.before.borrow().values().filter(|claims| !claims.leaves(exchange, created)).count();
        self.begins.get().is_some_and(|begins| members.saturating_sub(keep) < begins.quorum)
    }

    /// Whether this server has the claims of a quorum before.
    pub fn has_taken_over(&self) -> bool {
        self.begins.get().is_some_and(|begins| self.before.borrow().len() >= begins.quorum)
    }

    /// Waits until it has: in the first epoch for ever.
    pub async fn taken_over(&self) {
        let mut heard = self.before.subscribe();
        while !self.has_taken_over() {
            let _ = heard.changed().await;
        }
    }

    /// A quorum of this epoch says that it has.
    pub fn quorum_has_taken_over(&self) {
        self.is_taken_over.send_replace(true);
    }

    /// Waits until a quorum can vote for the exchange of this NRO: an entry that comes too early would take another round.
    pub async fn until_votable(&self, nro: &[u8]) {
        let is_left = |created| self.owner(created) == Owner::Before;
        if self.begins.get().is_some() && !*self.is_taken_over.borrow() && created(nro).is_some_and(is_left) {
            let _ = self.is_taken_over.subscribe().wait_for(|is_taken_over| *is_taken_over).await;
        }
    }

    /// What this server has to claim for earlier epochs: of all that was created after this time, they have left all but these exchanges.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn claimed_before(&self) -> io::Result<(Timestamp, Vec<ExchangeId>)> {
        let Some(begins) = self.begins.get() else { return Ok((Timestamp::EPOCH, Vec::new())) };
        let before = self.before.borrow().clone();
        let together = claims::together(before.values().map(Arc::as_ref).collect(), begins.quorum)?;
        // The members before say what they like of later times.
        Ok(together.filter(|(since, _)| *since < begins.behind).unwrap_or((begins.behind, Vec::new())))
    }
}

/// What this epoch leaves to the next.
impl Tenure {
    pub fn stage(&self) -> Stage {
        self.stage.borrow().clone()
    }

    /// Goes on to this stage, unless the claims are made: those stay.
    pub fn reach(&self, stage: Stage) {
        self.stage.send_modify(|reached| {
            if !matches!(reached, Stage::Closed(_)) {
                *reached = stage;
            }
        });
    }

    /// This server's claims, once it has closed.
    pub async fn closed(&self) -> Arc<Claims> {
        let mut stages = self.stage.subscribe();
        loop {
            if let Stage::Closed(claims) = self.stage() {
                return claims;
            }
            let _ = stages.changed().await;
        }
    }
}

fn terms(nro: &[u8]) -> Option<(ExchangeId, Timestamp)> {
    let nro = Signed::<Nro>::parse(nro).ok()?;
    Some((nro.payload().terms.exchange(), nro.payload().terms.created))
}

/// When the terms of this NRO were created; none if it is no NRO.
pub fn created(nro: &[u8]) -> Option<Timestamp> {
    Signed::<Nro>::parse(nro).ok().map(|nro| nro.payload().terms.created)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::claims::tests::claims;
    use crate::testing::{CREATED, World, after};

    #[test]
    fn each_exchange_has_one_epoch() {
        let (one, two, three) = (Tenure::default(), Tenure::default(), Tenure::default());
        let end = |seconds, is_agreed| End { with: after(seconds), is_agreed };
        let nro = World::new().nro(1);
        assert_eq!(one.owner_of(nro.bytes()), Owner::This);
        one.end(end(5, false));
        assert_eq!(one.owner(after(6)), Owner::Next);
        one.goes_on();
        assert_eq!(one.owner(after(6)), Owner::This);
        // What a quorum says stays.
        one.end(end(10, true));
        one.end(end(99, false));
        one.goes_on();
        two.begin(after(10), 3);
        two.end(end(20, true));
        three.begin(after(20), 3);
        for second in 0..30 {
            let owners = [&one, &two, &three].map(|tenure| tenure.owner(after(second)));
            assert_eq!(owners.iter().filter(|owner| **owner == Owner::This).count(), 1, "{second}");
        }
        assert_eq!(one.owner(after(11)), Owner::Next);
        assert_eq!(two.owner_of(nro.bytes()), Owner::Before, "created at {CREATED}");
        assert_eq!(two.owner_of(b"no NRO"), Owner::This);
    }

    /// Two exchanges of the first epoch: their NROs and ids.
    fn exchanges() -> [(Vec<u8>, ExchangeId); 2] {
        let world = World::new();
        [1, 2]
            .map(|number| world.nro(number))
            .map(|nro| (nro.bytes().to_vec(), nro.payload().terms.exchange()))
    }

    #[test]
    fn closed_servers_vote_for_their_claims_alone() {
        let ([(claimed, id), (other, _)], tenure) = (exchanges(), Tenure::default());
        tenure.end(End { with: after(10), is_agreed: true });
        let state = || [&claimed, &other].map(|nro| (tenure.votes_for(nro), tenure.turns_away(nro)));
        assert_eq!(state(), [(true, false); 2]);
        tenure.reach(Stage::Stopped);
        assert_eq!(state(), [(true, true); 2]);
        tenure.reach(Stage::Closing);
        assert_eq!(state(), [(false, true); 2]);
        tenure.reach(Stage::Closed(Arc::new(claims(Timestamp::EPOCH, &[id]))));
        tenure.reach(Stage::Stopped);
        assert_eq!(state(), [(true, false), (false, true)]);
        assert_eq!(tenure.owner_of(&other), Owner::Next);
        assert!(!tenure.votes_for(b""), "signed bytes that were dropped");
    }

    #[test]
    fn only_a_quorum_leaves_an_exchange() {
        let ([(voted, id), (other, unclaimed)], tenure) = (exchanges(), Tenure::default());
        tenure.begin(after(10), 3);
        let votes = || [&voted, &other].map(|nro| tenure.votes_for(nro));
        // Members 0, 1 and 2 have made a certificate, and 1 denies that.
        tenure.hear(1, claims(Timestamp::EPOCH, &[unclaimed]));
        tenure.hear(3, claims(Timestamp::EPOCH, &[]));
        tenure.hear(3, claims(Timestamp::EPOCH, &[]));
        assert_eq!((votes(), tenure.has_taken_over()), ([false, false], false));
        assert_eq!(tenure.claimed_before().unwrap(), (after(10), vec![]));
        tenure.hear(0, claims(Timestamp::EPOCH, &[id]));
        assert_eq!((votes(), tenure.has_taken_over()), ([false, false], true));
        // What the liar alone claims is left by the three others.
        tenure.hear(2, claims(Timestamp::EPOCH, &[id]));
        assert_eq!(votes(), [false, true]);
        assert_eq!(tenure.claimed_before().unwrap(), (Timestamp::EPOCH, vec![id]));
    }
}
