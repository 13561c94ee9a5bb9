//! `fairpost-gateway customer close`.

use anyhow::{bail, ensure};
use clap::Args;
use fairpost::Timestamp;
use fairpost_gateway::frontends::api::keys::read_owner;
use fairpost_gateway::model::{AddressOrDomain, parse_time};
use fairpost_gateway::services::journal::Action;
use fairpost_gateway::storage::encryption_at_rest::StorageCipher;
use fairpost_gateway::storage::store::closed_accounts::Closing;
use serde::Serialize;

use super::{JSON_VERSION, chain_pem};
use crate::cli::output::OutputFormat;
use crate::cli::{ConfigArgs, Exit, block_on, mail};

/// End a domain's access permanently, and hide its mails from any later owner. The evidence stays.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway customer close --dry-run law.example\n\n\
    This can't be undone. First remove the domain from the configuration, and reload every gateway, unless it is \
    inactive or has a new owner already. The printed certificates are for `fairpostctl cert revoke`.")]
pub(in crate::cli) struct Close {
    #[command(flatten)]
    config: ConfigArgs,
    /// The customer's domain.
    domain: String,
    /// When the owner left, if a new one has used the domain since. What was created later stays with the new one.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    at: Option<Timestamp>,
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
    certificates: Vec<Certificate>,
}

/// The X.509 certificate chain of an identity of the closed account.
#[derive(Serialize)]
struct Certificate {
    address: String,
    pem: String,
}

impl Certificate {
    fn from_encrypted_identity(cipher: &StorageCipher, encrypted: &[u8]) -> anyhow::Result<Self> {
        let identity = cipher.decrypt_identity(encrypted)?;
        Ok(Self { address: identity.address().to_string(), pem: chain_pem(&identity)? })
    }
}

impl Close {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let AddressOrDomain::Domain(domain) = read_owner(&self.domain)? else {
            bail!("give a domain. For one user, see `customer sign-out` and `customer remove`");
        };
        let may_be_in_use = !self.dry_run && self.at.is_none() && self.config.read()?.customers.has(&domain);
        let config = self.config.read_without_customer_files()?;
        let cipher = StorageCipher::open(&config.keys, &config.recovery)?;
        let (affected_counts, identities) = block_on(Box::pin(async {
            let store = mail::open_store_with_dry_run(&self.config, self.dry_run).await?;
            ensure!(
                !may_be_in_use || store.database().is_inactive_domain(&domain).await?,
                "{domain} is still a customer, so its users could sign in again: remove it from the configuration, and \
                 reload every gateway. If it has a new owner already, give the time of the change with --at"
            );
            // This call only validates the time of closing.
            store.closing_time(&domain, self.at).await?;
            let affected_counts = store.database().preview_closing_at(&domain, self.at).await?;
            ensure!(
                affected_counts != Closing::default(),
                "{domain} has no keys, sessions or mails to close: its account is closed already, or was never used"
            );
            let identities = store.identities_to_retire(&domain, self.at).await?;
            if !self.dry_run {
                Action::new("customer close", &domain)
                    .option("--at", self.at)
                    .record(store.database())
                    .await?;
                store.close_account_at(&domain, self.at).await?;
            }
            Ok((affected_counts, identities))
        }))?;
        // An identity that no key decrypts must not keep an account open.
        let certificates = identities
            .iter()
            .filter_map(|identity| Certificate::from_encrypted_identity(&cipher, identity).ok())
            .collect();
        self.form.print(
            &Report {
                version: JSON_VERSION,
                domain,
                closed: !self.dry_run,
                closing: affected_counts,
                certificates,
            },
            render_report,
        )?;
        Ok(Exit::Done)
    }
}

fn render_report(Report { domain, closed, closing: affected_counts, certificates, .. }: &Report) -> String {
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
        received_mails,
        unsent_letters,
    } = affected_counts;
    let mut text = format!(
        "{} for {domain}:\n{api_keys:>8}  API keys\n{webhooks:>8}  webhooks\n{sessions:>8}  portal sessions\n\
         {linked_accounts:>8}  linked accounts\n{drafts:>8}  drafts\n\
         {mailings:>8}  mailings, except their sent letters\n\n\
         Kept, and hidden from a later owner:\n{identities:>8}  identities\n{mails:>8}  mails\n\
         {open_mails:>8}  of them open: they can still be answered, but their senders are not notified\n\
         {unsent_letters:>8}  signed letters of mailings that have not left: they are withdrawn\n\
         {received_mails:>8}  received mails\n\n\
         `fairpost-gateway export --with-content --former 1` hands over the evidence, and `customer remove \
         --yes --former 1 {domain}` erases it.\n",
        if *closed { "Removed" } else { "Would remove" }
    );
    if *identities > 0 {
        text += &format!(
            "\nAn exported key can still send in this domain's name. Revoke it with `fairpostctl cert revoke`, after \
             the last deadline if you can. The certificates of {} of the {identities} identities:\n",
            certificates.len()
        );
    }
    text.extend(certificates.iter().map(|Certificate { address, pem }| format!("\n{address}\n{pem}")));
    text
}
