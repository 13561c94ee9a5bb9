//! An OpenID Connect relying party: the authorization code flow with PKCE (OpenID Connect Core 1.0 §3.1, RFC 7636).

mod claims;
mod endpoints;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use fairpost::internal::secret_file;
use fairpost_common::text::sanitized_line;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, Validation};
use reqwest::{Client, redirect};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use url::{Url, form_urlencoded};
use zeroize::Zeroizing;

use crate::common::metrics;
use crate::common::network;
use crate::config;
use crate::model::random_id;
use claims::text_claim;
pub(crate) use claims::{Claims, person_name};
use endpoints::{Discovery, Reply, SECRET_IN_HEADER, is_issuer, parse_endpoint_url, parse_secure_url};

const TIMEOUT: Duration = Duration::from_secs(10);
/// How far, in seconds, a provider's clock may be behind ours, and its own servers' clocks apart.
const MAX_SKEW_SECONDS: f64 = 300.0;
const LEEWAY_SECONDS: f64 = 10.0;
/// RFC 7518 §3.3 requires this size, and jsonwebtoken does not check it.
const MIN_RSA_BITS: usize = 2048;

/// An OpenID provider, as a table `[oidc.NAME]` describes it.
pub struct OpenIdProvider {
    is_second_factor: bool,
    settings: config::Oidc,
    client_secret: Zeroizing<String>,
    client: Client,
}

/// The secrets of one login. They stay in the gateway while the browser is at the provider.
#[derive(Serialize, Deserialize)]
pub(crate) struct LoginSecrets {
    nonce: String,
    verifier: String,
    /// When the login began, in Unix time, if the person has to authenticate anew.
    fresh_since: Option<u64>,
}

/// The query of the provider's redirect (RFC 6749 §4.1.2).
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Callback {
    pub(crate) state: String,
    pub(crate) code: String,
    pub(crate) error: String,
    pub(crate) error_description: String,
}

/// Why a login failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginError {
    #[error("the OpenID provider is unavailable: {0:#}")]
    Unavailable(anyhow::Error),
    #[error("the OpenID provider does not work with the gateway's registration or settings: {0:#}")]
    Misconfigured(anyhow::Error),
    #[error("the login is invalid: {0:#}")]
    Invalid(anyhow::Error),
    #[error("the OpenID claim {0:?} is missing or does not match")]
    ClaimMismatch(String),
}

impl LoginError {
    /// Whether it is the operator's to fix, not the user's.
    pub(crate) const fn is_service_fault(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Misconfigured(_))
    }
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

impl LoginSecrets {
    /// Secrets for a login that must authenticate anew: a session that somebody left open in this browser is no second
    /// factor.
    pub(crate) fn generate() -> Self {
        Self { fresh_since: Some(fairpost::now().seconds()), ..Self::for_single_sign_on() }
    }

    /// Secrets for a login that may reuse the user's session at the provider. `verifier` is the PKCE code verifier.
    pub(crate) fn for_single_sign_on() -> Self {
        Self { nonce: random_id(), verifier: random_id() + &random_id(), fresh_since: None }
    }
}

impl Callback {
    fn authorization_code(&self) -> Result<&str, LoginError> {
        let [error_code, description] =
            [&self.error, &self.error_description].map(|text| sanitized_line(text, 300));
        let error =
            anyhow!("the browser returned without an authorization code: {error_code}: {description}");
        Err(match error_code.as_str() {
            "" if !self.code.is_empty() => return Ok(&self.code),
            "server_error" | "temporarily_unavailable" => LoginError::Unavailable(error),
            "unauthorized_client" | "unsupported_response_type" => LoginError::Misconfigured(error),
            _ if error_code.starts_with("invalid_") => LoginError::Misconfigured(error),
            _ => LoginError::Invalid(error),
        })
    }
}

impl OpenIdProvider {
    /// Checks the settings and reads the client secret. Opens no connection yet.
    ///
    /// # Errors
    ///
    /// Names the key that is wrong.
    pub(crate) fn open(settings: &config::Oidc) -> anyhow::Result<Self> {
        Self::with_client(settings, Self::client()?)
    }

    /// Builds an HTTP client. That loads the system's CAs, so providers should share one client.
    pub(crate) fn client() -> reqwest::Result<Client> {
        network::http_client().timeout(TIMEOUT).redirect(redirect::Policy::none()).build()
    }

    fn with_client(settings: &config::Oidc, client: Client) -> anyhow::Result<Self> {
        parse_secure_url(&settings.issuer).context("issuer")?;
        let secret = secret_file::read(&settings.client_secret_file).context("client_secret_file")?;
        Ok(Self { is_second_factor: true, settings: settings.clone(), client_secret: secret, client })
    }

    pub(crate) fn label(&self) -> &str {
        &self.settings.label
    }

    /// Whether a login with this `acr` would satisfy the settings.
    pub(crate) fn allows_acr_level(&self, level: &str) -> bool {
        self.settings
            .claims
            .get("acr")
            .is_none_or(|min_level| claims::matches(&self.settings, "acr", &level.into(), min_level))
    }

    /// Opens a provider for signing in to the portal. Its calls stay out of the second factors' metric and alert,
    /// because anybody can start and fail such a sign-in.
    pub(crate) fn open_for_portal(settings: &config::Oidc, client: Client) -> anyhow::Result<Self> {
        Ok(Self { is_second_factor: false, ..Self::with_client(settings, client)? })
    }

    fn count_call(&self, is_success: bool) {
        if self.is_second_factor {
            metrics::factor_service_called("oidc", is_success);
        }
    }

    /// The URL to which the browser is sent to sign in.
    pub(crate) async fn login_url(
        &self,
        redirect_uri: &str,
        state: &str,
        secrets: &LoginSecrets,
        extra_parameters: &[(&str, &str)],
    ) -> Result<Url, LoginError> {
        let url =
            self.discover().await.and_then(|discovery| parse_endpoint_url(&discovery.authorization_endpoint));
        // Count only a failure here: a success at this step would dilute a failure at the end of the same login.
        let mut url = url.inspect_err(|_| self.count_call(false))?;
        url.query_pairs_mut().extend_pairs(extra_parameters).extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", redirect_uri),
            ("scope", format!("openid {}", self.settings.scopes.join(" ")).trim_end()),
            ("state", state),
            ("nonce", &secrets.nonce),
            ("code_challenge", &BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(&secrets.verifier))),
            ("code_challenge_method", "S256"),
        ]);
        if secrets.fresh_since.is_some() {
            url.query_pairs_mut().extend_pairs([("prompt", "login"), ("max_age", "0")]);
        }
        if let Some(level) = self
            .settings
            .claims
            .get("acr")
            .filter(|_| extra_parameters.iter().all(|(name, _)| *name != "acr_values"))
        {
            url.query_pairs_mut().append_pair("acr_values", level);
        }
        Ok(url)
    }

    /// Redeems the code that the browser brought back, and returns the verified claims: those of the ID token, and
    /// those that it lacks from the UserInfo endpoint.
    pub(crate) async fn finish_login(
        &self,
        redirect_uri: &str,
        callback: &Callback,
        secrets: &LoginSecrets,
        required_claims: &BTreeMap<String, String>,
    ) -> Result<Claims, LoginError> {
        let required_claims: Vec<_> = self.settings.claims.iter().chain(required_claims).collect();
        let names: Vec<_> = required_claims.iter().map(|(name, _)| name.as_str()).collect();
        let claims = Box::pin(self.fetch_claims(redirect_uri, callback, secrets, &names)).await;
        self.count_call(!claims.as_ref().is_err_and(LoginError::is_service_fault));
        let claims = claims?;
        for (name, expected) in required_claims {
            if !claims.get(name).is_some_and(|found| claims::matches(&self.settings, name, found, expected)) {
                return Err(LoginError::ClaimMismatch(name.clone()));
            }
        }
        Ok(claims)
    }

    async fn fetch_claims(
        &self,
        redirect_uri: &str,
        callback: &Callback,
        secrets: &LoginSecrets,
        required_claims: &[&str],
    ) -> Result<Claims, LoginError> {
        let (code, discovery) = (callback.authorization_code()?, self.discover().await?);
        // Anybody can create a tenant, and give its users any names.
        let has_verified_email =
            required_claims.contains(&"email_verified") && self.settings.trusted_email_claim.is_none();
        if discovery.is_multi_tenant()
            && !has_verified_email
            && !required_claims.contains(&"tid")
            && !required_claims.contains(&"sub")
        {
            return Err(LoginError::Misconfigured(anyhow!(
                "it serves any tenant, so a login must require the claim tid, sub or a verified email"
            )));
        }
        let tokens: Tokens = self.redeem_code(&discovery, redirect_uri, code, secrets).await?.json()?;
        let mut claims = self.verify_jwt(&discovery, &tokens.id_token, &["exp", "iss", "aud", "sub"]).await?;
        self.check_binding(&claims, secrets).map_err(LoginError::Invalid)?;
        self.check_freshness(&claims, secrets)?;
        claims::normalize_email(&mut claims, &self.settings);
        let has_all = |names: &[&str]| names.iter().all(|name| claims.contains_key(*name));
        let (has_required, has_profile) =
            (has_all(required_claims), has_all(&["name", "email", "email_verified"]));
        if let (false, Some(url), Some(token)) =
            (has_required && has_profile, &discovery.userinfo_endpoint, &tokens.access_token)
        {
            match self.user_info(&discovery, url, token).await {
                Ok(user_info) if user_info.get("sub") == claims.get("sub") => {
                    claims::merge(&mut claims, user_info)
                }
                Ok(_) => {
                    return Err(LoginError::Invalid(anyhow!(
                        "UserInfo is about another subject than the ID token"
                    )));
                }
                Err(error) if has_required => tracing::info!("continuing a login without UserInfo: {error}"),
                Err(error) => return Err(error),
            }
        }
        Ok(claims)
    }

    /// Exchanges the authorization code for tokens. Tries both ways of sending the client secret, since discovery does
    /// not say which one this client is registered for.
    async fn redeem_code(
        &self,
        discovery: &Discovery,
        redirect_uri: &str,
        code: &str,
        secrets: &LoginSecrets,
    ) -> Result<Reply, LoginError> {
        let (id, secret, url) = (
            self.settings.client_id.as_str(),
            self.client_secret.trim(),
            parse_endpoint_url(&discovery.token_endpoint)?,
        );
        let [first, second] = discovery.client_auth_methods().map(|method| {
            let mut form = vec![
                ("grant_type", "authorization_code"),
                ("code", code),
                ("redirect_uri", redirect_uri),
                ("code_verifier", &secrets.verifier),
            ];
            let request = self.client.post(url.clone());
            if method == SECRET_IN_HEADER {
                // RFC 6749 §2.3.1
                let encoded =
                    |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
                return request.basic_auth(encoded(id), Some(encoded(secret))).form(&form);
            }
            form.extend([("client_id", id), ("client_secret", secret)]);
            request.form(&form)
        });
        let reply = Reply::fetch(first).await?;
        if !reply.rejects_client() {
            return Ok(reply);
        }
        let has_no_service_fault =
            |other: &Reply| !other.success_body().is_err_and(|error| error.is_service_fault());
        Ok(Reply::fetch(second).await.ok().filter(has_no_service_fault).unwrap_or(reply))
    }

    /// The response is JSON, or a signed JWT (Core §5.3.2).
    async fn user_info(&self, discovery: &Discovery, url: &str, token: &str) -> Result<Claims, LoginError> {
        let reply = Reply::fetch(self.client.get(parse_endpoint_url(url)?).bearer_auth(token)).await?;
        let body = String::from_utf8_lossy(reply.success_body()?.trim_ascii());
        let mut claims = if body.starts_with('{') {
            reply.json()?
        } else {
            self.verify_jwt(discovery, &body, &["sub"]).await?
        };
        claims::normalize_email(&mut claims, &self.settings);
        Ok(claims)
    }

    /// Checks only the signature, issuer, audience and any expiry.
    pub(crate) async fn verify_logout_token(&self, token: &str) -> Result<Claims, LoginError> {
        self.verify_jwt(&self.discover().await?, token, &["iss", "aud"]).await
    }

    /// Whether the provider is supported, and does not reject the client's secret when it comes with a made-up code.
    pub(crate) async fn check(&self) -> Result<(), LoginError> {
        let discovery = self.discover().await?;
        if let Some(reason) = discovery.unsupported_reason() {
            return Err(LoginError::Misconfigured(anyhow!("this provider is unsupported: {reason}")));
        }
        let reply = self
            .redeem_code(&discovery, "https://check.invalid/", &random_id(), &LoginSecrets::generate())
            .await?;
        if reply.rejects_client() { reply.success_body().map(drop) } else { Ok(()) }
    }

    async fn discover(&self) -> Result<Discovery, LoginError> {
        let issuer = self.settings.issuer.trim_end_matches('/');
        let request = self.client.get(format!("{issuer}/.well-known/openid-configuration"));
        let discovery: Discovery = Reply::fetch(request).await?.json()?;
        if !discovery.matches_issuer(issuer) {
            return Err(LoginError::Misconfigured(anyhow!(
                "it reports its issuer as {:?}",
                discovery.issuer
            )));
        }
        Ok(discovery)
    }

    /// Verifies a JWT's signature, and whichever of issuer, audience and validity it has.
    async fn verify_jwt(
        &self,
        discovery: &Discovery,
        token: &str,
        required_claims: &[&str],
    ) -> Result<Claims, LoginError> {
        let header = jsonwebtoken::decode_header(token).ok();
        let header = header
            .filter(|header| !matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512));
        let header = header
            .context("its token is encrypted, or has no supported public-key signature")
            .map_err(LoginError::Misconfigured)?;
        let KeySet { keys } =
            Reply::fetch(self.client.get(parse_endpoint_url(&discovery.jwks_uri)?)).await?.json()?;
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(required_claims);
        validation.set_audience(&[&self.settings.client_id]);
        validation.validate_nbf = true;
        let verify_with = |key: &Value| {
            let decoding_key = parse_signing_key(key)?;
            let claims = jsonwebtoken::decode::<Claims>(token, &decoding_key, &validation)
                .context("the token is invalid")?
                .claims;
            if let Some(found) = claims.get("iss").map(|found| found.as_str().unwrap_or_default()) {
                let matches_issuer = |expected: &str| is_issuer(expected, found, text_claim(&claims, "tid"));
                // Entra ID restricts some keys to one tenant.
                let key_issuer =
                    key.get("issuer").and_then(Value::as_str).filter(|_| discovery.is_multi_tenant());
                ensure!(
                    (matches_issuer(&discovery.issuer) || matches_issuer(&self.settings.issuer))
                        && key_issuer.is_none_or(matches_issuer),
                    "the token is from another issuer"
                );
            }
            Ok(claims)
        };
        let keys = keys.iter().filter(|key| {
            header.kid.is_none() || key.get("kid").and_then(Value::as_str) == header.kid.as_deref()
        });
        let result = keys.map(verify_with).reduce(Result::or);
        result.context("the OpenID provider has no key for the token").flatten().map_err(LoginError::Invalid)
    }

    /// Checks that the ID token belongs to this login and this client (Core §3.1.3.7).
    fn check_binding(&self, claims: &Claims, secrets: &LoginSecrets) -> anyhow::Result<()> {
        ensure!(text_claim(claims, "nonce") == Some(&secrets.nonce), "the ID token belongs to another login");
        let is_for_us = claims.get("azp").is_none_or(|party| *party == *self.settings.client_id);
        ensure!(is_for_us, "the ID token was issued to another client");
        Ok(())
    }

    /// Checks that the user has authenticated anew, if the login requires that. Only the ID token can show it, since
    /// the browser can remove `prompt` and `max_age` from the request.
    fn check_freshness(&self, claims: &Claims, secrets: &LoginSecrets) -> Result<(), LoginError> {
        let time = |name: &str| claims.get(name).and_then(Value::as_f64);
        let (Some(login_started_at), now) = (secrets.fresh_since, fairpost::now().seconds() as f64) else {
            return Ok(());
        };
        let skew = time("iat").map_or(0.0, |issued_at| (now - issued_at).clamp(0.0, MAX_SKEW_SECONDS));
        match time("auth_time") {
            Some(auth_time) if auth_time + skew + LEEWAY_SECONDS < login_started_at as f64 => {
                Err(LoginError::Invalid(anyhow!("auth_time shows that an earlier session was reused")))
            }
            None if !self.settings.allow_missing_auth_time => Err(LoginError::Misconfigured(anyhow!(
                "the ID token lacks auth_time: enable that claim at the provider, or set allow_missing_auth_time"
            ))),
            _ => Ok(()),
        }
    }
}

fn parse_signing_key(jwk: &Value) -> anyhow::Result<DecodingKey> {
    let key = DecodingKey::from_jwk(&Jwk::deserialize(jwk)?)?;
    if let DecodingKeyKind::RsaModulusExponent { n, .. } = key.kind() {
        let bits = 8 * n.iter().skip_while(|byte| **byte == 0).count();
        ensure!(
            bits >= MIN_RSA_BITS,
            "the provider's RSA key is too short: give it one of {MIN_RSA_BITS} bits or more"
        );
    }
    Ok(key)
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::prelude::BASE64_URL_SAFE_NO_PAD;

    #[test]
    fn short_rsa_keys_are_refused() {
        for (zeros, bytes, is_accepted) in
            [(0, 128, false), (128, 128, false), (0, 255, false), (0, 256, true), (1, 512, true)]
        {
            let modulus = BASE64_URL_SAFE_NO_PAD.encode([vec![0; zeros], vec![0xff; bytes]].concat());
            let jwk = serde_json::json!({"kty": "RSA", "n": modulus, "e": "AQAB"});
            assert_eq!(super::parse_signing_key(&jwk).is_ok(), is_accepted, "{zeros} + {bytes}");
        }
    }
}
