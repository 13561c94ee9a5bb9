//! The outward-facing parts of an engine: epoch handover, status reporting, and gRPC services.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::v1::admin_server::AdminServer;
use fairpost_api::v1::ceremony_server::CeremonyServer;
use fairpost_api::v1::conditions_server::ConditionsServer;
use fairpost_api::v1::consensus_server::ConsensusServer;
use fairpost_api::v1::peer_server::PeerServer;
use fairpost_api::v1::tokens_server::TokensServer;
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;

use super::start_raft_and_signer::{ConsensusComponents, raft_group};
use super::{EngineContext, Tasks};
use crate::api::admin::AdminService;
use crate::api::audit;
use crate::api::conditions::ConditionsService;
use crate::api::epoch_routing::GrpcServicesOfEpoch;
use crate::api::mail_requests::MailRequestService;
use crate::api::peer::PeerService;
use crate::api::raft::RaftService;
use crate::api::signature_replication::SignatureReplicationService;
use crate::api::watch::WatchStreamLimiter;
use crate::disk_space;
use crate::key_ceremony::CeremonyFilePaths;
use crate::key_ceremony::service::{CeremonyService, CeremonyStage};
use crate::members::auth::Authenticator;
use crate::reconfiguration::driver::ReconfigurationDriver;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::handover::{self, EpochHandover};
use crate::reconfiguration::next_epoch::NextEpochPreparer;
use crate::reconfiguration::sign_next_config::NextConfigSigner;
use crate::server::Error;
use crate::telemetry::health::{self, Health};
use crate::telemetry::{Acknowledgements, CountVerdicts, LocalStatus, Verdicts, sampled_gauges};

pub(super) fn start(
    context: &EngineContext<'_>,
    components: ConsensusComponents,
    is_current: &Arc<AtomicBool>,
    tasks: &mut Tasks,
) -> Result<(GrpcServicesOfEpoch, LocalStatus, Verdicts), Error> {
    let EngineContext { shared, config, index, databases, signals, .. } = *context;
    let contact = components.contact.clone();
    let driver = start_reconfiguration_driver(context, &components, tasks)?;
    // The operators' acknowledgements of alarms stay valid across a reconfiguration.
    let previous =
        contact.view.epoch().checked_sub(1).and_then(|previous_epoch| shared.engines.get(previous_epoch));
    if let Some(previous) = previous {
        Acknowledgements::inherit(&previous.member.successor.config.data, &config.data);
    }
    let local_status = LocalStatus {
        name: config.name.clone(),
        contact: contact.clone(),
        health: Health::default(),
        started: shared.started_at,
        tls: shared.tls.clone(),
        data: config.data.clone(),
        hand_over: driver.hand_over.clone(),
        history: shared.history.clone(),
        succession: Arc::clone(&shared.member_state),
        acknowledgements: Acknowledgements::open(&config.data, &contact.view),
        conditions: shared.conditions.clone(),
    };
    let (reporter, systemd, is_current) =
        (shared.health_reporter.clone(), shared.systemd.clone(), Arc::clone(is_current));
    tasks.spawn(
        health::ReadinessMonitor { own: local_status.clone(), reporter, manager: systemd, is_current }
            .run(tasks.shutdown_signal()),
    );
    tasks.spawn(
        sampled_gauges::GaugeSamplingTask { index, own: local_status.clone() }.run(tasks.shutdown_signal()),
    );
    tasks.spawn(crate::server::share_upkeep::run(local_status.clone()));
    tasks.spawn(crate::server::lost_servers::watch(local_status.clone(), shared.credentials.clone()));
    let (count_task, verdict_counts) = CountVerdicts::new(contact.ledger.clone());
    tasks.spawn(count_task.run());
    let disk_monitor = disk_space::DiskSpaceMonitor {
        space: databases.space.clone(),
        consensus: contact.consensus.clone(),
        drain: shared.drain.clone(),
        ledger: contact.ledger.clone(),
        databases: vec![databases.log.clone(), databases.witness.clone()],
        started: shared.started_at,
        // The monitor requests a restart through this channel.
        fails: signals.disk_was_full.clone(),
    };
    tasks.spawn(disk_monitor.run(tasks.shutdown_signal()));

    let authenticator = shared.authenticator.for_view(&contact.view);
    let mail_service = MailRequestService::new(
        contact.clone(),
        Arc::clone(&shared.admission),
        WatchStreamLimiter::new(contact.clone(), &shared.admission, &config.limits, tasks.shutdown_signal()),
        Arc::clone(&shared.member_state.identity),
        Duration::from_millis(config.limits.request_millis),
    );
    let audit = audit::AuditDataSources {
        name: config.name.clone(),
        view: Arc::clone(&contact.view),
        ledger: contact.ledger.clone(),
        witness: contact.witness.clone(),
        copies: components.token_replication.clone(),
    };
    let routes = routes(context, components, &authenticator, local_status.clone(), &tasks.shutdown_signal());
    let port = config.listen.port();
    let gauges = tasks.gauges.clone();
    let acknowledgements = local_status.acknowledgements.clone();
    let services = GrpcServicesOfEpoch {
        port,
        gate: authenticator,
        contact,
        member: driver,
        exchange: mail_service,
        audit,
        routes,
        gauges,
        acknowledgements,
    };
    Ok((services, local_status, verdict_counts))
}

/// Starts this epoch's part in the reconfigurations that begin and end it.
fn start_reconfiguration_driver(
    context: &EngineContext<'_>,
    components: &ConsensusComponents,
    tasks: &mut Tasks,
) -> Result<Arc<ReconfigurationDriver>, Error> {
    let EngineContext { shared, config, trust, index, .. } = *context;
    let contact = &components.contact;
    let files = EpochFilePaths::new(&config.data);
    let newest_trust = components
        .next_config
        .as_ref()
        .map_or_else(|| Arc::clone(trust), |next| Arc::new(next.trust.clone()));
    let newest_trust = watch::Sender::new(newest_trust);
    let hand_over = EpochHandover::new(handover::Options {
        index,
        trust: Arc::clone(trust),
        files: files.clone(),
        ledger: contact.ledger.clone(),
        witness: contact.witness.clone(),
        copies: components.token_replication.clone(),
        history: shared.history.clone(),
        inheritance: components.state_importer.clone(),
        consensus: contact.consensus.clone(),
        sequencer: contact.sequencer.clone(),
        peers: Arc::clone(&contact.peers),
        credentials: shared.credentials.clone(),
        begun: components.signed_config.clone(),
        newest: newest_trust.subscribe(),
    });
    tasks.spawn(hand_over.clone().run(tasks.shutdown_signal()));
    let driver = Arc::new(ReconfigurationDriver {
        index,
        successor: NextEpochPreparer {
            succession: Arc::clone(&shared.member_state),
            config: config.clone(),
            trust: Arc::clone(trust),
        },
        ending: NextConfigSigner {
            trust: Arc::clone(trust),
            identity: Arc::clone(&shared.member_state.identity),
            witness: contact.witness.clone(),
            ledger: contact.ledger.clone(),
            files,
            writing: parking_lot::Mutex::default(),
        },
        hand_over,
        credentials: shared.credentials.clone(),
        newest: newest_trust,
        halted: tasks.shutdown_signal(),
    });
    driver.resume().map_err(|error| Error::Fatal(error.to_string()))?;
    Ok(driver)
}

fn routes(
    context: &EngineContext<'_>,
    components: ConsensusComponents,
    authenticator: &Authenticator,
    local_status: LocalStatus,
    shutdown: &watch::Receiver<bool>,
) -> Routes {
    let EngineContext { shared, config, trust, index, .. } = *context;
    let ConsensusComponents { contact, token_replication, header_lookup, stall_monitor, has_share, .. } =
        components;
    let admission = || Arc::clone(&shared.admission);
    let space = contact.space.clone();
    let ceremony_stage = CeremonyStage::Finished {
        trust: trust.to_bytes(),
        transcript: CeremonyFilePaths::new(config).transcript,
        has_share,
    };
    let raft = RaftService::new(
        authenticator.clone(),
        raft_group(&contact.view),
        contact.consensus.clone(),
        shutdown.clone(),
    );
    let raft = ConsensusServer::new(raft)
        .max_decoding_message_size(limits::CONSENSUS)
        .max_encoding_message_size(limits::CONSENSUS);
    let (view, call_limit) = (Arc::clone(&contact.view), SignatureReplicationService::new_call_limit());
    let tokens = SignatureReplicationService {
        gate: authenticator.clone(),
        admission: admission(),
        view,
        copies: token_replication,
        calls: call_limit,
    };
    let (call_limit, shutdown) = (PeerService::new_call_limit(), shutdown.clone());
    let peer = PeerService {
        gate: authenticator.clone(),
        admission: admission(),
        contact,
        heads: header_lookup,
        stall_monitor,
        calls: call_limit,
        halted: shutdown,
    };
    let (metrics, share_mutex) = (shared.telemetry.metrics(), Arc::default());
    let conditions = ConditionsService { gate: authenticator.clone(), own: local_status.clone() };
    let admin = AdminService {
        gate: authenticator.clone(),
        own: local_status,
        metrics,
        index,
        admission: admission(),
        opening: share_mutex,
    };
    Routes::new(AdminServer::new(admin))
        .add_service(ConditionsServer::new(conditions).max_decoding_message_size(limits::QUESTION))
        .add_service(CeremonyServer::new(CeremonyService::new(
            authenticator.clone(),
            config.name.clone(),
            ceremony_stage,
        )))
        .add_service(InterceptedService::new(raft, move |request| {
            space.check_can_replicate().map(|()| request)
        }))
        .add_service(
            PeerServer::new(peer)
                .max_decoding_message_size(limits::PEER)
                .max_encoding_message_size(limits::PEER),
        )
        .add_service(TokensServer::new(tokens).max_decoding_message_size(limits::PARTY_REQUEST))
        .prepare()
}
