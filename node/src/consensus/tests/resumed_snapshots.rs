//! Tests of resuming a snapshot transfer when the receiver already has a part of the snapshot.

use std::future::ready;
use std::sync::Arc;

use bytes::Bytes;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::Verdict;
use futures::future::BoxFuture;

use super::truncation::Node;
use crate::consensus::state_machine_trait::{
    ReplicatedStateMachine as _, Snapshot, SnapshotRecords, SnapshotStager as _, StagedSnapshot,
};
use crate::ledger::UnverifiedSnapshotMetadata;
use crate::members::PeerRpcClient;
use crate::messages::ReceivedVote;
use crate::state_machine::LedgerStateMachine;
use crate::store::Ledger;
use crate::testing::{LIFETIME, World, after};

const ENTRIES: u64 = 6;

/// Three members that have signed the logs of these ledgers, and had all that is said of them.
struct Vouching(Vec<Ledger>);

impl PeerRpcClient for Vouching {
    fn votes(&self, sequence: u64) -> BoxFuture<'static, Vec<ReceivedVote>> {
        let world = World::new();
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

/// The machine of a server to which members vouch for what these have.
fn machine(of: &Node, vouched: &[&Node]) -> LedgerStateMachine {
    let ledgers = vouched.iter().map(|node| node.ledger.clone()).collect();
    let view = Arc::new(of.world.view.clone());
    LedgerStateMachine::new(view, of.ledger.clone(), Arc::new(Vouching(ledgers)))
        .with_clock(|| after(LIFETIME))
}

/// Sends a snapshot that breaks off after so many records. Gives how many there would be, and what came of it.
async fn send(from: &Node, to: &LedgerStateMachine, most: usize) -> (usize, Option<Box<dyn StagedSnapshot>>) {
    let Snapshot { applied, source } = from.machine.snapshot().unwrap();
    let mut sent = Vec::new();
    let read = source.read(&to.held(), &mut |record| {
        sent.push(Some(Bytes::copy_from_slice(record)));
        Ok(())
    });
    read.unwrap();
    let count = sent.len();
    sent.push(None);
    let (feed, records) = SnapshotRecords::channel();
    let feeding = async move {
        for record in sent.into_iter().take(most) {
            // Whoever has refused it takes no more.
            let _ = feed.send(record).await;
        }
    };
    let (staged, ()) = tokio::join!(to.stage(applied, records), feeding);
    (count, staged.ok())
}

#[tokio::test]
async fn an_interrupted_snapshot_is_resumed() {
    let (leader, returning) = (Node::with(ENTRIES).await, Node::new().await);
    let machine = machine(&returning, &[&leader]);
    let (all, none) = send(&leader, &machine, 4).await;
    assert!(none.is_none(), "it broke off");
    // The state came, and three records behind it.
    let mut left = all - 4;
    while left > 0 {
        // The state again, and what is there; then one more.
        let (count, none) = send(&leader, &machine, 3).await;
        assert_eq!((count, none.is_none()), (left + 2, true));
        left -= 1;
    }
    let (count, whole) = send(&leader, &machine, usize::MAX).await;
    assert_eq!(count, 2, "all is there");
    whole.unwrap().install().await.unwrap();
    assert_eq!(returning.records(), leader.records());
}

#[tokio::test]
async fn a_snapshot_omits_records_that_the_receiver_has() {
    for has in 1..=ENTRIES {
        let (leader, returning) = (Node::with(ENTRIES).await, Node::with(has).await);
        let machine = machine(&returning, &[&leader]);
        let (count, whole) = send(&leader, &machine, usize::MAX).await;
        // Each entry here has one exchange.
        assert_eq!(count as u64, 2 + 2 * (ENTRIES - has));
        whole.unwrap().install().await.unwrap();
        assert_eq!(returning.records(), leader.records());
        assert_eq!(returning.ledger.state().history, leader.ledger.state().history);
    }
}

#[tokio::test]
async fn a_snapshot_tells_the_clusters_level() {
    let (mut leader, returning) = (Node::with(2).await, Node::with(1).await);
    let upgrade = leader.world.upgrade(2, 3);
    leader.add(6, Some(upgrade)).await;
    leader.add(7, Some(leader.world.command(5, Verdict::Withdrawn).into())).await;
    let machine = machine(&returning, &[&leader]);
    send(&leader, &machine, usize::MAX).await.1.unwrap().install().await.unwrap();
    assert_eq!(returning.ledger.level(&returning.world.view), FeatureLevel::SECOND);
    assert_eq!(returning.records(), leader.records());
    // Versions that know no levels don't open it any more.
    let identity = std::fs::read_to_string(returning.path().join("node.json")).unwrap();
    assert!(identity.contains("\"format\": 5"), "{identity}");
}

#[tokio::test]
async fn only_an_installed_snapshot_records_level_5() {
    let (mut leader, returning) = (Node::with(2).await, Node::with(1).await);
    let upgrade = leader.world.upgrade(5, 3);
    leader.add(6, Some(upgrade)).await;
    leader.add(7, Some(leader.world.command(5, Verdict::Withdrawn).into())).await;
    let machine = machine(&returning, &[&leader]);
    let staged_snapshot = send(&leader, &machine, usize::MAX).await.1.unwrap();
    assert!(!returning.ledger.uses_direct_rounds(&returning.world.view));
    staged_snapshot.install().await.unwrap();
    assert!(returning.ledger.uses_direct_rounds(&returning.world.view));
}

#[tokio::test]
async fn another_leaders_false_partial_snapshot_is_replaced() {
    let (leader, mut liar) = (Node::with(ENTRIES).await, Node::new().await);
    for (index, number) in [(2, 7), (3, 8)] {
        liar.add(index, Some(liar.world.command(number, Verdict::Withdrawn).into())).await;
    }
    let returning = Node::new().await;
    let machine = machine(&returning, &[&leader, &liar]);
    assert!(send(&liar, &machine, 4).await.1.is_none());
    let (_, whole) = send(&leader, &machine, usize::MAX).await;
    whole.unwrap().install().await.unwrap();
    assert_eq!(returning.records(), leader.records());
}
