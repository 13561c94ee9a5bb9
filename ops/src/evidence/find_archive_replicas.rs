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
    responses: Vec<(&'c Member, Result<Option<Holdings>, String>)>,
    /// The sizes of their running logs.
    log_sizes: Vec<Option<u64>>,
}

impl<'c> EpochReplicas<'c> {
    /// Asks all current members.
    pub(crate) async fn query(cluster: &'c Cluster) -> Result<Self, OperatorKeyRejected> {
        let statuses = cluster
            .call_all(async |mut client| {
                Ok(client.get_node_status(GetNodeStatusRequest {}).await?.into_inner())
            })
            .await?;
        let size = |status: &NodeStatus| {
            (status.epoch == cluster.view().epoch()).then_some(status.evidence_log_size)
        };
        let log_sizes = statuses.iter().map(|(_, response)| response.as_ref().ok().and_then(size)).collect();
        let responses = cluster
            .view()
            .members()
            .iter()
            .zip(statuses.into_iter().map(|(_, response)| Ok(response?.history)));
        Ok(Self { trust: &cluster.trust, responses: responses.collect(), log_sizes })
    }

    /// All current members, with the sizes that they report for the newest epoch's log.
    pub(crate) fn current_members(&self) -> Vec<(&'c Member, Option<u64>)> {
        self.responses.iter().map(|(member, _)| *member).zip(self.log_sizes.iter().copied()).collect()
    }

    fn holdings(&self, epoch: u32) -> impl Iterator<Item = (&'c Member, &Holding)> {
        self.responses.iter().filter_map(move |(member, response)| {
            let holdings = response.as_ref().ok()?.as_ref()?;
            Some((*member, holdings.epochs.iter().find(|holding| holding.epoch == epoch)?))
        })
    }

    /// The members whose history store has all or a part of the epoch, the best copy first.
    pub(crate) fn stored_copies(&self, epoch: u32) -> Vec<(&'c Member, &Holding)> {
        let is_stored = |holding: &Holding| is_archived(holding) || holding.state() == HoldingState::Partial;
        let mut stored: Vec<_> = self.holdings(epoch).filter(|(_, holding)| is_stored(holding)).collect();
        stored.sort_by_key(|(_, holding)| {
            Reverse((is_archived(holding), holding.verdicts, holding.proofs, holding.log_size))
        });
        stored
    }

    /// The members that still have the epoch in its ledger, where its log may still grow.
    pub(crate) fn running_members(&self, epoch: u32) -> Vec<&'c Member> {
        let is_running =
            |holding: &Holding| matches!(holding.state(), HoldingState::HandingOver | HoldingState::InLedger);
        self.holdings(epoch).filter(|(_, holding)| is_running(holding)).map(|(member, _)| member).collect()
    }

    /// The epoch's own members at their addresses in that epoch, except those already asked. This reaches removed
    /// members.
    pub(crate) fn former_members(&self, epoch: u32) -> Vec<&'c Member> {
        let was_asked = |former: &Member| {
            self.responses.iter().any(|(member, response)| match response {
                Ok(holdings) => {
                    member.identity == former.identity
                        && holdings.as_ref().is_some_and(|holdings| holdings.newest_epoch > epoch)
                }
                Err(_) => member.address == former.address,
            })
        };
        let members = self.trust.view_of(epoch).into_iter().flat_map(|view| view.members());
        members.filter(|former| !was_asked(former)).collect()
    }

    /// Whether this member has answered.
    pub(crate) fn has_answered(&self, name: &str) -> bool {
        self.responses.iter().any(|(member, response)| member.name == name && matches!(response, Ok(Some(_))))
    }

    /// The current members that did not answer, and why.
    pub(crate) fn unreachable_members(&self) -> impl Iterator<Item = (&str, &str)> {
        let responses = self.responses.iter();
        responses
            .filter_map(|(member, response)| Some((member.name.as_str(), response.as_ref().err()?.as_str())))
    }

    /// Whether a quorum has answered, and no member has the whole epoch or is about to get it.
    pub(crate) fn is_lost(&self, epoch: u32) -> bool {
        let is_incomplete =
            |holding: &Holding| matches!(holding.state(), HoldingState::Missing | HoldingState::Partial);
        self.holdings(epoch).count() >= self.trust.view().quorum().q()
            && self.holdings(epoch).all(|(_, holding)| is_incomplete(holding))
    }

    /// Whether no current member answered.
    pub(crate) fn is_cluster_unreachable(&self) -> bool {
        self.unreachable_members().count() == self.responses.len()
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
    pub(crate) fn is_archived_without_log(&self, epoch: u32) -> bool {
        let archived = || self.holdings(epoch).filter(|(_, holding)| is_archived(holding));
        self.running_members(epoch).is_empty()
            && archived().count() > 0
            && archived().all(|(_, holding)| !holding.has_log)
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
    pub(crate) log_size: Option<u64>,
    /// Whether there are verdict records that stand in for the log.
    pub(crate) records_replace_log: bool,
    /// See [`EpochReplicas::final_size`].
    pub(crate) final_size: Option<u64>,
}

impl StoredEpochSize {
    /// Describes what is known to be missing from the epoch, if anything.
    pub(crate) fn gap(self, trust: &Trust, epoch: u32) -> Option<IncompleteEpoch> {
        // The size in the next view is one member's claim from before the hand-over, so it is only a fallback.
        let link_in_next_view =
            epoch.checked_add(1).and_then(|next_epoch| trust.view_of(next_epoch)?.previous());
        let reason = match (
            self.log_size,
            self.final_size,
            link_in_next_view.map(|previous| previous.log_size),
        ) {
            (_, None, _) if self.records_replace_log => return None,
            (None, ..) => "the epoch's log is missing".to_owned(),
            (Some(size), Some(final_size), _) if size < final_size => {
                format!("the server's log ends early, after {size} of {final_size} records")
            }
            (Some(size), None, Some(min_size)) if size < min_size => {
                format!(
                    "the server's log ends early, after {size} records; according to the next cluster configuration, \
                     the complete log has at least {min_size}"
                )
            }
            _ => return None,
        };
        Some(IncompleteEpoch { epoch, reason })
    }
}
