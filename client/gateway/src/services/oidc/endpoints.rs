//! An OpenID provider's metadata (OpenID Connect Discovery 1.0), and calls to its endpoints.

use anyhow::{Context as _, anyhow, ensure};
use fairpost_common::text::sanitized_line;
use reqwest::{RequestBuilder, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use url::{Host, Url};

use super::LoginError;

const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// Stands for the tenant in the issuer of Entra ID's shared endpoints.
const TENANT_PLACEHOLDER: &str = "{tenantid}";
pub(super) const SECRET_IN_HEADER: &str = "client_secret_basic";
const SECRET_IN_FORM: &str = "client_secret_post";
const ALGORITHMS: [&str; 9] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"];

#[derive(Deserialize)]
pub(super) struct Discovery {
    pub(super) issuer: String,
    pub(super) authorization_endpoint: String,
    pub(super) token_endpoint: String,
    pub(super) jwks_uri: String,
    pub(super) userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    id_token_signing_alg_values_supported: Option<Vec<String>>,
    response_types_supported: Option<Vec<String>>,
    require_pushed_authorization_requests: Option<bool>,
    require_signed_request_object: Option<bool>,
}

impl Discovery {
    pub(super) fn is_multi_tenant(&self) -> bool {
        self.issuer.contains(TENANT_PLACEHOLDER)
    }

    pub(super) fn matches_issuer(&self, configured_issuer: &str) -> bool {
        let origin = |url: &str| Url::parse(url).ok().map(|url| url.origin());
        self.issuer.trim_end_matches('/') == configured_issuer
            || self.is_multi_tenant() && origin(&self.issuer) == origin(configured_issuer)
    }

    /// The ways of sending the client secret to try, in order.
    pub(super) fn client_auth_methods(&self) -> [&'static str; 2] {
        match supports_any(self.token_endpoint_auth_methods_supported.as_deref(), &[SECRET_IN_HEADER]) {
            true => [SECRET_IN_HEADER, SECRET_IN_FORM],
            false => [SECRET_IN_FORM, SECRET_IN_HEADER],
        }
    }

    /// Why no login can work with this provider.
    pub(super) fn unsupported_reason(&self) -> Option<&'static str> {
        if !supports_any(self.token_endpoint_auth_methods_supported.as_deref(), &self.client_auth_methods()) {
            Some("it accepts no client secret")
        } else if !supports_any(self.id_token_signing_alg_values_supported.as_deref(), &ALGORITHMS) {
            Some("it signs ID tokens with none of RSA, P-256, P-384 and Ed25519")
        } else if !supports_any(self.response_types_supported.as_deref(), &["code"]) {
            Some("it lacks the authorization code flow")
        } else {
            [self.require_pushed_authorization_requests, self.require_signed_request_object]
                .contains(&Some(true))
                .then_some("it requires pushed or signed authorization requests")
        }
    }
}

/// Whether the provider lists one of these values. If its metadata lacks the list, all count as supported.
fn supports_any(supported: Option<&[String]>, any_of: &[&str]) -> bool {
    supported.is_none_or(|values| values.iter().any(|value| any_of.contains(&value.as_str())))
}

/// Whether a token's `iss` and `tid` fit an issuer, which may stand for all tenants.
pub(super) fn is_issuer(expected: &str, found: &str, tenant: Option<&str>) -> bool {
    let Some((before, after)) = expected.split_once(TENANT_PLACEHOLDER) else { return expected == found };
    let issuer_tenant = found.strip_prefix(before).and_then(|rest| rest.strip_suffix(after));
    issuer_tenant.is_some_and(|issuer_tenant| {
        !issuer_tenant.contains('/') && tenant.is_none_or(|tenant| tenant == issuer_tenant)
    })
}

/// A complete response.
pub(super) struct Reply {
    url: Url,
    status: StatusCode,
    body: Vec<u8>,
}

impl Reply {
    pub(super) async fn fetch(request: RequestBuilder) -> Result<Self, LoginError> {
        let unavailable = |error: reqwest::Error| LoginError::Unavailable(error.into());
        let (mut response, mut body) = (request.send().await.map_err(unavailable)?, Vec::new());
        while let Some(chunk) = response.chunk().await.map_err(unavailable)? {
            body.extend(chunk);
            if body.len() > MAX_RESPONSE_BYTES {
                return Err(LoginError::Unavailable(anyhow!(
                    "the response is larger than {MAX_RESPONSE_BYTES} bytes"
                )));
            }
        }
        Ok(Self { url: response.url().clone(), status: response.status(), body })
    }

    /// A field of an error response (RFC 6749 §5.2), fit for the log.
    fn error_field(&self, name: &str) -> String {
        let json: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        sanitized_line(json.get(name).and_then(Value::as_str).unwrap_or_default(), 300)
    }

    pub(super) fn rejects_client(&self) -> bool {
        match self.error_field("error").as_str() {
            "invalid_client" | "unauthorized_client" => true,
            "invalid_grant" => false,
            _ => self.status == StatusCode::UNAUTHORIZED,
        }
    }

    pub(super) fn success_body(&self) -> Result<&[u8], LoginError> {
        let Self { url, status, body } = self;
        if status.is_success() {
            return Ok(body);
        }
        let code = self.error_field("error");
        let error = anyhow!("{url} answered {status}: {code}: {}", self.error_field("error_description"));
        Err(if code == "invalid_grant" {
            LoginError::Invalid(error)
        } else if status.is_server_error() || *status == StatusCode::TOO_MANY_REQUESTS {
            LoginError::Unavailable(error)
        } else {
            LoginError::Misconfigured(error)
        })
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, LoginError> {
        // Without serde's message, which may quote a token.
        serde_json::from_slice(self.success_body()?)
            .map_err(|_| LoginError::Unavailable(anyhow!("{} returned no valid response", self.url)))
    }
}

pub(super) fn parse_endpoint_url(url: &str) -> Result<Url, LoginError> {
    parse_secure_url(url).map_err(LoginError::Misconfigured)
}

pub(super) fn parse_secure_url(text: &str) -> anyhow::Result<Url> {
    let url = Url::parse(text).with_context(|| format!("{text:?} is not a URL"))?;
    let is_loopback = match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        host => host == Some(Host::Domain("localhost")),
    };
    ensure!(
        url.scheme() == "https" || (url.scheme() == "http" && is_loopback),
        "{text:?} must begin with https://"
    );
    Ok(url)
}
