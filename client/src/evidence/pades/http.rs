//! Requests to time-stamp and revocation services.

use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use reqwest::{StatusCode, Url};

use super::Error;

/// How long a service has to answer.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// The longest answer. A CRL is embedded in every sealed file.
const MAX_RESPONSE_BYTES: usize = 4 << 20;

#[derive(Clone)]
pub(super) struct HttpClient(reqwest::Client);

/// The start of an HTTP client that trusts the system's CAs. reqwest's own TLS setup needs a process-wide crypto
/// provider, which a library must not install, and fails on a machine without CAs, even for plain HTTP.
pub fn client_builder() -> reqwest::ClientBuilder {
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let mut tls = fairpost_api::tls::web_pki_client_config(roots);
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    reqwest::Client::builder().tls_backend_preconfigured(tls)
}

pub(super) fn parse_url(text: &str) -> Option<Url> {
    Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"))
}

/// Describes a service for error messages, omitting any credentials in its URL.
pub(super) fn describe(service: &str, url: &Url) -> String {
    format!("{service} at {}", url.origin().ascii_serialization())
}

impl HttpClient {
    pub(super) fn new() -> Result<Self, Error> {
        Self::build(client_builder())
    }

    pub(super) fn without_proxy() -> Result<Self, Error> {
        Self::build(client_builder().no_proxy())
    }

    fn build(builder: reqwest::ClientBuilder) -> Result<Self, Error> {
        builder
            // Web application firewalls block requests without one.
            .user_agent(concat!("fairpost/", env!("CARGO_PKG_VERSION")))
            .timeout(REQUEST_TIMEOUT)
            .build()
            .map(Self)
            .map_err(|error| Error::Configuration(format!("cannot set up an HTTP client: {error}")))
    }

    /// Posts `body` with its media type, or gets `url` if there is none. `service` names it in errors.
    pub(super) async fn fetch(
        &self,
        service: &str,
        url: &Url,
        body: Option<(&str, Vec<u8>)>,
    ) -> Result<Vec<u8>, Error> {
        let service = describe(service, url);
        let unreachable = |error: reqwest::Error| {
            let cause = anyhow::Error::new(error.without_url());
            Error::Unavailable(format!("{service} is unreachable: {}", cause.root_cause()))
        };
        let request = match body {
            Some((media_type, body)) => self.0.post(url.clone()).header(CONTENT_TYPE, media_type).body(body),
            None => self.0.get(url.clone()),
        };
        let mut response = request.send().await.map_err(unreachable)?;
        let status = response.status();
        if !status.is_success() {
            let message = format!("{service} answered HTTP {status}");
            let is_temporary = !status.is_client_error()
                || matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS);
            return Err(if is_temporary {
                Error::Unavailable(message)
            } else {
                Error::Configuration(message)
            });
        }
        let mut response_body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
            response_body.extend_from_slice(&chunk);
            if response_body.len() > MAX_RESPONSE_BYTES {
                return Err(Error::Configuration(format!(
                    "{service} sent more than {} MiB",
                    MAX_RESPONSE_BYTES >> 20
                )));
            }
        }
        Ok(response_body)
    }
}
