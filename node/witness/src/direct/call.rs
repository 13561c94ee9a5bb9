//! Verifies a call. That reads no store, so the server can do it outside the engine's lock.

use std::collections::BTreeSet;

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::{self, VerifiedEvidence};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, NewRoundJustification};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::threshold_signing::{Message, Token};
use fairpost_proto::vote::{self, QuorumCertificate};
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};

use super::rules;
use crate::ledger::voting_round;
use crate::messages::advance::{AdvanceRequest, MailProgress};
use crate::messages::signer::{MessageWithClusterId, SignerError, signed_by};
use crate::records::find_leaf_evidence;

/// Why a request or a reply is rejected. No honest member of the same view sends such a message.
#[derive(Debug, thiserror::Error)]
pub enum InvalidMessage {
    #[error(transparent)]
    Signer(#[from] SignerError),
    #[error(transparent)]
    Round(#[from] voting_round::Error),
    #[error("the quorum certificate is invalid: {0}")]
    Certificate(#[from] vote::Error),
    #[error("the message of a direct round has {0}")]
    Content(&'static str),
}

/// An opening, and the leaf that it determines.
#[derive(Clone, Debug)]
pub(super) struct Proposal {
    /// Without the evidence that the leaf does not name, which nobody has checked.
    pub(super) opening: NewRoundJustification,
    pub(super) leaf: Leaf,
    pub(super) repeats_certificate: bool,
    /// Whether the leaf is a new expiry, although a statement is from before the deadline. That statement's author may
    /// have recorded a receipt since.
    pub(super) is_hasty_expiry: bool,
}

impl Proposal {
    pub(super) fn derive(
        view: &View,
        exchange: &ExchangeId,
        opening: &NewRoundJustification,
    ) -> Result<Self, InvalidMessage> {
        let (nro, round) = (voting_round::nro(opening)?, round_of(opening));
        let last_round = round.and_then(|round| VotingRound::new(round.get() - 1));
        let Some(last_round) = last_round.filter(|_| nro.payload().terms.exchange() == *exchange) else {
            return Err(InvalidMessage::Content("an opening of no direct round of this mail"));
        };
        // No entry dates this opening. With the clock in its place, statements from before a receipt could expire the
        // mail.
        let leaf = voting_round::open(view, &nro, last_round, opening, Timestamp::EPOCH)?;
        let repeats_certificate = voting_round::repeats_certificate(view, &leaf, opening);
        let mut statements =
            opening.statements.iter().filter_map(|bytes| Signed::<RoundChangeStatement>::parse(bytes).ok());
        let is_hasty_expiry = leaf.verdict == Verdict::Expired
            && !repeats_certificate
            && statements.any(|statement| statement.payload().clock < nro.payload().terms.expires);
        Ok(Self {
            opening: voting_round::with_leaf_evidence(opening, &leaf),
            leaf,
            repeats_certificate,
            is_hasty_expiry,
        })
    }

    pub(super) fn command(&self) -> ClientCommand {
        let (verdict, nro) = (self.leaf.verdict, self.opening.nro.clone());
        ClientCommand { verdict, nro, evidence: self.opening.evidence(verdict).map(<[u8]>::to_vec) }
    }
}

/// The direct round that an opening claims to open.
pub(super) fn round_of(opening: &NewRoundJustification) -> Option<VotingRound> {
    let statement = Signed::<RoundChangeStatement>::parse(opening.statements.first()?).ok()?;
    Some(statement.payload().round).filter(|round| rules::is_direct(*round))
}

/// A request whose signatures are valid.
#[derive(Clone, Debug)]
pub struct VerifiedCall {
    pub(super) caller: u16,
    pub(super) exchange: ExchangeId,
    pub(super) is_quorum_ready: bool,
    /// The mail's creation time and deadline, if the call has a valid NRO.
    pub(super) dates: Option<(Timestamp, Timestamp)>,
    /// The evidence that is valid by this member's clock.
    pub(super) evidence: Vec<ClientCommand>,
    pub(super) revocation: Option<(Digest, Vec<u8>)>,
    /// The round of each member's statement.
    pub(super) stated_rounds: Vec<VotingRound>,
    pub(super) proposal: Option<Proposal>,
    pub(super) has_proposer_vote: bool,
    pub(super) certificate: Option<(QuorumCertificate, ClientCommand)>,
    pub(super) acknowledgements: Vec<Signed<QuorumCertificateAck>>,
    pub(super) token: Option<(Verdict, Token)>,
    /// The signer, number and bytes of every numbered signature, for the rollback check.
    pub(super) signatures: Vec<(KeyId, u64, Vec<u8>)>,
}

impl VerifiedCall {
    /// Verifies the request of member `caller`, when this member's clock reads `clock`. Evidence and revocations that
    /// are invalid here are left out, because honest members can disagree on them.
    pub fn new(
        view: &View,
        caller: u16,
        request: AdvanceRequest,
        clock: Timestamp,
    ) -> Result<Self, InvalidMessage> {
        let AdvanceRequest { exchange, progress, is_quorum_ready } = request;
        let certificate = progress.certificate.as_ref();
        let certificate =
            certificate.map(|found| check_certificate(view, &exchange, found, &progress.evidence));
        let certificate = certificate.transpose()?;
        let proposal = progress.opening.as_ref().map(|opening| Proposal::derive(view, &exchange, opening));
        let proposal = proposal.transpose()?;
        let signatures = check_signatures(view, &exchange, &progress)?;
        let has_proposer_vote = proposal.as_ref().is_some_and(|Proposal { leaf, .. }| {
            let proposer = rules::proposer(&exchange, leaf.round, view.quorum().n());
            progress.votes.iter().any(|vote| {
                view.member_by_key(*vote.signer()).is_some_and(|(index, _)| index == proposer)
                    && rules::is_vote_for(view, vote.payload(), leaf.hash())
            })
        });
        let (mut evidence, mut dates) = (progress.evidence, None);
        evidence.retain(|command| {
            let verified_evidence = check_evidence(view, &exchange, command, clock);
            let terms = verified_evidence.as_ref().map(VerifiedEvidence::terms);
            dates = dates.or(terms.map(|terms| (terms.created, terms.expires)));
            terms.is_some()
        });
        Ok(Self {
            caller,
            exchange,
            is_quorum_ready,
            dates,
            evidence,
            revocation: progress.revocation.and_then(|bytes| Some((check_revocation(view, &bytes)?, bytes))),
            stated_rounds: progress.statements.iter().map(|statement| statement.payload().round).collect(),
            proposal,
            has_proposer_vote,
            certificate,
            acknowledgements: progress.acknowledgements,
            token: progress.token.map(|token| check_token(view, &exchange, token)).transpose()?,
            signatures,
        })
    }

    pub const fn exchange(&self) -> &ExchangeId {
        &self.exchange
    }

    #[cfg(test)]
    pub(crate) fn repeats_certificate(&self) -> bool {
        self.proposal.as_ref().is_some_and(|proposal| proposal.repeats_certificate)
    }

    /// A valid NRO of the mail, by which the server asks the previous epoch before the step.
    pub fn nro(&self) -> Option<&[u8]> {
        self.evidence.first().map(|command| command.nro.as_slice())
    }
}

/// Verifies the statements, votes and acknowledgements. Returns them with the other numbered signatures, which the
/// caller has verified.
fn check_signatures(
    view: &View,
    exchange: &ExchangeId,
    progress: &MailProgress,
) -> Result<Vec<(KeyId, u64, Vec<u8>)>, InvalidMessage> {
    let MailProgress { statements, opening, votes, certificate, acknowledgements, .. } = progress;
    if !(are_distinct(statements) && are_distinct(votes) && are_distinct(acknowledgements)) {
        return Err(InvalidMessage::Content("two signatures of one kind by one member"));
    }
    let mut signatures = Vec::new();
    let mut note = |signer: &KeyId, number, bytes: &[u8]| signatures.push((*signer, number, bytes.to_vec()));
    for statement in statements {
        check_statement(view, exchange, statement)?;
        note(statement.signer(), statement.payload().number, statement.bytes());
    }
    let opening_statements = opening.iter().flat_map(|opening| &opening.statements);
    for statement in opening_statements.filter_map(|bytes| Signed::<RoundChangeStatement>::parse(bytes).ok())
    {
        note(statement.signer(), statement.payload().number, statement.bytes());
    }
    for vote in votes {
        signed_by(view, vote)?;
    }
    for vote in votes.iter().chain(certificate.iter().flat_map(QuorumCertificate::votes)) {
        note(vote.signer(), vote.payload().number, vote.bytes());
    }
    for acknowledgement in acknowledgements {
        let leaf = certificate.as_ref().map(QuorumCertificate::leaf);
        if !leaf.is_some_and(|leaf| acknowledges(acknowledgement.payload(), leaf)) {
            return Err(InvalidMessage::Content("an acknowledgement of another quorum certificate"));
        }
        signed_by(view, acknowledgement)?;
        note(acknowledgement.signer(), acknowledgement.payload().number, acknowledgement.bytes());
    }
    Ok(signatures)
}

fn are_distinct<P: MessageWithClusterId>(messages: &[Signed<P>]) -> bool {
    messages.iter().map(Signed::signer).collect::<BTreeSet<_>>().len() == messages.len()
}

pub(super) fn acknowledges(acknowledgement: &QuorumCertificateAck, leaf: &Leaf) -> bool {
    (acknowledgement.exchange, acknowledgement.round, acknowledgement.leaf)
        == (leaf.exchange, leaf.round, leaf.hash())
}

pub(super) fn check_statement(
    view: &View,
    exchange: &ExchangeId,
    statement: &Signed<RoundChangeStatement>,
) -> Result<(), InvalidMessage> {
    let round = statement.payload().round;
    if !rules::is_direct(round) {
        return Err(InvalidMessage::Content("a statement for a round of the log"));
    }
    Ok(voting_round::check_statement(view, *exchange, round, statement)?)
}

/// Returns the certificate with the evidence that its leaf names.
pub(super) fn check_certificate(
    view: &View,
    exchange: &ExchangeId,
    certificate: &QuorumCertificate,
    evidence: &[ClientCommand],
) -> Result<(QuorumCertificate, ClientCommand), InvalidMessage> {
    let command = find_leaf_evidence(certificate.leaf(), evidence);
    let Some(command) = command.filter(|_| certificate.leaf().exchange == *exchange) else {
        return Err(InvalidMessage::Content("a quorum certificate without this mail's evidence"));
    };
    certificate.check(view)?;
    Ok((certificate.clone(), command))
}

pub(super) fn check_evidence(
    view: &View,
    exchange: &ExchangeId,
    ClientCommand { verdict, nro, evidence }: &ClientCommand,
    clock: Timestamp,
) -> Option<VerifiedEvidence> {
    let verified_evidence = evidence::check(view, *verdict, nro, evidence.as_deref(), clock);
    verified_evidence.ok().filter(|verified_evidence| verified_evidence.exchange == *exchange)
}

/// The certificate that this encoded revocation validly revokes.
pub(super) fn check_revocation(view: &View, bytes: &[u8]) -> Option<Digest> {
    Some(ApprovedRevocation::parse(bytes).ok()?.agreed(view).ok()?.certificate)
}

pub(super) fn check_token(
    view: &View,
    exchange: &ExchangeId,
    (verdict, bytes): (Verdict, [u8; Token::SIZE]),
) -> Result<(Verdict, Token), InvalidMessage> {
    let message = Message::Verdict { cluster: view.cluster(), verdict, exchange: *exchange };
    let token = Token::parse(&bytes).ok().filter(|token| view.public_key().verify(&message, token).is_ok());
    Ok((verdict, token.ok_or(InvalidMessage::Content("an invalid token"))?))
}
