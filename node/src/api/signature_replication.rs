//! The gRPC service that accepts tokens, and serves them to members that lack them.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::{ConcurrencyLimit, ConnectInfo};
use fairpost_api::v1::tokens_server::Tokens;
use fairpost_api::v1::{
    GetTokensRequest, GetTokensResponse, HandInTokensRequest, HandInTokensResponse, VerdictToken,
};
use fairpost_proto::cluster_config::View;
use fairpost_proto::threshold_signing::{Message, Token};
use tokio::task::spawn_blocking;
use tonic::{Request, Response, Status};

use super::admission::{Admission, Client};
use super::auth::Authenticator;
use super::error::{self, GrpcResult};
use crate::members::wire_format::{exchange, token, token_copy};
use crate::messages::{ReplicatedThresholdSignature, TOKENS};
use crate::signing::signature_replication::ReplicationHandle;

/// How many calls of one member may be under way: it has one for each moment at which it makes tokens.
const CALLS: usize = 32;
/// The retry delay for a member with too many concurrent calls.
const RETRY: Duration = Duration::from_secs(1);

pub struct SignatureReplicationService {
    pub gate: Authenticator,
    /// Queues clients fairly for the verification of their tokens.
    pub admission: Arc<Admission>,
    pub view: Arc<View>,
    pub copies: ReplicationHandle,
    pub calls: Arc<ConcurrencyLimit<u16>>,
}

impl SignatureReplicationService {
    /// Creates the per-member concurrency limit for calls.
    pub fn places() -> Arc<ConcurrencyLimit<u16>> {
        ConcurrencyLimit::new(CALLS, usize::MAX)
    }

    /// Accepts a single token from a non-member. It is verified within the call, through the fair queue for checks.
    async fn take_one(&self, client: &Client, tokens: &[VerdictToken]) -> Result<(), Status> {
        let [token] = tokens else {
            return Err(too_many(tokens.len(), 1));
        };
        let ReplicatedThresholdSignature { exchange, verdict, token } = token_copy(token)?;
        let view = Arc::clone(&self.view);
        let checked = self.admission.check(client, &[], move || {
            let wrong = |fault| error::bad_field("tokens", "invalid", format!("{fault}"));
            let token = Token::parse(&token).map_err(wrong)?;
            let message = Message::Verdict { cluster: view.cluster(), verdict, exchange };
            view.public_key().verify(&message, &token).map_err(wrong)?;
            Ok(token)
        });
        let token = checked.await?;
        self.copies.keep(&exchange, verdict, &token).await.map_err(error::internal)
    }
}

#[fairpost_macros::grpc_service]
impl Tokens for SignatureReplicationService {
    async fn hand_in(&self, request: Request<HandInTokensRequest>) -> GrpcResult<HandInTokensResponse> {
        let is_known = request.extensions().get::<ConnectInfo>().is_some_and(|info| info.peer.is_some());
        if !is_known {
            let client = Client::of(&request);
            self.take_one(&client, &request.into_inner().tokens).await?;
            return Ok(Response::new(HandInTokensResponse {}));
        }
        let member = self.gate.member(&request)?;
        let _place = self.calls.take(member).ok_or_else(busy)?;
        let tokens = request.into_inner().tokens;
        if tokens.len() > TOKENS {
            return Err(too_many(tokens.len(), TOKENS));
        }
        let copies = tokens.iter().map(token_copy).collect::<Result<_, _>>()?;
        let handle = self.copies.clone();
        spawn_blocking(move || handle.ingest(member, copies))
            .await
            .map_err(error::internal)?
            .map_err(error::internal)?;
        Ok(Response::new(HandInTokensResponse {}))
    }

    async fn get_tokens(&self, request: Request<GetTokensRequest>) -> GrpcResult<GetTokensResponse> {
        let member = self.gate.member(&request)?;
        let _place = self.calls.take(member).ok_or_else(busy)?;
        let exchanges = request.into_inner().exchanges;
        if exchanges.len() > TOKENS {
            return Err(too_many(exchanges.len(), TOKENS));
        }
        let exchanges = exchanges.iter().map(|id| exchange(id)).collect::<Result<Vec<_>, _>>()?;
        let copies = self.copies.clone();
        let held = spawn_blocking(move || copies.held(&exchanges)).await;
        let held = held.map_err(|_| error::unavailable("the server is shutting down; try another server"))?;
        let held = held.map_err(error::internal)?;
        Ok(Response::new(GetTokensResponse { tokens: held.iter().map(token).collect() }))
    }
}

fn busy() -> Status {
    error::overloaded("too many concurrent calls from this member", RETRY)
}

fn too_many(found: usize, most: usize) -> Status {
    error::bad_field("tokens", "too_many", format!("the request has {found} items; expected 1 to {most}"))
}
