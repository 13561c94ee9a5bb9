//! The rogue's `Exchange` service, which gives parties whatever responses the test chooses.

use std::sync::Arc;

use fairpost_api::v1::exchange_server::Exchange;
use fairpost_api::v1::{Outcome, PartyRequest, PostingParts, ProofParts, ShareParts};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use tonic::{Request, Response, Status};

use super::peer_services::RogueServices;

/// The method that a party has called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCall {
    /// Requests the token in exchange for a receipt.
    Redeem,
    /// Withdraws the mail.
    Withdraw,
    /// Refuses the mail.
    Refuse,
    /// Requests the verdict.
    Status,
    /// Subscribes to the verdict.
    Watch,
    /// Requests the proof.
    Proof,
    /// Requests this member's signature share.
    Share,
}

/// The rogue's response to a party.
pub enum ClientReply {
    /// The state of the exchange: the response to every method except those for a proof or a share.
    Outcome(Outcome),
    /// A proof.
    Proof(ProofParts),
    /// A signature share.
    Share(ShareParts),
}

/// The handler for parties' requests.
pub(super) type ClientHandler =
    Arc<dyn Fn(ClientCall, PartyRequest) -> BoxFuture<'static, Result<ClientReply, Status>> + Send + Sync>;

/// Returns a handler that answers `UNAVAILABLE` to every request.
pub(super) fn unavailable_handler() -> ClientHandler {
    Arc::new(|_, _| Box::pin(async { Err(Status::unavailable("the rogue serves no party")) }))
}

impl RogueServices {
    async fn handle_party_request(
        &self,
        method: ClientCall,
        request: Request<PartyRequest>,
    ) -> Result<ClientReply, Status> {
        let request = self.traffic_log.scan_message(request.into_inner());
        let handler = Arc::clone(&self.party_handler.borrow());
        self.party_request_count.send_modify(|count| *count += 1);
        handler(method, request).await
    }

    async fn outcome(
        &self,
        method: ClientCall,
        request: Request<PartyRequest>,
    ) -> Result<Response<Outcome>, Status> {
        match self.handle_party_request(method, request).await? {
            ClientReply::Outcome(outcome) => Ok(Response::new(outcome)),
            _ => Err(wrong_reply_error()),
        }
    }
}

fn wrong_reply_error() -> Status {
    Status::internal("the rogue has no reply for this method")
}

#[tonic::async_trait]
impl Exchange for RogueServices {
    async fn redeem(&self, request: Request<PartyRequest>) -> Result<Response<Outcome>, Status> {
        self.outcome(ClientCall::Redeem, request).await
    }

    async fn withdraw(&self, request: Request<PartyRequest>) -> Result<Response<Outcome>, Status> {
        self.outcome(ClientCall::Withdraw, request).await
    }

    async fn refuse(&self, request: Request<PartyRequest>) -> Result<Response<Outcome>, Status> {
        self.outcome(ClientCall::Refuse, request).await
    }

    async fn get_status(&self, request: Request<PartyRequest>) -> Result<Response<Outcome>, Status> {
        self.outcome(ClientCall::Status, request).await
    }

    type WatchStream = BoxStream<'static, Result<Outcome, Status>>;

    /// Sends one outcome, and then keeps the stream open and silent.
    async fn watch(&self, request: Request<PartyRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let outcome = self.outcome(ClientCall::Watch, request).await?.into_inner();
        Ok(Response::new(stream::iter([Ok(outcome)]).chain(stream::pending()).boxed()))
    }

    async fn get_proof(&self, request: Request<PartyRequest>) -> Result<Response<ProofParts>, Status> {
        match self.handle_party_request(ClientCall::Proof, request).await? {
            ClientReply::Proof(parts) => Ok(Response::new(parts)),
            _ => Err(wrong_reply_error()),
        }
    }

    async fn confirm_posting(&self, _: Request<PartyRequest>) -> Result<Response<PostingParts>, Status> {
        Err(wrong_reply_error())
    }

    async fn get_share(&self, request: Request<PartyRequest>) -> Result<Response<ShareParts>, Status> {
        match self.handle_party_request(ClientCall::Share, request).await? {
            ClientReply::Share(parts) => Ok(Response::new(parts)),
            _ => Err(wrong_reply_error()),
        }
    }
}
