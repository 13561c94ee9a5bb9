//! The key ceremony as a Raft state machine.
//!
//! It lives in memory: the log is never purged, and is replayed at every start.

use std::sync::Arc;

use bytes::Bytes;
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::key_ceremony::{Ceremony, Message, MessageRejection, Transcript};
use fairpost_proto::proposal_approval::ApprovedProposal;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::consensus::state_machine_trait::{
    AppliedPosition, CommittedEntry, Error, RecordSink, ReplicatedStateMachine, Snapshot, SnapshotRecords,
    SnapshotSource, SnapshotStager, StagedSnapshot,
};

/// The ceremony's state, and the messages that produced it.
#[derive(Clone)]
pub struct State {
    pub ceremony: Ceremony,
    /// The accepted messages.
    pub transcript: Transcript,
}

struct Inner {
    state: Mutex<State>,
    applied: Mutex<AppliedPosition>,
    changes: watch::Sender<u64>,
}

/// Clones share the same state.
#[derive(Clone)]
pub(crate) struct KeyCeremonyStateMachine(Arc<Inner>);

impl KeyCeremonyStateMachine {
    /// The initial state for an approved proposal.
    pub(crate) fn new(proposal: &Proposal, approved: ApprovedProposal) -> Self {
        let state =
            State { ceremony: Ceremony::new(proposal.clone()), transcript: Transcript::new(approved) };
        let (applied, changes) = (Mutex::default(), watch::Sender::new(0));
        Self(Arc::new(Inner { state: Mutex::new(state), applied, changes }))
    }

    pub(crate) fn state(&self) -> State {
        self.0.state.lock().clone()
    }

    /// The ceremony as it is now, without its messages.
    pub(crate) fn ceremony(&self) -> Ceremony {
        self.0.state.lock().ceremony.clone()
    }

    /// The encoded transcript so far.
    pub(crate) fn transcript(&self) -> Vec<u8> {
        self.0.state.lock().transcript.to_bytes()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.0.changes.subscribe()
    }

    /// Checks whether this message would be accepted if it were applied next.
    pub(crate) fn check_message(&self, message: &Message) -> Result<(), MessageRejection> {
        self.ceremony().apply(message)
    }

    /// Replaces the state with that of a complete transcript, whose end the local log lacks. Log entries that arrive
    /// later have no effect.
    pub(crate) fn adopt(&self, ceremony: Ceremony, transcript: Transcript) {
        *self.0.state.lock() = State { ceremony, transcript };
        self.notify_change();
    }

    fn notify_change(&self) {
        self.0.changes.send_modify(|changes| *changes = changes.wrapping_add(1));
    }

    /// Applies one log entry's message. Returns why it was rejected, or an empty string.
    fn apply_message(&self, index: u64, bytes: &[u8]) -> String {
        let message = match Message::parse(bytes) {
            Ok(message) => message,
            Err(error) => {
                warn!(index, %error, "ignoring a log entry that is not a key ceremony message");
                return error.to_string();
            }
        };
        let mut state = self.0.state.lock();
        if let Err(refusal) = state.ceremony.apply(&message) {
            info!(index, ?message, %refusal, "ignoring an invalid or outdated key ceremony message");
            return refusal.to_string();
        }
        let author = author(state.ceremony.proposal(), &message);
        info!(index, kind = %message.kind(), author, "applied a committed message of the key ceremony (distributed \
            key generation)");
        state.transcript.push(message);
        String::new()
    }
}

/// The name of the member that a message claims as its signer, or else the key ID.
fn author(proposal: &Proposal, message: &Message) -> String {
    let member = proposal.index_of(message.author()).and_then(|index| proposal.member(index));
    member.map_or_else(|| message.author().to_string(), |(member, _)| member.name.clone())
}

impl ReplicatedStateMachine for KeyCeremonyStateMachine {
    async fn apply(&self, entries: Vec<CommittedEntry>) -> Result<Vec<Bytes>, Error> {
        let this = self.clone();
        // Verifying commitments and signatures is too slow for an async thread.
        let apply_all = move || {
            let apply_entry = |entry: CommittedEntry| {
                let outcome = entry.proposal.map(|proposal| this.apply_message(entry.index, &proposal));
                let mut applied = this.0.applied.lock();
                applied.position = Some(entry.position);
                applied.membership = entry.membership.or(applied.membership.take());
                Bytes::from(outcome.unwrap_or_default())
            };
            let outcomes = entries.into_iter().map(apply_entry).collect();
            this.notify_change();
            outcomes
        };
        tokio::task::spawn_blocking(apply_all)
            .await
            .map_err(|error| Error::new("applying key ceremony messages", error))
    }

    fn applied(&self) -> Result<AppliedPosition, Error> {
        Ok(self.0.applied.lock().clone())
    }

    fn snapshot(&self) -> Result<Snapshot, Error> {
        Ok(Snapshot { applied: self.applied()?, source: Arc::new(NoSnapshot) })
    }

    async fn sync(&self) -> Result<(), Error> {
        Ok(())
    }
}

/// The log of a ceremony is never purged, so nobody needs a snapshot of it.
struct NoSnapshot;

impl SnapshotSource for NoSnapshot {
    fn read(&self, _: &[u8], _: &mut RecordSink<'_>) -> Result<(), Error> {
        Err(no_snapshots())
    }
}

impl SnapshotStager for KeyCeremonyStateMachine {
    fn stage(
        &self,
        _: AppliedPosition,
        _: SnapshotRecords,
    ) -> BoxFuture<'_, Result<Box<dyn StagedSnapshot>, Error>> {
        Box::pin(async { Err(no_snapshots()) })
    }
}

fn no_snapshots() -> Error {
    Error::new("exchanging a snapshot", "the key ceremony uses no snapshots: its log is never compacted")
}
