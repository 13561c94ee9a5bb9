//! The identities of the provider's customers: created when they are first needed, renewed, and replaced.
//!
//! # Guarantees
//!
//! - An address has one identity, in whatever letter case and however many gateways request it concurrently (tests
//!   `concurrent_requests_get_one_identity`, `a_customers_address_is_case_insensitive`).
//! - Its certificate outlasts the deadline of any mail that is sealed now, as long as the CA's own does. A renewal
//!   keeps the keys (test `a_certificate_is_renewed_ahead_of_its_expiry`).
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
const CACHE_CAPACITY: usize = 2000;
/// How long a "not revoked" answer is cached: long enough for the mails of a batch to share it.
const REVOCATION_TTL: Duration = Duration::from_millis(200);
const PAGE_SIZE: u32 = 32;

#[derive(Clone)]
pub struct Customers {
    domains: CustomerDomains,
    store: Store,
    clusters: Arc<ClusterPool>,
    issuer: Arc<IdentityIssuer>,
    /// Decrypted identities by their ciphertext, so that a change by another process takes effect at once.
    cache: Arc<Mutex<LruCache<Vec<u8>, Arc<CachedIdentity>>>>,
}

struct CachedIdentity {
    identity: Arc<Identity>,
    is_from_non_current_ca: bool,
    /// When a check last found no revocation. The lock makes concurrent callers share one check.
    revocation_checked_at: tokio::sync::Mutex<Option<Instant>>,
}

/// What an identity needs before it signs a new mail.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RenewalNeed {
    Nothing,
    NewCertificate,
    NewKeys,
}

/// Every new certificate of the customers' CA is revoked as well.
#[derive(Debug, thiserror::Error)]
#[error(
    "the cluster has revoked the CA that certifies this provider's customers: the provider has to replace it"
)]
pub(crate) struct CaRevokedError;

fn identity_issuer(
    config: &Config,
    cipher: StorageCipher,
    clusters: &ClusterPool,
) -> anyhow::Result<IdentityIssuer> {
    let max_mail_lifetime =
        clusters.iter().map(|cluster| cluster.trust().view().parameters().longest_lifetime).max();
    Ok(IdentityIssuer::new(&config.authority, cipher, max_mail_lifetime.context("no cluster is configured")?))
}

impl Customers {
    /// Manages the identities in `store`, which `cipher` encrypts.
    ///
    /// # Errors
    ///
    /// When this gateway accepts mails from customers, and the CA's files can't be read.
    pub(crate) fn new(
        config: &Config,
        store: Store,
        cipher: StorageCipher,
        clusters: Arc<ClusterPool>,
    ) -> anyhow::Result<Self> {
        let issuer = identity_issuer(config, cipher, &clusters)?;
        let (issuer, cache) = (Arc::new(issuer), Arc::new(Mutex::new(LruCache::new(CACHE_CAPACITY))));
        Self { domains: CustomerDomains::default(), store, clusters, issuer, cache }.with_domains_of(config)
    }

    /// Fails for the settings for which [`Self::new`] does.
    pub(crate) fn check_settings(
        config: &Config,
        cipher: StorageCipher,
        clusters: &ClusterPool,
    ) -> anyhow::Result<()> {
        let issuer = identity_issuer(config, cipher, clusters)?;
        issuer.check_can_certify_domains(config, &CustomerDomains::default(), fairpost::now())
    }

    /// The same identities, for the customer domains in `config`.
    pub(crate) fn with_domains_of(&self, config: &Config) -> anyhow::Result<Self> {
        self.issuer.check_can_certify_domains(config, &self.domains, fairpost::now())?;
        Ok(Self { domains: config.customers.clone(), ..self.clone() })
    }

    /// This customer's identity for a new mail. It is created if there is none, so the address must be authenticated.
    ///
    /// # Errors
    ///
    /// When the address is not in a customer domain, or the identity can't be certified or stored; [`CaRevokedError`].
    pub(crate) async fn identity(&self, address: &Address) -> anyhow::Result<Arc<Identity>> {
        self.identity_at(address, fairpost::now()).await
    }

    async fn identity_at(&self, address: &Address, now: Timestamp) -> anyhow::Result<Arc<Identity>> {
        ensure!(
            self.domains.has(crate::model::domain(address)),
            "{address} is not in a customer domain: see `customers` in the configuration"
        );
        loop {
            if let Some(identity) = self.existing_identity_at(address, now).await? {
                return Ok(identity);
            }
            // If another task or gateway stores an identity first, the next iteration returns that one.
            self.store_if_absent(&self.generate(address, now).await?).await?;
        }
    }

    /// Like [`Customers::identity`], but returns `None` if the customer has no identity yet.
    ///
    /// # Errors
    ///
    /// Those of [`Customers::identity`].
    pub(crate) async fn existing(&self, address: &Address) -> anyhow::Result<Option<Arc<Identity>>> {
        self.existing_identity_at(address, fairpost::now()).await
    }

    async fn existing_identity_at(
        &self,
        address: &Address,
        now: Timestamp,
    ) -> anyhow::Result<Option<Arc<Identity>>> {
        loop {
            let Some(customer) = self.store.customers_by_address(address).await?.into_iter().next() else {
                return Ok(None);
            };
            let cache_entry = self
                .decrypt_cached(&customer.identity)
                .with_context(|| format!("cannot load the identity of {address}"))?;
            if self.is_revoked(&cache_entry).await {
                if self.try_replace_keys(&customer, now).await? {
                    tracing::warn!(
                        "the certificate of {} was revoked: the customer got a new key and certificate",
                        customer.address
                    );
                }
                continue;
            }
            match self.renewal_need(&cache_entry, now).await {
                RenewalNeed::Nothing => return Ok(Some(Arc::clone(&cache_entry.identity))),
                RenewalNeed::NewCertificate => {}
                RenewalNeed::NewKeys => {
                    if self.try_replace_keys(&customer, now).await? {
                        tracing::warn!(
                            "{} got new keys, since their CA is no longer in use",
                            customer.address
                        );
                    }
                    // Looping could replace the keys again: a new certificate from a CA that is about to expire is
                    // short-lived too.
                    return self.stored(address).await;
                }
            }
            let (issuer, encrypted) = (Arc::clone(&self.issuer), customer.identity.clone());
            let renewed_identity = spawn_blocking(move || issuer.renew(&encrypted, now)).await?;
            let Some(renewed_identity) =
                renewed_identity.with_context(|| format!("cannot renew the identity of {address}"))?
            else {
                return Ok(Some(Arc::clone(&cache_entry.identity)));
            };
            if self
                .store
                .update_customer(
                    &self.customer_row(&renewed_identity, customer.created, now)?,
                    &customer,
                    false,
                )
                .await?
            {
                return Ok(Some(Arc::new(renewed_identity)));
            }
        }
    }

    /// The identity with this key, current or retired, for a mail that was sealed with it. None is created.
    ///
    /// # Errors
    ///
    /// When the database can't be read, or no configured key decrypts an identity.
    pub(crate) async fn with_key(
        &self,
        address: &Address,
        key: KeyId,
    ) -> anyhow::Result<Option<Arc<Identity>>> {
        for customer in self.store.customers_by_address(address).await? {
            let cache_entry = self.decrypt_cached(&customer.identity)?;
            let identity = Arc::clone(&cache_entry.identity);
            if identity.key_id() != key {
                continue;
            }
            if self.renewal_need(&cache_entry, fairpost::now()).await != RenewalNeed::NewCertificate {
                return Ok(Some(identity));
            }
            let renewed_identity = self.existing(&customer.address).await?;
            return Ok(renewed_identity
                .filter(|renewed_identity| renewed_identity.key_id() == key)
                .or(Some(identity)));
        }
        self.stored_identity_with_key(address, key).await
    }

    /// Like `with_key`, but it renews no certificate, and so needs neither CA nor cluster.
    pub(crate) async fn stored_identity_with_key(
        &self,
        address: &Address,
        key: KeyId,
    ) -> anyhow::Result<Option<Arc<Identity>>> {
        let current =
            self.store.customers_by_address(address).await?.into_iter().map(|customer| customer.identity);
        for encrypted in current.chain(self.store.retired_identities(address).await?) {
            let identity = Arc::clone(&self.decrypt_cached(&encrypted)?.identity);
            if identity.key_id() == key {
                return Ok(Some(identity));
            }
        }
        Ok(None)
    }

    /// This stored identity, if it has this key and needs no new certificate.
    pub(crate) fn identity_if_current(&self, encrypted: &Vec<u8>, key: KeyId) -> Option<Arc<Identity>> {
        let cache_entry =
            self.decrypt_cached(encrypted).ok().filter(|cache_entry| !cache_entry.is_from_non_current_ca)?;
        (cache_entry.identity.key_id() == key
            && self.issuer.is_valid_long_enough(&cache_entry.identity, fairpost::now()))
        .then(|| Arc::clone(&cache_entry.identity))
    }

    /// Generates a certified identity, without storing it.
    pub(crate) async fn generate(&self, address: &Address, now: Timestamp) -> anyhow::Result<Identity> {
        let (issuer, owner) = (Arc::clone(&self.issuer), address.clone());
        let result = spawn_blocking(move || issuer.generate(owner, now)).await?;
        result.with_context(|| format!("cannot create the identity of {address}"))
    }

    /// Stores this identity, unless its address already has one.
    pub(crate) async fn store_if_absent(&self, identity: &Identity) -> anyhow::Result<()> {
        let now = fairpost::now();
        self.store.add_customer(&self.customer_row(identity, now, now)?).await.map(drop)
    }

    /// Gives a customer new keys, and returns the retired identity; `None` if the customer has no identity.
    ///
    /// # Errors
    ///
    /// Those of [`Customers::identity`].
    pub async fn replace(&self, address: &Address) -> anyhow::Result<Option<Arc<Identity>>> {
        loop {
            let Some(customer) = self.store.customers_by_address(address).await?.into_iter().next() else {
                return Ok(None);
            };
            let old_identity = Arc::clone(&self.decrypt_cached(&customer.identity)?.identity);
            if self.try_replace_keys(&customer, fairpost::now()).await? {
                return Ok(Some(old_identity));
            }
        }
    }

    /// Gives the customer new keys. Returns `false` if the customer's row has changed since it was read.
    async fn try_replace_keys(&self, customer: &Customer, now: Timestamp) -> anyhow::Result<bool> {
        let new_identity = self.generate(&customer.address, now).await?;
        if self.clusters.is_revoked(&new_identity).await == Some(true) {
            return Err(CaRevokedError.into());
        }
        self.store.update_customer(&self.customer_row(&new_identity, now, now)?, customer, true).await
    }

    /// All customers by address, each with whether a cluster has revoked the certificate, if that is known.
    ///
    /// # Errors
    ///
    /// When the database can't be read.
    pub async fn list(&self) -> anyhow::Result<Vec<(Customer, Option<bool>)>> {
        let mut customers: Vec<(Customer, Option<bool>)> = Vec::new();
        loop {
            let cursor = customers.last().map_or("", |(last, _)| last.address.as_str());
            let page = self.store.customers_after(cursor, PAGE_SIZE).await?;
            if page.is_empty() {
                return Ok(customers);
            }
            let revocation_checks = page.into_iter().map(async |customer| {
                let is_revoked = match self.decrypt_cached(&customer.identity) {
                    Ok(cache_entry) => self.clusters.is_revoked(&cache_entry.identity).await,
                    Err(_) => None,
                };
                (customer, is_revoked)
            });
            customers.extend(join_all(revocation_checks).await);
        }
    }

    /// A customer's identity as it is stored, neither renewed nor replaced.
    ///
    /// # Errors
    ///
    /// When the database can't be read, or no configured key decrypts the identity.
    pub async fn stored(&self, address: &Address) -> anyhow::Result<Option<Arc<Identity>>> {
        let customer = self.store.customers_by_address(address).await?.into_iter().next();
        customer
            .map(|customer| Ok(Arc::clone(&self.decrypt_cached(&customer.identity)?.identity)))
            .transpose()
    }

    /// Whether a cluster has removed the CA of this customer's certificate, as far as its trust file is known.
    pub fn has_removed_ca(&self, customer: &Customer) -> bool {
        self.decrypt_cached(&customer.identity)
            .is_ok_and(|cache_entry| self.is_ca_removed(&cache_entry.identity))
    }

    fn is_ca_removed(&self, identity: &Identity) -> bool {
        let Ok(chain) = identity.chain() else { return false };
        self.clusters.trust_files().any(|trust| user_certificate_ca::was_removed(chain, &trust))
    }

    async fn renewal_need(&self, cache_entry: &CachedIdentity, now: Timestamp) -> RenewalNeed {
        let identity = &cache_entry.identity;
        let is_valid_long_enough = self.issuer.is_valid_long_enough(identity, now);
        if !cache_entry.is_from_non_current_ca {
            return match is_valid_long_enough {
                true => RenewalNeed::Nothing,
                false if !self.is_ca_removed(identity) => RenewalNeed::NewCertificate,
                // The configured CA is the removed one, which another cluster may still trust.
                false if self.issuer.can_extend_validity(identity) => RenewalNeed::NewKeys,
                false => RenewalNeed::Nothing,
            };
        }
        // A new certificate would undo a revocation, so a change of CA waits until every cluster responds. The
        // revocation check also updates the trust files.
        let is_unrevoked = self.clusters.is_revoked(identity).await == Some(false);
        let can_switch_ca = self.issuer.can_switch_ca(identity, &self.clusters, now);
        if can_switch_ca && self.is_ca_removed(identity) {
            RenewalNeed::NewKeys
        } else if can_switch_ca && is_unrevoked {
            RenewalNeed::NewCertificate
        } else if !is_valid_long_enough {
            RenewalNeed::NewKeys
        } else {
            tracing::warn!(
                "{} still uses an old CA: a cluster is silent, or rejects the change",
                identity.address()
            );
            RenewalNeed::Nothing
        }
    }

    async fn is_revoked(&self, cache_entry: &CachedIdentity) -> bool {
        let mut checked_at = cache_entry.revocation_checked_at.lock().await;
        if checked_at.is_some_and(|at| at.elapsed() < REVOCATION_TTL) {
            return false;
        }
        let is_revoked = self.clusters.is_revoked(&cache_entry.identity).await == Some(true);
        *checked_at = (!is_revoked).then(Instant::now);
        is_revoked
    }

    fn customer_row(
        &self,
        identity: &Identity,
        created_at: Timestamp,
        renewed_at: Timestamp,
    ) -> anyhow::Result<Customer> {
        let (address, expires_at) = (identity.address().clone(), identity.chain()?.not_after());
        Ok(Customer {
            address,
            created: created_at,
            renewed: renewed_at,
            ends: expires_at,
            identity: self.issuer.encrypt(identity)?,
        })
    }

    fn decrypt_cached(&self, encrypted: &Vec<u8>) -> anyhow::Result<Arc<CachedIdentity>> {
        let cache = || self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(cache_entry) = cache().get(encrypted).cloned() {
            return Ok(cache_entry);
        }
        let identity = Arc::new(self.issuer.decrypt(encrypted)?);
        let is_from_non_current_ca = self.issuer.is_from_non_current_ca(&identity);
        let cache_entry = Arc::new(CachedIdentity {
            identity,
            is_from_non_current_ca,
            revocation_checked_at: tokio::sync::Mutex::default(),
        });
        cache().insert(encrypted.clone(), Arc::clone(&cache_entry));
        Ok(cache_entry)
    }
}
