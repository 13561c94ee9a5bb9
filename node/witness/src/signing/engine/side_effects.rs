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
/// [`SigningEngine::on_synced`](super::SigningEngine::on_synced). That call produces the signatures and messages that
/// depend on it.
#[derive(Clone, Debug)]
pub enum DurableWrite {
    /// Which leaves of these entries this member votes for, and when it first saw the receipts among the others.
    Ballots {
        /// The ledger edition that the entries belong to.
        edition: u64,
        /// All entries that were examined.
        blocks: Vec<AppliedEntryRecord>,
        /// Those on which it votes.
        ballots: Vec<(AppliedEntryRecord, VoteBitmap)>,
        /// Receipts that it does not vote for.
        receipts: Vec<(ExchangeId, Timestamp)>,
    },
    /// The votes on these entries, which certify these of their leaves.
    Certificates {
        tallies: Vec<(Tally, VoteBitmap)>,
        /// The new checkpoint, if it has advanced: the last entry whose log root a quorum has signed.
        checkpoint: Option<u64>,
    },
    /// This member's acknowledgements of the certificates of these leaves.
    Acknowledged {
        newly_acknowledged: Vec<Leaf>,
        /// All leaves whose acknowledgements are to be broadcast.
        leaves: Vec<Leaf>,
    },
    /// A quorum's acknowledgements for each of these recorded outcomes.
    AcknowledgementQuorums(Vec<(RecordedMailOutcome, Vec<Signed<QuorumCertificateAck>>)>),
    /// A statement, its promise, and the commands that opened earlier rounds.
    Statement {
        exchange: ExchangeId,
        round: VotingRound,
        promise: StoredPaxosPromise,
        /// Saved because they could be lost with the ledger.
        openings: Vec<NewRoundJustification>,
    },
    /// A marker that this member was rolled back.
    RolledBack {
        own_counter: u64,
        /// The higher number found on one of its signatures.
        reported_counter: u64,
    },
}

/// A message or notification that can be delivered immediately, without waiting for the disk.
#[derive(Clone, Debug)]
pub enum OutgoingMessage {
    /// To all other members: votes.
    Votes(Vec<ReceivedVote>),
    /// To all other members: acknowledgements.
    Acknowledgements(Vec<Signed<QuorumCertificateAck>>),
    /// To all other members: a request for their votes and acknowledgements on this entry.
    RequestVotes(u64),
    /// To the store: a member's signed message with its number, for rollback detection.
    RecordSignature { signer: KeyId, signature_number: u64, bytes: Vec<u8> },
    /// To the Raft log: this member has lost the record of its signatures, and perhaps the log too.
    StateLost,
    /// To the tasks that wait for this exchange: check again.
    Wake(ExchangeId),
    /// To all waiting tasks: check again.
    WakeAll,
    /// To the task that requests missing votes: an entry was loaded that may lack some.
    TallyLoaded,
    /// To the sequencer: all leaves of this entry are certified.
    Certified(u64),
    /// To the misbehaviour reporter: two votes of one member that may contradict each other.
    Contradiction(Box<[Signed<Vote>; 2]>),
    /// To the misbehaviour reporter: member `from` sent a message with an invalid signature.
    Forged { from: u16, description: String, bytes: Vec<u8> },
    /// To operators: a refusal to sign.
    Refused {
        request_kind: SigningRequestKind,
        exchange: ExchangeId,
        round: VotingRound,
        refusal: RefusalToSign,
    },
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
    pub const fn name(self) -> &'static str {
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
        let names = [Vote, Statement, Acknowledgement, Share].map(SigningRequestKind::name);
        assert_eq!(names, ["vote", "statement", "acknowledgement", "share"]);
    }
}
