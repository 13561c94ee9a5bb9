//! `fairpost-gateway backup`, `restore` and `after-restore`.

use std::collections::HashSet;
use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use fairpost_common::text::printable;
use fairpost_gateway::admin::backup::{self, Aftermath, BackupSummary, Survivors};
use fairpost_gateway::config::Config;
use fairpost_gateway::storage::store::Database;
use fairpost_gateway::storage::store::records::{Recovery, StaleCredential};
use serde::Serialize;

use super::output::{OutputFormat, print};
use super::{ConfigArgs, Exit, block_on, describe_error};

const JSON_VERSION: u32 = 1;

/// Back up the database and files into a new directory, consistently, while the gateway runs.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway backup --out /var/lib/gateway-backups/monday\n\n\
                        The backup contains no keys: keep gateway.key, the CAs and the configuration separately. \
                        Exits with 2 if a file is missing or damaged, or no key decrypts it.")]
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
        print_report(self.form, "saved", block_on(Box::pin(backup::save(&config, &self.out)))?, None)
    }
}

/// Restore a backup into an empty database, and rebuild what has happened since from the surviving files.
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  fairpost-gateway restore /var/lib/gateway-backups/monday --files /var/lib/fairpost-gateway.old/files\n\n\
    Run it as the gateway's user, with all gateways stopped. The backup of one kind of database or file store can be \
    restored into another. Exits with 2 if a file is missing or damaged, no key decrypts it, or an act \
    can't be repeated."
)]
pub(super) struct Restore {
    #[command(flatten)]
    config: ConfigArgs,
    /// The directory that `backup` wrote.
    #[arg(value_name = "DIR")]
    backup: PathBuf,
    /// The gateway's old file store, a directory or an s3:// URL, which is only read [default: what the configured
    /// `files` has].
    #[arg(long, value_name = "LOCATION")]
    files: Option<String>,
    /// Take only the backup, since a thief may have changed the old files. The configured `files` must be empty.
    #[arg(long, conflicts_with = "files")]
    after_theft: bool,
    #[command(flatten)]
    failure: FailureTimeArgs,
    #[command(flatten)]
    form: OutputFormat,
}

impl Restore {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read_without_customer_files()?;
        block_on(Box::pin(backup::expect_unused_files(&config)))?;
        let survivors = match self.files {
            Some(location) => Survivors::At(location),
            None if self.after_theft => Survivors::Distrusted,
            None => Survivors::Configured,
        };
        let restoring = backup::restore_with(&config, &self.backup, &survivors, self.failure.failed_at);
        let (summary, aftermath) = block_on(Box::pin(restoring))?;
        print_report(self.form, "restored", summary, Some(aftermath))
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
    Run it with all gateways stopped. As `restore` does, it rebuilds mails and repeats acts from the configured \
    `files`, records which period is lost, ends the portal's sessions, and stops running mailings. Exits with 2 if an \
    act can't be repeated. After a theft, restore the files too.")]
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
        let aftermath = block_on(Box::pin(backup::after_restore(&config, self.failure.failed_at)))?;
        if aftermath.lost_period.is_none() {
            print("No gateway has run with this database.\n")?;
        }
        print(&render_aftermath(&aftermath))?;
        Ok(if aftermath.recovery.is_complete() { Exit::Done } else { Exit::Degraded })
    }
}

/// Writes the files of the acts that a command has just added. The command has succeeded even if that fails.
pub(super) async fn save_acts(config: &Config, database: Database) {
    if let Err(error) = Box::pin(backup::save_pending_acts(config, database)).await {
        let _ = writeln!(
            std::io::stderr(),
            "fairpost-gateway: a restore would undo this until a running gateway has recorded it among the files: {}",
            describe_error(&error)
        );
    }
}

#[derive(Serialize)]
struct Report {
    version: u32,
    #[serde(flatten)]
    copied: BackupSummary,
    #[serde(flatten)]
    aftermath: Option<Aftermath>,
}

fn print_report(
    output_format: OutputFormat,
    verb: &str,
    copied: BackupSummary,
    aftermath: Option<Aftermath>,
) -> anyhow::Result<Exit> {
    let is_whole = copied.missing_files.is_empty()
        && copied.unchecked_files == 0
        && aftermath.as_ref().is_none_or(|aftermath| aftermath.recovery.is_complete());
    output_format.print(&Report { version: JSON_VERSION, copied, aftermath }, |report| {
        render_summary(verb, &report.copied)
            + &report.aftermath.as_ref().map(render_aftermath).unwrap_or_default()
    })?;
    Ok(if is_whole { Exit::Done } else { Exit::Degraded })
}

fn render_summary(verb: &str, summary: &BackupSummary) -> String {
    let BackupSummary { mails, files, unencrypted_mails, missing_files, damaged_files, unchecked_files } =
        summary;
    let mut text = format!("{verb} {mails} mails and {files} files\n");
    if *unencrypted_mails > 0 {
        text += &format!(
            "{unencrypted_mails} mails stored by an earlier gateway version are not encrypted in this backup\n"
        );
    }
    let damaged_files: HashSet<_> = damaged_files.iter().collect();
    for name in missing_files {
        text += &format!("{}: {name}\n", if damaged_files.contains(name) { "damaged" } else { "missing" });
    }
    if *unchecked_files > 0 {
        text += &format!(
            "{unchecked_files} files were copied, but no key in `keys` decrypts them: add the gateway's earlier key or \
             a recovery key, and run `fairpost-gateway files`\n"
        );
    }
    text
}

fn render_aftermath(aftermath: &Aftermath) -> String {
    let Recovery { rebuilt_mails, repeated_acts, failed_acts, damaged_records, stale_credentials } =
        &aftermath.recovery;
    let mut lines = Vec::new();
    if let Some(period) = &aftermath.lost_period {
        lines.push(format!("The records from {} until {} are lost.", period.began, period.ended));
    }
    if aftermath.has_surviving_files {
        lines.push(format!(
            "From the surviving files: rebuilt {rebuilt_mails} mails, and repeated {repeated_acts} acts."
        ));
    }
    lines.extend(failed_acts.iter().map(|act| format!("Repeat by hand: {}", printable(act))));
    lines.extend(damaged_records.iter().map(|name| {
        format!("damaged: {name} is needed for the mails since the backup. Restore again with an intact copy, if the old store has one")
    }));
    let runbook = "docs/gateway/restore.md#if-the-files-are-lost";
    match aftermath {
        Aftermath { lost_period: None, .. } => {}
        Aftermath { has_surviving_files: false, .. } => lines.push(format!(
            "No surviving files were taken, so that period's mails are lost, and its erasures and revocations undone. \
             Repeat those, and tell all customers: see {runbook}"
        )),
        Aftermath { is_older_than_records: true, .. } => lines.push(format!(
            "The backup is from before 0.10.0. Repeat the erasures and revocations between it and the upgrade, and tell \
             all customers: see {runbook}"
        )),
        Aftermath { files_used_at, .. } => lines.push(format!(
            "A gateway last used these files at {}. If it worked after that, the later mails are lost and the later acts \
             undone: see {runbook}. Otherwise tell only those who are named below.",
            files_used_at.as_deref().unwrap_or("an unknown time")
        )),
    }
    for StaleCredential { owner, id } in stale_credentials {
        lines.push(format!("Tell {owner}: {id} is gone or has its earlier secret, so they need a new one."));
    }
    if !aftermath.lost_mails.is_empty() {
        lines.push(
            "These mails can't be rebuilt. The gateway tells each sender who is a customer:".to_owned(),
        );
        lines.extend(
            aftermath.lost_mails.iter().map(|orphan| format!("    {:.16} {orphan}", orphan.exchange)),
        );
    }
    lines.iter().map(|line| format!("{line}\n")).collect()
}
