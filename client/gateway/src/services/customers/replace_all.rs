//! Replaces every customer's keys after a theft. Each replacement is a transaction that keeps the old keys, so an
//! interruption loses nothing (test `replacing_all_keys_can_be_repeated`).

use fairpost::{Address, Identity};
use futures::future::join_all;

use super::{Customers, PAGE};
use crate::storage::store::customers::Customer;

impl Customers {
    /// Gives every customer new keys, and returns how many have got them. `on_failure` hears of each other one.
    ///
    /// # Errors
    ///
    /// When the customers can't be listed.
    pub async fn replace_all(
        &self,
        mut on_failure: impl FnMut(&Address, &anyhow::Error),
    ) -> anyhow::Result<u64> {
        let (mut after, mut count) = (String::new(), 0);
        loop {
            let page = self.store.customers_after(&after, PAGE).await?;
            let Some(last) = page.last() else { return Ok(count) };
            after = last.address.to_string();
            let results = join_all(page.iter().map(|customer| self.replace_exactly(customer.clone()))).await;
            for (customer, result) in page.iter().zip(results) {
                match result {
                    Ok(is_replaced) => count += u64::from(is_replaced),
                    Err(error) => on_failure(&customer.address, &error),
                }
            }
        }
    }

    /// Returns `false` if the customer has been erased meanwhile.
    async fn replace_exactly(&self, mut stored: Customer) -> anyhow::Result<bool> {
        // A running gateway may have renewed the old keys meanwhile.
        while !self.replace_stored(&stored, fairpost::now()).await? {
            let spellings = self.store.customers_at(&stored.address).await?;
            let Some(current) = spellings.into_iter().find(|other| other.address == stored.address) else {
                return Ok(false);
            };
            stored = current;
        }
        Ok(true)
    }

    /// Shows `visit` each retired identity, also of closed accounts, or why it can't be decrypted.
    ///
    /// # Errors
    ///
    /// When the database can't be read, or `visit` fails.
    pub async fn each_retired(
        &self,
        mut visit: impl FnMut(anyhow::Result<Identity>) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut after = String::new();
        loop {
            let page = self.store.retired_identities_after(&after, PAGE).await?;
            if page.is_empty() {
                return Ok(());
            }
            for (hash, encrypted) in page {
                visit(self.registrar.decrypt(&encrypted))?;
                after = hash;
            }
        }
    }
}
