//! A reconfiguration in progress: members have received it, but its epoch has not begun.

use std::collections::BTreeMap;

use fairpost_proto::ids::{Digest, Span, Timestamp};
use serde::Serialize;

use super::StatusResponse;

/// A running `change apply` calls each member several times a second, so this long a silence means that it has stopped.
const STALL_TIMEOUT: Span = Span::from_seconds(60);

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct PendingReconfiguration {
    /// Its digest.
    pub change: String,
    /// The members that are prepared for it.
    pub members: Vec<String>,
    /// When an operator last worked on it.
    pub last_step: String,
    pub is_stalled: bool,
}

/// The pending reconfiguration that most members report. Up to `faults` members may lie, so among changes with no more
/// reports than that, a stalled one comes first.
pub(super) fn pending_change(
    responses: &[(&str, &StatusResponse)],
    faults: usize,
    now: Timestamp,
) -> Option<PendingReconfiguration> {
    let mut reports = BTreeMap::<Digest, (Vec<String>, Vec<u64>)>::new();
    for (name, response) in responses {
        let Some(pending) = &response.status.pending_change else { continue };
        let Some(change) = Digest::from_slice(&pending.change) else { continue };
        let (members, last_steps) = reports.entry(change).or_default();
        members.push((*name).to_owned());
        last_steps.push(pending.last_step_millis);
    }
    let changes = reports.into_iter().filter_map(|(change, (members, mut last_steps))| {
        // The latest `faults` times may come from Byzantine members, or from clocks that are ahead.
        last_steps.sort_unstable();
        let last_step =
            Timestamp::from_millis(*last_steps.get(last_steps.len().saturating_sub(faults + 1))?)?;
        Some(PendingReconfiguration {
            change: change.to_string(),
            members,
            last_step: last_step.to_string(),
            is_stalled: last_step.plus(STALL_TIMEOUT) < now,
        })
    });
    changes.max_by_key(|change| (change.members.len().max(faults), change.is_stalled))
}

impl PendingReconfiguration {
    pub(super) fn alarm(&self) -> Option<String> {
        let Self { change, last_step, is_stalled, .. } = self;
        is_stalled.then(|| {
            format!(
                "configuration change {change} has stalled since {last_step}: run `fairpostctl change \
                apply` again, or `change cancel`"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use fairpost_api::v1::PendingChange;

    use super::super::ClusterHealth;
    use super::super::tests::{NOW, healthy_probes, report, response, view};

    #[test]
    fn a_change_alarms_once_it_has_stalled() {
        for (seconds_ago, state) in [(5, ClusterHealth::Fine), (61, ClusterHealth::Degraded)] {
            let mut probes = healthy_probes();
            let pending =
                PendingChange { change: vec![7; 32], last_step_millis: NOW.millis() - seconds_ago * 1000 };
            response(&mut probes, 1).status.pending_change = Some(pending);
            let report = report(&view(), &probes);
            assert_eq!((report.state, report.change.unwrap().members), (state, vec!["n2".to_owned()]));
        }
    }

    #[test]
    fn one_member_cannot_hide_a_stalled_change() {
        let is_stalled = |reports: &[(u8, u64)]| {
            let mut probes = healthy_probes();
            for (index, &(digest, last_step_millis)) in reports.iter().enumerate() {
                response(&mut probes, index).status.pending_change =
                    Some(PendingChange { change: vec![digest; 32], last_step_millis });
            }
            report(&view(), &probes).change.unwrap().is_stalled
        };
        let (old, recent) = (NOW.millis() - 61_000, NOW.millis());
        for lie in [(7, recent), (7, u64::MAX), (8, recent), (8, u64::MAX)] {
            assert!(is_stalled(&[(7, old), lie]), "{lie:?}");
            assert!(is_stalled(&[(7, old), (7, old), (7, old), lie]), "{lie:?}");
        }
        for lie in [(7, old), (8, old)] {
            assert!(!is_stalled(&[(7, recent), (7, recent), lie]), "{lie:?}");
        }
    }
}
