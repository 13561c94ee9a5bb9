//! Verifies a verdict or a proof from another member, before this server passes it on as its own answer.

use fairpost_api::v1::{Outcome, ProofParts, State};
use fairpost_proto::cert_chain::Chain;
use fairpost_proto::cose::{Payload, Signed};
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::evidence::{MailReference, Nrr, Refusal, Withdrawal};
use fairpost_proto::ids::{ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::proof::{Claim, Proof};
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::trust::Trust;
use fairpost_proto::verify::{check_token, verify};
use fairpost_proto::vote::QuorumCertificate;

use super::state;
use crate::host::clock;

/// Whether the retention period of a mail can have ended, judged only by the creation time that its sender signed.
pub(super) fn may_be_erased(trust: &Trust, created: Timestamp) -> bool {
    let mut rules = (0..=trust.view().epoch()).filter_map(|epoch| Some(trust.view_of(epoch)?.parameters()));
    rules.any(|rules| created.plus(rules.retention) <= clock::now().plus(rules.skew))
}

/// "Undecided" passes: it is counted instead.
pub(super) fn is_valid_outcome(trust: &Trust, terms: &DeliveryTerms, outcome: &Outcome) -> bool {
    let verdicts = [Verdict::Released, Verdict::Withdrawn, Verdict::Refused, Verdict::Expired];
    let Some(verdict) = verdicts.into_iter().find(|verdict| state(*verdict) == outcome.state()) else {
        return outcome.state() == State::Undecided;
    };
    let (exchange, evidence) = (terms.exchange(), &outcome.evidence);
    let has_evidence = match verdict {
        Verdict::Expired => evidence.is_empty(),
        _ if evidence.is_empty() => {
            outcome.evidence_dropped_millis > 0 && may_be_erased(trust, terms.created)
        }
        Verdict::Released => is_signed::<Nrr>(evidence, exchange, terms.recipient.key),
        Verdict::Refused => is_signed::<Refusal>(evidence, exchange, terms.recipient.key),
        Verdict::Withdrawn => is_signed::<Withdrawal>(evidence, exchange, Some(terms.sender.key)),
    };
    has_evidence
        && Token::parse(&outcome.token).is_ok_and(|token| {
            check_token(&trust.public_key(), trust.cluster(), verdict, exchange, &token).is_ok()
        })
}

fn is_signed<P>(bytes: &[u8], exchange: ExchangeId, key: Option<KeyId>) -> bool
where
    P: Payload<Signer = Chain> + AsRef<MailReference>,
{
    Signed::<P>::parse(bytes).is_ok_and(|signed| {
        signed.payload().as_ref().exchange == exchange
            && key.is_none_or(|key| key == signed.signer().leaf_key().key_id())
            && signed.verify_by_chain().is_ok()
    })
}

pub(super) fn is_valid_proof(trust: &Trust, terms: &DeliveryTerms, parts: &ProofParts) -> bool {
    let (Ok(certificate), Ok(token)) =
        (QuorumCertificate::parse(&parts.certificate), Token::parse(&parts.token))
    else {
        return false;
    };
    let (nro, evidence) = (parts.nro.clone(), Some(parts.evidence.clone()).filter(|bytes| !bytes.is_empty()));
    let proof = Proof {
        claim: Claim::Verdict,
        trust: trust.clone(),
        nro,
        evidence,
        certificate,
        token,
        disclosure: None,
    };
    verify(&proof, trust)
        .is_ok_and(|report| report.exchange == terms.exchange() && state(report.verdict) == parts.state())
}
