//! When a server may answer that an exchange has no verdict, which no signature can prove.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::{ExchangeId, KeyId};
use fairpost_proto::trust::Trust;

use crate::signing::engine::{SignedMessageRebuilder, Storage};
use crate::signing::persistent_state::SigningState;

/// Why this server cannot rule out a verdict.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DenialObstacle {
    #[error("the new members are still confirming this mail's outcome after a reconfiguration: retry")]
    InheritedCertificate,
    #[error("this server cannot tell whether the mail has an outcome; try another server")]
    UnknownState,
    #[error("{0}")]
    Recovering(String),
    #[error("this server is catching up (at entry {last_applied} of {last_voted}); try another server")]
    CatchingUp { last_applied: u64, last_voted: u64 },
    #[error("a quorum has voted on this mail's outcome, which is not signed here yet: retry")]
    CertifiedWithoutToken,
}

impl<F: Storage> SignedMessageRebuilder<F> {
    pub(crate) fn may_have_lost_state(&self, state: &SigningState) -> bool {
        matches!(state, SigningState::RolledBack { .. } | SigningState::StoreLost { .. })
            || self.storage().tenure().may_have_lost_state()
    }

    /// Why this server may not answer "undecided" for an exchange that its ledger lacks. `recovery_reason` is set while
    /// its Raft log lacks entries that it once had.
    pub fn denial_obstacle(
        &self,
        exchange: &ExchangeId,
        state: &SigningState,
        recovery_reason: Option<String>,
    ) -> Result<Option<DenialObstacle>, F::Error> {
        let storage = self.storage();
        if self.has_inherited_certificate(exchange)? {
            return Ok(Some(DenialObstacle::InheritedCertificate));
        }
        // A server that cannot sign never closes its epoch, although the next one has taken over.
        let has_epoch_ended = storage.tenure().has_stopped();
        if self.may_have_lost_state(state) || has_epoch_ended && *state != SigningState::Enabled {
            return Ok(Some(DenialObstacle::UnknownState));
        }
        let (last_applied, last_voted) = (storage.last_applied(), storage.last_voted_sequence()?);
        // The ledger may have lost the exchange since a share was given, or never have had it.
        let is_certified = self.has_certificate(exchange)?;
        Ok(recovery_reason
            .map(DenialObstacle::Recovering)
            .or((last_applied < last_voted)
                .then_some(DenialObstacle::CatchingUp { last_applied, last_voted }))
            .or(is_certified.then_some(DenialObstacle::CertifiedWithoutToken)))
    }
}

/// What a member knows of the epochs that it no longer runs.
pub struct PastEpochs {
    /// Whether they may still pass the exchange in question on.
    pub may_hand_over: bool,
    pub is_any_missing: bool,
    /// Whether other members have announced records that this one lacks.
    pub has_unfetched_records: bool,
}

impl PastEpochs {
    /// Whether the server may answer that the exchange will never have a verdict.
    pub const fn rule_out_verdict(&self, has_record: bool) -> bool {
        !(has_record || self.may_hand_over || self.is_any_missing || self.has_unfetched_records)
    }
}

pub trait UnprovenAnswer: Clone + Eq {
    /// Whether it implies that there is no verdict.
    fn is_denial(&self) -> bool;
}

/// Counts the answers to a forwarded request that the client cannot verify: "undecided" and rejections.
///
/// A client trusts such an answer once enough servers give it. If each of them passed on what one member said, a single
/// lagging or Byzantine member could supply all of those answers. So an answer is passed on only if `f + 1` members
/// agree on it. If it denies the verdict, [enough](fairpost_proto::quorum::Quorum::denials) members must also deny it.
pub struct ResponseTally<A> {
    pub trust: Arc<Trust>,
    /// The epochs that may own the exchange.
    epochs: Range<u32>,
    /// By key, because a member may be asked at several addresses.
    answers: BTreeMap<KeyId, A>,
}

impl<A: UnprovenAnswer> ResponseTally<A> {
    pub const fn new(trust: Arc<Trust>, epochs: Range<u32>) -> Self {
        Self { trust, epochs, answers: BTreeMap::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.answers.is_empty()
    }

    /// Records a member's answer. Returns whether that answer may now be passed on.
    pub fn add(&mut self, member: KeyId, answer: &A) -> bool {
        self.answers.insert(member, answer.clone());
        let owning_views = || self.epochs.clone().filter_map(|epoch| self.trust.view_of(epoch));
        // Current members answer from their history.
        let has_honest_source = owning_views()
            .chain([self.trust.view()])
            .any(|view| self.count_answers(view, |other| other == answer) > view.quorum().f());
        let rules_out_token = |view: &View| self.count_answers(view, A::is_denial) >= view.quorum().denials();
        has_honest_source && (!answer.is_denial() || owning_views().any(rules_out_token))
    }

    fn count_answers(&self, view: &View, matches: impl Fn(&A) -> bool) -> usize {
        self.answers
            .iter()
            .filter(|(key, answer)| view.member_by_key(**key).is_some() && matches(answer))
            .count()
    }
}
