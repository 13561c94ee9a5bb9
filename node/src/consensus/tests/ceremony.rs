//! Tests of the key ceremony's log under a leader that accepts messages but commits none.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::proposal_approval::ApprovedProposal;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::mocks::{
    self, Hub, HubTransport, WAIT, allow_elections, fixed_clock, members, options, pin_leader,
};
use crate::consensus::signed_election_votes::tests::electorate;
use crate::consensus::{RaftHandle, start};
use crate::key_ceremony::leader_liveness_probe::ProbeRequester;
use crate::key_ceremony::service::{PeerTransport, RaftProposer};
use crate::key_ceremony::state_machine::KeyCeremonyStateMachine;
use crate::key_ceremony::testing;
use crate::testing::{TestSigners, until};

/// Connects the members' proposers.
#[derive(Default)]
struct CeremonyNetwork {
    /// A member that receives messages, but never orders or answers them.
    unresponsive: Mutex<Option<u16>>,
    proposers: Mutex<Vec<(u16, RaftProposer)>>,
}

/// One member's connection to the others.
struct CeremonyTransport {
    network: Arc<CeremonyNetwork>,
    own_id: u16,
}

impl PeerTransport for CeremonyTransport {
    fn submit(&self, member: u16, message: Vec<u8>) -> BoxFuture<'static, Result<String, String>> {
        let proposers = self.network.proposers.lock();
        let target = proposers.iter().find(|(id, _)| *id == member).map(|(_, proposer)| proposer.clone());
        let (is_unresponsive, own_id) = (*self.network.unresponsive.lock() == Some(member), self.own_id);
        Box::pin(async move {
            if is_unresponsive {
                return std::future::pending().await;
            }
            target.ok_or("no such member")?.submit(ProbeRequester::Member(own_id), message, true).await
        })
    }

    fn suspect(&self, suspicions: Vec<Vec<u8>>, message: Vec<u8>) -> BoxFuture<'static, ()> {
        let (network, own_id) = (Arc::clone(&self.network), self.own_id);
        Box::pin(async move {
            let unresponsive = *network.unresponsive.lock();
            for (id, proposer) in
                network.proposers.lock().iter().filter(|(id, _)| *id != own_id && Some(*id) != unresponsive)
            {
                proposer
                    .hear(own_id, &suspicions, message.clone())
                    .unwrap_or_else(|fault| panic!("{id}: {fault}"));
            }
        })
    }
}

struct Node {
    proposer: RaftProposer,
    _folder: tempfile::TempDir,
}

/// Starts four members with a key ceremony's Raft log.
async fn start_members(world: &TestSigners, network: &Arc<CeremonyNetwork>) -> Vec<Node> {
    let proposal = Proposal::new("ours", world.view.constitution().draft()).unwrap();
    let (hub, mut nodes) = (Arc::new(Hub::new(4)), Vec::new());
    for id in 1..=4_u16 {
        let folder = tempfile::tempdir().unwrap();
        let log_store = mocks::log(folder.path(), fixed_clock(1)).await;
        let log = KeyCeremonyStateMachine::new(&proposal, ApprovedProposal::new(proposal.clone()));
        let (own_id, transport) = (u64::from(id), HubTransport { from: id.into(), hub: Arc::clone(&hub) });
        let consensus =
            start(options(own_id), electorate(own_id, 4), log_store, Arc::new(log.clone()), transport)
                .await
                .unwrap();
        hub.add(consensus.clone());
        let proposer = RaftProposer::new(
            consensus,
            log,
            Arc::new(CeremonyTransport { network: Arc::clone(network), own_id: id }),
        );
        tokio::spawn(proposer.clone().pass_on());
        network.proposers.lock().push((id, proposer.clone()));
        nodes.push(Node { proposer, _folder: folder });
    }
    for node in &nodes {
        node.proposer.consensus.initialize(members(4)).await.unwrap();
    }
    nodes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_members_leader_probes_are_queued_and_bounded() {
    let (world, network) = (TestSigners::new(), Arc::new(CeremonyNetwork::default()));
    let nodes = start_members(&world, &network).await;
    let proposer = &nodes[0].proposer;
    let ((started_sender, started), (release, released)) = (oneshot::channel(), mpsc::channel::<()>());
    let member = ProbeRequester::Member(2);
    let first = proposer.run_queued(member, move || {
        started_sender.send(()).unwrap();
        released.recv()
    });
    let others = async {
        started.await.unwrap();
        for number in 0..100_u8 {
            proposer.hear(2, &[], vec![number]).unwrap();
        }
        // Probes take their slots before they are parsed, and the slots are limited.
        assert_eq!(proposer.leader_probes.running_count(), 8);
        assert!(futures::poll!(std::pin::pin!(proposer.run_queued(member, || ()))).is_pending());
        drop(release);
    };
    let (first, ()) = tokio::join!(first, others);
    first.unwrap().unwrap_err();
    until("the end of the leader probes", || proposer.leader_probes.running_count() == 0).await;
    for node in nodes {
        node.proposer.consensus.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_does_not_order_a_message_is_replaced() {
    let (world, network) = (TestSigners::new(), Arc::new(CeremonyNetwork::default()));
    let nodes = start_members(&world, &network).await;
    let leader_of = |node: &Node| node.proposer.consensus.leader().map(|leader| leader.id as u16);
    let mut state = testing::state(&world, "ours");
    let first = testing::begin(&mut state, &world);
    // A leader that orders the message is not suspected, whoever asks for a leader probe.
    until("a leader", || {
        nodes.iter().all(|node| leader_of(node).is_some_and(|leader| Some(leader) == leader_of(&nodes[0])))
    })
    .await;
    let (started_at, progress_timeout) = (Instant::now(), nodes[0].proposer.consensus.progress_timeout());
    nodes[0].proposer.order_with_retry(ProbeRequester::Own, first.clone());
    let attempt = |node: &Node| node.proposer.log.ceremony().progress().attempt;
    let submission = async {
        while nodes[0].proposer.submit(ProbeRequester::Own, first.clone(), false).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(WAIT, submission).await.expect("the leader orders the first message");
    until("the first attempt", || nodes.iter().all(|node| attempt(node) == 1)).await;
    nodes[1].proposer.hear(1, &[], first).unwrap();
    until("the end of the leader probes", || {
        nodes.iter().all(|node| node.proposer.leader_probes.running_count() == 0)
    })
    .await;
    // Unless the machine was so busy that the leader missed the timeout.
    let in_time = started_at.elapsed() < progress_timeout;
    assert!(!in_time || nodes.iter().all(|node| node.proposer.consensus.suspicions().is_empty()));

    let handles: Vec<&RaftHandle> = nodes.iter().map(|node| &node.proposer.consensus).collect();
    let unresponsive = pin_leader(&handles).await.0 as u16;
    handles.iter().for_each(|node| allow_elections(node, true));
    *network.unresponsive.lock() = Some(unresponsive);
    let others: Vec<&Node> =
        (1..).zip(&nodes).filter(|(id, _)| *id != unresponsive).map(|(_, node)| node).collect();
    let second = testing::begin(&mut state, &world);
    // The sender retries until its message is in the log.
    let resubmit = || others[0].proposer.order_with_retry(ProbeRequester::Operators, second.clone());
    let has_new_leader = || {
        resubmit();
        others.iter().all(|node| leader_of(node).is_some_and(|leader| leader != unresponsive))
    };
    until("another leader", has_new_leader).await;
    let has_second_attempt = || {
        resubmit();
        others.iter().all(|node| attempt(node) == 2)
    };
    until("the second attempt", has_second_attempt).await;
    for node in nodes {
        node.proposer.consensus.shutdown().await;
    }
}
