//! Has the witness verify another member's response.

use fairpost_api::v1::{Outcome, ProofParts, State};
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::ids::Verdict;
use fairpost_proto::trust::Trust;
use fairpost_witness::records::forwarded::ForwardedVerdict;

use super::state;
use crate::host::clock;

/// "Undecided" passes: it is counted instead.
pub(super) fn is_valid_outcome(trust: &Trust, terms: &DeliveryTerms, outcome: &Outcome) -> bool {
    let Some(verdict) = verdict(outcome.state()) else {
        return outcome.state() == State::Undecided;
    };
    let is_dropped = outcome.evidence_dropped_millis > 0;
    ForwardedVerdict { verdict, evidence: &outcome.evidence, token: &outcome.token }.is_valid(
        trust,
        terms,
        is_dropped,
        clock::now(),
    )
}

pub(super) fn is_valid_proof(trust: &Trust, terms: &DeliveryTerms, parts: &ProofParts) -> bool {
    verdict(parts.state()).is_some_and(|verdict| {
        ForwardedVerdict { verdict, evidence: &parts.evidence, token: &parts.token }.is_proved(
            trust,
            terms,
            &parts.nro,
            &parts.certificate,
        )
    })
}

fn verdict(said: State) -> Option<Verdict> {
    Verdict::ALL.into_iter().find(|verdict| state(*verdict) == said)
}
