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
pub(crate) use self::differences::changes_between;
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

/// These members, and which of them are not among the others.
fn members(all: &[cluster_config::Member], others: &[cluster_config::Member]) -> Vec<Member> {
    let is_new =
        |member: &cluster_config::Member| !others.iter().any(|other| other.key_id() == member.key_id());
    let member = |member: &cluster_config::Member| Member {
        name: member.name.clone(),
        address: member.address.clone(),
        identity: member.key_id().to_string(),
        is_new: is_new(member),
    };
    all.iter().map(member).collect()
}

impl ReconfigurationSummary {
    /// Summarizes a change to this cluster.
    ///
    /// # Errors
    ///
    /// If the change is not for this cluster, or an approval is forged.
    pub fn new(approved: &ApprovedChange, trust: &Trust) -> Result<Self, Error> {
        let change = approved.change();
        let before: &View = change.check(trust)?;
        let (next, quorum, asked) = (change.next(), change.next().quorum(), before.constitution());
        verify_approvals(approved, trust)?;
        let is_weaker = quorum.f() < before.quorum().f();
        let weaker = is_weaker.then(|| {
            format!(
                "the cluster will tolerate {} compromised servers instead of {}, and {} key shares will reveal its key",
                quorum.f(), before.quorum().f(), quorum.q())
        });
        let approvers: Vec<_> = approved.approvers().collect();
        let stays = |member: &&cluster_config::Member| {
            next.members().iter().any(|next| next.key_id() == member.key_id())
        };
        let leaves: Vec<_> = before.members().iter().filter(|member| !stays(member)).cloned().collect();
        let approval =
            |key| Approval { operator: key_id(key).to_string(), approved: approvers.contains(&key_id(key)) };
        let operator =
            |key| Operator { operator: key_id(key).to_string(), is_new: !asked.operators.contains(key) };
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
            members: members(next.members(), before.members()),
            leaves: members(&leaves, before.members()),
            approvals: asked.operators.iter().map(approval).collect(),
            approvals_needed: asked.agreeing,
            operators: next.draft().operators.iter().map(operator).collect(),
            authorities: authorities(before.anchors(), &next.draft().anchors),
            differences: differences(before, change),
            warnings: lost_key_warning(next.draft())
                .into_iter()
                .chain(weaker)
                .chain(removal_warnings(before.anchors(), &next.draft().anchors))
                .collect(),
        })
    }

    /// Formats the summary as text.
    pub fn table(&self) -> String {
        let mut text = String::new();
        let mut line = |what: &str, value: String| {
            // Writing to a string does not fail.
            let _ = writeln!(text, "{what:<12}{value}");
        };
        let mark = |is_new: bool| if is_new { "  new" } else { "" };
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
        let (quorum, all, faults) = (self.quorum, self.members.len(), self.faults);
        line("quorum", format!("{quorum} of {all}; {faults} may be compromised"));
        for (what, members) in [("member", &self.members), ("leaves", &self.leaves)] {
            for Member { name, address, identity, is_new } in members {
                line(what, format!("{name:<12}{address:<28}{identity}{}", mark(*is_new)));
            }
        }
        let there = self.approvals.iter().filter(|approval| approval.approved).count();
        line("approvals", format!("{there} of {} required", self.approvals_needed));
        for Approval { operator, approved } in &self.approvals {
            line("operator", format!("{operator}  {}", approval_state(*approved)));
        }
        for Operator { operator, .. } in self.operators.iter().filter(|operator| operator.is_new) {
            line("operator", format!("{operator}  new"));
        }
        for (what, value) in self.authorities.iter().flat_map(|one| one.lines(&self.authorities)) {
            line(what, value);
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
