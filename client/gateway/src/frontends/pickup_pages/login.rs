//! OpenID Connect as the second factor.
//!
//! The browser goes to the provider with a single-use `state`. It comes back to a page with a ticket, and only the
//! button on that page accepts or declines the mail. An attacker who gets someone else to sign in with the attacker's
//! `state` never sees that ticket.

use std::sync::Arc;

use anyhow::Context as _;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use maud::html;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::language_and_branding::LanguageAndBranding;
use super::request_context::MailPageContext;
use super::{Pickup, forms, layout, parts};
use crate::frontends::pages::one_time_codes::CODE_LIFETIME;
use crate::model::{Obstacle, PickupLink, SecondFactor, random_id};
use crate::services::oidc::{Callback, LoginError, LoginSecrets, OpenIdProvider, person_name};

pub(super) const CALLBACK_PATH: &str = "/oidc/callback";

#[derive(Serialize, Deserialize)]
enum Login {
    /// The browser is at the provider. `code` is the one from the mailbox.
    Started {
        secrets: LoginSecrets,
        code: String,
        language: String,
    },
    Finished {
        name: Option<String>,
    },
}

/// The page that links to the provider, with the reason if the last login failed.
pub(super) async fn login_page(
    context: &MailPageContext,
    code: &str,
    last_error: Option<LoginError>,
) -> anyhow::Result<Response> {
    let ((provider, claims), texts) = (provider_and_required_claims(context)?, &context.presentation.texts);
    let (state, secrets) = (random_id(), LoginSecrets::generate());
    let assurance_level = claims
        .get("acr")
        .filter(|level| provider.allows_acr_level(level))
        .map(|level| ("acr_values", level.as_str()));
    let url = provider
        .login_url(&redirect_uri(&context.pickup), &state, &secrets, assurance_level.as_slice())
        .await;
    let arguments = [("service", provider.label()), ("sender", context.delivery.sender.as_str())];
    let error = last_error.as_ref().or(url.as_ref().err());
    if let Some(reason) = error.map(obstacle_reason) {
        context
            .pickup
            .gateway
            .store
            .add_obstacle(&context.delivery.exchange, Obstacle::Login, &reason)
            .await?;
    }
    let problem = error.map(|error| {
        tracing::warn!(exchange = context.delivery.exchange.as_str(), "{error}");
        let (status, id) = match error {
            LoginError::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, "factor-login-unavailable"),
            LoginError::Misconfigured(_) => (StatusCode::SERVICE_UNAVAILABLE, "factor-login-fault"),
            LoginError::Invalid(_) => (StatusCode::FORBIDDEN, "factor-login-invalid"),
            LoginError::ClaimMismatch(_) => (StatusCode::FORBIDDEN, "factor-login-other-person"),
        };
        (status, texts.format(id, &arguments))
    });
    let Ok(url) = url else {
        let retry = forms::retry_form(context, "/accept", &[("code", code)]);
        return Ok(forms::second_factor_page(context, problem, &retry));
    };
    save_login(
        context,
        &state,
        &Login::Started { secrets, code: code.to_owned(), language: texts.code().to_owned() },
    )
    .await?;
    // A link, since the page's policy lets no form lead to another site.
    Ok(forms::second_factor_page(
        context,
        problem,
        &html! { a.button href=(url) { (texts.format("factor-login-button", &arguments)) } },
    ))
}

/// Why the login failed, as reported to the sender and on the delivery certificate.
fn obstacle_reason(error: &LoginError) -> String {
    match error {
        LoginError::Unavailable(_) => "the login service was unavailable".to_owned(),
        LoginError::Misconfigured(_) => {
            "the login service did not work with the provider's settings".to_owned()
        }
        LoginError::ClaimMismatch(claim) => {
            format!("the account that signed in did not have the required {claim}")
        }
        // OpenID providers answer `access_denied` both to a refused and to a cancelled login.
        LoginError::Invalid(_) => "a login was attempted, and was refused or cancelled".to_owned(),
    }
}

/// `GET /oidc/callback`
pub(super) async fn callback(
    State(pickup): State<Arc<Pickup>>,
    uri: Uri,
    headers: HeaderMap,
    callback: Result<Query<Callback>, QueryRejection>,
) -> Response {
    let presentation = LanguageAndBranding::of(&pickup, &uri, &headers, None, None);
    match Box::pin(finish(&pickup, &uri, &headers, callback.unwrap_or_default().0)).await {
        Ok(Some(response)) => response,
        Ok(None) => layout::message_page(&presentation, StatusCode::FORBIDDEN, "fault-login"),
        Err(error) => layout::internal_error_page(&presentation, &error),
    }
}

/// Completes an OpenID login, and shows the form with the ticket that proves it. `None` if the callback's `state` is
/// unknown, expired or used.
async fn finish(
    pickup: &Arc<Pickup>,
    uri: &Uri,
    headers: &HeaderMap,
    callback: Callback,
) -> anyhow::Result<Option<Response>> {
    let Some((link, Login::Started { secrets, code, language })) =
        load_login(pickup, &callback.state).await?
    else {
        return Ok(None);
    };
    let is_first_use = pickup.gateway.store.remove_login(&digest(&callback.state)).await?;
    let Some(mut context) =
        MailPageContext::open(pickup, &link, uri, headers).await?.filter(|_| is_first_use)
    else {
        return Ok(None);
    };
    context.presentation.set_language(&language);
    let (provider, claims) = provider_and_required_claims(&context)?;
    let name = match provider.finish_login(&redirect_uri(pickup), &callback, &secrets, claims).await {
        Ok(claims) => person_name(&claims),
        Err(error) => return login_page(&context, &code, Some(error)).await.map(Some),
    };
    let (ticket, title) = (random_id(), context.translate("factor-title"));
    let signed_in_text = context.presentation.texts.format(
        "factor-login-done",
        &[(
            "name",
            name.as_deref()
                .unwrap_or(&crate::common::idn::display_address(context.delivery.recipient.as_str())),
        )],
    );
    save_login(&context, &ticket, &Login::Finished { name }).await?;
    let content = html! {
        h1 { (title) }
        p.note { (signed_in_text) }
        (parts::summary(&context))
        form method="post" action=(context.path("/accept")) {
            input type="hidden" name="code" value=(code);
            input type="hidden" name="factor" value=(ticket);
            (forms::buttons(&context, context.mail_state()))
        }
        (parts::details(&context))
    };
    Ok(Some(parts::page(&context, StatusCode::OK, &title, "", &content)))
}

/// Returns `Some` if this ticket is that of a completed login for this mail, with the name from the provider, if any.
pub(super) async fn completed_login(
    context: &MailPageContext,
    ticket: &str,
) -> anyhow::Result<Option<Option<String>>> {
    Ok(match load_login(&context.pickup, ticket).await? {
        Some((link, Login::Finished { name })) if link == context.delivery.link => Some(name),
        _ => None,
    })
}

fn provider_and_required_claims(
    context: &MailPageContext,
) -> anyhow::Result<(&OpenIdProvider, &std::collections::BTreeMap<String, String>)> {
    let Some(SecondFactor::Oidc { provider, claims }) = context.second_factor() else {
        anyhow::bail!("this mail does not require an OpenID login")
    };
    let configured_provider = context.pickup.gateway.oidc.get(provider);
    Ok((
        configured_provider.with_context(|| {
            format!(
                "a mail requires a login with the OpenID provider [oidc.{provider}], which is \
            not configured any more"
            )
        })?,
        claims,
    ))
}

fn redirect_uri(pickup: &Pickup) -> String {
    format!("{}{CALLBACK_PATH}", pickup.settings.url.trim_end_matches('/'))
}

async fn save_login(context: &MailPageContext, secret: &str, login: &Login) -> anyhow::Result<()> {
    let (store, expires_at) = (&context.pickup.gateway.store, context.now.plus(CODE_LIFETIME));
    Ok(store
        .add_login(&digest(secret), &context.delivery.link, expires_at, &serde_json::to_vec(login)?)
        .await?)
}

async fn load_login(pickup: &Pickup, secret: &str) -> anyhow::Result<Option<(PickupLink, Login)>> {
    let stored = pickup.gateway.store.login(&digest(secret), fairpost::now()).await?;
    stored.map(|(link, json)| Ok((link, serde_json::from_slice(&json)?))).transpose()
}

fn digest(secret: &str) -> String {
    hex::encode(Sha256::digest(secret))
}
