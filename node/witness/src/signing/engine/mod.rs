//! One member's voting protocol, without I/O: votes, quorum certificates, acknowledgements, statements and signature
//! shares.
//!
//! # Specification
//!
//! Each event is a method call. Its effects go into two lists, returned by [`SigningEngine::take_write`] and
//! [`SigningEngine::take_messages`]:
//!
//! 1. a [`DurableWrite`] must be synced before it is passed to [`SigningEngine::on_synced`], and only that call
//!    produces the signatures that depend on it;
//! 2. an [`OutgoingMessage`] can be sent immediately.
//!
//! So no signature can be sent before the decision to sign is durable. The engine hands out one write at a time, and
//! chooses no ballot or statement while a write on which that depends is outstanding.
//!
//! # Relies on
//!
//! [`Storage`] for the stores, ledger and log, and [`SigningEngine::set_time`] for the time. The engine uses no lock,
//! clock, disk or network, which a check in `tools` enforces.
//!
//! # Guarantees
//!
//! Those of [`super`], which the simulation checks on this code.

mod disk_rollback_check;
mod log_fork_detection;
mod new_voting_round;
mod rebuild_signed_messages;
mod receipts;
mod side_effects;
mod signature_shares;
mod storage;
mod votes;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Instant;

use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp};

use super::metrics;
use super::persistent_state::SigningState;
use super::safety_rules::RefusalToSign;
use super::vote_tally::{ReceivedVote, Tally};
use crate::direct::Timers;
pub use log_fork_detection::{ForkRecoveryPlan, TRUNCATION_DELAY};
pub use new_voting_round::MIN_ROUND_TIMEOUT;
pub use rebuild_signed_messages::{MemberIdentity, SignedMessageRebuilder};
pub use side_effects::{DurableWrite, OutgoingMessage, PendingWrite, RateLimitedWarning, SigningRequestKind};
pub use storage::{SigningDisabledError, Storage};
pub use votes::{AddVoteResult, MAX_BATCH_ENTRIES};

/// Sorts contested exchanges by log position: the entry's sequence, then the number of contested exchanges before it in
/// that entry. The newest is the greatest.
pub type ContestedSortKey = (u64, usize, ExchangeId);

/// The current time on both clocks.
#[derive(Clone, Copy, Debug)]
pub struct ClockReading {
    /// The monotonic clock.
    pub instant: Instant,
    /// The wall clock, which is comparable between members.
    pub clock: Timestamp,
}

/// One member's state machine for the voting protocol.
pub struct SigningEngine<F> {
    pub(crate) stored_state: SignedMessageRebuilder<F>,
    pub(crate) now: ClockReading,
    /// Once signing is disabled for a reason other than a locked share, it is never enabled again.
    state: SigningState,
    /// For each member that has answered the rollback check, the highest number that it has seen this member sign.
    reported_counters: BTreeMap<u16, u64>,
    /// The ledger edition that the tallies belong to.
    ledger_edition: u64,
    /// The tallies in memory, by sequence.
    tallies: HashMap<u64, Tally>,
    /// When each tally was loaded. That of a reloaded entry is backdated; see `load_tally`.
    loaded_at: HashMap<u64, Instant>,
    /// Maximum number of tallies that lack a certificate. Beyond that, the oldest without waiters are evicted.
    max_incomplete_tallies: usize,
    /// The last entry that has been in memory. Loading an entry up to this one does not make it new.
    last_processed: u64,
    /// Votes on entries that this member has not applied yet, by sequence, each with its sender.
    early_votes: BTreeMap<u64, Vec<(u16, ReceivedVote)>>,
    last_applied_at_start: u64,
    last_voted_at_start: u64,
    /// Exchanges without a token for which this member has promised a round that is not in the log, and since when.
    open_promises: BTreeMap<ContestedSortKey, Instant>,
    /// Each exchange's latest recently opened round after the first, and when it became known here. Outlives the
    /// eviction of its tally.
    later_rounds: HashMap<ExchangeId, (VotingRound, Instant)>,
    /// How the other members' votes compare with this ledger.
    fork_detector: log_fork_detection::ForkDetector,
    /// The last entry whose log root a quorum has signed, whether or not that is on disk yet.
    latest_checkpoint: u64,
    /// The next entry after the last checkpoint whose votes are to be requested.
    next_fork_probe: u64,
    writes: VecDeque<DurableWrite>,
    /// Whether a write was taken, and is not synced yet.
    pub(crate) is_writing: bool,
    pub(crate) has_unsynced_ballots: bool,
    messages: Vec<OutgoingMessage>,
    pub(crate) direct_timers: Timers,
}

impl<F: Storage> SigningEngine<F> {
    /// Creates the engine of a member that starts in `state`.
    pub fn new(
        stored_state: SignedMessageRebuilder<F>,
        state: SigningState,
        max_incomplete_tallies: usize,
        now: ClockReading,
    ) -> Self {
        let last_applied_at_start = stored_state.storage().last_applied();
        let latest_checkpoint = stored_state.storage().checkpoint();
        let ledger_edition = stored_state.storage().edition();
        let quorum = stored_state.member.view.quorum();
        let mut engine = Self {
            stored_state,
            now,
            state: disk_rollback_check::initial_state(state, quorum),
            reported_counters: BTreeMap::new(),
            ledger_edition,
            tallies: HashMap::new(),
            loaded_at: HashMap::new(),
            max_incomplete_tallies,
            last_processed: 0,
            early_votes: BTreeMap::new(),
            last_applied_at_start,
            last_voted_at_start: 0,
            open_promises: BTreeMap::new(),
            later_rounds: HashMap::new(),
            fork_detector: log_fork_detection::ForkDetector::default(),
            latest_checkpoint,
            next_fork_probe: 0,
            writes: VecDeque::new(),
            is_writing: false,
            has_unsynced_ballots: false,
            messages: Vec::new(),
            direct_timers: Timers::default(),
        };
        // A member that has lost its signing record may have lost election votes and entries too, so tell the Raft log.
        if matches!(engine.state, SigningState::StoreLost { .. } | SigningState::RolledBack { .. }) {
            engine.messages.push(OutgoingMessage::StateLost);
        }
        engine
    }

    /// Sets the time of the next event. Also discards the tallies if the ledger was replaced, because an entry may now
    /// have different leaves.
    pub fn set_time(&mut self, now: ClockReading) {
        self.now = now;
        self.discard_stale_tallies();
    }

    fn discard_stale_tallies(&mut self) {
        let edition = self.stored_state.storage().edition();
        if std::mem::replace(&mut self.ledger_edition, edition) != edition {
            self.tallies.clear();
            self.loaded_at.clear();
            // Each waiting task reloads the tally that it needs.
            self.messages.push(OutgoingMessage::WakeAll);
        }
    }

    /// Takes the next write to sync, once the previous one is synced.
    pub fn take_write(&mut self) -> Option<PendingWrite> {
        if self.is_writing {
            return None;
        }
        self.is_writing = self.has_writes();
        self.writes.pop_front().map(PendingWrite)
    }

    pub fn has_writes(&self) -> bool {
        !self.writes.is_empty()
    }

    /// Takes the messages that are ready to be sent.
    pub fn take_messages(&mut self) -> Vec<OutgoingMessage> {
        std::mem::take(&mut self.messages)
    }

    /// Reports that `write` is synced, and queues the writes and messages that depend on it.
    pub fn on_synced(&mut self, write: PendingWrite) -> Result<(), F::Error> {
        self.is_writing = false;
        match write.0 {
            DurableWrite::Ballots { edition, blocks, .. } => {
                self.has_unsynced_ballots = false;
                self.on_ballots_synced(edition, blocks)
            }
            DurableWrite::Certificates { tallies, .. } => self.on_certificates_synced(tallies),
            DurableWrite::Acknowledged { newly_acknowledged, leaves } => {
                metrics::count_acknowledgements(newly_acknowledged.len());
                self.send_acknowledgements(leaves)
            }
            DurableWrite::AcknowledgementQuorums(quorums) => {
                self.on_quorums_synced(quorums);
                Ok(())
            }
            DurableWrite::Statement { exchange, .. } => self.on_statement_synced(&exchange),
            DurableWrite::RolledBack { .. } => Ok(()),
        }
    }

    fn report_refusal(
        &mut self,
        request_kind: SigningRequestKind,
        exchange: &ExchangeId,
        round: VotingRound,
        refusal: &RefusalToSign,
    ) {
        let (exchange, refusal) = (*exchange, refusal.clone());
        self.messages.push(OutgoingMessage::Refused { request_kind, exchange, round, refusal });
    }

    fn elapsed(&self, since: Instant) -> std::time::Duration {
        self.now.instant.saturating_duration_since(since)
    }
}

pub(crate) fn write_in_progress() -> SigningDisabledError {
    SigningDisabledError("an earlier database write is still in progress".into())
}
