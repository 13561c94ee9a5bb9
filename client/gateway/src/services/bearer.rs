//! Sends a configured token, which need not be ASCII.

use reqwest::RequestBuilder;
use reqwest::header::{AUTHORIZATION, HeaderValue};

/// Like `bearer_auth`, which takes only ASCII.
pub(super) fn with_token(request: RequestBuilder, token: &str) -> RequestBuilder {
    match HeaderValue::from_bytes(format!("Bearer {token}").as_bytes()) {
        Ok(mut value) => {
            value.set_sensitive(true);
            request.header(AUTHORIZATION, value)
        }
        // `bearer_auth` rejects this token too, so the request fails with the reason.
        Err(_) => request.bearer_auth(token),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn tokens_may_have_umlauts_but_no_newline() {
        let client = crate::common::network::http_client().build().unwrap();
        let request = |token| super::with_token(client.get("http://127.0.0.1/"), token).build();
        assert_eq!(request("grün").unwrap().headers()["authorization"].as_bytes(), "Bearer grün".as_bytes());
        assert!(request("a\nb").is_err());
    }
}
