//! Converts messages between members to and from their wire format, for both client and server.

use fairpost_api::v1::{BallotVote, HandOverRequest, VerdictToken};
use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry;
use fairpost_proto::quorum::Quorum;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::QuorumCertificateAck;
use fairpost_witness::messages::ReceivedVote;
use fairpost_witness::messages::quorum_certificate::QuorumCertificateBundle;
use tonic::Status;

use super::error;
use crate::messages::ReplicatedThresholdSignature;

/// Maximum number of entries whose votes are read from disk for one response. Proving and signing them again ties up a
/// thread.
pub(crate) const MAX_ENTRIES_FROM_DISK: usize = 64;

/// Maximum number of entry headers compared in one call.
pub(crate) const MAX_HEADERS_PER_CALL: usize = 64;

pub(crate) fn encode_vote(received: ReceivedVote) -> BallotVote {
    BallotVote { vote: received.vote.bytes().to_vec(), leaves: received.leaves }
}

/// Parses a vote, without verifying it.
pub(crate) fn parse_vote(vote: BallotVote) -> Result<ReceivedVote, Status> {
    let malformed = |fault: String| error::bad_field("votes", "malformed", fault);
    check_count("votes.leaves", vote.leaves.len(), log_entry::MAX_COMMANDS / 8)?;
    let signed = Signed::parse(&vote.vote).map_err(|fault| malformed(fault.to_string()))?;
    Ok(ReceivedVote { vote: signed, leaves: vote.leaves })
}

/// Parses an acknowledgement, without verifying it.
pub(crate) fn parse_acknowledgement(bytes: &[u8]) -> Result<Signed<QuorumCertificateAck>, Status> {
    Signed::parse(bytes).map_err(|fault| error::bad_field("acknowledgements", "malformed", fault.to_string()))
}

pub(crate) fn encode_bundle(bundle: &QuorumCertificateBundle) -> HandOverRequest {
    HandOverRequest {
        certificate: bundle.certificate().to_bytes(),
        nro: bundle.command().nro.clone(),
        evidence: bundle.command().evidence.clone().unwrap_or_default(),
        acknowledgements: bundle.acknowledgements().iter().map(|signed| signed.bytes().to_vec()).collect(),
    }
}

/// Parses and verifies a quorum certificate bundle.
pub(crate) fn parse_bundle(view: &View, message: HandOverRequest) -> Result<QuorumCertificateBundle, Status> {
    let HandOverRequest { certificate, nro, evidence, acknowledgements } = message;
    check_count("acknowledgements", acknowledgements.len(), Quorum::MAX_SERVERS)?;
    let certificate = QuorumCertificate::parse(&certificate)
        .map_err(|fault| error::bad_field("certificate", "malformed", fault.to_string()))?;
    let acknowledgements =
        acknowledgements.iter().map(|bytes| parse_acknowledgement(bytes)).collect::<Result<_, _>>()?;
    let evidence = Some(evidence).filter(|evidence| !evidence.is_empty());
    let bundle = QuorumCertificateBundle::new(view, certificate, nro, evidence, acknowledgements);
    bundle.map_err(|fault| error::bad_field("certificate", "invalid", fault.to_string()))
}

/// Rejects a list with more than `max_count` items.
pub(crate) fn check_count(field: &'static str, count: usize, max_count: usize) -> Result<(), Status> {
    if count <= max_count {
        return Ok(());
    }
    Err(error::bad_field(field, "too_many", format!("{field} has {count} items; the limit is {max_count}")))
}

pub(crate) fn encode_token(replica: &ReplicatedThresholdSignature) -> VerdictToken {
    VerdictToken {
        exchange: replica.exchange.as_bytes().to_vec(),
        verdict: replica.verdict.code().into(),
        token: replica.token.to_vec(),
    }
}

/// Parses a replicated token, without verifying it.
pub(crate) fn parse_token(message: &VerdictToken) -> Result<ReplicatedThresholdSignature, Status> {
    let malformed = |fault: &str| error::bad_field("tokens", "malformed", fault.to_owned());
    let verdict = u8::try_from(message.verdict).ok().and_then(Verdict::from_code);
    let verdict = verdict.ok_or_else(|| malformed("a verdict code must be 1 to 4"))?;
    let token = message
        .token
        .as_slice()
        .try_into()
        .map_err(|_| malformed("a threshold signature (token) must be 96 bytes long"))?;
    Ok(ReplicatedThresholdSignature { exchange: parse_exchange_id(&message.exchange)?, verdict, token })
}

pub(crate) fn parse_exchange_id(id: &[u8]) -> Result<ExchangeId, Status> {
    let malformed =
        || error::bad_field("exchange", "malformed", "an exchange ID must be 32 bytes long".into());
    ExchangeId::from_slice(id).ok_or_else(malformed)
}
