//! Runs the server before the cluster exists, when it serves only the key ceremony.

use std::sync::Arc;

use fairpost_api::limits;
use fairpost_api::v1::ceremony_server::CeremonyServer;
use fairpost_api::v1::consensus_server::ConsensusServer;
use fairpost_proto::ids::ClusterId;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::Status;
use tonic::body::Body;
use tracing::{info, warn};

use super::identity_files::load_identity;
use super::options::{incoming, raft_options, server};
use super::{DRAIN_TIMEOUT, Error};
use crate::api::admission::Admission;
use crate::api::admission::layer::InFlightRequestLimiter;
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
use crate::members::auth::Authenticator;
use crate::members::grpc_clients::{connect, consensus_client};
use crate::store::{self, DataDir, DatabaseKind, MemoryBudget, Writer};

const WAITING_STATUS: &str = "waiting for the key ceremony: start it with `fairpostctl key ceremony`. If the cluster \
    has its key already, this server has lost its data, and must be replaced";
const NO_DATA_MESSAGE: &str = "it has no data, and waits for a first key ceremony. If the cluster has its key already, \
    replace this member: see docs/operating/reconfiguration.md#replace-a-node";

/// Takes part in the ceremony until it is finished. Returns `false` if `stop` completed first.
pub(super) async fn run(
    config: &Config,
    paths: &CeremonyFilePaths,
    listener: TcpListener,
    systemd: &SystemdNotifier,
    stop: impl Future<Output = ()> + Send,
) -> Result<bool, Error> {
    if credential::is(&config.share) {
        // A systemd credential is read-only, so the new key share could not be stored.
        return Err(keys::Error::Credential { path: config.share.clone() }.into());
    }
    let proposal_error = |problem: String| Error::Proposal { path: config.proposal.clone(), problem };
    let approved_proposal = read_proposal(&config.proposal).map_err(proposal_error)?;
    let proposal = approved_proposal.agreed().map_err(|error| proposal_error(error.to_string()))?.clone();
    let (index, identity) = load_identity(config, proposal.members(), &config.proposal)?;
    let credentials = load_credentials(&config.tls, &config.name, &identity.verifying_key())?;

    let (fatal_sender, mut fatal_error) = watch::channel(None::<String>);
    let (shutdown_sender, shutdown) = watch::channel(false);
    // The cluster has no ID yet, so the proposal's digest identifies the Raft group.
    let group = ClusterId::new(*proposal.digest().as_bytes());
    let owner = store::MemberAndClusterId { node: config.name.clone(), cluster: group };
    let data_dir = match DataDir::open(&paths.log, &owner) {
        Err(store::Error::OtherCluster { found, .. }) => {
            warn!(proposal = %found, "the cluster proposal was replaced: discarding the key generation state of the \
                previously proposed cluster");
            remove_log(paths)?;
            DataDir::open(&paths.log, &owner)?
        }
        result => result?,
    };
    let database =
        data_dir.database(DatabaseKind::Log, consensus::LogStore::COLUMNS, &MemoryBudget::default())?;
    let on_error = fatal_sender.clone();
    let (writer, thread) = Writer::start(database.clone(), DatabaseKind::Log, move |error| {
        on_error.send_replace(Some(error.to_string()));
    })?;
    // The retention has no effect, because no task purges the ceremony's log.
    let retention = consensus::LogRetention::default();
    let log_store = consensus::LogStore::open(database, writer.clone(), Arc::new(clock::now), retention)?;

    let members = proposal.members().iter();
    let clients = members.map(|member| connect(member, &credentials).map(consensus_client));
    let transport = RaftTransport::new(group, clients.collect::<Result<_, _>>()?);
    let voter_set = VoterSet::of_proposal(&proposal, Arc::clone(&identity));
    let voters = voter_set.members();
    let state_machine = KeyCeremonyStateMachine::new(&proposal, approved_proposal);
    let options = raft_options(index, config, proposal.quorum(), proposal.draft().parameters.skew);
    let raft =
        consensus::start(options, voter_set, log_store, Arc::new(state_machine.clone()), transport).await?;
    raft.initialize(voters).await?;

    let peers = Arc::new(Peers::new(&proposal, index, &credentials)?);
    let proposer =
        RaftProposer::new(raft.clone(), state_machine.clone(), Arc::clone(&peers) as Arc<dyn PeerTransport>);
    let suspicion_forwarder = tokio::spawn(proposer.clone().pass_on());
    let (failure_sender, failure_reason) = watch::channel(None);
    let state_file = state_file::StateFile::new(paths.kept.clone());
    let participation = participant::take_part(participant::Options {
        index,
        identity,
        log: state_machine,
        kept: state_file,
        orderer: proposer.clone(),
        peers,
        lost: failure_sender,
    });

    let authenticator = Authenticator::of_proposal(&proposal);
    let incoming = incoming(futures::stream::iter([listener]), &credentials, config, &authenticator)?;
    let in_flight_limiter =
        InFlightRequestLimiter::new(Admission::new(&config.limits), authenticator.clone(), &config.limits);
    let (_, health) = crate::telemetry::health::reporter().await;
    // Other services would return UNIMPLEMENTED by default, which callers would not retry.
    let no_data_response = || std::future::ready(Status::unavailable(NO_DATA_MESSAGE).into_http::<Body>());
    let router = server(&config.limits)
        .layer(in_flight_limiter)
        .add_routes(axum::Router::new().fallback(no_data_response).into())
        .add_service(health)
        .add_service(
            ConsensusServer::new(RaftService::new(authenticator.clone(), group, raft.clone(), shutdown))
                .max_decoding_message_size(limits::CONSENSUS)
                .max_encoding_message_size(limits::CONSENSUS),
        )
        .add_service(CeremonyServer::new(CeremonyService::new(
            authenticator,
            config.name.clone(),
            CeremonyStage::Running { orderer: proposer, lost: failure_reason },
        )));
    info!(
        name = config.name,
        address = %config.listen,
        proposal = %proposal.digest(),
        "{WAITING_STATUS}"
    );
    systemd.ready();
    systemd.status(WAITING_STATUS);

    let (stop_server, server_stop_signal) = tokio::sync::oneshot::channel();
    let mut server_task = tokio::spawn(router.serve_with_incoming_shutdown(incoming, async {
        let _ = server_stop_signal.await;
    }));
    let ceremony_result = tokio::select! {
        result = participation => result.map(Some).map_err(Error::from),
        () = stop => Ok(None),
        problem = fatal_error.wait_for(Option::is_some) => {
            Err(Error::Fatal(problem.ok().and_then(|problem| problem.clone()).unwrap_or_default()))
        }
        () = raft.stopped() => Err(Error::Fatal(super::RAFT_STOPPED.into())),
        server_result = &mut server_task => Err(match server_result {
            Ok(Err(error)) => error.into(),
            _ => Error::Fatal("the key ceremony's gRPC server stopped".into()),
        }),
    };
    let finish_result = match ceremony_result {
        Ok(Some(CeremonyResult { state, kept: secrets })) => {
            let (config, paths) = (config.clone(), paths.clone());
            let finish_task =
                tokio::task::spawn_blocking(move || finish(&config, &paths, &state, secrets.as_ref()));
            finish_task
                .await
                .map_err(|error| Error::Fatal(error.to_string()))?
                .map(|_| true)
                .map_err(Error::from)
        }
        Ok(None) => Ok(false),
        Err(error) => Err(error),
    };
    shutdown_sender.send_replace(true);
    suspicion_forwarder.abort();
    let _ = stop_server.send(());
    join_or_abort(server_task).await;
    raft.shutdown().await;
    writer.close().await;
    let join_result = tokio::task::spawn_blocking(move || thread.join()).await;
    drop(data_dir);
    // Report the writer's error first, because a disk failure explains any other error.
    match join_result {
        Ok(Ok(writer_result)) => writer_result?,
        _ => return Err(Error::Fatal("the Raft log's writer thread failed".into())),
    }
    let is_finished = finish_result?;
    if is_finished {
        // The log is no longer needed: a member that is behind fetches the transcript instead.
        remove_log(paths)?;
    }
    Ok(is_finished)
}

/// Waits for the task to end, and aborts it after [`DRAIN_TIMEOUT`].
async fn join_or_abort<T: Send>(mut task: JoinHandle<T>) {
    // A finished task's result may have been taken already, and polling its handle again would panic.
    if !task.is_finished() && tokio::time::timeout(DRAIN_TIMEOUT, &mut task).await.is_err() {
        task.abort();
        let _ = task.await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_server_task_is_joined_exactly_once() {
        let mut joined_task = tokio::spawn(async {});
        (&mut joined_task).await.unwrap();
        join_or_abort(joined_task).await;

        let (sender, has_run) = watch::channel(false);
        join_or_abort(tokio::spawn(async move { sender.send_replace(true) })).await;
        assert!(*has_run.borrow());
    }
}
