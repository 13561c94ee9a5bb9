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
use crate::members::auth::Authenticator;
use crate::members::error::{self, GrpcResult};
use crate::members::wire_format::{encode_token, parse_exchange_id, parse_token};
use crate::messages::{ReplicatedThresholdSignature, TOKENS};
use crate::signing::signature_replication::ReplicationHandle;

/// A member makes one call for each batch of tokens that it combines, so several may be in flight.
const MAX_CALLS_PER_MEMBER: usize = 32;
/// The retry delay for a member with too many concurrent calls.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) struct SignatureReplicationService {
    /// Authenticates and authorizes callers.
    pub gate: Authenticator,
    /// Queues clients fairly for the verification of their tokens.
    pub admission: Arc<Admission>,
    pub view: Arc<View>,
    /// Stores and serves the replicated tokens.
    pub copies: ReplicationHandle,
    pub calls: Arc<ConcurrencyLimit<u16>>,
}

impl SignatureReplicationService {
    /// Creates the per-member concurrency limit for calls.
    pub(crate) fn new_call_limit() -> Arc<ConcurrencyLimit<u16>> {
        ConcurrencyLimit::new(MAX_CALLS_PER_MEMBER, usize::MAX)
    }

    /// Accepts a single token from a non-member. It is verified within the call, through the fair queue for checks.
    async fn accept_client_token(&self, client: &Client, tokens: &[VerdictToken]) -> Result<(), Status> {
        let [token] = tokens else {
            return Err(too_many_items_error(tokens.len(), 1));
        };
        let ReplicatedThresholdSignature { exchange, verdict, token } = parse_token(token)?;
        let view = Arc::clone(&self.view);
        let verification = self.admission.run_check(client, &[], move || {
            let invalid = |fault| error::bad_field("tokens", "invalid", format!("{fault}"));
            let token = Token::parse(&token).map_err(invalid)?;
            let message = Message::Verdict { cluster: view.cluster(), verdict, exchange };
            view.public_key().verify(&message, &token).map_err(invalid)?;
            Ok(token)
        });
        let token = verification.await?;
        self.copies.keep(&exchange, verdict, &token).await.map_err(error::internal)
    }
}

#[fairpost_macros::grpc_service]
impl Tokens for SignatureReplicationService {
    /// Accepts tokens for storage: a batch from a member, or a single one from an anonymous client.
    async fn hand_in(&self, request: Request<HandInTokensRequest>) -> GrpcResult<HandInTokensResponse> {
        let has_client_certificate =
            request.extensions().get::<ConnectInfo>().is_some_and(|info| info.peer.is_some());
        if !has_client_certificate {
            let client = Client::from_request(&request);
            self.accept_client_token(&client, &request.into_inner().tokens).await?;
            return Ok(Response::new(HandInTokensResponse {}));
        }
        let member = self.gate.member(&request)?;
        let _permit = self.calls.take(member).ok_or_else(too_many_calls_error)?;
        let tokens = request.into_inner().tokens;
        // `TOKENS` is the limit per call.
        if tokens.len() > TOKENS {
            return Err(too_many_items_error(tokens.len(), TOKENS));
        }
        let parsed_tokens = tokens.iter().map(parse_token).collect::<Result<_, _>>()?;
        let replication = self.copies.clone();
        spawn_blocking(move || replication.ingest(member, parsed_tokens))
            .await
            .map_err(error::internal)?
            .map_err(error::internal)?;
        Ok(Response::new(HandInTokensResponse {}))
    }

    async fn get_tokens(&self, request: Request<GetTokensRequest>) -> GrpcResult<GetTokensResponse> {
        let member = self.gate.member(&request)?;
        let _permit = self.calls.take(member).ok_or_else(too_many_calls_error)?;
        let exchanges = request.into_inner().exchanges;
        // `TOKENS` is the limit per call.
        if exchanges.len() > TOKENS {
            return Err(too_many_items_error(exchanges.len(), TOKENS));
        }
        let exchanges = exchanges.iter().map(|id| parse_exchange_id(id)).collect::<Result<Vec<_>, _>>()?;
        let replication = self.copies.clone();
        let stored_tokens = spawn_blocking(move || replication.held(&exchanges)).await;
        let stored_tokens = stored_tokens
            .map_err(|_| error::unavailable("the server is shutting down; try another server"))?;
        let stored_tokens = stored_tokens.map_err(error::internal)?;
        Ok(Response::new(GetTokensResponse { tokens: stored_tokens.iter().map(encode_token).collect() }))
    }
}

fn too_many_calls_error() -> Status {
    error::overloaded("too many concurrent calls from this member", RETRY_DELAY)
}

fn too_many_items_error(found: usize, max: usize) -> Status {
    error::bad_field("tokens", "too_many", format!("the request has {found} items; expected 1 to {max}"))
}
