//! `fairpost-gateway files`.

use clap::Args;
use fairpost_gateway::storage::store::orphans::Orphan;
use serde::Serialize;

use super::output::OutputFormat;
use super::{ConfigArgs, Exit, block_on};

/// Compare the stored files with the database: list those that are missing, damaged, or belong to no known mail.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway files\n\n\
    Decrypts every mail's files, and of one above 96 MiB only both ends. Deletes nothing. \
    Exits with 2 if it lists any.")]
pub(super) struct AuditFiles {
    #[command(flatten)]
    config: ConfigArgs,
    #[command(flatten)]
    form: OutputFormat,
}

#[derive(Serialize)]
struct Report {
    version: u32,
    unreadable: Vec<String>,
    orphans: Vec<Orphan>,
}

impl AuditFiles {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let report = block_on(async {
            let store = super::mail::open_store(&self.config).await?;
            let mut unreadable = Vec::new();
            store.find_unreadable_files(&mut unreadable).await?;
            Ok(Report { version: 1, unreadable, orphans: store.orphans().await? })
        })?;
        self.form.print(&report, render_report)?;
        Ok(if report.unreadable.is_empty() && report.orphans.is_empty() {
            Exit::Done
        } else {
            Exit::Degraded
        })
    }
}

fn render_report(Report { unreadable, orphans, .. }: &Report) -> String {
    let mut lines: Vec<_> = unreadable.iter().map(|name| format!("missing or damaged: {name}")).collect();
    for orphan in orphans {
        lines.push(format!("not in the database: {orphan}"));
        lines.extend(orphan.files.iter().map(|name| format!("    {name}")));
    }
    let (unreadable, orphans) = (unreadable.len(), orphans.len());
    lines.push(format!(
        "{unreadable} files are missing or damaged, and {orphans} mails have files but no row\n"
    ));
    lines.join("\n")
}
