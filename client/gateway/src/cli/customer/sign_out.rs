//! `fairpost-gateway customer sign-out`.

use clap::Args;
use fairpost_gateway::delivery::gateway::Gateway;
use fairpost_gateway::frontends::api::keys::read_owner;
use fairpost_gateway::services::journal::Action;

use crate::cli::output::print;
use crate::cli::{ConfigArgs, Exit, block_on};

/// End the portal sessions of a user, a whole domain or everybody, on all gateways.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway customer sign-out anna@example.org\n\n\
    A user can sign in again unless the customer has closed her account and her mailbox.")]
pub(in crate::cli) struct SignOut {
    #[command(flatten)]
    config: ConfigArgs,
    /// An address, or a domain.
    #[arg(required_unless_present = "all")]
    users: Option<String>,
    /// After a theft: end all sessions, also those of recipients, and void all codes that were sent.
    #[arg(long, conflicts_with_all = ["users", "unlink"])]
    all: bool,
    /// Also forget which OpenID account belongs to the address, after it was renamed or recreated. The next account
    /// that signs in with the address sees all its mails.
    #[arg(long)]
    unlink: bool,
}

impl SignOut {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let (config, users) = (self.config.read()?, self.users.as_deref().map(read_owner).transpose()?);
        let report = block_on(Box::pin(async {
            let gateway = Gateway::open_existing(config).await?;
            let target = users.as_ref().map(ToString::to_string).unwrap_or_default();
            let action = Action::new("customer sign-out", target).flag("--all", self.all);
            action.flag("--unlink", self.unlink).record(gateway.store.database()).await?;
            let Some(users) = users else {
                return Ok(format!("Sessions ended: {}\n", gateway.store.end_all_sessions().await?));
            };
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
