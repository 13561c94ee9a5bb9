//! The identities of the provider's customers: created when they are first needed, renewed, and replaced.
//!
//! # Guarantees
//!
//! - An address has one identity, in whatever letter case and however many gateways request it concurrently (tests
//!   `many_who_ask_at_once_get_one_identity`, `other_capitals_are_the_same_customer`).
//! - Its certificate outlasts the deadline of any mail that is sealed now, as long as the CA's own does. A renewal
//!   keeps the keys (test `a_certificate_is_renewed_before_it_is_short`).
//! - After a change of CA it is certified again at its next use, with the same keys, once the clusters trust that CA
//!   and say that it is not revoked (tests `new_ca_waits_for_the_clusters`, `gateway/confirmed/migration.rs`).
//! - An identity that a cluster has revoked gets new keys, and is never renewed. The old keys are kept for the mails
//!   that were sealed with them (test `a_replaced_identity_serves_its_old_mails`).
//! - Keys whose CA a cluster has removed may be stolen. They are never certified again, but replaced, and so are
//!   keys from another CA that need a renewal before the clusters agree to the change (tests `gateway/stolen.rs`,
//!   `keys_of_a_doubtful_ca_are_not_renewed`).

mod issue_certificate;
mod replace_all;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use fairpost::{Address, Identity, Timestamp};
use fairpost_proto::ids::KeyId;
use futures::future::join_all;
use hashlink::LruCache;
use tokio::task::spawn_blocking;

use crate::config::{Config, CustomerDomains};
use crate::services::clusters::ClusterPool;
use crate::services::user_certificate_ca;
use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::store::Store;
use crate::storage::store::customers::Customer;
use issue_certificate::IdentityIssuer;

/// How many identities are cached: a few kilobytes each.
const CACHED: usize = 2000;
/// How long a "not revoked" answer is cached: long enough for the mails of a batch to share it.
const REVOCATION_TTL: Duration = Duration::from_millis(200);
/// How many customers are listed per page.
const PAGE: u32 = 32;

#[derive(Clone)]
pub struct Customers {
    domains: CustomerDomains,
    store: Store,
    clusters: Arc<ClusterPool>,
    registrar: Arc<IdentityIssuer>,
    /// By their encrypted form, so that a change by another process counts at once.
    cache: Arc<Mutex<LruCache<Vec<u8>, Arc<Cached>>>>,
}

struct Cached {
    identity: Arc<Identity>,
    has_other_ca: bool,
    /// When the clusters last failed to call it revoked. Those who ask at the same time wait for one answer.
    checked: tokio::sync::Mutex<Option<Instant>>,
}

/// What an identity needs before it signs a new mail.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    Nothing,
    Certificate,
    NewKeys,
}

/// Every new certificate of the customers' CA is revoked as well.
#[derive(Debug, thiserror::Error)]
#[error(
    "the cluster has revoked the CA that certifies this provider's customers: the provider has to replace it"
)]
pub struct CaRevokedError;

impl Customers {
    /// Manages the identities in `store`, which `vault` encrypts.
    ///
    /// # Errors
    ///
    /// When this gateway accepts mails from customers, and the CA's files can't be read.
    pub fn new(
        config: &Config,
        store: Store,
        vault: StorageCipher,
        clusters: Arc<ClusterPool>,
    ) -> anyhow::Result<Self> {
        let longest =
            clusters.iter().map(|cluster| cluster.trust().view().parameters().longest_lifetime).max();
        let registrar =
            IdentityIssuer::new(&config.authority, vault, longest.context("no cluster is configured")?);
        let (registrar, cache) = (Arc::new(registrar), Arc::new(Mutex::new(LruCache::new(CACHED))));
        Self { domains: CustomerDomains::default(), store, clusters, registrar, cache }.reloaded(config)
    }

    /// The same identities, for the customer domains in `config`.
    pub(crate) fn reloaded(&self, config: &Config) -> anyhow::Result<Self> {
        if config.submission.is_some()
            || config.api.is_some()
            || config.portal.as_ref().is_some_and(|portal| portal.listen.is_some())
        {
            self.registrar.check(config, &self.domains, fairpost::now())?;
        }
        Ok(Self { domains: config.customers.clone(), ..self.clone() })
    }

    /// This customer's identity for a new mail. It is created if there is none, so the address must be authenticated.
    ///
    /// # Errors
    ///
    /// When the address is not in a customer domain, or the identity can't be certified or stored; [`CaRevokedError`].
    pub async fn identity(&self, address: &Address) -> anyhow::Result<Arc<Identity>> {
        self.identity_at(address, fairpost::now()).await
    }

    async fn identity_at(&self, address: &Address, now: Timestamp) -> anyhow::Result<Arc<Identity>> {
        ensure!(
            self.domains.has(crate::model::domain(address)),
            "{address} is not in a customer domain: see `customers` in the configuration"
        );
        loop {
            if let Some(identity) = self.existing_at(address, now).await? {
                return Ok(identity);
            }
            // If somebody else is first, that identity counts.
            self.adopt(&self.generate(address, now).await?).await?;
        }
    }

    /// Like [`Customers::identity`], but returns `None` if the customer has no identity yet.
    ///
    /// # Errors
    ///
    /// Those of [`Customers::identity`].
    pub async fn existing(&self, address: &Address) -> anyhow::Result<Option<Arc<Identity>>> {
        self.existing_at(address, fairpost::now()).await
    }

    async fn existing_at(&self, address: &Address, now: Timestamp) -> anyhow::Result<Option<Arc<Identity>>> {
        loop {
            let Some(stored) = self.store.customers_at(address).await?.into_iter().next() else {
                return Ok(None);
            };
            let cached = self
                .open(&stored.identity)
                .with_context(|| format!("cannot load the identity of {address}"))?;
            if self.is_revoked(&cached).await {
                if self.replace_stored(&stored, now).await? {
                    tracing::warn!(
                        "the certificate of {} was revoked: the customer got a new key and certificate",
                        stored.address
                    );
                }
                continue;
            }
            match self.need(&cached, now).await {
                Need::Nothing => return Ok(Some(Arc::clone(&cached.identity))),
                Need::Certificate => {}
                Need::NewKeys => {
                    if self.replace_stored(&stored, now).await? {
                        tracing::warn!("{} got new keys, since their CA is no longer in use", stored.address);
                    }
                    // Not through the loop: a new certificate from a CA that is about to expire is short too.
                    return self.stored(address).await;
                }
            }
            let (registrar, encrypted) = (Arc::clone(&self.registrar), stored.identity.clone());
            let renewed = spawn_blocking(move || registrar.renewed(&encrypted, now)).await?;
            let Some(renewed) = renewed.with_context(|| format!("cannot renew the identity of {address}"))?
            else {
                return Ok(Some(Arc::clone(&cached.identity)));
            };
            if self
                .store
                .update_customer(&self.record(&renewed, stored.created, now)?, &stored, false)
                .await?
            {
                return Ok(Some(Arc::new(renewed)));
            }
        }
    }

    /// The identity with this key, current or retired, for a mail that was sealed with it. None is created.
    ///
    /// # Errors
    ///
    /// When the database can't be read, or no configured key decrypts an identity.
    pub async fn with_key(&self, address: &Address, key: KeyId) -> anyhow::Result<Option<Arc<Identity>>> {
        for stored in self.store.customers_at(address).await? {
            let cached = self.open(&stored.identity)?;
            let identity = Arc::clone(&cached.identity);
            if identity.key_id() != key {
                continue;
            }
            if self.need(&cached, fairpost::now()).await != Need::Certificate {
                return Ok(Some(identity));
            }
            let renewed = self.existing(&stored.address).await?;
            return Ok(renewed.filter(|renewed| renewed.key_id() == key).or(Some(identity)));
        }
        self.stored_with_key(address, key).await
    }

    /// Like `with_key`, but it renews no certificate, and so needs neither CA nor cluster.
    pub(crate) async fn stored_with_key(
        &self,
        address: &Address,
        key: KeyId,
    ) -> anyhow::Result<Option<Arc<Identity>>> {
        let current = self.store.customers_at(address).await?.into_iter().map(|customer| customer.identity);
        for encrypted in current.chain(self.store.retired_identities(address).await?) {
            let identity = Arc::clone(&self.open(&encrypted)?.identity);
            if identity.key_id() == key {
                return Ok(Some(identity));
            }
        }
        Ok(None)
    }

    /// This stored identity, if it has this key and needs no new certificate.
    pub(crate) fn unchanged(&self, encrypted: &Vec<u8>, key: KeyId) -> Option<Arc<Identity>> {
        let cached = self.open(encrypted).ok().filter(|cached| !cached.has_other_ca)?;
        (cached.identity.key_id() == key && self.registrar.is_lasting(&cached.identity, fairpost::now()))
            .then(|| Arc::clone(&cached.identity))
    }

    /// Generates a certified identity, without storing it.
    pub(crate) async fn generate(&self, address: &Address, now: Timestamp) -> anyhow::Result<Identity> {
        let (registrar, owner) = (Arc::clone(&self.registrar), address.clone());
        let generated = spawn_blocking(move || registrar.generate(owner, now)).await?;
        generated.with_context(|| format!("cannot create the identity of {address}"))
    }

    /// Stores this identity, unless its address already has one.
    pub(crate) async fn adopt(&self, identity: &Identity) -> anyhow::Result<()> {
        let now = fairpost::now();
        Ok(self.store.add_customer(&self.record(identity, now, now)?).await.map(drop)?)
    }

    /// Gives a customer new keys, and returns the retired identity; `None` if the customer has no identity.
    ///
    /// # Errors
    ///
    /// Those of [`Customers::identity`].
    pub async fn replace(&self, address: &Address) -> anyhow::Result<Option<Arc<Identity>>> {
        loop {
            let Some(stored) = self.store.customers_at(address).await?.into_iter().next() else {
                return Ok(None);
            };
            let old = Arc::clone(&self.open(&stored.identity)?.identity);
            if self.replace_stored(&stored, fairpost::now()).await? {
                return Ok(Some(old));
            }
        }
    }

    /// Returns `false` if somebody else has changed the customer meanwhile.
    async fn replace_stored(&self, stored: &Customer, now: Timestamp) -> anyhow::Result<bool> {
        let new = self.generate(&stored.address, now).await?;
        if self.clusters.is_revoked(&new).await == Some(true) {
            return Err(CaRevokedError.into());
        }
        Ok(self.store.update_customer(&self.record(&new, now, now)?, stored, true).await?)
    }

    /// All customers by address, each with whether a cluster has revoked the certificate, if that is known.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn list(&self) -> anyhow::Result<Vec<(Customer, Option<bool>)>> {
        let mut all: Vec<(Customer, Option<bool>)> = Vec::new();
        loop {
            let after = all.last().map_or("", |(last, _)| last.address.as_str());
            let page = self.store.customers_after(after, PAGE).await?;
            if page.is_empty() {
                return Ok(all);
            }
            let checked = page.into_iter().map(async |customer| {
                let is_revoked = match self.open(&customer.identity) {
                    Ok(cached) => self.clusters.is_revoked(&cached.identity).await,
                    Err(_) => None,
                };
                (customer, is_revoked)
            });
            all.extend(join_all(checked).await);
        }
    }

    /// A customer's identity as it is stored, neither renewed nor replaced.
    ///
    /// # Errors
    ///
    /// When the database can't be read, or no configured key decrypts the identity.
    pub async fn stored(&self, address: &Address) -> anyhow::Result<Option<Arc<Identity>>> {
        let stored = self.store.customers_at(address).await?.into_iter().next();
        stored.map(|stored| Ok(Arc::clone(&self.open(&stored.identity)?.identity))).transpose()
    }

    /// Whether a cluster has removed the CA of this customer's certificate, as far as its trust file is known.
    pub fn has_removed_ca(&self, customer: &Customer) -> bool {
        self.open(&customer.identity).is_ok_and(|cached| self.is_ca_removed(&cached.identity))
    }

    fn is_ca_removed(&self, identity: &Identity) -> bool {
        let Ok(chain) = identity.chain() else { return false };
        self.clusters.trust_files().any(|trust| user_certificate_ca::was_removed(chain, &trust))
    }

    async fn need(&self, cached: &Cached, now: Timestamp) -> Need {
        let identity = &cached.identity;
        let is_lasting = self.registrar.is_lasting(identity, now);
        if !cached.has_other_ca {
            return match is_lasting {
                true => Need::Nothing,
                false if !self.is_ca_removed(identity) => Need::Certificate,
                // The configured CA is the removed one, which another cluster may still trust.
                false if self.registrar.can_prolong(identity) => Need::NewKeys,
                false => Need::Nothing,
            };
        }
        // A new certificate would undo a revocation, so a silent cluster postpones a change of CA. The question also
        // updates the trust files.
        let is_unrevoked = self.clusters.is_revoked(identity).await == Some(false);
        let can_take_over = self.registrar.can_take_over(identity, &self.clusters, now);
        if can_take_over && self.is_ca_removed(identity) {
            Need::NewKeys
        } else if can_take_over && is_unrevoked {
            Need::Certificate
        } else if !is_lasting {
            Need::NewKeys
        } else {
            tracing::warn!(
                "{} still uses an old CA: a cluster is silent, or rejects the change",
                identity.address()
            );
            Need::Nothing
        }
    }

    async fn is_revoked(&self, cached: &Cached) -> bool {
        let mut checked = cached.checked.lock().await;
        if checked.is_some_and(|at| at.elapsed() < REVOCATION_TTL) {
            return false;
        }
        let is_revoked = self.clusters.is_revoked(&cached.identity).await == Some(true);
        *checked = (!is_revoked).then(Instant::now);
        is_revoked
    }

    fn record(
        &self,
        identity: &Identity,
        created: Timestamp,
        renewed: Timestamp,
    ) -> anyhow::Result<Customer> {
        let (address, ends) = (identity.address().clone(), identity.chain()?.not_after());
        Ok(Customer { address, created, renewed, ends, identity: self.registrar.encrypt(identity)? })
    }

    fn open(&self, encrypted: &Vec<u8>) -> anyhow::Result<Arc<Cached>> {
        let cache = || self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(cached) = cache().get(encrypted).cloned() {
            return Ok(cached);
        }
        let identity = Arc::new(self.registrar.decrypt(encrypted)?);
        let has_other_ca = self.registrar.has_other_ca(&identity);
        let cached = Arc::new(Cached { identity, has_other_ca, checked: tokio::sync::Mutex::default() });
        cache().insert(encrypted.clone(), Arc::clone(&cached));
        Ok(cached)
    }
}
