//! `fairpost-gateway domain`.

use clap::Args;
use fairpost_gateway::admin::init::domain;

use super::output::print;
use super::{ConfigArgs, Exit};

/// Print a customer domain's DNS record, and its settings for Microsoft 365 or Google Workspace.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway domain --connector bank.example\n\nIt changes nothing.")]
pub(super) struct Domain {
    /// A domain in `customers`.
    domain: String,
    /// Generate a secret for the connector, and print the rule that routes mail to it.
    #[arg(long)]
    connector: bool,
    #[command(flatten)]
    configured: ConfigArgs,
}

impl Domain {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        print(&domain::instructions(&self.configured.read()?, &self.domain, self.connector)?)?;
        Ok(Exit::Done)
    }
}
