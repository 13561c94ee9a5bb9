//! What a report says about disasters: whether the next one could be recovered from, and whether past ones are settled.

use fairpost_node::telemetry::cluster_health::{AlarmKind, MemberStatus, Report, ShareBackup};

/// A warning, if fewer than a quorum of the current key shares have a backup on record.
pub fn unrecoverable(report: &Report) -> Option<String> {
    // A member that is still in the epoch before reports on its old share.
    let backup_state = |node: &MemberStatus| node.share_backup.filter(|_| node.epoch == Some(report.epoch));
    let names = |predicate: fn(Option<ShareBackup>) -> bool| {
        Vec::from_iter(
            report.nodes.iter().filter(|node| predicate(backup_state(node))).map(|node| node.name.as_str()),
        )
    };
    let backed_up = names(|backup_state| backup_state == Some(ShareBackup::Current)).len();
    let without_backup =
        names(|backup_state| matches!(backup_state, Some(ShareBackup::Stale | ShareBackup::Missing)));
    let unknown = names(|backup_state| backup_state.is_none());
    let quorum_size = report.quorum.quorum;
    if backed_up >= quorum_size || without_backup.is_empty() {
        return None;
    }
    let caveat = if backed_up + unknown.len() >= quorum_size {
        format!(", unless there is one for {}, which could not be asked", unknown.join(", "))
    } else {
        String::new()
    };
    Some(format!(
        "the loss of all servers could not be recovered from: {backed_up} current key shares have a backup on record, \
         but {quorum_size} must{caveat}. The owners of {} must make one: see \
         docs/operating/backup.md#back-up-the-key-shares",
        without_backup.join(", ")
    ))
}

/// Whether this kind of alarm is about lost records, and so may be permanent.
pub(crate) fn is_loss_alarm(alarm: &str) -> bool {
    [AlarmKind::HistoryLost, AlarmKind::ProofsLost].map(AlarmKind::name).contains(&alarm)
}

/// Whether nothing is wrong but losses that the operators have acknowledged.
pub fn has_only_acknowledged_losses(report: &Report) -> bool {
    report.is_acknowledged()
        && report.nodes.iter().all(|node| node.ready)
        && report.alarm_details.iter().all(|alarm| alarm.alarm.is_some_and(is_loss_alarm))
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::cluster::trust;
    use fairpost_node::telemetry::cluster_health::{Alarm, ClusterHealth};
    use fairpost_proto::ids::Timestamp;

    use super::ShareBackup::{Current, Missing, Stale};
    use super::*;

    fn report(backups: [Option<ShareBackup>; 4]) -> Report {
        let node = |(number, share_backup)| MemberStatus {
            name: format!("n{number}"),
            ready: true,
            epoch: Some(0),
            share_backup,
            ..MemberStatus::default()
        };
        let nodes = (1..).zip(backups).map(node).collect();
        Report { nodes, ..Report::new(trust("demo").view(), &[], Timestamp::EPOCH) }
    }

    #[test]
    fn too_few_share_backups_name_the_owners() {
        let mut enough = report([Current, Current, Current, Stale].map(Some));
        assert_eq!((unrecoverable(&enough), unrecoverable(&report([None; 4]))), (None, None));
        enough.nodes[0].epoch = Some(7);
        assert!(unrecoverable(&enough).unwrap().contains("unless there is one for n1"));
        let warning = unrecoverable(&report([Current, Stale, Current, Missing].map(Some))).unwrap();
        assert!(warning.contains("but 3 must. The owners of n2, n4 must"), "{warning}");
    }

    #[test]
    fn only_acknowledged_losses_end_a_wait() {
        let ends_wait = |alarm, until: Option<&str>| {
            let acknowledged_until = until.map(str::to_owned);
            let alarm =
                Alarm { alarm: Some(alarm), member: None, text: String::new(), page: "", acknowledged_until };
            let state = ClusterHealth::Degraded;
            has_only_acknowledged_losses(&Report { alarm_details: vec![alarm], state, ..report([None; 4]) })
        };
        assert!(ends_wait("history-lost", Some("2036")) && ends_wait("proofs-lost", Some("2036")));
        assert!(!ends_wait("history-lost", None) && !ends_wait("history", Some("2036")));
    }
}
