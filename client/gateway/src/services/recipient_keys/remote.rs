//! Queries other providers' card directories, with a cache.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail, ensure};
use fairpost::{Address, Card, Span};
use hashlink::LruCache;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, StatusCode, Url};

use super::{PATH, Sources};
use crate::common::network;
use crate::model::{address_hash, is_same};
use crate::services::ssrf_guard::{ANY_ADDRESS, AddressFilter, PublicOnlyResolver, is_public, proxy};
use crate::storage::store::Store;

/// The timeout of a lookup. Postfix is waiting meanwhile.
const TIMEOUT: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_RESPONSE_BYTES: usize = 64 * 1024;
/// How long a card is cached.
const CARD_TTL: Duration = Duration::from_secs(3600);
/// How long the absence of a card is cached.
const NO_CARD_TTL: Duration = Duration::from_secs(600);
/// How long an unresponsive directory is not queried again.
const FAILURE_TTL: Duration = Duration::from_secs(300);
/// For how long after a directory's last good response mails wait for it, instead of being sealed without a card.
const DOWNGRADE_PROTECTION_PERIOD: Span = Span::from_seconds(30 * 86_400);
const CACHE_CAPACITY: usize = 10_000;

pub(super) struct RemoteKeyDirectories {
    store: Store,
    queries_unconfigured_domains: bool,
    /// Addresses of directories that the configuration names, by domain.
    configured_urls: BTreeMap<String, Url>,
    configured_url_client: Client,
    public_only_client: Client,
    card_cache: Mutex<LruCache<String, (Instant, Option<Card>)>>,
    /// Which domains' directories did not answer, when and why.
    failure_cache: Mutex<LruCache<String, (Instant, Arc<str>)>>,
}

/// The URLs of `cards.directories`, by domain.
pub(crate) fn configured_urls(sources: &Sources) -> anyhow::Result<BTreeMap<String, Url>> {
    let urls = sources.directories.iter().map(|(domain, address)| {
        let url = Url::parse(address).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.with_context(|| {
            format!("cards.directories: {address:?} is not a URL such as \"https://10.0.0.5:8443\"")
        })?;
        Ok((domain.to_ascii_lowercase(), url))
    });
    urls.collect()
}

impl RemoteKeyDirectories {
    pub(super) fn new(sources: &Sources, store: &Store) -> anyhow::Result<Self> {
        let client = || -> ClientBuilder {
            let builder = network::http_client().timeout(TIMEOUT).connect_timeout(CONNECT_TIMEOUT);
            // A proxy would resolve names by itself, so only `proxy::send` uses one.
            builder.redirect(Policy::none()).no_proxy()
        };
        Ok(Self {
            store: store.clone(),
            queries_unconfigured_domains: sources.ask_providers,
            configured_urls: configured_urls(sources)?,
            configured_url_client: client().build()?,
            public_only_client: client()
                .https_only(true)
                .dns_resolver(Arc::new(PublicOnlyResolver))
                .build()?,
            card_cache: Mutex::new(LruCache::new(CACHE_CAPACITY)),
            failure_cache: Mutex::new(LruCache::new(CACHE_CAPACITY)),
        })
    }

    /// Fetches the card from the address's provider, and returns it if it is trusted.
    pub(super) async fn find(
        &self,
        address: &Address,
        is_trusted: impl Fn(&Card) -> bool,
    ) -> anyhow::Result<Option<Card>> {
        let key = address.as_str().to_ascii_lowercase();
        if let Some(card) = self.cached_card(&key) {
            return Ok(card.filter(is_trusted));
        }
        let domain = domain_of(&key);
        if !self.is_queried(domain) {
            return Ok(None);
        }
        if let Some(reason) = self.recent_failure(domain) {
            return self.defer_or_downgrade(domain, &reason).await;
        }
        let response = tokio::time::timeout(TIMEOUT, self.fetch_card(domain, address)).await;
        match response.unwrap_or_else(|_| Err(anyhow!("the request timed out"))) {
            Ok(card) => {
                lock(&self.card_cache).insert(key.clone(), (Instant::now(), card.clone()));
                let trusted_card = card.filter(is_trusted);
                self.store.record_directory_response(domain, trusted_card.is_some(), fairpost::now()).await?;
                Ok(trusted_card)
            }
            Err(error) => {
                let reason = format!("{error:#}");
                lock(&self.failure_cache).insert(domain.to_owned(), (Instant::now(), reason.as_str().into()));
                self.defer_or_downgrade(domain, &reason).await
            }
        }
    }

    /// Whether `find` would query a directory now.
    pub(super) fn needs_query(&self, address: &Address) -> bool {
        let key = address.as_str().to_ascii_lowercase();
        let domain = domain_of(&key);
        self.is_queried(domain) && self.cached_card(&key).is_none() && self.recent_failure(domain).is_none()
    }

    fn is_queried(&self, domain: &str) -> bool {
        self.queries_unconfigured_domains || self.configured_urls.contains_key(domain)
    }

    /// The directory's last response, unless that is too old.
    fn cached_card(&self, key: &str) -> Option<Option<Card>> {
        let (cached_at, card) = lock(&self.card_cache).get(key).cloned()?;
        (cached_at.elapsed() < if card.is_some() { CARD_TTL } else { NO_CARD_TTL }).then_some(card)
    }

    fn recent_failure(&self, domain: &str) -> Option<Arc<str>> {
        let (failed_at, reason) = lock(&self.failure_cache).get(domain).cloned()?;
        (failed_at.elapsed() < FAILURE_TTL).then_some(reason)
    }

    /// Queries a directory once. `None` means that there is no card; an error, that this is unknown.
    async fn fetch_card(&self, domain: &str, address: &Address) -> anyhow::Result<Option<Card>> {
        let (client, base, is_allowed): (_, _, AddressFilter) = match self.configured_urls.get(domain) {
            Some(url) => (&self.configured_url_client, url.clone(), ANY_ADDRESS),
            None => (&self.public_only_client, Url::parse(&format!("https://fairpost.{domain}"))?, is_public),
        };
        let mut url = base.join(&format!("{PATH}/{}", address_hash(address)))?;
        let local_part = address.as_str().rsplit_once('@').map_or("", |(local_part, _)| local_part);
        url.query_pairs_mut().append_pair("l", local_part);

        let mut response = proxy::send(client.get(url), is_allowed).await?;
        match response.status() {
            StatusCode::OK => {}
            StatusCode::NOT_FOUND => return Ok(None),
            other => bail!("the recipient's key directory returned HTTP {other}"),
        }
        let mut text = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(reqwest::Error::without_url)? {
            ensure!(
                text.len() + chunk.len() <= MAX_RESPONSE_BYTES,
                "the response has more than {MAX_RESPONSE_BYTES} bytes"
            );
            text.extend_from_slice(&chunk);
        }
        let card = Card::parse(&fairpost_proto::armor::text(&text))?;
        ensure!(
            is_same(card.address(), address),
            "the key directory returned the card (public key) of another address, {}",
            card.address()
        );
        Ok(Some(card))
    }

    /// Decides whether a mail waits for a directory that did not answer, or is sealed to the address alone.
    async fn defer_or_downgrade(&self, domain: &str, reason: &str) -> anyhow::Result<Option<Card>> {
        if self.configured_urls.contains_key(domain) || self.has_answered_recently(domain).await? {
            bail!(
                "the card directory of {domain} does not answer, and without the recipient's card (public key) \
                 the mail would not be end-to-end encrypted: {reason}"
            );
        }
        tracing::debug!("{domain} has no card directory: {reason}");
        Ok(None)
    }

    async fn has_answered_recently(&self, domain: &str) -> anyhow::Result<bool> {
        let answered_at = self.store.last_directory_response_at(domain).await?;
        Ok(answered_at
            .is_some_and(|answered_at| answered_at.plus(DOWNGRADE_PROTECTION_PERIOD) > fairpost::now()))
    }
}

fn domain_of(address: &str) -> &str {
    address.rsplit_once('@').map_or("", |(_, domain)| domain)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Provider;

    #[tokio::test]
    async fn a_domain_with_a_directory_is_waited_for() {
        let (_provider, gateway) = Provider::with_gateway().await;
        let directories = RemoteKeyDirectories::new(&Sources::default(), &gateway.store).unwrap();
        let on_timeout = |domain| directories.defer_or_downgrade(domain, "timed out");
        assert!(on_timeout("example.net").await.unwrap().is_none());
        // A 404 does not prove that a directory exists: any web server returns one.
        gateway.store.record_directory_response("example.net", false, fairpost::now()).await.unwrap();
        assert!(on_timeout("example.net").await.unwrap().is_none());
        gateway.store.record_directory_response("example.net", true, fairpost::now()).await.unwrap();
        let error = on_timeout("example.net").await.unwrap_err().to_string();
        assert!(error.contains("example.net") && error.contains("timed out"), "{error}");
        assert!(on_timeout("example.com").await.unwrap().is_none());

        let long_ago = fairpost::Timestamp::from_seconds(fairpost::now().seconds() - 31 * 86_400).unwrap();
        gateway.store.record_directory_response("example.net", true, long_ago).await.unwrap();
        assert!(on_timeout("example.net").await.unwrap().is_none());
    }
}
