//! The gRPC service for members that are new, late, or have lost their state, and for operators who check on them.

use std::sync::Arc;

use fairpost_api::v1::handover_server::Handover;
use fairpost_api::v1::{
    CheckChangeRequest, CheckChangeResponse, CheckStartResponse, ForgoOldShareRequest, ForgoOldShareResponse,
    GetClosingRequest, GetClosingResponse, GetEpochStartRequest, GetEpochStartResponse,
    GetRevocationsRequest, GetRevocationsResponse, ListExchangeIdsRequest, ListExchangeIdsResponse,
    ListRevokedRequest, ListRevokedResponse, OldShare, ReinstateChangeRequest, ReinstateChangeResponse,
    RevokedCertificate,
};
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp};
use prost::Message as _;
use tonic::{Request, Response, Status};

use super::{ReconfigurationService, malformed, run_blocking, wrong_epoch_error};
use crate::api::epoch_routing::GrpcServicesOfEpoch;
use crate::config::Config;
use crate::keys::{KeyShareAvailability, KeyShareFile, KeyShareProvider as _};
use crate::members::auth::Reads;
use crate::members::error::{self, GrpcResult};
use crate::reconfiguration::boundary::Boundary;
use crate::reconfiguration::joining::{self, JoiningServer};
use crate::reconfiguration::revocations::{self, collector};
use crate::reconfiguration::sign_next_config;
use crate::reconfiguration::state_transfer::StateImporter;

/// No further revocation is added to a response that exceeds this size.
const MAX_REVOCATION_BYTES: usize = 1 << 20;

fn not_imported_error() -> Status {
    wrong_epoch_error(&"this server has not imported that from the previous epoch")
}

impl ReconfigurationService {
    fn has_ended(&self, epoch: u32) -> bool {
        self.history.trust().view().epoch() > epoch
    }

    /// Requires a member of the epoch after `ended_epoch`, and returns that epoch's importer.
    fn importer<T>(&self, ended_epoch: u32, request: &Request<T>) -> Result<Arc<StateImporter>, Status> {
        self.gate.member(request)?;
        let engine = self.engines.get(ended_epoch.saturating_add(1)).ok_or_else(not_imported_error)?;
        engine.gate.member(request)?;
        engine.member.hand_over.importer().ok_or_else(not_imported_error)
    }
}

/// What this server would contribute to a resharing. `joining_server` is present once the change is prepared.
fn old_share_status(
    old_engine: Option<&GrpcServicesOfEpoch>,
    joining_server: Option<&JoiningServer>,
) -> Result<OldShare, joining::Error> {
    let is_locked = old_engine.is_some_and(|old_engine| old_engine.contact.witness.is_share_locked());
    Ok(match (joining_server, old_engine) {
        (Some(joining_server), _) if is_locked && joining_server.may_forgo_old_share() => OldShare::Locked,
        (Some(joining_server), _) if joining_server.is_locked() => OldShare::Encrypted,
        (Some(joining_server), _) if joining_server.has_old_share() => OldShare::Usable,
        (None, Some(old_engine)) => {
            let preparer = &old_engine.member.successor;
            let share = joining::open_old_share(
                &preparer.config.share,
                &preparer.trust,
                &preparer.succession.identity,
            )?;
            share_file_status(share, &preparer.config, is_locked)
        }
        _ => OldShare::Missing,
    })
}

/// Classifies a key share file. `is_locked` says that the running epoch cannot use the share either.
fn share_file_status(share: Option<KeyShareFile>, config: &Config, is_locked: bool) -> OldShare {
    match share {
        None => OldShare::Missing,
        Some(share) if share.held() != KeyShareAvailability::Locked => OldShare::Usable,
        Some(_) if config.passphrase.is_none() => OldShare::Encrypted,
        Some(_) if is_locked => OldShare::Locked,
        Some(_) => OldShare::Usable,
    }
}

#[fairpost_macros::grpc_service]
impl Handover for ReconfigurationService {
    async fn list_revoked(&self, request: Request<ListRevokedRequest>) -> GrpcResult<ListRevokedResponse> {
        self.gate.reader(&request, Reads::Status)?;
        let ListRevokedRequest { epoch, only_inherited, known: known_fingerprint } = request.into_inner();
        let Some(engine) = self.engines.get(epoch) else {
            return Ok(Response::new(ListRevokedResponse::default()));
        };
        let has_ended = self.has_ended(epoch);
        run_blocking(move || {
            let (ledger, witness) = (&engine.contact.ledger, &engine.contact.witness);
            let is_complete = witness.engine(|engine| engine.has_all_revocations(only_inherited));
            let dates = revocations::revocation_dates(ledger, only_inherited).map_err(error::internal)?;
            let revoked = dates.iter().map(|(certificate, revoked_at)| RevokedCertificate {
                certificate: certificate.as_bytes().to_vec(),
                recorded_millis: revoked_at.millis(),
            });
            let list = ListRevokedResponse { revoked: revoked.collect(), ..Default::default() };
            let fingerprint = Digest::of(&list.encode_to_vec()).as_bytes().to_vec();
            let revoked = if fingerprint == known_fingerprint { Vec::new() } else { list.revoked };
            Ok(Response::new(ListRevokedResponse { revoked, fingerprint, is_complete, has_ended }))
        })
        .await
    }

    async fn get_revocations(
        &self,
        request: Request<GetRevocationsRequest>,
    ) -> GrpcResult<GetRevocationsResponse> {
        self.gate.reader(&request, Reads::PersonalData)?;
        let is_member = self.gate.member(&request).is_ok();
        let GetRevocationsRequest { epoch, certificates } = request.into_inner();
        let certificates =
            certificates.iter().map(|bytes| Digest::from_slice(bytes)).collect::<Option<Vec<_>>>();
        let certificates = (certificates.filter(|digests| digests.len() <= collector::MAX_BATCH_SIZE))
            .ok_or_else(|| malformed("certificates", &"expected at most 1,024 digests of 32 bytes"))?;
        let Some(engine) = self.engines.get(epoch) else {
            return Ok(Response::new(GetRevocationsResponse::default()));
        };
        let witness = engine.contact.witness.clone();
        let revocations = run_blocking(move || {
            let ledger = &engine.contact.ledger;
            let mut revocations = Vec::new();
            let mut total_bytes = 0;
            for certificate in &certificates {
                let revocation = ledger.widest_revocation(certificate).map_err(error::internal)?;
                let Some(revocation) = revocation.filter(|_| total_bytes <= MAX_REVOCATION_BYTES) else {
                    break;
                };
                total_bytes += revocation.len();
                revocations.push((*certificate, revocation));
            }
            Ok(revocations)
        });
        let revocations = revocations.await?;
        // A member takes this response as confirmation that the revocations are durable here, so sync them first.
        if is_member && !self.has_ended(epoch) {
            witness.keep_revocations(revocations.clone()).await.map_err(error::internal)?;
        }
        let revocations = revocations.into_iter().map(|(_, revocation)| revocation).collect();
        Ok(Response::new(GetRevocationsResponse { revocations, has_ended: self.has_ended(epoch) }))
    }

    async fn get_imported_closing(
        &self,
        request: Request<GetClosingRequest>,
    ) -> GrpcResult<GetClosingResponse> {
        let importer = self.importer(request.get_ref().epoch, &request)?;
        let exchange = ExchangeId::from_slice(&request.get_ref().exchange);
        let exchange = exchange.ok_or_else(|| malformed("exchange", &"an ID must be 32 bytes long"))?;
        let closing =
            run_blocking(move || importer.imported_closing(&exchange).map_err(error::internal)).await?;
        closing.map(Response::new).ok_or_else(not_imported_error)
    }

    async fn list_imported_ids(
        &self,
        request: Request<ListExchangeIdsRequest>,
    ) -> GrpcResult<ListExchangeIdsResponse> {
        let importer = self.importer(request.get_ref().epoch, &request)?;
        let page =
            run_blocking(move || importer.imported_ids(&request.get_ref().cursor).map_err(error::internal))
                .await?;
        page.map(Response::new).ok_or_else(not_imported_error)
    }

    async fn get_epoch_start(
        &self,
        request: Request<GetEpochStartRequest>,
    ) -> GrpcResult<GetEpochStartResponse> {
        self.gate.operator_or_member(&request)?;
        let signed_start_times =
            self.engines.get(request.get_ref().epoch).and_then(|engine| engine.member.hand_over.starts());
        let signed_start_times = signed_start_times
            .ok_or_else(|| wrong_epoch_error(&"this server does not know when that epoch began"))?;
        Ok(Response::new(GetEpochStartResponse { starts: signed_start_times }))
    }

    async fn check_change(&self, request: Request<CheckChangeRequest>) -> GrpcResult<CheckChangeResponse> {
        self.gate.require_operator(&request)?;
        let change =
            ApprovedChange::parse(&request.get_ref().change).map_err(|error| malformed("change", &error))?;
        let joining_server =
            self.engines.pending().and_then(|pending| pending.joining).filter(|server| server.is_of(&change));
        let old_engine = self.engine_ended_by(&change);
        let mut response = CheckChangeResponse::default();
        if old_engine.is_none()
            && let Some(local_epoch) = self.engines.newest().map(|newest| newest.epoch())
        {
            self.history.refresh_trust().await;
            let trust = self.history.trust();
            // Lagging is no obstacle for a member of the ending epoch, which is about to rejoin that epoch.
            if trust.view().epoch() + 1 != change.change().epoch() || !self.succession.is_named_in(&trust) {
                response.obstacle =
                    format!("it runs epoch {local_epoch}, and cannot join the one that ends: replace it");
            }
        }
        let is_unprepared = joining_server.is_none() && self.engines.newest().is_none();
        let (succession, trust) = (Arc::clone(&self.succession), self.history.trust());
        run_blocking(move || {
            // A server that was set up with a restored share may not have been given the change yet.
            let (config, identity) = (&succession.config, &succession.identity);
            let share = match config.joins.as_ref().and_then(|join_files| join_files.share.as_ref()) {
                Some(path) if is_unprepared => joining::open_old_share(path, &trust, identity)
                    .map(|share| share_file_status(share, config, false)),
                _ => old_share_status(old_engine.as_deref(), joining_server.as_ref()),
            };
            match share {
                Ok(share) => response.set_old_share(share),
                Err(problem) => response.obstacle = problem.to_string(),
            }
            if let Some(old_engine) = old_engine {
                let files = &old_engine.member.ending.files;
                let digest = change.change().digest();
                response.is_cancelled = files.is_cancelled(digest).map_err(error::internal)?
                    && !files.is_reinstated(digest).map_err(error::internal)?;
            }
            Ok(Response::new(response))
        })
        .await
    }

    async fn check_start(&self, request: Request<CheckChangeRequest>) -> GrpcResult<CheckStartResponse> {
        self.gate.require_operator(&request)?;
        let change =
            ApprovedChange::parse(&request.get_ref().change).map_err(|error| malformed("change", &error))?;
        let old_engine = self.engine_ended_by(&change);
        let has_no_epoch = self.engines.newest().is_none();
        let data_directory = self.succession.config.data.clone();
        let history = self.history.clone();
        run_blocking(move || {
            let mut response = CheckStartResponse::default();
            let not_before = match old_engine {
                Some(old_engine) => {
                    let signer = &old_engine.member.ending;
                    response.is_reinstated =
                        signer.files.is_reinstated(change.change().digest()).map_err(error::internal)?;
                    signer.blocking_future_date().map_err(error::internal)?
                }
                None if has_no_epoch => {
                    Boundary::ahead_of_recovery(&data_directory, &history).map_err(error::internal)?
                }
                None => None,
            };
            response.not_before_millis = not_before.map(Timestamp::millis);
            Ok(Response::new(response))
        })
        .await
    }

    async fn reinstate_change(
        &self,
        request: Request<ReinstateChangeRequest>,
    ) -> GrpcResult<ReinstateChangeResponse> {
        let driver = self.driver_for_operator(&request)?;
        let ReinstateChangeRequest { change, statements } = request.into_inner();
        run_blocking(move || {
            let change = ApprovedChange::parse(&change).map_err(|error| malformed("change", &error))?;
            let statements: Result<Vec<_>, _> = statements.iter().map(|bytes| Signed::parse(bytes)).collect();
            let statements = statements.map_err(|error| malformed("statements", &error))?;
            driver.ending.reinstate(&change, &statements).map_err(|error| match error {
                sign_next_config::Error::Change(error) => malformed("statements", &error),
                error => wrong_epoch_error(&error),
            })?;
            Ok(Response::new(ReinstateChangeResponse {}))
        })
        .await
    }

    async fn forgo_old_share(
        &self,
        request: Request<ForgoOldShareRequest>,
    ) -> GrpcResult<ForgoOldShareResponse> {
        self.gate.require_operator(&request)?;
        let joining_server = self.joining_server(&request)?;
        let is_requested_change =
            Digest::from_slice(&request.get_ref().change) == Some(joining_server.change().change().digest());
        let old_engine = self.engine_ended_by(joining_server.change());
        run_blocking(move || {
            if !is_requested_change
                || !matches!(
                    old_share_status(old_engine.as_deref(), Some(&joining_server)),
                    Ok(OldShare::Locked)
                )
            {
                return Err(wrong_epoch_error(
                    &"that change waits for no locked key share whose owner has configured a new passphrase",
                ));
            }
            let is_encrypted = joining_server.forgo_old_share().map_err(|error| wrong_epoch_error(&error))?;
            Ok(Response::new(ForgoOldShareResponse { is_encrypted }))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_import_is_a_failed_precondition() {
        assert_eq!(not_imported_error().code(), tonic::Code::FailedPrecondition);
    }
}
