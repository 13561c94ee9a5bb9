//! Counts the answers to a forwarded request that the client cannot verify: "undecided" and rejections.
//!
//! A client trusts such an answer once enough servers give it. If each of them passed on what one member said, a single
//! lagging or Byzantine member could supply all of those answers. So an answer is passed on only if `f + 1` members
//! agree on it. If it denies the verdict, [enough](fairpost_proto::quorum::Quorum::denials) members must also deny it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use fairpost_api::DENIAL_REASONS;
use fairpost_api::v1::{Outcome, ProofParts, State};
use fairpost_proto::cluster_config::View;
use fairpost_proto::delivery_terms::DeliveryTerms;
use fairpost_proto::ids::KeyId;
use fairpost_proto::trust::Trust;
use tonic::{Code, Streaming};
use tonic_types::StatusExt as _;

use super::verify_peer_responses::{is_valid_outcome, is_valid_proof};
use crate::api::error::GrpcResult;

/// The successful response to a call that can be forwarded.
pub(super) trait ForwardedResponse: Send + 'static {
    /// Whether all in it that can be verified is valid for the mail with these terms.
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
    /// Its messages are verified as they arrive.
    fn is_valid(&self, _: &Trust, _: &DeliveryTerms) -> bool {
        true
    }
}

/// The part of an unverifiable answer that a client compares across servers.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum ResponseComparisonKey {
    Undecided,
    Rejected { code: Code, reason: String },
}

impl ResponseComparisonKey {
    /// None if the answer is a verdict, which the client verifies.
    pub(super) fn of<T: ForwardedResponse>(answer: &GrpcResult<T>) -> Option<Self> {
        match answer {
            Ok(response) => response.get_ref().is_undecided().then_some(Self::Undecided),
            Err(status) => {
                let reason = status.get_details_error_info().map(|info| info.reason).unwrap_or_default();
                Some(Self::Rejected { code: status.code(), reason })
            }
        }
    }

    pub(super) fn is_denial(&self) -> bool {
        match self {
            Self::Undecided => true,
            Self::Rejected { reason, .. } => DENIAL_REASONS.contains(&reason.as_str()),
        }
    }
}

pub(super) struct ResponseTally {
    pub(super) trust: Arc<Trust>,
    /// The epochs that may own the exchange.
    epochs: Range<u32>,
    /// By key, because a member may be asked at several addresses.
    answers: BTreeMap<KeyId, ResponseComparisonKey>,
}

impl ResponseTally {
    pub(super) const fn new(trust: Arc<Trust>, epochs: Range<u32>) -> Self {
        Self { trust, epochs, answers: BTreeMap::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.answers.is_empty()
    }

    /// Records a member's answer. Returns whether that answer may now be passed on.
    pub(super) fn add(&mut self, member: KeyId, answer: &ResponseComparisonKey) -> bool {
        self.answers.insert(member, answer.clone());
        let owners = || self.epochs.clone().filter_map(|epoch| self.trust.view_of(epoch));
        // Current members answer from their history.
        let has_honest_source = owners()
            .chain([self.trust.view()])
            .any(|view| self.count(view, |other| other == answer) > view.quorum().f());
        let rules_out_token =
            |view: &View| self.count(view, ResponseComparisonKey::is_denial) >= view.quorum().denials();
        has_honest_source && (!answer.is_denial() || owners().any(rules_out_token))
    }

    fn count(&self, view: &View, matches: impl Fn(&ResponseComparisonKey) -> bool) -> usize {
        self.answers
            .iter()
            .filter(|(key, answer)| view.member_by_key(**key).is_some() && matches(answer))
            .count()
    }
}
