//! What members report about themselves: their lasting problems, and the backups of their key shares.

use serde::Serialize;

use super::alarms::{AlarmKind, Finding};
use super::{Report, StatusResponse};
use crate::host::conditions::ConditionKind;

/// Whether a member has a backup of its key share on record. A missing one raises no alarm, because only the server's
/// owner can make it, and operators' scripts wait for a healthy cluster after each reconfiguration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ShareBackup {
    Current,
    /// It is from an earlier epoch, and useless for a recovery.
    Stale,
    Missing,
}

pub(super) fn share_backup(answer: &StatusResponse) -> Option<ShareBackup> {
    Some(match answer.conditions.as_ref()?.share_backup_epoch {
        None => ShareBackup::Missing,
        Some(epoch) if epoch < answer.status.epoch => ShareBackup::Stale,
        Some(_) => ShareBackup::Current,
    })
}

pub(super) fn escrow_problem(answer: &StatusResponse) -> Option<String> {
    let mut all = answer.conditions.as_ref()?.conditions.iter();
    all.find(|condition| condition.kind == ConditionKind::Escrow.word())
        .map(|condition| condition.text.clone())
}

pub(super) fn alarms(name: &str, answer: &StatusResponse) -> Vec<Finding> {
    let all = answer.conditions.iter().flat_map(|reported| &reported.conditions);
    all.filter_map(|condition| {
        let kind = match ConditionKind::parse(&condition.kind) {
            Some(ConditionKind::Escrow) => return None,
            Some(ConditionKind::Damage) => AlarmKind::Damage,
            Some(ConditionKind::Epoch | ConditionKind::OldShare) => AlarmKind::Epoch,
            // A later version knows of a problem that this one must not call fine.
            None => AlarmKind::NotReady,
        };
        Some((kind, Some(name.to_owned()), format!("{name}: {}", condition.text)))
    })
    .collect()
}

impl Report {
    /// A sentence that names the members whose backup is in this state, if there are any.
    pub fn share_backups(&self, state: ShareBackup) -> Option<String> {
        let found = self.nodes.iter().filter(|node| node.share_backup == Some(state));
        let names = found.map(|node| node.name.as_str()).collect::<Vec<_>>().join(", ");
        (!names.is_empty()).then(|| match state {
            ShareBackup::Current => format!("a backup of the current key share is on record for {names}"),
            ShareBackup::Stale => {
                format!("the key share backup is stale for {names}: a reconfiguration has replaced the share")
            }
            ShareBackup::Missing => format!("no key share backup is on record for {names}"),
        })
    }

    /// Why members could not renew their escrow files.
    pub fn escrow_problems(&self) -> impl Iterator<Item = String> {
        self.nodes.iter().filter_map(|node| Some(format!("{}: {}", node.name, node.escrow_problem.as_ref()?)))
    }
}
