//! Sends SMS through the provider's own HTTP service.

use std::time::Duration;

use anyhow::Context as _;
use fairpost::internal::secret_file;
use fairpost_common::text::sanitized_line;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, Url, redirect};
use serde_json::Value;
use zeroize::Zeroizing;

use crate::common::network;
use crate::config;
use crate::model::without_secrets;

const TIMEOUT: Duration = Duration::from_secs(10);

const MAX_BODY_BYTES: usize = 8 << 10;

/// Why an SMS is not known to be on its way.
#[derive(Debug)]
pub(crate) struct SmsFailure {
    /// Whether the service refused this number or text, so that waiting won't help.
    pub(crate) is_permanent: bool,
    pub(crate) may_have_been_sent: bool,
    /// For the sender and the certificate. It has neither the code nor the number.
    pub(crate) reason: String,
}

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
    pub(crate) fn open(settings: &config::Sms) -> anyhow::Result<Self> {
        let url = Url::parse(&settings.url).ok().filter(|url| matches!(url.scheme(), "https" | "http"));
        Ok(Self {
            client: network::http_client().timeout(TIMEOUT).redirect(redirect::Policy::none()).build()?,
            url: url.context("url: the SMS service's URL must begin with https:// or http://")?,
            token: settings.token_file.as_deref().map(secret_file::read).transpose().context("token_file")?,
        })
    }

    pub(crate) async fn send(&self, number: &str, text: &str) -> Result<(), SmsFailure> {
        let body = serde_json::json!({"to": number, "text": text}).to_string();
        let mut request =
            self.client.post(self.url.clone()).header(CONTENT_TYPE, "application/json").body(body);
        if let Some(token) = &self.token {
            request = super::bearer::with_token(request, token.trim());
        }
        let mut response = request.send().await.map_err(|error| {
            let may_have_been_sent = !error.is_connect() && !error.is_builder();
            // The URL may contain an API key, so it is not logged.
            tracing::warn!("the SMS service did not answer: {:#}", anyhow::Error::new(error.without_url()));
            SmsFailure {
                is_permanent: false,
                may_have_been_sent,
                reason: "the SMS service did not answer".to_owned(),
            }
        })?;
        let (status, mut body) = (response.status(), Vec::new());
        while body.len() < MAX_BODY_BYTES
            && let Ok(Some(chunk)) = response.chunk().await
        {
            body.extend(chunk);
        }
        let body = String::from_utf8_lossy(&body);
        let has_error = serde_json::from_str(&body)
            .map_or_else(|_| starts_with_error_word(&body), |json| reports_error(&json));
        if status.is_success() && !has_error {
            return Ok(());
        }
        let excerpt = sanitized_line(&without_secrets(&body), 200);
        tracing::warn!(%status, body = excerpt, "the SMS service did not accept an SMS");
        let is_permanent = status.is_success() || matches!(status.as_u16(), 400 | 422);
        // Other answers are about the provider's account, which is not the sender's business.
        let excerpt =
            if is_permanent && !excerpt.is_empty() { format!(": {excerpt}") } else { String::new() };
        Err(SmsFailure {
            is_permanent,
            may_have_been_sent: status.is_success() || matches!(status.as_u16(), 500 | 502 | 504),
            reason: format!("the SMS service answered {status}{excerpt}"),
        })
    }
}

fn starts_with_error_word(text: &str) -> bool {
    let text = text.trim_start().to_ascii_lowercase();
    ["err", "fail", "reject", "invalid", "undeliver"].iter().any(|word| text.starts_with(word))
}

/// Whether a response has one of the fields with which SMS services report an error despite a 2xx status.
fn reports_error(json: &Value) -> bool {
    let is_set = |value: &Value| {
        !["null", "false", "", "[]", "{}", "ok", "none", "success", "done", "no error", "no_error"]
            .contains(&value.to_string().to_lowercase().trim_matches('"').trim_start_matches('0'))
    };
    match json {
        Value::Array(items) => items.iter().any(reports_error),
        Value::Object(fields) => {
            fields.iter().any(|(name, value)| match name.to_ascii_lowercase().as_str() {
                name if name.starts_with("error") => is_set(value),
                "ok" | "success" => *value == false,
                "status" | "result" if value.as_str().is_some_and(starts_with_error_word) => true,
                _ => reports_error(value),
            })
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn empty_error_fields_are_no_errors() {
        assert!(!reports_error(&json!({"status": "queued", "error_code": null, "errors": [], "error": "0"})));
        assert!(!reports_error(
            &json!({"ErrorCode": "000", "ErrorMessage": "Success", "error_text": "No error"})
        ));
        assert!(
            [json!({"success": false}), json!([{"Status": "REJECTED"}]), json!({"error": 7})]
                .iter()
                .all(reports_error)
        );
    }
}
