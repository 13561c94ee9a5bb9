//! `fairpostctl audit`: verify and compare all members' evidence logs.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::anyhow;
use clap::Parser;
use fairpost::internal::interrupt;
use fairpost_common::output::{json, print};
use fairpost_ops::audit::{self, AuditInput, LogDirectory, Report};
use fairpost_ops::cluster::Cluster;
use fairpost_ops::{evidence, misbehavior, settings};

use crate::RunCommand;
use crate::cli::{
    ClusterFileArgs, ExitError, OutputArgs, ProgressBar, TEMPORARY_FAILURE, block_on, print_stderr, runtime,
};

/// Verify and compare the evidence logs of all members and epochs.
#[derive(Debug, Parser)]
#[command(after_help = "Example:\n  fairpostctl audit --dir demo --proofs proofs --report audit.json\n  \
    fairpostctl audit --cluster demo/cluster.trust --evidence n1.evidence n2.evidence\n\n\
    Exit codes: 0 all logs are valid and agree, 1 error, 2 some logs could not be fetched or compared, an epoch or \
    proofs are missing, or none was fetched, 4 a log is invalid, servers contradict each other, or misconduct is \
    proven, 64 wrong usage, 75 no server answered, or interrupted.")]
pub(crate) struct Audit {
    #[command(flatten)]
    files: ClusterFileArgs,
    /// How long to wait for a member's answer, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=300))]
    timeout: u64,
    /// Audit these exported logs or backup files offline; no operator key is required.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    evidence: Vec<PathBuf>,
    /// Audit only this epoch [default: all].
    #[arg(long, value_name = "NUMBER", conflicts_with = "evidence")]
    epoch: Option<u32>,
    /// Keep the fetched logs in this directory, and resume an interrupted audit from it [default: a temporary
    /// directory].
    #[arg(long, value_name = "DIR", conflicts_with = "evidence")]
    keep: Option<PathBuf>,
    /// Write proofs of misconduct into this directory, for `fairpost verify`.
    #[arg(long, value_name = "DIR")]
    proofs: Option<PathBuf>,
    /// Also write the report to this file as JSON; - writes it to standard output instead of the table.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

impl RunCommand for Audit {
    fn run(self) -> anyhow::Result<ExitCode> {
        self.report.as_deref().map(fairpost::output_guard::check).transpose()?;
        let files = self.files.with_env_defaults();
        let trust = settings::read_trust(&files.trust_path()?)?;
        let (mut report, folder) = if self.evidence.is_empty() {
            files.operator_key_path().map_err(|_| {
                ExitError::usage("specify an operator key with --operator, or exported logs with --evidence")
            })?;
            let cluster = files.open(Duration::from_secs(self.timeout))?;
            if !cluster.view().constitution().auditors.is_empty() {
                block_on(cluster.check_evidence_access())??;
            }
            let folder = LogDirectory::new(self.keep.as_deref()).map_err(|error| match &self.keep {
                Some(path) => anyhow!("can't create a directory for the logs at {}: {error}", path.display()),
                None => anyhow!(
                    "can't create a directory for the logs in {}: {error}; set TMPDIR, or use --keep",
                    std::env::temp_dir().display()
                ),
            })?;
            (fetch_and_audit(&cluster, &folder, self.epoch)?, Some(folder))
        } else {
            let sources = self.evidence.iter().map(|path| {
                let name = path.display().to_string();
                AuditInput { name, path: path.clone(), node: None }
            });
            let sources: Vec<AuditInput> = sources.collect();
            let evidence_directories = self.evidence.iter().filter_map(|path| path.parent());
            let trust = BTreeSet::from_iter(evidence_directories)
                .into_iter()
                .fold(trust, |trust, dir| evidence::newer_trust(&trust, dir));
            (with_progress_bar(|progress| audit::audit(&trust, &sources, progress))?, None)
        };
        if let Some(folder) = &self.proofs {
            write_proofs(folder, &mut report)?;
        }
        if self.report.as_deref() == Some(Path::new("-")) {
            print(&json(&report)?)?;
        } else {
            if let Some(path) = &self.report {
                fs::write(path, json(&report)?).map_err(|error| anyhow!("{}: {error}", path.display()))?;
            }
            self.output.show(&report, audit::table)?;
        }
        if let Some(folder) = folder {
            folder.finish().map_err(|error| anyhow!("{}: {error}", folder.path().display()))?;
        }
        Ok(report.state.exit_code().into())
    }
}

/// Fetches and audits the members' current logs, and adds their accusations against each other.
fn fetch_and_audit(cluster: &Cluster, folder: &LogDirectory, epoch: Option<u32>) -> anyhow::Result<Report> {
    let bar = ProgressBar::default();
    let draw = |label: &str, done: u64, total: u64| bar.draw(&format!("fetching {label}"), done, total);
    let fetched = block_on(audit::fetch(cluster, folder.path(), epoch, &draw))?;
    bar.clear();
    let fetched = fetched.map_err(|error| ExitError::new(error.exit_code(), error))?;
    exit_when_interrupted(folder.temporary())?;
    let responses = block_on(misbehavior::ask(cluster, None))??;
    let proofs = block_on(misbehavior::kept_proofs(cluster, &responses))??;
    let mut report = with_progress_bar(|progress| audit::audit_fetched(&cluster.trust, &fetched, progress))?;
    report.blame(&cluster.trust, &responses, &proofs);
    block_on(report.count_lost_proofs(cluster, &fetched))?;
    Ok(report)
}

fn with_progress_bar<T>(audit: impl FnOnce(&dyn Fn(u64)) -> T) -> T {
    let bar = ProgressBar::default();
    let report = audit(&|done| bar.draw("verifying", done, 0));
    bar.clear();
    report
}

/// Exits the process on an interrupt, after removing `folder`. Once a signal handler has been installed, the signal no
/// longer terminates the process by default, so something must keep listening for it.
pub(super) fn exit_when_interrupted(folder: Option<&Path>) -> io::Result<()> {
    let folder = folder.map(Path::to_owned);
    let runtime = runtime()?;
    std::thread::spawn(move || {
        if runtime.block_on(interrupt::wait()).is_ok() {
            folder.iter().for_each(|folder| _ = fs::remove_dir_all(folder));
            print_stderr("interrupted; run the same command again");
            std::process::exit(TEMPORARY_FAILURE.into());
        }
    });
    Ok(())
}

/// Writes each proof of misconduct to a new file, without overwriting any.
fn write_proofs(folder: &Path, report: &mut Report) -> anyhow::Result<()> {
    fs::create_dir_all(folder).map_err(|error| anyhow!("{}: {error}", folder.display()))?;
    for convicted in &mut report.convicted {
        let candidate_paths = (1_u32..).map(|number| match number {
            1 => folder.join(format!("{}.proof", convicted.stem)),
            number => folder.join(format!("{}-{number}.proof", convicted.stem)),
        });
        for path in candidate_paths {
            match fs::File::create_new(&path) {
                Ok(mut file) => {
                    file.write_all(&convicted.proof)
                        .map_err(|error| anyhow!("{}: {error}", path.display()))?;
                    convicted.file = Some(path.display().to_string());
                    break;
                }
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(anyhow!("{}: {error}", path.display())),
            }
        }
    }
    Ok(())
}
