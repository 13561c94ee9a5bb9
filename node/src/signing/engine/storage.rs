//! The engine's read-only inputs: its member's stored records, the ledger's state, and arrival times.

use std::collections::BTreeMap;
use std::fmt::Debug;

use fairpost_proto::cluster_view::View;
use fairpost_proto::cose::Signed as Cose;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp};
use fairpost_proto::log_entry::{ClientCommand, Entry};
use fairpost_proto::verdict_leaf::VotingRound;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::QuorumCertificateAck;

use crate::ledger::{AppliedEntryRecord, DecidedMailRecord, RecordedMailOutcome};
use crate::signing::persistent_state::{
    PersistedVoteBatch, PreviousEpochMailState, QuorumCertificateLocation, SeenRecipientReceipt,
    StoredPriorVoteReport,
};
use crate::signing::safety_rules::{MerkleTreeHead, PriorSignatures, RefusalToSign};
use crate::signing::vote_tally::CountedVote;

/// This server signs nothing now, and why.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("signing is disabled on this server: {0}")]
pub(crate) struct SigningDisabled(pub(crate) String);

/// What an engine asks of what is around it. Asking changes nothing.
pub(crate) trait Storage {
    type Error: From<RefusalToSign> + From<SigningDisabled> + Debug;

    /// The number of what this member has signed last.
    fn number(&self) -> Result<u64, Self::Error>;
    /// The longest evidence log that it has signed.
    fn log(&self) -> Result<Option<MerkleTreeHead>, Self::Error>;
    /// The last entry that it has chosen a ballot for.
    fn last_chosen(&self) -> Result<u64, Self::Error>;
    /// Whether it has chosen a ballot under this sequence, whatever stood there: none if not, else whether it was for any leaf.
    fn chose(&self, sequence: u64) -> Result<Option<bool>, Self::Error>;
    /// The ballot that it chose for just this block.
    fn chosen(&self, block: &AppliedEntryRecord) -> Result<Option<PersistedVoteBatch>, Self::Error>;
    /// What it has signed about an exchange in this round.
    fn signed(&self, exchange: &ExchangeId, round: VotingRound) -> Result<PriorSignatures, Self::Error>;
    /// The exchanges of which it has promised a round.
    fn all_promised(&self) -> Result<Vec<ExchangeId>, Self::Error>;
    /// What it has stated for an exchange and round.
    fn stated(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<StoredPriorVoteReport>, Self::Error>;
    /// What it has acknowledged for an exchange and round: the number, and the leaf's hash.
    fn acknowledged(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<(u64, Digest)>, Self::Error>;

    /// The stored votes on an entry.
    fn votes(&self, block: &AppliedEntryRecord) -> Result<Vec<CountedVote>, Self::Error>;
    /// The votes on this entry that came with the ledger, if that was by a snapshot up to it.
    fn checkpoint_votes(&self, block: &AppliedEntryRecord) -> Result<Vec<CountedVote>, Self::Error>;
    /// The stored acknowledgements of a quorum for an exchange and round.
    fn acknowledgements(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Vec<Cose<QuorumCertificateAck>>, Self::Error>;
    /// Where the certificate of an exchange's highest round lies.
    fn held(&self, exchange: &ExchangeId) -> Result<Option<QuorumCertificateLocation>, Self::Error>;
    /// The certificate of the highest round that another member handed over.
    fn received_bundle(&self, exchange: &ExchangeId) -> Result<Option<QuorumCertificate>, Self::Error>;
    /// The block of a branch that was left, or of a certificate, by its
    /// [`name`](crate::signing::persistent_state::name).
    fn left_block(&self, sequence: u64, entry: &Digest) -> Result<Option<AppliedEntryRecord>, Self::Error>;
    /// The first receipt that was seen for an exchange.
    fn receipt(&self, exchange: &ExchangeId) -> Result<Option<SeenRecipientReceipt>, Self::Error>;
    /// Evidence for an exchange beside the ledger's: of branches that were left, and what came with certificates.
    fn more_evidence(&self, exchange: &ExchangeId) -> Result<Vec<ClientCommand>, Self::Error>;

    /// The last entry of whose log a quorum has signed the root, as far as that is on disk.
    fn checkpoint(&self) -> u64;
    /// How often in a row this member has left a branch in vain.
    fn unsuccessful_truncations(&self) -> Result<u64, Self::Error>;
    /// Up to which number what each member has signed was known when this one left a branch.
    fn heard(&self) -> Result<BTreeMap<KeyId, u64>, Self::Error>;

    /// The edition of the ledger: another one may have other entries.
    fn edition(&self) -> u64;
    fn last(&self) -> u64;
    /// The last entry that came by a snapshot.
    fn taken(&self) -> u64;
    /// By which rules the ledger judges its next entry.
    fn level(&self, view: &View) -> FeatureLevel;
    /// What an entry added.
    fn block(&self, sequence: u64) -> Result<Option<AppliedEntryRecord>, Self::Error>;
    fn standing(&self, exchange: &ExchangeId) -> Result<Option<RecordedMailOutcome>, Self::Error>;
    /// An exchange as each of its rounds had it.
    fn rounds(&self, exchange: &ExchangeId) -> Result<Vec<DecidedMailRecord>, Self::Error>;
    /// Whether the members of this epoch decide this exchange, which is in the ledger.
    fn is_of_this_epoch(&self, exchange: &ExchangeId) -> Result<bool, Self::Error> {
        let _ = exchange;
        Ok(true)
    }
    /// Whether this exchange, which is in the ledger, is known to be an earlier epoch's for ever.
    fn is_of_earlier_epoch(&self, _exchange: &ExchangeId) -> Result<bool, Self::Error> {
        Ok(false)
    }
    fn inherited(&self, _exchange: &ExchangeId) -> Result<Option<PreviousEpochMailState>, Self::Error> {
        Ok(None)
    }
    /// Whether the token for the verdict that stands is here.
    fn has_token(&self, exchange: &ExchangeId) -> Result<bool, Self::Error>;

    /// When the entry at this place of the log was first seen here.
    fn first_seen(&self, index: u64) -> Option<Timestamp>;
    /// What was proposed at this place of the log, if it is there still.
    fn entry(&self, index: u64) -> Option<Entry>;
    /// Up to which entry others may have what this member can't have.
    fn beyond(&self) -> u64;
    /// Whether somebody waits for this exchange.
    fn is_awaited(&self, exchange: &ExchangeId) -> bool;
}
