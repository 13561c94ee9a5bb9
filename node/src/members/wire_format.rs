//! Converts messages between members to and from their wire format, for both client and server.

use fairpost_api::v1::{BallotVote, HandOverRequest, VerdictToken};
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry;
use fairpost_proto::quorum::Quorum;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::QuorumCertificateAck;
use tonic::Status;

use super::error;
use crate::messages::{QuorumCertificateBundle, ReceivedVote, ReplicatedThresholdSignature};

/// Maximum number of entries whose votes are read from disk for one response. Proving and signing them again ties up a
/// thread.
pub(crate) const OLD: usize = 64;

/// Maximum number of entry headers compared in one call.
pub(crate) const HEADS: usize = 64;

pub(crate) fn ballot_vote(received: ReceivedVote) -> BallotVote {
    BallotVote { vote: received.vote.bytes().to_vec(), leaves: received.leaves }
}

/// Parses a vote, without verifying it.
pub(crate) fn received(vote: BallotVote) -> Result<ReceivedVote, Status> {
    let malformed = |fault: String| error::bad_field("votes", "malformed", fault);
    bounded("votes.leaves", vote.leaves.len(), log_entry::MAX_COMMANDS / 8)?;
    let signed = Signed::parse(&vote.vote).map_err(|fault| malformed(fault.to_string()))?;
    Ok(ReceivedVote { vote: signed, leaves: vote.leaves })
}

/// Parses an acknowledgement, without verifying it.
pub(crate) fn acknowledgement(bytes: &[u8]) -> Result<Signed<QuorumCertificateAck>, Status> {
    Signed::parse(bytes).map_err(|fault| error::bad_field("acknowledgements", "malformed", fault.to_string()))
}

pub(crate) fn hand_over(handed: &QuorumCertificateBundle) -> HandOverRequest {
    HandOverRequest {
        certificate: handed.certificate().to_bytes(),
        nro: handed.demand().nro.clone(),
        evidence: handed.demand().evidence.clone().unwrap_or_default(),
        acknowledgements: handed.acknowledgements().iter().map(|signed| signed.bytes().to_vec()).collect(),
    }
}

/// Parses and verifies a quorum certificate bundle.
pub(crate) fn received_bundle(
    view: &View,
    message: HandOverRequest,
) -> Result<QuorumCertificateBundle, Status> {
    let HandOverRequest { certificate, nro, evidence, acknowledgements } = message;
    bounded("acknowledgements", acknowledgements.len(), Quorum::MAX_SERVERS)?;
    let certificate = QuorumCertificate::parse(&certificate)
        .map_err(|fault| error::bad_field("certificate", "malformed", fault.to_string()))?;
    let acknowledgements =
        acknowledgements.iter().map(|bytes| acknowledgement(bytes)).collect::<Result<_, _>>()?;
    let evidence = Some(evidence).filter(|evidence| !evidence.is_empty());
    let handed = QuorumCertificateBundle::new(view, certificate, nro, evidence, acknowledgements);
    handed.map_err(|fault| error::bad_field("certificate", "invalid", fault.to_string()))
}

/// Rejects a list with more than `most` items.
pub(crate) fn bounded(field: &'static str, found: usize, most: usize) -> Result<(), Status> {
    if found <= most {
        return Ok(());
    }
    Err(error::bad_field(field, "too_many", format!("{field} has {found} items; the limit is {most}")))
}

pub(crate) fn token(copy: &ReplicatedThresholdSignature) -> VerdictToken {
    VerdictToken {
        exchange: copy.exchange.as_bytes().to_vec(),
        verdict: copy.verdict.code().into(),
        token: copy.token.to_vec(),
    }
}

/// Parses a replicated token, without verifying it.
pub(crate) fn token_copy(message: &VerdictToken) -> Result<ReplicatedThresholdSignature, Status> {
    let malformed = |fault: &str| error::bad_field("tokens", "malformed", fault.to_owned());
    let verdict = u8::try_from(message.verdict).ok().and_then(Verdict::from_code);
    let verdict = verdict.ok_or_else(|| malformed("a verdict code must be 1 to 4"))?;
    let token = message
        .token
        .as_slice()
        .try_into()
        .map_err(|_| malformed("a threshold signature (token) must be 96 bytes long"))?;
    Ok(ReplicatedThresholdSignature { exchange: exchange(&message.exchange)?, verdict, token })
}

pub(crate) fn exchange(id: &[u8]) -> Result<ExchangeId, Status> {
    let malformed =
        || error::bad_field("exchange", "malformed", "an exchange ID must be 32 bytes long".into());
    ExchangeId::from_slice(id).ok_or_else(malformed)
}
