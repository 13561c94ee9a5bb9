//! Tests of when a forked server restarts to truncate its log.

use std::sync::Arc;

use bytes::Bytes;
use openraft::storage::RaftLogStorageExt as _;
use openraft::{CommittedLeaderId, EntryPayload};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::truncation::Node;
use crate::consensus::types::{Entry, LogId, Proposal};
use crate::host::conditions::Conditions;
use crate::recovery::log_fork::restart_limit::RestartLimiter;
use crate::testing::until;

const CHECKPOINT: u64 = 2;

/// One run of a server that has just found that its log is a fork after the checkpoint.
struct ForkedServer {
    conditions: Conditions,
    fork_point: watch::Sender<Option<u64>>,
    restart: watch::Sender<Option<u64>>,
    _tasks: JoinSet<()>,
}

impl ForkedServer {
    fn start(node: &Node, was_unlocked_by_hand: bool) -> Self {
        let (conditions, restart) = (Conditions::default(), watch::Sender::default());
        let fork_point = watch::Sender::new(Some(CHECKPOINT));
        let limiter = RestartLimiter {
            view: Arc::new(node.world.view.clone()),
            ledger: node.ledger.clone(),
            log: node.log.clone(),
            witness: node.witness.clone(),
            conditions: conditions.clone(),
            was_unlocked_by_hand: Box::new(move || was_unlocked_by_hand),
            fork_point: fork_point.clone(),
            restart: restart.clone(),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn(async { limiter.run().await.unwrap() });
        Self { conditions, fork_point, restart, _tasks: tasks }
    }

    /// Waits until the server restarts, or returns the alarm that it raises instead.
    async fn alarm(&self) -> Option<String> {
        let has_decided = || self.restart.borrow().is_some() || !self.conditions.all().is_empty();
        until("a restart or an alarm", has_decided).await;
        let alarm = self.conditions.all().pop().map(|(_, text)| text);
        assert_eq!(*self.restart.borrow(), alarm.is_none().then_some(CHECKPOINT));
        alarm
    }
}

async fn forked_node() -> Node {
    let node = Node::with_commands(4).await;
    node.set_checkpoint(CHECKPOINT).await;
    node
}

#[tokio::test]
async fn a_forked_server_restarts_once_an_hour() {
    let node = forked_node().await;
    assert_eq!(ForkedServer::start(&node, false).alarm().await, None);
    node.truncate_fork(CHECKPOINT).await.unwrap();
    let alarm = ForkedServer::start(&node, false).alarm().await.unwrap();
    assert!(alarm.contains("within the last hour") && alarm.contains("Restart it"), "{alarm}");
    assert_eq!(node.planned().await, Some(CHECKPOINT), "the next start truncates");
}

#[tokio::test]
async fn a_forked_server_does_not_restart_for_large_branches() {
    let mut node = forked_node().await;
    let entries = (10..75).map(|index| Entry {
        log_id: LogId::new(CommittedLeaderId::new(1, 0), index),
        payload: EntryPayload::Normal(Proposal(Bytes::from(vec![0; 1 << 20]))),
    });
    node.log.blocking_append(entries).await.unwrap();
    let alarm = ForkedServer::start(&node, false).alarm().await.unwrap();
    assert!(alarm.contains("so large"), "{alarm}");
}

#[tokio::test]
async fn a_later_checkpoint_cancels_a_postponed_truncation() {
    let node = forked_node().await;
    let server = ForkedServer::start(&node, true);
    let alarm = server.alarm().await.unwrap();
    assert!(alarm.contains("unlocked by hand"), "{alarm}");
    assert_eq!(node.log.planned().unwrap(), Some(CHECKPOINT));

    node.set_checkpoint(CHECKPOINT + 1).await;
    until("the resumption of fork detection", || server.fork_point.borrow().is_none()).await;
    assert_eq!((node.log.planned().unwrap(), *server.restart.borrow()), (None, None));
    assert_eq!(server.conditions.all(), []);
}
