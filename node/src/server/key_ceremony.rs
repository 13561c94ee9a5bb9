//! Runs the server before the cluster exists, when it serves only the key ceremony.

use std::sync::Arc;

use fairpost_api::limits;
use fairpost_api::v1::ceremony_server::CeremonyServer;
use fairpost_api::v1::consensus_server::ConsensusServer;
use fairpost_proto::ids::ClusterId;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::Status;
use tonic::body::Body;
use tracing::{info, warn};

use super::identity_files::load_identity;
use super::options::{incoming, raft_options, server};
use super::{DRAIN, Error};
use crate::api::admission::Admission;
use crate::api::admission::layer::InFlightRequestLimiter;
use crate::api::auth::Authenticator;
use crate::api::raft::{RaftService, RaftTransport};
use crate::config::{Config, credential};
use crate::consensus::{self, VoterSet};
use crate::host::clock;
use crate::host::systemd_notify::SystemdNotifier;
use crate::key_ceremony::install_key_files::{finish, remove_log};
use crate::key_ceremony::participant::{self, CeremonyResult};
use crate::key_ceremony::peers::Peers;
use crate::key_ceremony::service::{CeremonyService, CeremonyStage, PeerTransport, RaftProposer};
use crate::key_ceremony::state_machine::KeyCeremonyStateMachine;
use crate::key_ceremony::{CeremonyFilePaths, read_proposal, state_file};
use crate::keys;
use crate::keys::load_credentials;
use crate::members::grpc_clients::{connect, consensus_client};
use crate::store::{self, DataDir, DatabaseKind, MemoryBudget, Writer};

const WAITING: &str = "waiting for the key ceremony: start it with `fairpostctl key ceremony`. If the cluster has its \
                       key already, this server has lost its data, and must be replaced";
const NO_DATA: &str = "it has no data, and waits for a first key ceremony. If the cluster has its key already, replace \
                       this member: see docs/operating/reconfiguration.md#replace-a-node";

/// Takes part in the ceremony until it is finished. Returns `false` if `stop` completed first.
pub(super) async fn run(
    config: &Config,
    paths: &CeremonyFilePaths,
    listener: TcpListener,
    manager: &SystemdNotifier,
    stop: impl Future<Output = ()> + Send,
) -> Result<bool, Error> {
    if credential::is(&config.share) {
        // At its end there would be nowhere to put the share.
        return Err(keys::Error::Credential { path: config.share.clone() }.into());
    }
    let wrong = |problem: String| Error::Proposal { path: config.proposal.clone(), problem };
    let approved = read_proposal(&config.proposal).map_err(wrong)?;
    let proposal = approved.agreed().map_err(|error| wrong(error.to_string()))?.clone();
    let (index, identity) = load_identity(config, proposal.members(), &config.proposal)?;
    let credentials = load_credentials(&config.tls, &config.name, &identity.verifying_key())?;

    let (fatal, mut failed) = watch::channel(None::<String>);
    let (halt, halted) = watch::channel(false);
    // Before there is a cluster, the proposal stands for it.
    let group = ClusterId::new(*proposal.digest().as_bytes());
    let owner = store::MemberAndClusterId { node: config.name.clone(), cluster: group };
    let folder = match DataDir::open(&paths.log, &owner) {
        Err(store::Error::OtherCluster { found, .. }) => {
            warn!(proposal = %found, "the cluster proposal was replaced: discarding the key generation state of the \
                previously proposed cluster");
            remove_log(paths)?;
            DataDir::open(&paths.log, &owner)?
        }
        opened => opened?,
    };
    let database =
        folder.database(DatabaseKind::Log, consensus::LogStore::COLUMNS, &MemoryBudget::default())?;
    let on_error = fatal.clone();
    let (writer, thread) = Writer::start(database.clone(), DatabaseKind::Log, move |error| {
        on_error.send_replace(Some(error.to_string()));
    })?;
    // Its log is kept whole: nobody purges it.
    let keep = consensus::LogRetention::default();
    let stored = consensus::LogStore::open(database, writer.clone(), Arc::new(clock::now), keep)?;

    let members = proposal.members().iter();
    let clients = members.map(|member| connect(member, &credentials).map(consensus_client));
    let transport = RaftTransport::new(group, clients.collect::<Result<_, _>>()?);
    let electorate = VoterSet::of_proposal(&proposal, Arc::clone(&identity));
    let formed = electorate.members();
    let log = KeyCeremonyStateMachine::new(&proposal, approved);
    let options = raft_options(index, config, proposal.quorum(), proposal.draft().parameters.skew);
    let raft = consensus::start(options, electorate, stored, Arc::new(log.clone()), transport).await?;
    raft.initialize(formed).await?;

    let peers = Arc::new(Peers::new(&proposal, index, &credentials)?);
    let orderer = RaftProposer::new(raft.clone(), log.clone(), Arc::clone(&peers) as Arc<dyn PeerTransport>);
    let passing_on = tokio::spawn(orderer.clone().pass_on());
    let (losing, lost) = watch::channel(None);
    let kept = state_file::StateFile::new(paths.kept.clone());
    let taking_part = participant::take_part(participant::Options {
        index,
        identity,
        log,
        kept,
        orderer: orderer.clone(),
        peers,
        lost: losing,
    });

    let gate = Authenticator::of_proposal(&proposal);
    let incoming = incoming(futures::stream::iter([listener]), &credentials, config, &gate)?;
    let arrivals = InFlightRequestLimiter::new(Admission::new(&config.limits), gate.clone(), &config.limits);
    let (_, health) = crate::telemetry::health::reporter().await;
    // By default the other services would answer as those of an older version do.
    let lacks_data = || std::future::ready(Status::unavailable(NO_DATA).into_http::<Body>());
    let router = server(&config.limits)
        .layer(arrivals)
        .add_routes(axum::Router::new().fallback(lacks_data).into())
        .add_service(health)
        .add_service(
            ConsensusServer::new(RaftService::new(gate.clone(), group, raft.clone(), halted))
                .max_decoding_message_size(limits::CONSENSUS)
                .max_encoding_message_size(limits::CONSENSUS),
        )
        .add_service(CeremonyServer::new(CeremonyService::new(
            gate,
            config.name.clone(),
            CeremonyStage::Running { orderer, lost },
        )));
    info!(
        name = config.name,
        address = %config.listen,
        proposal = %proposal.digest(),
        "{WAITING}"
    );
    manager.ready();
    manager.status(WAITING);

    let (stopping, stopped) = tokio::sync::oneshot::channel();
    let mut serving = tokio::spawn(router.serve_with_incoming_shutdown(incoming, async {
        let _ = stopped.await;
    }));
    let ended = tokio::select! {
        finished = taking_part => finished.map(Some).map_err(Error::from),
        () = stop => Ok(None),
        problem = failed.wait_for(Option::is_some) => {
            Err(Error::Fatal(problem.ok().and_then(|problem| problem.clone()).unwrap_or_default()))
        }
        () = raft.stopped() => Err(Error::Fatal(super::RAFT_STOPPED.into())),
        served = &mut serving => Err(match served {
            Ok(Err(error)) => error.into(),
            _ => Error::Fatal("the key ceremony's gRPC server stopped".into()),
        }),
    };
    let made = match ended {
        Ok(Some(CeremonyResult { state, kept })) => {
            let (config, paths) = (config.clone(), paths.clone());
            let finishing =
                tokio::task::spawn_blocking(move || finish(&config, &paths, &state, kept.as_ref()));
            finishing
                .await
                .map_err(|error| Error::Fatal(error.to_string()))?
                .map(|_| true)
                .map_err(Error::from)
        }
        Ok(None) => Ok(false),
        Err(error) => Err(error),
    };
    halt.send_replace(true);
    passing_on.abort();
    let _ = stopping.send(());
    if tokio::time::timeout(DRAIN, &mut serving).await.is_err() {
        serving.abort();
        let _ = serving.await;
    }
    raft.shutdown().await;
    writer.close().await;
    let joined = tokio::task::spawn_blocking(move || thread.join()).await;
    drop(folder);
    // First: a disk that failed is the better reason.
    match joined {
        Ok(Ok(ended)) => ended?,
        _ => return Err(Error::Fatal("the Raft log's writer thread failed".into())),
    }
    let made = made?;
    if made {
        // Whoever needs it from now on asks for the transcript.
        remove_log(paths)?;
    }
    Ok(made)
}
