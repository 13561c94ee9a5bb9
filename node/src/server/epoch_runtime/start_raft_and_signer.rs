//! The core of an engine: the Raft log, the ledger's state machine, the witness, and the request coordinator.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ed25519_dalek::VerifyingKey;
use fairpost_proto::cert_chain;
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::ClusterId;
use fairpost_witness::epoch::next_view::ClusterSignedConfig;
use fairpost_witness::epoch::tenure::HandoverStage;
use fairpost_witness::signing::persistent_state::SigningState;
use tokio::sync::watch;
use tracing::warn;

use super::{EngineContext, Tasks};
use crate::api::raft::{RaftTransport, connections};
use crate::consensus::message_filter::MAX_BYTES_AFTER_CHECKPOINT;
use crate::consensus::{self, VoterSet, purge, sequencer};
use crate::coordinator::RequestCoordinator;
use crate::coordinator::leader_progress_probes::{self, LeaderProbes};
use crate::coordinator::leader_stall_timers::ProgressTimers;
use crate::direct_rounds::{self, DirectRounds};
use crate::host::stages::Stage;
use crate::host::{clock, cores};
use crate::key_ceremony::CeremonyFilePaths;
use crate::keys::{KeyShareAvailability, KeyShareFile, KeyShareProvider};
use crate::members::{MemberClients, PeerRpcClient};
use crate::reconfiguration::boundary::Boundary;
use crate::reconfiguration::driver;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::revocations::{self, RevocationImporter};
use crate::reconfiguration::state_transfer::StateImporter;
use crate::recovery::log_fork::equivocation::LogHeaderLookup;
use crate::recovery::log_fork::restart_limit::RestartLimiter;
use crate::recovery::log_stall::{self, StallMonitor, UncommittedRequestCounter};
use crate::recovery::{evidence_retention, log_fork};
use crate::server::Error;
use crate::server::options::raft_options;
use crate::server::raft_log_access::SignerRaftLogReader;
use crate::signing::collect_signature_shares::SignatureShareCollector;
use crate::signing::{
    self, LogDivergenceNotifier, combine_signature_shares, misbehavior, signature_replication, voting_rounds,
};
use crate::state_machine::{self, LedgerStateMachine};
use crate::store::{self, LowDiskWritePolicy};

/// How many entries without a certificate the witness keeps in memory: a few kilobytes each.
const MAX_UNCERTIFIED_ENTRIES: usize = 4096;

pub(super) struct ConsensusComponents {
    pub(super) contact: RequestCoordinator,
    pub(super) log: consensus::LogStore,
    pub(super) token_replication: signature_replication::ReplicationHandle,
    pub(super) header_lookup: LogHeaderLookup,
    pub(super) stall_monitor: StallMonitor,
    /// The signed views and start times of this epoch and of the next, where they exist.
    pub(super) signed_config: Option<ClusterSignedConfig>,
    pub(super) next_config: Option<ClusterSignedConfig>,
    pub(super) state_importer: Option<Arc<StateImporter>>,
    pub(super) has_share: bool,
}

/// Raft's log and the witness store, after any truncation that the previous run has planned.
struct Stores {
    log: consensus::LogStore,
    witness: signing::store::Store,
    signing_state: SigningState,
}

pub(super) async fn start(
    context: &EngineContext<'_>,
    mut share: Box<dyn KeyShareProvider + Sync>,
    tasks: &mut Tasks,
) -> Result<ConsensusComponents, Error> {
    let EngineContext { shared, trust, index, databases, signals, .. } = *context;
    let view = Arc::new(trust.view().clone());
    let ledger = &databases.ledger;
    let identity = &shared.member_state.identity;
    let has_share = share.held() != KeyShareAvailability::Nothing;
    let (signed_config, next_config) = restore_tenure(context)?;
    let Stores { log, witness: witness_store, signing_state } =
        Box::pin(recover_stores(context, share.as_mut())).await?;
    let (blame_task, blame) = misbehavior::MisbehaviorRecorder::open(
        misbehavior::Options { trust: Arc::clone(trust), clock: clock::now },
        witness_store.clone(),
    )?;
    let peers = MemberClients::start(&view, index, &shared.credentials)?;
    let peer_client = Arc::clone(&peers) as Arc<dyn PeerRpcClient>;
    let state_machine = LedgerStateMachine::new(Arc::clone(&view), ledger.clone(), Arc::clone(&peer_client));
    let state_machine =
        state_machine.ending(state_machine::SnapshotEndIndexPolicy::new(witness_store.clone(), log.clone()));
    let highest_conflict = state_machine.highest_conflict();
    let raft = Box::pin(start_raft(context, &log, state_machine, &peers)).await?;

    limit_log_growth(&raft, Arc::clone(&view), ledger.clone(), witness_store.clone());
    let fork_point = watch::Sender::default();
    let options = signing::actor::Options {
        view: Arc::clone(&view),
        index,
        identity: Arc::clone(identity),
        share,
        ledger: ledger.clone(),
        log: Arc::new(log.clone()),
        members: Arc::clone(&peer_client),
        blame,
        signs: LogDivergenceNotifier::new(raft.watch_contradicted(), highest_conflict),
        back: fork_point.clone(),
        clock: clock::now,
        incomplete: MAX_UNCERTIFIED_ENTRIES,
    };
    let (signing_task, witness) =
        signing::actor::SigningTask::new(options, witness_store.clone(), signing_state);
    let state_importer =
        open_state_importer(context, signed_config.as_ref(), (witness.clone(), witness_store.clone()))?;
    if let Some(signed_config) = signed_config.clone() {
        let importer = RevocationImporter {
            signed_config,
            own_key: cert_chain::key_id(&identity.verifying_key()),
            credentials: shared.credentials.clone(),
            data_directory: context.config.data.clone(),
            ledger: ledger.clone(),
            conditions: shared.conditions.clone(),
        };
        tasks.spawn(importer.run());
    }
    let blame = witness.blame().clone();
    raft.on_equivocation(Arc::new(move |conflicting_headers| blame.entries(conflicting_headers)));
    peers.answer_to(witness.clone());
    signing::actor::announce(&witness);
    tasks.spawn_critical("the signing task failed", signing_task.run(tasks.shutdown_signal()));
    tasks.spawn_critical(
        "failed to store the records of misbehaving members",
        blame_task.run(tasks.shutdown_signal()),
    );
    tasks.spawn(watch_convicted(witness.blame().watch_convicted(), raft.clone()));
    let (contact, token_replication) =
        start_contact(context, &view, (raft.clone(), peers, witness.clone()), tasks);

    let purge_limit = Arc::new(SignerRaftLogReader { witness: witness.clone(), ledger: ledger.clone() });
    tasks.spawn(
        purge::LogCompactionTask::new(purge::Options { consensus: raft.clone(), needed: purge_limit })
            .run(tasks.shutdown_signal()),
    );
    let retention_task = evidence_retention::RetentionTask::new(
        ledger.clone(),
        witness_store.clone(),
        view.parameters().retention,
    );
    tasks.spawn(retention_task.run(tasks.shutdown_signal()));
    let restart_limiter = RestartLimiter {
        view: Arc::clone(&view),
        ledger: ledger.clone(),
        log: log.clone(),
        witness: witness_store.clone(),
        conditions: shared.conditions.clone(),
        was_unlocked_by_hand: Box::new(manual_unlock_probe(context, witness.clone())),
        fork_point,
        restart: signals.truncate_to.clone(),
    };
    tasks.spawn_critical("failed to plan the truncation of a forked log", restart_limiter.run());
    tasks.spawn_critical(
        "failed to submit a revocation that the log lacks",
        log_fork::submit_direct_revocations(
            Arc::clone(&view),
            ledger.clone(),
            witness_store.clone(),
            contact.clone(),
        ),
    );
    let resubmit_task = log_fork::resubmit(Arc::clone(&view), ledger.clone(), witness_store, contact.clone());
    tasks.spawn_critical(
        "failed to resubmit the requests that were lost when a forked log was truncated",
        resubmit_task,
    );
    let header_lookup = LogHeaderLookup {
        view: Arc::clone(&view),
        ledger: ledger.clone(),
        log: log.clone(),
        blame: witness.blame().clone(),
    };
    tasks.spawn(header_lookup.clone().compare_with_members(index, Arc::clone(&peer_client)));
    let space = databases.space.clone();
    let stall_monitor = StallMonitor::new(log_stall::Options {
        view,
        index,
        ledger: ledger.clone(),
        witness,
        consensus: raft,
        members: peer_client,
        uncommitted_requests: contact.waiting.clone(),
        has_disk_space: Box::new(move || space.write_policy() == LowDiskWritePolicy::All),
        conditions: shared.conditions.clone(),
    });
    tasks.spawn(stall_monitor.clone().run(tasks.shutdown_signal()));
    Ok(ConsensusComponents {
        contact,
        log,
        token_replication,
        header_lookup,
        stall_monitor,
        signed_config,
        next_config,
        state_importer,
        has_share,
    })
}

/// Restores the ledger's tenure from the epoch's files. Returns the signed configurations of this epoch and the next.
fn restore_tenure(
    context: &EngineContext<'_>,
) -> Result<(Option<ClusterSignedConfig>, Option<ClusterSignedConfig>), Error> {
    let files = EpochFilePaths::new(&context.config.data);
    let trust = context.trust;
    let tenure = context.databases.ledger.tenure();
    files.check_markers()?;
    let (signed_config, next_config) = (files.signed_config(trust)?, files.next(trust)?);
    driver::end_epoch(tenure, files.successor(trust)?.as_ref(), next_config.as_ref());
    if files.may_be_frozen() {
        tenure.advance_to(HandoverStage::Frozen);
    }
    if files.is_rejoined() {
        // Record that this server may have done more in the epoch than its files show.
        tenure.mark_state_lost();
    }
    if let Some(signed_config) = &signed_config {
        revocations::load(&context.config.data, tenure.revocations())?;
        let shared = context.shared;
        let boundary =
            cores::blocking(|| Boundary::find(signed_config, &shared.config().data, &shared.history));
        if trust.view().epoch() >= shared.history.trust().view().epoch() {
            boundary.report(signed_config, &shared.conditions);
        }
        tenure.set_boundary(boundary.time);
    }
    Ok((signed_config, next_config))
}

/// Opens the importer of the previous epoch's closings and attaches it to the tenure, unless that epoch is lost.
fn open_state_importer(
    EngineContext { shared, trust, databases, .. }: &EngineContext<'_>,
    signed_config: Option<&ClusterSignedConfig>,
    witness: (signing::SigningHandle, signing::store::Store),
) -> Result<Option<Arc<StateImporter>>, Error> {
    let Some(signed_config) = signed_config.filter(|signed_config| signed_config.has_closings()) else {
        return Ok(None);
    };
    let key_and_credentials =
        (cert_chain::key_id(&shared.member_state.identity.verifying_key()), &shared.credentials);
    let boundary = databases.ledger.tenure().boundary().unwrap_or(signed_config.starts_at);
    let state_importer =
        StateImporter::open((trust, boundary), key_and_credentials, witness, shared.history.clone())?;
    if let Some(state_importer) = &state_importer {
        databases.ledger.tenure().inherit_by(Arc::<StateImporter>::downgrade(state_importer));
    }
    Ok(state_importer)
}

/// Opens the Raft log and the witness database, and carries out any planned truncation. A forgotten tenure
/// means that this server may have lost state; the witness's number is its signature counter.
async fn recover_stores(
    context: &EngineContext<'_>,
    share: &mut dyn KeyShareProvider,
) -> Result<Stores, Error> {
    let EngineContext { shared, config, trust, databases, .. } = *context;
    let view = trust.view();
    let ledger = &databases.ledger;
    let identity = &shared.member_state.identity;
    let clock = Arc::new(clock::now);
    let mut log = consensus::LogStore::open(
        databases.log.clone(),
        databases.log_writer.clone(),
        clock,
        config.log.retention().within(view.parameters().retention),
    )?;
    match databases.log.former_stand_in(&shared.memory) {
        Ok(None) => {}
        Ok(Some(stand_in)) => {
            log = Box::pin(log.merge_stand_in(stand_in)).await?;
            databases.log.delete_stand_in()?;
        }
        Err(error @ store::Error::Corrupt { .. }) => {
            warn!(%error, "cannot read what this server has acknowledged while its Raft log was damaged");
            log.mark_rolled_back();
        }
        Err(error) => return Err(error.into()),
    }
    let (witness, signing_state) =
        signing::store::Store::open(databases.witness.clone(), databases.witness_writer.clone(), share)
            .await?;
    // An empty log on a member that has run before was lost, with its election votes, which `forget` records. That is
    // harmless only if this node alone is a majority.
    if view.quorum().majority() > 1
        && log.is_new()?
        && (ledger.tenure().may_have_lost_state()
            || has_participated(
                &signing_state,
                witness.signature_counter()?,
                &CeremonyFilePaths::new(config),
                &identity.verifying_key(),
            ))
    {
        log.forget().await?;
    }
    if databases.log.is_stand_in() {
        log.forget().await?;
    }
    // A recorded rollback applies to the log even if the key share's state has changed since.
    if witness.rolled_back()?.is_some() {
        log.mark_rolled_back();
    }
    if let Some(truncate_to) = log_fork::planned(ledger, &log, &witness).await? {
        let removed_entries = log_fork::truncate_fork(truncate_to, view, ledger, &log, &witness).await?;
        warn!(
            to = truncate_to,
            entries = removed_entries,
            "truncated the forked log: the other members' entries will replace the removed ones"
        );
    }
    witness.restore_revocations(ledger)?;
    let prepare_for_handover = async {
        witness.find_truncated_entries(ledger)?;
        if databases.space.write_policy() == LowDiskWritePolicy::All && !databases.witness.is_stand_in() {
            witness.copy_revocations_once(ledger).await?;
        }
        Ok::<_, signing::store::Error>(())
    };
    // Damage must not prevent the start. Without this step, a short ledger merely counts as incomplete.
    if let Err(error) = prepare_for_handover.await {
        warn!(%error, "cannot check which log entries and revocations this server has outside its ledger");
    }
    Ok(Stores { log, witness, signing_state })
}

async fn start_raft(
    context: &EngineContext<'_>,
    log: &consensus::LogStore,
    state_machine: LedgerStateMachine,
    peers: &MemberClients,
) -> Result<consensus::RaftHandle, Error> {
    let (shared, view) = (context.shared, context.trust.view());
    let voter_set = VoterSet::new(view, Arc::clone(&shared.member_state.identity));
    let voters = voter_set.members();
    let transport = RaftTransport::new(raft_group(view), peers.consensus())
        .for_epoch(view.epoch())
        .with_snapshots_over(connections(view.members(), &shared.credentials)?);
    let options = raft_options(context.index, context.config, view.quorum(), view.parameters().skew);
    let raft = consensus::start(options, voter_set, log.clone(), Arc::new(state_machine), transport).await?;
    if raft.recovering().is_none() && !log.is_rolled_back() {
        raft.initialize(voters).await?;
    }
    Ok(raft)
}

/// Tells whether a restart would lock a key share that works now. Its owner may have encrypted it since the start.
fn manual_unlock_probe(
    context: &EngineContext<'_>,
    witness: crate::signing::SigningHandle,
) -> impl Fn() -> bool + Send + Sync + use<> {
    let (config, trust) = (context.config.clone(), Arc::clone(context.trust));
    let was_locked_at_start = Arc::clone(&context.shared.has_manual_share);
    move || {
        let needs_passphrase = config.passphrase.is_none()
            && KeyShareFile::is_encrypted(&config.share, trust.view(), &config.name).unwrap_or(false);
        (needs_passphrase || was_locked_at_start.load(Ordering::Relaxed)) && !witness.is_share_locked()
    }
}

/// With direct rounds, keeps a leader from filling the disk with entries that no quorum signs.
fn limit_log_growth(
    raft: &consensus::RaftHandle,
    view: Arc<View>,
    ledger: store::Ledger,
    witness: signing::store::Store,
) {
    raft.limit_log_growth(MAX_BYTES_AFTER_CHECKPOINT, move || {
        // A ledger that is being rebuilt may not have reached the checkpoint yet.
        let checkpoint = log_fork::checkpoint(&ledger, &witness).min(ledger.last());
        // If the ledger is unreadable, the whole log counts.
        view.quorum()
            .has_direct_rounds()
            .then(|| log_fork::first_index_after(checkpoint, &ledger).unwrap_or(0))
    });
}

/// Starts the tasks that carry a request from its admission to its token.
fn start_contact(
    context: &EngineContext<'_>,
    view: &Arc<View>,
    (consensus, peers, witness): (consensus::RaftHandle, Arc<MemberClients>, signing::SigningHandle),
    tasks: &mut Tasks,
) -> (RequestCoordinator, signature_replication::ReplicationHandle) {
    let EngineContext { shared, config, databases, .. } = *context;
    let (ledger, peer_client) = (&databases.ledger, Arc::clone(&peers) as Arc<dyn PeerRpcClient>);
    let (sequencer_task, sequencer) = sequencer::SequencerTask::new(sequencer::Options {
        view: Arc::clone(view),
        identity: Arc::clone(&shared.member_state.identity),
        ledger: ledger.clone(),
        raft: consensus.clone(),
        batch: config.limits.batch,
        certified: witness.watch_certified(),
    });
    let (combiner_task, combiner) = combine_signature_shares::CombinerTask::new(witness.own_shares());
    let (replication_task, token_replication) =
        signature_replication::ReplicationTask::new(&witness, Arc::clone(&peer_client));
    let collector = SignatureShareCollector::new(
        witness.clone(),
        combiner,
        token_replication.clone(),
        Arc::clone(&peer_client),
    );
    let (round_reporter, round_reports) = voting_rounds::reports();
    let raft = consensus.clone();
    let direct_rounds = DirectRounds::new(direct_rounds::Options {
        witness: witness.clone(),
        token_replication: token_replication.clone(),
        members: Arc::clone(&peer_client),
        round_trigger: round_reporter.clone(),
        is_clock_wrong: Box::new(move || raft.is_clock_wrong()),
        stop: tasks.shutdown_signal(),
    });
    let replication_task = replication_task.with_repair_fallback(direct_rounds.repair_fallback());
    tasks.spawn(direct_rounds.clone().run());
    tasks.spawn(Stage::Order.measure_task(sequencer_task.run()));
    tasks.spawn(combiner_task.run());
    tasks.spawn(replication_task.run(collector.clone(), witness.clone(), tasks.shutdown_signal()));
    tasks.spawn(leader_progress_probes::pass_on(consensus.clone(), Arc::clone(&peers)));
    let contact = RequestCoordinator {
        view: Arc::clone(view),
        ledger: ledger.clone(),
        consensus,
        sequencer,
        peers,
        witness: witness.clone(),
        collector: collector.clone(),
        rounds: round_reporter,
        direct_rounds,
        trials: LeaderProbes::default(),
        timers: ProgressTimers::default(),
        drain: shared.drain.clone(),
        space: databases.space.clone(),
        waiting: UncommittedRequestCounter::default(),
    };
    let options =
        voting_rounds::Options { witness, collector, members: peer_client, lead: Arc::new(contact.clone()) };
    tasks.spawn(voting_rounds::VotingRoundTask::new(options, round_reports).run(tasks.shutdown_signal()));
    (contact, token_replication)
}

/// The ID of this view's Raft group. It differs between epochs, so that their messages cannot be confused.
pub(super) fn raft_group(view: &View) -> ClusterId {
    if view.epoch() == 0 { view.cluster() } else { ClusterId::new(*view.digest().as_bytes()) }
}

/// Whether this node has taken part in the cluster before, so that it had a log: it has signed something, or had a
/// share that it could sign with.
fn has_participated(
    signing_state: &SigningState,
    signature_count: u64,
    ceremony_files: &CeremonyFilePaths,
    identity: &VerifyingKey,
) -> bool {
    signature_count > 0
        || match signing_state {
            SigningState::StoreLost { .. } | SigningState::Damaged { .. } => true,
            // A member that has lost all its state has no share, but the ceremony's transcript, fetched from the
            // others, shows whether it had one.
            SigningState::NoShare => ceremony_files.had_share(cert_chain::key_id(identity)),
            _ => false,
        }
}

/// Keeps Raft informed of the members whose misbehaviour is proven, so that it does not accept them as leaders.
async fn watch_convicted(mut convicted_members: watch::Receiver<BTreeSet<u16>>, raft: consensus::RaftHandle) {
    loop {
        raft.convict(convicted_members.borrow_and_update().iter().map(|member| u64::from(*member)).collect());
        if convicted_members.changed().await.is_err() {
            return;
        }
    }
}
