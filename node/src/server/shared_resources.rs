//! What all epochs of a member share, and the gRPC server in front of them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use fairpost_api::limits;
use fairpost_api::tls::Credentials;
use fairpost_api::v1::admin_server::AdminServer;
use fairpost_api::v1::audit_server::AuditServer;
use fairpost_api::v1::ceremony_server::CeremonyServer;
use fairpost_api::v1::cluster_server::ClusterServer;
use fairpost_api::v1::conditions_server::ConditionsServer;
use fairpost_api::v1::consensus_server::ConsensusServer;
use fairpost_api::v1::epochs_server::EpochsServer;
use fairpost_api::v1::exchange_server::ExchangeServer;
use fairpost_api::v1::handover_server::HandoverServer;
use fairpost_api::v1::history_server::HistoryServer;
use fairpost_api::v1::peer_server::PeerServer;
use fairpost_api::v1::revocations_server::RevocationsServer;
use fairpost_api::v1::storage_server::StorageServer;
use fairpost_api::v1::tokens_server::TokensServer;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::trust::Trust;
use futures::future::BoxFuture;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::service::Routes;
use tonic_health::server::HealthReporter;

use super::Error;
use super::identity_files::{load_identity, load_trust, read_identity};
use super::listeners::bind;
use super::options::{incoming, server};
use crate::api::admission::Admission;
use crate::api::admission::layer::InFlightRequestLimiter;
use crate::api::audit::AuditService;
use crate::api::call_metrics::CallMetricsLayer;
use crate::api::cluster::ClusterService;
use crate::api::epoch_routing::EpochRoutingTable;
use crate::api::history::HistoryService;
use crate::api::mail_requests::epoch_router::RequestRouter;
use crate::api::mail_requests::load_shedding::LoadSheddingLayer;
use crate::api::reconfiguration::ReconfigurationService;
use crate::api::revocation_status::RevocationsService;
use crate::api::storage::StorageService;
use crate::config::Config;
use crate::history_replication;
use crate::host::conditions::Conditions;
use crate::host::cores;
use crate::host::drain::DrainState;
use crate::host::systemd_notify::SystemdNotifier;
use crate::keys::{TlsFile, load_credentials};
use crate::members::auth::Authenticator;
use crate::reconfiguration::epoch_files::at_own_epoch;
use crate::reconfiguration::joining::{self, JoinStage};
use crate::reconfiguration::next_epoch::StateKeptAcrossEpochs;
use crate::scrub::{self, Scrubber};
use crate::store::MemoryBudget;
use crate::telemetry::{self, health};

pub(super) struct SharedServerResources {
    /// Includes the member's configuration and identity.
    pub(super) member_state: Arc<StateKeptAcrossEpochs>,
    pub(super) credentials: Credentials,
    pub(super) tls: TlsFile,
    pub(super) memory: MemoryBudget,
    pub(super) admission: Arc<Admission>,
    pub(super) drain: DrainState,
    pub(super) conditions: Conditions,
    /// Whether an engine has loaded a key share that only its owner can unlock.
    pub(super) has_manual_share: Arc<AtomicBool>,
    /// Admits the members of all engines here, and the operators of the newest view.
    pub(super) authenticator: Authenticator,
    pub(super) engines: EpochRoutingTable,
    pub(super) history: history_replication::HistoryReplicator,
    pub(super) scrubber: Scrubber,
    pub(super) newest_trust: watch::Receiver<Arc<Trust>>,
    pub(super) systemd: SystemdNotifier,
    pub(super) telemetry: telemetry::TelemetryHandle,
    pub(super) health_reporter: HealthReporter,
    pub(super) started_at: Instant,
    listeners: mpsc::UnboundedSender<TcpListener>,
    /// The listeners and routes for the gRPC server, until [`Self::serve`] takes them.
    server_parts: Option<(mpsc::UnboundedReceiver<TcpListener>, Routes)>,
}

impl SharedServerResources {
    /// Loads the member's identity, binds its port and opens its history. Nothing is served yet.
    pub(super) async fn open(
        config: Config,
        systemd: SystemdNotifier,
        telemetry: telemetry::TelemetryHandle,
        started_at: Instant,
    ) -> Result<Self, Error> {
        let mut recovery_change = None;
        let (trust, identity) = match joining::due(&config)? {
            JoinStage::Change(trust) => (trust, Arc::new(read_identity(&config.identity)?)),
            JoinStage::Epoch(trust, change) => {
                recovery_change = change.change().loss().map(|_| change.change().clone());
                (trust, load_identity(&config, change.change().next().members(), &config.proposal)?.1)
            }
            JoinStage::Nothing => {
                let trust = load_trust(&config, None)?;
                let local_epoch_trust = at_own_epoch(&config.data, trust.clone())?;
                (trust, load_identity(&config, local_epoch_trust.view().members(), &config.trust)?.1)
            }
        };
        let credentials = load_credentials(&config.tls, &config.name, &identity.verifying_key())?;
        let listener = bind(config.listen)?;
        let authenticator = Authenticator::new(trust.view()).with_evidence_readers(&config.evidence_readers);
        let memory = MemoryBudget::for_cores(cores::with_memory(), config.disk.cache_bytes);
        let (trust_sender, newest_trust) = watch::channel(Arc::new(trust));
        let conditions = Conditions::default();
        let history = history_replication::HistoryReplicator::open(history_replication::Options {
            name: config.name.clone(),
            data: config.data.clone(),
            memory: memory.clone(),
            key: key_id(&identity.verifying_key()),
            credentials: credentials.clone(),
            newest: trust_sender,
        })?;
        recovery_change.into_iter().for_each(|change| history.await_recovery(change));
        let scrubber = Scrubber::new(scrub::Options {
            name: config.name.clone(),
            data: config.data.clone(),
            memory: memory.clone(),
            credentials: credentials.clone(),
            history: history.clone(),
            conditions: conditions.clone(),
        });
        let (health_reporter, health) = health::reporter().await;
        let (listeners, listener_receiver) = mpsc::unbounded_channel();
        let _ = listeners.send(listener);
        let member_state = Arc::new(StateKeptAcrossEpochs::new(config.clone(), Arc::clone(&identity)));
        member_state.ports.lock().insert(config.listen.port());
        Ok(Self {
            member_state,
            tls: TlsFile::new(&config, identity.verifying_key(), credentials.clone()),
            credentials,
            memory,
            admission: Admission::new(&config.limits),
            drain: DrainState::default(),
            conditions,
            has_manual_share: Arc::default(),
            authenticator,
            engines: EpochRoutingTable::default(),
            history,
            scrubber,
            newest_trust,
            systemd,
            telemetry,
            health_reporter,
            started_at,
            listeners,
            server_parts: Some((
                listener_receiver,
                Routes::new(health.max_decoding_message_size(limits::QUESTION)),
            )),
        })
    }

    pub(super) fn config(&self) -> &Config {
        &self.member_state.config
    }

    /// Listens at this address too, unless it does already.
    pub(super) fn listen(&self, address: SocketAddr) -> Result<(), Error> {
        let mut ports = self.member_state.ports.lock();
        if !ports.contains(&address.port()) {
            let _ = self.listeners.send(bind(address)?);
            ports.insert(address.port());
        }
        Ok(())
    }

    /// Builds the gRPC server, which shuts down gracefully once `shutdown` is true. Its helper tasks are added to
    /// `tasks`.
    pub(super) fn serve(
        &mut self,
        shutdown: &watch::Receiver<bool>,
        tasks: &mut JoinSet<()>,
    ) -> Result<BoxFuture<'static, Result<(), tonic::transport::Error>>, Error> {
        let (listeners, routes) = self
            .server_parts
            .take()
            .ok_or_else(|| Error::Fatal("the gRPC server is already running".into()))?;
        let limits = &self.config().limits;
        let incoming = incoming(
            UnboundedReceiverStream::new(listeners),
            &self.credentials,
            self.config(),
            &self.authenticator,
        )?;
        let in_flight_limiter =
            InFlightRequestLimiter::new(Arc::clone(&self.admission), self.authenticator.clone(), limits);
        tasks.spawn(self.tls.clone().reload_on_hangup());
        tasks.spawn(crate::api::metrics::sample(
            incoming.connections(),
            in_flight_limiter.clone(),
            Arc::clone(&self.admission),
        ));
        let call_metrics = CallMetricsLayer::new(&[
            fairpost_api::FILE_DESCRIPTOR_SET,
            tonic_health::pb::FILE_DESCRIPTOR_SET,
        ]);
        let router = server(limits)
            .layer(call_metrics)
            .layer(LoadSheddingLayer {
                admission: Arc::clone(&self.admission),
                engines: self.engines.clone(),
            })
            .layer(in_flight_limiter)
            .add_routes(self.add_services(with_reflection(routes)?, shutdown));
        let mut shutdown = shutdown.clone();
        let shutdown_signal = async move { crate::host::shutdown::wait_for_shutdown(&mut shutdown).await };
        Ok(Box::pin(router.serve_with_incoming_shutdown(incoming, shutdown_signal)))
    }

    fn add_services(&self, routes: Routes, shutdown: &watch::Receiver<bool>) -> Routes {
        let (config, authenticator, engines, history) =
            (self.config(), &self.authenticator, &self.engines, &self.history);
        let request_router = RequestRouter {
            engines: engines.clone(),
            history: history.clone(),
            admission: Arc::clone(&self.admission),
            limit: Duration::from_millis(config.limits.request_millis),
        };
        let reconfiguration = Arc::new(ReconfigurationService {
            gate: authenticator.clone(),
            engines: engines.clone(),
            succession: Arc::clone(&self.member_state),
            history: history.clone(),
            announcements: Default::default(),
        });
        let cluster = ClusterService {
            name: config.name.clone(),
            trust: self.newest_trust.clone(),
            engines: engines.clone(),
        };
        let revocations = RevocationsService { engines: engines.clone() };
        let audit =
            AuditService::new(authenticator.clone(), engines.clone(), history.clone(), shutdown.clone());
        let history = HistoryService::new(authenticator.clone(), history.clone(), shutdown.clone());
        let own_key_id = key_id(&self.member_state.identity.verifying_key());
        let storage =
            StorageService { gate: authenticator.clone(), own: own_key_id, scrubber: self.scrubber.clone() };
        routes
            .add_service(ExchangeServer::new(request_router).max_decoding_message_size(limits::PARTY_REQUEST))
            .add_service(ClusterServer::new(cluster).max_decoding_message_size(limits::QUESTION))
            .add_service(RevocationsServer::new(revocations).max_decoding_message_size(limits::QUESTION))
            .add_service(AuditServer::new(audit))
            .add_service(StorageServer::new(storage).max_decoding_message_size(limits::QUESTION))
            .add_service(HistoryServer::new(history).max_decoding_message_size(limits::QUESTION))
            .add_service(HandoverServer::from_arc(Arc::clone(&reconfiguration)))
            .add_service(
                EpochsServer::from_arc(reconfiguration)
                    .max_decoding_message_size(limits::CONSENSUS)
                    .max_encoding_message_size(limits::CONSENSUS),
            )
            .add_service(engines.service::<AdminServer<()>>())
            .add_service(engines.service::<CeremonyServer<()>>())
            .add_service(engines.service::<ConditionsServer<()>>())
            .add_service(engines.service::<ConsensusServer<()>>())
            .add_service(engines.service::<PeerServer<()>>())
            .add_service(engines.service::<TokensServer<()>>())
    }
}

fn with_reflection(routes: Routes) -> Result<Routes, Error> {
    let builder = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(fairpost_api::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
    };
    let setup_error = |error| Error::Fatal(format!("failed to set up gRPC reflection: {error}"));
    let reflection = builder().build_v1().map_err(setup_error)?;
    // Python's client, among others, knows reflection only by its older name.
    let reflection_v1alpha = builder().build_v1alpha().map_err(setup_error)?;
    Ok(routes
        .add_service(reflection.max_decoding_message_size(limits::QUESTION))
        .add_service(reflection_v1alpha.max_decoding_message_size(limits::QUESTION)))
}
