//! Tests of truncating a forked log, across all three databases.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Span, Timestamp, Verdict};
use fairpost_proto::log_entry::{self, ClientCommand, Command};
use fairpost_proto::merkle;
use fairpost_witness::ledger::{LedgerState, MailOutcomeLookup as _, voting_round};
use fairpost_witness::signing::persistent_state::ReceiptArrivalRecord;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::{CommittedLeaderId, EntryPayload};

use super::mocks::{self, Disk, Durabilities, WAIT, fixed_clock, open, record_durabilities};
use crate::consensus::codec::Encode as _;
use crate::consensus::equivocation;
use crate::consensus::log_store::LogStore;
use crate::consensus::state_machine_trait::{CommittedEntry, ReplicatedStateMachine as _, Snapshot};
use crate::consensus::types::{Entry, LogId, Proposal, Vote};
use crate::host::background_work::PAUSE_CALLS;
use crate::keys::MissingKeyShare;
use crate::members::StubPeerRpcClient;
use crate::recovery::evidence_retention;
use crate::recovery::log_fork::equivocation::LogHeaderLookup;
use crate::recovery::log_fork::{self, CommandResubmitter, DivergentLogTruncation};
use crate::signing::misbehavior;
use crate::signing::store::Store as WitnessStore;
use crate::state_machine::{LedgerStateMachine, SnapshotEndIndexPolicy};
use crate::store::{self, DatabaseKind, Durability, Ledger, Writer};
use crate::testing::{LIFETIME, LedgerMessages, OpenLedger, TestSigners, after};

pub(super) struct Node {
    pub(super) world: TestSigners,
    pub(super) log: LogStore,
    pub(super) ledger: Ledger,
    pub(super) witness: WitnessStore,
    pub(super) machine: LedgerStateMachine,
    folder: tempfile::TempDir,
}

fn log_id(index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(1, 0), index)
}

impl Node {
    pub(super) async fn new() -> Self {
        let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
        let ledger = world.ledger(folder.path());
        let mut log = mocks::log(folder.path(), fixed_clock(7_000)).await;
        let witness = crate::testing::open(folder.path(), &world, 0).await.store;
        let machine = LedgerStateMachine::new(
            Arc::new(world.view.clone()),
            ledger.clone(),
            Arc::new(StubPeerRpcClient),
        );
        // Raft's own entries, which the ledger does not number.
        let blank = |index| Entry { log_id: log_id(index), payload: EntryPayload::Blank };
        log.blocking_append([blank(0), blank(1)]).await.unwrap();
        log.save_vote(&Vote::new_committed(1, 0)).await.unwrap();
        Self { world, log, ledger, witness, machine, folder }
    }

    /// Appends and applies the next log entry: a command, or an internal Raft entry if `command` is `None`.
    pub(super) async fn add(&mut self, index: u64, command: Option<Command>) {
        self.add_at(after(10 + index), index, command).await;
    }

    async fn add_at(&mut self, time: Timestamp, index: u64, command: Option<Command>) {
        let proposal =
            command.map(|command| Bytes::from(self.world.entry(0, &self.ledger.state(), time, &[command])));
        let payload = match &proposal {
            Some(proposal) => EntryPayload::Normal(Proposal(proposal.clone())),
            None => EntryPayload::Blank,
        };
        self.log.blocking_append([Entry { log_id: log_id(index), payload }]).await.unwrap();
        self.log.save_committed(Some(log_id(index))).await.unwrap();
        let position = log_id(index).encode().unwrap();
        let committed = CommittedEntry { index, proposal, position, membership: None };
        self.machine.apply(vec![committed]).await.unwrap();
    }

    /// Creates a node that has applied `entries` commands. They decide exchanges, one of them again in later rounds.
    pub(super) async fn with_commands(entries: u64) -> Self {
        let mut node = Self::new().await;
        for sequence in 1..=entries {
            let world = &node.world;
            let opening = |round| {
                let statement = |member| {
                    world.statement(member, (2, round), after(1100), |fields| {
                        fields.receipt = Some(after(900))
                    })
                };
                Command::Round(world.opening(
                    2,
                    &[statement(0), statement(1), statement(2)],
                    &[Verdict::Released],
                ))
            };
            let command = match sequence {
                1 => world.command(1, Verdict::Released).into(),
                2 => world.command(2, Verdict::Withdrawn).into(),
                3 => opening(2),
                4 => world.command(3, Verdict::Refused).into(),
                5 => opening(3),
                _ => world.command(4, Verdict::Released).into(),
            };
            node.add(sequence * 2, None).await;
            node.add(sequence * 2 + 1, Some(command)).await;
        }
        node
    }

    pub(super) fn records(&self) -> Vec<Vec<u8>> {
        let mut records = Vec::new();
        let read = self.ledger.records().unwrap().read::<store::Error>(None, &mut |record| {
            records.push(format!("{record:?}").into_bytes());
            Ok(())
        });
        read.unwrap();
        records
    }

    /// Stores a checkpoint at `sequence`.
    pub(super) async fn set_checkpoint(&self, sequence: u64) {
        self.witness.set_checkpoint(sequence);
        self.witness.put_certificates(&[]).await.unwrap();
    }

    /// Returns the state machine, with snapshots that end at the checkpoint.
    fn checkpointed_machine(&self) -> LedgerStateMachine {
        self.machine.clone().ending(SnapshotEndIndexPolicy::new(self.witness.clone(), self.log.clone()))
    }

    async fn last_log_id(&mut self) -> Option<LogId> {
        self.log.get_log_state().await.unwrap().last_log_id
    }

    pub(super) async fn truncate_fork(&self, to: u64) -> Result<usize, log_fork::Error> {
        log_fork::truncate_fork(to, &self.world.view, &self.ledger, &self.log, &self.witness).await
    }

    pub(super) async fn planned(&self) -> Option<u64> {
        log_fork::planned(&self.ledger, &self.log, &self.witness).await.unwrap()
    }

    /// Stores the receipt of exchange `number`, as having arrived at `seen`.
    async fn record_receipt(&self, number: u8, seen: Timestamp) -> ReceiptArrivalRecord {
        let ClientCommand { nro, evidence, .. } = self.world.command(number, Verdict::Released);
        let receipt = ReceiptArrivalRecord { seen_at: seen, nro_and_nrr: evidence.map(|nrr| (nro, nrr)) };
        self.witness.put_receipt(&self.world.exchange(number), &receipt).await.unwrap();
        receipt
    }

    /// Returns a task that drops evidence that is older than `period`.
    fn retention(&self, period: Span) -> evidence_retention::RetentionTask {
        self.ledger.advance_retention_time(self.ledger.state().time);
        evidence_retention::RetentionTask::new(self.ledger.clone(), self.witness.clone(), period)
    }

    /// Resubmits the commands of all truncated forks through a [`TestResubmitter`], and returns the ledger.
    async fn resubmit(self, time: Option<Timestamp>, false_acks: [bool; 3]) -> Ledger {
        let (view, ledger, witness) = (self.world.view.clone(), self.ledger.clone(), self.witness.clone());
        let false_acks = Arc::new(false_acks.map(AtomicBool::new));
        let resubmitter = TestResubmitter {
            node: Arc::new(tokio::sync::Mutex::new(self)),
            attempts: Arc::default(),
            time,
            false_acks,
        };
        let resubmission = log_fork::resubmit(Arc::new(view), ledger.clone(), witness, resubmitter);
        tokio::time::timeout(WAIT, resubmission)
            .await
            .expect("all truncated commands are resubmitted")
            .unwrap();
        ledger
    }
}

/// Takes a snapshot, and returns its last position in the Raft log and its records.
fn snapshot(machine: &LedgerStateMachine) -> (Option<Bytes>, Vec<Vec<u8>>) {
    let Snapshot { applied, source } = machine.snapshot().unwrap();
    let mut records = Vec::new();
    let read = source.read(&[], &mut |record| {
        records.push(record.to_vec());
        Ok(())
    });
    read.unwrap();
    (applied.position, records)
}

const ENTRIES: u64 = 6;

#[tokio::test]
async fn a_truncation_completes_after_a_kill_at_any_step() {
    for to in 0..=ENTRIES {
        let expected = Node::with_commands(to).await;
        for half_steps in 0..4 {
            let mut node = Node::with_commands(ENTRIES).await;
            assert_eq!(node.ledger.state().sequence, ENTRIES, "all entries are decided");
            node.log.plan(to).await.unwrap();
            // Simulate a kill after this many half steps. A step saves one entry in the witness store, and then undoes
            // it in the ledger.
            for half in 0..half_steps {
                let DivergentLogTruncation { last_retained_sequence: to, removed_entries: removed, position } =
                    log_fork::next_truncation_step(to, 1, &node.world.view, &node.ledger, &node.log).unwrap();
                if half % 2 == 0 {
                    node.witness.save_forked_entries(&removed).await.unwrap();
                } else {
                    node.ledger.undo(to, position).await.unwrap();
                }
            }
            assert_eq!(node.log.planned().unwrap(), Some(to));
            assert_eq!(node.planned().await, Some(to));
            let max_bytes = if half_steps % 2 == 0 { 1 } else { usize::MAX };
            let Node { world, ledger, log, witness, .. } = &node;
            let truncated_count =
                log_fork::truncate_fork_in_steps(max_bytes, to, &world.view, ledger, log, witness)
                    .await
                    .unwrap();
            assert_eq!(
                witness.times_left().unwrap(),
                1,
                "a truncation counts once, however many steps it takes"
            );
            assert_eq!(node.log.planned().unwrap(), None);
            // Raft's own entries precede the first command, and stay.
            let end = if to == 0 { 2 } else { to * 2 + 1 };
            assert_eq!(truncated_count as u64, ENTRIES * 2 + 1 - end);

            assert_eq!(node.records(), expected.records(), "to {to}, killed after {half_steps} half steps");
            assert_eq!(node.ledger.position().unwrap().unwrap(), log_id(end).encode().unwrap());
            assert_eq!(node.last_log_id().await, Some(log_id(end)));
            assert!((to + 1..=ENTRIES).all(|sequence| node.ledger.block(sequence).unwrap().is_none()));
            assert_eq!(node.log.read_committed().await.unwrap(), Some(log_id(end)));
            assert_eq!(
                node.log.read_vote().await.unwrap(),
                Some(Vote::new(1, 0)),
                "the vote is no longer committed"
            );
            for number in 1..=4 {
                let exchange = node.world.exchange(number);
                assert_eq!(
                    node.ledger.rounds(&exchange).unwrap(),
                    expected.ledger.rounds(&exchange).unwrap()
                );
            }
            let forked_count: usize = node.witness.exchanges_with_saved_evidence().unwrap().len();
            assert_eq!(forked_count, [4, 3, 3, 3, 2, 1, 0][to as usize], "exchanges after entry {to}");
            let openings = node.witness.left_openings().unwrap();
            let rounds: Vec<u32> = openings.iter().map(|(_, round)| round.get()).collect();
            assert_eq!(
                rounds,
                [2, 3][..2].split_at([0, 0, 0, 1, 1, 2, 2][to as usize]).1,
                "rounds opened after entry {to}"
            );

            // The log accepts different entries from there on.
            node.add(end + 1, Some(node.world.command(5, Verdict::Withdrawn).into())).await;
            node.add(end + 2, Some(node.world.command(6, Verdict::Refused).into())).await;
            let state = node.ledger.state();
            assert_eq!((state.sequence, node.last_log_id().await), (to + 2, Some(log_id(end + 2))));
            assert_eq!(merkle::root_from(&node.ledger, state.log.size()), Ok(state.log.root()));
        }
    }
}

#[tokio::test]
async fn each_truncation_step_is_bounded_in_size() {
    let node = Node::with_commands(ENTRIES).await;
    let step = |max_bytes| {
        log_fork::next_truncation_step(1, max_bytes, &node.world.view, &node.ledger, &node.log).unwrap()
    };
    let all = step(usize::MAX);
    assert_eq!((all.last_retained_sequence, all.removed_entries.len()), (1, 5));
    let [last, second_last, ..] = &all.removed_entries[..] else { panic!("five entries") };
    let signed_bytes = last.exchanges[0].nro.len() + last.exchanges[0].evidence.as_ref().unwrap().len();
    assert!(last.size() > signed_bytes, "{} bytes, {signed_bytes} of them signed", last.size());
    let two_entries_bytes = last.size() + second_last.size();
    for (max_bytes, count) in [(0, 1), (two_entries_bytes - 1, 1), (two_entries_bytes, 2)] {
        let DivergentLogTruncation { last_retained_sequence: to, removed_entries: removed, .. } =
            step(max_bytes);
        assert_eq!((to, removed.len() as u64), (ENTRIES - count, count), "at most {max_bytes} bytes");
    }
}

/// Appends commands to the node's own log. It refuses some attempts first, as a cluster without a leader would.
#[derive(Clone)]
struct TestResubmitter {
    node: Arc<tokio::sync::Mutex<Node>>,
    attempts: Arc<AtomicU64>,
    /// The time of all entries. If `None`, each entry's time follows from its index.
    time: Option<Timestamp>,
    /// Whether to acknowledge the next command without appending it: one flag each for a command with evidence, an
    /// expiry, and a round's opening or an operator's command.
    false_acks: Arc<[AtomicBool; 3]>,
}

impl TestResubmitter {
    fn take_false_ack(&self, kind: usize) -> bool {
        self.false_acks[kind].swap(false, Ordering::Relaxed)
    }

    async fn add(self, command: Command) {
        let mut node = self.node.lock().await;
        let index = node.last_log_id().await.unwrap().index + 1;
        node.add_at(self.time.unwrap_or_else(|| after(10 + index)), index, Some(command)).await;
    }
}

impl CommandResubmitter for TestResubmitter {
    fn bring_in(&self, command: ClientCommand) -> BoxFuture<'static, Result<(), String>> {
        if self.take_false_ack(usize::from(command.verdict == Verdict::Expired)) {
            return Box::pin(async { Ok(()) });
        }
        let (resubmitter, node) = (self.clone(), Arc::clone(&self.node));
        Box::pin(async move {
            let nro = Signed::<Nro>::parse(&command.nro).unwrap();
            resubmitter.add(command.into()).await;
            let standing = node.lock().await.ledger.standing(&nro.payload().terms.exchange()).unwrap();
            if standing.is_some() { Ok(()) } else { Err("it decides nothing".to_owned()) }
        })
    }

    fn due(&self, deadline: Timestamp) -> BoxFuture<'static, ()> {
        assert_eq!(deadline, after(LIFETIME));
        Box::pin(async {})
    }

    fn order(&self, command: Command) -> BoxFuture<'static, Result<(), String>> {
        if self.take_false_ack(2) {
            return Box::pin(async { Ok(()) });
        }
        let attempts = self.attempts.fetch_add(1, Ordering::Relaxed);
        let is_refused = match command {
            // The upgrade is refused repeatedly, so a revocation that did not wait for it would overtake it.
            Command::Upgrade(_) => attempts < 6,
            Command::Revoke(_) => false,
            _ => attempts.is_multiple_of(2),
        };
        if is_refused {
            return Box::pin(async { Err("nobody leads".into()) });
        }
        Box::pin(self.clone().add(command).map(Ok))
    }
}

#[tokio::test]
async fn a_truncated_round_is_opened_again() {
    let node = Node::with_commands(ENTRIES).await;
    let exchange = node.world.exchange(2);
    let before = leaves(&node.ledger, &exchange);
    assert_eq!(before.len(), 3);
    node.truncate_fork(1).await.unwrap();
    assert_eq!(leaves(&node.ledger, &exchange), []);
    let after = leaves(&node.resubmit(None, [false; 3]).await, &exchange);
    // The first round's leaf has its new entry's time. Later leaves depend only on the statements.
    assert_eq!(after[1..], before[1..]);
    assert_eq!(after[0].verdict, before[0].verdict);
}

#[tokio::test]
async fn truncated_operator_commands_are_resubmitted() {
    let mut node = Node::with_commands(ENTRIES).await;
    let certificate = node.world.recipient.chain.certificates()[0].clone();
    let upgrade = node.world.upgrade(FeatureLevel::NEWEST.get(), 3);
    let (revocation, unapproved_revocation) =
        (node.world.revocation(&node.world.recipient, 3), node.world.revocation(&node.world.sender, 1));
    for (index, command) in (100..).zip([upgrade, revocation, unapproved_revocation]) {
        node.add(index, Some(command)).await;
    }
    let (view, ledger) = (node.world.view.clone(), node.ledger.clone());
    let is_revoked = || ledger.is_revoked(&Digest::of(&certificate)).unwrap();
    assert!(is_revoked() && ledger.recorded_level(&view) == FeatureLevel::NEWEST);
    node.truncate_fork(1).await.unwrap();
    assert!(!is_revoked() && ledger.recorded_level(&view).get() == 1);
    assert_eq!(ledger.level(&view).get(), 5, "no truncation undoes level 5");
    assert_eq!(
        node.witness.left_commands().unwrap().len(),
        2,
        "a command with too few approvals is not saved"
    );
    node.resubmit(None, [false; 3]).await;
    assert!(is_revoked() && ledger.recorded_level(&view) == FeatureLevel::NEWEST);
}

#[tokio::test]
async fn a_truncated_opening_is_stored_without_unused_evidence() {
    const PADDING_BYTES: usize = 1 << 20;
    let mut node = Node::new().await;
    let mut opened_leaves = Vec::new();
    let verdicts =
        [Verdict::Released, Verdict::Refused, Verdict::Expired, Verdict::Withdrawn, Verdict::Withdrawn];
    for (number, verdict) in (1_u8..).zip(verdicts) {
        let index = u64::from(number) * 2;
        node.add(index, Some(node.world.command(number, Verdict::Withdrawn).into())).await;
        let exchange = node.world.exchange(number);
        let (world, first) = (&node.world, leaves(&node.ledger, &exchange)[0]);
        let clock = after(if verdict == Verdict::Expired { 1100 } else { 900 });
        let statements = [0, 1, 2].map(|member| {
            world.statement(member, (number, 2), clock, |fields| {
                fields.receipt = (verdict == Verdict::Released).then(|| after(900));
                // The last one is decided by a certificate.
                fields.certificate = (number == 5).then(|| world.certificate(first, &[0, 1, 2]));
            })
        });
        let mut opening = world.opening(number, &statements, &[verdict]);
        for evidence in [&mut opening.receipt, &mut opening.withdrawal, &mut opening.refusal] {
            evidence.get_or_insert_with(|| vec![0; PADDING_BYTES]);
        }
        node.add(index + 1, Some(Command::Round(opening))).await;
        let leaf = leaves(&node.ledger, &exchange)[1];
        assert_eq!(leaf.verdict, verdict);
        opened_leaves.push(leaf);
    }
    node.truncate_fork(0).await.unwrap();
    for leaf in opened_leaves {
        let opening = node.witness.left_opening(&leaf.exchange, leaf.round).unwrap().unwrap();
        assert!(opening.size() < PADDING_BYTES, "{}: {} bytes", leaf.verdict, opening.size());
        let nro = voting_round::nro(&opening).unwrap();
        let reopened_leaf =
            voting_round::open(&node.world.view, &nro, VotingRound::FIRST, &opening, leaf.time).unwrap();
        assert_eq!(reopened_leaf, leaf);
    }
}

#[tokio::test]
async fn a_mail_expires_if_its_receipt_is_resubmitted_too_late() {
    let mut node = Node::new().await;
    let verdicts = [Verdict::Released, Verdict::Withdrawn, Verdict::Released];
    for (number, verdict) in (1..).zip(verdicts) {
        let command = node.world.command(number, verdict);
        node.add(1 + u64::from(number), Some(command.into())).await;
    }
    let signed_log_size = node.ledger.state().log.size();
    node.truncate_fork(0).await.unwrap();
    let exchanges = [1, 2, 3].map(|number| node.world.exchange(number));
    // Deadline and grace have passed.
    let ledger = node.resubmit(Some(after(2 * LIFETIME)), [false; 3]).await;
    let decided = exchanges.map(|exchange| ledger.standing(&exchange).unwrap().unwrap().verdict);
    assert_eq!(decided, [Verdict::Expired, Verdict::Withdrawn, Verdict::Expired]);
    assert_eq!(
        ledger.state().log.size(),
        signed_log_size,
        "the log regains its signed size, below which the member signs nothing"
    );
}

#[tokio::test]
async fn a_falsely_acknowledged_command_is_resubmitted() {
    for (time, last) in [(None, Verdict::Released), (Some(after(2 * LIFETIME)), Verdict::Expired)] {
        let node = Node::with_commands(ENTRIES).await;
        let exchanges = [2, 3, 4].map(|number| node.world.exchange(number));
        // The truncated entries hold two exchanges, and the third round of another.
        node.truncate_fork(3).await.unwrap();
        let ledger = node.resubmit(time, [true; 3]).await;
        let decided = exchanges.map(|exchange| {
            let last = ledger.standing(&exchange).unwrap().expect("a verdict");
            (last.round.get(), last.verdict)
        });
        assert_eq!(decided, [(3, Verdict::Released), (1, Verdict::Refused), (1, last)]);
    }
}

fn leaves(ledger: &Ledger, exchange: &ExchangeId) -> Vec<Leaf> {
    ledger.rounds(exchange).unwrap().iter().map(|exchange| exchange.leaf).collect()
}

#[tokio::test]
async fn a_truncation_to_a_missing_entry_is_refused() {
    let mut node = Node::with_commands(ENTRIES).await;
    let error =
        log_fork::truncate_fork(ENTRIES + 1, &node.world.view, &node.ledger, &node.log, &node.witness)
            .await
            .unwrap_err();
    assert!(error.to_string().contains("its block"), "{error}");
    node.log.purge(log_id(9)).await.unwrap();
    let records = node.records();
    for to in 0..3 {
        let error = node.truncate_fork(to).await.unwrap_err();
        assert!(error.to_string().contains("is missing"), "{error}");
    }
    assert_eq!(node.records(), records, "nothing was changed");
    assert!(node.witness.exchanges_with_saved_evidence().unwrap().is_empty());
    node.log.plan(1).await.unwrap();
    node.log.drop_plan().await.unwrap();
    assert_eq!(node.log.planned().unwrap(), None, "for a ledger that was removed");
    // The last retained entry may be purged, as long as the later ones are not.
    node.truncate_fork(4).await.unwrap();
    assert_eq!((node.ledger.state().sequence, node.last_log_id().await), (4, Some(log_id(9))));
}

#[tokio::test]
async fn a_snapshot_cancels_a_planned_truncation() {
    let (other, mut node) = (Node::with_commands(4).await, Node::with_commands(3).await);
    log_fork::plan(2, &node.ledger, &node.log).await.unwrap();
    assert_eq!(node.planned().await, Some(2));
    // Raft purges the log before it installs the snapshot, and the node may be killed in between.
    node.log.purge(log_id(9)).await.unwrap();
    assert_eq!(node.planned().await, None);
    log_fork::plan(2, &node.ledger, &node.log).await.unwrap();
    let staging = node.ledger.stage().await.unwrap();
    let position = other.ledger.position().unwrap().map(Bytes::from);
    let ready = staging.finish(position, None, other.ledger.state()).await.unwrap();
    ready.install().await.unwrap();
    assert_eq!(node.planned().await, None);
    assert_eq!((node.log.planned().unwrap(), node.ledger.state().sequence), (None, 4));
}

#[tokio::test]
async fn a_later_checkpoint_cancels_a_planned_truncation() {
    let mut node = Node::with_commands(ENTRIES).await;
    node.set_checkpoint(2).await;
    log_fork::plan(2, &node.ledger, &node.log).await.unwrap();
    assert_eq!(node.planned().await, Some(2));
    // The node counts votes until it stops, so the checkpoint may advance and allow a purge.
    node.set_checkpoint(4).await;
    node.log.purge(log_id(7)).await.unwrap();
    assert_eq!(node.planned().await, None);
    assert_eq!((node.log.planned().unwrap(), node.ledger.state().sequence), (None, ENTRIES));
}

#[tokio::test]
async fn a_snapshot_up_to_an_earlier_entry_is_the_one_that_was_taken_then() {
    for to in 0..=ENTRIES {
        let (mut earlier_node, node) = (Node::with_commands(to).await, Node::with_commands(ENTRIES).await);
        if to < ENTRIES {
            // Raft's own entry before the next one.
            earlier_node.add(to * 2 + 2, None).await;
        }
        for node in [&earlier_node, &node] {
            node.set_checkpoint(to).await;
        }
        assert_eq!(
            snapshot(&node.checkpointed_machine()),
            snapshot(&earlier_node.checkpointed_machine()),
            "up to entry {to}"
        );
    }
}

#[tokio::test]
async fn a_snapshot_covers_the_whole_ledger_if_the_log_is_purged_past_the_checkpoint() {
    let mut node = Node::with_commands(ENTRIES).await;
    let (machine, last_position) =
        (node.checkpointed_machine(), Some(log_id(ENTRIES * 2 + 1).encode().unwrap()));
    node.set_checkpoint(4).await;
    // Purge up to the checkpoint, and then past it: a receiver could no longer continue from the checkpoint.
    node.log.purge(log_id(9)).await.unwrap();
    assert_eq!(snapshot(&machine).0, Some(log_id(10).encode().unwrap()));
    node.log.purge(log_id(11)).await.unwrap();
    assert_eq!(snapshot(&machine).0, last_position);
    node.set_checkpoint(5).await;
    assert_eq!(snapshot(&machine).0, last_position, "a snapshot never ends before an earlier one");
}

#[tokio::test]
async fn a_truncation_is_planned_only_after_the_ledger_is_synced() {
    let node = Node::with_commands(2).await;
    log_fork::plan(2, &node.ledger, &node.log).await.unwrap();
    assert_eq!(node.log.planned().unwrap(), Some(2));
    node.log.drop_plan().await.unwrap();
    // A closed ledger cannot be synced.
    node.ledger.close().await.unwrap();
    log_fork::plan(1, &node.ledger, &node.log).await.unwrap_err();
    assert_eq!(node.log.planned().unwrap(), None, "a power cut could leave a ledger without that entry");
}

#[tokio::test]
async fn a_truncated_entry_still_proves_equivocation() {
    let node = Node::with_commands(2).await;
    node.truncate_fork(0).await.unwrap();
    let Node { world, log, folder, .. } = node;
    let first_entry = |seconds, leader| {
        let entry = world.entry(
            leader,
            &LedgerState::empty(),
            after(seconds),
            &[world.command(1, Verdict::Released)],
        );
        // The entry's position in the Raft log does not matter.
        let payload = EntryPayload::Normal(Proposal(Bytes::from(entry)));
        Entry { log_id: LogId::new(CommittedLeaderId::new(2, 1), 40), payload }
    };
    let assert_finds_equivocation = |log: &LogStore| {
        assert!(equivocation::find(log, &[first_entry(13, 0)]).unwrap().is_none(), "the same entry");
        assert!(equivocation::find(log, &[first_entry(14, 1)]).unwrap().is_none(), "another leader's entry");
        let [stored, found] = equivocation::find(log, &[first_entry(14, 0)])
            .unwrap()
            .expect("two conflicting entries of one leader");
        assert_eq!((stored.payload().time, found.payload().time), (after(13), after(14)));
    };
    assert_finds_equivocation(&log);
    drop(log);
    assert_finds_equivocation(&mocks::log(folder.path(), fixed_clock(1)).await);
}

#[tokio::test]
async fn only_conflicting_headers_prove_equivocation() {
    let node = Node::with_commands(2).await;
    let world = &node.world;
    let options = misbehavior::Options { trust: Arc::new(world.trust()), clock: || after(20) };
    let (_, blame) = misbehavior::MisbehaviorRecorder::open(options, node.witness.clone()).unwrap();
    let (view, ledger, log) = (Arc::new(world.view.clone()), node.ledger.clone(), node.log.clone());
    let lookup = LogHeaderLookup { view, ledger, log, blame: blame.clone() };
    // A header for the first entry, signed by `leader`.
    let first_header = |leader, seconds| {
        let command = world.command(1, Verdict::Released);
        log_entry::head(&world.entry(leader, &LedgerState::empty(), after(seconds), &[command])).unwrap()
    };
    let forged =
        Signed::sign(*first_header(0, 14).payload(), *first_header(0, 14).signer(), &world.identities[1]);
    for harmless in [first_header(0, 13), first_header(1, 14), forged] {
        assert_eq!(lookup.compare(std::slice::from_ref(&harmless)).unwrap().len(), 0, "{harmless:?}");
    }
    assert_eq!(blame.records(), []);
    let conflicting_times = |seconds| {
        let others = lookup.compare(&[first_header(1, 14), first_header(0, seconds)]).unwrap();
        others.iter().map(|header| header.payload().time).collect::<Vec<_>>()
    };
    assert_eq!(conflicting_times(14), [after(13)]);
    assert_eq!(blame.records().len(), 1);
    assert!(blame.is_blamed(0));
    // The header still counts after its entry is truncated.
    assert_eq!(lookup.log.cut_off().len(), 0);
    node.truncate_fork(0).await.unwrap();
    assert_eq!((conflicting_times(15), lookup.log.cut_off().len()), (vec![after(13)], 2));
}

#[tokio::test]
async fn each_truncated_fork_keeps_its_own_evidence() {
    let mut node = Node::new().await;
    let exchange = node.world.exchange(1);
    let receipt = node.record_receipt(1, after(9)).await;
    let answers = [Verdict::Withdrawn, Verdict::Refused].map(|verdict| node.world.command(1, verdict));
    for answer in &answers {
        // Each in the exchange's first round.
        let index = node.last_log_id().await.unwrap().index + 1;
        node.add(index, Some(answer.clone().into())).await;
        assert_eq!(leaves(&node.ledger, &exchange).len(), 1);
        node.truncate_fork(0).await.unwrap();
    }
    let saved_commands = node.witness.saved_evidence(&exchange).unwrap();
    assert!(
        saved_commands.len() == 2 && answers.iter().all(|answer| saved_commands.contains(answer)),
        "{saved_commands:?}"
    );
    assert_eq!(node.witness.receipt(&exchange).unwrap(), Some(receipt));
}

#[tokio::test]
async fn the_witness_store_syncs_erasures_and_latest_signatures() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let db = open(&folder.path().join("witness"), WitnessStore::COLUMNS).await;
    let durabilities = Durabilities::default();
    let disk = Disk(db.clone(), record_durabilities(&durabilities));
    let (writer, _) = Writer::start_with(disk, DatabaseKind::Witness, |_| {}).unwrap();
    let mut share =
        MissingKeyShare { commitment: world.view.constitution().commitment.clone(), damage: None };
    let (witness, _) = WitnessStore::open(db, writer, &mut share).await.unwrap();
    durabilities.lock().clear();
    witness.note(KeyId::new([7; 32]), 1, &[1]);
    witness.write_newest().await.unwrap();
    witness.drop_signed(&[], 2).await.unwrap();
    assert_eq!(*durabilities.lock(), [Durability::Synced; 2]);
}

#[tokio::test]
async fn retention_drops_evidence_from_the_witness_store_too() {
    let mut node = Node::with_commands(ENTRIES).await;
    let id = |number| node.world.exchange(number);
    let [reopened, refused, last] = [2, 3, 4].map(id);
    let receipt = node.record_receipt(3, after(12)).await;
    node.truncate_fork(1).await.unwrap();
    for (index, number, verdict) in
        [(4, 2, Verdict::Withdrawn), (5, 3, Verdict::Refused), (6, 4, Verdict::Released)]
    {
        node.add(index, Some(node.world.command(number, verdict).into())).await;
    }
    let saved_count = |exchange| node.witness.saved_evidence(exchange).unwrap().len();
    assert_eq!([&reopened, &refused, &last].map(saved_count), [3, 1, 1]);
    assert_eq!(node.witness.left_openings().unwrap().len(), 2);

    // Drops the evidence of exchanges that were decided at least a second before the last entry.
    node.retention(Span::from_seconds(1)).drop_expired(256).await.unwrap();
    assert_eq!([&reopened, &refused, &last].map(saved_count), [0, 0, 1]);
    assert_eq!(node.witness.left_openings().unwrap().len(), 0);
    assert_eq!(
        node.witness.receipt(&refused).unwrap(),
        Some(ReceiptArrivalRecord { nro_and_nrr: None, ..receipt })
    );
    let retained_receipt = node.witness.receipt(&last).unwrap().unwrap();
    assert!(retained_receipt.nro_and_nrr.is_some(), "{retained_receipt:?}");
    assert_eq!((node.witness.kept_from().unwrap(), node.ledger.kept_from().unwrap()), (4, 4));
}

#[tokio::test]
async fn erasures_are_rare_and_only_after_a_drop() {
    let node = Node::with_commands(ENTRIES).await;
    // Each call creates a new task, as after a restart. The minimum interval between erasures is ten seconds.
    let retention = || node.retention(Span::from_seconds(300));
    let drop_until = async |seconds: u64| {
        node.ledger.advance_retention_time(after(300 + seconds));
        retention().drop_expired(256).await.unwrap();
    };
    let erases = async |seconds| retention().erase_if_needed(after(seconds)).await.unwrap();
    assert!(!erases(0).await);
    drop_until(13).await;
    assert!(erases(0).await && !erases(50).await);
    drop_until(15).await;
    assert!(!erases(9).await && erases(10).await);
}

#[tokio::test]
async fn retention_yields_to_requests_between_steps() {
    let node = Node::with_commands(ENTRIES).await;
    let retention = node.retention(Span::from_seconds(300));
    node.ledger.advance_retention_time(after(10_000));
    retention.drop_expired(1).await.unwrap();
    let pauses = PAUSE_CALLS.take();
    assert!(pauses >= 2 * (ENTRIES as usize - 1), "{pauses} pauses in the ledger and the witness store");
    assert!(retention.erase_if_needed(after(10_000)).await.unwrap());
    assert!(PAUSE_CALLS.get() >= 3, "a pause after each compacted column");
}

#[tokio::test]
async fn retention_drops_the_evidence_of_undecided_mails() {
    let mut node = Node::with_commands(ENTRIES).await;
    let id = |number| node.world.exchange(number);
    let [decided, reopened, last, undecided] = [1, 2, 4, 5].map(id);
    for number in [1, 5] {
        node.record_receipt(number, after(12)).await;
    }
    // The cluster's log has only the first of these exchanges, and then one that has expired.
    node.truncate_fork(1).await.unwrap();
    let expired = node.world.command(6, Verdict::Expired);
    node.add_at(after(2 * LIFETIME), 4, Some(expired.into())).await;

    let has_signed_receipt =
        |exchange| node.witness.receipt(exchange).unwrap().unwrap().nro_and_nrr.is_some();
    let fork_record_counts = || {
        (
            node.witness.exchanges_with_saved_evidence().unwrap().len(),
            node.witness.left_openings().unwrap().len(),
        )
    };
    for (retention, is_kept, expected_counts) in [(LIFETIME + 1, true, (3, 2)), (LIFETIME, false, (0, 0))] {
        node.retention(Span::from_seconds(retention)).drop_undecided(2).await.unwrap();
        assert_eq!([&decided, &last, &undecided].map(has_signed_receipt), [true, is_kept, is_kept]);
        assert_eq!(
            (fork_record_counts(), node.witness.saved_evidence(&reopened).unwrap().is_empty()),
            (expected_counts, !is_kept)
        );
    }
    assert_eq!(
        node.witness.receipt(&undecided).unwrap(),
        Some(ReceiptArrivalRecord { seen_at: after(12), nro_and_nrr: None })
    );
}

#[tokio::test]
async fn retention_drops_undecided_mails_across_batches() {
    let mut node = Node::new().await;
    for number in 1..=12 {
        node.record_receipt(number, after(12)).await;
    }
    let expired = node.world.command(7, Verdict::Expired);
    node.add_at(after(2 * LIFETIME), 2, Some(expired.into())).await;
    node.retention(Span::from_seconds(LIFETIME)).drop_undecided(5).await.unwrap();
    let is_kept = |number: &u8| {
        let receipt = node.witness.receipt(&node.world.exchange(*number)).unwrap();
        receipt.unwrap().nro_and_nrr.is_some()
    };
    let kept_numbers: Vec<u8> = (1..=12).filter(is_kept).collect();
    assert_eq!(kept_numbers, [7], "only the mail with a verdict keeps its receipt");

    // A receipt that arrives after the ledger has dropped the mail's evidence is dropped too.
    let retention = node.retention(Span::from_millis(0));
    retention.drop_expired(256).await.unwrap();
    node.record_receipt(7, after(12)).await;
    retention.drop_undecided(5).await.unwrap();
    assert!(!is_kept(&7));
}
