//! Readiness: this server can decide mails. Raft is running, the key share works, the disk accepts writes, and a leader
//! is known. With direct rounds, reaching a quorum of members replaces the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fairpost_api::v1::exchange_server;
use metrics::gauge;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep_until};
use tonic::Request;
use tonic_health::ServingStatus;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_server::{Health as Answers, HealthServer};
use tonic_health::server::{HealthReporter, HealthService};
use tracing::{info, warn};

use super::cluster_health::{LogPosition, PositionHistory};
use super::{LocalStatus, voting_obstacle};
use crate::coordinator::RequestCoordinator;
use crate::host::conditions::ConditionKind;
use crate::host::systemd_notify::SystemdNotifier;
use crate::host::{clock, ticker};

/// The check interval while the node is ready. A change of leader or a drain is noticed at once.
const READY_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const NOT_READY_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How long a synced write may take before the disk counts as stuck.
const DISK_TIMEOUT: Duration = Duration::from_secs(5);
const DISK_PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// How long a node must be unable to vote before it no longer counts towards the quorum.
const CANNOT_VOTE_THRESHOLD: Duration = Duration::from_secs(5);
/// How long a starting server waits for its first leader before it is ready without one. Whoever waits for a restart
/// thus usually finds the log working.
const FIRST_LEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// One condition that a node must meet to be ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ReadinessCheck {
    /// The check's name: raft, drain, recovery, leader, share, clock, disk or elections. Outside normal operation it is
    /// start, ceremony or stop.
    pub name: &'static str,
    pub ready: bool,
    /// Why the check has failed.
    pub because: Option<String>,
    /// Whether the check concerns only the log, and direct rounds decide this server's mails without it.
    #[serde(skip)]
    is_waived: bool,
}

impl ReadinessCheck {
    /// A check that has passed if `reason` is `None`, and has otherwise failed for that reason.
    pub(crate) fn new(name: &'static str, reason: Option<String>) -> Self {
        Self { name, ready: reason.is_none(), because: reason, is_waived: false }
    }

    /// Whether this check keeps the server from deciding mails.
    pub(super) const fn is_blocking(&self) -> bool {
        !self.ready && !self.is_waived
    }
}

/// The latest readiness checks, and the reason why this node is not ready, if it is not.
#[derive(Clone)]
pub(crate) struct Health(Arc<Mutex<HealthState>>);

struct HealthState {
    not_ready: Option<String>,
    checks: Vec<ReadinessCheck>,
    /// Since when a check has kept this node from voting on verdicts.
    cannot_vote_since: Option<Instant>,
    /// Sampled with the checks, but no condition of readiness.
    positions: PositionHistory,
}

impl Default for Health {
    fn default() -> Self {
        let not_ready = Some("the server has just started".to_owned());
        let checks = vec![ReadinessCheck::new("start", not_ready.clone())];
        Self(Arc::new(Mutex::new(HealthState {
            not_ready,
            checks,
            cannot_vote_since: None,
            positions: PositionHistory::default(),
        })))
    }
}

impl Health {
    pub(crate) fn not_ready(&self) -> Option<String> {
        self.0.lock().not_ready.clone()
    }

    pub(crate) fn checks(&self) -> Vec<ReadinessCheck> {
        self.0.lock().checks.clone()
    }

    /// Whether this node has been unable to vote on verdicts for longer than an election takes.
    pub(crate) fn cannot_vote(&self) -> bool {
        self.0.lock().cannot_vote_since.is_some_and(|since| since.elapsed() >= CANNOT_VOTE_THRESHOLD)
    }

    fn set(&self, not_ready: Option<String>, checks: Vec<ReadinessCheck>) {
        let mut state = self.0.lock();
        if state.not_ready != not_ready {
            match &not_ready {
                None => info!("ready"),
                Some(reason) => warn!(reason, "not ready"),
            }
        }
        let can_vote =
            checks.iter().all(|check| !check.is_blocking() || ["drain", "elections"].contains(&check.name));
        state.cannot_vote_since = (!can_vote).then(|| state.cannot_vote_since.unwrap_or_else(Instant::now));
        state.not_ready = not_ready;
        state.checks = checks;
    }
}

impl LocalStatus {
    /// How far this server had applied the log one allowed skew ago.
    pub(crate) fn overdue_position(&self) -> Option<LogPosition> {
        self.health.0.lock().positions.overdue(Instant::now().into_std(), self.skew())
    }

    fn sample_position(&self) {
        let raft = self.contact.consensus.status();
        let position = LogPosition { era: raft.era, index: raft.applied_index };
        self.health.0.lock().positions.record(position, Instant::now().into_std(), self.skew());
    }

    fn skew(&self) -> Duration {
        Duration::from_millis(self.contact.view.parameters().skew.millis())
    }
}

/// Creates the gRPC health service and its reporter. The initial status is "not serving".
pub(crate) async fn reporter() -> (HealthReporter, HealthServer<impl Answers>) {
    let (reporter, server) = tonic_health::server::health_reporter();
    report(&reporter, false).await;
    (reporter, server)
}

async fn report(reporter: &HealthReporter, ready: bool) {
    let status = if ready { ServingStatus::Serving } else { ServingStatus::NotServing };
    let health = HealthService::from_health_reporter(reporter.clone());
    for service in ["", exchange_server::SERVICE_NAME] {
        // tonic-health sends every status that is set to the watchers, but the protocol sends only changes.
        let current = health.check(Request::new(HealthCheckRequest { service: service.to_owned() })).await;
        if !current.is_ok_and(|response| response.get_ref().status() == status.into()) {
            reporter.set_service_status(service, status).await;
        }
    }
}

pub(crate) struct ReadinessMonitor {
    /// The sources of this server's status.
    pub own: LocalStatus,
    pub reporter: HealthReporter,
    pub manager: SystemdNotifier,
    /// Only the current epoch's engine reports the health of the process.
    pub is_current: Arc<AtomicBool>,
}

impl ReadinessMonitor {
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        let RequestCoordinator { consensus, drain, .. } = &self.own.contact;
        let mut disk_problem = None;
        let (mut drain_updates, mut leader_updates) = (drain.watch(), consensus.watch_leader());
        let mut next_disk_probe_at = Instant::now();
        let mut obstacle_probe = BlockingProbe(None);
        let mut awaits_leader_until = Some(Instant::now() + FIRST_LEADER_TIMEOUT);
        loop {
            let run_checks = async {
                if next_disk_probe_at <= Instant::now() {
                    disk_problem = self.probe_disk().await;
                    next_disk_probe_at = ticker::next(DISK_PROBE_INTERVAL);
                }
                awaits_leader_until.take_if(|until| *until <= Instant::now() || consensus.leader().is_some());
                let readiness =
                    self.check_readiness(disk_problem.clone(), awaits_leader_until.is_some()).await;
                self.report_voting_obstacle(&mut obstacle_probe).await;
                readiness
            };
            // A slow disk must not delay telling the health watchers that this server stops: their connections are
            // closed soon afterwards.
            let (not_ready, checks) = tokio::select! {
                () = crate::host::shutdown::wait_for_shutdown(&mut stop) => break,
                readiness = run_checks => readiness,
            };
            gauge!("fairpost_has_leader").set(if consensus.leader().is_some() { 1.0 } else { 0.0 });
            if self.is_current.load(Ordering::Relaxed) {
                report(&self.reporter, not_ready.is_none()).await;
                self.manager.status(&self.status_line(not_ready.as_deref()));
            }
            let next_check_at = ticker::next(if not_ready.is_none() {
                READY_CHECK_INTERVAL
            } else {
                NOT_READY_CHECK_INTERVAL
            });
            self.own.health.set(not_ready, checks);
            self.own.sample_position();
            tokio::select! {
                () = crate::host::shutdown::wait_for_shutdown(&mut stop) => break,
                Ok(()) = leader_updates.changed() => {}
                Ok(()) = drain_updates.changed() => {}
                () = sleep_until(next_check_at) => {}
            }
        }
        if self.is_current.load(Ordering::Relaxed) {
            report(&self.reporter, false).await;
        }
    }

    /// Runs all checks. Returns the most important reason why this server is not ready, if any, and each check's
    /// result.
    async fn check_readiness(
        &self,
        disk_problem: Option<String>,
        awaits_first_leader: bool,
    ) -> (Option<String>, Vec<ReadinessCheck>) {
        let RequestCoordinator { consensus, witness, drain, .. } = &self.own.contact;
        let raft_problem = (!consensus.is_healthy().await).then(|| {
            "Raft does not answer: either it has stopped (see this server's log), or it is blocked on \
             a hung disk"
                .to_owned()
        });
        let (own_member, newest_trust) =
            (self.own.contact.view.member_by_name(&self.own.name), self.own.history.trust());
        let is_removed = own_member
            .is_some_and(|(_, member)| newest_trust.view().member_by_key(member.key_id()).is_none());
        let leader_problem = match consensus.leader() {
            known_leader if is_removed && (known_leader.is_none() || !witness.may_sign()) => {
                Some("this server was removed from the cluster: stop it once `fairpostctl health` is fine")
            }
            None => Some("no leader is known"),
            Some(_) if consensus.leads_without_quorum() => Some(
                "this server is the leader, but no majority answers it: the others may follow another leader",
            ),
            Some(_) => None,
        };
        let clock_problem = consensus.clock_problem();
        let step_down_reason = || {
            let reason =
                consensus.cannot_lead_reason().filter(|_| consensus.is_leader() && clock_problem.is_none());
            reason.map(|reason| reason.to_string())
        };
        let leader_problem = leader_problem.map(str::to_owned).or_else(step_down_reason);
        // In order of importance: the first failure becomes the reason.
        let checks = [
            ("raft", raft_problem),
            ("drain", drain.reason()),
            ("recovery", consensus.recovering().or_else(|| self.own.hand_over.awaits_start())),
            ("leader", leader_problem),
            ("share", witness.cannot_sign_reason()),
            ("clock", clock_problem),
            ("disk", disk_problem),
            ("elections", consensus.barred()),
        ];
        let needs_no_log = !is_removed && !awaits_first_leader && self.can_drive_direct_rounds();
        // A leader's clock check also fails for a log entry from the future.
        let is_about_log = |name| {
            ["leader", "elections"].contains(&name)
                || name == "clock" && consensus.is_leader() && !consensus.is_clock_wrong()
        };
        let checks = checks.map(|(name, reason)| ReadinessCheck {
            is_waived: needs_no_log && is_about_log(name),
            ..ReadinessCheck::new(name, reason)
        });
        let mut by_priority = checks.each_ref();
        if witness.is_closed() && !is_removed {
            // Report the unavailable key share before a missing leader, because an election would not fix it.
            by_priority.swap(3, 4);
        }
        let not_ready =
            by_priority.into_iter().find(|check| check.is_blocking()).and_then(|check| check.because.clone());
        (not_ready, checks.into())
    }

    /// Whether direct rounds are enabled, and this server reaches enough members for them.
    fn can_drive_direct_rounds(&self) -> bool {
        let RequestCoordinator { direct_rounds, peers, view, .. } = &self.own.contact;
        let reachable_members = (0..).zip(view.members()).filter(|(index, _)| !peers.is_unreachable(*index));
        direct_rounds.is_enabled() && reachable_members.count() >= view.quorum().q()
    }

    async fn report_voting_obstacle(&self, probe: &mut BlockingProbe<Option<voting_obstacle::Obstacle>>) {
        let history = self.own.history.clone();
        // A disk that hangs must not hold up the check that reports it.
        match probe.run(DISK_TIMEOUT, move || voting_obstacle::find(&history, clock::now())).await {
            Some(Some(obstacle)) => {
                self.own.conditions.set(ConditionKind::NotVoting, "", obstacle.to_string())
            }
            Some(None) => self.own.conditions.clear(ConditionKind::NotVoting, ""),
            None => {}
        }
    }

    fn status_line(&self, not_ready: Option<&str>) -> String {
        if let Some(reason) = not_ready {
            return format!("not ready: {reason}");
        }
        let RequestCoordinator { consensus, view, .. } = &self.own.contact;
        let leader = consensus.leader().and_then(|leader| usize::try_from(leader.id).ok());
        let leader = leader.and_then(|index| view.members().get(index));
        format!("ready; leader {}", leader.map_or("not known", |member| &member.name))
    }

    async fn probe_disk(&self) -> Option<String> {
        match tokio::time::timeout(DISK_TIMEOUT, self.own.contact.ledger.probe()).await {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some(format!("the disk has not completed a write for {} s", DISK_TIMEOUT.as_secs())),
        }
    }
}

/// A repeated check that occupies at most one blocking thread: a timeout cannot cancel a read from a hung disk.
struct BlockingProbe<T>(Option<JoinHandle<T>>);

impl<T: Send + 'static> BlockingProbe<T> {
    /// Waits for the check that timed out earlier, or else starts `check`. Returns `None` on a timeout or a panic.
    async fn run(&mut self, timeout: Duration, check: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let task = self.0.get_or_insert_with(|| spawn_blocking(check));
        let result = tokio::time::timeout(timeout, task).await.ok()?;
        self.0 = None;
        result.ok()
    }
}

pub(crate) fn describe() {
    metrics::describe_gauge!("fairpost_has_leader", "1 if this server knows a leader.");
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, StreamExt as _};
    use tonic_health::pb::health_check_response::ServingStatus;
    use tonic_health::pb::health_client::HealthClient;

    use super::*;

    #[tokio::test]
    async fn a_node_does_not_serve_before_its_first_check() {
        let (reporter, server) = reporter().await;
        let mut client = HealthClient::new(server);
        for expected in [ServingStatus::NotServing, ServingStatus::Serving] {
            for service in ["", "fairpost.v1.Exchange"] {
                let answer = client.check(HealthCheckRequest { service: service.into() }).await.unwrap();
                assert_eq!(answer.into_inner().status(), expected, "{service:?}");
            }
            report(&reporter, true).await;
        }
    }

    #[tokio::test]
    async fn a_health_watch_gets_only_changes() {
        for service in ["", "fairpost.v1.Exchange"] {
            let (reporter, server) = reporter().await;
            let request = HealthCheckRequest { service: service.into() };
            let mut updates = HealthClient::new(server).watch(request).await.unwrap().into_inner();
            for ready in [false, true, false] {
                report(&reporter, ready).await;
                assert_eq!(updates.next().await.unwrap().unwrap().status() == ServingStatus::Serving, ready);
                report(&reporter, ready).await;
                assert!(updates.next().now_or_never().is_none(), "{service:?} repeats its status");
            }
        }
    }

    #[tokio::test]
    async fn a_hung_probe_starts_no_second_thread() {
        let (release, released) = std::sync::mpsc::channel::<u8>();
        let mut probe = BlockingProbe(None);
        assert_eq!(probe.run(Duration::ZERO, move || released.recv().unwrap()).await, None);
        release.send(1).unwrap();
        assert_eq!(probe.run(Duration::MAX, || 2).await, Some(1));
        assert_eq!(probe.run(Duration::MAX, || 3).await, Some(3));
    }
}
