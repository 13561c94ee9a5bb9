//! Tests of a member that has lost entries which it had acknowledged, or a term in which it was elected.

use bytes::Bytes;
use futures::stream::BoxStream;
use openraft::network::RPCOption;
use openraft::{CommittedLeaderId, EntryPayload, RaftNetwork as _, RaftNetworkFactory as _};

use super::cluster::Cluster;
use super::mocks::{WAIT, fixed_clock, log, member, options, peer_state, with_attachment};
use crate::consensus::Member;
use crate::consensus::message::{self, AppendRequest, AppendResponse};
use crate::consensus::network::{Network, OutgoingSnapshots};
use crate::consensus::transport::{Error, Transport};
use crate::consensus::types::{Entry, LogId, Vote};

/// A member that gives this response to every append request.
#[derive(Clone)]
struct FixedResponder(Bytes);

impl Transport for FixedResponder {
    super::mocks::default_calls!();

    async fn append_entries(&self, _: u64, _: &Member, _: Bytes) -> Result<Bytes, Error> {
        Ok(with_attachment(Bytes::new(), &self.0))
    }

    async fn vote(&self, _: u64, _: &Member, _: Bytes) -> Result<Bytes, Error> {
        Err(Error::Unreachable("this mock accepts only entries".into()))
    }

    async fn install_snapshot(
        &self,
        _: u64,
        _: &Member,
        _: BoxStream<'static, Bytes>,
    ) -> Result<Bytes, Error> {
        Err(Error::Unreachable("this mock accepts only entries".into()))
    }
}

#[tokio::test]
async fn a_lost_log_commits_nothing_for_others() {
    let folder = tempfile::tempdir().unwrap();
    let log = log(folder.path(), fixed_clock(1)).await;
    let options = options(1);
    let peers = peer_state(log, 7);
    // Whether the network passes `member`'s response to the entry at `index` on to openraft.
    let is_passed_on = async |member: u64, term: u64, index: u64, response: AppendResponse| {
        let transport = FixedResponder(message::encode(&response).unwrap());
        let mut network =
            Network::new(transport, options.heartbeat, OutgoingSnapshots::default(), peers.clone());
        let mut connection = network.new_client(member, &self::member(member)).await;
        let id = |index| LogId::new(CommittedLeaderId::new(term, 1), index);
        let request = AppendRequest {
            vote: Vote::new_committed(term, 1),
            prev_log_id: Some(id(index - 1)),
            entries: vec![Entry { log_id: id(index), payload: EntryPayload::Blank }],
            leader_commit: None,
        };
        connection.append_entries(request, RPCOption::new(WAIT)).await.is_ok()
    };
    assert!(is_passed_on(2, 3, 15, AppendResponse::Conflict).await, "member 2 has acknowledged nothing yet");
    assert!(
        is_passed_on(2, 3, 15, AppendResponse::Success).await
            && is_passed_on(3, 3, 12, AppendResponse::Success).await
    );
    assert!(is_passed_on(2, 3, 17, AppendResponse::Conflict).await, "member 2 never acknowledged entry 16");
    assert!(!is_passed_on(2, 3, 15, AppendResponse::Conflict).await);
    assert!(
        !is_passed_on(4, 3, 11, AppendResponse::Success).await,
        "only three of seven have the entry, but openraft would count four"
    );
    assert!(
        is_passed_on(4, 4, 11, AppendResponse::Success).await,
        "the next term counts acknowledgements afresh"
    );
    assert!(
        is_passed_on(2, 4, 11, AppendResponse::Success).await
            && !is_passed_on(2, 4, 12, AppendResponse::Conflict).await
    );
    assert!(
        is_passed_on(4, 4, 12, AppendResponse::Success).await,
        "a member cannot make the leader step down again so soon"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lost_its_log_catches_up() {
    let mut cluster = Cluster::start(7, 1..=7).await;
    cluster.replicate("before").await;
    let leader = cluster.leader(1, None).await.id;
    cluster.restart_empty(leader % 7 + 1).await;
    cluster.replicate("after").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_passes_its_own_forgotten_term() {
    let cluster = Cluster::start(4, 1..=4).await;
    cluster.replicate("before").await;
    let (leader, term) = cluster.pin_leader().await;
    let vote = Vote::new_committed(term + 10, leader);
    let heartbeat = AppendRequest { vote, prev_log_id: None, entries: vec![], leader_commit: None };
    cluster.handle(leader % 4 + 1).raft().append_entries(heartbeat).await.unwrap();
    let wait = cluster.handle(leader).raft().wait(Some(WAIT));
    wait.metrics(|now| now.current_term >= term + 10, "the follower's term").await.unwrap();
    cluster.unpin_leader();
    cluster.replicate("after").await;
    cluster.stop().await;
}
