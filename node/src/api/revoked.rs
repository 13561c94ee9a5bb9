//! The public service that tells whether certificates were revoked.

use fairpost_api::v1::revocations_server::Revocations;
use fairpost_api::v1::{GetRevokedRequest, GetRevokedResponse, RevokedCertificate};
use fairpost_proto::ids::{Digest, Timestamp};
use tonic::{Request, Response};

use super::error::{self, Answer};
use crate::ledger::Exchanges as _;
use crate::store::Ledger;

pub struct RevocationsService {
    pub ledger: Ledger,
}

#[tonic::async_trait]
impl Revocations for RevocationsService {
    async fn get_revoked(&self, request: Request<GetRevokedRequest>) -> Answer<GetRevokedResponse> {
        let mut revoked = Vec::new();
        for certificate in request.into_inner().certificates {
            let Some(digest) = Digest::from_slice(&certificate) else { continue };
            if self.ledger.is_revoked(&digest).map_err(error::internal)? {
                let recorded = self.ledger.revoked_at(&digest).map_err(error::internal)?;
                revoked.push(RevokedCertificate {
                    certificate,
                    recorded_millis: recorded.map_or(0, Timestamp::millis),
                });
            }
        }
        Ok(Response::new(GetRevokedResponse { revoked }))
    }
}
