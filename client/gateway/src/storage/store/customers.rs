//! The identities of the provider's customers, encrypted.

use fairpost::{Address, Timestamp};
use sqlx::Row as _;
use sqlx::any::AnyRow;

use super::{Store, address, millis, time};
use crate::model::address_hash;

/// A customer with an identity.
#[derive(Clone, Debug, PartialEq, Eq)]

pub struct Customer {
    pub address: Address,
    /// When the identity was created.
    pub created: Timestamp,
    /// When its certificate was last issued.
    pub renewed: Timestamp,
    /// When that certificate expires.
    pub ends: Timestamp,
    /// The identity, encrypted.
    pub identity: Vec<u8>,
}

impl Customer {
    fn from_row(row: &AnyRow) -> sqlx::Result<Self> {
        Ok(Self {
            address: address(row, "address")?,
            created: time(row.try_get("created")?),
            renewed: time(row.try_get("renewed")?),
            ends: time(row.try_get("ends")?),
            identity: row.try_get("identity")?,
        })
    }
}

impl Store {
    /// The customers with this address, ignoring case. Version 0.1.0-2 created one for each spelling: the exact match
    /// comes first, then the oldest.
    pub(crate) async fn customers_by_address(&self, address: &Address) -> sqlx::Result<Vec<Customer>> {
        let mut customers = self.customers_by_hash(&address_hash(address)).await?;
        customers.sort_by_key(|customer| customer.address != *address);
        Ok(customers)
    }

    /// The customers whose addresses have this [hash](address_hash), the oldest first.
    pub(crate) async fn customers_by_hash(&self, hash: &str) -> sqlx::Result<Vec<Customer>> {
        let query = sqlx::query(select!(customers, "WHERE hash = $1 ORDER BY created, address")).bind(hash);
        self.database.fetch_all(query).await?.iter().map(Customer::from_row).collect()
    }

    /// Up to `limit` customers whose addresses come after `after`, in that order.
    pub(crate) async fn customers_after(&self, after: &str, limit: u32) -> sqlx::Result<Vec<Customer>> {
        let query = sqlx::query(select!(customers, "WHERE address > $1 ORDER BY address LIMIT $2"));
        let rows = self.database.fetch_all(query.bind(after).bind(i64::from(limit))).await?;
        rows.iter().map(Customer::from_row).collect()
    }

    /// Adds a customer. Returns `false`, and changes nothing, if the address has an identity in any spelling.
    pub(crate) async fn add_customer(&self, customer: &Customer) -> anyhow::Result<bool> {
        Box::pin(self.with_identity_record(customer, self.insert_customer(customer))).await
    }

    pub(super) async fn insert_customer(&self, customer: &Customer) -> sqlx::Result<bool> {
        let query = "INSERT INTO customers (address, identity, renewed, ends, created, hash) \
                     SELECT $1, $2, $3, $4, $5, $6 WHERE NOT EXISTS (SELECT 1 FROM customers WHERE hash = $6) \
                     ON CONFLICT DO NOTHING";
        Ok(self
            .database
            .execute(bind_customer(query, customer).bind(address_hash(&customer.address)))
            .await?
            > 0)
    }

    /// Stores `customer` in place of `previous`, whose identity is kept as a retired one if `is_replaced`. Returns
    /// `false`, and changes nothing, after a concurrent change.
    pub(crate) async fn update_customer(
        &self,
        customer: &Customer,
        previous: &Customer,
        is_replaced: bool,
    ) -> anyhow::Result<bool> {
        let update = self.replace_customer(customer, previous, is_replaced);
        if is_replaced {
            Box::pin(self.with_identity_record(customer, update)).await
        } else {
            Ok(update.await?)
        }
    }

    pub(super) async fn replace_customer(
        &self,
        customer: &Customer,
        previous: &Customer,
        is_replaced: bool,
    ) -> sqlx::Result<bool> {
        let update = "UPDATE customers SET identity = $2, renewed = $3, ends = $4, created = $5 \
                      WHERE address = $1 AND identity = $6";
        let update = bind_customer(update, customer).bind(previous.identity.clone());
        let retire =
            sqlx::query("INSERT INTO retired_identities (hash, retired, identity) VALUES ($1, $2, $3)");
        let retire = retire
            .bind(address_hash(&previous.address))
            .bind(millis(customer.renewed))
            .bind(previous.identity.clone());
        let change = self.database.transact(move |connection| {
            Box::pin(async move {
                let is_updated = update.execute(&mut *connection).await?.rows_affected() > 0;
                if is_updated && is_replaced {
                    retire.execute(connection).await?;
                }
                Ok(is_updated)
            })
        });
        change.await
    }

    /// The encrypted identities that this address had before, the newest first.
    pub(crate) async fn retired_identities(&self, address: &Address) -> sqlx::Result<Vec<Vec<u8>>> {
        let query =
            sqlx::query("SELECT identity FROM retired_identities WHERE hash = $1 ORDER BY retired DESC");
        let rows = self.database.fetch_all(query.bind(address_hash(address))).await?;
        rows.iter().map(|row| row.try_get("identity")).collect()
    }

    /// The retired identities of the next `limit` addresses whose hashes come after `after`, each with that hash.
    pub(crate) async fn retired_identities_after(
        &self,
        after: &str,
        limit: u32,
    ) -> sqlx::Result<Vec<(String, Vec<u8>)>> {
        let query = "SELECT hash, identity FROM retired_identities WHERE hash IN \
                     (SELECT DISTINCT hash FROM retired_identities WHERE hash > $1 ORDER BY hash LIMIT $2) \
                     ORDER BY hash, retired";
        let rows = self.database.fetch_all(sqlx::query(query).bind(after).bind(i64::from(limit))).await?;
        rows.iter().map(|row| Ok((row.try_get("hash")?, row.try_get("identity")?))).collect()
    }
}

fn bind_customer(query: &'static str, customer: &Customer) -> super::database::Query<'static> {
    let Customer { address, created, renewed, ends: expires_at, identity } = customer;
    let query = sqlx::query(query).bind(address.to_string()).bind(identity.clone());
    query.bind(millis(*renewed)).bind(millis(*expires_at)).bind(millis(*created))
}
