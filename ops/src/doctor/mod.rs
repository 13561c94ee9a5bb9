//! Diagnoses problems with a server, its machine or its cluster, and suggests fixes.
//!
//! # Specification
//!
//! Each check has one of four results: *ok*; a *note*, which may be harmless; a *warning*, which should be fixed soon;
//! or a *failure*, which stops the server or the cluster from working now. Every result but *ok* comes with advice.
//! Nothing is changed: the disk test writes to an unnamed temporary file.
//!
//! | module | what is checked |
//! |---|---|
//! | `files` | configuration, keys, file modes, the key share, the witness database, certificates |
//! | `machine` | disk space and speed, kernel limits, time service, ports, the advertised address |
//! | `cluster` | each member's reachability, readiness, version and clock; quorum and alarms |

mod cluster;
mod files;
mod machine;

use std::path::PathBuf;
use std::time::Duration;

pub use fairpost::internal::diagnostic_report::{Finding, Report, Severity};
use fairpost_proto::ids::Timestamp;

use crate::cluster::{Cluster, newest_trust_from};
use crate::status::survey;
use crate::{local_servers, settings, table};

/// The report as a table. Checks that passed are listed only with `all`, and only if another one did not.
pub fn render(report: &Report, all: bool) -> String {
    if report.worst == Severity::Ok {
        return report.summary(all);
    }
    let header = ["", "CHECK", "OF", "FOUND"].map(str::to_owned);
    let rows = report.shown(all).map(|check| {
        [check.level.label().into(), check.check.into(), check.subject.clone(), check.found.clone()]
    });
    let table = table::text(std::iter::once(header).chain(rows));
    let mut lines = table.lines();
    let mut text = format!("{}\n", lines.next().unwrap_or_default());
    text.extend(report.shown(all).zip(lines).map(|(check, line)| check.with_advice(line)));
    text + &report.summary(all)
}

/// The servers and the cluster to check.
pub struct CheckTargets {
    /// Configurations of nodes on this machine.
    pub configs: Vec<PathBuf>,
    /// The cluster, with the credentials for querying its members.
    pub cluster: Option<Cluster>,
    /// How long to wait for a member.
    pub request_timeout: Duration,
}

/// Runs all checks.
pub async fn run(targets: &CheckTargets, now: Timestamp) -> Report {
    let mut findings = Vec::new();
    let mut cluster_as_local_member: Option<Cluster> = None;
    let mut servers = Vec::new();
    for path in &targets.configs {
        match local_servers::running(path) {
            Ok(running) => servers.extend(running.into_iter().map(|server| (path, server))),
            Err(retired) => findings.push(Finding::new(
                Severity::Note,
                "configuration",
                "",
                retired.to_string(),
                "stop the server's systemd unit",
            )),
        }
    }
    for (path, server) in &servers {
        let config = match local_servers::load(path, server) {
            Ok(config) => config,
            Err(error) => {
                let (message, advice) = (
                    error.to_string(),
                    "fix the configuration; `fairpostctl config show` shows where each value comes from",
                );
                findings.push(Finding::new(
                    Severity::Failure,
                    "configuration",
                    &path.display().to_string(),
                    message,
                    advice,
                ));
                continue;
            }
        };
        findings.extend(files::check_all(path, &config, now));
        findings.extend(
            machine::check_all(&config, files::advertised_address(server, &config), targets.request_timeout)
                .await,
        );
        // Without an operator key, query the cluster with a local member's identity key. Its newest epoch is used,
        // because that trust file includes all earlier ones.
        if targets.cluster.is_none()
            && let Ok(mut cluster) = Cluster::open(&config.trust, &config.identity, targets.request_timeout)
        {
            cluster.trust = settings::own_trust(&config).unwrap_or(cluster.trust);
            if cluster_as_local_member.as_ref().is_none_or(|previous| {
                previous.view().epoch() < cluster.view().epoch()
                    && !previous.trust.conflicts_with(&cluster.trust)
            }) {
                cluster_as_local_member = Some(cluster);
            }
        }
    }
    if !targets.configs.is_empty() {
        findings.extend(machine::check_time_service());
    }
    if let Some(cluster_as_local_member) = &mut cluster_as_local_member {
        let (trust, conflict) =
            newest_trust_from(None, cluster_as_local_member.trust.clone(), targets.request_timeout).await;
        cluster_as_local_member.trust = trust;
        let advice = "stop this server if it is from before that recovery";
        findings
            .extend(conflict.map(|conflict| {
                Finding::new(Severity::Warning, "cluster", "", conflict.to_string(), advice)
            }));
    }
    if let Some(cluster) = &targets.cluster {
        // The status query below uses the given trust file, not the newest, so that it reports an outdated one.
        let (_, conflict) = newest_trust_from(None, cluster.trust.clone(), targets.request_timeout).await;
        let advice = "specify that file with --cluster, and stop any server from before that recovery";
        findings
            .extend(conflict.map(|conflict| {
                Finding::new(Severity::Warning, "cluster", "", conflict.to_string(), advice)
            }));
    }
    match targets.cluster.as_ref().or(cluster_as_local_member.as_ref()) {
        Some(cluster) => match survey(cluster).await {
            Ok(status) => findings.extend(cluster::check_all(&cluster.trust, &status, now)),
            Err(rejection) => findings.push(Finding::new(
                Severity::Failure,
                "cluster",
                "",
                rejection.to_string(),
                "specify the key of one of the cluster's operators with --operator",
            )),
        },
        None => findings.push(Finding::new(
            Severity::Note,
            "cluster",
            "",
            "the members were not queried, because no trust file and operator key are available",
            "the trust file is expected to be missing before the key ceremony; otherwise see the findings above",
        )),
    }
    Report::new(findings)
}

#[cfg(test)]
mod tests;
