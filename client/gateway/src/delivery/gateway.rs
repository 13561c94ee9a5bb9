//! The context that all parts of the gateway share.

mod condition;
mod customer_domains;
mod reload;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use anyhow::Context as _;
use fairpost::Address;
use tokio::sync::{Semaphore, watch};

use crate::common::i18n::{Catalog, LocalizedTexts};
use crate::config::{Config, RecordedRetention};
use crate::delivery::brand::{Brand, Brands};
use crate::services::clusters::ClusterPool;
use crate::services::confirmers::Confirmer;
use crate::services::customers::Customers;
use crate::services::oidc::OpenIdProvider;
use crate::services::pdf_seal::PdfSealer;
use crate::services::recipient_keys::RecipientKeyLookup;
use crate::services::scanner::Scanner;
use crate::services::sms::SmsService;
use crate::services::smtp::Relay;
use crate::services::webhooks::Webhooks;
use crate::storage::encryption_at_rest::StorageCipher;
use crate::storage::store::Store;

/// How many copies of a mail one request prepares at once: half of the scans that can run at once.
pub(crate) const MAX_CONCURRENT_COPIES: usize = 4;

/// A gateway's configuration, store and clients of other services, which all of its parts share.
#[derive(Clone)]
pub struct Gateway {
    pub config: Arc<Config>,
    /// Mails, deliveries, tasks and files.
    pub store: Store,
    pub clusters: Arc<ClusterPool>,
    /// The identities of the provider's customers.
    pub customers: Customers,
    /// Looks up the cards of recipients who are not customers.
    pub cards: Arc<RecipientKeyLookup>,
    /// Submits the gateway's own mails to Postfix.
    pub relay: Arc<Relay>,
    /// Re-injects outsiders' mail into Postfix, through a port that does not sign it.
    pub inbound_relay: Arc<Relay>,
    /// Encrypts data at rest.
    pub vault: StorageCipher,
    pub webhooks: Arc<Webhooks>,
    /// The texts of mails and pages.
    pub texts: Catalog,
    /// The provider's and the customers' names and logos.
    pub brands: Arc<Brands>,
    /// Seals delivery certificates.
    pub seal: Option<Arc<PdfSealer>>,
    /// Sends codes by SMS.
    pub sms: Option<Arc<SmsService>>,
    /// OpenID providers, by name.
    pub oidc: Arc<BTreeMap<String, OpenIdProvider>>,
    /// The providers that confirm recipients' answers, by name.
    pub confirmers: Arc<BTreeMap<String, Confirmer>>,
    /// The customers' OpenID providers for the portal, by domain.
    pub(crate) portal_oidc: Arc<BTreeMap<String, OpenIdProvider>>,
    pub(crate) scanner: Option<Arc<Scanner>>,
    pub(crate) health: Arc<condition::HealthState>,
    /// Held while a mail is charged to a quota.
    pub(crate) quota_lock: Arc<tokio::sync::Mutex<()>>,
    /// The copies of mails that all requests together may prepare beyond their first.
    pub(crate) shared_copy_slots: Arc<Semaphore>,
    /// The customers that have been in the configuration files ever since they were loaded.
    served_domains: Arc<Mutex<BTreeSet<String>>>,
    /// The gateway that the last configuration reload has built.
    successor: Arc<Mutex<Option<Arc<Self>>>>,
    is_stopping: watch::Sender<bool>,
}

impl Gateway {
    /// Opens everything that the configuration names. It does not listen yet, and contacts no cluster.
    ///
    /// # Errors
    ///
    /// When there is no database, or something can't be opened; the error names its configuration key.
    pub async fn open_existing(config: Config) -> anyhow::Result<Arc<Self>> {
        Box::pin(Self::open_for(config, false)).await
    }

    /// Like `open_existing`, but it creates a missing database.
    #[cfg(test)]
    pub(crate) async fn open(config: Config) -> anyhow::Result<Arc<Self>> {
        crate::storage::store::Database::open(&config.database()).await?.close().await;
        Self::open_existing(config).await
    }

    /// Like `open_existing`. For a dry run, the store is not migrated or probed: see [`Store::open_for`].
    ///
    /// # Errors
    ///
    /// Those of [`Self::open_existing`] and [`Store::open_for`].
    pub async fn open_for(mut config: Config, is_dry_run: bool) -> anyhow::Result<Arc<Self>> {
        let vault = StorageCipher::open(&config.keys, &config.recovery).context("keys")?;
        let texts = Catalog::open(config.texts.as_deref(), &config.language).context("texts")?;
        let brands = Brands::open(&config)?;
        let seal = config.seal.as_ref().map(PdfSealer::open).transpose().context("[seal]")?;
        let sms = config.sms.as_ref().map(SmsService::open).transpose().context("[sms]")?;
        let oidc = config.oidc.iter().map(|(name, settings)| {
            Ok((name.clone(), OpenIdProvider::open(settings).with_context(|| format!("[oidc.{name}]"))?))
        });
        let oidc = oidc.collect::<anyhow::Result<_>>()?;
        let confirmers = config.confirmers.iter().map(|(name, settings)| {
            Ok((name.clone(), Confirmer::open(settings).with_context(|| format!("[confirmers.{name}]"))?))
        });
        let confirmers = confirmers.collect::<anyhow::Result<_>>()?;
        let store = Store::open_for(&config.database(), &config.files(), vault.clone(), is_dry_run).await?;
        config.recorded_retention = RecordedRetention::default();
        super::retention::load(store.database(), &config).await?;
        let clusters = Arc::new(ClusterPool::open(&config.clusters, &config.data).context("clusters")?);
        check_default_deadlines(&config, &clusters)?;
        let customers = Customers::new(&config, store.clone(), vault.clone(), Arc::clone(&clusters))
            .context("customers")?;
        let cards = RecipientKeyLookup::new(&config.cards, &store).context("cards")?;
        let relay = Relay::open(&config.relay).context("[relay]")?.with_ehlo_name(&config.domain);
        let inbound_relay = Relay::for_inbound(&config.relay);
        let mut webhooks = Webhooks::new(config.api.as_ref(), &store, &vault).context("api")?;
        webhooks.is_demo = config.is_demo;
        let (is_stopping, _) = watch::channel(false);
        Ok(Arc::new(Self {
            quota_lock: Arc::default(),
            shared_copy_slots: Arc::new(Semaphore::new(MAX_CONCURRENT_COPIES - 1)),
            portal_oidc: open_portal_oidc_providers(&config)?,
            scanner: config.scanner.as_ref().map(|settings| Arc::new(Scanner::new(settings))),
            served_domains: customer_domains::served_domains(&config),
            successor: Arc::default(),
            config: Arc::new(config),
            store,
            clusters,
            customers,
            cards: Arc::new(cards),
            relay: Arc::new(relay),
            inbound_relay: Arc::new(inbound_relay),
            vault,
            webhooks: Arc::new(webhooks),
            texts,
            brands: Arc::new(brands),
            seal: seal.map(Arc::new),
            sms: sms.map(Arc::new),
            oidc: Arc::new(oidc),
            confirmers: Arc::new(confirmers),
            health: Arc::default(),
            is_stopping,
        }))
    }

    /// The brand of a customer, or else of the provider, and the texts in `language` with that brand's time zone.
    pub(crate) fn brand_and_texts(
        &self,
        customer: Option<&Address>,
        language: &str,
    ) -> (Arc<Brand>, LocalizedTexts) {
        let brand = self.brands.of(customer);
        (Arc::clone(brand), self.texts.get(language).in_zone(&brand.zone))
    }

    /// Starts a graceful shutdown: all parts finish their current work and stop.
    pub(crate) fn stop(&self) {
        self.is_stopping.send_replace(true);
    }

    /// A future that completes when the shutdown starts.
    pub(crate) fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut is_stopping = self.is_stopping.subscribe();
        async move {
            // An error means that the gateway was dropped, which counts as a shutdown.
            let _ = is_stopping.wait_for(|is_stopping| *is_stopping).await;
        }
    }
}

/// Refuses a default deadline that a cluster would refuse for every mail.
pub(crate) fn check_default_deadlines(config: &Config, clusters: &ClusterPool) -> anyhow::Result<()> {
    let max = clusters.max_days();
    let error = config.profile_error(|profile| {
        let days = profile.days.filter(|days| !(1..=max).contains(days))?;
        Some(format!(
            "days (the deadline for accepting a mail) is {days}, but the clusters allow 1 to {max} days"
        ))
    });
    error.map_or(Ok(()), |error| Err(error.into()))
}

fn open_portal_oidc_providers(config: &Config) -> anyhow::Result<Arc<BTreeMap<String, OpenIdProvider>>> {
    let Some(portal) = config.portal.as_ref().filter(|portal| portal.listen.is_some()) else {
        return Ok(Arc::default());
    };
    let (client, mut providers) = (OpenIdProvider::client()?, BTreeMap::new());
    for (name, oidc) in portal.domains.iter().filter_map(|(name, domain)| Some((name, domain.oidc.as_ref()?)))
    {
        let provider = OpenIdProvider::open_for_portal(oidc, client.clone());
        providers.insert(
            name.clone(),
            provider.map_err(|error| config.setting_error(&["portal", "domains", name], error))?,
        );
    }
    Ok(Arc::new(providers))
}
