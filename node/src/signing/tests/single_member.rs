//! Tests of a single member: what it signs after the rollback check, and what it accepts as certified.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use fairpost_proto::ids::{ClusterId, Digest, Verdict};
use fairpost_proto::log_entry::Command;
use fairpost_proto::vote::Vote;
use fairpost_witness::ledger::AppliedEntryRecord;
use fairpost_witness::messages::ReceivedVote;
use fairpost_witness::signing::engine::AddVoteResult;
use fairpost_witness::signing::vote_tally::VoteBitmap;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::*;
use crate::consensus::state_machine_trait::{CommittedEntry, ReplicatedStateMachine as _};
use crate::members::StubPeerRpcClient;
use crate::state_machine::LedgerStateMachine;
use crate::store::ColumnFamilySpec;

/// The other members. Each is unreachable until the test sets its reply to the rollback check.
#[derive(Default)]
struct StubPeers {
    rollback_replies: Mutex<BTreeMap<u16, Option<Vec<u8>>>>,
    received_votes: Mutex<Vec<ReceivedVote>>,
}

impl PeerRpcClient for StubPeers {
    fn cast(&self, votes: Vec<ReceivedVote>) {
        self.received_votes.lock().extend(votes);
    }

    fn newest(&self, member: u16) -> BoxFuture<'static, Result<Option<Vec<u8>>, String>> {
        let reply =
            self.rollback_replies.lock().get(&member).cloned().ok_or_else(|| "unreachable".to_owned());
        Box::pin(async move { reply })
    }
}

/// A Raft log whose entries are all first seen at their timestamps.
#[derive(Default)]
struct StubRaftLog {
    entries: Mutex<BTreeMap<u64, Bytes>>,
    is_rolled_back: AtomicBool,
}

impl LocalRaftLog for StubRaftLog {
    fn first_seen(&self, _: u64) -> Option<Timestamp> {
        Some(after(10))
    }

    fn proposal(&self, index: u64) -> Option<Bytes> {
        self.entries.lock().get(&index).cloned()
    }

    fn mark_rolled_back(&self) {
        self.is_rolled_back.store(true, Ordering::SeqCst);
    }
}

/// Member 0, whose witness store persists across restarts.
pub(super) struct Node {
    pub(super) witness: SigningHandle,
    others: Arc<StubPeers>,
    log: Arc<StubRaftLog>,
    pub(super) ledger: Ledger,
    machine: LedgerStateMachine,
    stop: watch::Sender<bool>,
    running: Vec<tokio::task::JoinHandle<()>>,
    files: Files,
    /// The ledger starts anew each time.
    _ledger: TempDir,
}

impl Node {
    pub(super) async fn start(folder: &Path, world: &TestSigners) -> Self {
        let (mut node, actor) = Self::idle(folder, world).await;
        node.run(actor);
        node
    }

    /// Starts a member that may sign: in its rollback check, the others report that they have none of its signatures.
    pub(super) async fn start_signing(folder: &Path, world: &TestSigners) -> Self {
        let node = Self::start(folder, world).await;
        node.pass_rollback_check().await;
        node
    }

    /// Creates a member without running its signing task, which is returned for the test to drive.
    pub(super) async fn idle(folder: &Path, world: &TestSigners) -> (Self, SigningTask) {
        let ledgers = tempfile::tempdir().unwrap();
        let ledger = world.ledger(ledgers.path());
        let (others, log) = (Arc::new(StubPeers::default()), Arc::new(StubRaftLog::default()));
        let Opened { store, share, state, files } = open(folder, world, 0).await;
        let log_and_peers =
            (Arc::clone(&log) as Arc<dyn LocalRaftLog>, Arc::clone(&others) as Arc<dyn PeerRpcClient>);
        let (actor, witness, recorder) =
            build_witness(world, 0, (store, share, state), &ledger, log_and_peers, |_| {});
        let (stop, stopped) = watch::channel(false);
        let running = vec![tokio::spawn(async move { recorder.run(stopped).await.unwrap() })];
        let machine = LedgerStateMachine::new(
            Arc::new(world.view.clone()),
            ledger.clone(),
            Arc::new(StubPeerRpcClient),
        );
        let node = Self { witness, others, log, ledger, machine, stop, running, files, _ledger: ledgers };
        (node, actor)
    }

    pub(super) fn run(&mut self, actor: SigningTask) {
        let running = actor.run(self.stop.subscribe());
        self.running.push(tokio::spawn(async move { running.await.unwrap() }));
    }

    /// Lets the rollback check pass, and waits until the member may sign.
    pub(super) async fn pass_rollback_check(&self) {
        (1..4).for_each(|member| self.set_rollback_reply(member, None));
        until("the end of the rollback check", || self.witness.may_sign()).await;
    }

    fn is_log_rolled_back(&self) -> bool {
        self.log.is_rolled_back.load(Ordering::SeqCst)
    }

    /// Commits an entry with the receipt of exchange `number`.
    pub(super) async fn commit_receipt(&self, world: &TestSigners, number: u8) -> AppliedEntryRecord {
        self.commit(world, world.command(number, Verdict::Released)).await
    }

    /// Commits an entry with `command`.
    pub(super) async fn commit(
        &self,
        world: &TestSigners,
        command: impl Clone + Into<Command>,
    ) -> AppliedEntryRecord {
        let state = self.ledger.state();
        let entry = Bytes::from(world.entry(0, &state, after(10), &[command]));
        let (index, position) = (state.sequence + 1, Bytes::from_static(b"position"));
        self.log.entries.lock().insert(index, entry.clone());
        let committed = CommittedEntry { index, proposal: Some(entry), position, membership: None };
        self.machine.apply(vec![committed]).await.unwrap();
        self.ledger.block(index).unwrap().unwrap()
    }

    /// Sets this node's latest signature that `member` reports in the rollback check.
    fn set_rollback_reply(&self, member: u16, newest: Option<&[u8]>) {
        self.others.rollback_replies.lock().insert(member, newest.map(<[u8]>::to_vec));
    }

    fn cannot_sign_because(&self, text: &str) -> bool {
        self.witness.cannot_sign_reason().is_some_and(|reason| reason.contains(text))
    }

    /// The sequences of the votes that this node has sent.
    fn voted_sequences(&self) -> Vec<u64> {
        self.others.received_votes.lock().iter().map(|received| received.vote.payload().sequence).collect()
    }

    /// Shuts the member down cleanly and closes its store.
    pub(super) async fn close(self) {
        self.stop.send_replace(true);
        for task in self.running {
            task.await.unwrap();
        }
        drop((self.witness, self.machine, self.ledger));
        self.files.close().await;
    }

    /// Like [`Self::close`], for a member created by [`Self::idle`].
    pub(super) async fn close_idle(self, actor: SigningTask) {
        drop(actor);
        self.close().await;
    }
}

/// Calls [`Node::idle`] with a new world and a new directory.
pub(super) async fn idle() -> (TestSigners, TempDir, Node, SigningTask) {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let (node, actor) = Node::idle(folder.path(), &world).await;
    (world, folder, node, actor)
}

/// A message that member 0 has signed with this signature number.
fn own_signature(world: &TestSigners, number: u64) -> Vec<u8> {
    world.vote(0, 40, |vote| vote.number = number).bytes().to_vec()
}

/// Returns `member`'s vote for all leaves of an entry.
pub(super) fn vote_for_all(
    world: &TestSigners,
    block: &AppliedEntryRecord,
    member: usize,
    number: u64,
) -> ReceivedVote {
    vote_for_leaves(world, block, member, number, 0..block.leaves.len())
}

/// Like [`vote_for_all`], but only for the leaves at `indexes`.
pub(super) fn vote_for_leaves(
    world: &TestSigners,
    block: &AppliedEntryRecord,
    member: usize,
    number: u64,
    indexes: std::ops::Range<usize>,
) -> ReceivedVote {
    world.ballot(member, block, &VoteBitmap::of(block.leaves.len(), indexes), number)
}

/// Returns the other three members' votes on an entry, each with its sender.
pub(super) fn quorum_votes(world: &TestSigners, block: &AppliedEntryRecord) -> Vec<(u16, ReceivedVote)> {
    [1, 2, 3].map(|member| (member, vote_for_all(world, block, member.into(), 1))).into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_lost_its_witness_database_abstains_from_elections() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let node = Node::start(folder.path(), &world).await;
    assert!(!node.is_log_rolled_back());
    node.close().await;
    std::fs::remove_dir_all(folder.path().join("witness")).unwrap();
    let node = Node::start(folder.path(), &world).await;
    assert!(
        node.cannot_sign_because("but found none") && node.is_log_rolled_back(),
        "{:?}",
        node.witness.cannot_sign_reason()
    );
    node.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_detects_its_rollback_stops_signing() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let node = Node::start_signing(folder.path(), &world).await;
    node.commit_receipt(&world, 1).await;
    until("a vote", || node.voted_sequences() == [1]).await;
    node.close().await;

    // A report of the member's own last signature number is no rollback, so it repeats its vote.
    let node = Node::start(folder.path(), &world).await;
    let block = node.commit_receipt(&world, 1).await;
    node.witness.receive(1, vec![vote_for_all(&world, &block, 1, 1)]);
    until("member 1's vote", || node.witness.newest(1).is_some()).await;
    let has_own_vote =
        || node.witness.votes(1).unwrap().iter().any(|received| *received.vote.signer() == world.key(0));
    assert!(!has_own_vote());
    node.set_rollback_reply(1, Some(&own_signature(&world, 1)));
    node.set_rollback_reply(2, None);
    until("the end of the rollback check", || node.witness.may_sign()).await;
    until("the member's own vote", has_own_vote).await;
    assert!(!node.is_log_rolled_back());
    // A late reply, which the check did not wait for, reports a higher signature number.
    node.set_rollback_reply(3, Some(&own_signature(&world, 2)));
    until("the detection of the rollback", || {
        node.cannot_sign_because("number 1") && node.cannot_sign_because("number 2")
    })
    .await;
    assert!(node.witness.is_closed() && node.is_log_rolled_back(), "the member abstains from elections too");
    node.close().await;

    // The member remembers the rollback after a restart, even if no peer reports it.
    let node = Node::start(folder.path(), &world).await;
    assert!(
        node.cannot_sign_because("rolled back") && node.is_log_rolled_back(),
        "{:?}",
        node.witness.cannot_sign_reason()
    );
    (1..4).for_each(|member| node.set_rollback_reply(member, None));
    node.commit_receipt(&world, 1).await;
    let second = node.commit_receipt(&world, 2).await;
    for (member, vote) in quorum_votes(&world, &second) {
        node.witness.receive(member, vec![vote]);
    }
    let certified = node.witness.certified(&second.leaves[0].exchange);
    let decided = tokio::time::timeout(EVENT_TIMEOUT, certified)
        .await
        .expect("the others' votes certify the exchange")
        .unwrap();
    assert!(
        node.witness.share(&decided).is_err()
            && node.voted_sequences().is_empty()
            && node.cannot_sign_because("rolled back")
    );
    node.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_its_own_signature_fences_a_member() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let node = Node::start(folder.path(), &world).await;
    let theirs = world.vote(2, 40, |vote| vote.number = 90);
    let forged = Signed::sign(*theirs.payload(), world.key(0), &world.identities[1]);
    node.set_rollback_reply(1, Some(forged.bytes()));
    node.set_rollback_reply(2, Some(theirs.bytes()));
    node.set_rollback_reply(3, Some(b"not a signed message"));
    until("the end of the rollback check", || node.witness.may_sign()).await;
    node.close().await;
    // The member also detects a rollback from a vote of its own that a peer merely forwards.
    let node = Node::start(folder.path(), &world).await;
    let block = node.commit_receipt(&world, 1).await;
    node.witness.receive(2, vec![vote_for_all(&world, &block, 0, 7)]);
    until("the detection of the rollback", || node.cannot_sign_because("number 7")).await;
    node.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_members_latest_signatures_survive_a_restart() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let node = Node::start(folder.path(), &world).await;
    assert_eq!((node.witness.newest(1), node.witness.newest(9)), (None, None));
    let (first, second) = (node.commit_receipt(&world, 1).await, node.commit_receipt(&world, 2).await);
    let (early, late) = (vote_for_all(&world, &first, 1, 4), vote_for_all(&world, &second, 1, 5));
    let latest_signature = Some(late.vote.bytes().to_vec());
    node.witness.receive(1, vec![late, early]);
    // The member records this even before it may sign.
    until("the record of member 1's latest signature", || node.witness.newest(1) == latest_signature).await;
    node.close().await;
    let node = Node::start(folder.path(), &world).await;
    assert_eq!(node.witness.newest(1), latest_signature);
    node.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaf_is_certified_only_once_its_votes_are_on_disk() {
    let (world, _folder, node, mut actor) = idle().await;
    let block = node.commit_receipt(&world, 1).await;
    let exchange = block.leaves[0].exchange;
    let touched = actor.count_votes(quorum_votes(&world, &block)).unwrap();
    // A concurrent request for the exchange may load its entry too.
    let edition = node.ledger.edition();
    actor.shared.engine(|engine| engine.load_block(edition, block.clone())).unwrap();
    assert!(!node.witness.is_certified(&exchange).unwrap(), "nothing is on disk");
    let mut certified = Box::pin(node.witness.certified(&exchange));
    assert!(futures::poll!(certified.as_mut()).is_pending());
    actor.certify(touched).await.unwrap();
    tokio::time::timeout(EVENT_TIMEOUT, certified).await.expect("the certificate wakes the waiter").unwrap();
    assert_eq!(actor.shared.store().certificate(&block).unwrap().len(), 3);
    node.close_idle(actor).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn awaited_rounds_are_listed_in_pages_newest_first() {
    let (world, _folder, node, mut actor) = idle().await;
    let mut promised: Vec<(u64, usize, ExchangeId)> =
        (1..=100).map(|number| (number, 0, ExchangeId::new([number as u8; 32]))).collect();
    for ordered in &promised {
        actor.shared.engine(|engine| engine.add_open_promise(*ordered));
    }
    promised.reverse();
    let mut cursor = None;
    for expected in promised.chunks(16) {
        let found = node.witness.contested(Duration::ZERO, |_| Duration::ZERO, cursor, 16, |_| true);
        assert!(found == expected, "{} found", found.len());
        cursor = found.last().copied();
    }
    // Those that were decided meanwhile are left out.
    let exchange = node.commit_receipt(&world, 1).await.leaves[0].exchange;
    actor.vote(1, 1).await.unwrap();
    actor.shared.engine(|engine| engine.add_open_promise((200, 0, exchange)));
    assert!(node.witness.contested(Duration::ZERO, |_| Duration::ZERO, None, 16, |_| true) == promised[..16]);
    assert!(!actor.shared.engine(|engine| engine.has_open_promise((200, 0, exchange))));
    node.close_idle(actor).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_rounds_timeout_starts_when_the_witness_reaches_it() {
    let (world, _folder, node, mut actor) = idle().await;
    let exchange = node.commit_receipt(&world, 1).await.leaves[0].exchange;
    actor.vote(1, 1).await.unwrap();
    let has_timed_out = |time: Duration| node.witness.round_timed_out(&exchange, |_| time);
    assert!(has_timed_out(Duration::MAX), "the first round always counts as timed out");
    let statement = |member| world.statement(member, (1, 2), after(20), |_| {});
    let opening = world.opening(1, &[0, 1, 2].map(statement), &[Verdict::Refused]);
    let block = node.commit(&world, Command::Round(opening)).await;
    assert_eq!(block.leaves[0].round, round(2));
    assert!(!has_timed_out(Duration::ZERO), "the witness has not reached round 2");
    actor.vote(2, 2).await.unwrap();
    assert!(has_timed_out(Duration::ZERO) && !has_timed_out(Duration::from_secs(3600)));
    node.close_idle(actor).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledgement_counts_also_where_the_evidence_cannot_be_read() {
    let (world, _folder, node, actor) = idle().await;
    let leaf = node.commit_receipt(&world, 1).await.leaves[0];
    let decided = node.ledger.exchange(&leaf.exchange).unwrap().unwrap();
    let mut record = store::pack(&decided).record;
    record.pop();
    let mut ops = store::WriteOps::new();
    ops.put(ColumnFamilySpec::new("exchanges"), leaf.exchange.as_bytes(), record);
    node.ledger.raw().1.write(ops, store::Durability::Buffered).await.unwrap();
    assert!(node.ledger.exchange(&leaf.exchange).is_err());
    let acknowledgement = world.acknowledgement(1, &leaf, |_| {});
    assert_eq!(
        actor.count_acknowledgements(vec![(1, acknowledgement.clone())]).await.unwrap(),
        BTreeSet::new()
    );
    let counted_acks = node.witness.acknowledgements(1).unwrap();
    assert_eq!(counted_acks.iter().map(Signed::bytes).collect::<Vec<_>>(), [acknowledgement.bytes()]);
    node.close_idle(actor).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_another_cluster_view_or_log_are_logged_once() {
    let (world, _folder, node, actor) = idle().await;
    let block = node.commit_receipt(&world, 1).await;
    let good = vote_for_all(&world, &block, 1, 1);
    let add = |from, vote: Vote| {
        let received = ReceivedVote { vote: world.sign(1, vote), ..good.clone() };
        actor.shared.engine(|engine| engine.count_vote(from, received)).unwrap()
    };
    let good_vote = *good.vote.payload();
    for vote in [Vote { epoch: 1, ..good_vote }, Vote { cluster: ClusterId::new([7; 32]), ..good_vote }] {
        assert!(matches!(add(2, vote), AddVoteResult::Forged), "no honest member sends it");
        assert!(!actor.shared.would_log(2, "vote"), "the forged vote has been logged");
    }
    let foreign = world.acknowledgement(1, &block.leaves[0], |acknowledgement| acknowledgement.epoch = 1);
    assert_eq!(actor.count_acknowledgements(vec![(3, foreign)]).await.unwrap(), BTreeSet::from([3]));
    assert!(!actor.shared.would_log(3, "acknowledgement"));
    let other_log_vote = Vote { log_root: Digest::of(b"another log"), ..good_vote };
    assert!(matches!(add(2, other_log_vote), AddVoteResult::New), "a valid vote counts, whoever forwards it");
    assert!(!actor.shared.would_log(2, "root"), "the conflicting root has been logged");
    node.close_idle(actor).await;
}
