//! Messages between members.

pub mod advance;
pub mod quorum_certificate;
pub mod signer;

use fairpost_proto::cose::Signed;
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::vote::Vote;
use fairpost_proto::voting_round::RoundChangeStatement;

/// Maximum evidence items accepted from one member: there are four verdicts, and few equivalent messages for each.
pub const MAX_EVIDENCE_ITEMS: usize = 64;

#[derive(Clone, Debug)]
pub struct ReceivedVote {
    pub vote: Signed<Vote>,
    /// The encoded bitmap of the leaves that the vote claims to cover.
    pub leaves: Vec<u8>,
}

/// A member's statement for a round, and the evidence that it has.
#[derive(Clone, Debug)]
pub struct NewVotingRoundReply {
    pub statement: Signed<RoundChangeStatement>,
    pub evidence: Vec<ClientCommand>,
}
