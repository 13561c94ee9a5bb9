//! `fairpost-gateway customer remove`.

use anyhow::ensure;
use clap::Args;
use fairpost_gateway::config::Config;
use fairpost_gateway::delivery::gateway::Gateway;
use fairpost_gateway::frontends::api::keys::read_owner;
use fairpost_gateway::model::AddressOrDomain;
use fairpost_gateway::services::journal::Action;
use fairpost_gateway::storage::store::personal_data_erasure::PersonalData;
use serde::Serialize;

use super::JSON_VERSION;
use crate::cli::output::OutputFormat;
use crate::cli::{ConfigArgs, Exit, OwnerArgs, block_on};

/// Erase a customer's identities, mails, drafts, certificates, API keys and webhooks, or a recipient's links, and say
/// what is kept elsewhere.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  fairpost-gateway customer remove --dry-run anna@example.org\n\n\
    Without --yes or --dry-run, it shows what it would erase, and exits with 1. An erasure can't be undone. The links \
    to the customer's mails stop working, but an accepted letter stays with its recipient until the date that he was \
    told. A mail on hold stops the erasure. Close the account in Postfix first: a new mail from this address creates a new identity.")]
pub(in crate::cli) struct Remove {
    #[command(flatten)]
    config: ConfigArgs,
    /// The customer or recipient, in any letter case; or a domain whose account is closed.
    address: String,
    #[command(flatten)]
    account: OwnerArgs,
    /// Confirm the erasure.
    #[arg(long)]
    yes: bool,
    /// Only show what would be erased, and exit with 0.
    #[arg(long)]
    dry_run: bool,
    /// Do not wait for pending mails. Those from the address are erased without a certificate. Those to it state that
    /// you disabled their links, and their senders are told.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    form: OutputFormat,
}

#[derive(Serialize)]
struct Report {
    version: u32,
    address: String,
    erased: bool,
    #[serde(flatten)]
    data: PersonalData,
    /// Files of mails that the database does not know.
    orphaned_files: usize,
    /// Until when the erased identity is certified.
    certified_until: Option<String>,
    clusters: Vec<Retention>,
    #[serde(skip)]
    evidence_days: Option<u32>,
    #[serde(skip)]
    has_bucket: bool,
    #[serde(skip)]
    has_other_owners: bool,
}

#[derive(Serialize)]
struct Retention {
    cluster: String,
    retention_days: u64,
}

impl Remove {
    pub(super) fn run(self) -> anyhow::Result<Exit> {
        let (config, address) = (self.config.read()?, read_owner(&self.address)?);
        let report = block_on(Box::pin(self.erase(config, &address)))?;
        self.form.print(&report, render_report)?;
        // A script that expects an erasure must not take the preview for one.
        ensure!(self.yes || self.dry_run, "nothing was erased: to erase this permanently, add --yes");
        Ok(Exit::Done)
    }

    /// Erases an address's data, or counts it for a preview. `self.account` selects one of the domain's owners.
    async fn erase(&self, config: Config, address: &AddressOrDomain) -> anyhow::Result<Report> {
        let is_preview = self.dry_run || !self.yes;
        let gateway = Box::pin(Gateway::open_for(config, is_preview)).await?;
        let store = &gateway.store;
        store.database().expect_known_schema().await?;
        let ownership_period = self.account.ownership_period(&gateway, address.domain()).await?;
        let active_address = match address {
            _ if ownership_period.closed.is_some() => None,
            AddressOrDomain::Address(address) => Some(address),
            AddressOrDomain::Domain(name) => anyhow::bail!(
                "a whole domain is erased only after `fairpost-gateway customer close {name}`. For an earlier owner's \
                 closed account, add --former 1"
            ),
        };
        store.expect_no_hold(address, ownership_period).await?;
        let data = store.personal_data_in(address, ownership_period).await?;
        // A file without a row can't be attributed to one of the domain's owners, so it is erased with the latest
        // owner's data.
        let mut orphans = Vec::new();
        if ownership_period
            == (OwnerArgs { former: None }).ownership_period(&gateway, address.domain()).await?
        {
            orphans = store.orphans_of(address, |sender| gateway.config.is_customer(sender)).await?;
        }
        ensure!(
            data != PersonalData::default() || !orphans.is_empty(),
            "the gateway has no data about {address} that it can erase: `fairpost-gateway customer list` shows its \
             customers, and --former selects a closed account"
        );
        ensure!(
            is_preview || self.force || data.open_mails <= data.undecidable_mails,
            "cannot remove the customer: {} mails from {address} are still pending. Wait for their deadline, \
             withdraw them, or use --force",
            data.open_mails - data.undecidable_mails
        );
        ensure!(
            is_preview || self.force || data.undecidable_mails == 0,
            "cannot remove the customer: {} mails from {address} can no longer be decided, and count as pending until \
             their content is deleted, keep_days after their deadline. Wait for that, or save them with \
             `fairpost-gateway export --with-content`, and use --force",
            data.undecidable_mails
        );
        ensure!(
            is_preview || self.force || data.open_received_mails == 0,
            "cannot remove {address}: mails to it are still pending ({}), and could no longer be answered. Wait for \
             their deadline, or use --force, which states that on their certificates and tells their senders",
            data.open_received_mails
        );
        // An identity that no key opens must be erasable too.
        let identity = match active_address {
            Some(address) => gateway.customers.stored(address).await.ok().flatten(),
            None => None,
        };
        let certified_until =
            identity.and_then(|identity| Some(identity.chain().ok()?.not_after().to_string()));
        if !is_preview {
            // Fail if the file store does not belong to this database.
            gateway.store.check_files_match_database().await?;
            let action = Action::new("customer remove", address).option("--former", self.account.former);
            action.flag("--force", self.force).flag("--yes", true).record(store.database()).await?;
            store.remove_orphans(&orphans).await?;
            gateway.store.erase_in(address, ownership_period).await?;
        }
        let clusters = gateway.clusters.iter().map(|cluster| Retention {
            cluster: cluster.name.clone(),
            retention_days: cluster.trust().view().parameters().retention.millis().div_ceil(86_400_000),
        });
        let (address, erased, clusters) = (address.to_string(), !is_preview, clusters.collect());
        Ok(Report {
            version: JSON_VERSION,
            address,
            erased,
            data,
            orphaned_files: orphans.iter().map(|orphan| orphan.files.len()).sum(),
            certified_until,
            evidence_days: gateway.config.evidence_days(),
            has_other_owners: ownership_period.from > fairpost::Timestamp::EPOCH
                || self.account.former.is_some(),
            has_bucket: store.has_bucket(),
            clusters,
        })
    }
}

fn render_report(report: &Report) -> String {
    let keep_days =
        report.evidence_days.map_or("evidence.keep_days (not set yet)".to_owned(), |days| days.to_string());
    let (data, verb) = (&report.data, if report.erased { "Erased" } else { "Would erase" });
    let mut text = format!("{verb} for {}:\n", report.address);
    for (count, label) in [
        (data.identities, "identities".to_owned()),
        (
            data.sent_mails,
            format!("sent mails, with proofs and certificates ({} without a verdict)", data.open_mails),
        ),
        (
            data.received_mails,
            format!(
                "links to received mails, and their entries in the register ({} without a verdict)",
                data.open_received_mails
            ),
        ),
        (report.orphaned_files as u64, "files of mails that are not in the database".to_owned()),
        (data.api_keys, "API keys".to_owned()),
        (data.webhooks, "webhooks".to_owned()),
        (
            data.portal_records,
            "sessions, linked accounts, drafts, mailings, files and names in timelines in the portal"
                .to_owned(),
        ),
    ] {
        text.push_str(&format!("{count:>8}  {label}\n"));
    }
    text.push_str("\nStill kept:\n");
    if data.mails_of_others > 0 {
        text.push_str(&format!(
            "- {} mails from other customers to this address: their evidence, until {keep_days} days after each \
             deadline.\n",
            data.mails_of_others
        ));
    }
    if data.letters_with_recipients > 0 {
        text.push_str(&format!(
            "- {} letters from this address that their recipients have accepted, until the date that each was told.\n",
            data.letters_with_recipients
        ));
    }
    text.push_str(&format!(
        "- In the register of any customer who received a mail from this address: its evidence, until {keep_days} \
         days after the deadline, and for keep_days an accepted letter. `fairpost-gateway mail find --all ADDRESS` \
         lists the mails that stay, and `fairpost-gateway mail erase` erases a letter.\n"
    ));
    text.push_str(&format!(
        "- The address, encrypted, in any mail that this user sent from a shared mailbox: that mailbox's records, \
         for up to {keep_days} days after the deadline, or its domain's own period.\n"
    ));
    if report.has_other_owners {
        text.push_str("- What belongs to any other owner of the domain: see --former.\n");
    }
    if report.has_bucket {
        text.push_str(
            "- If the bucket has versioning: the erased files, as old versions, until its lifecycle rule deletes \
             them.\n",
);
    }
    for Retention { cluster, retention_days } in &report.clusters {
        text.push_str(&format!(
            "- The cluster {cluster:?} keeps the evidence of each decided mail for {retention_days} days: both \
             addresses, their certificates and the times, and no content. After that it keeps hashes and verdicts, \
             and revoked certificates.\n"
        ));
    }
    text.push_str("- The journal's entries that name the address, including the one for this erasure.\n");
    text.push_str(
        "- The domain's monthly counts, without the address.\n- Earlier backups, exports and logs, and \
                   what senders and recipients got by mail.\n",
    );
    if let Some(until) = &report.certified_until {
        text.push_str(&format!(
            "- An exported copy of the identity works until {until}, unless it is revoked.\n"
        ));
    }
    text
}
