//! Classifies the responses to a forwarded request for the witness's [tally](denial::ResponseTally).

use fairpost_api::DENIAL_REASONS;
use fairpost_api::v1::{Outcome, ProofParts, State};
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::trust::Trust;
use fairpost_witness::denial;
use fairpost_witness::denial::UnprovenAnswer;
use tonic::{Code, Streaming};
use tonic_types::StatusExt as _;

use super::verify_peer_responses::{is_valid_outcome, is_valid_proof};
use crate::members::error::GrpcResult;

/// The successful response to a call that can be forwarded.
pub(super) trait ForwardedResponse: Send + 'static {
    /// Whether the response's verifiable parts are valid for the mail with these terms.
    fn is_valid(&self, trust: &Trust, terms: &DeliveryTerms) -> bool;

    fn is_undecided(&self) -> bool {
        false
    }
}

impl ForwardedResponse for Outcome {
    fn is_valid(&self, trust: &Trust, terms: &DeliveryTerms) -> bool {
        is_valid_outcome(trust, terms, self)
    }

    fn is_undecided(&self) -> bool {
        self.state() == State::Undecided
    }
}

impl ForwardedResponse for ProofParts {
    fn is_valid(&self, trust: &Trust, terms: &DeliveryTerms) -> bool {
        is_valid_proof(trust, terms, self)
    }
}

/// A watch does not end with "undecided": a lagging member sends the verdict when it has caught up.
impl ForwardedResponse for Streaming<Outcome> {
    /// Always true: a stream's messages are verified as they arrive.
    fn is_valid(&self, _: &Trust, _: &DeliveryTerms) -> bool {
        true
    }
}

/// The part of an unverifiable response that a client compares across servers.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum ResponseComparisonKey {
    Undecided,
    Rejected { code: Code, reason: String },
}

impl ResponseComparisonKey {
    /// The key of a response. `None` for a verdict, which the client verifies.
    pub(super) fn of<T: ForwardedResponse>(result: &GrpcResult<T>) -> Option<Self> {
        match result {
            Ok(response) => response.get_ref().is_undecided().then_some(Self::Undecided),
            Err(status) => {
                let reason = status.get_details_error_info().map(|info| info.reason).unwrap_or_default();
                Some(Self::Rejected { code: status.code(), reason })
            }
        }
    }
}

impl UnprovenAnswer for ResponseComparisonKey {
    /// Whether the response claims that the mail has no verdict.
    fn is_denial(&self) -> bool {
        match self {
            Self::Undecided => true,
            Self::Rejected { reason, .. } => DENIAL_REASONS.contains(&reason.as_str()),
        }
    }
}

pub(super) type ResponseTally = denial::ResponseTally<ResponseComparisonKey>;
