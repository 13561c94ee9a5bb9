//! Counts the members that deny having a verdict for a forwarded request.
//!
//! A client believes such an answer once [enough](fairpost_proto::quorum::Quorum::denials) servers give it. If each of
//! them passed on what one member said, a single lagging or Byzantine member could supply all of those answers.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use fairpost_api::v1::{Outcome, ProofParts, State};
use fairpost_proto::cluster_view::View;
use fairpost_proto::ids::KeyId;
use fairpost_proto::trust::Trust;
use tonic::Streaming;
use tonic_types::StatusExt as _;

use crate::api::error::Answer;

/// The rejections that a member with the verdict would not have given.
const REASONS: [&str; 4] = ["UNDECIDED", "TOO_LATE", "CERTIFICATE", "INVALID"];

/// The successful response to a call that can be forwarded.
pub(super) trait ForwardedResponse {
    fn is_undecided(&self) -> bool {
        false
    }
}

impl ForwardedResponse for Outcome {
    fn is_undecided(&self) -> bool {
        self.state() == State::Undecided
    }
}

impl ForwardedResponse for ProofParts {}

/// A watch does not end with "undecided": a lagging member sends the verdict when it has caught up.
impl ForwardedResponse for Streaming<Outcome> {}

pub(super) fn is_denial<T: ForwardedResponse>(answer: &Answer<T>) -> bool {
    match answer {
        Ok(response) => response.get_ref().is_undecided(),
        Err(status) => status.get_details_error_info().is_some_and(|info| REASONS.contains(&&*info.reason)),
    }
}

pub(super) struct Denials {
    trust: Arc<Trust>,
    /// The epochs that may own the exchange.
    epochs: Range<u32>,
    /// By key, because a member may be asked at several addresses.
    members: BTreeSet<KeyId>,
}

impl Denials {
    pub(super) const fn new(trust: Arc<Trust>, epochs: Range<u32>) -> Self {
        Self { trust, epochs, members: BTreeSet::new() }
    }

    pub(super) fn add(&mut self, member: KeyId) {
        self.members.insert(member);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether they rule out that one of the epochs has released a token.
    pub(super) fn are_enough(&self) -> bool {
        self.epochs.clone().filter_map(|epoch| self.trust.view_of(epoch)).any(|view: &View| {
            let members = self.members.iter().filter(|key| view.member_by_key(**key).is_some());
            members.count() >= view.quorum().denials()
        })
    }
}
