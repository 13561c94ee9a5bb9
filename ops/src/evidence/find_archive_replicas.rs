//! Which servers claim to store a past epoch, and whether a copy of it is complete.

use std::cmp::Reverse;

use fairpost_api::v1::{GetNodeStatusRequest, Holding, HoldingState, Holdings, NodeStatus};
use fairpost_proto::cluster_config::Member;
use fairpost_proto::trust::Trust;
use serde::Serialize;

use crate::cluster::{Cluster, OperatorKeyRejected};

/// Which past epochs each current member claims to store.
pub(crate) struct EpochReplicas<'c> {
    trust: &'c Trust,
    /// Versions before 0.2.0 report no holdings.
    answers: Vec<(&'c Member, Result<Option<Holdings>, String>)>,
    /// The sizes of their running logs.
    sizes: Vec<Option<u64>>,
}

impl<'c> EpochReplicas<'c> {
    /// Asks all current members.
    pub(crate) async fn ask(cluster: &'c Cluster) -> Result<Self, OperatorKeyRejected> {
        let said = cluster
            .each(async |mut client| Ok(client.get_node_status(GetNodeStatusRequest {}).await?.into_inner()))
            .await?;
        let size = |status: &NodeStatus| {
            (status.epoch == cluster.view().epoch()).then_some(status.evidence_log_size)
        };
        let sizes = said.iter().map(|(_, answer)| answer.as_ref().ok().and_then(size)).collect();
        let answers =
            cluster.view().members().iter().zip(said.into_iter().map(|(_, answer)| Ok(answer?.history)));
        Ok(Self { trust: &cluster.trust, answers: answers.collect(), sizes })
    }

    /// All current members, with the sizes that they report for the newest epoch's log.
    pub(crate) fn current(&self) -> Vec<(&'c Member, Option<u64>)> {
        self.answers.iter().map(|(member, _)| *member).zip(self.sizes.iter().copied()).collect()
    }

    fn holdings(&self, epoch: u32) -> impl Iterator<Item = (&'c Member, &Holding)> {
        self.answers.iter().filter_map(move |(member, answer)| {
            let holdings = answer.as_ref().ok()?.as_ref()?;
            Some((*member, holdings.epochs.iter().find(|holding| holding.epoch == epoch)?))
        })
    }

    /// The members whose history store has all or a part of the epoch, the best copy first.
    pub(crate) fn stored(&self, epoch: u32) -> Vec<(&'c Member, &Holding)> {
        let is_stored = |holding: &Holding| is_archived(holding) || holding.state() == HoldingState::Partial;
        let mut stored: Vec<_> = self.holdings(epoch).filter(|(_, holding)| is_stored(holding)).collect();
        stored.sort_by_key(|(_, it)| Reverse((is_archived(it), it.verdicts, it.proofs, it.log_size)));
        stored
    }

    /// The members that still have the epoch in its ledger, where its log may still grow.
    pub(crate) fn running(&self, epoch: u32) -> Vec<&'c Member> {
        let runs =
            |holding: &Holding| matches!(holding.state(), HoldingState::HandingOver | HoldingState::InLedger);
        self.holdings(epoch).filter(|(_, holding)| runs(holding)).map(|(member, _)| member).collect()
    }

    /// The epoch's own members at their addresses in that epoch, except those already asked. This reaches removed
    /// members, and versions before 0.2.0.
    pub(crate) fn former(&self, epoch: u32) -> Vec<&'c Member> {
        let was_asked = |former: &Member| {
            self.answers.iter().any(|(member, answer)| match answer {
                Ok(holdings) => {
                    member.identity == former.identity
                        && holdings.as_ref().is_some_and(|it| it.newest_epoch > epoch)
                }
                Err(_) => member.address == former.address,
            })
        };
        let members = self.trust.view_of(epoch).into_iter().flat_map(|view| view.members());
        members.filter(|former| !was_asked(former)).collect()
    }

    /// Whether this member has answered, and runs a version that holds past epochs.
    pub(crate) fn has_history(&self, name: &str) -> bool {
        self.answers.iter().any(|(member, answer)| member.name == name && matches!(answer, Ok(Some(_))))
    }

    /// Whether this member has answered, and runs a version before 0.2.0.
    pub(crate) fn predates_history(&self, name: &str) -> bool {
        self.answers.iter().any(|(member, answer)| member.name == name && matches!(answer, Ok(None)))
    }

    /// The current members that did not answer, and why.
    pub(crate) fn silent(&self) -> impl Iterator<Item = (&str, &str)> {
        let answers = self.answers.iter();
        answers.filter_map(|(member, answer)| Some((member.name.as_str(), answer.as_ref().err()?.as_str())))
    }

    /// Whether a quorum has answered, and no member has the whole epoch or is about to get it.
    pub(crate) fn is_lost(&self, epoch: u32) -> bool {
        let lacks = |it: &Holding| matches!(it.state(), HoldingState::Missing | HoldingState::Partial);
        self.holdings(epoch).count() >= self.trust.view().quorum().q()
            && self.holdings(epoch).all(|(_, it)| lacks(it))
    }

    /// Whether no current member answered.
    pub(crate) fn is_unreached(&self) -> bool {
        self.silent().count() == self.answers.len()
    }

    /// The final size of the epoch's log, if more than `f` members agree on it, so that at least one of them is honest.
    pub(crate) fn final_size(&self, epoch: u32) -> Option<u64> {
        let logs = self.holdings(epoch).filter(|(_, holding)| is_archived(holding) && holding.has_log);
        let sizes: Vec<u64> = logs.map(|(_, holding)| holding.log_size).collect();
        let faults = self.trust.view().quorum().f();
        sizes
            .iter()
            .copied()
            .filter(|size| sizes.iter().filter(|other| *other == size).count() > faults)
            .max()
    }

    /// Whether the epoch exists only as verdict records, because version 0.1.0-2 archived it.
    pub(crate) fn has_only_records(&self, epoch: u32) -> bool {
        let archived = || self.holdings(epoch).filter(|(_, holding)| is_archived(holding));
        self.running(epoch).is_empty() && archived().count() > 0 && archived().all(|(_, it)| !it.has_log)
    }
}

pub(crate) fn is_archived(holding: &Holding) -> bool {
    holding.state() == HoldingState::Archived
}

/// An epoch that a backup or an audit does not cover completely.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct IncompleteEpoch {
    pub epoch: u32,
    /// What is missing.
    pub reason: String,
}

impl IncompleteEpoch {
    /// A line for the operator.
    pub fn line(&self, is_acknowledged: bool) -> String {
        let Self { epoch, reason } = self;
        if is_acknowledged {
            format!("epoch {epoch} has a gap, whose loss the operators have acknowledged: {reason}\n")
        } else {
            format!("epoch {epoch} is INCOMPLETE: {reason}\n")
        }
    }
}

/// How much of an epoch is stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredEpochSize {
    /// The size of its log; `None` if there is no log.
    pub(crate) size: Option<u64>,
    /// Whether there are verdict records that stand in for the log.
    pub(crate) replaces_log: bool,
    /// See [`EpochReplicas::final_size`].
    pub(crate) final_size: Option<u64>,
}

impl StoredEpochSize {
    /// Describes what is known to be missing from the epoch, if anything.
    pub(crate) fn gap(self, trust: &Trust, epoch: u32) -> Option<IncompleteEpoch> {
        // The next view has one member's word from before the hand-over, so it counts only for want of better.
        let next = epoch.checked_add(1).and_then(|next| trust.view_of(next)?.previous());
        let reason = match (self.size, self.final_size, next.map(|previous| previous.log_size)) {
            (_, None, _) if self.replaces_log => return None,
            (None, ..) => "the epoch's log is missing".to_owned(),
            (Some(size), Some(all), _) if size < all => {
                format!("the server's log ends early, after {size} of {all} records")
            }
            (Some(size), None, Some(least)) if size < least => {
                format!(
                    "the server's log ends early, after {size} records; according to the next cluster configuration, \
                     the complete log has at least {least}"
                )
            }
            _ => return None,
        };
        Some(IncompleteEpoch { epoch, reason })
    }
}
