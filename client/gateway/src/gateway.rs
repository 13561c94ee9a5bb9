//! The context that all parts of the gateway share.

mod condition;

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use fairpost::Address;
use tokio::sync::watch;

use crate::brand::{Brand, Brands};
use crate::clusters::ClusterPool;
use crate::config::Config;
use crate::confirmers::Confirmer;
use crate::customers::Customers;
use crate::encryption_at_rest::StorageCipher;
use crate::i18n::{Catalog, LocalizedTexts};
use crate::oidc::OpenIdProvider;
use crate::pdf_seal::PdfSealer;
use crate::recipient_keys::RecipientKeyLookup;
use crate::sms::SmsService;
use crate::smtp::Relay;
use crate::store::Store;
use crate::webhooks::Webhooks;

/// A gateway's configuration, store and clients of other services, which all of its parts share.
pub struct Gateway {
    pub config: Config,
    /// Mails, deliveries, tasks and files.
    pub store: Store,
    pub clusters: Arc<ClusterPool>,
    /// The identities of the provider's customers.
    pub customers: Customers,
    /// Looks up the cards of recipients who are not customers.
    pub cards: RecipientKeyLookup,
    /// Submits the gateway's own mails to Postfix.
    pub relay: Relay,
    /// Re-injects outsiders' mail into Postfix, through a port that does not sign it.
    pub inbound_relay: Relay,
    /// Encrypts data at rest.
    pub vault: StorageCipher,
    pub webhooks: Webhooks,
    /// The texts of mails and pages.
    pub texts: Catalog,
    /// The provider's and the customers' names and logos.
    pub brands: Brands,
    /// Seals delivery certificates.
    pub seal: Option<PdfSealer>,
    /// Sends codes by SMS.
    pub sms: Option<SmsService>,
    /// OpenID providers, by name.
    pub oidc: BTreeMap<String, OpenIdProvider>,
    /// The providers that confirm recipients' answers, by name.
    pub confirmers: BTreeMap<String, Confirmer>,
    pub(crate) condition: Arc<condition::Condition>,
    is_stopping: watch::Sender<bool>,
}

impl Gateway {
    /// Opens everything that the configuration names. It does not listen yet, and contacts no cluster.
    ///
    /// # Errors
    ///
    /// When something can't be opened; the error names its configuration key.
    pub async fn open(config: Config) -> anyhow::Result<Arc<Self>> {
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
        let store = Store::open(&config.database(), &config.files(), vault.clone()).await?;
        let clusters = Arc::new(ClusterPool::open(&config.clusters, &config.data).context("clusters")?);
        check_days(&config, &clusters)?;
        let customers = Customers::new(&config, store.clone(), vault.clone(), Arc::clone(&clusters))
            .context("customers")?;
        let cards = RecipientKeyLookup::new(&config.cards, &store).context("cards")?;
        let (relay, inbound_relay) =
            (Relay::open(&config.relay).context("[relay]")?, Relay::for_inbound(&config.relay));
        let webhooks = Webhooks::new(config.api.as_ref(), &store, &vault).context("api")?;
        let (is_stopping, _) = watch::channel(false);
        Ok(Arc::new(Self {
            config,
            store,
            clusters,
            customers,
            cards,
            relay,
            inbound_relay,
            vault,
            webhooks,
            texts,
            brands,
            seal,
            sms,
            oidc,
            confirmers,
            condition: Arc::default(),
            is_stopping,
        }))
    }

    /// The brand of a customer, or else of the provider, and the texts in `language` with that brand's time zone.
    pub(crate) fn presentation(
        &self,
        customer: Option<&Address>,
        language: &str,
    ) -> (Arc<Brand>, LocalizedTexts) {
        let brand = self.brands.of(customer);
        (Arc::clone(brand), self.texts.get(language).in_zone(&brand.zone))
    }

    /// Starts a graceful shutdown: all parts finish their current work and stop.
    pub fn stop(&self) {
        self.is_stopping.send_replace(true);
    }

    /// A future that completes when the shutdown starts.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut is_stopping = self.is_stopping.subscribe();
        async move {
            // Without a gateway there is nothing to go on with either.
            let _ = is_stopping.wait_for(|is_stopping| *is_stopping).await;
        }
    }
}

/// Refuses a default deadline that a cluster would refuse for every mail.
pub(crate) fn check_days(config: &Config, clusters: &ClusterPool) -> anyhow::Result<()> {
    let max = clusters.max_days();
    for (table, days) in config.profiles().filter_map(|(table, profile)| Some((table, profile.days?))) {
        ensure!(
            (1..=max).contains(&days),
            "{table}.days (the deadline for accepting a mail) is {days}, but the clusters allow 1 to {max} days"
        );
    }
    Ok(())
}
