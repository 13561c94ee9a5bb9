//! The gRPC service that reports this server's [conditions](crate::host::conditions) and broken links.

use fairpost_api::v1::conditions_server::Conditions;
use fairpost_api::v1::{GetConditionsRequest, NodeConditions};
use tonic::{Request, Response};

use crate::members::auth::{Authenticator, Reads};
use crate::members::error::GrpcResult;
use crate::telemetry::LocalStatus;

pub(crate) struct ConditionsService {
    /// Authenticates and authorizes callers.
    pub gate: Authenticator,
    /// This server's own components, from which its status is built.
    pub own: LocalStatus,
}

#[fairpost_macros::grpc_service]
impl Conditions for ConditionsService {
    async fn get_conditions(&self, request: Request<GetConditionsRequest>) -> GrpcResult<NodeConditions> {
        self.gate.reader(&request, Reads::Status)?;
        let mut response = Response::new(self.own.node_conditions());
        if let Some(position) = self.own.overdue_position() {
            position.write_as_overdue(response.metadata_mut());
        }
        Ok(response)
    }
}
