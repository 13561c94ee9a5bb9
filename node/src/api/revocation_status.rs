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

#[fairpost_macros::grpc_service]
impl Revocations for RevocationsService {
    async fn get_revoked(&self, request: Request<GetRevokedRequest>) -> GrpcResult<GetRevokedResponse> {
        let mut ledgers = self.engines.all().into_iter().map(|engine| engine.contact.ledger.clone());
        let ledger =
            ledgers.find(|ledger| ledger.tenure().revocations().is_complete()).ok_or_else(not_begun)?;
        let (inherited, mut revoked) = (ledger.tenure().revocations().list(), Vec::new());
        for certificate in request.into_inner().certificates {
            let Some(digest) = Digest::from_slice(&certificate) else { continue };
            let mut recorded = None;
            if ledger.is_revoked(&digest).map_err(error::internal)? {
                recorded =
                    Some(ledger.revoked_at(&digest).map_err(error::internal)?.unwrap_or(Timestamp::EPOCH));
            }
            if let Some(since) = inherited.get(&digest).map(|it| it.since).into_iter().chain(recorded).min() {
                revoked.push(RevokedCertificate { certificate, recorded_millis: since.millis() });
            }
        }
        Ok(Response::new(GetRevokedResponse { revoked }))
    }
}
