//! Reloads the customers, their settings and their users.
//!
//! A [`Gateway`] never changes. A reload makes a successor that shares its store and clients, and each request, LMTP
//! command and task begins with the [current](Gateway::current) one. So nothing sees half of a reload, and one that
//! fails leaves no trace (`run::reload_tests`).

use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use axum::Router;
use axum::extract::Request;
use tokio::task::spawn_blocking;
use tower::{ServiceExt as _, service_fn};

use super::customer_domains::served_domains;
use super::{
    Catalog, ClusterPool, Confirmer, Gateway, OpenIdProvider, Relay, SmsService, StorageCipher,
    check_default_deadlines, open_portal_oidc_providers,
};
use crate::config::Config;
use crate::delivery::brand::Brands;

impl Gateway {
    /// This gateway as of the last reload.
    pub(crate) fn current(self: &Arc<Self>) -> Arc<Self> {
        let successor = self.successor.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(successor.as_ref().unwrap_or(self))
    }

    /// Reads the configuration again. Returns the changed keys that need a restart.
    pub(crate) async fn reload(self: &Arc<Self>) -> anyhow::Result<Vec<String>> {
        let old = self.current();
        let old_config = Arc::clone(&old.config);
        let (config, keys_needing_restart) =
            spawn_blocking(move || old_config.with_customers_of(&Config::read(old_config.path())?)).await??;
        check_default_deadlines(&config, &old.clusters)?;
        let config = Box::pin(old.without_inactive_customers(config)).await?;
        let next = Arc::new(spawn_blocking(move || old.with_config(config)).await??);
        *self.successor.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(&next));
        Box::pin(next.record_domains()).await;
        Ok(keys_needing_restart)
    }

    /// This gateway with the customers of `config`. It blocks.
    pub(super) fn with_config(&self, config: Config) -> anyhow::Result<Self> {
        Ok(Self {
            brands: Arc::new(Brands::open(&config)?),
            portal_oidc: open_portal_oidc_providers(&config)?,
            customers: self.customers.with_domains_of(&config)?,
            served_domains: served_domains(&config),
            config: Arc::new(config),
            ..self.clone()
        })
    }

    /// Checks that a restart could read its files. It blocks, and skips the seal, since a wrong PIN can lock an HSM.
    /// It also notes the customers whose files are gone.
    pub(crate) fn check_startup_files(&self) -> anyhow::Result<()> {
        let config = Config::read(self.config.path())?;
        self.forget_domains_missing_from(&config);
        StorageCipher::open(&config.keys, &config.recovery).context("keys")?;
        Catalog::open(config.texts.as_deref(), &config.language).context("texts")?;
        Brands::open(&config)?;
        Relay::open(&config.relay).context("[relay]")?;
        config.sms.as_ref().map(SmsService::open).transpose().context("[sms]")?;
        config.oidc.values().try_for_each(|oidc| OpenIdProvider::open(oidc).map(drop)).context("[oidc]")?;
        config
            .confirmers
            .values()
            .try_for_each(|confirmer| Confirmer::open(confirmer).map(drop))
            .context("[confirmers]")?;
        open_portal_oidc_providers(&config)?;
        check_default_deadlines(
            &config,
            &ClusterPool::open(&config.clusters, &config.data).context("clusters")?,
        )
    }

    /// Serves each request with the routes that `build` makes for the current gateway, also on an open connection.
    pub(crate) fn router(self: &Arc<Self>, build: impl Fn(Arc<Self>) -> Router + Send + 'static) -> Router {
        let router_cache =
            Arc::new(Mutex::new((Arc::clone(self), build(Arc::clone(self)).with_state(()), build)));
        Router::new().fallback_service(service_fn(move |request: Request| {
            let (gateway, router, build) = &mut *router_cache.lock().unwrap_or_else(PoisonError::into_inner);
            let current = gateway.current();
            if !Arc::ptr_eq(gateway, &current) {
                (*router, *gateway) = (build(Arc::clone(&current)).with_state(()), current);
            }
            Router::<()>::clone(router).oneshot(request)
        }))
    }
}
