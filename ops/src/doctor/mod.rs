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

use fairpost_node::config::Config;
use fairpost_proto::ids::Timestamp;
use serde::Serialize;

use crate::cluster::{Cluster, newest_trust};
use crate::status::survey;
use crate::{local_epochs, settings, table};

/// The version of the JSON form.
const VERSION: u32 = 1;

/// The severity of a check's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// As it should be.
    Ok,
    /// Worth knowing; it need not be wrong.
    Note,
    /// To be mended in time.
    Warning,
    /// It keeps the node or the cluster from its work.
    Failure,
}

impl Severity {
    const fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Failure => "FAILURE",
        }
    }
}

/// What one check found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Check {
    /// What was looked at, in a word or two.
    pub check: &'static str,
    /// Whose: a node's name, or empty for the whole cluster.
    pub subject: String,
    /// How bad it is.
    pub level: Severity,
    /// What was found.
    pub found: String,
    /// What to do; empty if nothing.
    pub advice: String,
}

impl Check {
    fn ok(check: &'static str, subject: &str, found: impl Into<String>) -> Self {
        Self {
            check,
            subject: subject.into(),
            level: Severity::Ok,
            found: found.into(),
            advice: String::new(),
        }
    }

    fn bad(
        level: Severity,
        check: &'static str,
        subject: &str,
        found: impl Into<String>,
        advice: impl Into<String>,
    ) -> Self {
        Self { check, subject: subject.into(), level, found: found.into(), advice: advice.into() }
    }
}

/// Serialised, the JSON form of `fairpostctl doctor`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Version of this form: 1.
    pub version: u32,
    /// The worst of all.
    pub worst: Severity,
    /// What was found, in the order in which it was looked at.
    pub checks: Vec<Check>,
}

impl Report {
    fn new(checks: Vec<Check>) -> Self {
        let worst = checks.iter().map(|check| check.level).max().unwrap_or(Severity::Ok);
        Self { version: VERSION, worst, checks }
    }

    /// For people: what is wrong in full; what is not, where it is wanted.
    pub fn table(&self, all: bool) -> String {
        let head = ["", "CHECK", "OF", "FOUND"].map(str::to_owned);
        let shown = self.checks.iter().filter(|check| all || check.level > Severity::Ok);
        let rows = shown.map(|check| {
            [check.level.word().into(), check.check.into(), check.subject.clone(), check.found.clone()]
        });
        let lines = table::text(std::iter::once(head).chain(rows));
        let mut text = String::new();
        let shown = self.checks.iter().filter(|check| all || check.level > Severity::Ok);
        let advice = std::iter::once("").chain(shown.map(|check| check.advice.as_str()));
        for (line, advice) in lines.lines().zip(advice) {
            text.push_str(line);
            text.push('\n');
            if !advice.is_empty() {
                text.push_str(&format!("         -> {advice}\n"));
            }
        }
        let fine = self.checks.iter().filter(|check| check.level == Severity::Ok).count();
        let count = self.checks.len();
        match self.worst {
            Severity::Ok => format!("all {count} checks are ok\n"),
            _ if all => text,
            _ => format!("{text}\n{fine} of {count} checks are ok; --all shows them\n"),
        }
    }
}

/// The servers and the cluster to check.
pub struct CheckTargets {
    /// Configurations of nodes on this machine.
    pub configs: Vec<PathBuf>,
    /// The cluster, and who asks its members.
    pub cluster: Option<Cluster>,
    /// How long to wait for a member.
    pub patience: Duration,
}

/// Looks at all of it.
pub async fn run(subject: &CheckTargets, now: Timestamp) -> Report {
    let mut checks = Vec::new();
    let mut own: Option<Cluster> = None;
    let mut servers = Vec::new();
    for path in &subject.configs {
        match local_epochs::running(path) {
            Ok(running) => servers.extend(running),
            Err(retired) => checks.push(Check::bad(
                Severity::Note,
                "configuration",
                "",
                retired.to_string(),
                "stop the server's systemd unit",
            )),
        }
    }
    for path in &servers {
        let config = match Config::load_from_outside(path) {
            Ok(config) => config,
            Err(error) => {
                let (found, advice) = (
                    error.to_string(),
                    "fix the configuration; `fairpostctl config show` shows where each value comes from",
                );
                checks.push(Check::bad(
                    Severity::Failure,
                    "configuration",
                    &path.display().to_string(),
                    found,
                    advice,
                ));
                continue;
            }
        };
        checks.extend(files::look(path, &config, now));
        checks.extend(machine::look(&config, files::advertised(path, &config), subject.patience).await);
        // A member may ask the others as well: by its newest server, from which all earlier ones are found.
        if subject.cluster.is_none()
            && let Ok(mut cluster) = Cluster::open(&config.trust, &config.identity, subject.patience)
        {
            cluster.trust = settings::own_trust(&config).unwrap_or(cluster.trust);
            if own.as_ref().is_none_or(|own| own.view().epoch() < cluster.view().epoch()) {
                own = Some(cluster);
            }
        }
    }
    if !subject.configs.is_empty() {
        checks.extend(machine::time_service());
    }
    if let Some(own) = &mut own {
        own.trust = newest_trust(own.trust.clone(), subject.patience).await;
    }
    match subject.cluster.as_ref().or(own.as_ref()) {
        Some(cluster) => match survey(cluster).await {
            Ok(status) => checks.extend(cluster::look(&cluster.trust, &status, now)),
            Err(stranger) => checks.push(Check::bad(
                Severity::Failure,
                "cluster",
                "",
                stranger.to_string(),
                "specify the key of one of the cluster's operators with --operator",
            )),
        },
        None => checks.push(Check::bad(
            Severity::Note,
            "cluster",
            "",
            "the members were not queried, because no trust file and operator key are available",
            "this is expected before the key ceremony; otherwise see the findings above",
        )),
    }
    Report::new(checks)
}

#[cfg(test)]
mod tests;
