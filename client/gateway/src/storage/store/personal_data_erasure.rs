//! Erases what the gateway keeps about one customer.

use fairpost::Address;
use serde::Serialize;

use super::retention::BATCH;
use super::{Result, Store, number, usage};
use crate::model::address_hash;

/// What the gateway keeps about one address, in any letter case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PersonalData {
    /// Current and retired identities.
    pub identities: u64,
    /// Mails that the customer sent, with their proofs and certificates.
    pub sent_mails: u64,
    /// Sent mails that have no verdict yet.
    pub open_mails: u64,
    /// Links to mails that the customer received.
    pub received_mails: u64,
    /// API keys for this address alone.
    pub api_keys: u64,
    /// Webhooks for this address alone.
    pub webhooks: u64,
    /// Sessions, linked accounts, drafts, mailings, their files and names in timelines in the portal.
    pub portal_records: u64,
    /// Mails that other customers sent to this address. They are their senders' evidence, and are not erased.
    pub mails_of_others: u64,
}

impl Store {
    /// Counts what is kept about this address.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn personal_data(&self, address: &Address) -> Result<PersonalData> {
        let (lower, hash) = (address.as_str().to_ascii_lowercase(), address_hash(address));
        let count = async |rows: &str, key: &str| {
            let query = format!("SELECT COUNT(*) AS number FROM {rows}");
            number(&self.database.scan(sqlx::query(&query).bind(key)).await?)
        };
        let mut portal_records =
            count("timeline WHERE substr(step, 1, 6) = 'staff_' AND detail = $1", &lower).await?;
        for table in ["sessions", "accounts", "drafts", "files"] {
            portal_records += count(&format!("portal_{table} WHERE address = $1"), &lower).await?;
        }
        portal_records += count("mailings WHERE lower(sender) = $1 OR lower(author) = $1", &lower).await?;
        Ok(PersonalData {
            portal_records,
            identities: count("customers WHERE hash = $1", &hash).await?
                + count("retired_identities WHERE hash = $1", &hash).await?,
            sent_mails: count("mails WHERE lower(sender) = $1", &lower).await?,
            open_mails: count("mails WHERE lower(sender) = $1 AND stage IN ('sealed', 'sent')", &lower)
                .await?,
            received_mails: count("deliveries WHERE lower(recipient) = $1", &lower).await?,
            api_keys: count("api_keys WHERE lower(owner) = $1", &lower).await?,
            webhooks: count("api_webhooks WHERE lower(owner) = $1", &lower).await?,
            mails_of_others: count("mails WHERE lower(recipient) = $1 AND lower(sender) <> $1", &lower)
                .await?,
        })
    }

    /// Erases all data about this address, except mails that other customers sent to it. It can be repeated after a
    /// failure.
    ///
    /// # Errors
    ///
    /// When database or files can't be written.
    pub async fn erase(&self, address: &Address) -> anyhow::Result<()> {
        let (lower, hash) = (address.as_str().to_ascii_lowercase(), address_hash(address));
        // The keys go first, so that no program adds mails meanwhile.
        let access = [
            "DELETE FROM portal_sessions WHERE address = $1",
            "DELETE FROM portal_accounts WHERE address = $1",
            "DELETE FROM portal_drafts WHERE address = $1",
            super::staff_actions::ANONYMIZE,
            "DELETE FROM api_keys WHERE lower(owner) = $1",
            "DELETE FROM api_calls WHERE webhook IN (SELECT id FROM api_webhooks WHERE lower(owner) = $1)",
            "DELETE FROM api_webhooks WHERE lower(owner) = $1",
            "DELETE FROM api_requests WHERE lower(substr(name, 1, length($1) + 1)) = $1 || ' '",
        ];
        self.delete(access.map(|statement| (statement, lower.clone())).into()).await?;
        self.erase_mailings(address).await?;
        self.remove_draft_files_by("address", &lower).await?;
        loop {
            let sent = sqlx::query("SELECT * FROM mails WHERE lower(sender) = $1 LIMIT $2");
            let sent = self.fetch_mails(sent.bind(&lower).bind(BATCH)).await?;
            for mail in &sent {
                self.remove_mail(mail).await?;
            }
            let received = sqlx::query("SELECT * FROM deliveries WHERE lower(recipient) = $1 LIMIT $2");
            let received = self.fetch_deliveries(received.bind(&lower).bind(BATCH)).await?;
            for delivery in &received {
                self.remove_delivery(delivery).await?;
            }
            if sent.is_empty() && received.is_empty() {
                break;
            }
        }
        self.delete(usage::ANONYMIZE.map(|statement| (statement, lower.clone())).into()).await?;
        let identities = [
            "DELETE FROM retired_identities WHERE hash = $1",
            "DELETE FROM customers WHERE hash = $1",
            "DELETE FROM pickup_codes WHERE link = 'portal:' || $1",
            "DELETE FROM pickup_logins WHERE link = 'portal:' || $1",
        ];
        self.delete(identities.map(|statement| (statement, hash.clone())).into()).await?;
        anyhow::ensure!(
            self.database.checkpoint().await?,
            "the data was deleted, but a backup or another reader keeps copies in gateway.db-wal: repeat this command"
        );
        Ok(())
    }
}
