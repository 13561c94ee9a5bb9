//! The gRPC service for [scrubs](crate::scrub).

use fairpost_api::v1::storage_server::Storage;
use fairpost_api::v1::{GetStorageStatusRequest, StartScrubRequest, StartScrubResponse, StorageStatus};
use fairpost_proto::ids::KeyId;
use tonic::{Request, Response};

use crate::members::auth::{Authenticator, Reads};
use crate::members::error::GrpcResult;
use crate::scrub::Scrubber;

pub(crate) struct StorageService {
    /// Authenticates and authorizes callers.
    pub gate: Authenticator,
    /// This server's identity.
    pub own: KeyId,
    pub scrubber: Scrubber,
}

#[fairpost_macros::grpc_service]
impl Storage for StorageService {
    async fn start_scrub(&self, request: Request<StartScrubRequest>) -> GrpcResult<StartScrubResponse> {
        // Only this server itself or an operator may call: another member could restart the scrub so that it never
        // ends.
        if self.gate.caller(&request)? != self.own {
            self.gate.require_operator(&request)?;
        }
        Ok(Response::new(StartScrubResponse { started_millis: self.scrubber.start().millis() }))
    }

    async fn get_storage_status(
        &self,
        request: Request<GetStorageStatusRequest>,
    ) -> GrpcResult<StorageStatus> {
        self.gate.reader(&request, Reads::Status)?;
        Ok(Response::new(self.scrubber.status()))
    }
}
