//! Which exchanges an epoch decides: those created in it and those passed on by the previous epoch, until it closes.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use parking_lot::{Mutex, RwLock};

use crate::epoch::next_view::{ClusterSignedConfig, SignedNextConfig};

/// The range of creation times that an epoch is responsible for, as far as it is known, and the state of its hand-over.
/// The range is initially unbounded.
#[derive(Debug, Default)]
pub struct Tenure {
    boundary: OnceLock<Timestamp>,
    end_time: RwLock<Option<EpochEndTime>>,
    /// The earliest end that this server has signed, where a quorum may have agreed on that as well as on another.
    promised_end: OnceLock<Timestamp>,
    stage: RwLock<HandoverStage>,
    has_closings: AtomicBool,
    may_have_lost_state: AtomicBool,
    is_freeze_synced: AtomicBool,
    /// Held from reading the stored next view until the choice is stored.
    pub(super) next_view_lock: Mutex<()>,
}

/// Looks up an exchange that was created before this epoch, at the given time.
pub trait InheritedStatusLookup: FnOnce(&ExchangeId, Timestamp) -> InheritedMailStatus {}
impl<T: FnOnce(&ExchangeId, Timestamp) -> InheritedMailStatus> InheritedStatusLookup for T {}

/// Which epoch is responsible for an exchange that was created in an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InheritedMailStatus {
    Unknown,
    /// An earlier epoch has decided it, or may have done so without any surviving record.
    Earlier,
    Inherited,
}

/// When an epoch ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndTime {
    /// The latest creation time of a mail that belongs to the epoch.
    pub last_creation_time: Timestamp,
    /// Whether a quorum has agreed on this time, rather than only this server.
    pub is_agreed: bool,
}

/// Which epoch decides an exchange, relative to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EpochResponsibleForMail {
    Earlier,
    This,
    Next,
}

/// How far this server has got in handing its undecided exchanges over to the next epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HandoverStage {
    #[default]
    Deciding,
    /// It submits no new commands.
    Stopped,
    /// It never votes or gives signature shares again.
    Frozen,
}

impl Tenure {
    /// Sets the time after which the epoch begins. Only the first call counts.
    pub fn set_boundary(&self, boundary: Timestamp) {
        let _ = self.boundary.set(boundary);
    }

    /// Mails that were created up to this time may have been decided by an earlier epoch. `None` in the first epoch.
    pub fn boundary(&self) -> Option<Timestamp> {
        self.boundary.get().copied()
    }

    /// Sets the epoch's end. An end that a quorum has agreed on is final; one of only this server can be replaced.
    pub fn set_end(&self, end: EpochEndTime) {
        let mut end_time = self.end_time.write();
        if !end_time.is_some_and(|current| current.is_agreed) {
            *end_time = Some(end);
        }
    }

    /// This server votes for nothing that is created after this time, whatever a quorum has agreed.
    pub fn set_promised_end(&self, end: Timestamp) {
        let _ = self.promised_end.set(end);
    }

    /// Clears the end, unless a quorum has agreed on it.
    pub fn cancel_end(&self) {
        let mut end_time = self.end_time.write();
        *end_time = end_time.filter(|current| current.is_agreed);
    }

    /// The epoch's end, once this server or a quorum has signed the next view.
    pub fn end_time(&self) -> Option<EpochEndTime> {
        *self.end_time.read()
    }

    /// Records that this server may have signed more in this epoch than its files show.
    pub fn mark_state_lost(&self) {
        self.may_have_lost_state.store(true, Ordering::SeqCst);
    }

    /// Whether this server may have signed more in this epoch than its files show.
    pub fn may_have_lost_state(&self) -> bool {
        self.may_have_lost_state.load(Ordering::SeqCst)
    }

    /// Whether the epoch has a known predecessor or successor.
    pub fn is_bounded(&self) -> bool {
        self.boundary().is_some() || self.end_time().is_some()
    }

    /// The epoch whose time range contains this creation time. This epoch's range ends at the next one's start, or at
    /// an earlier start that this server has signed.
    pub fn epoch_at(&self, created: Timestamp) -> EpochResponsibleForMail {
        if self.boundary().is_some_and(|boundary| created <= boundary) {
            EpochResponsibleForMail::Earlier
        } else if self.end_time().is_some_and(|end_time| created > end_time.last_creation_time)
            || self.promised_end.get().is_some_and(|end| created > *end)
        {
            EpochResponsibleForMail::Next
        } else {
            EpochResponsibleForMail::This
        }
    }

    /// The epoch that decides this exchange, given its creation time and the hand-overs into and out of this epoch.
    fn deciding_epoch(
        &self,
        exchange: &ExchangeId,
        created: Timestamp,
        inherited_status: impl InheritedStatusLookup,
    ) -> EpochResponsibleForMail {
        match (self.epoch_at(created), self.stage()) {
            (EpochResponsibleForMail::Next, _) => EpochResponsibleForMail::Next,
            (EpochResponsibleForMail::Earlier, _)
                if inherited_status(exchange, created) != InheritedMailStatus::Inherited =>
            {
                EpochResponsibleForMail::Earlier
            }
            (_, HandoverStage::Frozen) => EpochResponsibleForMail::Next,
            _ => EpochResponsibleForMail::This,
        }
    }

    /// The epoch that decides the exchange of this NRO. A malformed NRO is assigned to this epoch, which rejects it.
    pub fn owner_of(
        &self,
        nro: &[u8],
        inherited_status: impl InheritedStatusLookup,
    ) -> EpochResponsibleForMail {
        if !self.is_bounded() {
            return EpochResponsibleForMail::This;
        }
        exchange_and_creation_time(nro).map_or(EpochResponsibleForMail::This, |(exchange, created)| {
            self.deciding_epoch(&exchange, created, inherited_status)
        })
    }

    /// Whether this server may vote for the exchange of this NRO.
    pub fn votes_for(&self, nro: &[u8], inherited_status: impl InheritedStatusLookup) -> bool {
        let is_decided_here = |(exchange, created)| {
            self.deciding_epoch(&exchange, created, inherited_status) == EpochResponsibleForMail::This
        };
        !self.is_bounded() || exchange_and_creation_time(nro).is_some_and(is_decided_here)
    }

    /// Whether this server refuses to submit requests, because its epoch is over.
    pub fn has_stopped(&self) -> bool {
        self.stage() != HandoverStage::Deciding
    }

    /// Sets the epoch's end to the next view's start: the one that this server has signed (`own_choice`), or the one
    /// that a quorum has (`agreed_config`).
    pub fn set_end_from_next_view(
        &self,
        own_choice: Option<&SignedNextConfig>,
        agreed_config: Option<&ClusterSignedConfig>,
    ) {
        if let Some(own_choice) = own_choice {
            self.set_end(EpochEndTime { last_creation_time: own_choice.starts_at, is_agreed: false });
        }
        if let Some(agreed_config) = agreed_config {
            // A quorum may have signed several starts for this view, and other members may use the earliest. So this
            // server still votes on no mail created after the start that it has signed itself.
            if let Some(own_choice) = own_choice.filter(|own_choice| {
                agreed_config.has_closings()
                    && own_choice.view.digest() == agreed_config.trust.view().digest()
            }) {
                self.set_promised_end(own_choice.starts_at);
            }
            self.set_end(EpochEndTime { last_creation_time: agreed_config.starts_at, is_agreed: true });
        }
    }

    /// Records that the previous epoch hands over by closings.
    pub fn expect_closings(&self) {
        self.has_closings.store(true, Ordering::SeqCst);
    }

    pub fn has_closings(&self) -> bool {
        self.has_closings.load(Ordering::SeqCst)
    }

    /// The exchange of this NRO and its creation time, if closings determine which epoch decides it.
    pub fn awaiting_closings(&self, nro: &[u8]) -> Option<(ExchangeId, Timestamp)> {
        let terms = self.has_closings().then(|| exchange_and_creation_time(nro))?;
        terms.filter(|(_, created)| self.epoch_at(*created) == EpochResponsibleForMail::Earlier)
    }

    pub fn stage(&self) -> HandoverStage {
        *self.stage.read()
    }

    /// Moves to `stage`, unless this server has frozen.
    pub fn advance_to(&self, stage: HandoverStage) {
        let mut current_stage = self.stage.write();
        if *current_stage != HandoverStage::Frozen {
            *current_stage = stage;
        }
    }

    pub fn is_frozen(&self) -> bool {
        matches!(*self.stage.read(), HandoverStage::Frozen)
    }

    /// Records that the freeze is on disk. No closing is given before that, because a crash would lift the freeze.
    pub fn mark_freeze_synced(&self) {
        self.is_freeze_synced.store(self.is_frozen(), Ordering::SeqCst);
    }

    pub(crate) fn is_freeze_synced(&self) -> bool {
        self.is_freeze_synced.load(Ordering::SeqCst)
    }
}

fn exchange_and_creation_time(nro: &[u8]) -> Option<(ExchangeId, Timestamp)> {
    let nro = Signed::<Nro>::parse(nro).ok()?;
    Some((nro.payload().terms.exchange(), nro.payload().terms.created))
}

/// The creation time in the terms of this NRO; `None` if it does not parse.
pub fn creation_time(nro: &[u8]) -> Option<Timestamp> {
    Signed::<Nro>::parse(nro).ok().map(|nro| nro.payload().terms.created)
}
