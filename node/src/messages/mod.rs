//! Messages between members, parsed but not yet verified. The signing and network modules both depend on these types,
//! which depend on neither.

use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::threshold_signing::{SignatureShare, Token};

/// Maximum number of tokens sent or requested in one call.
pub(crate) const TOKENS: usize = 500;

/// A member's reply to a request for its signature share, with the verdict that the share is for.
pub(crate) type SignatureShareReply = Result<(Verdict, PartialOrFullSignature), SignatureShareRequestError>;

#[derive(Clone, Copy, Debug)]
pub(crate) enum PartialOrFullSignature {
    Share(SignatureShare),
    /// The member already has the token.
    Token(Token),
}

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum SignatureShareRequestError {
    /// The request failed, or its reply is unusable, for this reason.
    #[error("{0}")]
    None(String),
    /// The member replied without a share.
    #[error(
        "the member gave no signature share: either it has not seen a quorum of votes yet, or it is not allowed \
         to sign"
    )]
    Nothing,
    #[error("the response is not a valid signature share: {problem}")]
    Malformed { bytes: Vec<u8>, problem: String },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReplicatedThresholdSignature {
    pub exchange: ExchangeId,
    /// The verdict that the token claims to prove.
    pub verdict: Verdict,
    pub token: [u8; Token::SIZE],
}
