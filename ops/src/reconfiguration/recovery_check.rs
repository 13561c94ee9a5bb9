//! Checks what a disaster recovery assumes, before any new share is made: that the old servers have stopped, and that
//! the new ones' clocks are right. Otherwise a mail can get two verdicts, or new mails none.
//!
//! A quorum of old servers, or more than `f` new ones, stop the recovery. Fewer are only named, because they may lie. A
//! later epoch is signed by the cluster, so one server that runs it is enough, and no flag overrides that.

use std::time::{Duration, Instant};

use fairpost_api::v1::GetNodeRequest;
use fairpost_node::reconfiguration::joining::STALE_SHARES_ADVICE;
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::quorum::Quorum;
use futures::future::join_all;
use tonic::Code;

use super::apply::{ApplyOptions, Error};
use super::clock_check::{self, MIN_CLOCK_TOLERANCE};
use super::server_connections::{
    CONNECT_TIMEOUT, RETRY_INTERVAL, ServerConnection, connect, request_with_timeout, statuses,
};
use super::signers::CLOCKS_WERE_AHEAD_ADVICE;
use crate::cluster::newest_trust;
use crate::operator::OperatorCredentials;

/// How long the owners get to correct up to `f` clocks, before the recovery goes on with them.
const CLOCK_CORRECTION_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Findings {
    pub(super) notes: Vec<String>,
    pub(super) objection: Option<String>,
}

impl Findings {
    /// Reports the notes, and fails if there is an objection.
    fn report_and_check(self, report_progress: &mut impl FnMut(&str)) -> Result<(), Error> {
        self.notes.iter().for_each(|note| report_progress(note));
        self.objection.map_or(Ok(()), |objection| Err(Error::Blocked(objection)))
    }
}

/// Returns once the recovery may go on.
pub(super) async fn wait_until_safe(
    options: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
    new_servers: &[ServerConnection],
    report_progress: &mut impl FnMut(&str),
) -> Result<(), Error> {
    check_old_servers(options, operator).await?.report_and_check(report_progress)?;
    let quorum = options.change.change().next().quorum();
    let started_at = Instant::now();
    let mut reported_counts = (new_servers.len(), 0);
    loop {
        let clocks = read_clocks(options, new_servers).await;
        let unknown_clocks = clocks.iter().filter(|(_, clock)| *clock == ClockState::Unknown).count();
        let right_clocks = clocks.iter().filter(|(_, clock)| *clock == ClockState::Right).count();
        let wrong_clocks = clocks.len() - right_clocks - unknown_clocks;
        // Wait for enough clocks: the resharing would wait for a missing server anyway, and then use its unchecked
        // clock.
        let is_complete = wrong_clocks == 0 && right_clocks >= quorum.q() + quorum.f();
        let timeout =
            if unknown_clocks > 0 { options.timeout } else { options.timeout.min(CLOCK_CORRECTION_TIMEOUT) };
        let findings = evaluate_clocks(&clocks, quorum);
        if is_complete || wrong_clocks > quorum.f() || started_at.elapsed() > timeout {
            return findings.report_and_check(report_progress);
        }
        if std::mem::replace(&mut reported_counts, (right_clocks, unknown_clocks))
            != (right_clocks, unknown_clocks)
        {
            findings.notes.iter().for_each(|note| report_progress(note));
            report_progress(&format!(
                "waiting up to {} s for that to be fixed; it is safe to interrupt this",
                timeout.as_secs()
            ));
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Asks the old addresses. A new server at one of them runs no engine for the old epoch, so it does not count.
pub(super) async fn check_old_servers(
    options: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
) -> Result<Findings, Error> {
    let view = options.trust.view();
    let epoch = view.epoch();
    let (running, not_running) = Box::pin(partition_by_running(view, operator)).await?;
    let mut findings = Findings::default();
    if !not_running.is_empty() {
        findings.notes.push(format!(
            "no answer for epoch {epoch} from the old addresses of {}",
            not_running.join(", ")
        ));
    }
    let finding = format!("old servers still run epoch {epoch}: {}", running.join(", "));
    if running.len() >= view.quorum().q() && !options.ignores_old_servers {
        findings.objection = Some(format!(
            "{finding}. They are a quorum, so a mail could get one verdict from them and another from the new servers. \
             Stop them, or pass --ignore-old-servers if they are out of your control"
        ));
    } else if !running.is_empty() {
        findings
            .notes
            .push(format!("warning: {finding}. Stop them: a quorum of them can contradict the new servers"));
    }
    if let Some(finding) = Box::pin(describe_later_epoch(options, operator)).await? {
        findings.objection = Some(format!("{finding}. Use their trust file. {STALE_SHARES_ADVICE}"));
    }
    if let Some(loss) =
        options.change.change().loss().filter(|loss| *loss > fairpost::now().plus(MIN_CLOCK_TOLERANCE))
    {
        findings.objection.get_or_insert(format!(
            "the approved time of loss, {loss}, is ahead of this machine's clock: correct the clock, or propose the \
             recovery again"
        ));
    }
    Ok(findings)
}

/// The members that run this view's epoch, and the others.
async fn partition_by_running(
    view: &View,
    operator: &OperatorCredentials,
) -> Result<(Vec<String>, Vec<String>), Error> {
    let epoch = view.epoch();
    let servers = connect(view.members(), epoch, operator)?;
    let mut running = Vec::new();
    let mut not_running = Vec::new();
    for (server, response) in servers.iter().zip(statuses(&servers).await) {
        // Only a running engine checks the caller's key.
        let is_running = response
            .map_or_else(|status| status.code() == Code::PermissionDenied, |status| status.epoch == epoch);
        if is_running { &mut running } else { &mut not_running }.push(server.name.clone());
    }
    Ok((running, not_running))
}

/// How the old servers show that an epoch has begun after the one that this recovery continues.
async fn describe_later_epoch(
    options: &ApplyOptions<'_>,
    operator: &OperatorCredentials,
) -> Result<Option<String>, Error> {
    let change = options.change.change();
    let newest = newest_trust(options.trust.clone(), CONNECT_TIMEOUT).await;
    if newest.at(change.epoch()).is_some_and(|trust| change.leads_to(&trust)) {
        return Ok(None);
    }
    for view in (change.epoch()..=newest.view().epoch()).rev().filter_map(|epoch| newest.view_of(epoch)) {
        let (running, _) = Box::pin(partition_by_running(view, operator)).await?;
        if !running.is_empty() {
            return Ok(Some(format!("old servers still run epoch {}: {}", view.epoch(), running.join(", "))));
        }
    }
    // A signed view may never have begun, unless its members have signed another.
    let last_epoch = newest.view().epoch();
    Ok((last_epoch > change.epoch()).then(|| format!("an old server knows of epoch {last_epoch}")))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClockState {
    Right,
    Wrong {
        server_time: Timestamp,
        local_time: Timestamp,
    },
    /// The server has restored a mail, or stored a start, with this date in the future.
    HasStoredFutureDate(Timestamp),
    Unknown,
}

pub(super) async fn read_clocks<'s>(
    options: &ApplyOptions<'_>,
    new_servers: &'s [ServerConnection],
) -> Vec<(&'s str, ClockState)> {
    let read = async |server: &ServerConnection| {
        let asked_at = fairpost::now();
        let clock = server
            .cluster_client
            .clone()
            .get_node(request_with_timeout(GetNodeRequest {}))
            .await
            .ok()?
            .get_ref()
            .server_time_millis;
        let local_time = fairpost::now();
        if !clock_check::agrees((asked_at, local_time), clock, options.trust.view().parameters().skew) {
            return Some(ClockState::Wrong {
                server_time: Timestamp::from_millis(clock).unwrap_or(Timestamp::MAX),
                local_time,
            });
        }
        let stored_future_date = server.check_start(options.change).await.ok()?.not_before_millis;
        Some(
            stored_future_date
                .and_then(Timestamp::from_millis)
                .map_or(ClockState::Right, ClockState::HasStoredFutureDate),
        )
    };
    let clocks = join_all(new_servers.iter().map(&read)).await;
    new_servers
        .iter()
        .zip(clocks)
        .map(|(server, clock)| (server.name.as_str(), clock.unwrap_or(ClockState::Unknown)))
        .collect()
}

pub(super) fn evaluate_clocks(clocks: &[(&str, ClockState)], quorum: Quorum) -> Findings {
    let mut notes = Vec::new();
    let mut future_dates = Vec::new();
    for (name, clock) in clocks {
        notes.push(match clock {
            ClockState::Right => continue,
            ClockState::Wrong { server_time, local_time } => {
                format!(
                    "warning: the clock of {name} reads {server_time}, but this machine's reads {local_time}"
                )
            }
            ClockState::HasStoredFutureDate(date) => {
                future_dates.push(*date);
                format!("warning: {name} stores a mail or a start that is dated {date}")
            }
            ClockState::Unknown => {
                format!("warning: the new server {name} does not answer, so its clock is not checked")
            }
        });
    }
    future_dates.sort_unstable();
    let objection = match future_dates.iter().nth_back(quorum.f()) {
        Some(date) => {
            Some(format!("the recovered epoch cannot start before {date}: {CLOCKS_WERE_AHEAD_ADVICE}"))
        }
        None => (notes.len() > quorum.f()).then(|| {
            let agreeing = clocks.len() - notes.len();
            let required = clocks.len() - quorum.f();
            format!("only {agreeing} new servers agree with this machine's clock, but {required} must")
        }),
    };
    Findings { notes, objection }
}

#[cfg(test)]
mod tests {
    use super::ClockState::Right;
    use super::*;

    #[test]
    fn one_wrong_clock_warns_and_two_refuse() {
        let evaluate = |one, two| {
            evaluate_clocks(
                &[("n1", one), ("n2", two), ("n3", Right), ("n4", Right)],
                Quorum::new(4, 1).unwrap(),
            )
        };
        assert!(evaluate(Right, Right).notes.is_empty());
        let wrong = ClockState::Wrong { server_time: Timestamp::MAX, local_time: Timestamp::EPOCH };
        for clock in [wrong, ClockState::HasStoredFutureDate(Timestamp::MAX), ClockState::Unknown] {
            let result = evaluate(Right, clock);
            assert!(result.objection.is_none() && result.notes.len() == 1 && result.notes[0].contains("n2"));
            assert!(evaluate(clock, clock).objection.is_some());
        }
    }
}
