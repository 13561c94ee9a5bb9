//! The handover at both ends of an epoch: from the previous epoch, and to the next.
//!
//! At the end, the server briefly drains what is in flight, freezes, and erases its key share
//! ([`super::state_transfer`]).
//!
//! # Guarantees
//!
//! - No exchange gets two verdicts (e2e test `no_mail_is_decided_on_both_sides`).
//! - The next epoch needs no old server for open exchanges (e2e test `open_mails_outlive_the_old_servers`).

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fairpost_api::tls::Credentials;
use fairpost_api::v1::{GetNodeStatusRequest, NextEpoch, NodeStatus};
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp};
use fairpost_proto::trust::Trust;
use fairpost_witness::epoch::next_view::ClusterSignedConfig;
use fairpost_witness::epoch::tenure::{HandoverStage, InheritedMailStatus};
use fairpost_witness::signing::engine::SigningEngine;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Status;
use tracing::{info, warn};

use super::backoff::{self, Backoff, retry_blocking};
use super::epoch_files::EpochFilePaths;
use super::revocations;
use super::state_transfer::{StateExporter, StateImporter};
use crate::consensus::{self, sequencer};
use crate::history_replication;
use crate::host::clock;
use crate::host::shutdown::wait_for_shutdown;
use crate::members::{MemberClients, error};
use crate::signing::{self, signature_replication};
use crate::store::{self, Ledger};

/// How long a server waits for the leader to stop, beyond the skew. By then no honest server submits commands.
const LEADER_STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// How long in-flight exchanges may take to finish before this server freezes. The rest need a later round in the next
/// epoch.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// How many of the log's last entries must have their tokens before draining is complete.
const DRAINED_ENTRIES: u64 = 16;
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Ledger(#[from] store::Error),
    #[error(transparent)]
    Witness(#[from] signing::Error),
}

pub(crate) struct Options {
    pub index: u16,
    pub trust: Arc<Trust>,
    pub files: EpochFilePaths,
    pub ledger: Ledger,
    pub witness: signing::SigningHandle,
    /// The replication of tokens among this epoch's members.
    pub copies: signature_replication::ReplicationHandle,
    pub history: history_replication::HistoryReplicator,
    /// The importer of the previous epoch's mails, unless that epoch is lost.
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
pub(crate) struct EpochHandover {
    options: Arc<Options>,
    /// Whether nothing needs this epoch's key shares any more.
    shares_unneeded: Arc<AtomicBool>,
    exporter: StateExporter,
    /// Whether this server has frozen, and has synced that.
    is_frozen: watch::Sender<bool>,
}

impl EpochHandover {
    pub(crate) fn new(options: Options) -> Self {
        let shares_unneeded = Arc::new(options.files.is_settled().into());
        let Options { ledger, witness, history, inheritance: importer, .. } = &options;
        let exporter = StateExporter::new(ledger.clone(), witness.clone(), history.clone(), importer.clone());
        let is_frozen = watch::Sender::new(options.files.is_frozen());
        if *is_frozen.borrow() {
            ledger.tenure().mark_freeze_synced();
        }
        Self { options: Arc::new(options), shares_unneeded, exporter, is_frozen }
    }

    /// The next epoch's start time, which is this epoch's end, and this server's progress in the handover.
    pub(crate) fn next_epoch(&self) -> Option<NextEpoch> {
        let tenure = self.options.ledger.tenure();
        tenure.end_time().map(|end| NextEpoch {
            from_millis: end.last_creation_time.millis(),
            is_agreed: end.is_agreed,
            has_stopped: tenure.has_stopped(),
            is_settled: self.shares_unneeded.load(Ordering::Relaxed),
            is_share_erased: self.options.witness.is_share_erased(),
        })
    }

    /// When this epoch began; none if it is the first.
    pub(crate) fn begins(&self) -> Option<Timestamp> {
        self.options.begun.as_ref().map(|signed_config| signed_config.starts_at)
    }

    /// Why a recovered epoch is not ready, if its start has not passed: no epoch would decide a mail that is sealed
    /// before it.
    pub(crate) fn awaits_start(&self) -> Option<String> {
        let start =
            self.options.begun.as_ref().filter(|signed_config| signed_config.is_after_loss())?.starts_at;
        // Creation times are rounded down to a second.
        (clock::now().seconds() <= start.seconds())
            .then(|| format!("the recovered cluster decides only mails that are sealed after {start}"))
    }

    /// The proof of when this epoch began; none if it is the first.
    pub(crate) fn starts(&self) -> Option<Vec<u8>> {
        self.options.begun.as_ref().map(|signed_config| signed_config.start_proof.clone())
    }

    /// The importer of the previous epoch's mails, whose results other members may ask for. `None` if there is none, or
    /// if this server may have signed more than it remembers.
    pub(crate) fn importer(&self) -> Option<Arc<StateImporter>> {
        self.options.inheritance.clone().filter(|_| !self.options.witness.may_have_lost_state())
    }

    /// When the last exchange of this epoch expires, once its end time is agreed.
    pub(crate) fn last_deadline(&self) -> Option<Timestamp> {
        let end = self.options.ledger.tenure().end_time().filter(|end| end.is_agreed)?;
        Some(fairpost_proto::epoch::last_deadline(self.options.trust.view(), end.last_creation_time))
    }

    /// When the last exchange of the previous epoch expires. `None` if there is no such epoch, or its members were
    /// lost.
    pub(crate) fn previous_epoch_last_deadline(&self) -> Option<Timestamp> {
        self.options
            .begun
            .as_ref()
            .filter(|signed_config| !signed_config.is_after_loss())
            .map(ClusterSignedConfig::previous_epoch_last_deadline)
    }

    /// Whether this epoch has stopped waiting for the previous one: that was lost or manually retired, or its last
    /// deadline has passed.
    pub(crate) fn has_given_up_before(&self) -> bool {
        self.previous_epoch_last_deadline()
            .is_none_or(|deadline| deadline < self.options.ledger.state().time.min(clock::now()))
            || self.options.files.is_before_retired()
    }

    /// Whether this epoch needs nothing more from the previous one to decide the exchanges that it left open.
    pub(crate) fn has_taken_over(&self) -> bool {
        let tenure = self.options.ledger.tenure();
        tenure.revocations().is_complete() && (tenure.has_taken_over() || self.has_given_up_before())
    }

    /// Whether the state transfer into this epoch is complete, and the history on which it relies is intact.
    pub(crate) fn has_complete_closings(&self) -> bool {
        self.options.inheritance.as_ref().is_some_and(|importer| importer.complete_since().is_some())
    }

    /// Whether this epoch will never be allowed to decide an exchange of an earlier one: that epoch retains it, or
    /// nothing more is expected from the old members.
    pub(crate) fn can_never_take_over(&self, exchange: &ExchangeId, created_at: Timestamp) -> bool {
        self.options.ledger.tenure().inherited_status(exchange, created_at) == InheritedMailStatus::Earlier
            || self.has_given_up_before()
    }

    /// Imports from the previous epoch and, when this one ends, hands over to the next.
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        let Options { ledger, witness, inheritance: importer, .. } = &*self.options;
        let import = async {
            if let Some(importer) = importer {
                importer.complete().await;
            }
        };
        let hand_over = async {
            self.wait_for_epoch_end().await;
            self.freeze().await;
            tokio::join!(self.erase_share(), self.index_mails_for_export());
        };
        let tasks = async { tokio::join!(import, hand_over, witness.keep_unlogged_mails_pruned(ledger)) };
        tokio::select! {
            () = wait_for_shutdown(&mut stop) => {}
            _ = Box::pin(tasks) => {}
        }
    }

    /// Returns the exporter that serves this member's closings to the next epoch, once this server has frozen. Waits
    /// briefly for the freeze. Fails at once if this server cannot give closings.
    pub(crate) async fn closer(&self) -> Result<&StateExporter, Status> {
        if !self.options.witness.engine(SigningEngine::gives_closings) {
            let message = "this server cannot determine what it signed under the requested cluster \
                configuration (epoch)";
            return Err(error::precondition("other_epoch", message.into(), &[]));
        }
        match timeout(2 * DRAIN_TIMEOUT, self.is_frozen.subscribe().wait_for(|is_frozen| *is_frozen)).await {
            Ok(Ok(_)) => Ok(&self.exporter),
            _ => Err(Status::aborted(
                "the reconfiguration is still in progress on this server, which can still vote under the old cluster \
                 configuration: retry",
            )),
        }
    }

    /// Waits until a quorum of the newest epoch has synced the revocation of `certificate`, so that every later epoch
    /// inherits it. This server's ledger must have recorded it already.
    pub(crate) async fn acknowledge_revocation(&self, certificate: Digest) {
        let Options { index, trust, history, credentials, .. } = &*self.options;
        if let Some(own_member) = trust.view().members().get(usize::from(*index)) {
            revocations::acknowledge(
                certificate,
                (trust.view().epoch(), own_member.key_id()),
                history,
                credentials,
            )
            .await;
        }
    }

    /// Waits until the next epoch's view is signed, and this epoch's end time has passed.
    async fn wait_for_epoch_end(&self) {
        let (own_epoch, tenure) = (self.options.trust.view().epoch(), self.options.ledger.tenure());
        let mut newest_trust = self.options.newest.clone();
        let is_signed = newest_trust.wait_for(|trust| trust.view().epoch() > own_epoch).await.is_ok();
        let Some(epoch_end) = tenure.end_time().filter(|_| is_signed) else { return pending().await };
        // After a disaster recovery, first pool the revocations. An import of closings outlasts the freeze.
        if !tenure.has_closings() {
            tenure.revocations().completed().await;
        }
        backoff::sleep_until_wall_time(epoch_end.last_creation_time).await;
    }

    /// Briefly lets in-flight exchanges finish, then durably stops voting and giving signature shares in this epoch.
    async fn freeze(&self) {
        let Options { files, ledger, witness, sequencer, .. } = &*self.options;
        if files.is_frozen() {
            return;
        }
        let drain = async {
            let sequencer_guard = sequencer.pause().await;
            ledger.tenure().advance_to(HandoverStage::Stopped);
            drop(sequencer_guard);
            self.catch_up().await;
            let backoff = Backoff::new();
            while !self.has_tokens_of_last_entries().unwrap_or(true) {
                backoff.pause_briefly().await;
            }
        };
        let _ = timeout(DRAIN_TIMEOUT, Box::pin(drain)).await;
        ledger.tenure().advance_to(HandoverStage::Stopped);
        let backoff = Backoff::new();
        // The witness refuses to freeze until all that it has signed is known to be on its disk.
        let try_freeze = || async {
            let _voting_guard = witness.pause_voting().await;
            witness.engine(SigningEngine::freeze)
        };
        while !try_freeze().await {
            backoff.pause().await;
        }
        // This wakes the tasks that wait for the freeze.
        ledger.tenure().advance_to(HandoverStage::Frozen);
        let files = files.clone();
        retry_blocking("recording that voting has ended under the old cluster configuration", move || {
            files.put_frozen()
        })
        .await;
        ledger.tenure().mark_freeze_synced();
        self.is_frozen.send_replace(true);
        info!("epoch closed: the members of the new cluster configuration take over the pending mails");
    }

    /// Whether this server has the token of every leaf in the ledger's last entries. Unverified tokens count.
    fn has_tokens_of_last_entries(&self) -> Result<bool, Error> {
        let Options { ledger, copies: token_replication, .. } = &*self.options;
        for sequence in ledger.last().saturating_sub(DRAINED_ENTRIES)..=ledger.last() {
            for leaf in ledger.block(sequence)?.into_iter().flat_map(|block| block.leaves) {
                if !token_replication.has(&leaf.exchange, leaf.verdict)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Once the import from the previous epoch has ended, indexes the mails that the next epoch will ask for.
    async fn index_mails_for_export(&self) {
        let backoff = Backoff::new();
        while !self.has_taken_over() {
            backoff.pause().await;
        }
        self.exporter.prepare_list().await;
    }

    /// Waits until the leader has stopped proposing and all its entries are applied here, or until a timeout.
    async fn catch_up(&self) {
        let Options { index, trust, ledger, consensus, .. } = &*self.options;
        let max_wait = LEADER_STOP_TIMEOUT + Duration::from_millis(trust.view().parameters().skew.millis());
        let backoff = Backoff::new();
        while backoff.elapsed() < max_wait {
            let raft_status = consensus.status();
            let is_caught_up = match raft_status.leader.and_then(|leader| u16::try_from(leader).ok()) {
                Some(leader) if leader == *index => raft_status.applied_index >= raft_status.last_log_index,
                Some(leader) => self.fetch_status(leader).await.is_some_and(|status| {
                    let has_stopped = status.next_epoch.is_some_and(|next| next.has_stopped);
                    has_stopped
                        && status.applied_index >= status.last_log_index
                        && ledger.last() >= status.sequence
                }),
                None => false,
            };
            if is_caught_up {
                return;
            }
            backoff.pause_briefly().await;
        }
        warn!(
            "no leader confirmed where the old cluster configuration's log ends: treating this server's own last \
             entry as the end"
        );
    }

    /// Durably records that this epoch's key share is no longer needed (`settled`), and then erases it.
    async fn erase_share(&self) {
        if !self.options.files.is_settled() {
            let files = self.options.files.clone();
            retry_blocking("recording that the old key share is no longer needed", move || {
                files.put_settled()
            })
            .await;
        }
        self.shares_unneeded.store(true, Ordering::Relaxed);
        let witness = self.options.witness.clone();
        retry_blocking("erasing the key share", move || witness.erase_share()).await;
        if self.options.witness.is_share_erased() {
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

    /// The status of `member`, if it responds in time and for this epoch.
    async fn fetch_status(&self, member: u16) -> Option<NodeStatus> {
        let mut client = self.options.peers.admin(member)?;
        let status = timeout(STATUS_TIMEOUT, client.get_node_status(GetNodeStatusRequest {}))
            .await
            .ok()?
            .ok()?
            .into_inner();
        (status.epoch == self.options.trust.view().epoch()).then_some(status)
    }
}
