//! Which exchanges an epoch decides: those created in it and those passed on by the previous epoch, until it closes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use futures::future::BoxFuture;
use parking_lot::RwLock;
use tokio::sync::watch;

use super::InheritedRevocations;
use super::mails_kept_by_old_members::{KeptMails, MailIdFile};

/// The range of creation times that an epoch is responsible for, as far as it is known, and the state of its handovers.
/// The range is initially unbounded.
#[derive(Debug, Default)]
pub struct EpochTimeRange {
    begins: OnceLock<Beginning>,
    ends: RwLock<Option<EpochEndTime>>,
    /// The earliest end that this server has signed, where a quorum may have agreed on that as well as on another.
    promised_end: OnceLock<Timestamp>,
    /// Set if the previous epoch handed over by state transfer (closings) rather than by claims.
    closings: OnceLock<Weak<dyn PreviousEpochState>>,
    /// The claims of the previous epoch's members, by their index in its view.
    before: watch::Sender<BTreeMap<u16, Arc<MailIdFile>>>,
    /// Whether a quorum of this epoch has enough of those claims to vote.
    is_taken_over: watch::Sender<bool>,
    stage: watch::Sender<EpochHandoverStage>,
    revocations: InheritedRevocations,
    is_forgotten: AtomicBool,
}

#[derive(Debug)]
struct Beginning {
    behind: Timestamp,
    /// The previous epoch's quorum size.
    quorum: usize,
}

/// What the previous epoch's members [report](crate::reconfiguration::state_transfer) about its exchanges.
pub trait PreviousEpochState: Send + Sync {
    fn ownership(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus;
    /// Whether the state transfer is complete, so that they need not be queried any more.
    fn are_complete(&self) -> bool;
    /// Queries them once about this exchange. Its status may remain unknown.
    fn consult(self: Arc<Self>, exchange: ExchangeId) -> BoxFuture<'static, ()>;
}

/// Which epoch is responsible for an exchange that was created in an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InheritedMailStatus {
    Unknown,
    /// An earlier epoch has decided it, or may have done so without any surviving record.
    Earlier,
    Inherited,
}

/// How far this server has got in handing its undecided exchanges over to the next epoch.
#[derive(Clone, Debug, Default)]
pub enum EpochHandoverStage {
    #[default]
    Deciding,
    /// It submits no new commands.
    Stopped,
    /// It has also stopped voting, until its claims are on disk.
    Closing,
    /// It votes for these exchanges, and never for another.
    Closed(Arc<MailIdFile>),
    /// Replaces `Closing` and `Closed` from level 4 on: it no longer votes or gives signature shares.
    Frozen,
}

impl EpochHandoverStage {
    pub const fn is_final(&self) -> bool {
        matches!(self, Self::Closed(_) | Self::Frozen)
    }
}

/// When an epoch ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndTime {
    pub with: Timestamp,
    /// Whether a quorum has agreed on this time, rather than only this server.
    pub is_agreed: bool,
}

/// Which epoch decides an exchange, relative to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochResponsibleForMail {
    Before,
    This,
    Next,
}

impl EpochTimeRange {
    /// Sets the time after which the epoch begins, and the previous epoch's quorum size. Only the first call counts.
    pub fn begin(&self, behind: Timestamp, quorum: usize) {
        let _ = self.begins.set(Beginning { behind, quorum });
    }

    /// Sets the epoch's end. An end that a quorum has agreed on is final; one of only this server can be replaced.
    pub fn end(&self, end: EpochEndTime) {
        let mut ends = self.ends.write();
        if !ends.is_some_and(|known| known.is_agreed) {
            *ends = Some(end);
        }
    }

    /// This server votes for nothing that is created after this time, whatever a quorum has agreed.
    pub fn keep_promised_end(&self, end: Timestamp) {
        let _ = self.promised_end.set(end);
    }

    /// Clears the end, unless a quorum has agreed on it.
    pub fn cancel_end(&self) {
        let mut ends = self.ends.write();
        *ends = ends.filter(|known| known.is_agreed);
    }

    pub fn ends(&self) -> Option<EpochEndTime> {
        *self.ends.read()
    }

    pub const fn revocations(&self) -> &InheritedRevocations {
        &self.revocations
    }

    /// Records that this server may have taken part in the epoch further than its files show.
    pub fn forget(&self) {
        self.is_forgotten.store(true, Ordering::SeqCst);
    }

    pub fn is_forgotten(&self) -> bool {
        self.is_forgotten.load(Ordering::SeqCst)
    }

    /// Whether the epoch has a known predecessor or successor.
    pub fn is_bounded(&self) -> bool {
        self.begins.get().is_some() || self.ends().is_some()
    }

    /// The epoch whose time range contains this creation time.
    pub fn owner(&self, created: Timestamp) -> EpochResponsibleForMail {
        if self.begins.get().is_some_and(|begins| created <= begins.behind) {
            EpochResponsibleForMail::Before
        } else if self.ends().is_some_and(|ends| created > ends.with)
            || self.promised_end.get().is_some_and(|end| created > *end)
        {
            EpochResponsibleForMail::Next
        } else {
            EpochResponsibleForMail::This
        }
    }

    /// The epoch that decides the exchange of this NRO. A malformed NRO is assigned to this epoch, which rejects it.
    pub fn owner_of(&self, nro: &[u8]) -> EpochResponsibleForMail {
        if !self.is_bounded() {
            return EpochResponsibleForMail::This;
        }
        terms(nro)
            .map_or(EpochResponsibleForMail::This, |(exchange, created)| self.decider(&exchange, created))
    }

    fn decider(&self, exchange: &ExchangeId, created: Timestamp) -> EpochResponsibleForMail {
        match (self.owner(created), self.stage()) {
            (EpochResponsibleForMail::Next, _) => EpochResponsibleForMail::Next,
            (EpochResponsibleForMail::Before, _) if !self.was_left(exchange, created) => {
                EpochResponsibleForMail::Before
            }
            (_, EpochHandoverStage::Frozen) => EpochResponsibleForMail::Next,
            // Claims that can't be read allow no vote.
            (_, EpochHandoverStage::Closed(own)) if !own.has(exchange).unwrap_or(false) => {
                EpochResponsibleForMail::Next
            }
            _ => EpochResponsibleForMail::This,
        }
    }

    /// Whether this server may vote for the exchange of this NRO.
    pub fn votes_for(&self, nro: &[u8]) -> bool {
        let is_own = |(exchange, created)| self.decider(&exchange, created) == EpochResponsibleForMail::This;
        !self.is_bounded()
            || !matches!(self.stage(), EpochHandoverStage::Closing) && terms(nro).is_some_and(is_own)
    }

    /// Whether this server refuses to submit requests for the exchange of this NRO, because its epoch is over.
    pub fn rejects(&self, nro: &[u8]) -> bool {
        match self.stage() {
            EpochHandoverStage::Deciding => false,
            EpochHandoverStage::Stopped | EpochHandoverStage::Closing | EpochHandoverStage::Frozen => true,
            EpochHandoverStage::Closed(_) => self.owner_of(nro) != EpochResponsibleForMail::This,
        }
    }
}

/// Exchanges inherited from the previous epoch.
impl EpochTimeRange {
    /// Any quorum that has voted for an exchange has an honest member in common with a quorum that leaves it.
    fn was_left(&self, exchange: &ExchangeId, created: Timestamp) -> bool {
        if self.has_closings() {
            return self.ownership(exchange, created) == InheritedMailStatus::Inherited;
        }
        let leave = self.before.borrow().values().filter(|claims| claims.leaves(exchange, created)).count();
        self.begins.get().is_some_and(|begins| leave >= begins.quorum)
    }

    /// Records the claims of the member with this index in the previous view.
    pub fn hear(&self, member: u16, claims: MailIdFile) {
        self.before.send_modify(|before| {
            before.entry(member).or_insert_with(|| Arc::new(claims));
        });
    }

    pub fn claims_before(&self, member: u16) -> Option<Arc<MailIdFile>> {
        self.before.borrow().get(&member).cloned()
    }

    /// Whether any member of the previous epoch claims this exchange.
    pub fn is_claimed_before(&self, exchange: &ExchangeId) -> bool {
        self.before.borrow().values().any(|claims| claims.has(exchange).unwrap_or(false))
    }

    /// Whether enough of the previous epoch's `members` keep this exchange that no quorum can pass it on any more.
    pub fn is_kept_before(&self, exchange: &ExchangeId, created: Timestamp, members: usize) -> bool {
        if self.has_closings() {
            return self.ownership(exchange, created) == InheritedMailStatus::Earlier;
        }
        let keep = self.before.borrow().values().filter(|claims| !claims.leaves(exchange, created)).count();
        self.begins.get().is_some_and(|begins| members.saturating_sub(keep) < begins.quorum)
    }

    /// Whether this server has the claims of a quorum of the previous epoch, or has completed the state transfer.
    pub fn has_taken_over(&self) -> bool {
        if self.has_closings() {
            return self.closings().is_some_and(|closings| closings.are_complete());
        }
        self.begins.get().is_some_and(|begins| self.before.borrow().len() >= begins.quorum)
    }

    /// Waits until this server has those claims. Never returns in the first epoch.
    pub async fn taken_over(&self) {
        let mut heard = self.before.subscribe();
        while !self.has_taken_over() {
            let _ = heard.changed().await;
        }
    }

    /// Records that a quorum of this epoch reports having taken over.
    pub fn quorum_has_taken_over(&self) {
        self.is_taken_over.send_replace(true);
    }

    /// Waits until a quorum can vote on the exchange of this NRO. Committing it earlier would cost an extra round.
    pub async fn until_votable(&self, nro: &[u8]) {
        let is_left = |created| self.owner(created) == EpochResponsibleForMail::Before;
        let awaits_claims =
            self.begins.get().is_some() && !self.has_closings() && !*self.is_taken_over.borrow();
        if awaits_claims && created(nro).is_some_and(is_left) {
            let _ = self.is_taken_over.subscribe().wait_for(|is_taken_over| *is_taken_over).await;
        }
    }

    /// The exchanges that earlier epochs have kept, either by their claims or because they never handed over.
    pub fn claimed_before(&self) -> KeptMails {
        let Some(begins) = self.begins.get() else {
            return KeptMails::until(Timestamp::EPOCH);
        };
        let kept = KeptMails::by(self.before.borrow().values().cloned().collect(), begins.quorum);
        // The members before say what they like of later times.
        kept.filter(|kept| kept.since < begins.behind).unwrap_or(KeptMails::until(begins.behind))
    }
}

/// Exchanges inherited by state transfer, in which old members report each exchange's state (its closing).
impl EpochTimeRange {
    /// Switches to inheriting by state transfer. The caller must keep `closings` alive.
    pub fn inherit_by(&self, closings: Weak<dyn PreviousEpochState>) {
        let _ = self.closings.set(closings);
    }

    pub fn has_closings(&self) -> bool {
        self.closings.get().is_some()
    }

    fn closings(&self) -> Option<Arc<dyn PreviousEpochState>> {
        self.closings.get()?.upgrade()
    }

    fn ownership(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus {
        self.closings().map_or(InheritedMailStatus::Unknown, |closings| closings.ownership(exchange, created))
    }

    /// Returns `None` unless the exchange of this NRO was created before a handover by state transfer.
    pub fn ownership_of(&self, nro: &[u8]) -> Option<InheritedMailStatus> {
        let (exchange, created) = self.closings.get().and_then(|_| terms(nro))?;
        (self.owner(created) == EpochResponsibleForMail::Before).then(|| self.ownership(&exchange, created))
    }

    /// Whether an exchange may be [unknown](InheritedMailStatus::Unknown).
    pub fn lacks_closings(&self) -> bool {
        self.has_closings() && !self.has_taken_over()
    }

    /// Queries the previous epoch about the exchange of this NRO, if its status is unknown.
    pub async fn consult(&self, nro: &[u8]) {
        if self.ownership_of(nro) == Some(InheritedMailStatus::Unknown)
            && let Some((closings, (exchange, _))) = self.closings().zip(terms(nro))
        {
            closings.consult(exchange).await;
        }
    }
}

/// Handover to the next epoch.
impl EpochTimeRange {
    pub fn stage(&self) -> EpochHandoverStage {
        self.stage.borrow().clone()
    }

    /// Moves to `stage`, unless the current stage is final.
    pub fn reach(&self, stage: EpochHandoverStage) {
        self.stage.send_modify(|reached| {
            if !reached.is_final() {
                *reached = stage;
            }
        });
    }

    pub fn is_frozen(&self) -> bool {
        matches!(*self.stage.borrow(), EpochHandoverStage::Frozen)
    }

    /// Waits until the stage satisfies `is`.
    pub async fn reached(&self, is: impl Fn(&EpochHandoverStage) -> bool) {
        let _ = self.stage.subscribe().wait_for(is).await;
    }

    /// Waits until this server has closed the epoch, and returns its claims.
    pub async fn closed(&self) -> Arc<MailIdFile> {
        let mut stages = self.stage.subscribe();
        loop {
            if let EpochHandoverStage::Closed(claims) = self.stage() {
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

/// The creation time in the terms of this NRO; `None` if it does not parse.
pub fn created(nro: &[u8]) -> Option<Timestamp> {
    Signed::<Nro>::parse(nro).ok().map(|nro| nro.payload().terms.created)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::mails_kept_by_old_members::tests::claims;
    use crate::testing::{CREATED, World, after};

    #[test]
    fn each_exchange_has_one_epoch() {
        let (one, two, three) =
            (EpochTimeRange::default(), EpochTimeRange::default(), EpochTimeRange::default());
        let end = |seconds, is_agreed| EpochEndTime { with: after(seconds), is_agreed };
        let nro = World::new().nro(1);
        assert_eq!(one.owner_of(nro.bytes()), EpochResponsibleForMail::This);
        one.end(end(5, false));
        assert_eq!(one.owner(after(6)), EpochResponsibleForMail::Next);
        one.cancel_end();
        assert_eq!(one.owner(after(6)), EpochResponsibleForMail::This);
        // What a quorum says stays.
        one.end(end(10, true));
        one.end(end(99, false));
        one.cancel_end();
        two.begin(after(10), 3);
        two.end(end(20, true));
        three.begin(after(20), 3);
        for second in 0..30 {
            let owners = [&one, &two, &three].map(|tenure| tenure.owner(after(second)));
            assert_eq!(
                owners.iter().filter(|owner| **owner == EpochResponsibleForMail::This).count(),
                1,
                "{second}"
            );
        }
        assert_eq!(one.owner(after(11)), EpochResponsibleForMail::Next);
        assert_eq!(two.owner_of(nro.bytes()), EpochResponsibleForMail::Before, "created at {CREATED}");
        assert_eq!(two.owner_of(b"no NRO"), EpochResponsibleForMail::This);
    }

    #[test]
    fn a_promised_end_outlasts_a_later_agreement() {
        let tenure = EpochTimeRange::default();
        tenure.keep_promised_end(after(5));
        tenure.end(EpochEndTime { with: after(10), is_agreed: true });
        assert_eq!(
            [5, 6].map(|second| tenure.owner(after(second))),
            [EpochResponsibleForMail::This, EpochResponsibleForMail::Next]
        );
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
        let ([(claimed, id), (other, _)], tenure) = (exchanges(), EpochTimeRange::default());
        tenure.end(EpochEndTime { with: after(10), is_agreed: true });
        let state = || [&claimed, &other].map(|nro| (tenure.votes_for(nro), tenure.rejects(nro)));
        assert_eq!(state(), [(true, false); 2]);
        tenure.reach(EpochHandoverStage::Stopped);
        assert_eq!(state(), [(true, true); 2]);
        tenure.reach(EpochHandoverStage::Closing);
        assert_eq!(state(), [(false, true); 2]);
        tenure.reach(EpochHandoverStage::Closed(Arc::new(claims(Timestamp::EPOCH, &[id]))));
        tenure.reach(EpochHandoverStage::Stopped);
        assert_eq!(state(), [(true, false), (false, true)]);
        assert_eq!(tenure.owner_of(&other), EpochResponsibleForMail::Next);
        assert!(!tenure.votes_for(b""), "signed bytes that were dropped");
    }

    #[test]
    fn only_a_quorum_leaves_an_exchange() {
        let ([(voted, id), (other, unclaimed)], tenure) = (exchanges(), EpochTimeRange::default());
        tenure.begin(after(10), 3);
        let votes = || [&voted, &other].map(|nro| tenure.votes_for(nro));
        let kept = || (tenure.claimed_before().since, tenure.claimed_before().has(&id).unwrap());
        // Members 0, 1 and 2 have made a certificate, and 1 denies that.
        tenure.hear(1, claims(Timestamp::EPOCH, &[unclaimed]));
        tenure.hear(3, claims(Timestamp::EPOCH, &[]));
        tenure.hear(3, claims(Timestamp::EPOCH, &[]));
        assert_eq!((votes(), tenure.has_taken_over()), ([false, false], false));
        assert_eq!(kept(), (after(10), false));
        tenure.hear(0, claims(Timestamp::EPOCH, &[id]));
        assert_eq!((votes(), tenure.has_taken_over()), ([false, false], true));
        // What the liar alone claims is left by the three others.
        tenure.hear(2, claims(Timestamp::EPOCH, &[id]));
        assert_eq!(votes(), [false, true]);
        assert_eq!(kept(), (Timestamp::EPOCH, true));
        assert!(!tenure.claimed_before().has(&unclaimed).unwrap());
    }
}
