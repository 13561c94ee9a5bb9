//! `fairpost-gateway journal`.

use anyhow::ensure;
use clap::Args;
use fairpost::Timestamp;
use fairpost_gateway::frontends::api::keys::read_owner;
use fairpost_gateway::model::parse_time;
use fairpost_gateway::storage::store::Database;
use fairpost_gateway::storage::store::journal::JournalEntry;

use super::output::OutputFormat;
use super::{ConfigArgs, Exit, block_on};

const JSON_VERSION: u32 = 1;

/// List what administrators and the support desk have done, the oldest first.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway journal --from 2026-01-01 --target example.org\n\n\
    An entry is written before its command acts, so the command may still have failed. After a restore, only the log \
    has the entries since the backup.")]
pub(super) struct Journal {
    #[command(flatten)]
    config: ConfigArgs,
    /// Only entries from this day (UTC) or time on.
    #[arg(long, value_name = "DATE", value_parser = parse_time)]
    from: Option<Timestamp>,
    /// Only entries before this day (UTC) or time.
    #[arg(long, value_name = "DATE", value_parser = parse_time)]
    before: Option<Timestamp>,
    /// Only entries that name this address, this domain or its addresses, or this ID.
    #[arg(long)]
    target: Option<String>,
    #[command(flatten)]
    form: OutputFormat,
}

impl Journal {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read_without_customer_files()?;
        let mut entries = block_on(Box::pin(async {
            let database = Database::inspect_existing(&config.database()).await?;
            ensure!(
                database.has_journal().await?,
                "the database is from a version that kept no journal: `fairpost-gateway migrate` starts one"
            );
            Ok(database.journal(self.from, self.before).await?)
        }))?;
        if let Some(raw_target) = &self.target {
            // Entries have international domains in their ASCII form.
            let owner = read_owner(raw_target).ok().map(|owner| owner.to_string());
            entries.retain(|entry| owner.iter().chain([raw_target]).any(|target| entry.concerns(target)));
        }
        let report = serde_json::json!({"version": JSON_VERSION, "entries": entries});
        self.form.print(&report, |_| entries.iter().map(render_entry).collect())?;
        Ok(Exit::Done)
    }
}

fn render_entry(
    JournalEntry { time, user, machine, command, options, target, related, .. }: &JournalEntry,
) -> String {
    let related = if related.is_empty() { String::new() } else { format!("({})", related.join(", ")) };
    let words = [command, options, target, &related].map(String::as_str);
    let words: Vec<_> = words.into_iter().filter(|word| !word.is_empty()).collect();
    format!("{:<24}  {user}  {machine}  {}\n", time.to_string(), words.join(" "))
}
