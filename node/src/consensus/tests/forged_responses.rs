//! Tests of a Byzantine member's forged responses to a candidate, a leader, and the sender of a snapshot.

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use openraft::network::RPCOption;
use openraft::{CommittedLeaderId, RaftNetwork as _, RaftNetworkFactory as _, Snapshot, SnapshotMeta};
use tokio::sync::watch;
use tokio::time::timeout;

use super::mocks::{
    WAIT, fixed_clock, is_running, log, members, open_machine, options, peer_state, wait_for_published_vote,
    with_attachment,
};
use crate::consensus::message::{
    self, AppendRequest, AppendResponse, ElectionRequest, ElectionResponse, InstallResponse, MessageHeader,
};
use crate::consensus::message_filter::AHEAD;
use crate::consensus::network::{Network, OutgoingSnapshots};
use crate::consensus::signed_election_votes::tests::{electorate, granted};
use crate::consensus::snapshot::SnapshotData;
use crate::consensus::state_machine_trait::{self, RecordSink, SnapshotSource};
use crate::consensus::transport::{Error, Transport};
use crate::consensus::types::{LogId, Vote};
use crate::consensus::{Member, start};

/// How the Byzantine member forges its responses.
#[derive(Clone, Copy, PartialEq)]
enum Lie {
    /// It votes without a signed grant.
    Ungranted,
    /// It votes with the grant of another term.
    WrongTermGrant,
    /// It claims to have voted in term `u64::MAX`.
    MaxTerm,
    /// It grants the vote, and then reports a leader in term `u64::MAX`.
    HigherVote,
    /// It grants the vote, and then acknowledges an entry that it was never sent.
    NeverSent,
    /// Like `NeverSent`, with an entry of an earlier term at index `u64::MAX`.
    MaxIndex,
    /// It grants the vote, and then reports a conflict even before the first entry.
    ConflictAtStart,
}

/// A transport to the Byzantine member, which counts its forged responses.
#[derive(Clone)]
struct Liar {
    lie: Lie,
    lie_count: Arc<watch::Sender<usize>>,
}

impl Transport for Liar {
    super::mocks::default_calls!();

    async fn append_entries(&self, _: u64, _: &Member, request: Bytes) -> Result<Bytes, Error> {
        let (_, request) = MessageHeader::split(request).unwrap();
        let request: AppendRequest = message::decode(request).unwrap();
        let leader = request.vote.leader_id;
        let response = match self.lie {
            Lie::NeverSent => AppendResponse::PartialSuccess(Some(LogId::new(
                CommittedLeaderId::new(leader.term, leader.node_id),
                1 << 40,
            ))),
            Lie::MaxIndex => {
                AppendResponse::PartialSuccess(Some(LogId::new(CommittedLeaderId::new(0, 0), u64::MAX)))
            }
            Lie::ConflictAtStart => AppendResponse::Conflict,
            _ => AppendResponse::HigherVote(Vote::new_committed(u64::MAX, 2)),
        };
        self.lie_count.send_modify(|count| *count += 1);
        Ok(with_attachment(Bytes::new(), &message::encode(&response).unwrap()))
    }

    async fn vote(&self, _: u64, _: &Member, request: Bytes) -> Result<Bytes, Error> {
        let (_, request) = MessageHeader::split(request).unwrap();
        let ElectionRequest { vote, .. } = message::decode(request).unwrap();
        let term = vote.leader_id.term;
        let (vote, grant, is_lie) = match self.lie {
            Lie::MaxTerm => (Vote::new(u64::MAX, 2), Bytes::new(), true),
            Lie::Ungranted => (vote, Bytes::new(), true),
            Lie::WrongTermGrant => (vote, granted([2], 1, term + 1).slice(1 + 8 + 4..), true),
            Lie::HigherVote | Lie::NeverSent | Lie::MaxIndex | Lie::ConflictAtStart => {
                (vote, granted([2], 1, term).slice(1 + 8 + 4..), false)
            }
        };
        let response = ElectionResponse { vote, vote_granted: self.lie != Lie::MaxTerm, last_log_id: None };
        self.lie_count.send_modify(|count| *count += usize::from(is_lie));
        Ok(with_attachment(grant, &message::encode(&response).unwrap()))
    }

    async fn install_snapshot(
        &self,
        _: u64,
        _: &Member,
        _: BoxStream<'static, Bytes>,
    ) -> Result<Bytes, Error> {
        Err(Error::Unreachable("this mock accepts no snapshot".into()))
    }
}

/// Runs a node until its only peer has told `lie` this many times. Returns the node's leader and term.
async fn run_against(lie: Lie, times: usize) -> (Option<u64>, u64) {
    let folder = tempfile::tempdir().unwrap();
    let (log, machine) = (log(folder.path(), fixed_clock(1)).await, open_machine(folder.path()).await);
    let (lie_count, mut lie_watch) = watch::channel(0);
    let liar = Liar { lie, lie_count: Arc::new(lie_count) };
    let handle = start(options(1), electorate(1, 2), log, machine, liar).await.unwrap();
    handle.initialize(members(2)).await.unwrap();
    timeout(WAIT, lie_watch.wait_for(|count| *count >= times))
        .await
        .expect("the node keeps sending requests to the liar")
        .unwrap();
    assert!(is_running(&handle).await);
    wait_for_published_vote(&handle).await;
    let status = handle.status();
    handle.shutdown().await;
    (status.leader, status.term)
}

#[tokio::test]
async fn an_answer_that_breaks_a_rule_makes_no_leader_and_uses_up_no_terms() {
    for lie in [Lie::Ungranted, Lie::WrongTermGrant, Lie::MaxTerm] {
        let (leader, term) = run_against(lie, 3).await;
        assert_eq!(leader, None);
        assert!(term < 100, "{term}");
    }
}

#[tokio::test]
async fn a_leader_is_not_deposed_by_a_term_out_of_reach_and_counts_no_entry_that_it_did_not_send() {
    for lie in [Lie::HigherVote, Lie::NeverSent, Lie::MaxIndex, Lie::ConflictAtStart] {
        let (leader, term) = run_against(lie, 5).await;
        assert_eq!(leader, Some(1));
        assert!(term < 100, "{term}");
    }
}

/// A member that reads a snapshot, and responds with this vote.
#[derive(Clone)]
struct SnapshotReceiver(Vote);

impl Transport for SnapshotReceiver {
    super::mocks::default_calls!();

    async fn append_entries(&self, _: u64, _: &Member, _: Bytes) -> Result<Bytes, Error> {
        Err(Error::Unreachable("this mock accepts only snapshots".into()))
    }

    async fn vote(&self, _: u64, _: &Member, _: Bytes) -> Result<Bytes, Error> {
        Err(Error::Unreachable("this mock accepts only snapshots".into()))
    }

    async fn install_snapshot(
        &self,
        _: u64,
        _: &Member,
        chunks: BoxStream<'static, Bytes>,
    ) -> Result<Bytes, Error> {
        chunks.for_each(|_| std::future::ready(())).await;
        Ok(message::encode(&InstallResponse::new(self.0)).unwrap())
    }
}

struct EmptySnapshot;

impl SnapshotSource for EmptySnapshot {
    fn read(&self, _: &[u8], _: &mut RecordSink<'_>) -> Result<(), state_machine_trait::Error> {
        Ok(())
    }
}

#[tokio::test]
async fn a_forged_snapshot_response_exhausts_no_terms_and_makes_nobody_leader() {
    let folder = tempfile::tempdir().unwrap();
    let log = log(folder.path(), fixed_clock(1)).await;
    let options = options(1);
    let peers = peer_state(log, 4);
    let own_vote = Vote::new_committed(3, 1);
    // The vote that reaches openraft if `member` responds to a snapshot with `vote`, or `None` if it is refused.
    let accepted_vote = async |member: u64, vote: Vote| {
        let network = Network::new(
            SnapshotReceiver(vote),
            options.heartbeat,
            OutgoingSnapshots::default(),
            peers.clone(),
        );
        let mut connection = { network }.new_client(member, &super::mocks::member(member)).await;
        let snapshot = Box::new(SnapshotData::Made(Arc::new(EmptySnapshot)));
        let snapshot = Snapshot { meta: SnapshotMeta::default(), snapshot };
        let option = RPCOption::new(WAIT);
        let response = connection.full_snapshot(own_vote, snapshot, std::future::pending(), option);
        timeout(WAIT, response).await.expect("a response to the snapshot").ok().map(|response| response.vote)
    };
    assert_eq!(accepted_vote(2, own_vote).await, Some(own_vote));
    assert_eq!(accepted_vote(2, Vote::new(4 + AHEAD, 3)).await, None);
    assert_eq!(
        accepted_vote(4, Vote::new(9, 1)).await,
        Some(Vote::new(9, 4)),
        "a response cannot name this node as the candidate"
    );
    let elected = Vote::new_committed(3 + AHEAD, 3);
    assert_eq!(
        accepted_vote(2, elected).await,
        Some(Vote::new(3 + AHEAD, 3)),
        "an elected leader's vote counts only as a candidate's"
    );
    assert_eq!(
        accepted_vote(2, elected).await,
        None,
        "a single member's term is accepted once, and then with backoff"
    );
    assert_eq!(
        accepted_vote(3, elected).await,
        Some(Vote::new(3 + AHEAD, 3)),
        "a term that a second member confirms is accepted"
    );
}
