//! `fairpost-gateway customer sign-out`.

use clap::Args;
use fairpost_gateway::Gateway;
use fairpost_gateway::api::keys::read_owner;

use crate::cli::output::print;
use crate::cli::{Configured, Exit, block_on};

/// End the portal sessions of a user or a whole domain, on all gateways.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway customer sign-out anna@example.org\n\n\
    A user can sign in again unless the customer has closed her account and her mailbox.")]
pub(in crate::cli) struct SignOut {
    #[command(flatten)]
    config: Configured,
    /// An address, or a domain.
    users: String,
    /// Also forget which OpenID account belongs to the address, after it was renamed or recreated. The next account
    /// that signs in with the address sees all its mails.
    #[arg(long)]
    unlink: bool,
}

impl SignOut {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let (config, users) = (self.config.read()?, read_owner(&self.users)?);
        let report = block_on(Box::pin(async {
            let gateway = Gateway::open(config).await?;
            let mut report =
                format!("Sessions ended: {}\n", gateway.store.end_portal_sessions(&users).await?);
            if self.unlink {
                report +=
                    &format!("Accounts unlinked: {}\n", gateway.store.unlink_portal_accounts(&users).await?);
            }
            anyhow::Ok(report)
        }))?;
        print(&report)?;
        Ok(Exit::Done)
    }
}
