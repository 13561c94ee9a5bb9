//! The witness's persistent records: [`super::store`] reads and writes them, and `engine` decides by them.

use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::verdict_leaf::VotingRound;
use fairpost_proto::vote::QuorumCertificate;

use super::vote_tally::{self, VoteBitmap};
use crate::ledger::AppliedEntryRecord;
pub use crate::store::stored_votes::name;

/// Whether this server may sign at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SigningState {
    /// The store is the one that the share is bound to.
    Open,
    /// This server has no share: the key was made without it.
    NoShare,
    /// The share is damaged in its file.
    Damaged { problem: String },
    /// The share is encrypted, or was closed: it can be opened.
    Locked,
    /// The share is bound to a store that is not here: this server forgot what it signed.
    Lost { expected: String, found: Option<String> },
    /// The share is open, and too few members have told yet what they hold of this server's.
    Waits {
        /// How many have, this server included.
        told: usize,
        needed: usize,
    },
    /// A member holds what this server has signed and forgotten: its disk or machine was set back.
    RolledBack {
        /// The number of what it remembered to have signed last.
        own: u64,
        /// The number under which it has signed something.
        found: u64,
    },
}

impl SigningState {
    /// Why this server does not sign, if it does not.
    pub fn problem(&self) -> Option<String> {
        match self {
            Self::Open => None,
            Self::Locked => Some("its key share is locked; unlock it with `fairpostctl share open`".into()),
            Self::NoShare => Some(
                "the cluster key was generated without this server; it needs a key share from a resharing"
                    .into(),
            ),
            Self::Damaged { problem } => Some(format!("this server's key share is damaged: {problem}")),
            Self::Lost { expected, found } => Some(format!(
                "the key share is bound to the signing record (witness database) {expected}, but found {}; this server \
                 needs a new key share",
                found.as_deref().unwrap_or("none")
            )),
            Self::Waits { told, needed } => Some(format!(
                "this server is waiting for members to confirm that it was not rolled back: {told} of {needed} have, \
                 itself included"
            )),
            Self::RolledBack { own, found } => Some(format!(
                "this server was rolled back: its own records end at signature number {own}, but other members have \
                 its signature number {found}; this server needs a new key share"
            )),
        }
    }
}

/// A ballot that this server chose, stored before it was signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PersistedVoteBatch {
    pub number: u64,
    pub leaves: VoteBitmap,
}

impl PersistedVoteBatch {
    /// The choice, if it was made for just this block: if it ends in the same log, and its leaves still make the ballot that
    /// was chosen. A ledger that was lost and rebuilt may have other leaves under the same sequence, or other leaves before
    /// them, and those were never chosen. Choices of before do not name the log.
    pub(super) fn of(
        block: &AppliedEntryRecord,
        number: u64,
        leaves: VoteBitmap,
        ballot: Digest,
        log: Option<Digest>,
    ) -> Option<Self> {
        let same =
            log.is_none_or(|root| root == block.log_root) && vote_tally::root(block, &leaves) == ballot;
        same.then_some(Self { number, leaves })
    }
}

/// Where the certificate of a leaf lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumCertificateLocation {
    pub round: VotingRound,
    pub sequence: u64,
    /// Which entry it is ([`name`]).
    pub entry: Digest,
    pub place: u32,
}

/// What a statement says beside where it belongs: stored before it was signed.
#[derive(Clone, Debug)]
pub struct StoredPriorVoteReport {
    pub number: u64,
    /// The certificate of the highest round.
    pub certificate: Option<QuorumCertificate>,
    pub receipt: Option<Timestamp>,
    pub clock: Timestamp,
}

/// A receipt that this server saw.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeenRecipientReceipt {
    /// When it saw the first one for the exchange.
    pub seen: Timestamp,
    /// The NRO and the NRR, if they are kept here; else the ledger has them.
    pub signed: Option<(Vec<u8>, Vec<u8>)>,
}

/// What an exchange without a token brings from earlier epochs.
#[derive(Clone, Debug)]
pub struct PreviousEpochMailState {
    /// It can't be decided if it was created until this time.
    pub since: Timestamp,
    /// Whether an epoch has kept it by claims.
    pub is_blocked: bool,
    /// The highest round in which this very member has voted on it there.
    pub voted: Option<VotingRound>,
    /// The certificate of the highest epoch and round.
    pub certificate: Option<QuorumCertificate>,
}

impl PreviousEpochMailState {
    pub const fn nothing(since: Timestamp) -> Self {
        Self { since, is_blocked: false, voted: None, certificate: None }
    }
}

/// What a member knows of an exchange that has no token there.
pub struct UndecidedMailState {
    pub certificate: Option<QuorumCertificate>,
    /// When it first saw a receipt.
    pub receipt: Option<Timestamp>,
    pub evidence: Vec<ClientCommand>,
}
