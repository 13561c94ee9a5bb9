//! Starts Raft on this node.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::{Config, Raft, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::{error, info, warn};

use super::apply_backlog::UnappliedEntryBacklog;
use super::backoff::Backoff;
use super::clock_skew::{ClockSkewTracker, SkewPolicy};
use super::failure_detector::FailureDetector;
use super::follower_acks::FollowerAcks;
use super::handle::{self, Error, RaftHandle};
use super::leader_transfer::TransferTracker;
use super::log_store::LogStore;
use super::network::{self, Network, OutgoingSnapshots, PeerErrors};
use super::signed_election_votes::{ElectionVoteTracker, VoterSet};
use super::state_machine::{self, StateMachine};
use super::state_machine_trait::{ReplicatedStateMachine, SnapshotStager};
use super::transport::Transport;
use super::types::LogId;
use super::{elections, step_down};

/// How this node takes part in Raft.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Options {
    /// This node's index among the members. It never changes.
    pub id: u64,
    /// The heartbeat interval, which is also the timeout for a response.
    pub heartbeat: Duration,
    /// The minimum election timeout. It must be longer than the heartbeat interval.
    pub election_min: Duration,
    /// The maximum election timeout. Each follower picks a random timeout between the two, so that one starts first.
    pub election_max: Duration,
    /// How many entries are sent to a follower in one message, at most.
    pub batch_entries: u64,
    /// The maximum size of a proposal, in bytes.
    pub proposal_bytes: usize,
    /// How long a proposal may wait for its outcome.
    pub proposal_timeout: Duration,
    /// How far members' clocks may differ, and how many must agree with a leader's.
    pub agreement: SkewPolicy,
}

impl Options {
    /// The defaults for the node with this ID: a dead leader is replaced in about a second.
    pub(crate) const fn new(id: u64) -> Self {
        Self {
            id,
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(500),
            election_max: Duration::from_millis(1000),
            batch_entries: 64,
            proposal_bytes: 4 << 20,
            proposal_timeout: Duration::from_secs(10),
            agreement: SkewPolicy::NONE,
        }
    }

    /// The leader lease: how long after hearing from a leader a node votes for no other.
    pub(super) const fn lease(&self) -> Duration {
        self.election_min
    }

    fn config(&self) -> Result<Config, Error> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let config = Config {
            cluster_name: "fairpost".into(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election_min),
            election_timeout_max: millis(self.election_max),
            max_payload_entries: self.batch_entries,
            // Only `purge` builds snapshots and purges the log, since it knows which entries are still needed. openraft
            // would purge every entry that a snapshot covers.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            // The timer in `elections` replaces openraft's.
            enable_elect: false,
            ..Config::default()
        };
        let config = config.validate().map_err(|error| Error::Options(error.to_string()))?;
        // openraft uses the minimum as its timeout for a vote (zero disables it, see `runtime`), and the maximum as the
        // lease.
        Ok(Config { election_timeout_min: 0, election_timeout_max: millis(self.lease()), ..config })
    }
}

/// Starts Raft.
///
/// Entries that are known to be committed but missing from the state machine are applied before this returns. If the
/// log no longer has them, the state machine gets them later by snapshot: see [`RaftHandle::recovering`].
///
/// # Errors
///
/// [`Error::Options`], or [`Error::Fatal`] if what is on disk cannot be read.
pub(crate) async fn start<M: ReplicatedStateMachine, T: Transport>(
    options: Options,
    voters: VoterSet,
    log: LogStore,
    machine: Arc<M>,
    transport: T,
) -> Result<RaftHandle, Error> {
    let config = Arc::new(options.config()?);
    let fatal = |error: String| Error::Fatal(error);
    let (applied, _) = machine
        .applied()
        .and_then(state_machine::decode_position)
        .map_err(|error| fatal(error.to_string()))?;
    let recovery_target =
        log.reconcile_with_applied(applied).await.map_err(|error| fatal(error.to_string()))?;
    let outgoing_snapshots = OutgoingSnapshots::default();
    let clocks = ClockSkewTracker::new(log.clock(), options.agreement);
    let failure_detector =
        FailureDetector::new(options.id, voters.clone(), options.election_min, options.election_max);
    let vote_tracker =
        ElectionVoteTracker::new(voters.clone(), log.clone()).map_err(|error| fatal(error.to_string()))?;
    let peer_errors = PeerErrors::default();
    let peers = network::PeerState {
        clocks: clocks.clone(),
        vote_tracker: vote_tracker.clone(),
        failure_detector: failure_detector.clone(),
        peer_errors: Arc::clone(&peer_errors),
        transfers: TransferTracker::new(voters.max_faulty()),
        follower_acks: FollowerAcks::new(voters.members().len()),
        heartbeats_paused: Arc::default(),
        last_appended: log.watch_last_appended(),
    };
    let heartbeats_paused = Arc::clone(&peers.heartbeats_paused);
    let transfers = peers.transfers.clone();
    let network = Network::new(transport, options.heartbeat, outgoing_snapshots.clone(), peers);
    let raft =
        Raft::new(options.id, config, network.clone(), log.clone(), StateMachine::new(Arc::clone(&machine)));
    // openraft's own future is too large for the stack of most callers.
    let raft = Box::pin(raft).await.map_err(|error| fatal(error.to_string()))?;
    let (leader_sender, leader) = watch::channel(None);
    let silent_leader = watch::Sender::new(None);
    tokio::spawn(handle::publish_leader(raft.server_metrics(), silent_leader.subscribe(), leader_sender));
    let (recovery_sender, recovery_target) = watch::channel(recovery_target);
    if let Some(recovery_target) = *recovery_sender.borrow() {
        warn!(
            entry = recovery_target.index,
            "the ledger (state machine) was lost and the Raft log is already purged: waiting for a snapshot"
        );
    }
    let snapshot_stager = machine as Arc<dyn SnapshotStager>;
    let backoff = Mutex::new(Backoff::new(options.election_min, options.election_max));
    let (snapshot_lock, append_lock) = (tokio::sync::Mutex::new(()), tokio::sync::Mutex::new(()));
    let (equivocation_callback, entry_subscriber) = (OnceLock::new(), OnceLock::new());
    let inner = handle::SharedRaftState {
        options,
        raft,
        log,
        snapshot_stager,
        leader,
        recovery_target,
        outgoing_snapshots,
        backlog: UnappliedEntryBacklog::default(),
        snapshot_lock,
        append_lock,
        snapshot_needed_check: Mutex::default(),
        clocks,
        vote_tracker,
        equivocation_callback,
        entry_subscriber,
        growth_limit: OnceLock::new(),
        failure_detector,
        peer_errors,
        backoff,
        silent_leader,
        heartbeats_paused,
        partitioned_term: 0.into(),
        decline_leadership_until: watch::Sender::default(),
        transfer_lock: tokio::sync::Mutex::default(),
        transfers,
        send_transfer: network.transfer_transport(),
        log_conflict: watch::Sender::new(false),
    };
    let handle = RaftHandle::new(inner);
    tokio::spawn(step_down::watch(handle.clone()));
    tokio::spawn(elections::run(handle.clone(), network));
    if recovery_sender.borrow().is_some() {
        tokio::spawn(recover(handle.clone(), recovery_sender));
    }
    Ok(handle)
}

/// Waits until the state machine has caught up with the last entry that this node had, then lets the node take part in
/// elections again.
async fn recover(handle: RaftHandle, recovery_sender: watch::Sender<Option<LogId>>) {
    let recovery_target = *recovery_sender.borrow();
    let (raft, log) = (handle.raft().clone(), handle.inner().log.clone());
    let catch_up = raft
        .wait(None)
        .metrics(|metrics| metrics.last_applied >= recovery_target, "the lost state machine to be restored")
        .await;
    // The wait fails only when Raft stops.
    if catch_up.is_err() {
        return;
    }
    if let Err(error) = log.clear_recovery_target().await {
        // The disk has failed, which stops the node.
        error!(%error, "failed to write the Raft log");
        return;
    }
    recovery_sender.send_replace(None);
    info!("the ledger (state machine) is restored: this server has rejoined the cluster");
}
