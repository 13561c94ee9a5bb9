//! The witness's persistent records: the server reads and writes them, and `engine` decides by them.

use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::vote::QuorumCertificate;

use super::vote_tally::{self, VoteBitmap};
use crate::ledger::AppliedEntryRecord;

/// Whether this server may sign at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SigningState {
    /// The store is the one that the key share is bound to.
    Enabled,
    /// This server has no key share: the cluster key was generated without it.
    NoShare,
    /// The key share's file is damaged.
    Damaged { problem: String },
    /// The key share is encrypted or was locked, and can be unlocked.
    Locked,
    /// The share is bound to a store that is not here: this server forgot what it signed.
    StoreLost { expected: String, found: Option<String> },
    /// The key share is unlocked, but too few members have answered the rollback check so far.
    CheckingRollback {
        /// How many have answered, this server included.
        replies: usize,
        needed: usize,
    },
    /// A member has a signature of this server that it has no record of: its disk or machine was rolled back.
    RolledBack {
        own_counter: u64,
        /// The higher number found on one of its signatures.
        reported_counter: u64,
    },
}

impl SigningState {
    /// Why this server cannot sign; `None` if it can.
    pub fn problem(&self) -> Option<String> {
        match self {
            Self::Enabled => None,
            Self::Locked => Some("its key share is locked; unlock it with `fairpostctl share open`".into()),
            Self::NoShare => Some(
                "the cluster key was generated without this server; it needs a key share from a resharing"
                    .into(),
            ),
            Self::Damaged { problem } => Some(format!("this server's key share is damaged: {problem}")),
            Self::StoreLost { expected, found } => Some(format!(
                "the key share is bound to the signing record (witness database) {expected}, but found {}; this server \
                 needs a new key share",
                found.as_deref().unwrap_or("none")
            )),
            Self::CheckingRollback { replies, needed } => Some(format!(
                "this server is waiting for members to confirm that it was not rolled back: {replies} of {needed} \
                 have, itself included"
            )),
            Self::RolledBack { own_counter, reported_counter } => Some(format!(
                "this server was rolled back: its own records end at signature number {own_counter}, but other members \
                 have its signature number {reported_counter}; this server needs a new key share"
            )),
        }
    }
}

/// A ballot that this server chose, stored before it was signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBallot {
    pub signature_number: u64,
    pub leaves: VoteBitmap,
}

impl StoredBallot {
    /// Returns the stored ballot if it is for exactly this block: the log root is the same, and the leaves still
    /// produce `ballot_root`. A ledger that was lost and rebuilt may have different leaves at or before the same
    /// sequence, for which this member never voted. Older records have no log root.
    pub fn if_matches_block(
        block: &AppliedEntryRecord,
        signature_counter: u64,
        leaves: VoteBitmap,
        ballot_root: Digest,
        log_root: Option<Digest>,
    ) -> Option<Self> {
        let is_same_block = log_root.is_none_or(|root| root == block.log_root)
            && vote_tally::root(block, &leaves) == ballot_root;
        is_same_block.then_some(Self { signature_number: signature_counter, leaves })
    }
}

/// The location of a leaf's quorum certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumCertificateLocation {
    pub round: VotingRound,
    pub sequence: u64,
    pub block_digest: Digest,
    pub leaf_index: u32,
}

/// The contents of a statement, without its exchange and round. Stored before the statement is signed.
#[derive(Clone, Debug)]
pub struct StoredPaxosPromise {
    pub signature_number: u64,
    /// The certificate of the highest round.
    pub certificate: Option<QuorumCertificate>,
    pub receipt: Option<Timestamp>,
    pub clock: Timestamp,
}

/// A receipt that this server saw.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiptArrivalRecord {
    /// When it saw the first one for the exchange.
    pub seen_at: Timestamp,
    /// The NRO and the NRR, if they are kept here; else the ledger has them.
    pub nro_and_nrr: Option<(Vec<u8>, Vec<u8>)>,
}

/// The state that an exchange without a token inherits from earlier epochs.
#[derive(Clone, Debug)]
pub struct PreviousEpochMailState {
    /// An exchange created up to this time may have a verdict of which no record survives, so it cannot be decided.
    pub records_complete_after: Timestamp,
    /// Whether the exchange [stays with an earlier epoch](crate::epoch::claims), so that this one must not decide it.
    pub stays_with_earlier_epoch: bool,
    /// The highest round in which this member voted on it in earlier epochs.
    pub voted_round: Option<VotingRound>,
    /// The certificate of the highest epoch and round.
    pub certificate: Option<QuorumCertificate>,
}

impl PreviousEpochMailState {
    /// The state of an exchange on which earlier epochs have reported nothing.
    pub const fn blank(records_complete_after: Timestamp) -> Self {
        Self { records_complete_after, stays_with_earlier_epoch: false, voted_round: None, certificate: None }
    }
}

/// What a member knows about an exchange for which it has no token.
pub struct UndecidedMailState {
    pub certificate: Option<QuorumCertificate>,
    /// When it first saw a receipt.
    pub receipt: Option<Timestamp>,
    pub evidence: Vec<ClientCommand>,
}

/// The digest that identifies an entry for its votes: it covers the evidence log's root after the entry, and the
/// entry's number of leaves. The root alone is not enough, because two forks can reach the same log by different
/// entries, and a vote selects leaves by their index within the entry.
pub fn digest_of_block(block: &AppliedEntryRecord) -> Digest {
    Digest::of_parts(&[block.log_root.as_bytes(), &(block.leaves.len() as u64).to_be_bytes()])
}
