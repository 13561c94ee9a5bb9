//! A copy of each customer's keys. Mails are sealed with them and for them, also at other providers.

use std::collections::HashSet;

use fairpost::{Address, Timestamp};
use futures::future::ok;
use serde::{Deserialize, Serialize};

use crate::common::concurrently;
use crate::model::{address_hash, domain, random_id};
use crate::storage::store::closed_accounts::Tenure;
use crate::storage::store::customers::Customer;
use crate::storage::store::{Store, millis, time};

pub(super) const DIRECTORY: &str = "identities";

/// A renewal keeps the keys, so it needs no new record.
#[derive(Serialize, Deserialize)]
struct IdentityRecord {
    address: String,
    /// This and the next are in milliseconds.
    created: i64,
    ends: i64,
    /// Encrypted, in hexadecimal.
    identity: String,
}

/// The hash of the address and the time of creation, from a file's name.
fn parse_name(name: &str) -> Option<(&str, Timestamp)> {
    let mut parts = name.split('-');
    Some((parts.next()?, time(parts.next()?.parse().ok()?)))
}

impl Store {
    /// Records a new identity, and then runs `store_row`, which returns `false` if another identity was first.
    pub(in crate::storage::store) async fn with_identity_record(
        &self,
        customer: &Customer,
        store_row: impl Future<Output = sqlx::Result<bool>>,
    ) -> anyhow::Result<bool> {
        let (created, ends) = (millis(customer.created), millis(customer.ends));
        let name = format!("{DIRECTORY}/{}-{created}-{}", address_hash(&customer.address), random_id());
        let (address, identity) = (customer.address.to_string(), hex::encode(&customer.identity));
        self.put_json(&name, &IdentityRecord { address, created, ends, identity }).await?;
        let is_stored = store_row.await?;
        if !is_stored {
            self.files.remove(&name).await?;
        }
        Ok(is_stored)
    }

    /// Deletes the records of the identities that the addresses with these hashes got under one owner.
    pub(in crate::storage::store) async fn remove_identity_records(
        &self,
        hashes: &HashSet<String>,
        ownership_period: Tenure,
    ) -> anyhow::Result<()> {
        let period = ownership_period.from..=ownership_period.closed.unwrap_or(Timestamp::MAX);
        let names =
            self.identity_files(|hash, created| hashes.contains(hash) && period.contains(&created)).await?;
        concurrently::try_map(&names, |(_, name)| self.files.remove(name)).await.map(drop)
    }

    /// The selected files with their times, the oldest first.
    async fn identity_files(
        &self,
        is_selected: impl Fn(&str, Timestamp) -> bool,
    ) -> anyhow::Result<Vec<(Timestamp, String)>> {
        let select = |name: &String| {
            let (hash, created) = parse_name(name)?;
            is_selected(hash, created).then(|| (created, format!("{DIRECTORY}/{name}")))
        };
        let listing = self.files.list_where(DIRECTORY, |names| ok(names.iter().filter_map(select).collect()));
        let mut files = Box::pin(listing).await?;
        files.sort();
        Ok(files)
    }

    /// Adds the identities that were created at or after `since`. An address's newest one becomes its current one.
    /// Returns the names of the damaged files.
    pub(super) async fn apply_identity_records(&self, since: Timestamp) -> anyhow::Result<Vec<String>> {
        let mut damaged_files = Vec::new();
        for (_, name) in self.identity_files(|_, created| created >= since).await? {
            if let Some(IdentityRecord { address, created, ends, identity }) = self.read_json(&name).await? {
                let (address, created) = (Address::parse(&address)?, time(created));
                let identity = hex::decode(identity)?;
                let customer = Customer { address, created, renewed: created, ends: time(ends), identity };
                Box::pin(self.add_recorded_identity(customer)).await?;
            } else {
                damaged_files.push(name);
            }
        }
        Ok(damaged_files)
    }

    async fn add_recorded_identity(&self, customer: Customer) -> anyhow::Result<()> {
        let key_of =
            |encrypted: &[u8]| self.cipher.decrypt_identity(encrypted).ok().map(|identity| identity.key_id());
        let current = self.customers_by_address(&customer.address).await?;
        let retired = self.retired_identities(&customer.address).await?;
        let key = key_of(&customer.identity);
        if current.iter().map(|other| &other.identity).chain(&retired).any(|other| key_of(other) == key) {
            return Ok(());
        }
        let domain = domain(&customer.address);
        let periods = self.database.ownership_periods(domain).await?;
        let closed_at =
            periods.iter().find(|period| period.from <= customer.created).and_then(|period| period.closed);
        let is_current = closed_at.is_none()
            && match current.first() {
                None => self.insert_customer(&customer).await?,
                Some(other) => {
                    other.created < customer.created && self.replace_customer(&customer, other, true).await?
                }
            };
        if !is_current {
            let insert =
                "INSERT INTO retired_identities (hash, retired, identity, domain) VALUES ($1, $2, $3, $4)";
            let insert = sqlx::query(insert).bind(address_hash(&customer.address));
            let insert =
                insert.bind(millis(closed_at.unwrap_or(customer.created))).bind(customer.identity.clone());
            self.database.execute(insert.bind(closed_at.map_or("", |_| domain))).await?;
        }
        Ok(())
    }
}
