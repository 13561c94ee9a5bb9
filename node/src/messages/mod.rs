//! Messages between members, parsed but not yet verified. The signing and network modules both depend on these types,
//! which depend on neither.

pub mod quorum_certificate;
pub mod signer;

use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::threshold_signing::{SignatureShare, Token};
use fairpost_proto::vote::Vote;
use fairpost_proto::voting_round::RoundChangeStatement;

pub use self::quorum_certificate::QuorumCertificateBundle;

/// Maximum number of tokens sent or requested in one call.
pub const TOKENS: usize = 500;
/// Maximum evidence items accepted from one member: there are four verdicts, and few equivalent messages for each.
pub const EVIDENCE: usize = 64;

#[derive(Clone, Debug)]
pub struct ReceivedVote {
    pub vote: Signed<Vote>,
    /// The encoded bitmap of the leaves that the vote claims to cover.
    pub leaves: Vec<u8>,
}

/// A member's reply to a request for its signature share, with the verdict that the share is for.
pub type SignatureShareReply = Result<(Verdict, PartialOrFullSignature), SignatureShareRequestError>;

#[derive(Clone, Copy, Debug)]
pub enum PartialOrFullSignature {
    Share(SignatureShare),
    /// The member already has the token.
    Token(Token),
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum SignatureShareRequestError {
    #[error("{0}")]
    None(String),
    #[error(
        "the member gave no signature share: either it has not seen a quorum of votes yet, or it is not allowed \
         to sign"
    )]
    Nothing,
    #[error("the response is not a valid signature share: {problem}")]
    Malformed { bytes: Vec<u8>, problem: String },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicatedThresholdSignature {
    pub exchange: ExchangeId,
    /// The verdict that the token claims to prove.
    pub verdict: Verdict,
    pub token: [u8; Token::SIZE],
}

/// A member's statement for a round, and the evidence that it has.
#[derive(Clone, Debug)]
pub struct NewVotingRoundReply {
    pub statement: Signed<RoundChangeStatement>,
    pub evidence: Vec<ClientCommand>,
}
