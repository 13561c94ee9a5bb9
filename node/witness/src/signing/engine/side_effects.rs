//! The engine's outputs: records to sync, and messages to send.

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp};
use fairpost_proto::log_entry::NewRoundJustification;
use fairpost_proto::vote::Vote;
use fairpost_proto::voting_round::QuorumCertificateAck;

use crate::ledger::{AppliedEntryRecord, RecordedMailOutcome};
use crate::signing::persistent_state::StoredPaxosPromise;
use crate::signing::safety_rules::RefusalToSign;
use crate::signing::vote_tally::{ReceivedVote, Tally, VoteBitmap};

/// A write that must be synced atomically before it is passed to
/// [`SigningEngine::synced`](super::SigningEngine::synced). That call produces the signatures and messages that depend
/// on it.
#[derive(Clone, Debug)]
pub enum DurableWrite {
    /// Which leaves of these entries this member votes for, and when it first saw the receipts among the others.
    Ballots {
        /// The ledger edition that the entries belong to.
        edition: u64,
        /// All entries that were examined.
        blocks: Vec<AppliedEntryRecord>,
        /// Those on which it votes.
        choices: Vec<(AppliedEntryRecord, VoteBitmap)>,
        /// Receipts that it does not vote for.
        receipts: Vec<(ExchangeId, Timestamp)>,
    },
    /// The votes on these entries, which certify these of their leaves.
    Certificates {
        tallies: Vec<(Tally, VoteBitmap)>,
        /// The new checkpoint, if it has advanced: the last entry whose log root a quorum has signed.
        vouched: Option<u64>,
    },
    /// This member's acknowledgements of the certificates of these leaves.
    Acknowledged {
        /// Those that it had not acknowledged before.
        fresh: Vec<Leaf>,
        /// All leaves whose acknowledgements are to be broadcast.
        leaves: Vec<Leaf>,
    },
    /// A quorum's acknowledgements for each of these recorded outcomes.
    Quorums(Vec<(RecordedMailOutcome, Vec<Signed<QuorumCertificateAck>>)>),
    /// A statement, its promise, and the commands that opened earlier rounds.
    Statement {
        exchange: ExchangeId,
        round: VotingRound,
        stated: StoredPaxosPromise,
        /// Saved because they could be lost with the ledger.
        openings: Vec<NewRoundJustification>,
    },
    /// A marker that this member was rolled back.
    RolledBack {
        /// The last signature number in its own records.
        own: u64,
        /// The higher number found on one of its signatures.
        found: u64,
    },
}

/// A message or notification that can be delivered immediately, without waiting for the disk.
#[derive(Clone, Debug)]
pub enum OutgoingMessage {
    /// To all other members: votes.
    Cast(Vec<ReceivedVote>),
    /// To all other members: acknowledgements.
    Acknowledge(Vec<Signed<QuorumCertificateAck>>),
    /// To all other members: a request for their votes and acknowledgements on this entry.
    Ask(u64),
    /// To the store: a member's signed message with its number, for rollback detection.
    Note { signer: KeyId, number: u64, bytes: Vec<u8> },
    /// To the Raft log: this member has lost the record of its signatures, and perhaps the log too.
    SetBack,
    /// To the tasks that wait for this exchange: check again.
    Wake(ExchangeId),
    /// To all waiting tasks: check again.
    WakeAll,
    /// To the task that requests missing votes: an entry was loaded that may lack some.
    TakenUp,
    /// To the sequencer: all leaves of this entry are certified.
    Certified(u64),
    /// To the misbehaviour reporter: two votes of one member that may contradict each other.
    Contradiction(Box<[Signed<Vote>; 2]>),
    /// To the misbehaviour reporter: member `from` sent a message with an invalid signature.
    Forged { from: u16, what: String, bytes: Vec<u8> },
    /// To operators: a refusal to sign.
    Refused { asked: SigningRequestKind, exchange: ExchangeId, round: VotingRound, refusal: RefusalToSign },
    /// To the log file.
    Report(RateLimitedWarning),
}

/// An event that other members can trigger repeatedly, so that its logging is rate-limited.
#[derive(Clone, Debug)]
pub enum RateLimitedWarning {
    EntryRefused { sequence: u64, refusal: RefusalToSign },
    LeafRefused { leaf: Leaf, refusal: RefusalToSign },
    Fork { from: u16, signer: KeyId, sequence: u64, ours: Digest, theirs: Digest },
    VoteIgnored { from: u16, signer: KeyId, sequence: u64, problem: String },
    AcknowledgementIgnored { from: u16, signer: KeyId, exchange: ExchangeId, problem: String },
}

/// What this server was asked to sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SigningRequestKind {
    Vote,
    Statement,
    Acknowledgement,
    Share,
}

impl SigningRequestKind {
    /// The kind's name in lower case.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Vote => "vote",
            Self::Statement => "statement",
            Self::Acknowledgement => "acknowledgement",
            Self::Share => "share",
        }
    }
}

/// A write that the engine has asked for. Nothing else can be reported to it as synced.
#[derive(Debug)]
pub struct PendingWrite(pub(super) DurableWrite);

impl PendingWrite {
    pub const fn content(&self) -> &DurableWrite {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::SigningRequestKind::{self, Acknowledgement, Share, Statement, Vote};

    #[test]
    fn signing_requests_keep_their_names_in_the_api() {
        let names = [Vote, Statement, Acknowledgement, Share].map(SigningRequestKind::word);
        assert_eq!(names, ["vote", "statement", "acknowledgement", "share"]);
    }
}
