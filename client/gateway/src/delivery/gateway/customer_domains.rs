//! Keeps a removed domain inactive when it is added again, and records which domains this gateway serves.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;

use super::Gateway;
use crate::config::Config;
use crate::services::journal::host_name;
use crate::storage::store::gateway_domains::inactive_domain_advice;

impl Gateway {
    /// This gateway, as it starts: without the customers that have to stay inactive.
    pub(crate) async fn admit_customers(self: Arc<Self>) -> anyhow::Result<Arc<Self>> {
        let config = Box::pin(self.without_inactive_customers(Config::clone(&self.config))).await?;
        let gateway =
            if config.inactive_customers.is_empty() { self } else { Arc::new(self.with_config(config)?) };
        Box::pin(gateway.record_domains()).await;
        Ok(gateway)
    }

    pub(super) async fn without_inactive_customers(&self, mut config: Config) -> anyhow::Result<Config> {
        let name = self.name();
        let domains = self.store.database().inactive_domains(Some(&name), &config.customers).await;
        config.deactivate_customers(
            domains.context("cannot read from the database which domains were removed")?,
        );
        Ok(config)
    }

    /// What to do about the inactive customers; `None` if there are none.
    pub(crate) fn inactive_customers_advice(&self) -> Option<String> {
        let advice: Vec<_> =
            self.config.inactive_customers.iter().map(|domain| inactive_domain_advice(domain)).collect();
        (!advice.is_empty()).then(|| advice.join(". "))
    }

    /// Counts a customer as removed once its file is gone, even if nobody reloads.
    pub(super) fn forget_domains_missing_from(&self, config_on_disk: &Config) {
        let mut domains = self.served_domains.lock().unwrap_or_else(PoisonError::into_inner);
        domains.retain(|domain| config_on_disk.customers.has(domain));
    }

    /// Records this gateway's domains. A failure is only logged: recipients must be served on a full disk too, and the
    /// periodic check of the configuration repeats this.
    pub(crate) async fn record_domains(&self) {
        let domains = self.served_domains.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Err(error) = self.store.database().record_domains(&self.name(), &domains).await {
            tracing::warn!(%error, "cannot record this gateway's customer domains yet");
        }
    }

    /// What tells this gateway from others on its database, also after a restart. SQLite has only one machine, whose
    /// name changes with each new container.
    fn name(&self) -> String {
        let machine = if self.store.database().is_sqlite() { String::new() } else { host_name() };
        let path = self.config.path();
        format!("{machine}:{}", std::path::absolute(path).as_deref().unwrap_or(path).display())
    }
}

/// The value of `Gateway::served_domains` for a configuration that has just been loaded.
pub(super) fn served_domains(config: &Config) -> Arc<Mutex<BTreeSet<String>>> {
    Arc::new(Mutex::new(config.customers.iter().map(|domain| domain.to_ascii_lowercase()).collect()))
}
