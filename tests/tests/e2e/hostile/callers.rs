//! Tests access control: the peer and consensus services are for members, the admin service is for operators, and the
//! rest is public.

use ed25519_dalek::SigningKey;
use fairpost_api::tls::{
    ChannelOptions, ConnectError, Credentials, ExpectedPeer, Target, channel, client_config, connect_error,
};
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_api::v1::consensus_client::ConsensusClient;
use fairpost_api::v1::peer_client::PeerClient;
use fairpost_api::v1::{
    CastVotesRequest, ForwardRequest, GetMetricsRequest, GetNodeRequest, GetNodeStatusRequest,
    GetSharesRequest, GetVotesRequest, RaftMessage, SuspectRequest,
};
use fairpost_node::consensus::MAX_SUSPICIONS;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{ClusterId, Protocol, Verdict};
use fairpost_proto::leader_suspicion::Suspicion;
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::os_rng;
use fairpost_tests::{Cluster, Parties, raft_group_request};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::requests::HOUR;
use crate::helpers::{self, identity};

/// The errors with which the non-public methods refuse a caller.
struct Refusals {
    peer: Vec<Status>,
    consensus: Vec<Status>,
    admin: Vec<Status>,
}

async fn call_restricted_methods(channel: &Channel, group: ClusterId) -> Refusals {
    let (mut peer, mut consensus) = (PeerClient::new(channel.clone()), ConsensusClient::new(channel.clone()));
    let peer = vec![
        peer.forward(ForwardRequest::default()).await.err(),
        peer.cast_votes(tokio_stream::once(CastVotesRequest::default())).await.err(),
        peer.get_votes(GetVotesRequest::default()).await.err(),
        peer.get_shares(GetSharesRequest::default()).await.err(),
    ];
    let message = RaftMessage::default;
    let consensus = vec![
        match consensus.append(raft_group_request(group, tokio_stream::once(message()))).await {
            Ok(responses) => responses.into_inner().message().await.err(),
            Err(status) => Some(status),
        },
        consensus.vote(raft_group_request(group, message())).await.err(),
        consensus.install_snapshot(raft_group_request(group, tokio_stream::once(message()))).await.err(),
    ];
    let mut admin = AdminClient::new(channel.clone());
    let admin = vec![
        admin.get_node_status(GetNodeStatusRequest {}).await.err(),
        admin.get_metrics(GetMetricsRequest {}).await.err(),
    ];
    let errors = |responses: Vec<Option<Status>>| responses.into_iter().flatten().collect();
    Refusals { peer: errors(peer), consensus: errors(consensus), admin: errors(admin) }
}

fn assert_all_refused(what: &str, refusals: &[Status], count: usize, code: Code, expected: &str) {
    assert_eq!(refusals.len(), count, "{what}: every call is refused");
    for status in refusals {
        assert_eq!(status.code(), code, "{what}: {status:?}");
        assert!(status.message().contains(expected), "{what}: {expected:?} is not in {status:?}");
    }
}

fn connect(cluster: &Cluster, pin: ExpectedPeer, credentials: Option<&Credentials>) -> Channel {
    let target: Target = cluster.trust.view().members()[0].address.parse().unwrap();
    channel(&target, client_config(pin, credentials).unwrap(), ChannelOptions::default())
}

pub(super) async fn services_admit_only_authorized_callers(cluster: &Cluster) {
    let members = cluster.trust.view().members();
    let node = || ExpectedPeer::Identity(members[0].identity);
    let group = cluster.trust.cluster();

    let anonymous = call_restricted_methods(&connect(cluster, node(), None), group).await;
    let all: Vec<Status> =
        anonymous.peer.into_iter().chain(anonymous.consensus).chain(anonymous.admin).collect();
    assert_all_refused("no certificate", &all, 9, Code::Unauthenticated, "requires a TLS client certificate");

    let stranger = SigningKey::generate(&mut os_rng());
    let credentials = Credentials::generate(&stranger, &[], fairpost::now()).unwrap();
    let refusals = call_restricted_methods(&connect(cluster, node(), Some(&credentials)), group).await;
    let all: Vec<Status> =
        refusals.peer.into_iter().chain(refusals.consensus).chain(refusals.admin).collect();
    let id = key_id(&stranger.verifying_key()).to_string();
    assert_all_refused("a stranger", &all, 9, Code::PermissionDenied, &id);

    // The certificate's binding names a member that did not sign it.
    let member = forge_binding(&credentials, &id, &key_id(&members[1].identity).to_string());
    let refusals = call_restricted_methods(&connect(cluster, node(), Some(&member)), group).await;
    let all: Vec<Status> =
        refusals.peer.into_iter().chain(refusals.consensus).chain(refusals.admin).collect();
    assert_all_refused("a forged binding", &all, 9, Code::PermissionDenied, "is not by key");
    let operator = cluster.trust.view().constitution().operators[0];
    let operator = forge_binding(&credentials, &id, &key_id(&operator).to_string());
    let refusals = call_restricted_methods(&connect(cluster, node(), Some(&operator)), group).await;
    assert_all_refused(
        "an operator's forged binding",
        &refusals.admin,
        2,
        Code::PermissionDenied,
        "is not by key",
    );

    let operator = call_restricted_methods(&cluster.operator_channel(0).unwrap(), group).await;
    assert_all_refused(
        "the operator",
        &operator.peer,
        4,
        Code::PermissionDenied,
        "only members may call this",
    );
    assert_all_refused(
        "the operator",
        &operator.consensus,
        3,
        Code::PermissionDenied,
        "only members may call this",
    );
    assert!(operator.admin.is_empty(), "{:?}", operator.admin);

    // A member is admitted, and its empty messages are rejected as malformed.
    let member = identity(cluster, 1);
    let credentials = Credentials::generate(&member, &[], fairpost::now()).unwrap();
    let refusals = call_restricted_methods(&connect(cluster, node(), Some(&credentials)), group).await;
    assert_all_refused("a member's nonsense", &refusals.consensus, 3, Code::InvalidArgument, "");
    // A message for another Raft group, such as the key ceremony's, is rejected before it is parsed.
    let other =
        call_restricted_methods(&connect(cluster, node(), Some(&credentials)), ClusterId::new([7; 32])).await;
    assert_all_refused("another group", &other.consensus, 3, Code::FailedPrecondition, &"07".repeat(32));
    let refused = [Code::PermissionDenied, Code::Unauthenticated];
    assert!(refusals.peer.iter().all(|status| !refused.contains(&status.code())), "{:?}", refusals.peer);

    pinned_identities_are_enforced(cluster, &stranger).await;
}

/// How many invalid messages of each kind the member sends.
const INVALID_MESSAGES: u64 = 1000;
/// The limit on the log lines about those messages.
const MAX_LOG_LINES: usize = 50;

/// Checks that a member cannot flood a node's log output with malformed Raft messages, or with suspicions against
/// another member for ever higher terms.
pub(super) async fn a_members_invalid_messages_fill_no_log(cluster: &Cluster) {
    let (member, node) = (2, 0);
    let (channel, group) = (helpers::connect(cluster, member, node), cluster.trust.cluster());
    let log_offset = cluster.log(node).len();
    let mut consensus = ConsensusClient::new(channel.clone());
    for _ in 0..INVALID_MESSAGES {
        let refused =
            consensus.vote(raft_group_request(group, RaftMessage { body: b"x".to_vec() })).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused}");
    }
    let (view, key) = (cluster.trust.view(), identity(cluster, member));
    let suspicion = |term: &u64| {
        let suspect = key_id(&view.members()[1].identity);
        let suspicion = Suspicion { cluster: group, epoch: view.epoch(), term: *term, suspect };
        Signed::sign(suspicion, key_id(&key.verifying_key()), &key).bytes().to_vec()
    };
    let (first, mut peer) = (1_000_000, PeerClient::new(channel));
    let terms: Vec<u64> = (first..first + INVALID_MESSAGES).collect();
    for terms in terms.chunks(MAX_SUSPICIONS) {
        let suspicions = terms.iter().map(suspicion).collect();
        peer.suspect(SuspectRequest { suspicions, command: vec![] }).await.unwrap();
    }
    let log = cluster.log(node).split_off(log_offset);
    assert!(log.contains("rejected a Raft message"), "{log}");
    let related_lines = log.lines().filter(|line| {
        ["refused", "rejected a Raft", "suspects", "suspecting", "complaint"]
            .iter()
            .any(|word| line.contains(word))
    });
    // A busy cluster logs other lines too, but fewer than there were messages.
    assert!(
        related_lines.count() < MAX_LOG_LINES && log.lines().count() < INVALID_MESSAGES as usize,
        "{log}"
    );
}

/// How many leaders are tried: on a busy machine one may be replaced before the batch reaches it.
const MAX_LEADER_ATTEMPTS: usize = 4;

/// Checks that the leader stays in office and orders the next receipt after a member has forwarded an empty and an
/// oversized batch of commands.
pub(super) async fn empty_and_oversized_batches_block_no_exchange(cluster: &Cluster, people: &Parties) {
    for _ in 0..MAX_LEADER_ATTEMPTS {
        if forward_bad_batches(cluster, people).await {
            return;
        }
    }
    panic!("no leader has examined the oversized batch");
}

/// Returns whether a leader has examined the batch. If so, it must order the next receipt.
async fn forward_bad_batches(cluster: &Cluster, people: &Parties) -> bool {
    let leader = cluster.leader().await.unwrap();
    let term = cluster.status(leader).await.unwrap().term;
    let member = &cluster.trust.view().members()[leader];
    let credentials = Credentials::generate(&identity(cluster, (leader + 1) % 4), &[], fairpost::now());
    let config = client_config(ExpectedPeer::Identity(member.identity), Some(&credentials.unwrap())).unwrap();
    let target: Target = member.address.parse().unwrap();
    let mut peer = PeerClient::new(channel(&target, config, ChannelOptions::default()));

    let empty_batch = peer.forward(ForwardRequest::default()).await.unwrap().into_inner();
    assert_eq!(empty_batch.results, []);
    // This batch is as large as a call may be, and too large for an entry.
    let command = |evidence: usize| ClientCommand {
        verdict: Verdict::Withdrawn,
        nro: vec![1; 24_000],
        evidence: (evidence > 0).then(|| vec![1; evidence]),
    };
    let party_commands = std::iter::repeat_n(command(24_000), 87).chain([command(0)]);
    let commands = party_commands.map(|command| Command::Party(command).to_bytes()).collect();
    let refused = peer.forward(ForwardRequest { commands }).await.unwrap_err();
    let still_leads = async || {
        let status = cluster.status(leader).await.unwrap();
        status.role == "leader" && status.term == term
    };
    if !refused.message().contains("the limit for one entry") {
        // A leader that was just elected may still be applying earlier entries.
        assert!(refused.message().contains("still in flight") || !still_leads().await, "{refused:?}");
        return false;
    }

    let sealed = people.seal(cluster, Protocol::Cmp1, HOUR).unwrap();
    cluster.client(0).unwrap().redeem(&people.recipient, &sealed).await.unwrap();
    assert!(still_leads().await, "the batch cost the leader its office");
    true
}

async fn pinned_identities_are_enforced(cluster: &Cluster, stranger: &SigningKey) {
    let members = cluster.trust.view().members();
    let get_node = async |channel: Channel| ClusterClient::new(channel).get_node(GetNodeRequest {}).await;
    for other in [members[1].identity, stranger.verifying_key()] {
        let status = get_node(connect(cluster, ExpectedPeer::Identity(other), None)).await.unwrap_err();
        match connect_error(&status) {
            Some(ConnectError::Refused { source, .. }) => {
                let text = source.to_string();
                let (expected, found) =
                    (key_id(&other).to_string(), key_id(&members[0].identity).to_string());
                assert!(text.contains(&expected) && text.contains(&found), "{text}");
            }
            other => panic!("{other:?}: {status:?}"),
        }
    }
    // A client without a pin can fetch the node's public information.
    let node = get_node(connect(cluster, ExpectedPeer::FirstContact, None)).await.unwrap().into_inner();
    assert_eq!(node.name, cluster.nodes[0].name);
    assert_eq!(node.cluster, cluster.trust.cluster().as_bytes());
}

/// The same TLS key under a certificate whose binding names another identity than the one that signed it.
fn forge_binding(honest: &Credentials, own: &str, claimed: &str) -> Credentials {
    let (own, claimed) = (hex::decode(own).unwrap(), hex::decode(claimed).unwrap());
    let mut der = honest.certificate_der().to_vec();
    let at = der.windows(own.len()).position(|window| window == own).unwrap();
    der[at..at + own.len()].copy_from_slice(&claimed);
    let pem = honest.to_pem().unwrap();
    let (_, key) = pem.split_once("-----END CERTIFICATE-----\n").unwrap();
    let certificate = fairpost_proto::armor::encode("CERTIFICATE", &der);
    Credentials::from_pem(&[certificate.as_str(), key].concat()).unwrap()
}
