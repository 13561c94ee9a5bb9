//! Implements [`Storage`] on this server's stores and Raft log.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Entry};
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::QuorumCertificateAck;
use fairpost_witness::direct::DirectStorage;
use fairpost_witness::epoch::revocations::RevocationsInForce;
use fairpost_witness::epoch::tenure::{InheritedMailStatus, Tenure};
use fairpost_witness::ledger::{
    AppliedEntryRecord, DecidedMailRecord, MailOutcomeLookup as _, RecordedMailOutcome,
};
use fairpost_witness::signing::engine::{SigningDisabledError, Storage};
use fairpost_witness::signing::persistent_state::{
    PreviousEpochMailState, QuorumCertificateLocation, ReceiptArrivalRecord, StoredBallot, StoredPaxosPromise,
};
use fairpost_witness::signing::safety_rules::{MerkleTreeHead, PriorSignatures, RefusalToSign};
use fairpost_witness::signing::vote_tally::CountedVote;

use super::log_divergence::LogDivergenceNotifier;
use super::store::{self, Store};
use super::wait_for_vote_quorum::QuorumCertificateWaiters;
use crate::store::Ledger;

/// Why there is no share or certificate.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Refused(#[from] RefusalToSign),
    /// Signing is disabled on this server.
    #[error("this server cannot sign votes or mail outcomes: {0}")]
    Closed(String),
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error(transparent)]
    Ledger(#[from] crate::store::Error),
}

impl From<SigningDisabledError> for Error {
    fn from(SigningDisabledError(reason): SigningDisabledError) -> Self {
        Self::Closed(reason)
    }
}

/// The witness's interface to the local Raft log: entries, and when they arrived.
pub(crate) trait LocalRaftLog: Send + Sync + 'static {
    /// When the entry at this index first arrived in this node's log, if known.
    fn first_seen(&self, index: u64) -> Option<Timestamp>;

    /// The payload of the entry at this index, if it is still in the log.
    fn proposal(&self, index: u64) -> Option<Bytes>;

    /// Records that this node was rolled back or lost its store, and perhaps its log too, so that it may also have
    /// forgotten votes and entries.
    fn mark_rolled_back(&self);
}

/// This server's stores and log.
#[derive(Clone)]
pub(crate) struct DiskStorage {
    pub(super) view: Arc<View>,
    pub(super) store: Store,
    pub(super) ledger: Ledger,
    pub(super) log: Arc<dyn LocalRaftLog>,
    /// Signals entries that do not follow the local log.
    pub(super) divergence_notifier: LogDivergenceNotifier,
    /// Tasks that wait for an exchange's quorum certificate.
    pub(super) certificate_waiters: Arc<QuorumCertificateWaiters>,
}

impl DiskStorage {
    /// Queries the previous epoch about this exchange in the ledger, if necessary.
    pub(super) async fn query_previous_epoch(&self, exchange: &ExchangeId) {
        let tenure = self.ledger.tenure();
        // A read error can be ignored here: an unreadable exchange gets no vote either.
        if tenure.lacks_closings()
            && let Ok(Some(record)) = self.ledger.exchange(exchange)
        {
            tenure.consult(&record.nro).await;
        }
    }
}

impl DirectStorage for DiskStorage {
    fn direct_vote_number(&self, exchange: &ExchangeId, round: VotingRound) -> Result<Option<u64>, Error> {
        Ok(self.store.direct_vote_number(exchange, round)?)
    }

    fn logged_revocation(&self, certificate: &Digest) -> Result<Option<Vec<u8>>, Error> {
        Ok(self.ledger.revocation(certificate)?)
    }
}

impl Storage for DiskStorage {
    type Error = Error;

    fn tenure(&self) -> &Tenure {
        self.ledger.tenure()
    }

    fn revocations(&self) -> &RevocationsInForce {
        self.ledger.tenure().revocations()
    }

    fn inherited_status(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus {
        self.ledger.tenure().inherited_status(exchange, created)
    }

    fn voted_round(&self, exchange: &ExchangeId) -> Result<Option<VotingRound>, Error> {
        Ok(self.store.voted_round(exchange)?)
    }

    fn exchange(&self, exchange: &ExchangeId) -> Result<Option<DecidedMailRecord>, Error> {
        Ok(self.ledger.exchange(exchange)?)
    }

    fn inherited_state(&self, exchange: &ExchangeId) -> Result<Option<PreviousEpochMailState>, Error> {
        if self.ledger.tenure().has_closings() { Ok(self.store.inherited_state(exchange)?) } else { Ok(None) }
    }

    /// This server's signature counter.
    fn signature_counter(&self) -> Result<u64, Error> {
        Ok(self.store.signature_counter()?)
    }

    /// The longest evidence log that this server has signed.
    fn longest_signed_log(&self) -> Result<Option<MerkleTreeHead>, Error> {
        Ok(self.store.longest_signed_log()?)
    }

    /// The last entry for which this server has stored a ballot.
    fn last_voted_sequence(&self) -> Result<u64, Error> {
        Ok(self.store.last_voted_sequence()?)
    }

    fn latest_ballot_time(&self) -> Result<Timestamp, Error> {
        Ok(self.store.latest_ballot_time()?)
    }

    fn latest_direct_creation(&self) -> Result<Timestamp, Error> {
        Ok(self.store.latest_direct_creation()?)
    }

    /// Whether this server's ballot for the entry has a leaf; `None` if there is no ballot.
    fn has_nonempty_ballot(&self, sequence: u64) -> Result<Option<bool>, Error> {
        Ok(self.store.has_nonempty_ballot(sequence)?)
    }

    /// This server's ballot for exactly this block.
    fn own_ballot(&self, block: &AppliedEntryRecord) -> Result<Option<StoredBallot>, Error> {
        Ok(self.store.own_ballot(block)?)
    }

    fn prior_signatures(&self, exchange: &ExchangeId, round: VotingRound) -> Result<PriorSignatures, Error> {
        Ok(self.store.prior_signatures(exchange, round)?)
    }

    fn promised_exchanges(&self) -> Result<Vec<ExchangeId>, Error> {
        Ok(self.store.promised_exchanges()?)
    }

    /// This server's stored statement for an exchange and round.
    fn stored_promise(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<StoredPaxosPromise>, Error> {
        Ok(self.store.stored_promise(exchange, round)?)
    }

    fn acknowledged_leaf(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<(u64, Digest)>, Error> {
        Ok(self.store.acknowledged_leaf(exchange, round)?)
    }

    fn votes(&self, block: &AppliedEntryRecord) -> Result<Vec<CountedVote>, Error> {
        Ok(self.store.certificate(block)?)
    }

    fn checkpoint_votes(&self, block: &AppliedEntryRecord) -> Result<Vec<CountedVote>, Error> {
        // The ledger has votes only for the last entry that it got from a snapshot.
        if block.sequence != self.ledger.last_snapshot_sequence() {
            return Ok(Vec::new());
        }
        let Some(bytes) = self.ledger.checkpoint_votes()? else { return Ok(Vec::new()) };
        // The caller's block may be from a fork that had a different entry at this sequence.
        if self.ledger.block(block.sequence)?.as_ref() != Some(block) {
            return Ok(Vec::new());
        }
        Ok(store::read_votes(&bytes, block)?)
    }

    fn acknowledgements(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Vec<Signed<QuorumCertificateAck>>, Error> {
        Ok(self.store.acknowledgements(exchange, round)?)
    }

    /// Where the exchange's highest-round quorum certificate is stored.
    fn certificate_location(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<QuorumCertificateLocation>, Error> {
        Ok(self.store.certificate_location(exchange)?)
    }

    fn received_bundle(&self, exchange: &ExchangeId) -> Result<Option<QuorumCertificate>, Error> {
        Ok(self.store.received_bundle(exchange)?)
    }

    /// A block saved from a truncated fork, or with a quorum certificate.
    fn saved_block(&self, sequence: u64, entry: &Digest) -> Result<Option<AppliedEntryRecord>, Error> {
        Ok(self.store.saved_block(sequence, entry)?)
    }

    fn receipt(&self, exchange: &ExchangeId) -> Result<Option<ReceiptArrivalRecord>, Error> {
        Ok(self.store.receipt(exchange)?)
    }

    /// The exchange's evidence from truncated forks and from the previous epoch.
    fn saved_evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, Error> {
        Ok(self.store.saved_evidence(exchange)?)
    }

    /// The exchanges with evidence from truncated forks or from the previous epoch.
    fn exchanges_with_saved_evidence(&self) -> Result<Vec<ExchangeId>, Error> {
        Ok(self.store.exchanges_with_saved_evidence()?)
    }

    fn bundle_evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, Error> {
        Ok(self.store.bundle_evidence(exchange)?)
    }

    fn checkpoint(&self) -> u64 {
        self.store.checkpoint()
    }

    fn unsuccessful_truncations(&self) -> Result<u64, Error> {
        let count = self.store.unsuccessful_truncations()?;
        // With direct rounds, restarts are limited by time instead of a growing backoff.
        Ok(if self.view.quorum().has_direct_rounds() { count.min(1) } else { count })
    }

    /// The members' signature counters at this server's last truncation.
    fn counters_at_truncation(&self) -> Result<BTreeMap<KeyId, u64>, Error> {
        Ok(self.store.counters_at_truncation()?)
    }

    fn is_revoked_in_ledger(
        &self,
        verdict: Verdict,
        nro: &Signed<Nro>,
        evidence: Option<&[u8]>,
    ) -> Result<bool, Self::Error> {
        Ok(fairpost_witness::ledger::revoked(&self.ledger, &[], verdict, nro, evidence)?.is_some())
    }

    fn edition(&self) -> u64 {
        self.ledger.edition()
    }

    fn last_applied(&self) -> u64 {
        self.ledger.last()
    }

    fn last_snapshot_sequence(&self) -> u64 {
        self.ledger.last_snapshot_sequence()
    }

    fn block(&self, sequence: u64) -> Result<Option<AppliedEntryRecord>, Error> {
        Ok(self.ledger.block(sequence)?)
    }

    fn standing(&self, exchange: &ExchangeId) -> Result<Option<RecordedMailOutcome>, Error> {
        Ok(self.ledger.standing(exchange)?)
    }

    fn rounds(&self, exchange: &ExchangeId) -> Result<Vec<DecidedMailRecord>, Error> {
        Ok(self.ledger.rounds(exchange)?)
    }

    fn token(&self, exchange: &ExchangeId, verdict: Verdict) -> Result<Option<[u8; Token::SIZE]>, Error> {
        Ok(self.ledger.token(exchange, verdict)?.map(|token| token.to_bytes()))
    }

    fn first_seen(&self, index: u64) -> Option<Timestamp> {
        self.log.first_seen(index)
    }

    fn entry(&self, index: u64) -> Option<Entry> {
        self.log.proposal(index).and_then(|bytes| Entry::parse(&bytes).ok())
    }

    /// The sequence up to which other members may have entries that this server cannot get.
    fn last_conflicting_sequence(&self) -> u64 {
        self.divergence_notifier.last_conflicting_sequence()
    }

    fn is_awaited(&self, exchange: &ExchangeId) -> bool {
        self.certificate_waiters.has_waiter(exchange)
    }
}
