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
use crate::model::{address_hash, is_same};
use crate::services::ssrf_guard::{ANY_ADDRESS, AddressFilter, PublicOnlyResolver, is_public, proxy};
use crate::storage::store::Store;

/// The timeout of a lookup. Postfix is waiting meanwhile.
const TIMEOUT: Duration = Duration::from_secs(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest answer that is read.
const MAX_BYTES: usize = 64 * 1024;
/// How long a card is cached.
const CARD_KEPT: Duration = Duration::from_secs(3600);
/// How long the absence of a card is cached.
const NONE_KEPT: Duration = Duration::from_secs(600);
/// How long an unresponsive directory is not queried again.
const SILENCE_KEPT: Duration = Duration::from_secs(300);
/// How long after its last good answer a directory is waited for.
const WAITED_FOR: Span = Span::from_seconds(30 * 86_400);
/// How many answers, and silent domains, are cached.
const KEPT: usize = 10_000;

pub(super) struct RemoteKeyDirectories {
    store: Store,
    /// Whether domains that the configuration does not name are asked.
    ask_providers: bool,
    /// Addresses of directories that the configuration names, by domain.
    named: BTreeMap<String, Url>,
    to_named: Client,
    to_public: Client,
    answers: Mutex<LruCache<String, (Instant, Option<Card>)>>,
    /// Which domains' directories did not answer, when and why.
    silent: Mutex<LruCache<String, (Instant, Arc<str>)>>,
}

impl RemoteKeyDirectories {
    pub(super) fn new(sources: &Sources, store: &Store) -> anyhow::Result<Self> {
        let named = sources.directories.iter().map(|(domain, address)| {
            let url = Url::parse(address).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
            let url = url.with_context(|| {
                format!("cards.directories: {address:?} is not a URL such as \"https://10.0.0.5:8443\"")
            })?;
            Ok((domain.to_ascii_lowercase(), url))
        });
        let client = || -> ClientBuilder {
            let builder =
                Client::builder().user_agent(proxy::AGENT).timeout(TIMEOUT).connect_timeout(CONNECT_TIMEOUT);
            // A proxy would resolve names by itself, so only `proxy::send` uses one.
            builder.redirect(Policy::none()).no_proxy()
        };
        Ok(Self {
            store: store.clone(),
            ask_providers: sources.ask_providers,
            named: named.collect::<anyhow::Result<_>>()?,
            to_named: client().build()?,
            to_public: client().https_only(true).dns_resolver(Arc::new(PublicOnlyResolver)).build()?,
            answers: Mutex::new(LruCache::new(KEPT)),
            silent: Mutex::new(LruCache::new(KEPT)),
        })
    }

    /// Fetches the card from the address's provider, and returns it if it is trusted.
    pub(super) async fn find(
        &self,
        address: &Address,
        is_believed: impl Fn(&Card) -> bool,
    ) -> anyhow::Result<Option<Card>> {
        let key = address.as_str().to_ascii_lowercase();
        if let Some((at, card)) = lock(&self.answers).get(&key).cloned() {
            let kept = if card.is_some() { CARD_KEPT } else { NONE_KEPT };
            if at.elapsed() < kept {
                return Ok(card.filter(is_believed));
            }
        }
        let domain = key.rsplit_once('@').map_or("", |(_, domain)| domain);
        if !self.ask_providers && !self.named.contains_key(domain) {
            return Ok(None);
        }
        let silent = lock(&self.silent).get(domain).cloned();
        if let Some((_, why)) = silent.filter(|(at, _)| at.elapsed() < SILENCE_KEPT) {
            return self.without_answer(domain, &why).await;
        }
        let answer = tokio::time::timeout(TIMEOUT, self.ask(domain, address)).await;
        match answer.unwrap_or_else(|_| Err(anyhow!("the request timed out"))) {
            Ok(card) => {
                lock(&self.answers).insert(key.clone(), (Instant::now(), card.clone()));
                let believed = card.filter(is_believed);
                self.store.record_directory(domain, believed.is_some(), fairpost::now()).await?;
                Ok(believed)
            }
            Err(error) => {
                let why = format!("{error:#}");
                lock(&self.silent).insert(domain.to_owned(), (Instant::now(), why.as_str().into()));
                self.without_answer(domain, &why).await
            }
        }
    }

    /// Asks a directory once. An error is no answer.
    async fn ask(&self, domain: &str, address: &Address) -> anyhow::Result<Option<Card>> {
        let (client, base, is_allowed): (_, _, AddressFilter) = match self.named.get(domain) {
            Some(url) => (&self.to_named, url.clone(), ANY_ADDRESS),
            None => (&self.to_public, Url::parse(&format!("https://fairpost.{domain}"))?, is_public),
        };
        let mut url = base.join(&format!("{PATH}/{}", address_hash(address)))?;
        let local = address.as_str().rsplit_once('@').map_or("", |(local, _)| local);
        url.query_pairs_mut().append_pair("l", local);

        let mut answer = proxy::send(client.get(url), is_allowed).await?;
        match answer.status() {
            StatusCode::OK => {}
            StatusCode::NOT_FOUND => return Ok(None),
            other => bail!("the recipient's key directory returned HTTP {other}"),
        }
        let mut text = Vec::new();
        while let Some(piece) = answer.chunk().await.map_err(reqwest::Error::without_url)? {
            ensure!(text.len() + piece.len() <= MAX_BYTES, "the response has more than {MAX_BYTES} bytes");
            text.extend_from_slice(&piece);
        }
        let card = Card::parse(&fairpost::armor::text(&text))?;
        ensure!(
            is_same(card.address(), address),
            "the key directory returned the card (public key) of another address, {}",
            card.address()
        );
        Ok(Some(card))
    }

    /// Decides whether a mail waits for a directory that did not answer, or is sealed to the address alone.
    async fn without_answer(&self, domain: &str, why: &str) -> anyhow::Result<Option<Card>> {
        if self.named.contains_key(domain) || self.is_waited_for(domain).await? {
            bail!(
                "the card directory of {domain} does not answer, and without the recipient's card (public key) \
                 the mail would not be end-to-end encrypted: {why}"
            );
        }
        tracing::debug!("{domain} has no card directory: {why}");
        Ok(None)
    }

    async fn is_waited_for(&self, domain: &str) -> anyhow::Result<bool> {
        let answered = self.store.directory_answered(domain).await?;
        Ok(answered.is_some_and(|answered| answered.plus(WAITED_FOR) > fairpost::now()))
    }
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
        let provider = Provider::new();
        let gateway = provider.gateway().await;
        let directories = RemoteKeyDirectories::new(&Sources::default(), &gateway.store).unwrap();
        let silent = |domain| directories.without_answer(domain, "timed out");
        assert!(silent("example.net").await.unwrap().is_none());
        // That there is no card is no proof of a directory: any web server says so.
        gateway.store.record_directory("example.net", false, fairpost::now()).await.unwrap();
        assert!(silent("example.net").await.unwrap().is_none());
        gateway.store.record_directory("example.net", true, fairpost::now()).await.unwrap();
        let error = silent("example.net").await.unwrap_err().to_string();
        assert!(error.contains("example.net") && error.contains("timed out"), "{error}");
        assert!(silent("example.com").await.unwrap().is_none());

        let long_ago = fairpost::Timestamp::from_seconds(fairpost::now().seconds() - 31 * 86_400).unwrap();
        gateway.store.record_directory("example.net", true, long_ago).await.unwrap();
        assert!(silent("example.net").await.unwrap().is_none());
    }
}
