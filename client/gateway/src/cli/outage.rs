//! `fairpost-gateway outage`.

use clap::Subcommand;
use fairpost::Timestamp;
use fairpost_gateway::model::{Outage, OutageKind, OutageRecord, parse_time};
use fairpost_gateway::services::journal::Action;
use serde_json::json;

use super::mail::{open_store, open_store_with_dry_run};
use super::output::{OutputFormat, print};
use super::{ConfigArgs, Exit, block_on};

/// List, declare or correct the outages that certificates state.
#[derive(Debug, Subcommand)]
pub(super) enum Subcommands {
    /// Show all records with their IDs, the oldest first. An outage that still lasts ends at the present time.
    #[command(after_help = "Example:\n  fairpost-gateway outage list")]
    List {
        #[command(flatten)]
        config: ConfigArgs,
        #[command(flatten)]
        form: OutputFormat,
    },
    /// Declare an outage that the gateway could not see, such as one of the web server. It can be corrected, but
    /// never removed.
    #[command(
        after_help = "Example:\n  fairpost-gateway outage add --from 2026-03-02T09:30:00+01:00 --until \
        2026-03-02T17:00:00+01:00 --reason 'expired TLS certificate'\n\n\
        It is stated for every mail that was open then. Those that have ended get a new certificate, which is mailed \
        to the sender if the mail was not answered."
    )]
    Add {
        #[command(flatten)]
        config: ConfigArgs,
        /// When it began, in RFC 3339. A date alone is 00:00 UTC.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        from: Timestamp,
        /// When it ended.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        until: Timestamp,
        /// What failed, in up to 150 characters. Senders and recipients see it.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
        /// Only show its length, and the number of new certificates.
        #[arg(long)]
        dry_run: bool,
    },
    /// Correct a record. It stays in the list and on certificates, marked as corrected.
    #[command(
        after_help = "Example:\n  fairpost-gateway outage correct 3f6b0c7e91d2 --reason 'only a test system \
        was down'\n\n\
        Without --from and --until, it says that there was no outage. Mails get new certificates as with `add`."
    )]
    Correct {
        #[command(flatten)]
        config: ConfigArgs,
        /// The record's ID, as `outage list` shows it.
        id: String,
        /// When the outage really began, in RFC 3339.
        #[arg(long, value_name = "TIME", value_parser = parse_time, requires = "until")]
        from: Option<Timestamp>,
        /// When it really ended.
        #[arg(long, value_name = "TIME", value_parser = parse_time, requires = "from")]
        until: Option<Timestamp>,
        /// Why the record was wrong, in up to 150 characters. Senders and recipients see it.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Only show the new length, and the number of new certificates.
        #[arg(long)]
        dry_run: bool,
    },
}

impl Subcommands {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        block_on(async {
            match self {
                Self::List { config, form: output_format } => {
                    print_records(output_format, &open_store(&config).await?.outage_records().await?)
                }
                Self::Add { config, from, until, reason, dry_run } => {
                    let outage = Outage { began: from, ended: until, reason: reason.unwrap_or_default() };
                    let store = open_store_with_dry_run(&config, dry_run).await?;
                    let mut affected_mails = store.preview_outage(&outage).await?;
                    if !dry_run {
                        let action = Action::new("outage add", format!("{from}/{until}"));
                        action.record(store.database()).await?;
                        affected_mails = store.declare_outage(&outage).await?;
                    }
                    print_result("outage", Some((from, until)), affected_mails, dry_run)
                }
                Self::Correct { config, id, from, until, reason, dry_run } => {
                    let store = open_store_with_dry_run(&config, dry_run).await?;
                    // Do a dry run first, so that a refused correction leaves no journal entry.
                    let mut affected_mails =
                        store.correct_outage(&id, from.zip(until), &reason, true).await?;
                    if !dry_run {
                        let action = Action::new("outage correct", &id).option("--from", from);
                        action.option("--until", until).record(store.database()).await?;
                        affected_mails = store.correct_outage(&id, from.zip(until), &reason, false).await?;
                    }
                    print_result("correction", from.zip(until), affected_mails, dry_run)
                }
            }
        })?;
        Ok(Exit::Done)
    }
}

fn print_result(
    record_kind: &str,
    period: Option<(Timestamp, Timestamp)>,
    affected_mails: u64,
    is_dry_run: bool,
) -> anyhow::Result<()> {
    print(&if is_dry_run {
        format!(
            "Nothing was recorded. New certificates that the {record_kind} would queue: {affected_mails}.\n"
        )
    } else {
        format!("The {record_kind} is on record. New certificates queued: {affected_mails}.\n")
    })?;
    let Some((from, until)) = period else { return Ok(()) };
    let minutes = until.distance(from).millis().div_ceil(60_000);
    print(&format!("Length: {} days, {} h {} min.\n", minutes / 1440, minutes / 60 % 24, minutes % 60))
}

fn print_records(output_format: OutputFormat, records: &[OutageRecord]) -> anyhow::Result<()> {
    let rows = records.iter().map(|record| {
        let Outage { began, ended, reason } = &record.outage;
        let correction =
            record.correction.as_ref().map(|(at, reason)| json!({"time": at.to_string(), "reason": reason}));
        json!({
            "from": began.to_string(), "until": ended.to_string(), "reason": reason,
            "id": record.id(), "type": record.kind.step().name(), "correction": correction,
        })
    });
    output_format.print(&json!({"version": 1, "outages": rows.collect::<Vec<_>>()}), |_| match records {
        [] => "No outage is on record.\n".to_owned(),
        _ => records.iter().map(render_record).collect(),
    })
}

fn render_record(record: &OutageRecord) -> String {
    let note = match &record.correction {
        Some((at, reason)) => format!("; corrected at {at}: {reason}"),
        None if record.kind == OutageKind::RecordsLost => "; records lost in a restore".to_owned(),
        None => String::new(),
    };
    let id = record.id().map_or("still lasts".to_owned(), |id| format!("ID {id}"));
    format!("{} ({id}{note})\n", record.outage.detail())
}
