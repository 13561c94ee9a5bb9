//! The public service that tells whether certificates were revoked.

use fairpost_api::v1::revocations_server::Revocations;
use fairpost_api::v1::{GetRevokedRequest, GetRevokedResponse, RevokedCertificate};
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_witness::ledger::MailOutcomeLookup as _;
use tonic::{Request, Response};

use super::epoch_routing::{EpochRoutingTable, epoch_not_begun_error};
use crate::members::error::{self, GrpcResult};

pub(crate) struct RevocationsService {
    pub engines: EpochRoutingTable,
}

#[fairpost_macros::grpc_service]
impl Revocations for RevocationsService {
    async fn get_revoked(&self, request: Request<GetRevokedRequest>) -> GrpcResult<GetRevokedResponse> {
        let mut ledgers = self.engines.all().into_iter().map(|engine| engine.contact.ledger.clone());
        let ledger = ledgers
            .find(|ledger| ledger.tenure().revocations().is_complete())
            .ok_or_else(epoch_not_begun_error)?;
        let active_revocations = ledger.tenure().revocations();
        let inherited_revocations = active_revocations.list();
        let mut revoked = Vec::new();
        for certificate in request.into_inner().certificates {
            let Some(digest) = Digest::from_slice(&certificate) else { continue };
            // A certificate has several digests. Use the one under which its revocation is stored.
            let digest = active_revocations.revoked_as(&digest).unwrap_or(digest);
            let mut recorded_at = None;
            if ledger.is_revoked(&digest).map_err(error::internal)? {
                recorded_at =
                    Some(ledger.revoked_at(&digest).map_err(error::internal)?.unwrap_or(Timestamp::EPOCH));
            }
            let revoked_at = inherited_revocations
                .get(&digest)
                .map(|revocation| revocation.revoked_at)
                .into_iter()
                .chain(recorded_at)
                .min();
            // Truncating a fork may have removed a durable revocation, and its date, from the ledger.
            if let Some(revoked_at) =
                revoked_at.or_else(|| active_revocations.synced_revocation(&digest).map(|_| Timestamp::EPOCH))
            {
                revoked.push(RevokedCertificate { certificate, recorded_millis: revoked_at.millis() });
            }
        }
        Ok(Response::new(GetRevokedResponse { revoked }))
    }
}
