//! The *rogue*: a Byzantine member that replaces a node, has its real keys, and serves, signs and sends whatever the
//! test chooses.
//!
//! It uses the node's own codecs and the protocol's own signed types. The production code has no hooks for it.

mod censorship;
mod election;
mod epochs_service;
mod exchange_service;
mod log_attack;
mod log_branch;
mod peer_services;
mod scenario_retry;
mod sign;
mod traffic_log;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context as _;
use bytes::Bytes;
use ed25519_dalek::SigningKey;
use fairpost_api::tls::{
    ChannelOptions, Credentials, ExpectedPeer, Incoming, IncomingOptions, Target, channel, client_config,
    server_config,
};
use fairpost_api::v1::consensus_client::ConsensusClient;
use fairpost_api::v1::consensus_server::ConsensusServer;
use fairpost_api::v1::epochs_server::EpochsServer;
use fairpost_api::v1::exchange_server::ExchangeServer;
use fairpost_api::v1::peer_client::PeerClient;
use fairpost_api::v1::peer_server::PeerServer;
use fairpost_api::v1::{GetClosingResponse, PartyRequest};
use fairpost_node::api::raft::RaftTransport;
use fairpost_node::consensus::message::Vote;
use fairpost_node::keys::{KeyShareFile, read_private};
use fairpost_node::members::MemberChannel;
use fairpost_node::members::auth::Authenticator;
use fairpost_ops::operator::read_key;
use fairpost_proto::cert_chain;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::election_vote::VoteGrant;
use fairpost_proto::ids::{ClusterId, ExchangeId, Verdict};
use fairpost_proto::threshold_signing::{KeyShare, Message, SignatureShare};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::transport::{Channel, Server};

pub use censorship::Censor;
pub use election::{Leadership, append, request_vote};
use epochs_service::{ClosingHandler, RogueEpochs};
pub use exchange_service::{ClientCall, ClientReply};
use exchange_service::{ClientHandler, unavailable_handler};
pub use log_attack::{LogAttack, LogAttacker};
pub use log_branch::{BranchEntry, LogBranch, raft_log_id};
pub use peer_services::{ForwardedBatch, decided_results};
use peer_services::{GrantSigner, RogueServices, ShareHandler};
pub(crate) use scenario_retry::record_checks_started;
pub use scenario_retry::{LEADER_LEASE, restart_scenario, run_attack_scenario};
pub use sign::ShareOrToken;
pub use traffic_log::{ShareSource, TrafficLog};

use crate::Cluster;

/// A Byzantine member under the test's control.
pub struct Rogue {
    view: Arc<View>,
    index: usize,
    /// The member's identity key.
    pub identity: SigningKey,
    credentials: Credentials,
    /// Channels to all members, by index.
    channels: Vec<Channel>,
    /// The transport for Raft messages to the other members.
    pub transport: RaftTransport,
    key_share: RogueKeyShare,
    /// The number of the rogue's next signature.
    signature_number: AtomicUsize,
    share_request_count: Arc<AtomicUsize>,
    share_handler: watch::Sender<ShareHandler>,
    higher_vote: watch::Sender<Option<Vote>>,
    grant_signer: watch::Sender<GrantSigner>,
    higher_vote_count: Arc<AtomicUsize>,
    forwarded_batches: Arc<Mutex<Option<mpsc::Sender<ForwardedBatch>>>>,
    answers_probes: watch::Sender<bool>,
    party_handler: watch::Sender<ClientHandler>,
    closing_handler: watch::Sender<Option<ClosingHandler>>,
    party_request_count: Arc<watch::Sender<usize>>,
    traffic_log: TrafficLog,
    /// The term from [`Self::seize_leadership`], until [`Self::become_leader`] takes it.
    seized_leadership: Mutex<Option<Leadership>>,
    server_task: JoinHandle<()>,
}

/// The rogue's share of the cluster's key. Clones refer to the same share.
#[derive(Clone)]
pub struct RogueKeyShare {
    cluster: ClusterId,
    share: Arc<KeyShare>,
}

impl RogueKeyShare {
    /// Signs the rogue's share of the token for this verdict.
    pub fn share(&self, verdict: Verdict, exchange: ExchangeId) -> SignatureShare {
        self.share.sign(&Message::Verdict { cluster: self.cluster, verdict, exchange })
    }
}

/// Higher than any number that an honest node reaches in a test, so that the rogue does not look rolled back.
const FIRST_SIGNATURE_NUMBER: usize = 1_000_000;

impl Rogue {
    /// Replaces the node at `index`, which must be stopped. Initially the rogue answers every request for a signature
    /// share with an invalid one, and takes no part in Raft.
    pub async fn start(cluster: &Cluster, index: usize) -> anyhow::Result<Self> {
        let config = cluster.epoch_config(index)?;
        let view = Arc::new(cluster.trust.view().clone());
        let identity = read_key(&config.identity)?;
        let credentials = Credentials::from_pem(&read_private(&config.tls)?)?;
        let share = KeyShareFile::open(&config.share, &view, &config.name)?;
        let share = share.export_secret(None)?.context("the replaced node has no key share")?;
        let key_share = RogueKeyShare { cluster: view.cluster(), share: Arc::new(share) };
        let signer = key_share.clone();
        let (share_handler, share_handler_receiver) =
            watch::channel::<ShareHandler>(Arc::new(move |_, exchange| {
                let share = signer.share(Verdict::Withdrawn, exchange).to_bytes().to_vec();
                Some((Verdict::Released, share))
            }));
        let (higher_vote, higher_vote_receiver) = watch::channel(None);
        let (grant_signer, grant_signer_receiver) = watch::channel(None);
        let (share_request_count, higher_vote_count, forwarded_batches) =
            (Arc::default(), Arc::default(), Arc::default());
        let (party_handler, party_handler_receiver) = watch::channel(unavailable_handler());
        let (party_request_count, traffic_log) = (
            Arc::new(watch::Sender::new(0)),
            TrafficLog::watching_for(other_members_secrets(cluster, index)?),
        );
        let answers_probes = watch::Sender::new(false);
        let services = RogueServices {
            authenticator: Authenticator::new(&view),
            share_request_count: Arc::clone(&share_request_count),
            share_handler: share_handler_receiver,
            higher_vote: higher_vote_receiver,
            grant_signer: grant_signer_receiver,
            higher_vote_count: Arc::clone(&higher_vote_count),
            forwarded_batches: Arc::clone(&forwarded_batches),
            answers_probes: answers_probes.subscribe(),
            party_handler: party_handler_receiver,
            party_request_count: Arc::clone(&party_request_count),
            traffic_log: traffic_log.clone(),
        };
        let channels = (0..view.members().len()).map(|node| connect(&view, node, &credentials));
        let channels: Vec<Channel> = channels.collect::<anyhow::Result<_>>()?;
        let raft_group =
            if view.epoch() == 0 { view.cluster() } else { ClusterId::new(*view.digest().as_bytes()) };
        let clients = channels
            .iter()
            .zip(view.members())
            .map(|(channel, member)| {
                ConsensusClient::new(MemberChannel::new(channel.clone(), member.key_id()))
            })
            .collect();
        let transport = RaftTransport::new(raft_group, clients).for_epoch(view.epoch());
        let listener = TcpListener::bind(config.listen).await?;
        let tls = Arc::new(server_config(&credentials)?.into());
        let incoming = Incoming::new(listener, tls, IncomingOptions::default());
        let closing_handler = watch::Sender::new(None);
        let server = Server::builder()
            .add_service(EpochsServer::new(RogueEpochs(closing_handler.subscribe())))
            .add_service(PeerServer::new(services.clone()))
            .add_service(ExchangeServer::new(services.clone()))
            .add_service(ConsensusServer::new(services));
        let server_task = tokio::spawn(async move { drop(server.serve_with_incoming(incoming).await) });
        let signature_number = AtomicUsize::new(FIRST_SIGNATURE_NUMBER);
        Ok(Self {
            view,
            index,
            identity,
            credentials,
            channels,
            transport,
            key_share,
            signature_number,
            share_request_count,
            share_handler,
            higher_vote,
            grant_signer,
            higher_vote_count,
            forwarded_batches,
            answers_probes,
            party_handler,
            closing_handler,
            party_request_count,
            traffic_log,
            seized_leadership: Mutex::default(),
            server_task,
        })
    }

    /// Returns how many signature shares have been requested from the rogue.
    pub fn share_request_count(&self) -> usize {
        self.share_request_count.load(Ordering::Relaxed)
    }

    /// Returns the rogue's Raft node ID.
    pub const fn id(&self) -> u64 {
        self.index as u64
    }

    /// Returns the other members' Raft node IDs.
    pub fn others(&self) -> impl Iterator<Item = u64> + use<> {
        let (own, all) = (self.id(), self.view.members().len() as u64);
        (0..all).filter(move |node| *node != own)
    }

    /// Returns the rogue's key share.
    pub const fn key_share(&self) -> &RogueKeyShare {
        &self.key_share
    }

    /// Sets the handler for share requests. It maps the caller's member index and an exchange to a verdict and the
    /// bytes of a signature share, or to `None` to withhold the share.
    pub fn set_share_handler(
        &self,
        share_handler: impl Fn(u16, ExchangeId) -> Option<(Verdict, Vec<u8>)> + Send + Sync + 'static,
    ) {
        self.share_handler.send_replace(Arc::new(share_handler));
    }

    /// Makes the rogue answer Raft's append and vote requests with this higher vote, or, with `None`, not at all.
    pub fn set_higher_vote(&self, vote: Option<Vote>) {
        self.higher_vote.send_replace(vote);
    }

    /// Sets whether the rogue votes for every candidate and acknowledges every append.
    pub fn set_following(&self, follows: bool) {
        let (view, identity) = (Arc::clone(&self.view), self.identity.clone());
        let grant = move |vote: Vote| {
            let (term, candidate) = (vote.leader_id.term, vote.leader_id.node_id as usize);
            let candidate = view.members().get(candidate).map(|member| member.key_id());
            let signer = cert_chain::key_id(&identity.verifying_key());
            let candidate = candidate.unwrap_or(signer);
            let grant = VoteGrant { cluster: view.cluster(), epoch: view.epoch(), term, candidate };
            Bytes::copy_from_slice(Signed::sign(grant, signer, &identity).bytes())
        };
        self.grant_signer.send_replace(follows.then(|| Arc::new(grant) as _));
    }

    /// Returns how often the rogue has answered with the vote set by [`Self::set_higher_vote`].
    pub fn higher_vote_count(&self) -> usize {
        self.higher_vote_count.load(Ordering::Relaxed)
    }

    /// Starts accepting the commands that members forward to the leader, and returns the channel on which they arrive.
    pub async fn accept_forwarded_batches(&self) -> mpsc::Receiver<ForwardedBatch> {
        let (sender, forwarded_batches) = mpsc::channel(64);
        *self.forwarded_batches.lock().await = Some(sender);
        forwarded_batches
    }

    /// Sets the handler for parties' requests.
    pub fn set_party_handler<F>(
        &self,
        party_handler: impl Fn(ClientCall, PartyRequest) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<ClientReply, Status>> + Send + 'static,
    {
        self.party_handler
            .send_replace(Arc::new(move |method, request| Box::pin(party_handler(method, request))));
    }

    /// Makes the rogue serve these closings to the next epoch, and an endless list of exchanges.
    pub fn set_closing_handler(
        &self,
        closing_handler: impl Fn(ExchangeId) -> GetClosingResponse + Send + Sync + 'static,
    ) {
        self.closing_handler.send_replace(Some(Arc::new(closing_handler)));
    }

    /// Makes the rogue unavailable to parties.
    pub fn refuse_parties(&self) {
        self.party_handler.send_replace(unavailable_handler());
    }

    /// Returns how many requests parties have sent to the rogue.
    pub fn party_request_count(&self) -> usize {
        *self.party_request_count.borrow()
    }

    /// Returns the record of what the rogue has received.
    pub const fn traffic_log(&self) -> &TrafficLog {
        &self.traffic_log
    }

    /// Creates a channel to a node with this member's certificate.
    pub fn channel(&self, cluster: &Cluster, node: usize) -> anyhow::Result<Channel> {
        connect(cluster.trust.view(), node, &self.credentials)
    }

    /// The open channel to a member of the rogue's epoch.
    fn member_channel(&self, node: u64) -> anyhow::Result<Channel> {
        self.channels.get(node as usize).cloned().context("no such member")
    }

    fn peer_client(&self, node: u64) -> anyhow::Result<PeerClient<Channel>> {
        self.member_channel(node).map(PeerClient::new)
    }

    /// Addresses a request to the rogue's epoch, since a member may already run the next.
    fn epoch_request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert(fairpost_api::FOR_EPOCH, self.view.epoch().into());
        request
    }
}

/// Returns the other members' identity keys and key shares, by name. None of them may reach the rogue.
fn other_members_secrets(cluster: &Cluster, own: usize) -> anyhow::Result<Vec<(String, [u8; 32])>> {
    let mut secrets = Vec::new();
    for (index, node) in cluster.nodes.iter().enumerate().filter(|(index, _)| *index != own) {
        let config = cluster.epoch_config(index)?;
        let identity = read_key(&config.identity)?.to_bytes();
        secrets.push((format!("the identity key of {}", node.name), identity));
        if let Some(share) =
            KeyShareFile::open(&config.share, cluster.trust.view(), &config.name)?.export_secret(None)?
        {
            secrets.push((format!("the key share of {}", node.name), *share.to_bytes()));
        }
    }
    Ok(secrets)
}

fn connect(view: &View, node: usize, credentials: &Credentials) -> anyhow::Result<Channel> {
    let member = view.members().get(node).context("no such member")?;
    let target: Target = member.address.parse()?;
    let config = client_config(ExpectedPeer::Identity(member.identity), Some(credentials))?;
    Ok(channel(&target, config, ChannelOptions::default()))
}

impl Drop for Rogue {
    fn drop(&mut self) {
        // Connections that are open outlive the listener.
        self.set_following(false);
        self.set_higher_vote(None);
        self.server_task.abort();
    }
}
