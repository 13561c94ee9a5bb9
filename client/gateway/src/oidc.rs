//! An OpenID Connect relying party: the authorization code flow with PKCE (OpenID Connect Core 1.0 §3.1, RFC 7636).

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use fairpost::secret_file;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use reqwest::{Client, RequestBuilder, redirect};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};
use unicode_normalization::UnicodeNormalization as _;
use url::{Host, Url, form_urlencoded};
use zeroize::Zeroizing;

use crate::config;
use crate::model::{display_line, random_id};

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// X.520's limit for a common name, with room for an ellipsis.
const MAX_NAME_CHARS: usize = 63;

/// An OpenID provider, as a table `[oidc.NAME]` describes it.
pub struct OpenIdProvider {
    settings: config::Oidc,
    secret: Zeroizing<String>,
    client: Client,
}

/// The secrets of one login. They stay in the gateway while the browser is at the provider.
#[derive(Serialize, Deserialize)]
pub(crate) struct LoginSecrets {
    nonce: String,
    verifier: String,
}

/// Why a login failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginError {
    #[error("the OpenID provider is unavailable: {0:#}")]
    Unavailable(anyhow::Error),
    #[error("the login is invalid: {0:#}")]
    Invalid(anyhow::Error),
    #[error("the OpenID claim {0:?} is missing or does not match")]
    OtherPerson(String),
}

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    access_token: Option<String>,
}

#[derive(Deserialize)]
struct KeySet {
    /// Parsed one by one: a key of an unknown kind must not hide the others.
    keys: Vec<Value>,
}

type Claims = Map<String, Value>;

impl LoginSecrets {
    pub(crate) fn generate() -> Self {
        Self { nonce: random_id(), verifier: random_id() + &random_id() }
    }
}

impl OpenIdProvider {
    /// Checks the settings and reads the client secret. Opens no connection yet.
    ///
    /// # Errors
    ///
    /// Names the key that is wrong.
    pub fn open(settings: &config::Oidc) -> anyhow::Result<Self> {
        secure_url(&settings.issuer).context("issuer")?;
        let secret = secret_file::read(&settings.client_secret_file).context("client_secret_file")?;
        let client = Client::builder().timeout(TIMEOUT).redirect(redirect::Policy::none()).build()?;
        Ok(Self { settings: settings.clone(), secret, client })
    }

    pub(crate) fn label(&self) -> &str {
        &self.settings.label
    }

    /// Where the browser goes to sign in.
    pub(crate) async fn login_url(
        &self,
        redirect_uri: &str,
        state: &str,
        secrets: &LoginSecrets,
    ) -> Result<Url, LoginError> {
        let mut url =
            secure_url(&self.discover().await?.authorization_endpoint).map_err(LoginError::Unavailable)?;
        url.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", redirect_uri),
            ("scope", format!("openid {}", self.settings.scopes.join(" ")).trim_end()),
            ("state", state),
            ("nonce", &secrets.nonce),
            ("code_challenge", &BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(&secrets.verifier))),
            ("code_challenge_method", "S256"),
            // A session that somebody left open in this browser is no second factor.
            ("prompt", "login"),
        ]);
        if let Some(level) = self.settings.claims.get("acr") {
            url.query_pairs_mut().append_pair("acr_values", level);
        }
        Ok(url)
    }

    /// Redeems the code that the browser brought back. Returns the person's name, if the provider gives one.
    ///
    /// Claims are read from the ID token, and those that it lacks from the UserInfo endpoint.
    pub(crate) async fn finish_login(
        &self,
        redirect_uri: &str,
        code: &str,
        secrets: &LoginSecrets,
        required: &BTreeMap<String, String>,
    ) -> Result<Option<String>, LoginError> {
        let discovery = self.discover().await?;
        let endpoint = |url: &str| secure_url(url).map_err(LoginError::Unavailable);
        // RFC 6749 §2.3.1
        let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
        let form = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_uri),
            ("code_verifier", &secrets.verifier),
        ];
        let request = self.client.post(endpoint(&discovery.token_endpoint)?).form(&form);
        let request =
            request.basic_auth(encoded(&self.settings.client_id), Some(encoded(self.secret.trim())));
        let tokens: Tokens = fetch(request).await?;
        let keys: KeySet = fetch(self.client.get(endpoint(&discovery.jwks_uri)?)).await?;
        let mut claims = self
            .verify(&tokens.id_token, keys, &discovery.issuer, &secrets.nonce)
            .map_err(LoginError::Invalid)?;

        let required = || self.settings.claims.iter().chain(required);
        let is_complete =
            claims.contains_key("name") && required().all(|(name, _)| claims.contains_key(name));
        if let (false, Some(url), Some(token)) =
            (is_complete, &discovery.userinfo_endpoint, &tokens.access_token)
        {
            let mut more: Claims = fetch(self.client.get(endpoint(url)?).bearer_auth(token)).await?;
            if more.get("sub") != claims.get("sub") {
                return Err(LoginError::Invalid(anyhow!(
                    "the OpenID UserInfo response is about another subject than the ID token"
                )));
            }
            more.extend(claims);
            claims = more;
        }
        let differs = |(name, wanted): &(&String, &String)| {
            !claims.get(*name).is_some_and(|found| matches(name, found, wanted))
        };
        match required().find(differs) {
            Some((name, _)) => Err(LoginError::OtherPerson(name.clone())),
            None => Ok(person_name(&claims)),
        }
    }

    /// Whether the provider answers as the configured issuer.
    pub(crate) async fn check(&self) -> Result<(), LoginError> {
        self.discover().await.map(drop)
    }

    async fn discover(&self) -> Result<Discovery, LoginError> {
        let issuer = self.settings.issuer.trim_end_matches('/');
        let discovery =
            fetch::<Discovery>(self.client.get(format!("{issuer}/.well-known/openid-configuration"))).await;
        match discovery {
            Ok(discovery) if discovery.issuer.trim_end_matches('/') == issuer => Ok(discovery),
            Ok(discovery) => Err(LoginError::Unavailable(anyhow!(
                "the OpenID provider reports its issuer as {:?}",
                discovery.issuer
            ))),
            Err(LoginError::Invalid(error)) => Err(LoginError::Unavailable(error)),
            Err(error) => Err(error),
        }
    }

    /// Validates an ID token (Core §3.1.3.7).
    fn verify(&self, token: &str, keys: KeySet, issuer: &str, nonce: &str) -> anyhow::Result<Claims> {
        let header = jsonwebtoken::decode_header(token)?;
        let is_symmetric = matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512);
        ensure!(!is_symmetric, "the ID token has a symmetric (HMAC) signature, which is not accepted");
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        validation.set_issuer(&[issuer]);
        validation.set_audience(&[&self.settings.client_id]);
        validation.validate_nbf = true;
        let mut result = Err(anyhow!("the OpenID provider has no key for the ID token"));
        let keys = keys.keys.into_iter().filter_map(|key| serde_json::from_value::<Jwk>(key).ok());
        for key in keys.filter(|key| header.kid.is_none() || key.common.key_id == header.kid) {
            let decoded = DecodingKey::from_jwk(&key)
                .and_then(|key| jsonwebtoken::decode::<Claims>(token, &key, &validation));
            result = result.or(decoded.context("the ID token is invalid"));
        }
        let claims = result?.claims;
        ensure!(
            claims.get("nonce").is_some_and(|found| found == nonce),
            "the ID token belongs to another login"
        );
        let is_for_us = claims.get("azp").is_none_or(|party| *party == *self.settings.client_id);
        ensure!(is_for_us, "the ID token was issued to another client");
        Ok(claims)
    }
}

async fn fetch<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, LoginError> {
    let unavailable = |error: reqwest::Error| LoginError::Unavailable(error.into());
    let mut response = request.send().await.map_err(unavailable)?;
    let (status, mut body) = (response.status(), Vec::new());
    if !status.is_success() {
        let error = anyhow!("the request to {} failed with HTTP status {status}", response.url());
        return Err(if status.is_client_error() {
            LoginError::Invalid(error)
        } else {
            LoginError::Unavailable(error)
        });
    }
    while let Some(chunk) = response.chunk().await.map_err(unavailable)? {
        body.extend(chunk);
        if body.len() > MAX_RESPONSE_BYTES {
            return Err(LoginError::Unavailable(anyhow!(
                "the response is larger than {MAX_RESPONSE_BYTES} bytes"
            )));
        }
    }
    // Without serde's message, which may quote a token.
    serde_json::from_slice(&body)
        .map_err(|_| LoginError::Invalid(anyhow!("{} returned no valid response", response.url())))
}

/// Names and addresses match in any letter case; `sub` is an identifier, and must be equal.
fn matches(name: &str, found: &Value, wanted: &str) -> bool {
    let folded = |text: &str| text.trim().nfc().flat_map(char::to_lowercase).collect::<String>();
    match found {
        Value::String(found) if name == "sub" => found == wanted,
        Value::String(found) => folded(found) == folded(wanted),
        Value::Array(values) => values.iter().any(|found| matches(name, found, wanted)),
        Value::Bool(found) => wanted.parse() == Ok(*found),
        Value::Number(found) => found.to_string() == wanted,
        Value::Null | Value::Object(_) => false,
    }
}

fn person_name(claims: &Claims) -> Option<String> {
    let text = |name| claims.get(name).and_then(Value::as_str).unwrap_or_default();
    let names = [text("name").to_owned(), format!("{} {}", text("given_name"), text("family_name"))];
    names.iter().map(|name| display_line(name, MAX_NAME_CHARS)).find(|name| !name.is_empty())
}

fn secure_url(text: &str) -> anyhow::Result<Url> {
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
