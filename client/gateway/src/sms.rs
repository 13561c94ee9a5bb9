//! Sends SMS through the provider's own HTTP service.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use fairpost::secret_file;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Url, redirect};
use zeroize::Zeroizing;

use crate::config;

const TIMEOUT: Duration = Duration::from_secs(10);

/// The service that `[sms]` names.
pub struct SmsService {
    client: Client,
    url: Url,
    token: Option<Zeroizing<String>>,
}

impl SmsService {
    /// Checks the settings and reads the token. Opens no connection yet.
    ///
    /// # Errors
    ///
    /// Names the key that is wrong.
    pub fn open(settings: &config::Sms) -> anyhow::Result<Self> {
        let url = Url::parse(&settings.url).ok().filter(|url| matches!(url.scheme(), "https" | "http"));
        Ok(Self {
            client: Client::builder().timeout(TIMEOUT).redirect(redirect::Policy::none()).build()?,
            url: url.context("url: the SMS service's URL must begin with https:// or http://")?,
            token: settings.token_file.as_deref().map(secret_file::read).transpose().context("token_file")?,
        })
    }

    pub(crate) async fn send(&self, number: &str, text: &str) -> anyhow::Result<()> {
        let body = serde_json::json!({"to": number, "text": text}).to_string();
        let mut request =
            self.client.post(self.url.clone()).header(CONTENT_TYPE, "application/json").body(body);
        if let Some(token) = &self.token {
            request = request.bearer_auth(token.trim());
        }
        // The URL may hold a key.
        let status = request.send().await.map_err(reqwest::Error::without_url)?.status();
        ensure!(status.is_success(), "the SMS service answered {status}");
        Ok(())
    }
}
