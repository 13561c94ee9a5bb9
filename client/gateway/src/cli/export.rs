//! `fairpost-gateway export`.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use clap::{ArgGroup, Args};
use fairpost::internal::address;
use fairpost::{Address, Timestamp};
use fairpost_gateway::admin::export::{ExportSummary, export, export_mails};
use fairpost_gateway::delivery::gateway::Gateway;
use fairpost_gateway::delivery::support;
use fairpost_gateway::frontends::api::keys::read_owner;
use fairpost_gateway::model::parse_time;
use fairpost_gateway::services::journal::Action;
use fairpost_gateway::storage::store::paginated_queries::MailFilter;
use serde::Serialize;

use super::output::OutputFormat;
use super::{ConfigArgs, Exit, OwnerArgs, block_on};

/// The version of the JSON form.
const JSON_VERSION: u32 = 1;

/// Export a customer's delivery certificates and proofs into a new directory, with each mail's JSON and a CSV index.
#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("content").required(true),
    after_help = "Example:\n  fairpost-gateway export --without-content --out evidence example.org\n  \
    fairpost-gateway export --with-content --out letter 9f2b7c0d5e8a41f6\n  \
    fairpost-gateway export --with-content --out letters --to ben@example.net\n\n\
    The files are not encrypted. Exits with 2 if one is missing, such as a certificate that can't be sealed now."
)]
pub(super) struct Export {
    #[command(flatten)]
    config: ConfigArgs,
    /// A customer's address or domain, for all that it has sent and received; or one mail's id, exchange or number.
    #[arg(required_unless_present = "to")]
    owner: Option<String>,
    /// Only mails to this recipient. Without a customer, those from all senders.
    #[arg(long, value_name = "ADDRESS", value_parser = |text: &str| address::read(text))]
    to: Option<Address>,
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
        let (name, summary) = block_on(Box::pin(async {
            let gateway = Gateway::open_existing(config).await?;
            match (self.owner.as_deref(), &self.to) {
                (Some(owner), _) if owner.contains(['@', '.']) => {
                    Box::pin(self.export_owner(&gateway, owner)).await
                }
                (None, Some(recipient)) => Box::pin(self.export_recipient(&gateway, recipient)).await,
                (id, _) => Box::pin(self.export_mail(&gateway, id.unwrap_or_default())).await,
            }
        }))?;
        let report = ExportReport { version: JSON_VERSION, exported: summary };
        self.form.print(&report, |ExportReport { exported: summary, .. }| {
            let missing: String =
                summary.missing_files.iter().map(|file| format!("missing: {file}\n")).collect();
            let ExportSummary { mails, received_mails, files, .. } = summary;
            format!("exported {mails} mails {name}, and {received_mails} received mails, with {files} files\n{missing}")
        })?;
        Ok(if report.exported.missing_files.is_empty() { Exit::Done } else { Exit::Degraded })
    }

    async fn export_owner(
        &self,
        gateway: &Arc<Gateway>,
        owner: &str,
    ) -> anyhow::Result<(String, ExportSummary)> {
        // The owner need not be a customer any more: a former customer's evidence is still kept.
        let owner = read_owner(owner)?;
        let filter = MailFilter {
            recipient: self.to.clone(),
            created_from: self.from,
            created_before: self.before,
            tenure: Some(self.account.ownership_period(gateway, owner.domain()).await?),
            ..MailFilter::default()
        };
        self.record(gateway, Action::new("export", &owner)).await?;
        Ok((format!("of {owner}"), export(gateway, &owner, &filter, self.with_content, &self.out).await?))
    }

    async fn export_recipient(
        &self,
        gateway: &Arc<Gateway>,
        to: &Address,
    ) -> anyhow::Result<(String, ExportSummary)> {
        ensure!(self.account.former.is_none(), "--former needs a customer's address or domain");
        let mut mails = support::find_newest(&gateway.store, to, u32::MAX).await?;
        ensure!(!mails.is_empty(), "the gateway has no mail to {to}: check the address");
        mails.retain(|mail| {
            parse_time(&mail.created).is_ok_and(|created| {
                self.from.is_none_or(|from| from <= created)
                    && self.before.is_none_or(|before| created < before)
            })
        });
        self.record(gateway, Action::new("export", to)).await?;
        let exchanges: Vec<_> = mails.into_iter().map(|mail| mail.exchange).collect();
        Ok((format!("to {to}"), export_mails(gateway, &exchanges, self.with_content, &self.out).await?))
    }

    async fn export_mail(&self, gateway: &Arc<Gateway>, id: &str) -> anyhow::Result<(String, ExportSummary)> {
        ensure!(
            self.to.is_none() && self.from.or(self.before).is_none() && self.account.former.is_none(),
            "the export of one mail takes no --to, --from, --before or --former"
        );
        let mail = support::show(&gateway.store, id).await?.with_context(|| {
            format!(
                "{id:?} is no address or domain, and no mail's id, exchange or number: see \
                 `fairpost-gateway mail find`"
            )
        })?;
        self.record(gateway, support::action("export", id, Some(&mail))).await?;
        let name = format!("from {} to {}", mail.from, mail.to);
        Ok((name, export_mails(gateway, &[mail.exchange], self.with_content, &self.out).await?))
    }

    async fn record(&self, gateway: &Gateway, action: Action) -> anyhow::Result<()> {
        let action = self
            .to
            .iter()
            .fold(action, Action::related)
            .option("--to", self.to.as_ref())
            .option("--from", self.from)
            .option("--before", self.before)
            .option("--former", self.account.former)
            .flag("--with-content", self.with_content)
            .flag("--without-content", self.without_content);
        action.record(gateway.store.database()).await
    }
}
