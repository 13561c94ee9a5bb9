//! Tests of a member that has lost entries which it had acknowledged, or a term in which it was elected.

use bytes::Bytes;
use futures::stream::BoxStream;
use openraft::network::RPCOption;
use openraft::{CommittedLeaderId, EntryPayload, RaftNetwork as _, RaftNetworkFactory as _};

use super::cluster::Cluster;
use super::mocks::{WAIT, fixed_clock, known, log, member, options, shown_in_front};
use crate::consensus::Member;
use crate::consensus::message::{self, AppendRequest, AppendResponse};
use crate::consensus::network::{Network, OutgoingSnapshots};
use crate::consensus::transport::{Error, Transport};
use crate::consensus::types::{Entry, LogId, Vote};

/// The way to a member that says this of all entries.
#[derive(Clone)]
struct Says(Bytes);

impl Transport for Says {
    async fn append_entries(&self, _: u64, _: &Member, _: Bytes) -> Result<Bytes, Error> {
        Ok(shown_in_front(Bytes::new(), &self.0))
    }

    async fn vote(&self, _: u64, _: &Member, _: Bytes) -> Result<Bytes, Error> {
        Err(Error::Unreachable("it takes entries only".into()))
    }

    async fn install_snapshot(
        &self,
        _: u64,
        _: &Member,
        _: BoxStream<'static, Bytes>,
    ) -> Result<Bytes, Error> {
        Err(Error::Unreachable("it takes entries only".into()))
    }
}

#[tokio::test]
async fn a_lost_log_commits_nothing_for_others() {
    let folder = tempfile::tempdir().unwrap();
    let log = log(folder.path(), fixed_clock(1)).await;
    let options = options(1);
    let known = known(log, 7);
    // Whether openraft hears what a member says to the entry at this place, in this term.
    let hears = async |member: u64, term: u64, index: u64, says: AppendResponse| {
        let says = Says(message::encode(&says).unwrap());
        let mut network = Network::new(says, options.heartbeat, OutgoingSnapshots::default(), known.clone());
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
    assert!(hears(2, 3, 15, AppendResponse::Conflict).await, "it never had it");
    assert!(hears(2, 3, 15, AppendResponse::Success).await && hears(3, 3, 12, AppendResponse::Success).await);
    assert!(hears(2, 3, 17, AppendResponse::Conflict).await, "nor this");
    assert!(!hears(2, 3, 15, AppendResponse::Conflict).await);
    assert!(
        !hears(4, 3, 11, AppendResponse::Success).await,
        "three of seven have it, and it would seem to be four"
    );
    assert!(hears(4, 4, 11, AppendResponse::Success).await, "the next leader counts anew");
    assert!(
        hears(2, 4, 11, AppendResponse::Success).await && !hears(2, 4, 12, AppendResponse::Conflict).await
    );
    assert!(hears(4, 4, 12, AppendResponse::Success).await, "nobody has all others take turns");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lost_its_log_catches_up() {
    let mut cluster = Cluster::start(7, 1..=7).await;
    cluster.agree_on("before").await;
    let leader = cluster.leader(1, None).await.id;
    cluster.lose(leader % 7 + 1).await;
    cluster.agree_on("after").await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_passes_its_own_forgotten_term() {
    let cluster = Cluster::start(4, 1..=4).await;
    cluster.agree_on("before").await;
    let (leader, term) = cluster.settle().await;
    let vote = Vote::new_committed(term + 10, leader);
    let heartbeat = AppendRequest { vote, prev_log_id: None, entries: vec![], leader_commit: None };
    cluster.handle(leader % 4 + 1).raft().append_entries(heartbeat).await.unwrap();
    let wait = cluster.handle(leader).raft().wait(Some(WAIT));
    wait.metrics(|now| now.current_term >= term + 10, "the follower's term").await.unwrap();
    cluster.free();
    cluster.agree_on("after").await;
    cluster.stop().await;
}
