//! `fairpostctl doctor`, and the options that it shares with `debug bundle`.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser};
use fairpost_ops::cluster::{Cluster, newest_trust};
use fairpost_ops::doctor::{self, CheckTargets, Finding, Report, Severity};
use fairpost_ops::storage;
use futures::future::join_all;

use crate::RunCommand;
use crate::cli::{ClusterFileArgs, DEGRADED, ExitError, OutputArgs, block_on};

/// Diagnose problems with a server, its machine or its cluster, and suggest fixes.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:\n  fairpostctl doctor --config /etc/fairpost/n1/fairpostd.toml\n  \
        fairpostctl doctor --dir demo --all\n\n\
        Nothing is changed, except that servers repair the damage that --scrub finds.\n\n\
        Exit codes: 0 no problems, 1 error, 2 problems found, 64 wrong usage.")]
pub(crate) struct Doctor {
    // The servers and the cluster to check.
    #[command(flatten)]
    patient: CheckTargetArgs,
    /// Also show the checks that passed.
    #[arg(long)]
    all: bool,
    /// Also have the running servers read all of their databases, and wait for the result.
    #[arg(long)]
    scrub: bool,
    #[command(flatten)]
    output: OutputArgs,
}

/// Options that select what `doctor` checks and `debug bundle` collects.
#[derive(Debug, Args)]
pub(crate) struct CheckTargetArgs {
    /// The configuration of a server on this machine; repeatable [default: those in --dir].
    #[arg(long, value_name = "FILE")]
    config: Vec<PathBuf>,
    #[command(flatten)]
    files: ClusterFileArgs,
    /// How many seconds to wait for a member.
    #[arg(long, value_name = "SECONDS", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=300))]
    timeout: u64,
}

impl RunCommand for Doctor {
    /// Checks the servers and the cluster that the flags select (`patient`).
    fn run(self) -> anyhow::Result<ExitCode> {
        let targets = self.patient.targets()?;
        let scrub_findings = if self.scrub { block_on(scrub(&targets))? } else { Vec::new() };
        let report =
            Report::new([block_on(doctor::run(&targets, fairpost::now()))?.checks, scrub_findings].concat());
        self.output.show(&report, |report| doctor::render(report, self.all))?;
        Ok(if report.worst > Severity::Note { DEGRADED.into() } else { ExitCode::SUCCESS })
    }
}

/// Without an operator's key, only the servers on this machine can be told to scrub.
async fn scrub(targets: &CheckTargets) -> Vec<Finding> {
    let members = match &targets.cluster {
        Some(cluster) => {
            let trust = newest_trust(cluster.trust.clone(), targets.request_timeout).await;
            storage::scrub(cluster, trust.view().members()).await.members
        }
        None => {
            join_all(targets.configs.iter().map(|path| storage::scrub_local(path, targets.request_timeout)))
                .await
                .concat()
        }
    };
    members.iter().map(storage::MemberStorage::finding).collect()
}

impl CheckTargetArgs {
    pub(super) fn targets(&self) -> anyhow::Result<CheckTargets> {
        let timeout = Duration::from_secs(self.timeout);
        let cluster =
            self.trust_and_key_paths()?.map(|(trust, operator)| Cluster::open(&trust, &operator, timeout));
        let cluster = cluster.transpose()?;
        let configs = self.configs();
        if configs.is_empty() && cluster.is_none() {
            let problem = "nothing to check: specify --config, --dir, or --cluster and --operator";
            return Err(ExitError::usage(problem).into());
        }
        Ok(CheckTargets { configs, cluster, request_timeout: timeout })
    }

    /// The files that the flags name. Environment variables fill in the others, unless `--config` is given.
    fn files(&self) -> ClusterFileArgs {
        if self.config.is_empty() { self.files.with_env_defaults() } else { self.files.clone() }
    }

    /// The configurations of nodes.
    fn configs(&self) -> Vec<PathBuf> {
        if !self.config.is_empty() {
            return self.config.clone();
        }
        let Some(folders) = self.files().dir.and_then(|dir| std::fs::read_dir(dir).ok()) else {
            return vec![];
        };
        let configs = folders.filter_map(|folder| Some(folder.ok()?.path().join(fairpost_ops::node::CONFIG)));
        let mut configs: Vec<PathBuf> = configs.filter(|path| path.is_file()).collect();
        configs.sort();
        configs
    }

    /// The trust file and the operator's key, if both are specified or found in `--dir`.
    fn trust_and_key_paths(&self) -> Result<Option<(PathBuf, PathBuf)>, ExitError> {
        let files = self.files();
        let file = |explicit_path: &Option<PathBuf>, name: &str| {
            explicit_path
                .clone()
                .or_else(|| Some(files.dir.as_ref()?.join(name)).filter(|path| path.exists()))
        };
        let operator = file(&files.operator, "operator/operator.key");
        if self.files.cluster.is_some() && operator.is_none() {
            return Err(ExitError::usage("--cluster requires --operator"));
        }
        Ok(file(&files.cluster, "cluster.trust").zip(operator))
    }
}
