//! What an engine wants done: records to sync, and messages to send.

use fairpost_proto::cose::Signed as Cose;
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp};
use fairpost_proto::log_entry::NewRoundJustification;
use fairpost_proto::verdict_leaf::{Leaf, VotingRound};
use fairpost_proto::vote::Vote;
use fairpost_proto::voting_round::QuorumCertificateAck;

use crate::ledger::{AppliedEntryRecord, RecordedMailOutcome};
use crate::signing::persistent_state::StoredPriorVoteReport;
use crate::signing::refusals::SigningRequestKind;
use crate::signing::safety_rules::RefusalToSign;
use crate::signing::vote_tally::{ReceivedVote, Tally, VoteBitmap};

/// What is to be on disk, synced and as a whole, before [`SigningEngine::synced`](super::SigningEngine::synced) is
/// told. What is signed and sent because of it comes out of that.
#[derive(Clone, Debug)]
pub(crate) enum DurableWrite {
    /// Which leaves of these entries this member votes for, and when it first saw the receipts among the others.
    Ballots {
        /// Of which edition of the ledger the entries are.
        edition: u64,
        /// All entries that were looked at.
        blocks: Vec<AppliedEntryRecord>,
        /// Those on which it votes.
        choices: Vec<(AppliedEntryRecord, VoteBitmap)>,
        /// Receipts that it does not vote for.
        receipts: Vec<(ExchangeId, Timestamp)>,
    },
    /// The votes on these entries, which certify these of their leaves.
    Certificates {
        tallies: Vec<(Tally, VoteBitmap)>,
        /// The last entry of whose log a quorum has signed the root, if that is news.
        vouched: Option<u64>,
    },
    /// That this member acknowledges the certificates of these leaves.
    Acknowledged {
        /// Those that it had not acknowledged before.
        fresh: Vec<Leaf>,
        /// All that it tells others of.
        leaves: Vec<Leaf>,
    },
    /// The acknowledgements of a quorum, each for an exchange as it stands.
    Quorums(Vec<(RecordedMailOutcome, Vec<Cose<QuorumCertificateAck>>)>),
    /// A statement, the promise in it, and what opened earlier rounds.
    Statement {
        exchange: ExchangeId,
        round: VotingRound,
        stated: StoredPriorVoteReport,
        /// What may be gone with the ledger.
        openings: Vec<NewRoundJustification>,
    },
    /// That this member was rolled back.
    RolledBack {
        /// The number of what it remembers to have signed last.
        own: u64,
        /// The number under which it has signed something.
        found: u64,
    },
}

/// What is to be sent or told at once: nothing of it waits for the disk.
#[derive(Clone, Debug)]
pub(crate) enum OutgoingMessage {
    /// To all other members: votes.
    Cast(Vec<ReceivedVote>),
    /// To all other members: acknowledgements.
    Acknowledge(Vec<Cose<QuorumCertificateAck>>),
    /// To all other members: what votes and acknowledgements do they have on this entry?
    Ask(u64),
    /// To the store: a member has signed this, under this number.
    Note { signer: KeyId, number: u64, bytes: Vec<u8> },
    /// To the log: what this member has signed was lost, and perhaps the log with it.
    SetBack,
    /// To who waits for this exchange: look again.
    Wake(ExchangeId),
    /// To all who wait: look again.
    WakeAll,
    /// To who looks after missing votes: an entry was taken up that may lack some.
    TakenUp,
    /// To who orders: all leaves up to this entry's are certified.
    Certified(u64),
    /// To who blames: two votes of one member that contradict each other, perhaps.
    Contradiction(Box<[Cose<Vote>; 2]>),
    /// To who blames: this member sent something whose signature does not hold.
    Forged { from: u16, what: String, bytes: Vec<u8> },
    /// To operators: something was not signed.
    Refused { asked: SigningRequestKind, exchange: ExchangeId, round: VotingRound, refusal: RefusalToSign },
    /// To the log file.
    Report(ThrottledLogEvent),
}

/// What others can bring about again and again, and the log tells of once in a while.
#[derive(Clone, Debug)]
pub(crate) enum ThrottledLogEvent {
    EntryRefused { sequence: u64, refusal: RefusalToSign },
    LeafRefused { leaf: Leaf, refusal: RefusalToSign },
    Fork { from: u16, signer: KeyId, sequence: u64, ours: Digest, theirs: Digest },
    VoteIgnored { from: u16, signer: KeyId, sequence: u64, problem: String },
    AcknowledgementIgnored { from: u16, signer: KeyId, exchange: ExchangeId, problem: String },
}
