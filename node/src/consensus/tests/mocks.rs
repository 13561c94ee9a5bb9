//! Test doubles: a state machine that records all proposals, and an in-process network.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use fairpost_proto::ids::{Span, Timestamp};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use crate::consensus::clock_skew::{ClockSkewTracker, SkewPolicy};
use crate::consensus::failure_detector::FailureDetector;
use crate::consensus::follower_acks::FollowerAcks;
use crate::consensus::leader_transfer::TransferTracker;
use crate::consensus::log_store::{Clock, LogStore};
use crate::consensus::message::{self, AppendRequest, AppendResponse, ElectionResponse, MessageHeader};
use crate::consensus::network::PeerState;
use crate::consensus::signed_election_votes::ElectionVoteTracker;
use crate::consensus::signed_election_votes::tests::electorate;
use crate::consensus::state_machine_trait::{
    self, AppliedPosition, CommittedEntry, ReplicatedStateMachine, Snapshot, SnapshotRecords, SnapshotSource,
    SnapshotStager, StagedSnapshot,
};
use crate::consensus::transport::{Error, Transport};
use crate::consensus::types::Vote;
use crate::consensus::{self, LogRetention, Member, Options, PeerMessageError, RaftHandle, start};
use crate::store::{
    self, ColumnFamilySpec, Database, DatabaseKind, Durability, MemoryBudget, ScanOrder, WriteBatchSink,
    WriteOps, Writer,
};

const PROPOSALS: ColumnFamilySpec = ColumnFamilySpec::new("proposals");
const META: ColumnFamilySpec = ColumnFamilySpec::new("meta");

/// A state machine that stores each proposal under its log index. The outcome is `done: ` and the proposal.
pub(in crate::consensus) struct RecordingStateMachine {
    db: Database,
    writer: store::WriterHandle,
    apply_count: watch::Sender<u64>,
    /// Whether the state machine still lacks the records that a snapshot contains.
    pub(in crate::consensus) lacks_snapshot: Arc<AtomicBool>,
    /// Whether entries that were applied during a snapshot's transfer contradict the snapshot.
    pub(in crate::consensus) contradicts_snapshot: Arc<AtomicBool>,
    /// The snapshot to send instead of the current state, if any.
    frozen_snapshot: Mutex<Option<Snapshot>>,
    snapshot_gate: Arc<Mutex<Option<SnapshotGate>>>,
    /// Whether applying entries is paused.
    pub(in crate::consensus) is_apply_paused: watch::Sender<bool>,
}

/// Blocks each verification or installation of a snapshot until the test releases it.
struct SnapshotGate {
    reached: mpsc::UnboundedSender<()>,
    release: std::sync::mpsc::Receiver<()>,
}

fn storage_error(error: store::Error) -> state_machine_trait::Error {
    state_machine_trait::Error::new("using the test's state machine", error)
}

impl RecordingStateMachine {
    pub(in crate::consensus) const COLUMNS: &'static [ColumnFamilySpec] = &[PROPOSALS, META];

    pub(in crate::consensus) fn new(db: Database, writer: store::WriterHandle) -> Self {
        let (lacks_snapshot, contradicts_snapshot) = (Arc::new(AtomicBool::new(true)), Arc::default());
        let (apply_count, frozen_snapshot, snapshot_gate) =
            (watch::Sender::new(0), Mutex::default(), Arc::default());
        let is_apply_paused = watch::Sender::new(false);
        Self {
            db,
            writer,
            apply_count,
            lacks_snapshot,
            contradicts_snapshot,
            frozen_snapshot,
            snapshot_gate,
            is_apply_paused,
        }
    }

    /// Makes every later verification or installation of a snapshot signal its start on the returned receiver, and then
    /// block until the returned sender releases it.
    pub(in crate::consensus) fn gate_snapshots(
        &self,
    ) -> (mpsc::UnboundedReceiver<()>, std::sync::mpsc::Sender<()>) {
        let (reached, reached_receiver) = mpsc::unbounded_channel();
        let (release_sender, release) = std::sync::mpsc::channel();
        *self.snapshot_gate.lock() = Some(SnapshotGate { reached, release });
        (reached_receiver, release_sender)
    }

    /// Makes every later snapshot contain only the current state.
    pub(in crate::consensus) fn freeze_snapshot(&self) {
        let frozen_snapshot = self.snapshot().unwrap();
        *self.frozen_snapshot.lock() = Some(frozen_snapshot);
    }

    /// Returns all applied proposals, in log order.
    pub(in crate::consensus) fn proposals(&self) -> Vec<Bytes> {
        let rows = self.db.range(PROPOSALS, &[], None, ScanOrder::Ascending).unwrap();
        rows.map(|row| Bytes::from(row.unwrap().1)).collect()
    }

    pub(in crate::consensus) async fn wait_for(&self, proposal: &[u8]) {
        let mut apply_count = self.apply_count.subscribe();
        let applied_proposal = async {
            while !self.proposals().iter().any(|found| found == proposal) {
                apply_count.changed().await.unwrap();
            }
        };
        let text = String::from_utf8_lossy(proposal);
        tokio::time::timeout(WAIT, applied_proposal)
            .await
            .unwrap_or_else(|_| panic!("{text} was not applied"));
    }
}

impl ReplicatedStateMachine for RecordingStateMachine {
    async fn apply(&self, entries: Vec<CommittedEntry>) -> Result<Vec<Bytes>, state_machine_trait::Error> {
        let _ = self.is_apply_paused.subscribe().wait_for(|is_paused| !is_paused).await;
        let mut outcomes = Vec::new();
        for entry in entries {
            let mut ops = WriteOps::new();
            ops.put(META, "position", entry.position);
            if let Some(membership) = entry.membership {
                ops.put(META, "membership", membership);
            }
            outcomes.push(match entry.proposal {
                Some(proposal) => {
                    let outcome = Bytes::from(format!("done: {}", String::from_utf8_lossy(&proposal)));
                    ops.put(PROPOSALS, entry.index.to_be_bytes(), proposal);
                    outcome
                }
                None => Bytes::new(),
            });
            self.writer.write(ops, Durability::Buffered).await.map_err(storage_error)?;
        }
        self.apply_count.send_modify(|count| *count += 1);
        Ok(outcomes)
    }

    fn applied(&self) -> Result<AppliedPosition, state_machine_trait::Error> {
        let read =
            |key: &str| self.db.get(META, key).map(|value| value.map(Bytes::from)).map_err(storage_error);
        Ok(AppliedPosition { position: read("position")?, membership: read("membership")? })
    }

    fn snapshot(&self) -> Result<Snapshot, state_machine_trait::Error> {
        if let Some(frozen_snapshot) = &*self.frozen_snapshot.lock() {
            return Ok(frozen_snapshot.clone());
        }
        let view = self.db.view();
        let read = |key: &str| view.get(META, key).map(|value| value.map(Bytes::from)).map_err(storage_error);
        let applied = AppliedPosition { position: read("position")?, membership: read("membership")? };
        let records = view.range(PROPOSALS, &[], None, ScanOrder::Ascending).map_err(storage_error)?;
        let records = records.map(|row| row.map(|(key, proposal)| [key, proposal].concat()));
        let records = records.collect::<Result<_, _>>().map_err(storage_error)?;
        Ok(Snapshot { applied, source: Arc::new(StoredRecords(records)) })
    }

    async fn sync(&self) -> Result<(), state_machine_trait::Error> {
        self.writer.write(WriteOps::new(), Durability::Synced).await.map_err(storage_error)
    }
}

struct StoredRecords(Vec<Vec<u8>>);

impl SnapshotSource for StoredRecords {
    fn read(
        &self,
        _: &[u8],
        sink: &mut state_machine_trait::RecordSink<'_>,
    ) -> Result<(), state_machine_trait::Error> {
        self.0.iter().try_for_each(|record| sink(record))
    }
}

impl SnapshotStager for RecordingStateMachine {
    fn stage(
        &self,
        applied: AppliedPosition,
        mut records: SnapshotRecords,
    ) -> BoxFuture<'_, Result<Box<dyn StagedSnapshot>, state_machine_trait::Error>> {
        Box::pin(async move {
            let mut staged_records = Vec::new();
            while let Some(record) = records.next().await? {
                let lacks_snapshot = Arc::clone(&self.lacks_snapshot);
                records.accept(move || lacks_snapshot.load(Ordering::SeqCst));
                if record.ends_with(b"lie") {
                    return Err(state_machine_trait::Error::new(
                        "taking a snapshot",
                        "it has a forged record",
                    ));
                }
                staged_records.push(record);
            }
            let (writer, apply_count) = (self.writer.clone(), self.apply_count.clone());
            let (contradicts_snapshot, snapshot_gate) =
                (Arc::clone(&self.contradicts_snapshot), Arc::clone(&self.snapshot_gate));
            Ok(Box::new(StagedRecords {
                applied,
                staged_records,
                writer,
                apply_count,
                contradicts_snapshot,
                snapshot_gate,
            }) as Box<dyn StagedSnapshot>)
        })
    }
}

/// The records of a received snapshot, before they are installed.
struct StagedRecords {
    applied: AppliedPosition,
    staged_records: Vec<Bytes>,
    writer: store::WriterHandle,
    apply_count: watch::Sender<u64>,
    contradicts_snapshot: Arc<AtomicBool>,
    snapshot_gate: Arc<Mutex<Option<SnapshotGate>>>,
}

fn wait_at_gate(snapshot_gate: &Mutex<Option<SnapshotGate>>) {
    if let Some(SnapshotGate { reached, release }) = &*snapshot_gate.lock() {
        // A failed test has dropped its ends of the channels, which opens the gate.
        let _ = (reached.send(()), release.recv());
    }
}

impl StagedSnapshot for StagedRecords {
    fn check(&self) -> Result<(), state_machine_trait::Error> {
        wait_at_gate(&self.snapshot_gate);
        let contradicts_snapshot = self.contradicts_snapshot.load(Ordering::SeqCst);
        if contradicts_snapshot {
            Err(state_machine_trait::Error::new("taking a snapshot", "an applied entry contradicts it"))
        } else {
            Ok(())
        }
    }

    fn install(self: Box<Self>) -> BoxFuture<'static, Result<(), state_machine_trait::Error>> {
        Box::pin(async move {
            let snapshot_gate = Arc::clone(&self.snapshot_gate);
            tokio::task::spawn_blocking(move || wait_at_gate(&snapshot_gate)).await.unwrap();
            let mut ops = WriteOps::new();
            ops.delete_range(PROPOSALS, [], [0xff; 9]).delete_range(META, [], [0xff; 9]);
            for (key, value) in [("position", self.applied.position), ("membership", self.applied.membership)]
            {
                if let Some(value) = value {
                    ops.put(META, key, value);
                }
            }
            for mut record in self.staged_records {
                let key = record.split_to(8);
                ops.put(PROPOSALS, key, record);
            }
            self.writer.write(ops, Durability::Synced).await.map_err(storage_error)?;
            self.apply_count.send_modify(|count| *count += 1);
            Ok(())
        })
    }
}

/// A database with a hook that runs before each write and can make it fail.
pub(in crate::consensus) struct Disk<F>(pub(in crate::consensus) Database, pub(in crate::consensus) F);

impl<F: FnMut(Durability) -> Result<(), store::Error> + Send + 'static> WriteBatchSink for Disk<F> {
    fn write(
        &mut self,
        ops: &mut dyn Iterator<Item = &WriteOps>,
        durability: Durability,
    ) -> Result<(), store::Error> {
        (self.1)(durability)?;
        self.0.write(ops, durability)
    }

    fn flush(&mut self) -> Result<(), store::Error> {
        self.0.flush()
    }
}

/// The durability that was requested for each write to a [`Disk`].
pub(in crate::consensus) type Durabilities = Arc<Mutex<Vec<Durability>>>;

/// Returns a hook for [`Disk`] that records each write's durability in `durabilities`.
pub(in crate::consensus) fn record_durabilities(
    durabilities: &Durabilities,
) -> impl FnMut(Durability) -> Result<(), store::Error> + use<> {
    let durabilities = Arc::clone(durabilities);
    move |durability| {
        durabilities.lock().push(durability);
        Ok(())
    }
}

/// The timeout for events that a test expects.
pub(in crate::consensus) const WAIT: Duration = Duration::from_secs(60);

/// Returns a clock that always reads `millis`.
pub(in crate::consensus) fn fixed_clock(millis: u64) -> Clock {
    Arc::new(move || Timestamp::from_millis(millis).unwrap())
}

/// Prepends the wire header to `message`, with the fixed time 1 and no attachment.
pub(in crate::consensus) fn with_header(message: &Bytes) -> Bytes {
    with_attachment(Bytes::new(), message)
}

/// Like [`with_header`], with `attachment` (such as grants) in the header.
pub(in crate::consensus) fn with_attachment(attachment: Bytes, message: &Bytes) -> Bytes {
    MessageHeader { time: fixed_clock(1)(), shown: attachment }.before(message).unwrap()
}

/// An in-process network that connects the nodes and injects faults.
pub(in crate::consensus) struct Hub {
    /// The number of voters.
    size: u64,
    nodes: Mutex<BTreeMap<u64, RaftHandle>>,
    /// Whether election timeouts are so long that a machine's stall of seconds causes no election.
    has_long_timeouts: bool,
    /// A node that has short election timeouts even so.
    short_timeout_node: Option<u64>,
    pub(in crate::consensus) faults: Mutex<Faults>,
    /// How many pre-vote requests each node has sent.
    pre_vote_counts: Mutex<BTreeMap<u64, u64>>,
}

/// The faults that are injected into nodes and into the links between them.
#[derive(Default)]
pub(in crate::consensus) struct Faults {
    /// Isolated nodes, which neither send nor receive messages.
    pub(in crate::consensus) isolated: BTreeSet<u64>,
    /// A node that, as leader, sends heartbeats but no entries.
    pub(in crate::consensus) heartbeat_only_leader: Option<u64>,
    /// One-way partitions: the first node of each pair cannot reach the second.
    pub(in crate::consensus) blocked_links: BTreeSet<(u64, u64)>,
    /// Nodes that answer every leader and candidate with an ever higher term. The value is the last term claimed.
    pub(in crate::consensus) false_terms: BTreeMap<u64, u64>,
    /// Nodes behind a slow link.
    pub(in crate::consensus) slow_links: BTreeMap<u64, SlowLink>,
}

/// The speed of a slow link to a node.
#[derive(Clone, Copy, Default)]
pub(in crate::consensus) struct SlowLink {
    /// The bandwidth for entries, in bytes per millisecond.
    pub(in crate::consensus) bytes_per_milli: Option<u64>,
    pub(in crate::consensus) snapshot_delay: Duration,
}

impl Default for Hub {
    fn default() -> Self {
        Self::new(2)
    }
}

impl Hub {
    pub(in crate::consensus) fn new(size: u64) -> Self {
        let (nodes, faults, pre_vote_counts) = Default::default();
        Self { size, has_long_timeouts: false, short_timeout_node: None, nodes, faults, pre_vote_counts }
    }

    /// Creates a hub with long election timeouts, so that a reachable leader stays in office. It is for tests that wait
    /// only for the first election.
    pub(in crate::consensus) fn with_long_timeouts(size: u64) -> Self {
        Self { has_long_timeouts: true, ..Self::new(size) }
    }

    /// Like [`Self::with_long_timeouts`], except that `node` has short timeouts, and so campaigns first.
    pub(in crate::consensus) fn with_short_timeouts_on(size: u64, node: u64) -> Self {
        Self { short_timeout_node: Some(node), ..Self::with_long_timeouts(size) }
    }

    pub(in crate::consensus) const fn size(&self) -> u64 {
        self.size
    }

    pub(in crate::consensus) fn options(&self, id: u64) -> Options {
        let members = usize::try_from(self.size).unwrap();
        let agreement = SkewPolicy { members, quorum: members / 2 + 1, skew: Span::from_seconds(10) };
        let options = Options { agreement, ..options(id) };
        if !self.has_long_timeouts || self.short_timeout_node == Some(id) {
            return options;
        }
        Options { election_min: Duration::from_secs(5), election_max: Duration::from_secs(10), ..options }
    }

    fn slow_link(&self, node: u64) -> SlowLink {
        self.faults.lock().slow_links.get(&node).copied().unwrap_or_default()
    }

    pub(in crate::consensus) fn add(&self, node: RaftHandle) {
        self.nodes.lock().insert(node.id(), node);
    }

    fn connect(&self, from: u64, to: u64) -> Result<RaftHandle, Error> {
        let Faults { isolated, blocked_links, .. } = &*self.faults.lock();
        let node = self.nodes.lock().get(&to).cloned();
        let is_blocked =
            isolated.contains(&from) || isolated.contains(&to) || blocked_links.contains(&(from, to));
        let node = node.filter(|_| !is_blocked);
        node.ok_or_else(|| Error::Unreachable(format!("node {to} is unreachable")))
    }

    /// Returns how many pre-vote requests `node` has sent.
    pub(in crate::consensus) fn pre_vote_count(&self, node: u64) -> u64 {
        self.pre_vote_counts.lock().get(&node).copied().unwrap_or_default()
    }

    /// Returns the next term that `node` claims, if it is one of [`Faults::false_terms`].
    fn next_false_term(&self, node: u64) -> Option<u64> {
        let mut faults = self.faults.lock();
        let term = faults.false_terms.get_mut(&node)?;
        *term += 1;
        Some(*term)
    }
}

/// One node's connection to the hub.
#[derive(Clone)]
pub(in crate::consensus) struct HubTransport {
    pub(in crate::consensus) from: u64,
    pub(in crate::consensus) hub: Arc<Hub>,
}

impl HubTransport {
    /// Turns `request` into a heartbeat, if this node is the [`Faults::heartbeat_only_leader`].
    fn strip_entries(&self, request: &Bytes) -> Option<Bytes> {
        if self.hub.faults.lock().heartbeat_only_leader != Some(self.from) {
            return None;
        }
        let (header, message) = MessageHeader::split(request.clone()).unwrap();
        let append: AppendRequest = message::decode(message).unwrap();
        let heartbeat = AppendRequest { entries: Vec::new(), ..append };
        Some(header.before(&message::encode(&heartbeat).unwrap()).unwrap())
    }
}

fn transport_error(refusal: PeerMessageError) -> Error {
    Error::Refused(refusal.to_string())
}

impl Transport for HubTransport {
    async fn append_entries(&self, to: u64, _: &Member, request: Bytes) -> Result<Bytes, Error> {
        if let Some(heartbeat) = self.strip_entries(&request) {
            // The response is dropped, or the leader would take it for an acknowledgement of the entries.
            let _ = self.hub.connect(self.from, to)?.append_entries(self.from, heartbeat).await;
            return Err(Error::Unreachable("the entries were dropped".into()));
        }
        if let Some(term) = self.hub.next_false_term(to) {
            let response = message::encode(&AppendResponse::HigherVote(Vote::new(term, to))).unwrap();
            return Ok(with_header(&response));
        }
        if let Some(rate) = self.hub.slow_link(to).bytes_per_milli {
            tokio::time::sleep(Duration::from_millis(request.len() as u64 / rate)).await;
        }
        self.hub.connect(self.from, to)?.append_entries(self.from, request).await.map_err(transport_error)
    }

    async fn vote(&self, to: u64, _: &Member, request: Bytes) -> Result<Bytes, Error> {
        if let Some(term) = self.hub.next_false_term(to) {
            let vote = Vote::new(term, to);
            let response = ElectionResponse { vote, vote_granted: false, last_log_id: None };
            return Ok(with_header(&message::encode(&response).unwrap()));
        }
        self.hub.connect(self.from, to)?.vote(self.from, request).await.map_err(transport_error)
    }

    async fn pre_vote(&self, to: u64, _: &Member, request: Bytes) -> Result<Bytes, Error> {
        self.hub.pre_vote_counts.lock().entry(self.from).and_modify(|count| *count += 1).or_insert(1);
        self.hub.connect(self.from, to)?.pre_vote(self.from, request).await.map_err(transport_error)
    }

    async fn held(&self, to: u64, _: &Member) -> Result<Bytes, Error> {
        Ok(self.hub.connect(self.from, to)?.held())
    }

    async fn take_lead(&self, to: u64, _: &Member, request: Bytes) -> Result<Bytes, Error> {
        self.hub.connect(self.from, to)?.take_lead(self.from, request).await.map_err(transport_error)
    }

    async fn install_snapshot(
        &self,
        to: u64,
        _: &Member,
        chunks: BoxStream<'static, Bytes>,
    ) -> Result<Bytes, Error> {
        tokio::time::sleep(self.hub.slow_link(to).snapshot_delay).await;
        let chunks = chunks.map(Ok::<_, Infallible>);
        self.hub.connect(self.from, to)?.install_snapshot(self.from, chunks).await.map_err(transport_error)
    }
}

/// Returns options whose timeouts elect a leader quickly, but tolerate a machine that is busy with other tests.
pub(in crate::consensus) fn options(id: u64) -> Options {
    Options {
        heartbeat: Duration::from_millis(100),
        election_min: Duration::from_millis(400),
        election_max: Duration::from_millis(800),
        proposal_timeout: Duration::from_secs(3),
        agreement: SkewPolicy { skew: Span::from_seconds(10), ..SkewPolicy::NONE },
        ..Options::new(id)
    }
}

/// Returns the initial peer state of node 1 in a cluster of `size`, before it has received any message.
pub(in crate::consensus) fn peer_state(log: LogStore, size: u64) -> PeerState {
    let (options, electorate) = (options(1), electorate(1, size));
    PeerState {
        clocks: ClockSkewTracker::new(fixed_clock(1), options.agreement),
        failure_detector: FailureDetector::new(1, electorate.clone(), options.election_min, WAIT),
        peer_errors: Arc::default(),
        transfers: TransferTracker::new(electorate.max_faulty()),
        follower_acks: FollowerAcks::new(electorate.members().len()),
        last_appended: log.watch_last_appended(),
        vote_tracker: ElectionVoteTracker::new(electorate, log).unwrap(),
        heartbeats_paused: Arc::default(),
    }
}

/// Allows or forbids `node` to start elections. Forbidding them keeps it from deposing a leader just because the
/// machine stalled.
pub(in crate::consensus) fn allow_elections(node: &RaftHandle, is_allowed: bool) {
    if is_allowed {
        node.allow_leadership();
    } else {
        node.decline_leadership(None);
    }
}

/// Pins the current leader by forbidding all other nodes to start elections. Returns the leader and its term.
pub(in crate::consensus) async fn pin_leader(nodes: &[&RaftHandle]) -> (u64, u64) {
    let common_leader = async || {
        let mut votes = Vec::new();
        for node in nodes {
            votes.push(node.vote_and_committed().await.unwrap().0);
        }
        let is_unanimous = votes.iter().all(|vote| vote.committed && *vote == votes[0]);
        let (leader, term) = (votes[0].leader_id.node_id, votes[0].leader_id.term);
        // Raft's metrics and the watch of the leader follow with a delay.
        let is_published = nodes.iter().all(|node| {
            let published_vote = node.raft().metrics().borrow().vote;
            published_vote == votes[0] && (node.id() != leader || node.is_leader())
        });
        (is_unanimous && is_published).then_some((leader, term))
    };
    let pinning = async {
        loop {
            if let Some((leader, term)) = common_leader().await {
                nodes.iter().for_each(|node| allow_elections(node, node.id() == leader));
                // A node may have started an election just before it was forbidden to.
                if common_leader().await == Some((leader, term)) {
                    return (leader, term);
                }
                nodes.iter().for_each(|node| allow_elections(node, true));
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(WAIT, pinning).await.expect("all nodes follow one leader")
}

/// Waits until the node's metrics, which Raft publishes with a delay, show its current vote or a later one.
pub(in crate::consensus) async fn wait_for_published_vote(node: &RaftHandle) {
    let (vote, _) = node.vote_and_committed().await.unwrap();
    node.raft().wait(Some(WAIT)).metrics(|now| now.vote >= vote, "the current vote").await.unwrap();
}

pub(in crate::consensus) async fn current_term(node: &RaftHandle) -> u64 {
    wait_for_published_vote(node).await;
    node.term()
}

/// Returns whether Raft is running on `node`. It retries, because a health check that times out may only mean a slow
/// node, whereas a stopped Raft never recovers.
pub(in crate::consensus) async fn is_running(node: &RaftHandle) -> bool {
    let health_check = async {
        while !node.is_healthy().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(WAIT, health_check).await.is_ok()
}

pub(in crate::consensus) fn member(id: u64) -> Member {
    Member { name: format!("node-{id}"), address: format!("node-{id}.example:7400") }
}

pub(in crate::consensus) fn members(size: u64) -> BTreeMap<u64, Member> {
    (1..=size).map(|id| (id, member(id))).collect()
}

/// Opens a database, waiting until its previous user has closed it.
pub(in crate::consensus) async fn open(path: &Path, columns: &[ColumnFamilySpec]) -> Database {
    // A failed attempt to open it is not harmless: RocksDB rotates and purges its info logs before it takes the lock.
    let is_locked = || {
        let Ok(lock) = path.join("LOCK").canonicalize() else { return false };
        let mut descriptors = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
        descriptors.any(|descriptor| descriptor.path().read_link().is_ok_and(|file| file == lock))
    };
    let closed = async {
        while is_locked() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(WAIT, closed).await.expect("the previous user closes the database");
    Database::open(path, columns, &MemoryBudget::new(8 << 20)).unwrap()
}

pub(in crate::consensus) async fn log(folder: &Path, clock: Clock) -> LogStore {
    let db = open(&folder.join("log"), LogStore::COLUMNS).await;
    let (writer, _) = Writer::start(db.clone(), DatabaseKind::Log, |_| {}).unwrap();
    LogStore::open(db, writer, clock, LogRetention::default()).unwrap()
}

pub(in crate::consensus) async fn open_machine(folder: &Path) -> Arc<RecordingStateMachine> {
    let db = open(&folder.join("ledger"), RecordingStateMachine::COLUMNS).await;
    let (writer, _) = Writer::start(db.clone(), DatabaseKind::Ledger, |_| {}).unwrap();
    Arc::new(RecordingStateMachine::new(db, writer))
}

/// Submits `proposal` to whichever of `servers` is the leader, and retries until it is applied. Returns the outcome.
pub(in crate::consensus) async fn propose(servers: &[&Server], proposal: Bytes) -> Bytes {
    let retries = async {
        loop {
            for server in servers {
                match server.handle.propose(proposal.clone()).await {
                    Ok(outcome) => return outcome,
                    Err(consensus::Error::NotLeader { .. } | consensus::Error::Unavailable { .. }) => {}
                    Err(error) => panic!("{error}"),
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(WAIT, retries).await.expect("a leader applies the proposal")
}

pub(in crate::consensus) struct Server {
    pub(in crate::consensus) handle: RaftHandle,
    pub(in crate::consensus) machine: Arc<RecordingStateMachine>,
    writers: Vec<(store::WriterHandle, JoinHandle<Result<(), store::Error>>)>,
}

impl Server {
    pub(in crate::consensus) async fn start(folder: &Path, id: u64, hub: &Arc<Hub>, clock: Clock) -> Self {
        Self::start_with_retention(folder, id, hub, clock, LogRetention::default()).await
    }

    /// Like [`Self::start`], with the given log retention.
    pub(in crate::consensus) async fn start_with_retention(
        folder: &Path,
        id: u64,
        hub: &Arc<Hub>,
        clock: Clock,
        retention: LogRetention,
    ) -> Self {
        std::fs::create_dir_all(folder).unwrap();
        let log = open(&folder.join("log"), LogStore::COLUMNS).await;
        let ledger = open(&folder.join("ledger"), RecordingStateMachine::COLUMNS).await;
        let log_writer = Writer::start(log.clone(), DatabaseKind::Log, |_| {}).unwrap();
        let ledger_writer = Writer::start(ledger.clone(), DatabaseKind::Ledger, |_| {}).unwrap();
        let log = LogStore::open(log, log_writer.0.clone(), clock, retention).unwrap();
        let machine = Arc::new(RecordingStateMachine::new(ledger, ledger_writer.0.clone()));
        let transport = HubTransport { from: id, hub: Arc::clone(hub) };
        let electorate = electorate(id, hub.size);
        let handle = start(hub.options(id), electorate, log, Arc::clone(&machine), transport).await.unwrap();
        hub.add(handle.clone());
        Self { handle, machine, writers: vec![log_writer, ledger_writer] }
    }

    pub(in crate::consensus) async fn stop(self, hub: &Hub) {
        hub.nodes.lock().remove(&self.handle.id());
        self.handle.shutdown().await;
        for (writer, thread) in self.writers {
            writer.close().await;
            thread.join().unwrap().unwrap();
        }
    }
}

/// Deletes a stopped node's ledger once it is closed: the last of the node's tasks may end a moment after it.
pub(in crate::consensus) async fn delete_ledger(folder: &Path) {
    drop(open(&folder.join("ledger"), RecordingStateMachine::COLUMNS).await);
    std::fs::remove_dir_all(folder.join("ledger")).unwrap();
}

/// Like [`delete_ledger`], but deletes all of the node's data.
pub(in crate::consensus) async fn delete_all_data(folder: &Path) {
    delete_ledger(folder).await;
    drop(open(&folder.join("log"), LogStore::COLUMNS).await);
    std::fs::remove_dir_all(folder).unwrap();
}

/// Implements the calls of a mock [`Transport`] that its test does not examine.
macro_rules! default_calls {
    () => {
        async fn pre_vote(&self, _: u64, _: &Member, _: Bytes) -> Result<Bytes, Error> {
            use crate::consensus::{message, tests::mocks, types::Vote};
            let granted =
                message::ElectionResponse { vote: Vote::default(), vote_granted: true, last_log_id: None };
            Ok(mocks::with_attachment(Bytes::new(), &message::encode(&granted).unwrap()))
        }

        async fn take_lead(&self, _: u64, _: &Member, _: Bytes) -> Result<Bytes, Error> {
            Err(Error::Unreachable("this mock takes no leadership".into()))
        }

        async fn held(&self, _: u64, _: &Member) -> Result<Bytes, Error> {
            Ok(Bytes::new())
        }
    };
}
pub(super) use default_calls;
