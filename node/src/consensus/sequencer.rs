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
//! The sequencer never signs two entries for one term and sequence number, which would be equivocation (`Stamps`; test
//! `no_place_is_stamped_twice`). If an entry's fate is unknown, its number stays reserved for the rest of the term.
//! After a start, nothing is signed until the existing log is applied or truncated. For the same reason it signs no
//! entry that the ledger would reject for being empty or too large.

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
pub use fair_queue::QueuePermit;
use fair_queue::{FairQueue, MemberQuotas, QueuedCommandBatch};

/// The longest pause after an entry, during which commands accumulate for the next one.
const PAUSE: Duration = Duration::from_millis(100);
/// Beside this many commands, the fixed cost of an entry is not worth a pause.
const LARGE_ENTRY: usize = 128;
/// An upper bound on the size of an entry's signed header.
const HEAD_BYTES: usize = 4096;

/// Why commands were not ordered here.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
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

pub struct Options {
    pub view: Arc<View>,
    pub identity: Arc<IdentityKey>,
    pub ledger: Ledger,
    pub raft: Raft,
    pub batch: usize,
    pub certified: watch::Receiver<u64>,
}

#[derive(Clone)]
pub struct SequencerHandle {
    raft: Raft,
    rooms: MemberQuotas,
    /// Bounded by the members' quotas.
    queue: mpsc::UnboundedSender<QueuedCommandBatch>,
    ordering: Arc<Mutex<()>>,
}

pub struct SequencerTask {
    options: Options,
    queue: mpsc::UnboundedReceiver<QueuedCommandBatch>,
    waiting: FairQueue,
    stamps: Stamps,
    /// Held while an entry is in flight.
    ordering: Arc<Mutex<()>>,
}

/// The term and sequence of the last signed entry.
#[derive(Debug, Default)]
struct Stamps(Option<(u64, u64)>);

impl Stamps {
    /// Reserves this term and sequence. Returns false if they, or later ones, were already used.
    fn take(&mut self, term: u64, sequence: u64) -> bool {
        let free = self.0.is_none_or(|last| last < (term, sequence));
        if free {
            self.0 = Some((term, sequence));
        }
        free
    }
}

/// Tells load from the latency of network and disks, for which a pause would gain nothing.
struct Pacing {
    fastest: Duration,
}

impl Pacing {
    /// How much longer than necessary a commit `took`, if the next entry is to wait.
    fn excess(&mut self, took: Duration, commands: usize, is_full: bool) -> Option<Duration> {
        self.fastest = self.fastest.min(took);
        ((2..LARGE_ENTRY).contains(&commands) && !is_full).then(|| took - self.fastest)
    }
}

/// How long to wait for an entry in flight to be applied before the commands are resubmitted.
const APPLY_TIME: Duration = Duration::from_secs(1);

impl SequencerTask {
    pub fn new(options: Options) -> (Self, SequencerHandle) {
        let (sender, queue) = mpsc::unbounded_channel();
        let rooms = MemberQuotas::new(options.view.members().len());
        let ordering = Arc::default();
        let handle = SequencerHandle {
            raft: options.raft.clone(),
            rooms,
            queue: sender,
            ordering: Arc::clone(&ordering),
        };
        (Self { options, queue, waiting: FairQueue::default(), stamps: Stamps::default(), ordering }, handle)
    }

    pub async fn run(mut self) {
        let mut pacing = Pacing { fastest: Duration::MAX };
        loop {
            if self.waiting.is_empty() {
                let Some(first) = self.queue.recv().await else { return };
                self.waiting.add(first);
            }
            while let Ok(call) = self.queue.try_recv() {
                self.waiting.add(call);
            }
            let ordering = Arc::clone(&self.ordering).lock_owned().await;
            let calls = self.waiting.take(self.options.batch);
            let calls = self.of_this_epoch(calls);
            if calls.is_empty() {
                continue;
            }
            let commands: usize = calls.iter().map(|call| call.commands.len()).sum();
            let (started, before) = (Instant::now(), self.options.ledger.last());
            self.order(calls).await;
            drop(ordering);
            let (last, committed) = (self.options.ledger.last(), Instant::now());
            let is_full = !self.waiting.is_empty();
            if last > before
                && let Some(excess) = pacing.excess(committed - started, commands, is_full)
            {
                let certified = self.options.certified.wait_for(|certified| *certified >= last);
                // Whether it came or not: this only makes batches larger.
                let _ = timeout(excess, certified).await;
                sleep(((excess + committed.elapsed()) / 2).min(PAUSE)).await;
            }
        }
    }

    /// Rejects the calls for mails that have moved to the next epoch, for which nobody would vote, and returns the
    /// rest.
    fn of_this_epoch(&self, mut calls: Vec<QueuedCommandBatch>) -> Vec<QueuedCommandBatch> {
        let tenure = self.options.ledger.tenure();
        let is_late =
            |command: &Command| matches!(command, Command::Party(demand) if tenure.rejects(&demand.nro));
        for late in calls.extract_if(.., |call| call.commands.iter().any(is_late)) {
            let _ = late.answer.send(Err(Error::NextEpoch));
        }
        calls
    }

    async fn order(&mut self, calls: Vec<QueuedCommandBatch>) {
        metrics::batch(calls.len());
        let batch: Vec<Command> = calls.iter().flat_map(|call| call.commands.iter().cloned()).collect();
        // Each of those who wait is shown the entry, and it ends for all of them at once.
        let waiting = calls.iter().filter(|call| !call.span.is_none());
        let spans: Vec<Span> = waiting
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
            let answer = match &mut results {
                Ok(results) => Ok(results.take(call.commands.len()).collect()),
                Err(error) => Err(error.clone()),
            };
            // The caller may have given up.
            let _ = call.answer.send(answer);
        }
    }

    async fn propose(&mut self, commands: &[Command]) -> Result<Vec<CommandResult>, Error> {
        let under_way = || Error::Unknown("an earlier Raft log entry is still in flight".into());
        if self.stamps.0.is_none() && !self.options.raft.has_applied_all(APPLY_TIME).await {
            return Err(under_way());
        }
        if let Some(unfit) = self.options.raft.unfit() {
            // Another node will lead: until then the commands are handed in again.
            tracing::debug!(%unfit, "the leader cannot propose an entry");
            return Err(Error::NotLeader { leader: None });
        }
        if !self.options.raft.is_leader() {
            return Err(Error::NotLeader { leader: None });
        }
        let batch = log_entry::write_batch(commands);
        let (expected, found) = (self.options.raft.proposal_bytes() - HEAD_BYTES, batch.len());
        if found > expected {
            return Err(Error::TooLarge { expected, found });
        }
        let (state, term) = (self.options.ledger.state(), self.options.raft.term());
        if !self.stamps.take(term, state.sequence + 1) {
            return Err(under_way());
        }
        let head = EntryHeader {
            cluster: self.options.view.cluster(),
            epoch: self.options.view.epoch(),
            term,
            sequence: state.sequence + 1,
            previous: state.head,
            time: clock::now().max(state.time),
            batch: Digest::of(&batch),
        };
        let identity = &self.options.identity;
        let head = identity.sign(head);
        let outcome =
            self.options.raft.propose(log_entry::write(&head, &batch).into()).await.map_err(Error::from)?;
        let answer = ForwardResponse::decode(outcome).map_err(|error| Error::Unknown(error.to_string()))?;
        Ok(answer.results)
    }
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
    pub async fn order(&self, commands: Vec<Command>) -> Result<Vec<CommandResult>, Error> {
        let own = u16::try_from(self.raft.id()).map_err(|_| Error::Full)?;
        self.order_in(self.room(own, &commands)?, commands).await
    }

    /// Pauses the sequencer: while the guard is held, no entry of this node is in flight.
    pub async fn pause(&self) -> MutexGuard<'_, ()> {
        self.ordering.lock().await
    }

    /// Reserves quota for commands that a member has submitted. Call this before doing any more work on them.
    pub fn room(&self, member: u16, commands: &[Command]) -> Result<QueuePermit, Error> {
        self.rooms.take(member, commands)
    }

    /// Orders and applies the commands for which `room` was reserved. Returns the result of each.
    pub async fn order_in(
        &self,
        room: QueuePermit,
        commands: Vec<Command>,
    ) -> Result<Vec<CommandResult>, Error> {
        if commands.is_empty() {
            return Ok(Vec::new());
        }
        if !self.raft.is_leader() {
            let leader = self.raft.leader().and_then(|leader| u16::try_from(leader.id).ok());
            return Err(Error::NotLeader { leader });
        }
        let (answer, receiver) = oneshot::channel();
        let call = QueuedCommandBatch { room, commands, span: Span::current(), answer };
        self.queue.send(call).map_err(|_| Error::Stopped)?;
        receiver.await.map_err(|_| Error::Stopped)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_wait_for_load_not_for_distance() {
        let (mut pacing, millis) = (Pacing { fastest: Duration::MAX }, Duration::from_millis);
        assert_eq!(pacing.excess(millis(80), 1, false), None);
        assert_eq!(pacing.excess(millis(82), 50, false), Some(millis(2)));
        assert_eq!(pacing.excess(millis(300), 50, false), Some(millis(220)));
        assert_eq!(pacing.excess(millis(300), 50, true), None);
        assert_eq!(pacing.excess(millis(300), 500, false), None);
    }

    #[test]
    fn no_place_is_stamped_twice() {
        let mut stamps = Stamps::default();
        assert!(stamps.take(2, 7));
        assert!(!stamps.take(2, 7), "it may still be applied");
        assert!(!stamps.take(2, 6) && !stamps.take(1, 9));
        assert!(stamps.take(2, 8), "it was applied");
        assert!(stamps.take(3, 8), "in another term it is another place");
        assert!(stamps.take(4, 5), "also where the log was shorter");
    }
}
