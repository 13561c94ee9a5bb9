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
use super::{Setting, Tasks};
use crate::api::admin::AdminService;
use crate::api::audit;
use crate::api::auth::Authenticator;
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
use crate::reconfiguration::driver::ReconfigurationDriver;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::handover::{self, EpochHandover};
use crate::reconfiguration::next_epoch::NextEpochPreparer;
use crate::reconfiguration::sign_next_config::NextConfigSigner;
use crate::server::Error;
use crate::telemetry::health::{self, Health};
use crate::telemetry::{Acknowledgements, CountVerdicts, LocalStatus, Verdicts, sampled_gauges};

pub(super) fn start(
    setting: &Setting<'_>,
    core: ConsensusComponents,
    is_current: &Arc<AtomicBool>,
    tasks: &mut Tasks,
) -> Result<(GrpcServicesOfEpoch, LocalStatus, Verdicts), Error> {
    let Setting { host, config, index, disks, signals, .. } = *setting;
    let contact = core.contact.clone();
    let member = start_member(setting, &core, tasks)?;
    // Acknowledgements outlast a change.
    let before = contact.view.epoch().checked_sub(1).and_then(|before| host.engines.get(before));
    if let Some(before) = before {
        Acknowledgements::inherit(&before.member.successor.config.data, &config.data);
    }
    let own = LocalStatus {
        name: config.name.clone(),
        contact: contact.clone(),
        health: Health::default(),
        started: host.started,
        tls: host.tls.clone(),
        data: config.data.clone(),
        hand_over: member.hand_over.clone(),
        history: host.history.clone(),
        succession: Arc::clone(&host.succession),
        acknowledgements: Acknowledgements::open(&config.data, &contact.view),
        conditions: host.conditions.clone(),
    };
    let (reporter, manager, is_current) =
        (host.reporter.clone(), host.manager.clone(), Arc::clone(is_current));
    tasks.spawn(
        health::ReadinessMonitor { own: own.clone(), reporter, manager, is_current }.run(tasks.halted()),
    );
    tasks.spawn(sampled_gauges::GaugeSamplingTask { index, own: own.clone() }.run(tasks.halted()));
    tasks.spawn(crate::server::share_upkeep::run(own.clone()));
    tasks.spawn(crate::server::lost_servers::watch(own.clone(), host.credentials.clone()));
    let (counting, verdicts) = CountVerdicts::new(contact.ledger.clone());
    tasks.spawn(counting.run());
    let spacing = disk_space::DiskSpaceMonitor {
        space: disks.space.clone(),
        consensus: contact.consensus.clone(),
        drain: host.drain.clone(),
        ledger: contact.ledger.clone(),
        databases: vec![disks.log.clone(), disks.witness.clone()],
        started: host.started,
        fails: signals.lacks_room.clone(),
    };
    tasks.spawn(spacing.run(tasks.halted()));

    let gate = host.gate.for_view(&contact.view);
    let exchange = MailRequestService::new(
        contact.clone(),
        Arc::clone(&host.admission),
        WatchStreamLimiter::new(contact.clone(), &host.admission, &config.limits, tasks.halted()),
        Arc::clone(&host.succession.identity),
        Duration::from_millis(config.limits.request_millis),
    );
    let audit = audit::AuditDataSources {
        name: config.name.clone(),
        view: Arc::clone(&contact.view),
        ledger: contact.ledger.clone(),
        witness: contact.witness.clone(),
        copies: core.copies.clone(),
    };
    let routes = routes(setting, core, &gate, own.clone(), &tasks.halted());
    let (port, gauges) = (config.listen.port(), tasks.gauges.clone());
    let acknowledgements = own.acknowledgements.clone();
    let services = GrpcServicesOfEpoch {
        port,
        gate,
        contact,
        member,
        exchange,
        audit,
        routes,
        gauges,
        acknowledgements,
    };
    Ok((services, own, verdicts))
}

/// Starts this epoch's part in the changes before and after it.
fn start_member(
    setting: &Setting<'_>,
    core: &ConsensusComponents,
    tasks: &mut Tasks,
) -> Result<Arc<ReconfigurationDriver>, Error> {
    let Setting { host, config, trust, index, .. } = *setting;
    let (contact, files) = (&core.contact, EpochFilePaths::new(&config.data));
    let newest = core.next.as_ref().map_or_else(|| Arc::clone(trust), |next| Arc::new(next.trust.clone()));
    let newest = watch::Sender::new(newest);
    let hand_over = EpochHandover::new(handover::Options {
        index,
        trust: Arc::clone(trust),
        files: files.clone(),
        ledger: contact.ledger.clone(),
        witness: contact.witness.clone(),
        copies: core.copies.clone(),
        history: host.history.clone(),
        inheritance: core.inheritance.clone(),
        consensus: contact.consensus.clone(),
        sequencer: contact.sequencer.clone(),
        peers: Arc::clone(&contact.peers),
        credentials: host.credentials.clone(),
        begun: core.begun.clone(),
        newest: newest.subscribe(),
    });
    tasks.spawn(hand_over.clone().run(tasks.halted()));
    let member = Arc::new(ReconfigurationDriver {
        index,
        successor: NextEpochPreparer {
            succession: Arc::clone(&host.succession),
            config: config.clone(),
            trust: Arc::clone(trust),
        },
        ending: NextConfigSigner {
            trust: Arc::clone(trust),
            identity: Arc::clone(&host.succession.identity),
            witness: contact.witness.clone(),
            ledger: contact.ledger.clone(),
            files,
            writing: parking_lot::Mutex::default(),
        },
        hand_over,
        credentials: host.credentials.clone(),
        newest,
        halted: tasks.halted(),
    });
    member.resume().map_err(|error| Error::Fatal(error.to_string()))?;
    Ok(member)
}

fn routes(
    setting: &Setting<'_>,
    core: ConsensusComponents,
    gate: &Authenticator,
    own: LocalStatus,
    halted: &watch::Receiver<bool>,
) -> Routes {
    let Setting { host, config, trust, index, .. } = *setting;
    let ConsensusComponents { contact, copies, heads, healing, has_share, .. } = core;
    let (admission, space) = (|| Arc::clone(&host.admission), contact.space.clone());
    let finished = CeremonyStage::Finished {
        trust: trust.to_bytes(),
        transcript: CeremonyFilePaths::new(config).transcript,
        has_share,
    };
    let raft =
        RaftService::new(gate.clone(), raft_group(&contact.view), contact.consensus.clone(), halted.clone());
    let raft = ConsensusServer::new(raft)
        .max_decoding_message_size(limits::CONSENSUS)
        .max_encoding_message_size(limits::CONSENSUS);
    let (view, calls) = (Arc::clone(&contact.view), SignatureReplicationService::places());
    let tokens =
        SignatureReplicationService { gate: gate.clone(), admission: admission(), view, copies, calls };
    let (calls, halted) = (PeerService::places(), halted.clone());
    let peer =
        PeerService { gate: gate.clone(), admission: admission(), contact, heads, healing, calls, halted };
    let (metrics, opening) = (host.shown.metrics(), Arc::default());
    let conditions = ConditionsService { gate: gate.clone(), own: own.clone() };
    let admin = AdminService { gate: gate.clone(), own, metrics, index, admission: admission(), opening };
    Routes::new(AdminServer::new(admin))
        .add_service(ConditionsServer::new(conditions).max_decoding_message_size(limits::QUESTION))
        .add_service(CeremonyServer::new(CeremonyService::new(gate.clone(), config.name.clone(), finished)))
        .add_service(InterceptedService::new(raft, move |request| space.check_any().map(|()| request)))
        .add_service(
            PeerServer::new(peer)
                .max_decoding_message_size(limits::PEER)
                .max_encoding_message_size(limits::PEER),
        )
        .add_service(TokensServer::new(tokens).max_decoding_message_size(limits::PARTY_REQUEST))
        .prepare()
}
