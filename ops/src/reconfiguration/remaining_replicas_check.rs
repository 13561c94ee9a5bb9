//! Checks whether a reconfiguration would leave too few replicas of the past epochs.

use std::time::Instant;

use fairpost_node::telemetry::cluster_health::{AlarmKind, Report};
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::cluster_config::View;

use super::apply::{ApplyOptions, Error};
use super::server_connections::{CONNECT_TIMEOUT, RETRY_INTERVAL};
use crate::cluster::Cluster;
use crate::operator::OperatorCredentials;
use crate::status;

/// Why the members that leave are still needed, if they are.
pub(super) async fn objection(options: &ApplyOptions<'_>, operator: &OperatorCredentials) -> Option<String> {
    let change = options.change.change();
    if options.force || change.loss().is_some() || options.trust.view().epoch() == 0 {
        return None;
    }
    let cluster = Cluster {
        trust: options.trust.clone(),
        operator: operator.clone(),
        request_timeout: CONNECT_TIMEOUT,
    };
    match status::survey(&cluster).await {
        Ok(report) if report.history.is_empty() => Some(
            "can't check that the history is replicated: no member reports which members store the past \
                epochs"
                .into(),
        ),
        Ok(report) => objection_from_report(options.trust.view(), change.next(), &report),
        Err(rejection) => Some(rejection.to_string()),
    }
}

/// Waits until there is no objection, for at most the timeout in `options`.
pub(super) async fn wait_for_replicas(
    options: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
    report_progress: &mut impl FnMut(&str),
) -> Result<(), Error> {
    let started_at = Instant::now();
    let mut last_reason = String::new();
    while let Some(reason) = Box::pin(objection(options, operator)).await {
        if started_at.elapsed() > options.timeout {
            return Err(Error::Blocked(reason));
        }
        if reason != last_reason {
            report_progress(&format!("waiting: {reason}"));
            last_reason = reason;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    Ok(())
}

/// Why the members that `next` removes are still needed, by this report of the cluster with this view.
fn objection_from_report(view: &View, next: &Proposal, report: &Report) -> Option<String> {
    let stays = |name: &str| {
        let member = view.member_by_name(name).map(|(_, member)| member.identity);
        next.members().iter().any(|next| Some(next.identity) == member)
    };
    let leaving: Vec<_> = report.nodes.iter().filter(|node| !stays(&node.name)).collect();
    if leaving.is_empty() {
        return None;
    }
    let is_loss_acknowledged = report
        .acknowledged
        .iter()
        .any(|acknowledgement| acknowledgement.alarm == AlarmKind::HistoryLost.name());
    // A member that does not answer may have the last copy.
    let is_loss_certain = is_loss_acknowledged || leaving.iter().all(|node| node.reached);
    let required_copies = view.quorum().q().min(next.quorum().q());
    let unfinished = report.earlier_epochs.iter().find(|handover| !handover.is_handed_over);
    let unfinished = unfinished.map(|handover| {
        format!(
            "the old cluster configuration (epoch {}) has not yet transferred its pending mails to the new \
            one",
            handover.epoch
        )
    });
    let under_replicated = report.history.iter().filter(|past| !(past.is_lost && is_loss_certain)).find_map(|past| {
        let copies = past.holders.iter().filter(|name| stays(name)).count();
        (copies < required_copies).then(|| {
            format!("only {copies} of the remaining members store the history of epoch {}, but {required_copies} are required", past.epoch)
        })
    });
    unfinished
        .or(under_replicated)
        .map(|reason| format!("{reason}; `fairpostctl status` shows the progress, and --force overrides"))
}
