//! `fairpost-gateway export`.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use clap::{ArgGroup, Args};
use fairpost::internal::address;
use fairpost::{Address, Timestamp};
use fairpost_gateway::admin::export::{ExportSummary, export, export_mail, export_to};
use fairpost_gateway::delivery::gateway::Gateway;
use fairpost_gateway::delivery::support;
use fairpost_gateway::frontends::api::keys::read_owner;
use fairpost_gateway::model::{AddressOrDomain, parse_time};
use fairpost_gateway::services::journal::Action;
use fairpost_gateway::storage::store::closed_accounts::Tenure;
use fairpost_gateway::storage::store::paginated_queries::MailFilter;
use serde::Serialize;

use super::output::OutputFormat;
use super::{ConfigArgs, Exit, OwnerArgs, block_on};

/// The version of the JSON form.
const JSON_VERSION: u32 = 1;

/// Export one party's delivery certificates and proofs into a new directory, with each mail's JSON and a CSV index.
#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("content").required(true),
    after_help = "Example:\n  fairpost-gateway export --without-content --out evidence example.org\n  \
    fairpost-gateway export --with-content --out letter example.org 9f2b7c0d5e8a41f6\n  \
    fairpost-gateway export --with-content --out letters --to ben@example.net\n\n\
    The files are not encrypted. Exits with 2 if one is missing, such as a certificate that can't be sealed now."
)]
pub(super) struct Export {
    #[command(flatten)]
    config: ConfigArgs,
    /// Whom the export is for: a customer's address or domain, for all that it has sent and received. With MAIL, also
    /// any recipient's address.
    #[arg(required_unless_present = "to")]
    owner: Option<String>,
    /// Only OWNER's side of the mail with this id, exchange or number. Another provider's mail needs no OWNER.
    #[arg(conflicts_with_all = ["to", "from", "before"])]
    mail: Option<String>,
    /// Only mails to this recipient. Without OWNER, the export is for him, and has no more than his pages give him.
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
    /// Include subjects and letters, for their sender also unaccepted ones. No retention or erasure reaches this copy.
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
            match (self.owner.as_deref(), self.mail.as_deref(), &self.to) {
                (owner, Some(id), _) => Box::pin(self.export_mail(&gateway, owner, id)).await,
                (Some(owner), ..) if owner.contains(['@', '.']) => {
                    Box::pin(self.export_owner(&gateway, owner)).await
                }
                (None, _, Some(recipient)) => Box::pin(self.export_recipient(&gateway, recipient)).await,
                (id, ..) => Box::pin(self.export_mail(&gateway, None, id.unwrap_or_default())).await,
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
        let filter = self.filter(self.account.ownership_period(gateway, owner.domain()).await?);
        self.record(gateway, Action::new("export", &owner)).await?;
        Ok((format!("of {owner}"), export(gateway, &owner, &filter, self.with_content, &self.out).await?))
    }

    async fn export_recipient(
        &self,
        gateway: &Arc<Gateway>,
        to: &Address,
    ) -> anyhow::Result<(String, ExportSummary)> {
        let mut tenure =
            self.account.ownership_period(gateway, AddressOrDomain::Address(to.clone()).domain()).await?;
        // A former customer's address still gets mail, as any outsider's does.
        tenure.closed = self.account.former.and(tenure.closed);
        self.record(gateway, Action::new("export", to)).await?;
        Ok((
            format!("of {to}"),
            export_to(gateway, to, &self.filter(tenure), self.with_content, &self.out).await?,
        ))
    }

    async fn export_mail(
        &self,
        gateway: &Arc<Gateway>,
        owner: Option<&str>,
        id: &str,
    ) -> anyhow::Result<(String, ExportSummary)> {
        ensure!(
            self.to.is_none() && self.from.or(self.before).is_none(),
            "the export of one mail takes no --to, --from or --before: put the party's address before its number"
        );
        ensure!(owner.is_some() || self.account.former.is_none(), "--former needs an address or a domain");
        let owner = owner.map(read_owner).transpose()?;
        let mail = support::show(&gateway.store, id).await?.with_context(|| {
            format!("no mail has the id, exchange or number {id:?}: `fairpost-gateway mail find ADDRESS` lists them")
        })?;
        let party = match &owner {
            Some(owner) => Some((owner, self.account.ownership_period(gateway, owner.domain()).await?)),
            None => None,
        };
        // The journal shows whose side was handed out.
        let action = support::action("export", id, Some(&mail));
        self.record(gateway, owner.iter().fold(action, |action, owner| action.flag(owner, true))).await?;
        let name = format!("of {}", owner.as_ref().map_or(mail.to, ToString::to_string));
        Ok((name, export_mail(gateway, party, &mail.exchange, self.with_content, &self.out).await?))
    }

    fn filter(&self, tenure: Tenure) -> MailFilter {
        MailFilter {
            recipient: self.to.clone(),
            created_from: self.from,
            created_before: self.before,
            tenure: Some(tenure),
            ..MailFilter::default()
        }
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
