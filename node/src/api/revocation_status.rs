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
        let in_force = ledger.tenure().revocations();
        let (inherited, mut revoked) = (in_force.list(), Vec::new());
        for certificate in request.into_inner().certificates {
            let Some(digest) = Digest::from_slice(&certificate) else { continue };
            let (digest, mut recorded) = (in_force.name(&digest).unwrap_or(digest), None);
            if ledger.is_revoked(&digest).map_err(error::internal)? {
                recorded =
                    Some(ledger.revoked_at(&digest).map_err(error::internal)?.unwrap_or(Timestamp::EPOCH));
            }
            let since = inherited.get(&digest).map(|it| it.since).into_iter().chain(recorded).min();
            // A fork may have taken it out of the ledger, and its date with it.
            if let Some(since) = since.or_else(|| in_force.durable(&digest).map(|_| Timestamp::EPOCH)) {
                revoked.push(RevokedCertificate { certificate, recorded_millis: since.millis() });
            }
        }
        Ok(Response::new(GetRevokedResponse { revoked }))
    }
}
