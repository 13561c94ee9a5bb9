//! `fairpost-gateway export`.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use fairpost::Timestamp;
use fairpost_gateway::Gateway;
use fairpost_gateway::api::keys::read_owner;
use fairpost_gateway::export::{ExportSummary, export};
use fairpost_gateway::journal::Action;
use fairpost_gateway::model::parse_time;
use fairpost_gateway::store::paginated_queries::MailFilter;
use serde::Serialize;

use super::output::OutputFormat;
use super::{ConfigArgs, Exit, OwnerArgs, block_on};

/// The version of the JSON form.
const JSON_VERSION: u32 = 1;

/// Export a customer's delivery certificates and proofs into a new directory, with each mail's JSON and a CSV index.
#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("content").required(true),
    after_help = "Example:\n  fairpost-gateway export --without-content --out evidence example.org\n\n\
    The files are not encrypted. Exits with 2 if one is missing, such as a certificate that can't be sealed now."
)]
pub(super) struct Export {
    #[command(flatten)]
    config: ConfigArgs,
    /// A customer's address, or a customer domain.
    owner: String,
    /// The directory for the export; it must be empty, or not exist.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Only mails submitted from this day (UTC) or time on.
    #[arg(long, value_name = "DATE", value_parser = parse_time)]
    from: Option<Timestamp>,
    /// Only mails submitted before this day (UTC) or time.
    #[arg(long, value_name = "DATE", value_parser = parse_time)]
    before: Option<Timestamp>,
    /// Include subjects and letters, also those that nobody has accepted. No retention or erasure reaches this copy.
    #[arg(long, group = "content")]
    with_content: bool,
    /// Leave out subjects and letters, also where they are still kept.
    #[arg(long, group = "content")]
    without_content: bool,
    #[command(flatten)]
    account: OwnerArgs,
    #[command(flatten)]
    form: OutputFormat,
}

#[derive(Serialize)]
struct ExportReport {
    version: u32,
    #[serde(flatten)]
    exported: ExportSummary,
}

impl Export {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read()?;
        // The owner need not be a customer any more: a former customer's evidence is still kept.
        let owner = read_owner(&self.owner)?;
        let filter =
            MailFilter { created_from: self.from, created_before: self.before, ..MailFilter::default() };
        let summary = block_on(Box::pin(async {
            let gateway = Gateway::open_existing(config).await?;
            let filter = MailFilter {
                tenure: Some(self.account.ownership_period(&gateway, owner.domain()).await?),
                ..filter
            };
            let action = Action::new("export", &owner)
                .option("--from", self.from)
                .option("--before", self.before)
                .option("--former", self.account.former)
                .flag("--with-content", self.with_content)
                .flag("--without-content", self.without_content);
            action.record(gateway.store.database()).await?;
            export(&gateway, &owner, &filter, self.with_content, &self.out).await
        }))?;
        let report = ExportReport { version: JSON_VERSION, exported: summary };
        self.form.print(&report, |ExportReport { exported: summary, .. }| {
            let missing: String =
                summary.missing_files.iter().map(|file| format!("missing: {file}\n")).collect();
            format!("exported {} mails of {owner} with {} files\n{missing}", summary.mails, summary.files)
        })?;
        Ok(if report.exported.missing_files.is_empty() { Exit::Done } else { Exit::Degraded })
    }
}
