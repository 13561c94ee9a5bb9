//! `fairpost-gateway backup`, `restore` and `after-restore`.

use std::path::PathBuf;

use clap::Args;
use fairpost_gateway::admin::backup::{self, BackupSummary};
use serde::Serialize;

use super::output::{OutputFormat, print};
use super::{ConfigArgs, Exit, block_on};

const JSON_VERSION: u32 = 1;

/// Back up the database and files into a new directory, consistently, while the gateway runs.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway backup --out /var/lib/gateway-backups/monday\n\n\
                        The backup contains no keys: keep gateway.key, the CAs and the configuration separately. \
                        Exits with 2 if a file that the database refers to is missing.")]
pub(super) struct Backup {
    #[command(flatten)]
    config: ConfigArgs,
    /// The directory for the backup; it must be empty, or not exist.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    #[command(flatten)]
    form: OutputFormat,
}

impl Backup {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read_without_customer_files()?;
        print_summary(self.form, "saved", block_on(Box::pin(backup::save(&config, &self.out)))?)
    }
}

/// Restore a backup into an empty database and file store.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway restore /var/lib/gateway-backups/monday\n\n\
    Run it as the gateway's user, with all gateways stopped. The backup of one kind of database or file store can be \
    restored into another. Exits with 2 if the backup lacks a file.")]
pub(super) struct Restore {
    #[command(flatten)]
    config: ConfigArgs,
    /// The directory that `backup` wrote.
    #[arg(value_name = "DIR")]
    backup: PathBuf,
    #[command(flatten)]
    failure: FailureTimeArgs,
    #[command(flatten)]
    form: OutputFormat,
}

impl Restore {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read_without_customer_files()?;
        block_on(Box::pin(backup::expect_unused_files(&config)))?;
        let restoring = backup::restore_after_failure(&config, &self.backup, self.failure.failed_at);
        print_summary(self.form, "restored", block_on(Box::pin(restoring))?)
    }
}

#[derive(Debug, Args)]
struct FailureTimeArgs {
    /// When the service failed or was stopped, in RFC 3339. Certificates say that the records from the backup until
    /// then are lost, and state an outage afterwards [default: now].
    #[arg(long, value_name = "TIME", value_parser = fairpost_gateway::model::parse_time)]
    failed_at: Option<fairpost::Timestamp>,
}

/// Record that the database was restored with other tools, such as PostgreSQL's or a file system's snapshot.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway after-restore --failed-at 2026-03-02T09:30:00Z\n\n\
    Run it with all gateways stopped. As `restore` does, it records which period is lost, ends the portal's sessions, \
    stops running mailings, and has the gateways ask the cluster before they send a waiting invitation.")]
pub(super) struct AfterRestore {
    #[command(flatten)]
    config: ConfigArgs,
    #[command(flatten)]
    failure: FailureTimeArgs,
}

impl AfterRestore {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read_without_customer_files()?;
        block_on(Box::pin(futures::future::try_join(
            backup::expect_stopped(&config),
            backup::expect_unused_files(&config),
        )))?;
        print(&match block_on(Box::pin(backup::after_restore(&config, self.failure.failed_at)))? {
            Some(lost_period) => {
                format!("The records from {} until {} are lost.\n", lost_period.began, lost_period.ended)
            }
            None => "No gateway has run with this database.\n".to_owned(),
        })?;
        Ok(Exit::Done)
    }
}

#[derive(Serialize)]
struct Report {
    version: u32,
    #[serde(flatten)]
    copied: BackupSummary,
}

fn print_summary(output_format: OutputFormat, verb: &str, summary: BackupSummary) -> anyhow::Result<Exit> {
    let report = Report { version: JSON_VERSION, copied: summary };
    output_format.print(&report, |Report { copied: summary, .. }| {
        let mut text = format!("{verb} {} mails and {} files\n", summary.mails, summary.files);
        if summary.unencrypted_mails > 0 {
            let number = summary.unencrypted_mails;
            text.push_str(&format!(
                "{number} mails stored by an earlier gateway version are not encrypted in this backup\n"
            ));
        }
        text.extend(summary.missing_files.iter().map(|name| format!("missing: {name}\n")));
        text
    })?;
    Ok(if report.copied.missing_files.is_empty() { Exit::Done } else { Exit::Degraded })
}
