//! `fairpost-gateway customer close`.

use anyhow::{bail, ensure};
use clap::Args;
use fairpost_gateway::api::keys::read_owner;
use fairpost_gateway::model::AddressOrDomain;
use fairpost_gateway::store::closed_accounts::Closing;
use serde::Serialize;

use super::VERSION;
use crate::cli::output::OutputFormat;
use crate::cli::{Configured, Exit, block_on, mail};

/// End a domain's access permanently, and hide its mails from any later owner. The evidence stays.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway customer close --dry-run law.example\n\n\
    This can't be undone. First remove the domain from the configuration, and reload every gateway.")]
pub(in crate::cli) struct Close {
    #[command(flatten)]
    config: Configured,
    /// The customer's domain.
    domain: String,
    /// Only show what would end.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    form: OutputFormat,
}

#[derive(Serialize)]
struct Report {
    version: u32,
    domain: String,
    closed: bool,
    #[serde(flatten)]
    closing: Closing,
}

impl Close {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let AddressOrDomain::Domain(domain) = read_owner(&self.domain)? else {
            bail!("give a domain. For one user, see `customer sign-out` and `customer remove`");
        };
        ensure!(
            self.dry_run || !self.config.read()?.customers.has(&domain),
            "{domain} is still a customer, so its users could sign in again: remove it from the configuration, and \
             reload every gateway"
        );
        let closing = block_on(Box::pin(async {
            let store = mail::open(&self.config).await?;
            let closing = store.preview_closing(&domain).await?;
            ensure!(
                closing != Closing::default(),
                "{domain} has no keys, sessions or mails to close: its account is closed already, or was never used"
            );
            if !self.dry_run {
                store.close_account(&domain).await?;
            }
            Ok(closing)
        }))?;
        self.form.print(&Report { version: VERSION, domain, closed: !self.dry_run, closing }, text)?;
        Ok(Exit::Done)
    }
}

fn text(Report { domain, closed, closing, .. }: &Report) -> String {
    let Closing {
        api_keys,
        webhooks,
        sessions,
        linked_accounts,
        drafts,
        mailings,
        identities,
        mails,
        open_mails,
    } = closing;
    format!(
        "{} for {domain}:\n{api_keys:>8}  API keys\n{webhooks:>8}  webhooks\n{sessions:>8}  portal sessions\n\
         {linked_accounts:>8}  linked accounts\n{drafts:>8}  drafts\n\
         {mailings:>8}  mailings, except their sent letters\n\n\
         Kept, and hidden from a later owner:\n{identities:>8}  identities\n{mails:>8}  mails\n\
         {open_mails:>8}  of them open: they can still be answered, but their senders are not notified\n\n\
         `fairpost-gateway export` hands over the evidence, and `customer remove {domain}` erases it.\n",
        if *closed { "Removed" } else { "Would remove" }
    )
}
