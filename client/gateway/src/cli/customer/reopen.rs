//! `fairpost-gateway customer reopen`.

use anyhow::{bail, ensure};
use clap::Args;
use fairpost_gateway::frontends::api::keys::read_owner;
use fairpost_gateway::model::AddressOrDomain;
use fairpost_gateway::services::journal::Action;
use fairpost_gateway::storage::store::records::Act;

use crate::cli::output::print;
use crate::cli::{ConfigArgs, Exit, block_on, mail};

/// State that a removed domain has returned with the same customer, who gets its mails and keys back.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway customer reopen law.example\n\n\
    First put the domain back into the configuration. Afterwards, reload every gateway within a day. For a new owner, \
    run `customer close` instead. A closed account can't be reopened.")]
pub(in crate::cli) struct Reopen {
    #[command(flatten)]
    config: ConfigArgs,
    /// The customer's domain.
    domain: String,
}

impl Reopen {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let AddressOrDomain::Domain(domain) = read_owner(&self.domain)? else {
            bail!("give a domain, not an address");
        };
        ensure!(
            self.config.read()?.customers.has(&domain),
            "{domain} is not in the configuration: put the customer's file back first"
        );
        let report = block_on(Box::pin(async {
            let store = mail::open_store_with_dry_run(&self.config, false).await?;
            if !store.database().is_inactive_domain(&domain).await? {
                return Ok(format!("{domain} has no removed account to reopen: a reload activates it\n"));
            }
            Action::new("customer reopen", &domain).record(store.database()).await?;
            store.database().admit_domain(&domain).await?;
            store.record_act(Act::ReopenAccount { domain: domain.clone() }).await?;
            Ok(format!("{domain} keeps its account: now reload every gateway\n"))
        }))?;
        print(&report)?;
        Ok(Exit::Done)
    }
}
