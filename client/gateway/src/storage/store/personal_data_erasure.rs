//! Erases what the gateway keeps about one customer, or about a domain whose account is closed.

use fairpost::Address;
use serde::Serialize;
use sqlx::Row as _;

use super::closed_accounts::{Tenure, in_domain};
use super::columns::MAIL;
use super::disabled_links::is_answerable;
use super::retention::BATCH;
use super::{Result, Store, number, usage};
use crate::model::mail_state::{IS_UNDECIDABLE, LACKS_VERDICT};
use crate::model::{AddressOrDomain, address_hash, domain};

/// What the gateway keeps about one address, in any letter case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PersonalData {
    /// Current and retired identities.
    pub identities: u64,
    /// Mails that the customer sent, with their proofs and certificates.
    pub sent_mails: u64,
    /// Sent mails that have no verdict yet, and are not archived.
    pub open_mails: u64,
    /// Those of them that their cluster can no longer decide.
    pub undecidable_mails: u64,
    /// Links to mails that the customer received.
    pub received_mails: u64,
    /// Those of them that can still be answered.
    pub open_received_mails: u64,
    /// API keys for this address alone.
    pub api_keys: u64,
    /// Webhooks for this address alone.
    pub webhooks: u64,
    /// Sessions, linked accounts, drafts, mailings, their files and names in timelines in the portal.
    pub portal_records: u64,
    /// Mails that other customers sent to this address. They are their senders' evidence, and are not erased.
    pub mails_of_others: u64,
}

/// The SQL conditions for the rows of these users under one owner, whose `$1` is `key`.
struct Scope<'s> {
    users: &'s AddressOrDomain,
    tenure: Tenure,
    key: String,
}

impl<'s> Scope<'s> {
    fn new(users: &'s AddressOrDomain, tenure: Tenure) -> Self {
        Self { users, tenure, key: users.to_string().to_ascii_lowercase() }
    }

    /// The address, if its account is open. A closed one has no sessions, API keys or current identities.
    fn active(&self) -> Option<&Address> {
        match self.users {
            AddressOrDomain::Address(address) if self.tenure.closed.is_none() => Some(address),
            _ => None,
        }
    }

    fn names(&self, column: &str) -> String {
        match self.users {
            AddressOrDomain::Address(_) => format!("{column} = $1"),
            AddressOrDomain::Domain(_) => in_domain(column),
        }
    }

    fn sent(&self) -> String {
        let column = super::paginated_queries::owner_column(self.users, "lower(sender)");
        format!("{column} = $1 AND {}", self.tenure.contains("created"))
    }

    fn received(&self) -> String {
        format!("{} AND {}", self.names("lower(recipient)"), self.tenure.contains("created"))
    }

    fn acted(&self) -> String {
        format!(
            "substr(step, 1, 6) = 'staff_' AND {} AND {}",
            self.names("detail"),
            self.tenure.contains("happened")
        )
    }

    /// With its own `$1`.
    fn retired(&self) -> (String, String) {
        let (column, key) = match self.users {
            AddressOrDomain::Address(address) => ("hash", address_hash(address)),
            AddressOrDomain::Domain(name) => ("domain", name.clone()),
        };
        (format!("retired_identities WHERE {column} = $1 AND {}", self.tenure.contains("retired")), key)
    }
}

impl Store {
    /// Counts what is kept about this address under its domain's current owner.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn personal_data(&self, address: &Address) -> Result<PersonalData> {
        let tenure = self.tenure(domain(address), 0).await?;
        self.personal_data_in(&AddressOrDomain::Address(address.clone()), tenure).await
    }

    /// Counts what [`Store::erase_in`] would erase, and leave.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn personal_data_in(&self, users: &AddressOrDomain, tenure: Tenure) -> Result<PersonalData> {
        let scope = Scope::new(users, tenure);
        let count = async |rows: &str, key: &str| {
            let query = format!("SELECT COUNT(*) AS number FROM {rows}");
            number(&self.database.scan(sqlx::query(&query).bind(key)).await?)
        };
        let (sent, received, retired, key) = (scope.sent(), scope.received(), scope.retired(), &scope.key);
        let pending = format!("mails WHERE {sent} AND {LACKS_VERDICT} AND archived = 0");
        let mut data = PersonalData {
            portal_records: count(&format!("timeline WHERE {}", scope.acted()), key).await?,
            identities: count(&retired.0, &retired.1).await?,
            sent_mails: count(&format!("mails WHERE {sent}"), key).await?,
            open_mails: count(&pending, key).await?,
            undecidable_mails: count(&format!("{pending} AND {IS_UNDECIDABLE}"), key).await?,
            received_mails: count(&format!("deliveries WHERE {received}"), key).await?,
            open_received_mails: count(&format!("deliveries WHERE {received} AND {}", is_answerable()), key)
                .await?,
            mails_of_others: count(&format!("mails WHERE {received} AND NOT ({sent})"), key).await?,
            ..PersonalData::default()
        };
        if let Some(address) = scope.active() {
            for table in ["sessions", "accounts", "drafts", "files"] {
                data.portal_records += count(&format!("portal_{table} WHERE address = $1"), key).await?;
            }
            data.portal_records += count(
                "mailings WHERE lower(sender) = $1 OR lower(author) = $1 OR lower(stopped_by) = $1",
                key,
            )
            .await?;
            data.identities += count("customers WHERE hash = $1", &address_hash(address)).await?;
            data.api_keys = count("api_keys WHERE lower(owner) = $1", key).await?;
            data.webhooks = count("api_webhooks WHERE lower(owner) = $1", key).await?;
        }
        Ok(data)
    }

    /// [`Store::erase_in`] for an address under its domain's current owner.
    ///
    /// # Errors
    ///
    /// The same.
    pub async fn erase(&self, address: &Address) -> anyhow::Result<()> {
        let tenure = self.tenure(domain(address), 0).await?;
        Box::pin(self.erase_in(&AddressOrDomain::Address(address.clone()), tenure)).await
    }

    /// Erases all data about these users under one owner, except mails that other customers sent to them. Those that
    /// are open state that their links were disabled. It can be repeated after a failure.
    ///
    /// # Errors
    ///
    /// When database or files can't be written, the schema is newer, or a whole domain's account is still open.
    pub async fn erase_in(&self, users: &AddressOrDomain, tenure: Tenure) -> anyhow::Result<()> {
        self.database.expect_known_schema().await?;
        let scope = Scope::new(users, tenure);
        let key = &scope.key;
        if tenure.closed.is_none() {
            let Some(address) = scope.active() else { anyhow::bail!("the account of {users} is not closed") };
            // The keys go first, so that no program adds mails meanwhile.
            let access = [
                "DELETE FROM portal_sessions WHERE address = $1",
                "DELETE FROM portal_accounts WHERE address = $1",
                "DELETE FROM portal_drafts WHERE address = $1",
                "DELETE FROM api_keys WHERE lower(owner) = $1",
                "DELETE FROM api_calls WHERE webhook IN (SELECT id FROM api_webhooks WHERE lower(owner) = $1)",
                "DELETE FROM api_webhooks WHERE lower(owner) = $1",
                "DELETE FROM api_requests WHERE lower(substr(name, 1, length($1) + 1)) = $1 || ' '",
            ];
            self.delete(access.map(|statement| (statement, key.clone())).into()).await?;
            self.erase_mailings(address).await?;
            self.remove_draft_files_by("address", key).await?;
        }
        self.execute_all(&[format!("UPDATE timeline SET detail = '' WHERE {}", scope.acted())], key).await?;
        let sent = format!("SELECT {MAIL} FROM mails WHERE {} ORDER BY created LIMIT $2", scope.sent());
        loop {
            let mails = self.fetch_mails(sqlx::query(&sent).bind(key).bind(BATCH)).await?;
            for mail in &mails {
                self.remove_mail(mail).await?;
            }
            if mails.is_empty() {
                break;
            }
        }
        // In one pass, since no index has a recipient's domain.
        let received = format!(
            "SELECT exchange, CAST(CASE WHEN {} THEN 1 ELSE 0 END AS BIGINT) AS is_open FROM deliveries WHERE {}",
            is_answerable(),
            scope.received()
        );
        for row in self.database.scan(sqlx::query(&received).bind(key)).await? {
            let exchange: &str = row.try_get("exchange")?;
            if row.try_get::<i64, _>("is_open")? == 1
                && let Some(mail) = self.mail_by_exchange(exchange).await?
            {
                self.disable_link(&mail).await?;
            }
            self.remove_delivery_of(exchange).await?;
        }
        self.execute_all(&usage::anonymize(&scope.names("sender"), tenure), key).await?;
        let (retired, hash) = scope.retired();
        let mut identities = vec![format!("DELETE FROM {retired}")];
        if scope.active().is_some() {
            let current = [
                "DELETE FROM customers WHERE hash = $1",
                "DELETE FROM pickup_codes WHERE link = 'portal:' || $1",
                "DELETE FROM pickup_logins WHERE link = 'portal:' || $1",
            ];
            identities.extend(current.map(str::to_owned));
        }
        self.execute_all(&identities, &hash).await?;
        anyhow::ensure!(
            self.database.checkpoint().await?,
            "the data was deleted, but a backup or another reader keeps copies in gateway.db-wal: repeat this command"
        );
        Ok(())
    }
}
