//! Connects the witness's [`Tenure`] to the previous epoch, and lets tasks wait for its changes.

#[path = "../compat/ledger/claims.rs"]
mod claims;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, OnceLock, Weak};

use fairpost_proto::ids::{ExchangeId, Timestamp};
pub use fairpost_witness::epoch::tenure::{
    EpochEndTime, EpochResponsibleForMail, InheritedMailStatus, created,
};
use fairpost_witness::epoch::tenure::{HandoverStage, Tenure};
use futures::future::BoxFuture;
use tokio::sync::watch;

use super::InheritedRevocations;
use super::mails_kept_by_old_members::MailIdFile;

pub type EpochHandoverStage = HandoverStage<Arc<MailIdFile>>;

/// An epoch's [`Tenure`], with what it knows of the previous epoch.
#[derive(Debug, Default)]
pub struct EpochTimeRange {
    tenure: Tenure<MailIdFile>,
    stage_changed: watch::Sender<()>,
    revocations: InheritedRevocations,
    /// Set if the previous epoch handed over by state transfer (closings) rather than by claims.
    closings: OnceLock<Weak<dyn PreviousEpochState>>,
    /// The claims of the previous epoch's members, by their index in its view.
    previous_claims: watch::Sender<BTreeMap<u16, Arc<MailIdFile>>>,
    /// Whether a quorum of this epoch has enough of those claims to vote.
    is_taken_over: watch::Sender<bool>,
}

impl Deref for EpochTimeRange {
    type Target = Tenure<MailIdFile>;

    fn deref(&self) -> &Self::Target {
        &self.tenure
    }
}

/// What the previous epoch's members [report](crate::reconfiguration::state_transfer) about its exchanges.
pub trait PreviousEpochState: Send + Sync {
    /// Whether this epoch has inherited the exchange, as far as is known.
    fn ownership(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus;
    /// Whether the state transfer is complete, so that the previous epoch need not be queried any more.
    fn are_complete(&self) -> bool;
    /// Queries the previous epoch's members once about this exchange. Its status may remain unknown.
    fn consult(self: Arc<Self>, exchange: ExchangeId) -> BoxFuture<'static, ()>;
}

impl EpochTimeRange {
    pub const fn revocations(&self) -> &InheritedRevocations {
        &self.revocations
    }

    /// Which epoch decides the mail of this NRO.
    pub fn owner_of(&self, nro: &[u8]) -> EpochResponsibleForMail {
        self.tenure.owner_of(nro, |exchange, created| self.ownership(exchange, created))
    }

    /// Whether the NRO is older than this epoch, so that finding its owner may read the disk.
    pub fn may_be_in_history(&self, nro: &[u8]) -> bool {
        self.is_bounded()
            && created(nro).is_some_and(|time| self.owner(time) == EpochResponsibleForMail::Before)
    }

    /// Whether this epoch's tenure lets this server vote on the mail of this NRO.
    pub fn votes_for(&self, nro: &[u8]) -> bool {
        self.tenure.votes_for(nro, |exchange, created| self.ownership(exchange, created))
    }

    pub fn rejects(&self, nro: &[u8]) -> bool {
        self.tenure.rejects(nro, |exchange, created| self.ownership(exchange, created))
    }

    /// Whether so many of the previous epoch's members keep this exchange that no quorum can pass it on any more.
    pub fn is_kept_before(&self, exchange: &ExchangeId, created: Timestamp, member_count: usize) -> bool {
        if self.has_closings() {
            return self.ownership(exchange, created) == InheritedMailStatus::Earlier;
        }
        self.is_kept_by(&self.previous_claims.borrow(), member_count, exchange, created)
    }

    /// Whether this server has the claims of a quorum of the previous epoch, or has completed the state transfer.
    pub fn has_taken_over(&self) -> bool {
        if self.has_closings() {
            return self.closings().is_some_and(|closings| closings.are_complete());
        }
        self.are_enough_claims(self.previous_claims.borrow().len())
    }

    /// Switches to inheriting by state transfer. Once `closings` is dropped, no older exchange gets a vote.
    pub fn inherit_by(&self, closings: Weak<dyn PreviousEpochState>) {
        let _ = self.closings.set(closings);
        self.expect_closings();
    }

    fn closings(&self) -> Option<Arc<dyn PreviousEpochState>> {
        self.closings.get()?.upgrade()
    }

    pub(crate) fn ownership(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus {
        if !self.has_closings() {
            return self.status_by(&self.previous_claims.borrow(), exchange, created);
        }
        self.closings().map_or(InheritedMailStatus::Unknown, |closings| closings.ownership(exchange, created))
    }

    /// Whether this epoch has inherited the exchange of this NRO. `None` unless it was created before a handover by
    /// state transfer.
    pub fn ownership_of(&self, nro: &[u8]) -> Option<InheritedMailStatus> {
        self.awaiting_closings(nro).map(|(exchange, created)| self.ownership(&exchange, created))
    }

    /// Whether an exchange may be [unknown](InheritedMailStatus::Unknown).
    pub fn lacks_closings(&self) -> bool {
        self.has_closings() && !self.has_taken_over()
    }

    /// Queries the previous epoch about the exchange of this NRO, if its status is unknown.
    pub async fn consult(&self, nro: &[u8]) {
        if self.ownership_of(nro) == Some(InheritedMailStatus::Unknown)
            && let Some((closings, (exchange, _))) = self.closings().zip(self.awaiting_closings(nro))
        {
            closings.consult(exchange).await;
        }
    }

    /// Moves to `stage`, unless the current stage is final.
    pub fn reach(&self, stage: EpochHandoverStage) {
        self.tenure.reach(stage);
        self.stage_changed.send_replace(());
    }

    /// Waits until the stage satisfies `predicate`.
    pub async fn reached(&self, predicate: impl Fn(&EpochHandoverStage) -> bool) {
        let _ = self.stage_changed.subscribe().wait_for(|()| predicate(&self.stage())).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::mails_kept_by_old_members::tests::claims;
    use crate::testing::{CREATED, TestSigners, after};

    #[test]
    fn each_exchange_has_one_epoch() {
        let (one, two, three) =
            (EpochTimeRange::default(), EpochTimeRange::default(), EpochTimeRange::default());
        let end = |seconds, is_agreed| EpochEndTime { with: after(seconds), is_agreed };
        let nro = TestSigners::new().nro(1);
        assert_eq!(one.owner_of(nro.bytes()), EpochResponsibleForMail::This);
        one.end(end(5, false));
        assert_eq!(one.owner(after(6)), EpochResponsibleForMail::Next);
        one.cancel_end();
        assert_eq!(one.owner(after(6)), EpochResponsibleForMail::This);
        // An agreed end can be neither moved nor cancelled.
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
        let world = TestSigners::new();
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
        assert!(!tenure.votes_for(b""), "an erased NRO gets no vote");
    }

    #[test]
    fn only_a_quorum_leaves_an_exchange() {
        let ([(voted, id), (other, unclaimed)], tenure) = (exchanges(), EpochTimeRange::default());
        tenure.begin(after(10), 3);
        let votes = || [&voted, &other].map(|nro| tenure.votes_for(nro));
        let old_claims = || (tenure.claimed_before().since, tenure.claimed_before().has(&id).unwrap());
        // Members 0, 1 and 2 have certified the first exchange, but the Byzantine member 1 claims only the other.
        tenure.hear(1, claims(Timestamp::EPOCH, &[unclaimed]));
        tenure.hear(3, claims(Timestamp::EPOCH, &[]));
        tenure.hear(3, claims(Timestamp::EPOCH, &[]));
        assert_eq!((votes(), tenure.has_taken_over()), ([false, false], false));
        assert_eq!(old_claims(), (after(10), false));
        tenure.hear(0, claims(Timestamp::EPOCH, &[id]));
        assert_eq!((votes(), tenure.has_taken_over()), ([false, false], true));
        // The three honest members are a quorum that passes on the exchange which only member 1 claims.
        tenure.hear(2, claims(Timestamp::EPOCH, &[id]));
        assert_eq!(votes(), [false, true]);
        assert_eq!(old_claims(), (Timestamp::EPOCH, true));
        assert!(!tenure.claimed_before().has(&unclaimed).unwrap());
    }
}
