//! Which exchanges an epoch decides: those created in it and those passed on by the previous epoch, until it closes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use parking_lot::{Mutex, RwLock};

use crate::compat::Claims;
use crate::epoch::next_view::{ClusterSignedConfig, SignedNextConfig};

/// The range of creation times that an epoch is responsible for, as far as it is known, and the state of its hand-over.
/// The range is initially unbounded. `C` matters only [below level 4](crate::compat).
#[derive(Debug)]
pub struct Tenure<C> {
    pub(crate) begins: OnceLock<Beginning>,
    ends: RwLock<Option<EpochEndTime>>,
    /// The earliest end that this server has signed, where a quorum may have agreed on that as well as on another.
    promised_end: OnceLock<Timestamp>,
    stage: RwLock<HandoverStage<Arc<C>>>,
    has_closings: AtomicBool,
    is_forgotten: AtomicBool,
    is_freeze_synced: AtomicBool,
    /// Held from the look at the stored next view until the choice is stored.
    pub(super) choosing: Mutex<()>,
}

impl<C> Default for Tenure<C> {
    fn default() -> Self {
        let (begins, ends, promised_end, stage, choosing) = Default::default();
        let (has_closings, is_forgotten, is_freeze_synced) = Default::default();
        Self { begins, ends, promised_end, stage, has_closings, is_forgotten, is_freeze_synced, choosing }
    }
}

#[derive(Debug)]
pub(crate) struct Beginning {
    pub(crate) behind: Timestamp,
    /// The previous epoch's quorum size.
    pub(crate) quorum: usize,
}

/// Looks up an exchange that was created before this epoch, at the given time.
pub trait StatusOf: FnOnce(&ExchangeId, Timestamp) -> InheritedMailStatus {}
impl<T: FnOnce(&ExchangeId, Timestamp) -> InheritedMailStatus> StatusOf for T {}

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

/// How far this server has got in handing its undecided exchanges over to the next epoch.
#[derive(Clone, Debug, Default)]
pub enum HandoverStage<C> {
    #[default]
    Deciding,
    /// It submits no new commands.
    Stopped,
    /// Below level 4: it has also stopped voting, until its claims are on disk.
    Closing,
    /// Below level 4: it votes for these exchanges, and never for another.
    Closed(C),
    /// Replaces `Closing` and `Closed` from level 4 on: it no longer votes or gives signature shares.
    Frozen,
}

impl<C> HandoverStage<C> {
    pub const fn is_final(&self) -> bool {
        matches!(self, Self::Closed(_) | Self::Frozen)
    }
}

impl<C: Claims> Tenure<C> {
    /// Sets the time after which the epoch begins, and the previous epoch's quorum size. Only the first call counts.
    pub fn begin(&self, behind: Timestamp, quorum: usize) {
        let _ = self.begins.set(Beginning { behind, quorum });
    }

    /// Mails that were created up to this time may have been decided by an earlier epoch. `None` in the first epoch.
    pub fn boundary(&self) -> Option<Timestamp> {
        self.begins.get().map(|begins| begins.behind)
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

    fn decider(
        &self,
        exchange: &ExchangeId,
        created: Timestamp,
        status: impl StatusOf,
    ) -> EpochResponsibleForMail {
        match (self.owner(created), self.stage()) {
            (EpochResponsibleForMail::Next, _) => EpochResponsibleForMail::Next,
            (EpochResponsibleForMail::Before, _)
                if status(exchange, created) != InheritedMailStatus::Inherited =>
            {
                EpochResponsibleForMail::Before
            }
            (_, HandoverStage::Frozen) => EpochResponsibleForMail::Next,
            // Claims that can't be read allow no vote.
            (_, HandoverStage::Closed(own)) if !own.has(exchange).unwrap_or(false) => {
                EpochResponsibleForMail::Next
            }
            _ => EpochResponsibleForMail::This,
        }
    }

    /// The epoch that decides the exchange of this NRO. A malformed NRO is assigned to this epoch, which rejects it.
    pub fn owner_of(&self, nro: &[u8], status: impl StatusOf) -> EpochResponsibleForMail {
        if !self.is_bounded() {
            return EpochResponsibleForMail::This;
        }
        terms(nro).map_or(EpochResponsibleForMail::This, |(exchange, created)| {
            self.decider(&exchange, created, status)
        })
    }

    /// Whether this server may vote for the exchange of this NRO.
    pub fn votes_for(&self, nro: &[u8], status: impl StatusOf) -> bool {
        let is_own =
            |(exchange, created)| self.decider(&exchange, created, status) == EpochResponsibleForMail::This;
        !self.is_bounded()
            || !matches!(self.stage(), HandoverStage::Closing) && terms(nro).is_some_and(is_own)
    }

    /// Whether this server refuses to submit requests for the exchange of this NRO, because its epoch is over.
    pub fn rejects(&self, nro: &[u8], status: impl StatusOf) -> bool {
        match self.stage() {
            HandoverStage::Deciding => false,
            HandoverStage::Stopped | HandoverStage::Closing | HandoverStage::Frozen => true,
            HandoverStage::Closed(_) => self.owner_of(nro, status) != EpochResponsibleForMail::This,
        }
    }

    /// Sets the epoch's end from the view that this server has `signed`, and from the agreed `next` view.
    pub fn end_with(&self, signed: Option<&SignedNextConfig>, next: Option<&ClusterSignedConfig>) {
        if let Some(signed) = signed {
            self.end(EpochEndTime { with: signed.from, is_agreed: false });
        }
        if let Some(next) = next {
            // Where members sign several starts for a view, others may go by the earliest.
            if let Some(signed) = signed
                .filter(|signed| next.has_closings() && signed.view.digest() == next.trust.view().digest())
            {
                self.keep_promised_end(signed.from);
            }
            self.end(EpochEndTime { with: next.from, is_agreed: true });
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
        let terms = self.has_closings().then(|| terms(nro))?;
        terms.filter(|(_, created)| self.owner(*created) == EpochResponsibleForMail::Before)
    }

    pub fn stage(&self) -> HandoverStage<Arc<C>> {
        self.stage.read().clone()
    }

    /// Moves to `stage`, unless the current stage is final.
    pub fn reach(&self, stage: HandoverStage<Arc<C>>) {
        let mut reached = self.stage.write();
        if !reached.is_final() {
            *reached = stage;
        }
    }

    pub fn is_frozen(&self) -> bool {
        matches!(*self.stage.read(), HandoverStage::Frozen)
    }

    /// Reports that the freeze is on disk. No closing is given before, because a crash would lift the freeze.
    pub fn freeze_synced(&self) {
        self.is_freeze_synced.store(self.is_frozen(), Ordering::SeqCst);
    }

    pub fn is_freeze_synced(&self) -> bool {
        self.is_freeze_synced.load(Ordering::SeqCst)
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
