//! The handover at both ends of an epoch: from the previous epoch, and to the next.
//!
//! From level 4 on, the server briefly drains what is in flight, freezes, and erases its key share
//! ([`super::state_transfer`]). Lower levels use claims (`compat`).
//!
//! # Guarantees
//!
//! - No exchange gets two verdicts (e2e test `no_mail_is_decided_on_both_sides`).
//! - The next epoch needs no old server for open exchanges (e2e test `open_mails_outlive_the_old_servers`).

#[path = "../compat/reconfiguration/handover_by_claims.rs"]
mod legacy;

use std::future::pending;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fairpost_api::tls::Credentials;
use fairpost_api::v1::{GetNodeStatusRequest, NextEpoch, NodeStatus};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp};
use fairpost_proto::trust::Trust;
use fairpost_witness::signing::engine::SigningEngine;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Status;
use tracing::{info, warn};

use super::backoff::{self, Backoff, persist};
use super::epoch_files::{self, ClusterSignedConfig, EpochFilePaths};
use super::revocations;
use super::state_transfer::{StateExporter, StateImporter};
use crate::consensus::{self, sequencer};
use crate::history_replication;
use crate::host::clock;
use crate::host::shutdown::halted;
use crate::ledger::EpochHandoverStage;
use crate::members::{MemberClients, error};
use crate::signing::{self, signature_replication};
use crate::store::{self, Ledger};

/// How long a server waits for the leader to stop, beyond the skew. By then no honest server has anything ordered.
const LEADER_TIME: Duration = Duration::from_secs(20);
/// How long in-flight exchanges may take to finish before this server freezes. The rest need a later round in the next
/// epoch.
const DRAIN: Duration = Duration::from_secs(1);
/// How many of the log's last entries must have their tokens before draining is complete.
const DRAINED_ENTRIES: u64 = 16;
/// How long a member may take to say how it is.
const ANSWER: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Files(#[from] epoch_files::Error),
    #[error(transparent)]
    Ledger(#[from] store::Error),
    #[error(transparent)]
    Witness(#[from] signing::Error),
}

pub struct Options {
    pub index: u16,
    pub trust: Arc<Trust>,
    pub files: EpochFilePaths,
    pub ledger: Ledger,
    pub witness: signing::SigningHandle,
    pub copies: signature_replication::ReplicationHandle,
    pub history: history_replication::HistoryReplicator,
    /// Present if the previous epoch hands over by state transfer.
    pub inheritance: Option<Arc<StateImporter>>,
    pub consensus: consensus::RaftHandle,
    pub sequencer: sequencer::SequencerHandle,
    pub peers: Arc<MemberClients>,
    pub credentials: Credentials,
    /// This epoch's signed view and start time, or `None` for the first epoch.
    pub begun: Option<ClusterSignedConfig>,
    /// The newest trust file that this server knows.
    pub newest: watch::Receiver<Arc<Trust>>,
}

/// This server's part in the handovers at the start and the end of its epoch. Clones share the same state.
#[derive(Clone)]
pub struct EpochHandover {
    own: Arc<Options>,
    is_settled: Arc<AtomicBool>,
    closer: StateExporter,
    /// Whether it has frozen, and that is on disk.
    is_frozen: watch::Sender<bool>,
}

impl EpochHandover {
    pub fn new(options: Options) -> Self {
        let is_settled = Arc::new(options.files.is_settled().into());
        let Options { ledger, witness, history, inheritance, .. } = &options;
        let closer =
            StateExporter::new(ledger.clone(), witness.clone(), history.clone(), inheritance.clone());
        let is_frozen = watch::Sender::new(options.files.is_frozen());
        if *is_frozen.borrow() {
            ledger.tenure().freeze_synced();
        }
        Self { own: Arc::new(options), is_settled, closer, is_frozen }
    }

    /// The next epoch's start time, and this server's progress in the handover to it.
    pub fn next_epoch(&self) -> Option<NextEpoch> {
        let tenure = self.own.ledger.tenure();
        tenure.ends().map(|end| NextEpoch {
            from_millis: end.with.millis(),
            is_agreed: end.is_agreed,
            has_stopped: !matches!(tenure.stage(), EpochHandoverStage::Deciding),
            is_settled: self.is_settled.load(Ordering::Relaxed),
            is_share_erased: self.own.witness.is_share_erased(),
        })
    }

    /// When this epoch began; none if it is the first.
    pub fn begins(&self) -> Option<Timestamp> {
        self.own.begun.as_ref().map(|begun| begun.from)
    }

    /// Why a recovered epoch is not ready: no other would decide a mail that is sealed before its start.
    pub(crate) fn awaits_start(&self) -> Option<String> {
        let from = self.own.begun.as_ref().filter(|begun| begun.is_after_loss())?.from;
        // Creation times are rounded down to a second.
        (clock::now().seconds() <= from.seconds())
            .then(|| format!("the recovered cluster decides only mails that are sealed after {from}"))
    }

    /// The proof of when this epoch began; none if it is the first.
    pub fn starts(&self) -> Option<Vec<u8>> {
        self.own.begun.as_ref().map(|begun| begun.starts.clone())
    }

    /// What this server has imported from the previous epoch, if it may pass that on to other members.
    pub fn importer(&self) -> Option<Arc<StateImporter>> {
        self.own.inheritance.clone().filter(|_| !self.own.witness.has_forgotten())
    }

    /// When the last exchange of this epoch expires, once its end is agreed.
    pub fn last_deadline(&self) -> Option<Timestamp> {
        let end = self.own.ledger.tenure().ends().filter(|end| end.is_agreed)?;
        Some(fairpost_proto::epoch::last_deadline(self.own.trust.view(), end.with))
    }

    /// When the last exchange of the previous epoch expires. `None` if there is no such epoch, or its members were
    /// lost.
    pub fn last_deadline_before(&self) -> Option<Timestamp> {
        self.own
            .begun
            .as_ref()
            .filter(|begun| !begun.is_after_loss())
            .map(ClusterSignedConfig::last_deadline_before)
    }

    /// Whether nothing more is expected from the previous epoch: it was lost or manually retired, or its last deadline
    /// has passed.
    pub fn has_given_up_before(&self) -> bool {
        self.last_deadline_before()
            .is_none_or(|deadline| deadline < self.own.ledger.state().time.min(clock::now()))
            || self.own.files.is_before_retired()
    }

    /// Whether this epoch needs nothing more from the previous one to decide the exchanges that it left open.
    pub fn has_taken_over(&self) -> bool {
        let tenure = self.own.ledger.tenure();
        tenure.revocations().is_complete() && (tenure.has_taken_over() || self.has_given_up_before())
    }

    /// Whether the state transfer into this epoch is complete, and the history on which it relies is intact.
    pub fn has_complete_closings(&self) -> bool {
        self.own.inheritance.as_ref().is_some_and(|inheritance| inheritance.complete_since().is_some())
    }

    /// Whether this epoch will never be allowed to decide this exchange of an earlier one.
    pub fn can_never_take_over(&self, exchange: &ExchangeId, created: Timestamp) -> bool {
        let (trust, tenure) = (&self.own.trust, self.own.ledger.tenure());
        let before = trust.view().epoch().checked_sub(1).and_then(|before| trust.view_of(before));
        before.is_some_and(|before| tenure.is_kept_before(exchange, created, before.members().len()))
            || self.has_given_up_before()
    }

    pub async fn run(self, mut stop: watch::Receiver<bool>) {
        let ending = async {
            tokio::select! {
                () = self.take_over() => {}
                () = self.end() => {}
            }
            if self.next().await.view().level() >= FeatureLevel::FOURTH {
                self.freeze().await;
                tokio::join!(self.erase_share(), self.prepare_list());
            } else {
                tokio::join!(self.close(), self.erase());
            }
        };
        let Options { ledger, witness, trust, .. } = &*self.own;
        let pruning = witness.keep_unlogged_mails_pruned(ledger, trust.view());
        let all = async { tokio::join!(self.inherit(), self.copy_revocations(), ending, pruning) };
        tokio::select! {
            () = halted(&mut stop) => {}
            _ = Box::pin(all) => {}
        }
    }

    /// Returns the exporter that answers the next epoch's members, once this server has frozen. Waits if the freeze is
    /// imminent.
    pub async fn closer(&self) -> Result<&StateExporter, Status> {
        if !self.own.witness.engine(SigningEngine::will_close) {
            let message = "this server cannot determine what it signed under the requested cluster \
                configuration (epoch)";
            return Err(error::precondition("other_epoch", message.into(), &[]));
        }
        match timeout(2 * DRAIN, self.is_frozen.subscribe().wait_for(|is_frozen| *is_frozen)).await {
            Ok(Ok(_)) => Ok(&self.closer),
            _ => Err(Status::aborted(
                "the reconfiguration is still in progress on this server, which can still vote under the old cluster \
                 configuration: retry",
            )),
        }
    }

    async fn inherit(&self) {
        match &self.own.inheritance {
            Some(inheritance) => inheritance.complete().await,
            None => self.hear_of_take_over().await,
        }
    }

    /// Waits until the next epoch's view is signed, and returns the trust file that ends with it.
    async fn next(&self) -> Arc<Trust> {
        let (own, mut newest) = (self.own.trust.view().epoch(), self.own.newest.clone());
        let next = newest.wait_for(|newest| newest.view().epoch() > own).await.map(|next| Arc::clone(&next));
        let Ok(next) = next else { return pending().await };
        next
    }

    /// The ledger rejects all that relies on a revoked certificate, so inherited verdicts are repeated first.
    async fn copy_revocations(&self) {
        let Options { trust, ledger, sequencer, consensus, begun, .. } = &*self.own;
        if begun.is_some() {
            let is_due = || consensus.is_leader() && self.has_taken_over();
            revocations::copy_to_log(trust.view(), ledger, sequencer, is_due).await;
        }
    }

    /// Waits until every later epoch is certain to inherit this revocation, which the ledger has recorded.
    pub async fn acknowledge_revocation(&self, certificate: Digest) {
        let Options { index, trust, history, credentials, .. } = &*self.own;
        if let Some(own) = trust.view().members().get(usize::from(*index)) {
            revocations::acknowledge(certificate, (trust.view().epoch(), own.key_id()), history, credentials)
                .await;
        }
    }

    /// Waits until this epoch has ended, and this server knows what is its to hand over.
    async fn end(&self) {
        let Options { ledger, .. } = &*self.own;
        self.next().await;
        let Some(end) = ledger.tenure().ends() else { return pending().await };
        let pauses = Backoff::new();
        // Closings are passed on exchange by exchange, and need not be complete for that.
        while !self.has_taken_over() && !ledger.tenure().has_closings() {
            ledger.tenure().revocations().completed().await;
            tokio::select! {
                () = ledger.tenure().taken_over() => {}
                () = pauses.pause() => {}
            }
        }
        backoff::until(end.with).await;
    }

    async fn freeze(&self) {
        let Options { files, ledger, witness, sequencer, .. } = &*self.own;
        if files.is_frozen() {
            return;
        }
        let drain = async {
            let ordering = sequencer.pause().await;
            ledger.tenure().reach(EpochHandoverStage::Stopped);
            drop(ordering);
            self.catch_up().await;
            let pauses = Backoff::new();
            while !self.has_last_tokens().unwrap_or(true) {
                pauses.pause_briefly().await;
            }
        };
        let _ = timeout(DRAIN, Box::pin(drain)).await;
        ledger.tenure().reach(EpochHandoverStage::Stopped);
        let pauses = Backoff::new();
        let freeze = || async {
            let _voting = witness.pause_voting().await;
            witness.engine(SigningEngine::freeze)
        };
        while !freeze().await {
            pauses.pause().await;
        }
        // Wakes the tasks that wait for it.
        ledger.tenure().reach(EpochHandoverStage::Frozen);
        let files = files.clone();
        persist("recording that voting has ended under the old cluster configuration", move || {
            files.put_frozen()
        })
        .await;
        ledger.tenure().freeze_synced();
        self.is_frozen.send_replace(true);
        info!("epoch closed: the members of the new cluster configuration take over the pending mails");
    }

    /// Whether the tokens of the last entries have arrived. They need not be verified yet.
    fn has_last_tokens(&self) -> Result<bool, Error> {
        let Options { ledger, copies, .. } = &*self.own;
        for sequence in ledger.last().saturating_sub(DRAINED_ENTRIES)..=ledger.last() {
            for leaf in ledger.block(sequence)?.into_iter().flat_map(|block| block.leaves) {
                if !copies.has(&leaf.exchange, leaf.verdict)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    async fn prepare_list(&self) {
        let pauses = Backoff::new();
        while !self.has_taken_over() {
            pauses.pause().await;
        }
        self.closer.prepare_list().await;
    }

    /// Waits until the leader has stopped, and all that it has ordered is here; or until that is not to be expected.
    async fn catch_up(&self) {
        let Options { index, trust, ledger, consensus, .. } = &*self.own;
        let patience = LEADER_TIME + Duration::from_millis(trust.view().parameters().skew.millis());
        let pauses = Backoff::new();
        while pauses.waited() < patience {
            let raft = consensus.status();
            let is_level = match raft.leader.and_then(|leader| u16::try_from(leader).ok()) {
                Some(leader) if leader == *index => raft.applied_index >= raft.last_log_index,
                Some(leader) => self.ask(leader).await.is_some_and(|said| {
                    let has_stopped = said.next_epoch.is_some_and(|next| next.has_stopped);
                    has_stopped && said.applied_index >= said.last_log_index && ledger.last() >= said.sequence
                }),
                None => false,
            };
            if is_level {
                return;
            }
            pauses.pause_briefly().await;
        }
        warn!(
            "no leader confirmed where the old cluster configuration's log ends: treating this server's own last \
             entry as the end"
        );
    }

    async fn erase_share(&self) {
        if !self.own.files.is_settled() {
            let files = self.own.files.clone();
            persist("recording that the old key share is no longer needed", move || files.put_settled())
                .await;
        }
        self.is_settled.store(true, Ordering::Relaxed);
        let witness = self.own.witness.clone();
        persist("erasing the key share", move || witness.erase_share()).await;
        if self.own.witness.is_share_erased() {
            info!(
                "erased the key share of the old cluster configuration: outcomes decided under that configuration \
                 remain available"
            );
        } else {
            warn!(
                "the old key share is no longer needed, but this server cannot erase a systemd credential: delete it \
                 yourself"
            );
        }
    }

    async fn ask(&self, member: u16) -> Option<NodeStatus> {
        let mut client = self.own.peers.admin(member)?;
        let status =
            timeout(ANSWER, client.get_node_status(GetNodeStatusRequest {})).await.ok()?.ok()?.into_inner();
        (status.epoch == self.own.trust.view().epoch()).then_some(status)
    }
}
