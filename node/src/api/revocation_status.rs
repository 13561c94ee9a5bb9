//! The public service that tells whether certificates were revoked.

use fairpost_api::v1::revocations_server::Revocations;
use fairpost_api::v1::{GetRevokedRequest, GetRevokedResponse, RevokedCertificate};
use fairpost_proto::ids::{Digest, Timestamp};
use tonic::{Request, Response};

use super::epoch_routing::{EpochRoutingTable, not_begun};
use super::error::{self, GrpcResult};
use crate::ledger::MailOutcomeLookup as _;

pub struct RevocationsService {
    pub engines: EpochRoutingTable,
}

#[tonic::async_trait]
impl Revocations for RevocationsService {
    async fn get_revoked(&self, request: Request<GetRevokedRequest>) -> GrpcResult<GetRevokedResponse> {
        let newest = self.engines.newest().ok_or_else(not_begun)?;
        let (ledger, mut revoked) = (&newest.contact.ledger, Vec::new());
        for certificate in request.into_inner().certificates {
            let Some(digest) = Digest::from_slice(&certificate) else { continue };
            if ledger.is_revoked(&digest).map_err(error::internal)? {
                let recorded = ledger.revoked_at(&digest).map_err(error::internal)?;
                revoked.push(RevokedCertificate {
                    certificate,
                    recorded_millis: recorded.map_or(0, Timestamp::millis),
                });
            }
        }
        Ok(Response::new(GetRevokedResponse { revoked }))
    }
}
