//! Connects the witness's [`Tenure`] to the previous epoch, and lets tasks wait for its changes.

use std::ops::Deref;
use std::sync::{Arc, OnceLock, Weak};

use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_witness::epoch::tenure::{
    EpochResponsibleForMail, HandoverStage, InheritedMailStatus, Tenure, creation_time,
};
use futures::future::BoxFuture;
use tokio::sync::watch;

use super::InheritedRevocations;

/// An epoch's [`Tenure`], with what it knows of the previous epoch.
#[derive(Debug, Default)]
pub(crate) struct EpochTimeRange {
    tenure: Tenure,
    stage_changed: watch::Sender<()>,
    revocations: InheritedRevocations,
    /// Set unless this is the first epoch, or follows a disaster recovery.
    closings: OnceLock<Weak<dyn PreviousEpochState>>,
}

impl Deref for EpochTimeRange {
    type Target = Tenure;

    fn deref(&self) -> &Self::Target {
        &self.tenure
    }
}

/// What the previous epoch's members [report](crate::reconfiguration::state_transfer) about its exchanges.
pub(crate) trait PreviousEpochState: Send + Sync {
    /// Whether this epoch has inherited the exchange, as far as is known.
    fn inherited_status(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus;
    /// Whether the state transfer is complete, so that the previous epoch need not be queried any more.
    fn are_complete(&self) -> bool;
    /// Queries the previous epoch's members once about this exchange. Its status may remain unknown.
    fn consult(self: Arc<Self>, exchange: ExchangeId) -> BoxFuture<'static, ()>;
}

impl EpochTimeRange {
    pub(crate) const fn revocations(&self) -> &InheritedRevocations {
        &self.revocations
    }

    /// Which epoch decides the mail of this NRO.
    pub(crate) fn owner_of(&self, nro: &[u8]) -> EpochResponsibleForMail {
        self.tenure.owner_of(nro, |exchange, created| self.inherited_status(exchange, created))
    }

    /// Whether the NRO is older than this epoch, so that finding its owner may read the disk.
    pub(crate) fn may_be_in_history(&self, nro: &[u8]) -> bool {
        self.is_bounded()
            && creation_time(nro).is_some_and(|time| self.epoch_at(time) == EpochResponsibleForMail::Earlier)
    }

    /// Whether this epoch's tenure lets this server vote on the mail of this NRO.
    pub(crate) fn votes_for(&self, nro: &[u8]) -> bool {
        self.tenure.votes_for(nro, |exchange, created| self.inherited_status(exchange, created))
    }

    /// Whether this server has completed the state transfer.
    pub(crate) fn has_taken_over(&self) -> bool {
        self.closings().is_some_and(|closings| closings.are_complete())
    }

    /// Switches to inheriting by state transfer. Once `closings` is dropped, no older exchange gets a vote.
    pub(crate) fn inherit_by(&self, closings: Weak<dyn PreviousEpochState>) {
        let _ = self.closings.set(closings);
        self.expect_closings();
    }

    fn closings(&self) -> Option<Arc<dyn PreviousEpochState>> {
        self.closings.get()?.upgrade()
    }

    pub(crate) fn inherited_status(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus {
        self.closings()
            .map_or(InheritedMailStatus::Unknown, |closings| closings.inherited_status(exchange, created))
    }

    /// Whether this epoch has inherited the exchange of this NRO. `None` unless it was created before a handover by
    /// state transfer.
    pub(crate) fn inherited_status_of(&self, nro: &[u8]) -> Option<InheritedMailStatus> {
        self.awaiting_closings(nro).map(|(exchange, created)| self.inherited_status(&exchange, created))
    }

    /// Whether an exchange may be [unknown](InheritedMailStatus::Unknown).
    pub(crate) fn lacks_closings(&self) -> bool {
        self.has_closings() && !self.has_taken_over()
    }

    /// Queries the previous epoch about the exchange of this NRO, if its status is unknown.
    pub(crate) async fn consult(&self, nro: &[u8]) {
        if self.inherited_status_of(nro) == Some(InheritedMailStatus::Unknown)
            && let Some((closings, (exchange, _))) = self.closings().zip(self.awaiting_closings(nro))
        {
            closings.consult(exchange).await;
        }
    }

    /// Moves to `stage`, unless this server has frozen.
    pub(crate) fn advance_to(&self, stage: HandoverStage) {
        self.tenure.advance_to(stage);
        self.stage_changed.send_replace(());
    }

    /// Waits until this server has stopped or frozen.
    pub(crate) async fn stopped(&self) {
        let _ = self.stage_changed.subscribe().wait_for(|()| self.has_stopped()).await;
    }

    /// Waits until this server has frozen.
    pub(crate) async fn frozen(&self) {
        let _ = self.stage_changed.subscribe().wait_for(|()| self.is_frozen()).await;
    }
}

#[cfg(test)]
mod tests {
    use fairpost_witness::epoch::tenure::EpochEndTime;

    use super::*;
    use crate::testing::{CREATED, TestSigners, after};

    #[test]
    fn each_exchange_has_one_epoch() {
        let (one, two, three) =
            (EpochTimeRange::default(), EpochTimeRange::default(), EpochTimeRange::default());
        let end = |seconds, is_agreed| EpochEndTime { last_creation_time: after(seconds), is_agreed };
        let nro = TestSigners::new().nro(1);
        assert_eq!(one.owner_of(nro.bytes()), EpochResponsibleForMail::This);
        one.set_end(end(5, false));
        assert_eq!(one.epoch_at(after(6)), EpochResponsibleForMail::Next);
        one.cancel_end();
        assert_eq!(one.epoch_at(after(6)), EpochResponsibleForMail::This);
        // An agreed end can be neither moved nor cancelled.
        one.set_end(end(10, true));
        one.set_end(end(99, false));
        one.cancel_end();
        two.set_boundary(after(10));
        two.set_end(end(20, true));
        three.set_boundary(after(20));
        for second in 0..30 {
            let owners = [&one, &two, &three].map(|tenure| tenure.epoch_at(after(second)));
            assert_eq!(
                owners.iter().filter(|owner| **owner == EpochResponsibleForMail::This).count(),
                1,
                "{second}"
            );
        }
        assert_eq!(one.epoch_at(after(11)), EpochResponsibleForMail::Next);
        assert_eq!(two.owner_of(nro.bytes()), EpochResponsibleForMail::Earlier, "created at {CREATED}");
        assert_eq!(two.owner_of(b"no NRO"), EpochResponsibleForMail::This);
    }

    #[test]
    fn a_promised_end_outlasts_a_later_agreement() {
        let tenure = EpochTimeRange::default();
        tenure.set_promised_end(after(5));
        tenure.set_end(EpochEndTime { last_creation_time: after(10), is_agreed: true });
        assert_eq!(
            [5, 6].map(|second| tenure.epoch_at(after(second))),
            [EpochResponsibleForMail::This, EpochResponsibleForMail::Next]
        );
    }

    #[test]
    fn a_frozen_server_never_votes_again() {
        let (nro, tenure) = (TestSigners::new().nro(1), EpochTimeRange::default());
        tenure.set_end(EpochEndTime { last_creation_time: after(10), is_agreed: true });
        let state = || (tenure.votes_for(nro.bytes()), tenure.has_stopped());
        assert_eq!(state(), (true, false));
        tenure.advance_to(HandoverStage::Stopped);
        assert_eq!(state(), (true, true));
        assert!(!tenure.votes_for(b""), "an erased NRO gets no vote");
        tenure.advance_to(HandoverStage::Frozen);
        tenure.advance_to(HandoverStage::Stopped);
        assert_eq!(state(), (false, true));
    }
}
