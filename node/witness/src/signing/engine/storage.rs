//! The engine's read-only inputs: its member's stored records, the ledger's state, and arrival times.

use std::collections::BTreeMap;
use std::fmt::Debug;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, Entry};
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::QuorumCertificateAck;

use crate::epoch::revocations::RevocationsInForce;
use crate::epoch::tenure::{InheritedMailStatus, Tenure};
use crate::ledger::{AppliedEntryRecord, DecidedMailRecord, RecordedMailOutcome};
use crate::signing::persistent_state::{
    PreviousEpochMailState, QuorumCertificateLocation, ReceiptArrivalRecord, StoredBallot, StoredPaxosPromise,
};
use crate::signing::safety_rules::{MerkleTreeHead, PriorSignatures, RefusalToSign};
use crate::signing::vote_tally::CountedVote;

/// Signing is currently disabled on this server, for this reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("signing is disabled on this server: {0}")]
pub struct SigningDisabledError(pub String);

/// The engine's read-only access to the witness store, the ledger and the Raft log.
pub trait Storage {
    type Error: From<RefusalToSign> + From<SigningDisabledError> + Debug;

    /// For the simulation, which cannot disable every rule through the engine's inputs.
    #[cfg(test)]
    fn is_disabled(&self, rule: crate::simulation::disabled_rules::DisabledSafetyRule) -> bool;

    // The epoch: which mails it decides, and whose certificates it refuses.

    fn tenure(&self) -> &Tenure;
    fn revocations(&self) -> &RevocationsInForce;
    /// The [`closing::inherited_status`](crate::epoch::closing::inherited_status) of an older exchange.
    fn inherited_status(&self, exchange: &ExchangeId, created: Timestamp) -> InheritedMailStatus;

    // The witness database: this member's own choices. Each is synced before it is signed, and must survive crashes,
    // truncations and snapshots. A member that forgets one can sign its opposite.

    /// The number of this member's last signed message.
    fn signature_counter(&self) -> Result<u64, Self::Error>;
    fn longest_signed_log(&self) -> Result<Option<MerkleTreeHead>, Self::Error>;
    /// The last entry that it has chosen a ballot for.
    fn last_voted_sequence(&self) -> Result<u64, Self::Error>;
    /// The latest time of an entry in which it has voted for a leaf.
    fn latest_ballot_time(&self) -> Result<Timestamp, Self::Error>;
    /// The latest creation time of a mail on which it has voted in a direct round.
    fn latest_direct_creation(&self) -> Result<Timestamp, Self::Error>;
    /// `None` if it has chosen no ballot for this sequence, for any block; otherwise whether the ballot has a leaf.
    fn has_nonempty_ballot(&self, sequence: u64) -> Result<Option<bool>, Self::Error>;
    /// The ballot that it chose for exactly this block.
    fn own_ballot(&self, block: &AppliedEntryRecord) -> Result<Option<StoredBallot>, Self::Error>;
    /// What it has signed about an exchange in this round.
    fn prior_signatures(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<PriorSignatures, Self::Error>;
    /// The highest round in which it has voted on an exchange.
    fn voted_round(&self, exchange: &ExchangeId) -> Result<Option<VotingRound>, Self::Error>;
    fn promised_exchanges(&self) -> Result<Vec<ExchangeId>, Self::Error>;
    /// Its stored statement for an exchange and round.
    fn stored_promise(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<StoredPaxosPromise>, Self::Error>;
    /// What it has acknowledged for an exchange and round: the number, and the leaf's hash.
    fn acknowledged_leaf(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<(u64, Digest)>, Self::Error>;

    // The witness database: quorum certificates and evidence. They must survive the same, because a share that was
    // given for them cannot be taken back. Only the end of the retention period erases evidence.

    /// The stored votes on an entry.
    fn votes(&self, block: &AppliedEntryRecord) -> Result<Vec<CountedVote>, Self::Error>;
    /// The stored acknowledgements of a quorum for an exchange and round.
    fn acknowledgements(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Vec<Signed<QuorumCertificateAck>>, Self::Error>;
    /// The location of an exchange's highest-round quorum certificate.
    fn certificate_location(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<QuorumCertificateLocation>, Self::Error>;
    /// The highest-round quorum certificate received in a bundle from another member.
    fn received_bundle(&self, exchange: &ExchangeId) -> Result<Option<QuorumCertificate>, Self::Error>;
    /// A block saved from a truncated fork or with a certificate, by its
    /// [`digest_of_block`](crate::signing::persistent_state::digest_of_block).
    fn saved_block(&self, sequence: u64, entry: &Digest) -> Result<Option<AppliedEntryRecord>, Self::Error>;
    /// The first receipt that was seen for an exchange.
    fn receipt(&self, exchange: &ExchangeId) -> Result<Option<ReceiptArrivalRecord>, Self::Error>;
    /// Evidence for an exchange from truncated forks and from the previous epoch.
    fn saved_evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, Self::Error>;
    fn exchanges_with_saved_evidence(&self) -> Result<Vec<ExchangeId>, Self::Error>;
    /// The evidence that came with other members' quorum certificates, or in direct rounds.
    fn bundle_evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, Self::Error>;
    /// The exchange's state as imported from the closings of the previous epoch.
    fn inherited_state(&self, exchange: &ExchangeId) -> Result<Option<PreviousEpochMailState>, Self::Error>;

    // The witness database: the progress of recovery from forks, which outlasts the truncations that it causes.

    /// The last checkpoint on disk: the last entry whose log root a quorum has signed.
    fn checkpoint(&self) -> u64;
    /// The number of consecutive truncations that were not followed by a new checkpoint.
    fn unsuccessful_truncations(&self) -> Result<u64, Self::Error>;
    /// Each member's highest known signature number at the time of this member's last truncation.
    fn counters_at_truncation(&self) -> Result<BTreeMap<KeyId, u64>, Self::Error>;

    // The ledger. A crash can lose its last writes, and a truncation or snapshot can replace entries. So a missing
    // record here never shows that this member has signed nothing.

    /// The ledger's edition, which changes when a snapshot or a truncation may have replaced entries.
    fn edition(&self) -> u64;
    fn last_applied(&self) -> u64;
    /// The last entry that arrived in a snapshot.
    fn last_snapshot_sequence(&self) -> u64;
    /// The votes on this entry that arrived with a snapshot, if the snapshot ended at this entry.
    fn checkpoint_votes(&self, block: &AppliedEntryRecord) -> Result<Vec<CountedVote>, Self::Error>;
    /// The record of an applied entry.
    fn block(&self, sequence: u64) -> Result<Option<AppliedEntryRecord>, Self::Error>;
    /// The recorded outcome of an exchange's last round. It may lack a quorum certificate.
    fn standing(&self, exchange: &ExchangeId) -> Result<Option<RecordedMailOutcome>, Self::Error>;
    /// An exchange's record for each of its rounds.
    fn rounds(&self, exchange: &ExchangeId) -> Result<Vec<DecidedMailRecord>, Self::Error>;
    /// Whether the request relies on a certificate that the ledger has [revoked](crate::ledger::revoked).
    fn is_revoked_in_ledger(
        &self,
        verdict: Verdict,
        nro: &Signed<Nro>,
        evidence: Option<&[u8]>,
    ) -> Result<bool, Self::Error>;
    /// An exchange's record for its last round.
    fn exchange(&self, exchange: &ExchangeId) -> Result<Option<DecidedMailRecord>, Self::Error>;
    /// The verified token for this verdict, if it is stored here.
    fn token(
        &self,
        exchange: &ExchangeId,
        verdict: Verdict,
    ) -> Result<Option<[u8; Token::SIZE]>, Self::Error>;

    // The Raft log, which loses entries to truncation and compaction.

    /// When the entry at this Raft index first arrived here.
    fn first_seen(&self, index: u64) -> Option<Timestamp>;
    /// The entry at this Raft index, if it is still in the log.
    fn entry(&self, index: u64) -> Option<Entry>;

    // Memory, which a restart clears.

    /// The sequence up to which others may have entries that this member cannot get.
    fn last_conflicting_sequence(&self) -> u64;
    /// Whether a task is waiting for this exchange.
    fn is_awaited(&self, exchange: &ExchangeId) -> bool;
}
