//! `fairpost-gateway usage`.

use anyhow::ensure;
use clap::Args;
use fairpost_gateway::delivery::gateway::Gateway;
use fairpost_gateway::frontends::api::keys::read_owner;
use fairpost_gateway::storage::store::usage::{self, is_month};
use serde::Serialize;

use super::output::OutputFormat;
use super::{ConfigArgs, Exit, block_on};

const JSON_VERSION: u32 = 1;

/// Count mails and SMS by month and sender, for billing.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway usage --month 2026-03 -o json")]
pub(super) struct BillingUsageCommand {
    #[command(flatten)]
    config: ConfigArgs,
    /// A customer's address, or a customer domain [default: all].
    owner: Option<String>,
    /// Only this month (UTC), as 2026-03.
    #[arg(long)]
    month: Option<String>,
    #[command(flatten)]
    form: OutputFormat,
}

#[derive(Serialize)]
struct UsageReport {
    version: u32,
    usage: Vec<usage::Usage>,
}

impl BillingUsageCommand {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        ensure!(self.month.as_deref().is_none_or(is_month), "--month requires a month such as 2026-03");
        let config = self.config.read()?;
        let owner = self.owner.as_deref().map(read_owner).transpose()?;
        let usage = block_on(Box::pin(async {
            Ok(Gateway::open_existing(config)
                .await?
                .store
                .usage(owner.as_ref(), self.month.as_deref())
                .await?)
        }))?;
        self.form.print(&UsageReport { version: JSON_VERSION, usage }, |report| {
            let render_row = |row: &usage::Usage| {
                let sender =
                    row.sender.clone().unwrap_or_else(|| format!("(erased senders of {})", row.domain));
                format!("{:<7}  {:>8}  {:>8}  {sender}\n", row.month, row.mails, row.sms)
            };
            format!("{:<7}  {:>8}  {:>8}  SENDER\n", "MONTH", "MAILS", "SMS")
                + &report.usage.iter().map(render_row).collect::<String>()
        })?;
        Ok(Exit::Done)
    }
}
