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

use super::{ReconfigurationService, malformed, not_now, off};
use crate::api::auth::Reads;
use crate::api::epoch_routing::GrpcServicesOfEpoch;
use crate::api::error::{self, GrpcResult};
use crate::config::Config;
use crate::keys::{KeyShareAvailability, KeyShareFile, KeyShareProvider as _};
use crate::reconfiguration::boundary::Boundary;
use crate::reconfiguration::joining::{self, JoiningServer};
use crate::reconfiguration::revocations::{self, collector};
use crate::reconfiguration::sign_next_config;
use crate::reconfiguration::state_transfer::StateImporter;

/// An answer has no further revocations once it has this many bytes.
const REVOCATION_BYTES: usize = 1 << 20;

fn not_imported() -> Status {
    not_now(&"this server has not imported that from the previous epoch")
}

impl ReconfigurationService {
    fn has_ended(&self, epoch: u32) -> bool {
        self.history.trust().view().epoch() > epoch
    }

    /// The importer of the epoch after `ended`, for another member of that epoch.
    fn importer<T>(&self, ended: u32, request: &Request<T>) -> Result<Arc<StateImporter>, Status> {
        self.gate.member(request)?;
        let engine = self.engines.get(ended.saturating_add(1)).ok_or_else(not_imported)?;
        engine.gate.member(request)?;
        engine.member.hand_over.importer().ok_or_else(not_imported)
    }
}

/// What this server would contribute to a resharing. `joining` is present once the change is prepared.
fn old_share(
    ending: Option<&GrpcServicesOfEpoch>,
    joining: Option<&JoiningServer>,
) -> Result<OldShare, joining::Error> {
    let is_locked = ending.is_some_and(|ending| ending.contact.witness.is_share_locked());
    Ok(match (joining, ending) {
        (Some(joining), _) if is_locked && joining.may_forgo_old_share() => OldShare::Locked,
        (Some(joining), _) if joining.is_locked() => OldShare::Encrypted,
        (Some(joining), _) if joining.has_old_share() => OldShare::Usable,
        (None, Some(ending)) => {
            let own = &ending.member.successor;
            let share = joining::old_share(&own.config.share, &own.trust, &own.succession.identity)?;
            of_file(share, &own.config, is_locked)
        }
        _ => OldShare::Missing,
    })
}

/// `is_locked` says that the running epoch cannot use the share either.
fn of_file(share: Option<KeyShareFile>, config: &Config, is_locked: bool) -> OldShare {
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
        let ListRevokedRequest { epoch, only_inherited, known } = request.into_inner();
        let Some(engine) = self.engines.get(epoch) else {
            return Ok(Response::new(ListRevokedResponse::default()));
        };
        let has_ended = self.has_ended(epoch);
        off(move || {
            let (ledger, witness) = (&engine.contact.ledger, &engine.contact.witness);
            let is_complete = witness.engine(|engine| engine.has_all_revocations(only_inherited));
            let dates = revocations::dates(ledger, only_inherited).map_err(error::internal)?;
            let revoked = dates.iter().map(|(certificate, since)| RevokedCertificate {
                certificate: certificate.as_bytes().to_vec(),
                recorded_millis: since.millis(),
            });
            let list = ListRevokedResponse { revoked: revoked.collect(), ..Default::default() };
            let fingerprint = Digest::of(&list.encode_to_vec()).as_bytes().to_vec();
            let revoked = if fingerprint == known { Vec::new() } else { list.revoked };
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
        let certificates = certificates.iter().map(|it| Digest::from_slice(it)).collect::<Option<Vec<_>>>();
        let certificates = (certificates.filter(|all| all.len() <= collector::BATCH))
            .ok_or_else(|| malformed("certificates", &"expected at most 1,024 digests of 32 bytes"))?;
        let Some(engine) = self.engines.get(epoch) else {
            return Ok(Response::new(GetRevocationsResponse::default()));
        };
        let witness = engine.contact.witness.clone();
        let found = off(move || {
            let (ledger, mut found, mut bytes) = (&engine.contact.ledger, Vec::new(), 0);
            for certificate in &certificates {
                let approved = ledger.widest_revocation(certificate).map_err(error::internal)?;
                let Some(approved) = approved.filter(|_| bytes <= REVOCATION_BYTES) else { break };
                bytes += approved.len();
                found.push((*certificate, approved));
            }
            Ok(found)
        });
        let found = found.await?;
        // To another member, this answer is the confirmation.
        if is_member && !self.has_ended(epoch) {
            witness.keep_revocations(found.clone()).await.map_err(error::internal)?;
        }
        let revocations = found.into_iter().map(|(_, approved)| approved).collect();
        Ok(Response::new(GetRevocationsResponse { revocations, has_ended: self.has_ended(epoch) }))
    }

    async fn get_imported_closing(
        &self,
        request: Request<GetClosingRequest>,
    ) -> GrpcResult<GetClosingResponse> {
        let importer = self.importer(request.get_ref().epoch, &request)?;
        let exchange = ExchangeId::from_slice(&request.get_ref().exchange);
        let exchange = exchange.ok_or_else(|| malformed("exchange", &"an ID must be 32 bytes long"))?;
        let closing = off(move || importer.imported_closing(&exchange).map_err(error::internal)).await?;
        closing.map(Response::new).ok_or_else(not_imported)
    }

    async fn list_imported_ids(
        &self,
        request: Request<ListExchangeIdsRequest>,
    ) -> GrpcResult<ListExchangeIdsResponse> {
        let importer = self.importer(request.get_ref().epoch, &request)?;
        let page =
            off(move || importer.imported_ids(&request.get_ref().cursor).map_err(error::internal)).await?;
        page.map(Response::new).ok_or_else(not_imported)
    }

    async fn get_epoch_start(
        &self,
        request: Request<GetEpochStartRequest>,
    ) -> GrpcResult<GetEpochStartResponse> {
        self.gate.operator_or_member(&request)?;
        let starts =
            self.engines.get(request.get_ref().epoch).and_then(|engine| engine.member.hand_over.starts());
        let starts = starts.ok_or_else(|| not_now(&"this server does not know when that epoch began"))?;
        Ok(Response::new(GetEpochStartResponse { starts }))
    }

    async fn check_change(&self, request: Request<CheckChangeRequest>) -> GrpcResult<CheckChangeResponse> {
        self.gate.operator_alone(&request)?;
        let change =
            ApprovedChange::parse(&request.get_ref().change).map_err(|error| malformed("change", &error))?;
        let joining =
            self.engines.pending().and_then(|pending| pending.joining).filter(|it| it.is_of(&change));
        let (ending, mut answer) = (self.ended_by(&change), CheckChangeResponse::default());
        if ending.is_none()
            && let Some(own) = self.engines.newest().map(|newest| newest.epoch())
        {
            self.history.refresh_trust().await;
            let trust = self.history.trust();
            // Otherwise it is about to rejoin.
            if trust.view().epoch() + 1 != change.change().epoch() || !self.succession.is_named_in(&trust) {
                answer.obstacle =
                    format!("it runs epoch {own}, and cannot join the one that ends: replace it");
            }
        }
        let is_unprepared = joining.is_none() && self.engines.newest().is_none();
        let (succession, trust) = (Arc::clone(&self.succession), self.history.trust());
        off(move || {
            // A server that was set up with a restored share may not have been given the change yet.
            let (config, identity) = (&succession.config, &succession.identity);
            let share = match config.joins.as_ref().and_then(|joins| joins.share.as_ref()) {
                Some(path) if is_unprepared => {
                    joining::old_share(path, &trust, identity).map(|share| of_file(share, config, false))
                }
                _ => old_share(ending.as_deref(), joining.as_ref()),
            };
            match share {
                Ok(share) => answer.set_old_share(share),
                Err(problem) => answer.obstacle = problem.to_string(),
            }
            if let Some(ending) = ending {
                let files = &ending.member.ending.files;
                let digest = change.change().digest();
                answer.is_cancelled = files.is_cancelled(digest).map_err(error::internal)?
                    && !files.is_reinstated(digest).map_err(error::internal)?;
            }
            Ok(Response::new(answer))
        })
        .await
    }

    async fn check_start(&self, request: Request<CheckChangeRequest>) -> GrpcResult<CheckStartResponse> {
        self.gate.operator_alone(&request)?;
        let change =
            ApprovedChange::parse(&request.get_ref().change).map_err(|error| malformed("change", &error))?;
        let ending = self.ended_by(&change);
        let is_waiting = self.engines.newest().is_none();
        let data = self.succession.config.data.clone();
        let history = self.history.clone();
        off(move || {
            let mut answer = CheckStartResponse::default();
            let not_before = match ending {
                Some(ending) => {
                    let signer = &ending.member.ending;
                    answer.is_reinstated =
                        signer.files.is_reinstated(change.change().digest()).map_err(error::internal)?;
                    signer.not_before().map_err(error::internal)?
                }
                None if is_waiting => {
                    Boundary::ahead_of_recovery(&data, &history).map_err(error::internal)?
                }
                None => None,
            };
            answer.not_before_millis = not_before.map(Timestamp::millis);
            Ok(Response::new(answer))
        })
        .await
    }

    async fn reinstate_change(
        &self,
        request: Request<ReinstateChangeRequest>,
    ) -> GrpcResult<ReinstateChangeResponse> {
        let member = self.ending(&request)?;
        let ReinstateChangeRequest { change, statements } = request.into_inner();
        off(move || {
            let change = ApprovedChange::parse(&change).map_err(|error| malformed("change", &error))?;
            let statements: Result<Vec<_>, _> = statements.iter().map(|it| Signed::parse(it)).collect();
            let statements = statements.map_err(|error| malformed("statements", &error))?;
            member.ending.reinstate(&change, &statements).map_err(|error| match error {
                sign_next_config::Error::Change(error) => malformed("statements", &error),
                error => not_now(&error),
            })?;
            Ok(Response::new(ReinstateChangeResponse {}))
        })
        .await
    }

    async fn forgo_old_share(
        &self,
        request: Request<ForgoOldShareRequest>,
    ) -> GrpcResult<ForgoOldShareResponse> {
        self.gate.operator_alone(&request)?;
        let joining = self.joining(&request)?;
        let is_named =
            Digest::from_slice(&request.get_ref().change) == Some(joining.change().change().digest());
        let ending = self.ended_by(joining.change());
        off(move || {
            if !is_named || !matches!(old_share(ending.as_deref(), Some(&joining)), Ok(OldShare::Locked)) {
                return Err(not_now(
                    &"that change waits for no locked key share whose owner has configured a new passphrase",
                ));
            }
            let is_encrypted = joining.forgo_old_share().map_err(|error| not_now(&error))?;
            Ok(Response::new(ForgoOldShareResponse { is_encrypted }))
        })
        .await
    }
}
