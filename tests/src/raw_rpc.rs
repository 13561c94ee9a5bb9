//! Helpers for raw gRPC calls to a single node, bypassing the SDK: for requests that no honest client sends, and for
//! checking one particular node's answer.

use anyhow::Context as _;
use ed25519_dalek::SigningKey;
use fairpost::identity::Identity;
use fairpost_api::GROUP;
use fairpost_api::tls::{ChannelOptions, Credentials, ExpectedPeer, Target, channel, client_config};
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_api::v1::{Outcome, PartyRequest, ProofParts, ShareParts, State};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::ids::ClusterId;
use fairpost_proto::request::{self, Method, Request};
use rand::Rng as _;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::{Cluster, DEADLINE, with_timeout};

/// Creates a channel to node `to`, authenticated as the member with this identity key.
pub fn member_channel(cluster: &Cluster, member: &SigningKey, to: usize) -> anyhow::Result<Channel> {
    let credentials = Credentials::generate(member, &[], fairpost::now())?;
    let peer = cluster.trust.view().members().get(to).context("no such member")?;
    let (target, pin): (Target, ExpectedPeer) =
        (peer.address.parse()?, ExpectedPeer::Identity(peer.identity));
    // A snapshot that is refused because others do not vouch for it takes half a minute on a busy machine.
    let options = ChannelOptions { request_timeout: Some(DEADLINE), ..ChannelOptions::default() };
    Ok(channel(&target, client_config(pin, Some(&credentials))?, options))
}

/// Builds the request that an honest party would sign now.
pub fn request(cluster: ClusterId, method: Method, nro: &Signed<Nro>, evidence: Option<&[u8]>) -> Request {
    let mut nonce = [0; 16];
    fairpost_proto::os_rng().fill_bytes(&mut nonce);
    Request {
        cluster,
        method,
        exchange: nro.payload().terms.exchange(),
        body: request::body_digest(nro.bytes(), evidence),
        time: fairpost::now(),
        nonce,
    }
}

/// Signs `request` as `signer`, and wraps it in a gRPC message.
pub fn sign_request(
    signer: &Identity,
    request: Request,
    nro: &[u8],
    evidence: Option<&[u8]>,
) -> anyhow::Result<PartyRequest> {
    let request = signer.sign(request)?.bytes().to_vec();
    Ok(PartyRequest { request, nro: nro.to_vec(), evidence: evidence.unwrap_or_default().to_vec() })
}

/// Returns whether the request timed out on the node, as it may on a busy machine. It can then be retried.
fn is_deadline_exceeded<T>(response: &Result<T, Status>) -> bool {
    response.as_ref().is_err_and(|status| status.code() == Code::DeadlineExceeded)
}

/// Calls a method that returns an outcome, and retries on `DEADLINE_EXCEEDED`. For proofs, see [`get_proof`].
pub async fn call(node: &Channel, method: Method, message: PartyRequest) -> Result<Outcome, Status> {
    let mut client = ExchangeClient::new(node.clone());
    let retries = async {
        loop {
            let message = message.clone();
            let response = match method {
                Method::Redeem => client.redeem(message).await,
                Method::Withdraw => client.withdraw(message).await,
                Method::Refuse => client.refuse(message).await,
                Method::Status | Method::Proof => client.get_status(message).await,
            };
            if !is_deadline_exceeded(&response) {
                return response;
            }
        }
    };
    let response = with_timeout(&format!("the response to {method:?}"), Box::pin(retries)).await;
    response
        .unwrap_or_else(|timeout| Err(Status::cancelled(timeout.to_string())))
        .map(tonic::Response::into_inner)
}

/// Asks one node for the parts of a proof.
pub async fn get_proof(
    node: &Channel,
    cluster: ClusterId,
    party: &Identity,
    nro: &Signed<Nro>,
) -> anyhow::Result<ProofParts> {
    let message = sign_request(party, request(cluster, Method::Proof, nro, None), nro.bytes(), None)?;
    let mut client = ExchangeClient::new(node.clone());
    let retries = async {
        loop {
            let response = client.get_proof(message.clone()).await;
            if !is_deadline_exceeded(&response) {
                return response;
            }
        }
    };
    Ok(with_timeout("a node's parts of a proof", Box::pin(retries)).await??.into_inner())
}

/// Asks one node for its signature share.
pub async fn get_share(node: &Channel, message: PartyRequest) -> Result<ShareParts, Status> {
    let mut client = ExchangeClient::new(node.clone());
    let response = with_timeout("a signature share", client.get_share(message)).await;
    response
        .unwrap_or_else(|timeout| Err(Status::cancelled(timeout.to_string())))
        .map(tonic::Response::into_inner)
}

/// Returns whether this node reports the exchange as undecided.
pub async fn is_undecided(
    node: &Channel,
    cluster: ClusterId,
    party: &Identity,
    nro: &Signed<Nro>,
) -> anyhow::Result<bool> {
    let message = sign_request(party, request(cluster, Method::Status, nro, None), nro.bytes(), None)?;
    Ok(call(node, Method::Status, message).await?.state() == State::Undecided)
}

/// Wraps `message` in a `Consensus` request addressed to this Raft group.
pub fn raft_group_request<T>(group: ClusterId, message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert_bin(GROUP, MetadataValue::from_bytes(group.as_bytes()));
    request
}
