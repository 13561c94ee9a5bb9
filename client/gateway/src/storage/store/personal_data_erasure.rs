//! Erases what the gateway keeps about one customer, or about a domain whose account is closed.

use std::collections::HashSet;

use fairpost::Address;
use serde::Serialize;
use sqlx::AssertSqlSafe;
use sqlx::Row as _;

use super::closed_accounts::{Tenure, in_domain_sql};
use super::custody::Candidates;
use super::disabled_links::is_answerable_sql;
use super::purge::{Occasion, all_keyed};
use super::received::is_received_by_sql;
use super::records::Act;
use super::{Result, Store, millis, read_count, usage};
use crate::common::concurrently;
use crate::model::custody::{Custody, MailFile, Reader};
use crate::model::mail_state::{IS_UNDECIDABLE, LACKS_VERDICT};
use crate::model::{AddressOrDomain, address_hash, reference};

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
    /// Mails that the customer received: their links, and their entries in the register.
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
    /// Letters from this address that stay with the recipients who have accepted them.
    pub letters_with_recipients: u64,
}

/// The SQL conditions for the rows of these users under one owner, whose `$1` is `address_or_domain`.
struct ErasureScope<'s> {
    users: &'s AddressOrDomain,
    ownership_period: Tenure,
    address_or_domain: String,
}

impl<'s> ErasureScope<'s> {
    fn new(users: &'s AddressOrDomain, ownership_period: Tenure) -> Self {
        Self { users, ownership_period, address_or_domain: users.to_string().to_ascii_lowercase() }
    }

    /// The address, if its account is open. A closed one has no sessions, API keys or current identities.
    fn active_address(&self) -> Option<&Address> {
        match self.users {
            AddressOrDomain::Address(address) if self.ownership_period.closed.is_none() => Some(address),
            _ => None,
        }
    }

    fn matches_users_sql(&self, column: &str) -> String {
        match self.users {
            AddressOrDomain::Address(_) => format!("{column} = $1"),
            AddressOrDomain::Domain(_) => in_domain_sql(column),
        }
    }

    fn sent_mails_sql(&self) -> String {
        let column = super::paginated_queries::owner_column(self.users, "lower(sender)");
        format!("{column} = $1 AND {}", self.ownership_period.contains_sql("created"))
    }

    fn received_mails_sql(&self) -> String {
        format!(
            "{} AND {}",
            self.matches_users_sql("lower(recipient)"),
            self.ownership_period.contains_sql("created")
        )
    }

    fn staff_actions_sql(&self) -> String {
        format!(
            "substr(step, 1, 6) = 'staff_' AND {} AND {}",
            self.matches_users_sql("detail"),
            self.ownership_period.contains_sql("happened")
        )
    }

    /// The table and condition for these users' retired identities, and the value for its `$1`.
    fn retired_identities_sql(&self) -> (String, String) {
        let (column, key) = match self.users {
            AddressOrDomain::Address(address) => ("hash", address_hash(address)),
            AddressOrDomain::Domain(name) => ("domain", name.clone()),
        };
        (
            format!(
                "retired_identities WHERE {column} = $1 AND {}",
                self.ownership_period.contains_sql("retired")
            ),
            key,
        )
    }
}

impl Store {
    /// Counts what is kept about this address under its domain's current owner.
    #[cfg(test)]
    pub(crate) async fn personal_data(&self, address: &Address) -> Result<PersonalData> {
        let ownership_period = self.ownership_period(crate::model::domain(address), 0).await?;
        self.personal_data_in(&AddressOrDomain::Address(address.clone()), ownership_period).await
    }

    /// Counts what [`Store::erase_in`] would erase, and leave.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn personal_data_in(
        &self,
        users: &AddressOrDomain,
        ownership_period: Tenure,
    ) -> Result<PersonalData> {
        let scope = ErasureScope::new(users, ownership_period);
        let count = async |rows: &str, key: &str| {
            let query = format!("SELECT COUNT(*) AS number FROM {rows}");
            read_count(
                &self
                    .database
                    .fetch_with_scan_timeout(sqlx::query(AssertSqlSafe(query.as_str())).bind(key))
                    .await?,
            )
        };
        let is_sent = scope.sent_mails_sql();
        let is_received = scope.received_mails_sql();
        let retired_identities = scope.retired_identities_sql();
        let address_or_domain = &scope.address_or_domain;
        let open_mails = format!("mails WHERE {is_sent} AND {LACKS_VERDICT} AND archived = 0");
        let mut data = PersonalData {
            portal_records: count(
                &format!("timeline WHERE {}", scope.staff_actions_sql()),
                address_or_domain,
            )
            .await?,
            identities: count(&retired_identities.0, &retired_identities.1).await?,
            sent_mails: count(&format!("mails WHERE {is_sent}"), address_or_domain).await?,
            open_mails: count(&open_mails, address_or_domain).await?,
            undecidable_mails: count(&format!("{open_mails} AND {IS_UNDECIDABLE}"), address_or_domain)
                .await?,
            received_mails: count(
                &format!(
                    "(SELECT exchange FROM deliveries WHERE {is_received} UNION \
                     SELECT exchange FROM received_mails WHERE {is_received}) AS received"
                ),
                address_or_domain,
            )
            .await?,
            open_received_mails: count(
                &format!("deliveries WHERE {is_received} AND {}", is_answerable_sql()),
                address_or_domain,
            )
            .await?,
            mails_of_others: count(
                &format!("mails WHERE {is_received} AND NOT ({is_sent})"),
                address_or_domain,
            )
            .await?,
            ..PersonalData::default()
        };
        let has_page = "EXISTS (SELECT 1 FROM deliveries WHERE exchange = mails.exchange)";
        let to_others = format!("{is_sent} AND NOT ({is_received}) AND {has_page}");
        let stays =
            |custody: &Custody| custody.without_sender().may_read(Reader::Recipient, MailFile::Sealed);
        let candidates = Candidates::new("mails", "created", to_others).with_key(address_or_domain);
        data.letters_with_recipients = self.database.count_custodies(candidates, stays).await?;
        if let Some(address) = scope.active_address() {
            for table in ["sessions", "accounts", "drafts", "files"] {
                data.portal_records +=
                    count(&format!("portal_{table} WHERE address = $1"), address_or_domain).await?;
            }
            data.portal_records += count(
                "mailings WHERE lower(sender) = $1 OR lower(author) = $1 OR lower(stopped_by) = $1",
                address_or_domain,
            )
            .await?;
            data.identities += count("customers WHERE hash = $1", &address_hash(address)).await?;
            data.api_keys = count("api_keys WHERE lower(owner) = $1", address_or_domain).await?;
            data.webhooks = count("api_webhooks WHERE lower(owner) = $1", address_or_domain).await?;
        }
        Ok(data)
    }

    /// Fails if erasing these users would delete anything of a mail that has a hold.
    ///
    /// # Errors
    ///
    /// Also when the database can't be read.
    pub async fn expect_no_hold(
        &self,
        users: &AddressOrDomain,
        ownership_period: Tenure,
    ) -> anyhow::Result<()> {
        let scope = ErasureScope::new(users, ownership_period);
        let (is_sent, is_received) = (scope.sent_mails_sql(), scope.received_mails_sql());
        let matches = |table: &str, condition: &str| {
            format!("EXISTS (SELECT 1 FROM {table} WHERE {table}.exchange = holds.exchange AND {condition})")
        };
        let query = format!(
            "SELECT exchange FROM holds WHERE {} OR {} OR {} ORDER BY exchange",
            matches("mails", &is_sent),
            matches("deliveries", &is_received),
            matches("received_mails", &is_received)
        );
        let rows = self
            .database
            .fetch_all(sqlx::query(AssertSqlSafe(query.as_str())).bind(&scope.address_or_domain))
            .await?;
        let numbers: Vec<_> = rows
            .iter()
            .map(|row| row.try_get("exchange").map(|exchange| reference::mail_number(&exchange).to_owned()))
            .collect::<Result<_>>()?;
        anyhow::ensure!(
            numbers.is_empty(),
            "cannot erase {users}: these mails are on hold: {}. Once they may be erased, run `fairpost-gateway mail \
             hold --lift NUMBER` for each",
            numbers.join(", ")
        );
        Ok(())
    }

    /// [`Store::erase_in`] for an address under its domain's current owner.
    #[cfg(test)]
    pub(crate) async fn erase(&self, address: &Address) -> anyhow::Result<()> {
        let ownership_period = self.ownership_period(crate::model::domain(address), 0).await?;
        Box::pin(self.erase_in(&AddressOrDomain::Address(address.clone()), ownership_period)).await
    }

    /// Erases all data about these users under one owner, except the other party's evidence and accepted letters. Open mails to them state
    /// that their links were disabled. It can be repeated after a failure.
    ///
    /// # Errors
    ///
    /// When database or files can't be written, the schema is newer, a mail has a hold, or a whole domain's account
    /// is still open.
    pub async fn erase_in(&self, users: &AddressOrDomain, ownership_period: Tenure) -> anyhow::Result<()> {
        self.database.expect_known_schema().await?;
        self.expect_no_hold(users, ownership_period).await?;
        let scope = ErasureScope::new(users, ownership_period);
        let address_or_domain = &scope.address_or_domain;
        if ownership_period.closed.is_none() {
            let Some(address) = scope.active_address() else {
                anyhow::bail!("the account of {users} is not closed")
            };
            // Revoke all access first, so that nobody adds mails meanwhile.
            let revocations = [
                "DELETE FROM portal_sessions WHERE address = $1",
                "DELETE FROM portal_accounts WHERE address = $1",
                "DELETE FROM portal_drafts WHERE address = $1",
                "DELETE FROM api_keys WHERE lower(owner) = $1",
                "DELETE FROM api_calls WHERE webhook IN (SELECT id FROM api_webhooks WHERE lower(owner) = $1)",
                "DELETE FROM api_webhooks WHERE lower(owner) = $1",
                "DELETE FROM api_requests WHERE lower(substr(name, 1, length($1) + 1)) = $1 || ' '",
            ];
            self.execute_queries(all_keyed(revocations, address_or_domain)).await?;
            self.erase_mailings(address).await?;
            self.remove_draft_files_by("address", address_or_domain).await?;
        }
        self.execute_all(
            &[format!("UPDATE timeline SET detail = '' WHERE {}", scope.staff_actions_sql())],
            address_or_domain,
        )
        .await?;
        let sent_mails =
            Candidates::new("mails", "created", scope.sent_mails_sql()).with_key(address_or_domain);
        self.purge_all(sent_mails, Occasion::SenderRemoved).await?;
        self.redact_responses(users.domain()).await?;
        // In one pass, since no index has a recipient's domain.
        let select_received = format!(
            "SELECT exchange, CAST(CASE WHEN {} THEN 1 ELSE 0 END AS BIGINT) AS is_open FROM deliveries WHERE {}",
            is_answerable_sql(),
            scope.received_mails_sql()
        );
        let rows = self
            .database
            .fetch_with_scan_timeout(
                sqlx::query(AssertSqlSafe(select_received.as_str())).bind(address_or_domain),
            )
            .await?;
        concurrently::try_map(&rows, |row| async move {
            let exchange = &row.try_get("exchange")?;
            if row.try_get::<i64, _>("is_open")? == 1
                && let Some(mail) = self.mail_by_exchange(exchange).await?
            {
                self.disable_link(&mail).await?;
            }
            self.purge(exchange, Occasion::RecipientRemoved).await
        })
        .await?;
        let select_entries = format!(
            "SELECT exchange FROM received_mails WHERE {}",
            is_received_by_sql(users, ownership_period)
        );
        let rows = self
            .database
            .fetch_with_scan_timeout(
                sqlx::query(AssertSqlSafe(select_entries.as_str())).bind(address_or_domain),
            )
            .await?;
        concurrently::try_map(&rows, |row| async move {
            self.purge(&row.try_get("exchange")?, Occasion::RecipientRemoved).await
        })
        .await?;
        // A hold that was placed meanwhile has kept its mail.
        self.expect_no_hold(users, ownership_period).await?;
        self.execute_all(
            &usage::anonymize(&scope.matches_users_sql("sender"), ownership_period),
            address_or_domain,
        )
        .await?;
        let (retired_identities, hash) = scope.retired_identities_sql();
        let select_hashes = format!("SELECT DISTINCT hash FROM {retired_identities}");
        let rows = self
            .database
            .fetch_with_scan_timeout(sqlx::query(AssertSqlSafe(select_hashes)).bind(&hash))
            .await?;
        let mut hashes = rows.iter().map(|row| row.try_get("hash")).collect::<Result<HashSet<String>>>()?;
        hashes.extend(scope.active_address().map(address_hash));
        self.remove_identity_records(&hashes, ownership_period).await?;
        let mut deletions = vec![format!("DELETE FROM {retired_identities}")];
        if scope.active_address().is_some() {
            let active_user_deletions = [
                "DELETE FROM customers WHERE hash = $1",
                "DELETE FROM one_time_codes WHERE purpose = 'portal:' || $1",
                "DELETE FROM portal_codes WHERE address_hash = $1",
            ];
            deletions.extend(active_user_deletions.map(str::to_owned));
        }
        self.execute_all(&deletions, &hash).await?;
        let (from, closed) = (millis(ownership_period.from), ownership_period.closed.map(millis));
        Box::pin(self.record_act(Act::RemoveCustomer { users: users.to_string(), from, closed })).await?;
        anyhow::ensure!(
            self.database.checkpoint().await?,
            "the data was deleted, but a backup or another reader keeps copies in gateway.db-wal: repeat this command"
        );
        Ok(())
    }
}
