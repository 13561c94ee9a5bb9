//! Signing in at a customer's OpenID provider, and OpenID Connect Back-Channel Logout 1.0.
//!
//! # Guarantees
//!
//! - A provider signs in only addresses of the domain that it is configured for.
//! - An address stays with the account (issuer and `sub`) that used it first, so a user gains nothing by changing hers.
//! - Each domain has its own redirect URI, so one customer's provider can't obtain another's codes (RFC 9700 §4.4.2.2).

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, Query, Request};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use fairpost::Address;
use serde::{Deserialize, Serialize};

use super::session::SIGNED_OUT_COOKIE;
use super::visit::{Failure, PageResult, RequestContext, local_path, redirect};
use super::{form, session, sign_in_page};
use crate::model::{domain, random_id};
use crate::services::oidc::{Callback, Claims, LoginError, LoginSecrets, person_name};
use crate::storage::store::portal_drafts::Fields;
use crate::storage::store::portal_sessions::PortalSession;

pub(super) const CALLBACK_PATH: &str = "/oidc/callback/{domain}";
const LOGIN_COOKIE: &str = "login";
const LOGIN_SECONDS: u64 = 1800;
const LOGOUT_EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";

/// A login in progress. The browser keeps it in a cookie, which ties the provider's answer to that browser.
#[derive(Serialize, Deserialize)]
struct Login {
    domain: String,
    state: String,
    secrets: LoginSecrets,
    next: String,
}

fn redirect_uri(context: &RequestContext, domain: &str) -> String {
    format!(
        "{}{}",
        context.portal.settings.url.trim_end_matches('/'),
        CALLBACK_PATH.replace("{domain}", domain)
    )
}

pub(super) async fn begin(context: &RequestContext, user: &Address, fields: &Fields) -> PageResult {
    let provider = context.gateway().portal_oidc.get(domain(user)).ok_or(Failure::NotFound)?;
    let (domain, next) = (domain(user).to_owned(), local_path(fields.get("next")).to_owned());
    let login = Login { domain, state: random_id(), secrets: LoginSecrets::for_single_sign_on(), next };
    let uri = redirect_uri(context, &login.domain);
    let mut parameters = vec![("login_hint", user.as_str())];
    if context.cookie(SIGNED_OUT_COOKIE) == Some("yes") {
        parameters.push(("prompt", "login"));
    }
    Ok(match provider.login_url(&uri, &login.state, &login.secrets, &parameters).await {
        Ok(url) => {
            let cookie = BASE64_URL_SAFE_NO_PAD.encode(serde_json::to_vec(&login)?);
            context.set_cookie(redirect(url.as_str()), LOGIN_COOKIE, &cookie, LOGIN_SECONDS)
        }
        Err(error) => login_error_page(context, &login.domain, fields, &error),
    })
}

fn login_error_page(context: &RequestContext, domain: &str, fields: &Fields, error: &LoginError) -> Response {
    tracing::warn!(domain, "a sign-in to the portal failed: {error}");
    let (status, id) = match error {
        LoginError::Invalid(_) => (StatusCode::FORBIDDEN, "portal-login-invalid"),
        LoginError::ClaimMismatch(_) => (StatusCode::FORBIDDEN, "portal-login-refused"),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "portal-login-unavailable"),
    };
    sign_in_page::page(context, status, fields, Some(context.translate(id)))
}

pub(super) async fn callback(
    Extension(context): Extension<Arc<RequestContext>>,
    Path(domain): Path<String>,
) -> PageResult {
    let provider = context.gateway().portal_oidc.get(&domain).ok_or(Failure::NotFound)?;
    let settings = context.gateway().config.portal_domain(&domain).ok_or(Failure::NotFound)?;
    let login = context.cookie(LOGIN_COOKIE).and_then(|cookie| BASE64_URL_SAFE_NO_PAD.decode(cookie).ok());
    let login = login.and_then(|json| serde_json::from_slice::<Login>(&json).ok());
    let login = login.filter(|login| login.domain == domain && login.state == context.query.get("state"));
    let fields = Fields(login.iter().map(|login| ("next".to_owned(), login.next.clone())).collect());
    let refuse =
        |id| Ok(sign_in_page::page(&context, StatusCode::FORBIDDEN, &fields, Some(context.translate(id))));
    let (Some(login), Ok(Query(callback_query))) = (login, Query::<Callback>::try_from_uri(&context.uri))
    else {
        return refuse("portal-login-invalid");
    };
    let verified_email_claim = [("email_verified".to_owned(), "true".to_owned())];
    let (uri, required_claims) = (redirect_uri(&context, &domain), verified_email_claim.into());
    let claims =
        Box::pin(provider.finish_login(&uri, &callback_query, &login.secrets, &required_claims)).await;
    let (user, claims) = match claims.and_then(|claims| Ok((user_of(&claims, &domain)?, claims))) {
        Ok(found) => found,
        Err(error) => return Ok(login_error_page(&context, &domain, &fields, &error)),
    };
    if context.gateway().config.portal_access(&user).is_none() {
        return refuse("portal-login-refused");
    }
    let Some(account) = claim_digest(&claims, "sub") else { return refuse("portal-login-invalid") };
    let issuer = &settings.oidc.as_ref().ok_or(Failure::NotFound)?.issuer;
    if !context.store().link_portal_account(&account, &user, issuer.trim_end_matches('/')).await? {
        tracing::warn!(%user, "the address or the OpenID account has another link: see `customer sign-out --help`");
        return refuse("portal-login-other-account");
    }
    let session = PortalSession {
        name: person_name(&claims).unwrap_or_default(),
        issuer: Some(issuer.clone()),
        account,
        provider_session: claim_digest(&claims, "sid").unwrap_or_default(),
        ..session::new(&context.portal.settings, user, context.now)
    };
    let response = session::begin(&context, &session, &login.next).await?;
    Ok(context.set_cookie(context.set_cookie(response, LOGIN_COOKIE, "", 0), SIGNED_OUT_COOKIE, "", 0))
}

fn user_of(claims: &Claims, expected_domain: &str) -> Result<Address, LoginError> {
    let user =
        text_claim(claims, "email").filter(|text| !text.contains('<')).and_then(sign_in_page::user_address);
    user.filter(|user| domain(user) == expected_domain)
        .ok_or_else(|| LoginError::ClaimMismatch("email".to_owned()))
}

fn text_claim<'c>(claims: &'c Claims, name: &str) -> Option<&'c str> {
    claims.get(name)?.as_str().filter(|text| !text.is_empty())
}

/// `sub` and `sid` are unique only for one issuer.
fn claim_digest(claims: &Claims, name: &str) -> Option<String> {
    Some(session::digest(&[text_claim(claims, "iss")?, name, text_claim(claims, name)?]))
}

pub(super) async fn back_channel_logout(
    Extension(context): Extension<Arc<RequestContext>>,
    Path(domain): Path<String>,
    request: Request,
) -> PageResult {
    let provider = context.gateway().portal_oidc.get(&domain).ok_or(Failure::NotFound)?;
    let (fields, _) = form::read(request).await?;
    let claims =
        provider.verify_logout_token(fields.get("logout_token")).await.map_err(|_| Failure::BadForm)?;
    let is_logout = claims.get("events").is_some_and(|events| events.get(LOGOUT_EVENT).is_some())
        && !claims.contains_key("nonce");
    let session_or_account =
        claim_digest(&claims, "sid").or_else(|| claim_digest(&claims, "sub")).filter(|_| is_logout);
    context.store().end_openid_sessions(&session_or_account.ok_or(Failure::BadForm)?).await?;
    Ok(StatusCode::OK.into_response())
}
