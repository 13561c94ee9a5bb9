//! What members report about themselves: their lasting problems, and the backups of their key shares.

use std::collections::BTreeMap;

use serde::Serialize;

use super::alarms::{AlarmKind, Finding};
use super::{Report, StatusResponse};
use crate::host::conditions::ConditionKind;
use crate::host::proof_loss::ProofLoss;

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

pub(super) fn texts(answer: &StatusResponse, kind: ConditionKind) -> impl Iterator<Item = String> {
    let all = answer.conditions.iter().flat_map(|reported| &reported.conditions);
    all.filter(move |condition| condition.kind == kind.word()).map(|condition| condition.text.clone())
}

/// One message for each old server. A single member's report counts, because the others may have no route to it.
pub(super) fn old_servers(answers: &[(&str, &StatusResponse)]) -> impl Iterator<Item = String> {
    let mut seen = BTreeMap::<String, Vec<&str>>::new();
    for (name, answer) in answers {
        texts(answer, ConditionKind::OldServers).for_each(|text| seen.entry(text).or_default().push(name));
    }
    seen.into_iter().map(|(text, names)| format!("{text} (seen by {})", names.join(", ")))
}

pub(super) fn alarms(name: &str, answer: &StatusResponse) -> Vec<Finding> {
    let all = answer.conditions.iter().flat_map(|reported| &reported.conditions);
    all.filter_map(|condition| {
        let kind = match ConditionKind::parse(&condition.kind) {
            Some(ConditionKind::Escrow | ConditionKind::Proofs | ConditionKind::OldServers) => return None,
            Some(ConditionKind::NotVoting) => {
                let text = format!("{name} votes on no new mails, because {}", condition.text);
                return Some((AlarmKind::NotVoting, Some(name.to_owned()), text));
            }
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

/// What all but `faults` of the answering members lack, and more than `faults`. Liars alone can neither raise nor
/// hide that. A member that is still scanning its history counts as lacking nothing.
pub(super) fn lost_proofs(answers: &[(&str, &StatusResponse)], faults: usize) -> Option<String> {
    let loss = |(_, answer): &(&str, &StatusResponse)| {
        let mut all = answer.conditions.as_ref()?.conditions.iter();
        all.find(|it| it.kind == ConditionKind::Proofs.word()).map(|it| ProofLoss::parse(&it.text))
    };
    let (mut counts, mut times): (Vec<u64>, Vec<u64>) =
        answers.iter().filter_map(loss).map(|loss| (loss.count, loss.until)).unzip();
    counts.sort_unstable();
    times.sort_unstable();
    let lost = ProofLoss { count: *counts.iter().nth_back(faults)?, until: *times.iter().nth_back(faults)? };
    let members = counts.len();
    (members + faults >= answers.len())
        .then(|| format!("{lost} on {members} members: keep all backups, and leave old data in place"))
}

impl Report {
    /// The verdicts that have no proof.
    pub fn lost_proofs(&self) -> ProofLoss {
        let alarm = self.alarm_details.iter().find(|it| it.alarm == Some(AlarmKind::ProofsLost.word()));
        alarm.map(|alarm| ProofLoss::parse(&alarm.text)).unwrap_or_default()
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
