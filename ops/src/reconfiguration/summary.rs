//! Summarizes a change for the operators who approve it.

mod authorities;
mod differences;

use std::fmt::Write as _;

use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::{self, View};
use fairpost_proto::config_change::ApprovedChange;
use fairpost_proto::trust::Trust;
use serde::Serialize;

use self::authorities::{Authority, authorities, removal_warnings};
use self::differences::{ConfigDifference, differences};
use super::{Error, verify_approvals};
use crate::bootstrap_proposal::{approval_state, lost_key_warning};

/// A change, compared with the view before it. Serialised, this is the JSON form of `fairpostctl change show`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ReconfigurationSummary {
    version: u32,
    change: String,
    cluster: String,
    name: String,
    epoch: u32,
    /// Until when it may be applied.
    until: String,
    /// After a loss of quorum: mails sealed up to this time that have no verdict never get one.
    frozen_until: Option<String>,
    quorum: usize,
    faults: usize,
    members: Vec<Member>,
    /// The members that the change removes.
    leaves: Vec<Member>,
    /// The operators who may approve the change, and how many of them must.
    approvals: Vec<Approval>,
    approvals_needed: u64,
    /// The operators after the change.
    operators: Vec<Operator>,
    authorities: Vec<Authority>,
    /// All differences from the previous view.
    differences: Vec<ConfigDifference>,
    /// Risks of the configuration after the change.
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Member {
    name: String,
    address: String,
    /// Id of its key.
    identity: String,
    is_new: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Approval {
    operator: String,
    approved: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct Operator {
    operator: String,
    is_new: bool,
}

/// Describes `members`, marking those as new that are not among the `old_members`.
fn describe_members(
    members: &[cluster_config::Member],
    old_members: &[cluster_config::Member],
) -> Vec<Member> {
    let is_new =
        |member: &cluster_config::Member| !old_members.iter().any(|other| other.key_id() == member.key_id());
    let member = |member: &cluster_config::Member| Member {
        name: member.name.clone(),
        address: member.address.clone(),
        identity: member.key_id().to_string(),
        is_new: is_new(member),
    };
    members.iter().map(member).collect()
}

impl ReconfigurationSummary {
    /// Summarizes a change to this cluster.
    ///
    /// # Errors
    ///
    /// If the change is not for this cluster, or an approval is forged.
    pub fn new(approved: &ApprovedChange, trust: &Trust) -> Result<Self, Error> {
        let change = approved.change();
        let old_view: &View = change.check(trust)?;
        let next = change.next();
        let quorum = change.next().quorum();
        let old_config = old_view.constitution();
        verify_approvals(approved, trust)?;
        let is_weaker = quorum.f() < old_view.quorum().f();
        let tolerance_warning = is_weaker.then(|| {
            format!(
                "the cluster will tolerate {} compromised servers instead of {}, and {} key shares will reveal its key",
                quorum.f(), old_view.quorum().f(), quorum.q())
        });
        let approvers: Vec<_> = approved.approvers().collect();
        let stays = |member: &&cluster_config::Member| {
            next.members().iter().any(|next| next.key_id() == member.key_id())
        };
        let departing: Vec<_> = old_view.members().iter().filter(|member| !stays(member)).cloned().collect();
        let approval =
            |key| Approval { operator: key_id(key).to_string(), approved: approvers.contains(&key_id(key)) };
        let operator =
            |key| Operator { operator: key_id(key).to_string(), is_new: !old_config.operators.contains(key) };
        Ok(Self {
            version: 1,
            change: change.digest().to_string(),
            cluster: change.cluster().to_string(),
            name: next.name().to_string(),
            epoch: change.epoch(),
            until: change.until().to_string(),
            frozen_until: change.frozen_until(trust)?.map(|until| until.to_string()),
            quorum: quorum.q(),
            faults: quorum.f(),
            members: describe_members(next.members(), old_view.members()),
            leaves: describe_members(&departing, old_view.members()),
            approvals: old_config.operators.iter().map(approval).collect(),
            approvals_needed: old_config.agreeing,
            operators: next.draft().operators.iter().map(operator).collect(),
            authorities: authorities(old_view.anchors(), &next.draft().anchors),
            differences: differences(old_view, change),
            warnings: lost_key_warning(next.draft())
                .into_iter()
                .chain(tolerance_warning)
                .chain(removal_warnings(old_view.anchors(), &next.draft().anchors))
                .collect(),
        })
    }

    /// Formats the summary as text.
    pub fn table(&self) -> String {
        let mut text = String::new();
        let mut line = |label: &str, value: String| {
            // Writing to a string does not fail.
            let _ = writeln!(text, "{label:<12}{value}");
        };
        let new_marker = |is_new: bool| if is_new { "  new" } else { "" };
        line("change", self.change.clone());
        line("cluster", format!("{} {}", self.name, self.cluster));
        line("epoch", format!("{}, if it is applied by {}", self.epoch, self.until));
        if let Some(frozen) = &self.frozen_until {
            let before = self.epoch.saturating_sub(1);
            line(
                "loss",
                format!(
                    "mails sealed up to {frozen} that have no verdict will never get one. No server of epoch {before} \
                     may run again"
                ),
            );
        }
        let (quorum, member_count, faults) = (self.quorum, self.members.len(), self.faults);
        line("quorum", format!("{quorum} of {member_count}; {faults} may be compromised"));
        for (label, members) in [("member", &self.members), ("leaves", &self.leaves)] {
            for Member { name, address, identity, is_new } in members {
                line(label, format!("{name:<12}{address:<28}{identity}{}", new_marker(*is_new)));
            }
        }
        let approval_count = self.approvals.iter().filter(|approval| approval.approved).count();
        line("approvals", format!("{approval_count} of {} required", self.approvals_needed));
        for Approval { operator, approved } in &self.approvals {
            line("operator", format!("{operator}  {}", approval_state(*approved)));
        }
        for Operator { operator, .. } in self.operators.iter().filter(|operator| operator.is_new) {
            line("operator", format!("{operator}  new"));
        }
        for (label, value) in self.authorities.iter().flat_map(|authority| authority.lines(&self.authorities))
        {
            line(label, value);
        }
        for difference in &self.differences {
            line("differs", difference.line());
        }
        if self.differences.is_empty() {
            line(
                "differs",
                "no difference from the current configuration: only the key shares are refreshed".to_owned(),
            );
        }
        for warning in &self.warnings {
            line("warning", warning.clone());
        }
        text
    }
}
