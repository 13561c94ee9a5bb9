//! The released names of methods that have been renamed.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::ConcurrencyLimit;
use fairpost_api::v1::EndEpochRequest;
use fairpost_proto::evidence_log::Entry;
use fairpost_proto::ids::{ExchangeId, KeyId, Verdict};
use fairpost_proto::key_ceremony::{Message, MessageRejection};
use fairpost_proto::log_entry::{ClientCommand, Command};
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::trust::Trust;
use tonic::{Request, Status};

use crate::api::peer::PeerService;
use crate::api::signature_replication::SignatureReplicationService;
use crate::config::RaftLogConfig;
use crate::consensus::clock_skew::CannotLeadReason;
use crate::consensus::sequencer::{self, QueuePermit, SequencerHandle};
use crate::consensus::{LogRetention, RaftHandle};
use crate::coordinator::{RequestCoordinator, VerifiedRequest};
use crate::disk_space::DiskSpaceHandle;
use crate::history_replication::HistoryReplicator;
use crate::key_ceremony::state_machine::KeyCeremonyStateMachine;
use crate::ledger::{LedgerPosition, RecordedMailOutcome};
use crate::members::PeerRpcClient;
use crate::members::auth::Authenticator;
use crate::messages::QuorumCertificateBundle;
use crate::reconfiguration::epoch_files::{self, ClusterSignedConfig, EpochFilePaths};
use crate::reconfiguration::sign_next_config::{
    self, ConfigSignatureShare, NextConfigSigner, SignatureRequester,
};
use crate::recovery::log_fork::equivocation::LogHeaderLookup;
use crate::signing::signature_replication::ReplicationHandle;
use crate::signing::{self, SigningHandle};
use crate::store::{self, Ledger, LowDiskWritePolicy, PastEpochStore, StoredVerdictRecord};
use crate::telemetry::cluster_health::AlarmKind;
use crate::telemetry::{Lifecycle, TelemetryHandle};

impl DiskSpaceHandle {
    /// The released name of [`Self::reclaim_reserve`].
    pub fn opened(&self) -> Result<(), store::Error> {
        self.reclaim_reserve()
    }

    /// The released name of [`Self::write_policy`].
    pub fn takes(&self) -> LowDiskWritePolicy {
        self.write_policy()
    }

    /// The released name of [`Self::check_can_replicate`].
    pub fn check_any(&self) -> Result<(), Status> {
        self.check_can_replicate()
    }
}

impl RaftLogConfig {
    /// The released name of [`Self::retention`].
    pub fn keep(&self) -> LogRetention {
        self.retention()
    }
}

impl PeerService {
    /// The released name of [`Self::new_call_limit`].
    pub fn places() -> Arc<ConcurrencyLimit<u16>> {
        Self::new_call_limit()
    }
}

impl SignatureReplicationService {
    /// The released name of [`Self::new_call_limit`].
    pub fn places() -> Arc<ConcurrencyLimit<u16>> {
        Self::new_call_limit()
    }
}

impl RaftHandle {
    /// The released name of [`Self::followed_leader`].
    pub fn followed(&self) -> Option<(u64, u64)> {
        self.followed_leader()
    }

    /// The released name of [`Self::cannot_lead_reason`].
    pub fn unfit(&self) -> Option<CannotLeadReason> {
        self.cannot_lead_reason()
    }

    /// The released name of [`Self::decline_leadership`].
    pub fn rest(&self, duration: Option<Duration>) {
        self.decline_leadership(duration);
    }
}

impl SequencerHandle {
    /// The released name of [`Self::reserve_quota`].
    pub fn room(&self, member: u16, commands: &[Command]) -> Result<QueuePermit, sequencer::Error> {
        self.reserve_quota(member, commands)
    }
}

impl EpochFilePaths {
    /// The released name of [`Self::signed_config`].
    pub fn own(&self, verified_trust: &Trust) -> Result<Option<ClusterSignedConfig>, epoch_files::Error> {
        self.signed_config(verified_trust)
    }
}

impl NextConfigSigner {
    /// The released name of [`Self::sign_next_view`].
    pub fn end(
        &self,
        request: &EndEpochRequest,
        caller: SignatureRequester,
    ) -> Result<ConfigSignatureShare, sign_next_config::Error> {
        self.sign_next_view(request, caller)
    }
}

impl KeyCeremonyStateMachine {
    /// The released name of [`Self::check_message`].
    pub fn judge(&self, message: &Message) -> Result<(), MessageRejection> {
        self.check_message(message)
    }
}

impl LogHeaderLookup {
    /// The released name of [`Self::compare_with_members`].
    pub async fn show(self, own_index: u16, peers: Arc<dyn PeerRpcClient>) {
        self.compare_with_members(own_index, peers).await;
    }
}

impl AlarmKind {
    /// The released name of [`Self::name`].
    pub const fn word(self) -> &'static str {
        self.name()
    }
}

impl TelemetryHandle {
    /// The released name of [`Self::set_lifecycle`].
    pub fn is(&self, lifecycle: Lifecycle) {
        self.set_lifecycle(lifecycle);
    }
}

impl RequestCoordinator {
    /// The released name of [`Self::build_command`].
    pub fn demand(
        &self,
        request: &VerifiedRequest,
        verdict: Verdict,
        evidence: Option<Vec<u8>>,
    ) -> Result<ClientCommand, Status> {
        self.build_command(request, verdict, evidence)
    }

    /// The released name of [`Self::has_verdict`].
    pub fn stands(&self, exchange: &ExchangeId) -> Result<bool, Status> {
        self.has_verdict(exchange)
    }
}

impl SigningHandle {
    /// The released name of [`Self::cannot_sign_reason`].
    pub fn closed_because(&self) -> Option<String> {
        self.cannot_sign_reason()
    }

    /// The released name of [`Self::store_bundle`].
    pub async fn take_over(&self, bundle: QuorumCertificateBundle) -> Result<(), signing::Error> {
        self.store_bundle(bundle).await
    }

    /// The released name of [`Self::certificate_bundle`].
    pub fn to_hand_over(
        &self,
        outcome: &RecordedMailOutcome,
    ) -> Result<Option<QuorumCertificateBundle>, signing::Error> {
        self.certificate_bundle(outcome)
    }
}

impl ReplicationHandle {
    /// The released name of [`Self::queue_broadcast`].
    pub fn made(&self, exchange: &ExchangeId, verdict: Verdict, token: &Token) {
        self.queue_broadcast(exchange, verdict, token);
    }
}

impl HistoryReplicator {
    /// The released name of [`Self::record_if_corrupt`].
    pub fn note_failure(&self, error: &store::Error) {
        self.record_if_corrupt(error);
    }

    /// The released name of [`Self::adopt_trust`].
    pub fn learn(&self, trust: &Trust) {
        self.adopt_trust(trust);
    }
}

impl Ledger {
    /// The released name of [`Self::end_position`].
    pub fn held(&self) -> Result<Option<LedgerPosition>, store::Error> {
        self.end_position()
    }

    /// The released name of [`Self::last_snapshot_sequence`].
    pub fn taken(&self) -> u64 {
        self.last_snapshot_sequence()
    }

    /// The released name of [`Self::set_write_policy`].
    pub fn has_room(&self, policy: LowDiskWritePolicy, free_mib: u64) {
        self.set_write_policy(policy, free_mib);
    }
}

impl PastEpochStore {
    /// The released name of [`Self::leaf_record`].
    pub fn kept(
        &self,
        epoch: u32,
        entry: &Entry,
        leaf_index: usize,
    ) -> Result<Option<StoredVerdictRecord>, store::Error> {
        self.leaf_record(epoch, entry, leaf_index)
    }
}

impl Authenticator {
    /// The released name of [`Self::require_operator`].
    pub fn operator_alone<T>(&self, request: &Request<T>) -> Result<KeyId, Status> {
        self.require_operator(request)
    }
}
