//! `fairpost-gateway customer replace`.

use std::io::Write as _;

use anyhow::{Context as _, ensure};
use clap::Args;
use fairpost::Address;
use fairpost::internal::address;
use fairpost_gateway::delivery::gateway::Gateway;
use fairpost_gateway::services::journal::Action;

use super::{chain_pem, no_identity_message};
use crate::cli::output::print;
use crate::cli::{ConfigArgs, Exit, block_on, describe_error};

/// Give a customer, or all, new keys, and print the old certificates, with which the cluster can revoke them.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway customer replace anna@example.org > anna.crt\n\n\
    Running gateways use the new identity from the next mail on, and keep the old one for the mails that were sealed \
    with it. If the old keys were stolen, revoke them too: `fairpostctl cert revoke`. If all were, follow \"A gateway \
    or its key was stolen\" in docs/gateway/runbooks.md.")]
pub(in crate::cli) struct ReplaceKeys {
    #[command(flatten)]
    config: ConfigArgs,
    /// The customer.
    #[arg(required_unless_present = "all")]
    address: Option<String>,
    /// Every customer. Prints the unexpired certificates of all keys that were ever replaced, each below its address,
    /// so after an interruption, just repeat the command.
    #[arg(long, conflicts_with = "address")]
    all: bool,
}

impl ReplaceKeys {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let config = self.config.read()?;
        let address = self.address.as_deref().map(address::read).transpose()?;
        block_on(Box::pin(async {
            let gateway = Gateway::open_existing(config).await?;
            let action = Action::new("customer replace", address.as_ref().map_or("", Address::as_str));
            action.flag("--all", self.all).record(gateway.store.database()).await?;
            match &address {
                Some(address) => replace_one(&gateway, address).await,
                None => replace_all(&gateway).await,
            }
        }))?;
        Ok(Exit::Done)
    }
}

async fn replace_one(gateway: &Gateway, address: &Address) -> anyhow::Result<()> {
    let old_identity =
        gateway.customers.replace(address).await?.with_context(|| no_identity_message(address))?;
    print(&chain_pem(&old_identity)?)?;
    let (address, expires_at) = (old_identity.address(), old_identity.chain()?.not_after());
    let _ = writeln!(
        std::io::stderr(),
        "{address} has a new identity (key and certificate). The old certificate is valid until {expires_at}, unless \
         it is revoked."
    );
    Ok(())
}

async fn replace_all(gateway: &Gateway) -> anyhow::Result<()> {
    let mut failure_count = 0_u64;
    let replacing = gateway.customers.replace_all(|address, error| {
        failure_count += 1;
        let _ = writeln!(std::io::stderr(), "{address} keeps the old keys: {}", describe_error(error));
    });
    let replaced_count = replacing.await?;
    let now = fairpost::now();
    let print_old_certificates = gateway.customers.each_retired(|identity| match identity {
        Ok(old_identity) if old_identity.chain()?.not_after() < now => Ok(()),
        Ok(old_identity) => print(&format!("{}\n{}", old_identity.address(), chain_pem(&old_identity)?)),
        Err(error) => {
            let _ = writeln!(std::io::stderr(), "an old certificate is left out: {}", describe_error(&error));
            Ok(())
        }
    });
    print_old_certificates.await?;
    let _ = writeln!(
        std::io::stderr(),
        "{replaced_count} customers have new keys. The old ones can sign until their CA is removed from the cluster, \
         or they are revoked."
    );
    ensure!(
        failure_count == 0,
        "{failure_count} customers keep their old keys. Repair the CA, or run `customer close` for a former customer's \
         domain that it does not cover, and repeat this command"
    );
    Ok(())
}
