//! The rogue's `Epochs` service, which gives the next epoch false reports about the rogue's own epoch.

use std::sync::Arc;

use fairpost_api::v1::epochs_server::Epochs;
use fairpost_api::v1::{
    BeginEpochRequest, BeginEpochResponse, CancelChangeRequest, CancelChangeResponse, EndEpochRequest,
    EndEpochResponse, GetClosingRequest, GetClosingResponse, GetNextCardRequest, GetNextCardResponse,
    ListExchangeIdsRequest, ListExchangeIdsResponse, OpenOldShareRequest, OpenOldShareResponse,
    PrepareEpochRequest, PrepareEpochResponse, ReshareRequest, ReshareResponse,
};
use fairpost_proto::ids::ExchangeId;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

/// Produces the rogue's *closing* of an exchange: its report of what it knew about the exchange when its epoch ended.
pub(super) type ClosingHandler = Arc<dyn Fn(ExchangeId) -> GetClosingResponse + Send + Sync>;

/// Answers `UNAVAILABLE` to everything until it is given closings. Then it serves those, and an endless list of
/// exchanges.
pub(super) struct RogueEpochs(pub(super) watch::Receiver<Option<ClosingHandler>>);

type Answer<T> = Result<Response<T>, Status>;

fn withhold_response<T>() -> Answer<T> {
    Err(Status::unavailable("the rogue withholds its response"))
}

#[tonic::async_trait]
impl Epochs for RogueEpochs {
    async fn get_closing(&self, request: Request<GetClosingRequest>) -> Answer<GetClosingResponse> {
        let handler_and_exchange =
            self.0.borrow().clone().zip(ExchangeId::from_slice(&request.get_ref().exchange));
        handler_and_exchange
            .map_or_else(withhold_response, |(closings, exchange)| Ok(Response::new(closings(exchange))))
    }

    async fn list_exchange_ids(&self, _: Request<ListExchangeIdsRequest>) -> Answer<ListExchangeIdsResponse> {
        if self.0.borrow().is_none() {
            return withhold_response();
        }
        let exchanges = rand::random::<[u8; 32]>().to_vec();
        Ok(Response::new(ListExchangeIdsResponse { exchanges, cursor: vec![1], since_millis: 0 }))
    }

    async fn get_next_card(&self, _: Request<GetNextCardRequest>) -> Answer<GetNextCardResponse> {
        withhold_response()
    }

    async fn prepare_epoch(&self, _: Request<PrepareEpochRequest>) -> Answer<PrepareEpochResponse> {
        withhold_response()
    }

    async fn cancel_change(&self, _: Request<CancelChangeRequest>) -> Answer<CancelChangeResponse> {
        withhold_response()
    }

    async fn open_old_share(&self, _: Request<OpenOldShareRequest>) -> Answer<OpenOldShareResponse> {
        withhold_response()
    }

    async fn reshare(&self, _: Request<ReshareRequest>) -> Answer<ReshareResponse> {
        withhold_response()
    }

    async fn end_epoch(&self, _: Request<EndEpochRequest>) -> Answer<EndEpochResponse> {
        withhold_response()
    }

    async fn begin_epoch(&self, _: Request<BeginEpochRequest>) -> Answer<BeginEpochResponse> {
        withhold_response()
    }
}
