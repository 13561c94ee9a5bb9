//! The sequencer: on the leader, batches queued commands into signed entries.
//!
//! # Specification
//!
//! Commands queue while an entry is in flight, and then go out together in the next: one sync, one round trip and one
//! vote per server for the whole batch. If they do not all fit, the submitting members are served fairly
//! (`fair_queue`). Each entry gets the next sequence number, the digest of the previous header and the local time
//! (never earlier than the previous entry's), and is signed with this server's identity key.
//!
//! A batch thus grows with the round-trip time, up to `limits.batch`. It also grows when the servers are short of CPU,
//! which shows as a commit that takes longer than the fastest one. The next entry then waits for the quorum
//! certificate, at most for that excess, and then half as long again (at most 100 ms). This spreads the fixed cost of
//! an entry over more commands. Nothing waits after an entry with a single command, or after a large or full one.
//!
//! # Guarantees
//!
//! Only one entry is in flight at a time, so it follows the header that it names. If another leader's entry gets in
//! between, the ledger ignores it on every server, and its commands are resubmitted.
//!
//! The sequencer never signs two entries for one term and sequence number, which would be equivocation
//! (`LastSignedPosition`; test `no_term_and_sequence_is_signed_twice`). If an entry's fate is unknown, its number stays
//! reserved for the rest of the term. After a start, nothing is signed until the existing log is applied or truncated.
//! For the same reason it signs no entry that the ledger would reject for being empty or too large.

mod fair_queue;

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::{CommandResult, ForwardResponse};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Digest;
use fairpost_proto::log_entry::{self, Command, EntryHeader};
use fairpost_witness::keys::IdentityKey;
use prost::Message as _;
use tokio::sync::{Mutex, MutexGuard, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{Span, debug_span};

use super::{RaftHandle as Raft, metrics};
use crate::host::clock;
use crate::host::trace_spans::TARGET;
use crate::store::Ledger;
pub(crate) use fair_queue::QueuePermit;
use fair_queue::{FairQueue, MemberQuotas, QueuedCommandBatch};

/// The longest pause after an entry, during which commands accumulate for the next one.
const MAX_BATCH_DELAY: Duration = Duration::from_millis(100);
/// With this many commands, an entry's fixed cost is too small a part to be worth a delay.
const LARGE_ENTRY_COMMANDS: usize = 128;
/// An upper bound on the size of an entry's signed header.
const MAX_HEADER_BYTES: usize = 4096;

/// Why commands were not ordered here.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("this server is not the leader; {}", leader.map_or("no \
        leader is known".to_owned(), |leader| format!("member {leader} is the leader")))]
    NotLeader { leader: Option<u16> },
    #[error("the commands total {found} bytes; the limit for one entry is {expected}")]
    TooLarge { expected: usize, found: usize },
    #[error("too many commands from this member are queued at the leader")]
    Full,
    /// It is not known whether the entry was ordered: the ledger will tell.
    #[error("the entry may not have been committed: {0}")]
    Unknown(String),
    #[error(
        "a reconfiguration has moved this mail to the cluster's new members, so the old ones cannot decide its \
         outcome"
    )]
    NextEpoch,
    #[error("the server is shutting down")]
    Stopped,
}

pub(crate) struct Options {
    pub view: Arc<View>,
    pub identity: Arc<IdentityKey>,
    pub ledger: Ledger,
    pub raft: Raft,
    /// The maximum number of commands in an entry, unless they come from a single call.
    pub batch: usize,
    /// The sequence of the last entry all of whose leaves have a quorum certificate.
    pub certified: watch::Receiver<u64>,
}

#[derive(Clone)]
pub(crate) struct SequencerHandle {
    raft: Raft,
    quotas: MemberQuotas,
    /// Bounded by the members' quotas.
    queue: mpsc::UnboundedSender<QueuedCommandBatch>,
    proposal_lock: Arc<Mutex<()>>,
}

pub(crate) struct SequencerTask {
    options: Options,
    queue: mpsc::UnboundedReceiver<QueuedCommandBatch>,
    fair_queue: FairQueue,
    last_signed: LastSignedPosition,
    /// Held while an entry is in flight.
    proposal_lock: Arc<Mutex<()>>,
}

/// The term and sequence of the last signed entry.
#[derive(Debug, Default)]
struct LastSignedPosition(Option<(u64, u64)>);

impl LastSignedPosition {
    /// Reserves this term and sequence. Returns false if they, or later ones, were already used.
    fn reserve(&mut self, term: u64, sequence: u64) -> bool {
        let is_unused = self.0.is_none_or(|last| last < (term, sequence));
        if is_unused {
            self.0 = Some((term, sequence));
        }
        is_unused
    }
}

/// Distinguishes CPU load from the latency of network and disks, for which a delay would gain nothing.
struct Pacing {
    min_commit_time: Duration,
}

impl Pacing {
    /// How much longer a commit took than the fastest one, if the next entry is to be delayed.
    fn excess_latency(&mut self, commit_time: Duration, commands: usize, is_full: bool) -> Option<Duration> {
        self.min_commit_time = self.min_commit_time.min(commit_time);
        ((2..LARGE_ENTRY_COMMANDS).contains(&commands) && !is_full)
            .then(|| commit_time - self.min_commit_time)
    }
}

/// How long to wait for an entry in flight to be applied before the commands are resubmitted.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

impl SequencerTask {
    pub(crate) fn new(options: Options) -> (Self, SequencerHandle) {
        let (sender, queue) = mpsc::unbounded_channel();
        let quotas = MemberQuotas::new(options.view.members().len());
        let proposal_lock = Arc::default();
        let handle = SequencerHandle {
            raft: options.raft.clone(),
            quotas,
            queue: sender,
            proposal_lock: Arc::clone(&proposal_lock),
        };
        (
            Self {
                options,
                queue,
                fair_queue: FairQueue::default(),
                last_signed: LastSignedPosition::default(),
                proposal_lock,
            },
            handle,
        )
    }

    pub(crate) async fn run(mut self) {
        let mut pacing = Pacing { min_commit_time: Duration::MAX };
        while self.receive_calls().await {
            let guard = Arc::clone(&self.proposal_lock).lock_owned().await;
            let calls = self.fair_queue.dequeue_batch(self.options.batch);
            let calls = self.reject_moved_mails(calls);
            if calls.is_empty() {
                continue;
            }
            let command_count: usize = calls.iter().map(|call| call.commands.len()).sum();
            let started_at = Instant::now();
            let previous_sequence = self.options.ledger.last();
            self.order(calls).await;
            drop(guard);
            let sequence = self.options.ledger.last();
            let committed_at = Instant::now();
            let is_full = !self.fair_queue.is_empty();
            if sequence > previous_sequence
                && let Some(excess_latency) =
                    pacing.excess_latency(committed_at - started_at, command_count, is_full)
            {
                self.delay_next_entry(sequence, committed_at, excess_latency).await;
            }
        }
    }

    /// Moves new calls to the fair queue, waiting for one if it is empty. Returns false once no call can come any more.
    async fn receive_calls(&mut self) -> bool {
        if self.fair_queue.is_empty() {
            let Some(first) = self.queue.recv().await else { return false };
            self.fair_queue.add(first);
        }
        while let Ok(call) = self.queue.try_recv() {
            self.fair_queue.add(call);
        }
        true
    }

    /// Lets commands accumulate after the slow commit of the entry with this sequence.
    async fn delay_next_entry(&mut self, sequence: u64, committed_at: Instant, excess_latency: Duration) {
        let certification = self.options.certified.wait_for(|certified_to| *certified_to >= sequence);
        // A timeout is harmless: waiting for the quorum certificate only serves to make the next batch larger.
        let _ = timeout(excess_latency, certification).await;
        sleep(((excess_latency + committed_at.elapsed()) / 2).min(MAX_BATCH_DELAY)).await;
    }

    /// Rejects the calls for mails that have moved to the next epoch, for which nobody would vote, and returns the
    /// rest.
    fn reject_moved_mails(&self, mut calls: Vec<QueuedCommandBatch>) -> Vec<QueuedCommandBatch> {
        let tenure = self.options.ledger.tenure();
        let has_moved = |command: &Command| matches!(command, Command::Party(_)) && tenure.has_stopped();
        for rejected_call in calls.extract_if(.., |call| call.commands.iter().any(has_moved)) {
            let _ = rejected_call.reply.send(Err(Error::NextEpoch));
        }
        calls
    }

    async fn order(&mut self, calls: Vec<QueuedCommandBatch>) {
        metrics::record_batch_size(calls.len());
        let batch: Vec<Command> = calls.iter().flat_map(|call| call.commands.iter().cloned()).collect();
        // Give each traced call a child span that lasts until the shared entry is applied.
        let traced_calls = calls.iter().filter(|call| !call.span.is_none());
        let spans: Vec<Span> = traced_calls
            .map(|call| debug_span!(target: TARGET, parent: &call.span, "entry", commands = batch.len()))
            .collect();
        let outcome = self.propose(&batch).await;
        drop(spans);
        let mut results = match outcome {
            Ok(results) if results.len() == batch.len() => Ok(results.into_iter()),
            Ok(results) => Err(Error::Unknown(format!(
                "the state machine returned {} results for {} commands",
                results.len(),
                batch.len()
            ))),
            Err(error) => Err(error),
        };
        for call in calls {
            let response = match &mut results {
                Ok(results) => Ok(results.take(call.commands.len()).collect()),
                Err(error) => Err(error.clone()),
            };
            // The caller may have given up.
            let _ = call.reply.send(response);
        }
    }

    async fn propose(&mut self, commands: &[Command]) -> Result<Vec<CommandResult>, Error> {
        if self.last_signed.0.is_none() && !self.options.raft.has_applied_all(APPLY_TIMEOUT).await {
            return Err(in_flight_error());
        }
        if let Some(reason) = self.options.raft.cannot_lead_reason() {
            // Another node will take over, and the callers resubmit their commands until it has.
            tracing::debug!(unfit = %reason, "the leader cannot propose an entry");
            return Err(Error::NotLeader { leader: None });
        }
        if !self.options.raft.is_leader() {
            return Err(Error::NotLeader { leader: None });
        }
        let entry = self.sign_next_entry(commands)?;
        let outcome = self.options.raft.propose(entry.into()).await.map_err(Error::from)?;
        let response = ForwardResponse::decode(outcome).map_err(|error| Error::Unknown(error.to_string()))?;
        Ok(response.results)
    }

    /// Reserves the next sequence number in this term, and returns the signed and encoded entry.
    fn sign_next_entry(&mut self, commands: &[Command]) -> Result<Vec<u8>, Error> {
        let batch = log_entry::write_batch(commands);
        let (expected, found) = (self.options.raft.proposal_bytes() - MAX_HEADER_BYTES, batch.len());
        if found > expected {
            return Err(Error::TooLarge { expected, found });
        }
        let state = self.options.ledger.state();
        let term = self.options.raft.term();
        if !self.last_signed.reserve(term, state.sequence + 1) {
            return Err(in_flight_error());
        }
        let header = EntryHeader {
            cluster: self.options.view.cluster(),
            epoch: self.options.view.epoch(),
            term,
            sequence: state.sequence + 1,
            previous: state.header_digest,
            time: clock::now().max(state.time),
            batch: Digest::of(&batch),
        };
        Ok(log_entry::write(&self.options.identity.sign(header), &batch))
    }
}

fn in_flight_error() -> Error {
    Error::Unknown("an earlier Raft log entry is still in flight".into())
}

impl From<super::Error> for Error {
    fn from(error: super::Error) -> Self {
        match error {
            super::Error::NotLeader { leader } => {
                Self::NotLeader { leader: leader.and_then(|leader| u16::try_from(leader.id).ok()) }
            }
            other => Self::Unknown(other.to_string()),
        }
    }
}

impl SequencerHandle {
    /// Orders and applies this node's own commands. Returns the result of each.
    pub(crate) async fn order(&self, commands: Vec<Command>) -> Result<Vec<CommandResult>, Error> {
        let own_id = u16::try_from(self.raft.id()).map_err(|_| Error::Full)?;
        self.order_in(self.reserve_quota(own_id, &commands)?, commands).await
    }

    /// Pauses the sequencer: while the guard is held, no entry of this node is in flight.
    pub(crate) async fn pause(&self) -> MutexGuard<'_, ()> {
        self.proposal_lock.lock().await
    }

    /// Reserves quota for commands that a member has submitted. Call this before doing any more work on them.
    pub(crate) fn reserve_quota(&self, member: u16, commands: &[Command]) -> Result<QueuePermit, Error> {
        self.quotas.reserve(member, commands)
    }

    /// Orders and applies the commands for which `permit` was reserved. Returns the result of each.
    pub(crate) async fn order_in(
        &self,
        permit: QueuePermit,
        commands: Vec<Command>,
    ) -> Result<Vec<CommandResult>, Error> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        if !self.raft.is_leader() {
            let leader = self.raft.leader().and_then(|leader| u16::try_from(leader.id).ok());
            return Err(Error::NotLeader { leader });
        }
        let (reply, receiver) = oneshot::channel();
        let call = QueuedCommandBatch { permit, commands, span: Span::current(), reply };
        self.queue.send(call).map_err(|_| Error::Stopped)?;
        receiver.await.map_err(|_| Error::Stopped)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_delayed_by_load_but_not_by_network_latency() {
        let (mut pacing, millis) = (Pacing { min_commit_time: Duration::MAX }, Duration::from_millis);
        assert_eq!(pacing.excess_latency(millis(80), 1, false), None);
        assert_eq!(pacing.excess_latency(millis(82), 50, false), Some(millis(2)));
        assert_eq!(pacing.excess_latency(millis(300), 50, false), Some(millis(220)));
        assert_eq!(pacing.excess_latency(millis(300), 50, true), None);
        assert_eq!(pacing.excess_latency(millis(300), 500, false), None);
    }

    #[test]
    fn no_term_and_sequence_is_signed_twice() {
        let mut last_signed = LastSignedPosition::default();
        assert!(last_signed.reserve(2, 7));
        assert!(!last_signed.reserve(2, 7), "the first entry at this position may still be applied");
        assert!(!last_signed.reserve(2, 6) && !last_signed.reserve(1, 9));
        assert!(last_signed.reserve(2, 8), "the next sequence is free");
        assert!(last_signed.reserve(3, 8), "a later term may reuse a sequence");
        assert!(last_signed.reserve(4, 5), "a later term may have a shorter log");
    }
}
