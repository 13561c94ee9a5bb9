//! What every part of the gateway works with.

use std::sync::Arc;

use anyhow::Context as _;
use tokio::sync::watch;

use crate::cards::Cards;
use crate::clusters::Clusters;
use crate::config::Config;
use crate::customers::Customers;
use crate::smtp::Relay;
use crate::store::Store;
use crate::vault::Vault;
use crate::webhooks::Webhooks;

/// One gateway: its configuration, its store, and whom it talks to. Shared by all of its parts.
pub struct Gateway {
    /// The configuration.
    pub config: Config,
    /// Mails, deliveries, tasks and files.
    pub store: Store,
    /// The clusters that decide.
    pub clusters: Arc<Clusters>,
    /// The identities of the provider's customers.
    pub customers: Customers,
    /// The cards of recipients who are no customers.
    pub cards: Cards,
    /// The way to Postfix.
    pub relay: Relay,
    /// The way to Postfix for what outsiders wrote, where nothing is signed.
    pub inbound_relay: Relay,
    /// Encrypts what nobody but this gateway may read.
    pub vault: Vault,
    /// Calls customers' programs.
    pub webhooks: Webhooks,
    is_stopping: watch::Sender<bool>,
}

impl Gateway {
    /// Opens all that the configuration names. Listens nowhere yet, and asks no cluster.
    ///
    /// # Errors
    ///
    /// What can't be opened, by its name in the configuration.
    pub async fn open(config: Config) -> anyhow::Result<Arc<Self>> {
        let vault = Vault::open(&config.keys, &config.recovery).context("keys")?;
        let store = Store::open(&config.database(), &config.files(), vault.clone()).await?;
        let clusters = Arc::new(Clusters::open(&config.clusters, &config.data).context("clusters")?);
        let customers = Customers::new(&config, store.clone(), vault.clone(), Arc::clone(&clusters))
            .context("customers")?;
        let cards = Cards::new(&config.cards, &store).context("cards")?;
        let (relay, inbound_relay) = (Relay::new(&config.relay), Relay::for_inbound(&config.relay));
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
            is_stopping,
        }))
    }

    /// Has all parts finish what they have begun, and end.
    pub fn stop(&self) {
        self.is_stopping.send_replace(true);
    }

    /// Done once the gateway is to end.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut is_stopping = self.is_stopping.subscribe();
        async move {
            // Without a gateway there is nothing to go on with either.
            let _ = is_stopping.wait_for(|is_stopping| *is_stopping).await;
        }
    }
}
