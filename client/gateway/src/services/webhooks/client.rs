//! The HTTP client for webhooks. Customers supply the URLs, so it restricts what may be called.
//!
//! # Guarantees
//!
//! - HTTPS only, and only to public IP addresses ([`ssrf_guard`](crate::services::ssrf_guard)).
//!   Redirects are not followed.
//! - Other URLs are called only if the configuration names them (`api.internal_webhooks`), with scheme, host and port.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Url};

use crate::common::network;
use crate::services::ssrf_guard::{ANY_ADDRESS, AddressFilter, NOT_PUBLIC, PublicOnlyResolver, is_public};

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_URL_BYTES: usize = 2000;

/// An HTTP client that calls only permitted URLs.
#[derive(Clone)]
pub(super) struct WebhookClient {
    /// The origins in the provider's own network that may be called.
    internal_origins: Vec<Url>,
    public_client: Client,
    internal_client: Client,
}

impl WebhookClient {
    /// `internal_origins` lists the origins that the configuration allows besides public ones, such as
    /// `http://crm.internal:8080`.
    pub(super) fn new(internal_origins: &[String]) -> anyhow::Result<Self> {
        let parse_origin = |text: &String| {
            let url = Url::parse(text)
                .ok()
                .filter(|url| url.has_host() && url.path() == "/" && url.query().is_none());
            url.with_context(|| {
                format!(
                    "api.internal_webhooks: {text:?} must consist of scheme, host and port only, as in \
                         \"http://crm.internal:8080\""
                )
            })
        };
        let client = || -> ClientBuilder {
            let builder = network::http_client().timeout(REQUEST_TIMEOUT).connect_timeout(CONNECT_TIMEOUT);
            // A proxy would resolve names by itself, so only `proxy::send` uses one.
            builder.redirect(Policy::none()).no_proxy()
        };
        Ok(Self {
            internal_origins: internal_origins.iter().map(parse_origin).collect::<anyhow::Result<_>>()?,
            public_client: client().https_only(true).dns_resolver(Arc::new(PublicOnlyResolver)).build()?,
            internal_client: client().build()?,
        })
    }

    pub(super) fn is_internal(&self, url: &Url) -> bool {
        self.internal_origins.iter().any(|allowed| allowed.origin() == url.origin())
    }

    /// Returns the client that may call this URL, and the addresses that it may contact.
    ///
    /// # Errors
    ///
    /// Why the URL is not allowed, in a sentence for the user who supplied it.
    pub(super) fn client_for(&self, url: &str) -> Result<(&Client, Url, AddressFilter), String> {
        if url.len() > MAX_URL_BYTES {
            return Err(format!("The URL has {} bytes; the limit is {MAX_URL_BYTES}.", url.len()));
        }
        let url = Url::parse(url).map_err(|error| {
            format!("This is not a valid URL ({error}). Give one such as https://example.org/fairpost.")
        })?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(
                "Leave out user name and password: the signature authenticates the gateway.".to_owned()
            );
        }
        if self.is_internal(&url) {
            return Ok((&self.internal_client, url, ANY_ADDRESS));
        }
        if url.scheme() != "https" {
            let problem = "The URL must begin with https://, unless the provider lists it in api.internal_webhooks. \
                           For one on your own machine, run `fairpost-gateway demo --webhook URL`.";
            return Err(problem.to_owned());
        }
        // An IP literal bypasses the filtering resolver, so check it here.
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        if host.parse().is_ok_and(|address| !is_public(address)) {
            return Err(NOT_PUBLIC.to_owned());
        }
        Ok((&self.public_client, url, is_public))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_https_and_what_is_configured_is_called() {
        let caller = WebhookClient::new(&["http://crm.internal:8080".to_owned()]).unwrap();
        for url in
            ["https://example.org/hook?a=b", "https://example.org:8443/", "http://crm.internal:8080/hook"]
        {
            assert!(caller.client_for(url).is_ok(), "{url}");
        }
        // `127.1` and its like are other ways to write the same address.
        for url in [
            "http://example.org/",
            "https://127.0.0.1/",
            "https://127.1/",
            "https://2130706433/",
            "https://0x7f.0.0.1/",
            "https://[::1]/",
            "https://[::ffff:10.0.0.1]/",
            "https://169.254.169.254/latest",
            "http://crm.internal/",
            "http://crm.internal:8081/",
            "ftp://example.org/",
            "https://anna:secret@example.org/",
            "example.org",
            "",
            "https:///",
        ] {
            assert!(caller.client_for(url).is_err(), "{url}");
        }
        for wrong in ["crm.internal", "http://crm.internal/hook", "http://crm.internal?a"] {
            assert!(WebhookClient::new(&[wrong.to_owned()]).is_err(), "{wrong}");
        }
    }
}
