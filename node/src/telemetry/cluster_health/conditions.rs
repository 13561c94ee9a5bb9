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
            Some(ConditionKind::Escrow | ConditionKind::Proofs) => return None,
            Some(ConditionKind::Damage) => AlarmKind::Damage,
            Some(ConditionKind::Epoch | ConditionKind::OldShare) => AlarmKind::Epoch,
            // A later version knows of a problem that this one must not call fine.
            None => AlarmKind::NotReady,
        };
        Some((kind, Some(name.to_owned()), format!("{name}: {}", condition.text)))
    })
    .collect()
}

/// Only a refresh replaces a witness database or a Raft log.
pub(super) fn advise_on_damage(found: &mut [Finding], can_refresh: bool) {
    for (_, _, text) in found.iter_mut().filter(|(kind, ..)| *kind == AlarmKind::Damage) {
        let has = |parts: [&str; 2]| parts.iter().any(|it| text.contains(it)) && !text.contains("/history/");
        let (in_place, aside) = (has(["/witness is ", "/log is "]), has(["/witness.dam", "/log.dam"]));
        if in_place {
            text.push_str(". If a file was taken away, put it back and run `fairpostctl storage scrub`");
        }
        if (in_place || aside) && can_refresh {
            text.push_str(". `fairpostctl key refresh` replaces the database");
        }
    }
}

/// The number of lost proofs with which a condition, an alarm or an acknowledgement's comment begins.
pub fn leading_number(text: &str) -> u64 {
    text.split(' ').next().and_then(|number| number.parse().ok()).unwrap_or_default()
}

/// What more than `faults` members lack, so that a liar can neither raise nor hide the alarm.
pub(super) fn lost_proofs(answers: &[(&str, &StatusResponse)], faults: usize) -> Option<String> {
    let count = |(_, answer): &(&str, &StatusResponse)| {
        let mut all = answer.conditions.as_ref()?.conditions.iter();
        all.find(|it| it.kind == ConditionKind::Proofs.word()).map(|it| leading_number(&it.text))
    };
    let mut counts: Vec<u64> = answers.iter().filter_map(count).collect();
    counts.sort_unstable();
    let (lost, members) = (counts.iter().nth_back(faults)?, counts.len());
    Some(format!("{lost} verdicts have no proof on {members} members: keep all backups and old data"))
}

impl Report {
    /// How many verdicts have no proof.
    pub fn lost_proofs(&self) -> u64 {
        let alarm = self.alarm_details.iter().find(|it| it.alarm == Some(AlarmKind::ProofsLost.word()));
        alarm.map_or(0, |alarm| leading_number(&alarm.text))
    }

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
