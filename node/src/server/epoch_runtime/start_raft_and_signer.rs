//! The core of an engine: the Raft log, the ledger's state machine, the witness, and the request coordinator.

use std::collections::BTreeSet;
use std::sync::Arc;

use ed25519_dalek::VerifyingKey;
use fairpost_proto::cert_chain;
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::ClusterId;
use tokio::sync::watch;
use tracing::warn;

use super::{Setting, Tasks};
use crate::api::raft::{RaftTransport, connections};
use crate::consensus::{self, VoterSet, purge, sequencer};
use crate::coordinator::RequestCoordinator;
use crate::coordinator::leader_progress_probes::{self, LeaderProbes};
use crate::coordinator::leader_stall_timers::ProgressTimers;
use crate::host::stages::Stage;
use crate::host::{clock, cores};
use crate::key_ceremony::CeremonyFilePaths;
use crate::keys::{KeyShareAvailability, KeyShareProvider};
use crate::ledger::EpochHandoverStage;
use crate::members::{MemberClients, PeerRpcClient};
use crate::reconfiguration::boundary::Boundary;
use crate::reconfiguration::driver;
use crate::reconfiguration::epoch_files::{ClusterSignedConfig, EpochFilePaths};
use crate::reconfiguration::revocations::{self, RevocationImporter};
use crate::reconfiguration::state_transfer::StateImporter;
use crate::recovery::log_fork::equivocation::LogHeaderLookup;
use crate::recovery::raft_log_reset::UncommittedRequestCounter;
use crate::recovery::{apply_log_reset, evidence_retention, log_fork, raft_log_reset};
use crate::server::Error;
use crate::server::options::raft_options;
use crate::server::raft_log_access::SignerRaftLogReader;
use crate::signing::collect_signature_shares::SignatureShareCollector;
use crate::signing::persistent_state::SigningState;
use crate::signing::{
    self, LogDivergenceNotifier, combine_signature_shares, misbehavior, signature_replication, voting_rounds,
};
use crate::state_machine::{self, LedgerStateMachine};
use crate::store::{self, LowDiskWritePolicy};

/// How many entries without a certificate the witness keeps in memory: a few kilobytes each.
const INCOMPLETE: usize = 4096;

pub(super) struct ConsensusComponents {
    pub(super) contact: RequestCoordinator,
    pub(super) log: consensus::LogStore,
    pub(super) copies: signature_replication::ReplicationHandle,
    pub(super) heads: LogHeaderLookup,
    pub(super) healing: raft_log_reset::LogResetHandle,
    /// The signed views and start times of this epoch and of the next, where they exist.
    pub(super) begun: Option<ClusterSignedConfig>,
    pub(super) next: Option<ClusterSignedConfig>,
    pub(super) inheritance: Option<Arc<StateImporter>>,
    pub(super) has_share: bool,
}

/// Raft's log and the witness store, after what the last run has planned for them.
struct Stores {
    log: consensus::LogStore,
    witness: signing::store::Store,
    signing: SigningState,
    era: Option<fairpost_proto::raft_log_reset::ResetStartingPoint>,
}

pub(super) async fn start(
    setting: &Setting<'_>,
    mut share: Box<dyn KeyShareProvider + Sync>,
    tasks: &mut Tasks,
) -> Result<ConsensusComponents, Error> {
    let Setting { host, trust, index, disks, signals, .. } = *setting;
    let (view, ledger, identity) = (Arc::new(trust.view().clone()), &disks.ledger, &host.succession.identity);
    let has_share = share.held() != KeyShareAvailability::Nothing;
    let (begun, next) = restore_tenure(setting)?;
    let Stores { log, witness: witness_store, signing, era } =
        Box::pin(recover(setting, share.as_mut())).await?;
    let (blaming, blame) = misbehavior::MisbehaviorRecorder::open(
        misbehavior::Options { trust: Arc::clone(trust), clock: clock::now },
        witness_store.clone(),
    )?;
    let peers = MemberClients::start(&view, index, &host.credentials)?;
    let members = Arc::clone(&peers) as Arc<dyn PeerRpcClient>;
    let machine = LedgerStateMachine::new(Arc::clone(&view), ledger.clone(), Arc::clone(&members));
    let machine =
        machine.ending(state_machine::SnapshotEndIndexPolicy::new(witness_store.clone(), log.clone()));
    let machine = machine.agreeing(
        era.as_ref().map(apply_log_reset::agreed).transpose().map_err(apply_log_reset::Error::from)?,
    );
    let strange = machine.highest_conflict();
    let raft = Box::pin(start_raft(setting, &log, machine, &peers)).await?;

    let options = signing::actor::Options {
        view: Arc::clone(&view),
        index,
        identity: Arc::clone(identity),
        share,
        ledger: ledger.clone(),
        log: Arc::new(log.clone()),
        members: Arc::clone(&members),
        blame,
        signs: LogDivergenceNotifier::new(raft.watch_contradicted(), strange),
        back: signals.truncates.clone(),
        clock: clock::now,
        incomplete: INCOMPLETE,
    };
    let (witnessing, witness) = signing::actor::SigningTask::new(options, witness_store.clone(), signing);
    let inheritance = open_inheritance(setting, begun.as_ref(), (witness.clone(), witness_store.clone()))?;
    if let Some(begun) = begun.clone() {
        let importer = RevocationImporter {
            begun,
            key: cert_chain::key_id(&identity.verifying_key()),
            credentials: host.credentials.clone(),
            data: setting.config.data.clone(),
            ledger: ledger.clone(),
            conditions: host.conditions.clone(),
        };
        tasks.spawn(importer.run());
    }
    let blame = witness.blame().clone();
    raft.on_equivocation(Arc::new(move |both| blame.entries(both)));
    peers.answer_to(witness.clone());
    signing::actor::announce(&witness);
    tasks.spawn_vital("the signing task failed", witnessing.run(tasks.halted()));
    tasks.spawn_vital("failed to store the records of misbehaving members", blaming.run(tasks.halted()));
    tasks.spawn(watch_convicted(witness.blame().watch_convicted(), raft.clone()));
    let (contact, copies) = start_contact(setting, &view, (raft.clone(), peers, witness.clone()), tasks);

    let needed = Arc::new(SignerRaftLogReader { witness: witness.clone(), ledger: ledger.clone() });
    tasks.spawn(
        purge::LogCompactionTask::new(purge::Options { consensus: raft.clone(), needed }).run(tasks.halted()),
    );
    let retaining = evidence_retention::RetentionTask::new(
        ledger.clone(),
        witness_store.clone(),
        view.parameters().retention,
    );
    tasks.spawn(retaining.run(tasks.halted()));
    let handing_in = log_fork::resubmit(Arc::clone(&view), ledger.clone(), witness_store, contact.clone());
    tasks.spawn_vital(
        "failed to resubmit the requests that were lost when a forked log was truncated",
        handing_in,
    );
    let heads = LogHeaderLookup {
        view: Arc::clone(&view),
        ledger: ledger.clone(),
        log: log.clone(),
        blame: witness.blame().clone(),
    };
    tasks.spawn(heads.clone().show(index, Arc::clone(&members)));
    let space = disks.space.clone();
    let healing = raft_log_reset::LogResetHandle::new(raft_log_reset::Options {
        view,
        index,
        identity: Arc::clone(identity),
        ledger: ledger.clone(),
        log: log.clone(),
        witness,
        consensus: raft,
        members,
        waiting: contact.waiting.clone(),
        has_room: Box::new(move || space.takes() == LowDiskWritePolicy::All),
        beginning: era,
        begins: signals.begins_era.clone(),
    });
    tasks.spawn(healing.clone().run(tasks.halted()));
    Ok(ConsensusComponents { contact, log, copies, heads, healing, begun, next, inheritance, has_share })
}

/// Tells the ledger which exchanges are this epoch's. Returns how this epoch and the next have begun.
fn restore_tenure(
    setting: &Setting<'_>,
) -> Result<(Option<ClusterSignedConfig>, Option<ClusterSignedConfig>), Error> {
    let (files, trust, tenure) =
        (EpochFilePaths::new(&setting.config.data), setting.trust, setting.disks.ledger.tenure());
    files.check_markers()?;
    let (own, next) = (files.own(trust)?, files.next(trust)?);
    driver::end_epoch(tenure, files.successor(trust)?.as_ref(), next.as_ref());
    if files.may_be_frozen() {
        tenure.reach(EpochHandoverStage::Frozen);
    }
    if let Some(claims) = files.claims()? {
        tenure.reach(EpochHandoverStage::Closed(Arc::new(claims)));
    }
    if files.is_rejoined() {
        tenure.forget();
    }
    if let Some(own) = &own {
        revocations::load(&setting.config.data, tenure.revocations())?;
        let before = trust.view().epoch().checked_sub(1).and_then(|before| trust.view_of(before));
        let host = setting.host;
        let boundary = cores::blocking(|| Boundary::find(own, &host.config().data, &host.history));
        if trust.view().epoch() >= host.history.trust().view().epoch() {
            boundary.report(own, &host.conditions);
        }
        tenure.begin(boundary.time, before.unwrap_or(trust.view()).quorum().q());
        let members = before.filter(|_| !own.is_after_loss()).map_or(0, |before| before.members().len());
        for member in (0..).take(members) {
            if let Some(claims) = files.claims_before(member)? {
                tenure.hear(member, claims);
            }
        }
    }
    Ok((own, next))
}

/// Has the ledger go by the closings of the epoch before, if that hands over so.
fn open_inheritance(
    Setting { host, trust, disks, .. }: &Setting<'_>,
    begun: Option<&ClusterSignedConfig>,
    witness: (signing::SigningHandle, signing::store::Store),
) -> Result<Option<Arc<StateImporter>>, Error> {
    let Some(begun) = begun.filter(|begun| begun.has_closings()) else { return Ok(None) };
    let member = (cert_chain::key_id(&host.succession.identity.verifying_key()), &host.credentials);
    let boundary = disks.ledger.tenure().boundary().unwrap_or(begun.from);
    let inheritance = StateImporter::open((trust, boundary), member, witness, host.history.clone())?;
    if let Some(inheritance) = &inheritance {
        disks.ledger.tenure().inherit_by(Arc::<StateImporter>::downgrade(inheritance));
    }
    Ok(inheritance)
}

async fn recover(setting: &Setting<'_>, share: &mut dyn KeyShareProvider) -> Result<Stores, Error> {
    let Setting { host, config, trust, disks, .. } = *setting;
    let (view, ledger, identity) = (trust.view(), &disks.ledger, &host.succession.identity);
    let clock = Arc::new(clock::now);
    let mut log = consensus::LogStore::open(
        disks.log.clone(),
        disks.log_writer.clone(),
        clock,
        config.log.keep().within(view.parameters().retention),
    )?;
    match disks.log.former_stand_in(&host.memory) {
        Ok(None) => {}
        Ok(Some(stand_in)) => {
            log = Box::pin(log.absorb(stand_in)).await?;
            disks.log.delete_stand_in()?;
        }
        Err(error @ store::Error::Corrupt { .. }) => {
            warn!(%error, "cannot read what this server has acknowledged while its Raft log was damaged");
            log.mark_rolled_back();
        }
        Err(error) => return Err(error.into()),
    }
    let (witness, signing) =
        signing::store::Store::open(disks.witness.clone(), disks.witness_writer.clone(), share).await?;
    // Where this node alone elects, nobody else can have had a vote that it has forgotten.
    if view.quorum().majority() > 1
        && log.is_new()?
        && (ledger.tenure().is_forgotten()
            || has_worked(
                &signing,
                witness.number()?,
                &CeremonyFilePaths::new(config),
                &identity.verifying_key(),
            ))
    {
        log.forget().await?;
    }
    if disks.log.is_stand_in() {
        log.forget().await?;
    }
    // Whatever has become of its share since.
    if witness.rolled_back()?.is_some() {
        log.mark_rolled_back();
    }
    let voters = VoterSet::new(view, Arc::clone(identity)).members();
    let era = apply_log_reset::resume(&apply_log_reset::LogResetContext {
        view,
        ledger,
        log: &log,
        witness: &witness,
        voters,
    })
    .await?;
    if let Some(to) = log_fork::planned(ledger, &log, &witness).await? {
        let entries = log_fork::truncate_fork(to, view, ledger, &log, &witness).await?;
        warn!(
            to,
            entries, "truncated the forked log: the other members' entries will replace the removed ones"
        );
    }
    witness.restore_revocations(ledger)?;
    Ok(Stores { log, witness, signing, era })
}

async fn start_raft(
    setting: &Setting<'_>,
    log: &consensus::LogStore,
    machine: LedgerStateMachine,
    peers: &MemberClients,
) -> Result<consensus::RaftHandle, Error> {
    let (host, view) = (setting.host, setting.trust.view());
    let electorate = VoterSet::new(view, Arc::clone(&host.succession.identity));
    let voters = electorate.members();
    let transport = RaftTransport::new(raft_group(view), peers.consensus())
        .for_epoch(view.epoch())
        .with_snapshots_over(connections(view.members(), &host.credentials)?);
    let options = raft_options(setting.index, setting.config, view.quorum(), view.parameters().skew);
    let raft = consensus::start(options, electorate, log.clone(), Arc::new(machine), transport).await?;
    if raft.recovering().is_none() && !log.is_rolled_back() {
        raft.initialize(voters).await?;
    }
    Ok(raft)
}

/// Starts the tasks that carry a request from its admission to its token.
fn start_contact(
    setting: &Setting<'_>,
    view: &Arc<View>,
    (consensus, peers, witness): (consensus::RaftHandle, Arc<MemberClients>, signing::SigningHandle),
    tasks: &mut Tasks,
) -> (RequestCoordinator, signature_replication::ReplicationHandle) {
    let Setting { host, config, disks, .. } = *setting;
    let (ledger, members) = (&disks.ledger, Arc::clone(&peers) as Arc<dyn PeerRpcClient>);
    let (sequencing, sequencer) = sequencer::SequencerTask::new(sequencer::Options {
        view: Arc::clone(view),
        identity: Arc::clone(&host.succession.identity),
        ledger: ledger.clone(),
        raft: consensus.clone(),
        batch: config.limits.batch,
        certified: witness.watch_certified(),
    });
    let (combining, combiner) = combine_signature_shares::CombinerTask::new(witness.own_shares());
    let (copying, copies) = signature_replication::ReplicationTask::new(&witness, Arc::clone(&members));
    let collector =
        SignatureShareCollector::new(witness.clone(), combiner, copies.clone(), Arc::clone(&members));
    let (stuck, reports) = voting_rounds::reports();
    tasks.spawn(Stage::Order.task(sequencing.run()));
    tasks.spawn(combining.run());
    tasks.spawn(copying.run(collector.clone(), witness.clone(), tasks.halted()));
    tasks.spawn(leader_progress_probes::pass_on(consensus.clone(), Arc::clone(&peers)));
    let contact = RequestCoordinator {
        view: Arc::clone(view),
        ledger: ledger.clone(),
        consensus,
        sequencer,
        peers,
        witness: witness.clone(),
        collector: collector.clone(),
        rounds: stuck,
        trials: LeaderProbes::default(),
        timers: ProgressTimers::default(),
        drain: host.drain.clone(),
        space: disks.space.clone(),
        waiting: UncommittedRequestCounter::default(),
    };
    let options = voting_rounds::Options { witness, collector, members, lead: Arc::new(contact.clone()) };
    tasks.spawn(voting_rounds::VotingRoundTask::new(options, reports).run(tasks.halted()));
    (contact, copies)
}

/// The ID of this view's Raft group. It differs between epochs, so that their messages cannot be confused.
pub(super) fn raft_group(view: &View) -> ClusterId {
    if view.epoch() == 0 { view.cluster() } else { ClusterId::new(*view.digest().as_bytes()) }
}

/// Whether this node has taken part in the cluster before, so that it had a log: it has signed something, or had a
/// share that it could sign with.
fn has_worked(
    signing: &SigningState,
    signed: u64,
    made: &CeremonyFilePaths,
    identity: &VerifyingKey,
) -> bool {
    signed > 0
        || match signing {
            SigningState::Lost { .. } | SigningState::Damaged { .. } => true,
            // One whose whole state is lost took the transcript from the others, and has no share any more.
            SigningState::NoShare => made.had_share(cert_chain::key_id(identity)),
            _ => false,
        }
}

async fn watch_convicted(mut convicted: watch::Receiver<BTreeSet<u16>>, raft: consensus::RaftHandle) {
    loop {
        raft.convict(convicted.borrow_and_update().iter().map(|member| u64::from(*member)).collect());
        if convicted.changed().await.is_err() {
            return;
        }
    }
}
