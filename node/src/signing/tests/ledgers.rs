//! Tests of a member whose ledger is lost, or restored from a snapshot.

use std::collections::BTreeSet;

use bytes::Bytes;
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::Verdict;
use fairpost_proto::log_entry::{ClientCommand, Command, Entry};
use fairpost_witness::ledger::{
    self, AppliedEntryRecord, DecidedMailRecord, LedgerRebuilder, LedgerState, MailOutcomeLookup as _,
    MerkleRootAtEntry, UnverifiedSnapshotMetadata,
};
use fairpost_witness::messages::ReceivedVote;
use fairpost_witness::signing::vote_tally::{Tally, VoteBitmap};
use futures::future::BoxFuture;

use super::single_member::{Node, idle, quorum_votes, vote_for_all, vote_for_leaves};
use super::*;
use crate::consensus::state_machine_trait::{AppliedPosition, SnapshotRecords, SnapshotStager as _};
use crate::signing::log_checkpoint;
use crate::signing::store::ForkedLogEntry;
use crate::state_machine::LedgerStateMachine;
use crate::testing::MemoryLedger;

#[tokio::test(flavor = "multi_thread")]
async fn checkpoint_votes_survive_a_restart() {
    let (world, folder, node, mut actor) = idle().await;
    node.commit_receipt(&world, 1).await;
    // The repeated command decides nothing, so this entry has no leaf to certify.
    let block = node.commit_receipt(&world, 1).await;
    assert_eq!((block.sequence, block.leaves.len()), (2, 0));
    let touched = actor.count_votes(quorum_votes(&world, &block)).unwrap();
    assert_eq!(node.witness.checkpoint(), 0, "nothing is on disk");
    actor.certify(touched).await.unwrap();
    assert_eq!(node.witness.checkpoint(), 2);
    // A member's later vote for another log does not undo its vote for the checkpoint.
    let longer = AppliedEntryRecord { log_size: block.log_size + 1, ..block.clone() };
    let touched = actor.count_votes(vec![(3, vote_for_all(&world, &longer, 3, 2))]).unwrap();
    assert_eq!(touched, BTreeSet::from([2]), "the later vote is counted");
    assert_eq!(signers(&world, &block, &node.witness.votes(2).unwrap()), BTreeSet::from([1, 2, 3]));
    node.close_idle(actor).await;
    let stored = async |store: &Store| (store.checkpoint(), store.certificate(&block).unwrap().len());
    assert_eq!(with_store(folder.path(), &world, stored).await, (2, 3));
}

/// The members that, by `votes`, have signed exactly the log that ends with `block`.
fn signers(world: &TestSigners, block: &AppliedEntryRecord, votes: &[ReceivedVote]) -> BTreeSet<u16> {
    fairpost_witness::signing::log_checkpoint::signers(&world.view, &MerkleRootAtEntry::from(block), votes)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_vote_still_counts_for_the_checkpoint() {
    let (world, _folder, node, mut actor) = idle().await;
    let block = node.commit_receipt(&world, 1).await;
    let exchange = block.leaves[0].exchange;
    // Member 3 first votes for no leaf. Its second vote completes the leaf's quorum, so all votes are stored again.
    let empty_block = AppliedEntryRecord { leaves: Vec::new(), ..block.clone() };
    let longer = AppliedEntryRecord { log_size: block.log_size + 1, ..block.clone() };
    let first = vec![
        (1, vote_for_all(&world, &block, 1, 1)),
        (2, vote_for_all(&world, &block, 2, 1)),
        (3, vote_for_all(&world, &empty_block, 3, 1)),
    ];
    for (votes, certified) in [(first, false), (vec![(3, vote_for_all(&world, &longer, 3, 2))], true)] {
        let touched = actor.count_votes(votes).unwrap();
        actor.certify(touched).await.unwrap();
        let stored = actor.shared.store().certificate(&block).unwrap();
        let stored: Vec<ReceivedVote> = stored.iter().map(ReceivedVote::from).collect();
        for votes in [stored, node.witness.votes(1).unwrap()] {
            assert_eq!(signers(&world, &block, &votes), BTreeSet::from([1, 2, 3]));
        }
        assert_eq!(
            (node.witness.checkpoint(), node.witness.is_certified(&exchange).unwrap()),
            (1, certified)
        );
    }
    // A tally that is loaded from disk counts the later vote too.
    let tally = actor.shared.stored_state.tally(block, true).unwrap();
    assert_eq!((tally.votes().count(), tally.certified(&world.view).len()), (3, 1));
    node.close_idle(actor).await;
}

/// Peers that return these votes, and confirm that any snapshot is committed.
struct ConfirmingPeers(Vec<ReceivedVote>);

impl PeerRpcClient for ConfirmingPeers {
    fn votes(&self, _: u64) -> BoxFuture<'static, Vec<ReceivedVote>> {
        let votes = self.0.clone();
        Box::pin(async { votes })
    }

    fn committed(&self, _: UnverifiedSnapshotMetadata) -> BoxFuture<'static, usize> {
        Box::pin(async { 3 })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_receiver_can_prove_its_checkpoint() {
    let (world, _folder, node, actor) = idle().await;
    // The entry's time is in the past on any clock, and its command decides nothing.
    let (mut other, early) = (MemoryLedger::new(), Timestamp::from_seconds(1).unwrap());
    let [invalid, ..] = sample_commands(&world);
    other.order(&world, early, &[invalid]);
    let block = &other.blocks[0];
    let votes = [1, 2, 3].map(|member| vote_for_all(&world, block, member, 1));

    let (feed, records) = SnapshotRecords::channel();
    for (kind, record) in [(3, other.state.to_bytes()), (1, block.to_bytes())] {
        feed.try_send(Some(Bytes::from([&[kind][..], &record].concat()))).unwrap();
    }
    feed.try_send(None).unwrap();
    // Raft's encoding of a position: term, node and index.
    let position = [0, 0, block.index].map(u64::to_be_bytes).concat();
    let applied = AppliedPosition { position: Some(Bytes::from(position)), membership: None };
    let (view, peers) = (Arc::new(world.view.clone()), Arc::new(ConfirmingPeers(votes.to_vec())));
    let machine = LedgerStateMachine::new(view, node.ledger.clone(), peers);
    machine.stage(applied, records).await.unwrap().install().await.unwrap();

    assert_eq!((node.ledger.last_snapshot_sequence(), node.ledger.state().sequence), (1, 1));
    let bytes = |votes: &[ReceivedVote]| {
        votes.iter().map(|received| received.vote.bytes().to_vec()).collect::<Vec<_>>()
    };
    assert_eq!(bytes(&node.witness.votes(1).unwrap()), bytes(&votes));
    drop((actor, machine));
    node.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ledger_confirms_only_its_own_history_at_a_raft_index() {
    let (world, _folder, node, actor) = idle().await;
    let (none, first) = (LedgerState::empty().history, node.commit_receipt(&world, 1).await.history);
    let second = node.commit_receipt(&world, 2).await.history;
    let had = |index, sequence, history| node.ledger.had(index, sequence, &history).unwrap();
    // Each entry's Raft index equals its sequence.
    assert!(had(0, 0, none) && had(1, 1, first) && had(2, 2, second) && had(9, 2, second));
    for (index, sequence, history) in
        [(1, 0, none), (1, 1, second), (2, 1, first), (1, 2, second), (2, 3, second), (9, u64::MAX, none)]
    {
        assert!(!had(index, sequence, history), "entry {sequence} at {index}");
    }
    node.close_idle(actor).await;
}

/// One command that decides nothing, and two that decide something each.
fn sample_commands(world: &TestSigners) -> [ClientCommand; 3] {
    let (withdrawn, released) = (world.command(1, Verdict::Withdrawn), world.command(2, Verdict::Released));
    [ClientCommand { nro: b"no NRO".to_vec(), ..withdrawn.clone() }, withdrawn, released]
}

#[tokio::test(flavor = "multi_thread")]
async fn votes_on_a_replaced_entry_permit_no_share() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let node = Node::start_signing(folder.path(), &world).await;
    let [invalid, withdrawn, released] = sample_commands(&world);
    for command in [withdrawn.clone(), released] {
        let block = node.commit(&world, command).await;
        let votes = [1, 2, 3].map(|member| vote_for_all(&world, &block, member, block.sequence));
        node.witness.receive(1, votes.to_vec());
        let certified = node.witness.certified(&block.leaves[0].exchange);
        let decided = tokio::time::timeout(EVENT_TIMEOUT, certified)
            .await
            .expect("the votes certify the exchange")
            .unwrap();
        assert_eq!(node.witness.share(&decided).unwrap().0, block.leaves[0].verdict);
    }
    // After a truncation, the withdrawal takes the position that the release had.
    node.ledger.undo(0, Bytes::from_static(b"position")).await.unwrap();
    node.commit(&world, invalid).await;
    let exchange = node.commit(&world, withdrawn).await.leaves[0].exchange;
    let standing = node.ledger.standing(&exchange).unwrap().unwrap();
    assert_eq!((standing.sequence, standing.leaf_index), (2, 0));
    let share = node.witness.share(&standing);
    assert!(matches!(share, Err(Error::Refused(RefusalToSign::NotCertified))), "{share:?}");
    assert!(!node.witness.is_certified(&exchange).unwrap());
    let decided = node.ledger.exchange(&exchange).unwrap().unwrap();
    assert!(node.witness.certificate(&decided).unwrap().is_none());
    node.close().await;
}

/// Verifies and stages a snapshot of `other` in `ledger`.
async fn stage(
    ledger: &Ledger,
    other: &MemoryLedger,
    world: &TestSigners,
) -> (store::StagedLedger, LedgerState) {
    let retention = world.view.parameters().retention;
    let mut staging = ledger.stage().await.unwrap();
    let mut rebuild = LedgerRebuilder::new(&other.state.to_bytes(), retention, after(20)).unwrap();
    for block in &other.blocks {
        staging.put_block(&rebuild.block(&block.to_bytes()).unwrap()).await.unwrap();
        for leaf in &block.leaves {
            let exchange = other.exchanges[&leaf.exchange].to_bytes();
            staging.put_exchange(&rebuild.exchange(&exchange).unwrap()).await.unwrap();
        }
    }
    (staging, rebuild.finish().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_contradicts_newly_applied_entries_is_not_installed() {
    let world = TestSigners::new();
    let mut other = MemoryLedger::new();
    for command in sample_commands(&world) {
        other.order(&world, after(10), &[command]);
    }
    let [invalid, withdrawn, _] = sample_commands(&world);
    for (local_command, is_consistent) in [(withdrawn, false), (invalid, true)] {
        let folder = tempfile::tempdir().unwrap();
        let (node, actor) = Node::idle(folder.path(), &world).await;
        let (staging, state) = stage(&node.ledger, &other, &world).await;
        let local_block = node.commit(&world, local_command).await;
        let ready = staging.finish(None, None, state).await.unwrap();
        assert_eq!(ready.check().is_ok(), is_consistent);
        match ready.install().await {
            Ok(()) => assert!(is_consistent && node.ledger.state().sequence == 3),
            Err(error) => {
                assert!(!is_consistent && error.to_string().contains("fork detected"), "{error}");
                assert_eq!(
                    (node.ledger.block(1).unwrap(), node.ledger.last_snapshot_sequence()),
                    (Some(local_block), 0)
                );
            }
        }
        node.close_idle(actor).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_has_every_round_of_an_exchange() {
    let (world, _folder, node, actor) = idle().await;
    let contested = node.commit(&world, world.command(1, Verdict::Withdrawn)).await.leaves[0].exchange;
    let statements = [1, 2, 3].map(|member| world.statement(member, (1, 2), after(20), |_| {}));
    node.commit(&world, Command::Round(world.opening(1, &statements, &[Verdict::Withdrawn]))).await;
    let other = node.commit(&world, world.command(2, Verdict::Refused)).await.leaves[0].exchange;

    let another = tempfile::tempdir().unwrap();
    let (from, to) = (&node.ledger, world.ledger(another.path()));
    let retention = world.view.parameters().retention;
    let (mut state, mut records) = (Vec::new(), Vec::new());
    let read = from.records().unwrap().read::<store::Error>(None, &mut |record| {
        match record {
            store::SnapshotRecord::State(bytes) => state = bytes.to_vec(),
            store::SnapshotRecord::Block(bytes) => records.push((true, bytes.to_vec())),
            store::SnapshotRecord::Exchange(bytes) => records.push((false, bytes.to_vec())),
            store::SnapshotRecord::Held(_) => panic!("the receiver has no records to omit"),
        }
        Ok(())
    });
    read.unwrap();
    let mut rebuild = LedgerRebuilder::new(&state, retention, after(20)).unwrap();
    let mut staging = to.stage().await.unwrap();
    for (is_block, bytes) in records {
        if is_block {
            staging.put_block(&rebuild.block(&bytes).unwrap()).await.unwrap();
        } else {
            let exchange = rebuild.exchange(&bytes).unwrap();
            let previous_round = staging.round(&exchange.leaf.exchange).unwrap().map_or(0, VotingRound::get);
            assert_eq!(previous_round + 1, exchange.leaf.round.get());
            staging.put_exchange(&exchange).await.unwrap();
        }
    }
    let ready = staging.finish(None, None, rebuild.finish().unwrap()).await.unwrap();
    ready.install().await.unwrap();
    let rounds = to.rounds(&contested).unwrap();
    assert_eq!((rounds.len(), &rounds), (2, &from.rounds(&contested).unwrap()));
    assert_eq!(to.exchange(&contested).unwrap(), from.exchange(&contested).unwrap());
    assert_eq!(to.rounds(&other).unwrap(), from.rounds(&other).unwrap());

    // Retention drops the evidence of every round, and keeps the leaves.
    let late = after(20).plus(retention);
    let entry = Entry::parse(&world.entry(0, &to.state(), late, &[world.command(2, Verdict::Refused)]));
    let applied = ledger::apply(&world.view, &to.state(), &entry.unwrap(), 99, &to).unwrap().unwrap();
    to.commit(Bytes::from_static(b"position"), None, Some(&applied)).await.unwrap();
    assert_eq!(to.drop_due(retention, 1).await.unwrap().dropped, 0, "an entry's time alone erases nothing");
    to.set_retention_time(late);
    while to.drop_due(retention, 1).await.unwrap().more {}
    let dropped = to.rounds(&contested).unwrap();
    assert!(
        dropped.iter().all(|record| record.dropped == Some(late) && record.nro.is_empty()),
        "{dropped:?}"
    );
    let leaves = |rounds: &[DecidedMailRecord]| rounds.iter().map(|record| record.leaf).collect::<Vec<_>>();
    assert_eq!(leaves(&dropped), leaves(&rounds));
    node.close_idle(actor).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reapplied_certified_entry_wakes_its_waiters() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let exchange = world.exchange(1);
    for first in [true, false] {
        // Its ledger starts anew each time.
        let node = Node::start_signing(folder.path(), &world).await;
        let mut certified = Box::pin(node.witness.certified(&exchange));
        assert!(futures::poll!(certified.as_mut()).is_pending());
        let block = node.commit_receipt(&world, 1).await;
        if first {
            let votes = [1, 2, 3].map(|member| vote_for_all(&world, &block, member, 1));
            node.witness.receive(1, votes.to_vec());
        }
        tokio::time::timeout(EVENT_TIMEOUT, certified)
            .await
            .expect("the certificate wakes the waiter")
            .unwrap();
        node.close().await;
    }
}

/// Certifies an exchange, and then discards the ledger but not the witness store. Returns the exchange's block.
async fn certify_and_lose(folder: &Path, world: &TestSigners) -> AppliedEntryRecord {
    let (node, mut actor) = Node::idle(folder, world).await;
    let block = node.commit_receipt(world, 1).await;
    let touched = actor.count_votes(quorum_votes(world, &block)).unwrap();
    actor.certify(touched).await.unwrap();
    node.close_idle(actor).await;
    block
}

/// The certified leaf that the node reports in its statement for round 2.
async fn stated_leaf(node: &Node, world: &TestSigners, exchange: &ExchangeId) -> Leaf {
    node.pass_rollback_check().await;
    let statement = request_statement(&node.witness, exchange, 2).await.unwrap();
    let certificate = statement.payload().certificate.as_ref().expect("the certificate");
    certificate.check(&world.view).unwrap();
    *certificate.leaf()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_reports_a_certificate_of_a_lost_ledger() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let block = certify_and_lose(folder.path(), &world).await;
    // On a truncated branch, an entry without leaves had the same log root.
    let empty = AppliedEntryRecord { leaves: Vec::new(), ..block.clone() };
    let forked_entry = ForkedLogEntry {
        block: empty,
        seen: after(10),
        exchanges: Vec::new(),
        openings: Vec::new(),
        commands: Vec::new(),
    };
    with_store(folder.path(), &world, async |store| {
        store.save_forked_entries(&[forked_entry]).await.unwrap()
    })
    .await;

    let node = Node::start(folder.path(), &world).await;
    let exchange = node.commit(&world, world.command(1, Verdict::Withdrawn)).await.leaves[0].exchange;
    assert_eq!(stated_leaf(&node, &world, &exchange).await, block.leaves[0]);
    node.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_that_the_ledger_does_not_have_is_not_passed_over_in_a_statement() {
    let world = TestSigners::new();
    // The exchange was certified in another log: in its second entry, or at the same position as here.
    for skipped in [0, 1] {
        let (folder, mut other) = (tempfile::tempdir().unwrap(), MemoryLedger::new());
        for (number, verdict) in [(2, Verdict::Refused), (1, Verdict::Withdrawn)].into_iter().skip(skipped) {
            other.order(&world, after(11), &[world.command(number, verdict)]);
        }
        let certified = (Tally::new(other.blocks.last().unwrap().clone()), VoteBitmap::of(1, [0]));
        let put = async |store: &Store| store.put_certificates(&[certified]).await.unwrap();
        with_store(folder.path(), &world, put).await;

        let node = Node::start_signing(folder.path(), &world).await;
        let exchange = node.commit_receipt(&world, 1).await.leaves[0].exchange;
        let result = node.witness.statement(&exchange, round(2)).await;
        let elsewhere = RefusalToSign::CertifiedBlockMissing { round: VotingRound::FIRST };
        assert!(matches!(&result, Err(Error::Refused(refusal)) if *refusal == elsewhere), "{result:?}");
        node.close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn votes_that_came_with_a_snapshot_are_not_taken_for_those_on_another_logs_entry() {
    let (world, folder) = (TestSigners::new(), tempfile::tempdir().unwrap());
    let certified = certify_and_lose(folder.path(), &world).await;
    // The snapshot's last entry has the same sequence but two leaves, and the quorum has voted only for the second.
    let mut other = MemoryLedger::new();
    other.order(&world, after(10), &[1, 2].map(|number| world.command(number, Verdict::Withdrawn)));
    let block = other.blocks[0].clone();
    assert_eq!((block.sequence, block.leaves.len()), (certified.sequence, 2));

    let (mut node, actor) = Node::idle(folder.path(), &world).await;
    let (mut staging, state) = stage(&node.ledger, &other, &world).await;
    let votes = [1, 2, 3].map(|member| vote_for_leaves(&world, &block, member, 2, 1..2));
    staging.put_checkpoint_votes(log_checkpoint::keep(&world.view, block, &votes));
    staging.finish(None, None, state).await.unwrap().install().await.unwrap();
    assert_eq!((node.ledger.last_snapshot_sequence(), node.witness.votes(1).unwrap().len()), (1, 3));

    node.run(actor);
    let leaf = certified.leaves[0];
    assert_eq!(stated_leaf(&node, &world, &leaf.exchange).await, leaf);
    node.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promise_stores_the_previous_rounds_opening() {
    let world = TestSigners::new();
    for has_checkpoint in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let node = Node::start_signing(folder.path(), &world).await;
        let exchange = node.commit_receipt(&world, 1).await.leaves[0].exchange;
        let statements = [1, 2, 3].map(|member| world.statement(member, (1, 2), after(20), |_| {}));
        let opening = Command::Round(world.opening(1, &statements, &[Verdict::Withdrawn]));
        let opened = node.commit(&world, opening.clone()).await;
        if has_checkpoint {
            // With a checkpoint, a quorum has the opening in its logs, so the member need not store it.
            for member in 1..4_u16 {
                let vote = vote_for_leaves(&world, &opened, member.into(), 1, 0..0);
                node.witness.receive(member, vec![vote]);
            }
            until("the checkpoint at the opening", || node.witness.checkpoint() == 2).await;
        }
        request_statement(&node.witness, &exchange, 3).await.unwrap();
        node.close().await;

        // The ledger is lost, and is restored from members that never had round 2.
        let stored_openings = with_store(folder.path(), &world, async |store| {
            let keys = store.left_openings().unwrap().into_iter();
            let openings =
                keys.map(|(exchange, round)| store.left_opening(&exchange, round).unwrap().unwrap());
            openings.map(Command::Round).collect::<Vec<_>>()
        });
        let stored_openings = stored_openings.await;
        if has_checkpoint {
            assert_eq!(stored_openings, []);
            continue;
        }
        assert_eq!(stored_openings, [opening]);
        let node = Node::start(folder.path(), &world).await;
        node.commit_receipt(&world, 1).await;
        assert_eq!(node.commit(&world, stored_openings[0].clone()).await.leaves, opened.leaves);
        node.close().await;
    }
}

#[tokio::test]
async fn an_entry_is_verified_in_parallel() {
    let cluster = super::cluster::Cluster::start().await;
    let (world, (machine, ledger)) = (&cluster.world, cluster.net.machines.lock()[0].clone());
    let mut commands: Vec<_> = (0..70).map(|number| world.command(number, Verdict::Released)).collect();
    *commands[40].evidence.as_mut().unwrap().last_mut().unwrap() ^= 1;
    commands[69] = world.command(0, Verdict::Withdrawn);

    let applied =
        machine.compute_effects(&world.entry(0, &ledger.state(), after(10), &commands), 1).unwrap().unwrap();
    assert_eq!(crate::host::stages::PEAK_THREADS.get(), 4);
    let decided: Vec<_> = applied.block.leaves.iter().map(|leaf| (leaf.exchange, leaf.verdict)).collect();
    let expected =
        (0..69).filter(|number| *number != 40).map(|number| (world.exchange(number), Verdict::Released));
    assert_eq!(decided, Vec::from_iter(expected));
}
