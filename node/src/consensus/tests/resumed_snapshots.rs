//! Tests of resuming a snapshot transfer when the receiver already has a part of the snapshot.

use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use fairpost_proto::ids::Verdict;
use fairpost_witness::ledger::UnverifiedSnapshotMetadata;
use fairpost_witness::messages::ReceivedVote;
use futures::future::BoxFuture;

use super::truncation::Node;
use crate::consensus::state_machine_trait::{
    ReplicatedStateMachine as _, Snapshot, SnapshotRecords, SnapshotStager as _, StagedSnapshot,
};
use crate::members::PeerRpcClient;
use crate::state_machine::LedgerStateMachine;
use crate::store::Ledger;
use crate::testing::{LIFETIME, TestSigners, after};

const ENTRIES: u64 = 6;

/// Three members that have voted for every entry of these ledgers, and confirm that any snapshot is committed.
struct ConfirmingPeers(Vec<Ledger>);

impl PeerRpcClient for ConfirmingPeers {
    fn votes(&self, sequence: u64) -> BoxFuture<'static, Vec<ReceivedVote>> {
        let world = TestSigners::new();
        let blocks = self.0.iter().filter_map(|ledger| ledger.block(sequence).unwrap());
        let votes = blocks.flat_map(|block| {
            [0, 1, 2].map(|member| {
                let vote = world.vote(member, sequence, |vote| {
                    (vote.log_size, vote.log_root) = (block.log_size, block.log_root);
                });
                ReceivedVote { vote, leaves: Vec::new() }
            })
        });
        Box::pin(ready(votes.collect()))
    }

    fn committed(&self, _: UnverifiedSnapshotMetadata) -> BoxFuture<'static, usize> {
        Box::pin(ready(3))
    }
}

/// Returns `node`'s state machine, with peers that have voted for the ledgers of `confirmed`.
fn machine(node: &Node, confirmed: &[&Node]) -> LedgerStateMachine {
    let ledgers = confirmed.iter().map(|other| other.ledger.clone()).collect();
    let view = Arc::new(node.world.view.clone());
    LedgerStateMachine::new(view, node.ledger.clone(), Arc::new(ConfirmingPeers(ledgers)))
        .with_clock(|| after(LIFETIME))
}

/// Sends a snapshot, but at most `max_messages` of its records and its end marker. Returns the number of records that
/// the sender had to send, and the snapshot if it was staged.
async fn send(
    from: &Node,
    to: &LedgerStateMachine,
    max_messages: usize,
) -> (usize, Option<Box<dyn StagedSnapshot>>) {
    let Snapshot { applied, source } = from.machine.snapshot().unwrap();
    let mut messages = Vec::new();
    let read = source.read(&to.held(), &mut |record| {
        messages.push(Some(Bytes::copy_from_slice(record)));
        Ok(())
    });
    read.unwrap();
    let count = messages.len();
    messages.push(None);
    let (feed, records) = SnapshotRecords::channel();
    let feeding = async move {
        for record in messages.into_iter().take(max_messages) {
            // A receiver that has refused the snapshot closes the channel.
            let _ = feed.send(record).await;
        }
    };
    let (staged, ()) = tokio::join!(to.stage(applied, records), feeding);
    (count, staged.ok())
}

#[tokio::test]
async fn an_interrupted_snapshot_is_resumed() {
    let (leader, receiver) = (Node::with_commands(ENTRIES).await, Node::new().await);
    let machine = machine(&receiver, &[&leader]);
    let (total, partial) = send(&leader, &machine, 4).await;
    assert!(partial.is_none(), "an interrupted snapshot is not staged");
    // The ledger's state has arrived, and three records after it.
    let mut remaining = total - 4;
    while remaining > 0 {
        // Each attempt repeats the state and says what is omitted, which leaves room for one new record.
        let (count, partial) = send(&leader, &machine, 3).await;
        assert_eq!((count, partial.is_none()), (remaining + 2, true));
        remaining -= 1;
    }
    let (count, staged_snapshot) = send(&leader, &machine, usize::MAX).await;
    assert_eq!(count, 2, "the receiver has all records");
    staged_snapshot.unwrap().install().await.unwrap();
    assert_eq!(receiver.records(), leader.records());
}

#[tokio::test]
async fn a_snapshot_omits_records_that_the_receiver_has() {
    for receiver_entries in 1..=ENTRIES {
        let (leader, receiver) =
            (Node::with_commands(ENTRIES).await, Node::with_commands(receiver_entries).await);
        let machine = machine(&receiver, &[&leader]);
        let (count, staged_snapshot) = send(&leader, &machine, usize::MAX).await;
        // Each entry here has one exchange.
        assert_eq!(count as u64, 2 + 2 * (ENTRIES - receiver_entries));
        staged_snapshot.unwrap().install().await.unwrap();
        assert_eq!(receiver.records(), leader.records());
        assert_eq!(receiver.ledger.state().history, leader.ledger.state().history);
    }
}

#[tokio::test]
async fn a_snapshot_tells_the_clusters_level() {
    let (mut leader, receiver) = (Node::with_commands(2).await, Node::with_commands(1).await);
    let upgrade = leader.world.upgrade(2, 3);
    leader.add(6, Some(upgrade)).await;
    leader.add(7, Some(leader.world.command(5, Verdict::Withdrawn).into())).await;
    let machine = machine(&receiver, &[&leader]);
    send(&leader, &machine, usize::MAX).await.1.unwrap().install().await.unwrap();
    assert_eq!(receiver.ledger.recorded_level(&receiver.world.view).get(), 2);
    assert_eq!(receiver.records(), leader.records());
}

#[tokio::test]
async fn another_leaders_false_partial_snapshot_is_replaced() {
    let (leader, mut liar) = (Node::with_commands(ENTRIES).await, Node::new().await);
    for (index, number) in [(2, 7), (3, 8)] {
        liar.add(index, Some(liar.world.command(number, Verdict::Withdrawn).into())).await;
    }
    let receiver = Node::new().await;
    let machine = machine(&receiver, &[&leader, &liar]);
    assert!(send(&liar, &machine, 4).await.1.is_none());
    let (_, staged_snapshot) = send(&leader, &machine, usize::MAX).await;
    staged_snapshot.unwrap().install().await.unwrap();
    assert_eq!(receiver.records(), leader.records());
}
