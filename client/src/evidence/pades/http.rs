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

pub(super) fn parse_url(text: &str) -> Option<Url> {
    Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"))
}

/// Describes a service for error messages, omitting any credentials in its URL.
pub(super) fn describe(service: &str, url: &Url) -> String {
    format!("{service} at {}", url.origin().ascii_serialization())
}

impl HttpClient {
    pub(super) fn new() -> Result<Self, Error> {
        Self::build(reqwest::Client::builder())
    }

    pub(super) fn without_proxy() -> Result<Self, Error> {
        Self::build(reqwest::Client::builder().no_proxy())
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
