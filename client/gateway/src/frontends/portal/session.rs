//! Sessions. The browser holds 256 random bits in a cookie, and the database their digest.

use std::sync::Arc;

use axum::Extension;
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use fairpost::{Address, Span, Timestamp};
use maud::html;
use sha2::{Digest as _, Sha256};

use super::visit::{self, Failure, PageResult, RequestContext, User, link, local_path, redirect};
use super::{form, layout};
use crate::config::PortalConfig;
use crate::model::random_id;
use crate::storage::store::portal_sessions::PortalSession;
use crate::storage::store::{self, Store};

const COOKIE: &str = "session";
/// Has the next sign-in ask the OpenID provider for a new login, since the session there outlasts a sign-out here.
pub(super) const SIGNED_OUT_COOKIE: &str = "signed-out";
/// As long as OpenID providers commonly keep a browser signed in.
const SIGNED_OUT_SECONDS: u64 = 90 * 86_400;

pub(super) fn digest(parts: &[&str]) -> String {
    let hash = parts.iter().fold(Sha256::new(), |hash, part| hash.chain_update(Sha256::digest(part)));
    hex::encode(hash.finalize())
}

fn lifetime_seconds(settings: &PortalConfig) -> u64 {
    u64::from(settings.session_hours) * 3600
}

/// A session without OpenID details, as after signing in with a mailed code.
pub(super) fn new(settings: &PortalConfig, address: Address, now: Timestamp) -> PortalSession {
    PortalSession {
        address,
        name: String::new(),
        issuer: None,
        account: String::new(),
        provider_session: String::new(),
        created: now,
        expires_at: now.plus(Span::from_seconds(lifetime_seconds(settings))),
    }
}

pub(super) fn new_secret() -> String {
    random_id() + &random_id()
}

/// Stores the session, and returns its secret.
pub(super) async fn add(store: &Store, session: &PortalSession) -> store::Result<String> {
    let secret = new_secret();
    store.add_portal_session(&digest(&[&secret]), session).await?;
    Ok(secret)
}

/// Starts a session for a user who was just authenticated, and redirects to `next`.
pub(super) async fn begin(context: &RequestContext, session: &PortalSession, next: &str) -> PageResult {
    switch_to(context, session, &add(context.store(), session).await?, next).await
}

/// Gives the browser a stored session in place of the one that it has.
pub(super) async fn switch_to(
    context: &RequestContext,
    session: &PortalSession,
    secret: &str,
    next: &str,
) -> PageResult {
    if context.cookie(COOKIE) != Some(secret) {
        end(context).await?;
    }
    tracing::info!(user = %session.address, issuer = session.issuer, "signed in to the portal");
    Ok(context.set_cookie(
        redirect(local_path(next)),
        COOKIE,
        secret,
        lifetime_seconds(&context.portal.settings),
    ))
}

/// Starts a session without authentication, and returns its `Set-Cookie` header. No route of the portal calls this.
pub(crate) async fn open_for_demo(
    store: &Store,
    settings: &PortalConfig,
    user: Address,
) -> store::Result<String> {
    let secret = add(store, &new(settings, user, fairpost::now())).await?;
    Ok(visit::cookie(&settings.url, COOKIE, &secret, lifetime_seconds(settings)))
}

/// The request's session, if the current configuration would still grant it. `settings.code` allows signing in with a
/// mailed code.
pub(super) async fn find(context: &RequestContext) -> Result<Option<PortalSession>, Failure> {
    let Some(secret) = context.cookie(COOKIE) else { return Ok(None) };
    Ok(context.store().portal_session(&digest(&[secret]), context.now).await?.filter(|session| {
        let Some(settings) = context.gateway().config.portal_access(&session.address) else {
            return false;
        };
        let is_allowed = match &session.issuer {
            Some(issuer) => settings.oidc.as_ref().is_some_and(|oidc| oidc.issuer == *issuer),
            None => settings.code,
        };
        is_allowed
            && context.now
                < session.created.plus(Span::from_seconds(lifetime_seconds(&context.portal.settings)))
    }))
}

async fn end(context: &RequestContext) -> store::Result<()> {
    let Some(secret) = context.cookie(COOKIE) else { return Ok(()) };
    context.store().remove_portal_session(&digest(&[secret])).await
}

/// Also ends the ways back that the next person at this browser would have: unused codes, and single sign-on.
pub(super) async fn sign_out(Extension(context): Extension<Arc<RequestContext>>) -> PageResult {
    if let Some(session) = &context.session {
        context.store().void_sign_in_codes(&session.address).await?;
    }
    end(&context).await?;
    let response = context.set_cookie(redirect("/sign-in"), SIGNED_OUT_COOKIE, "yes", SIGNED_OUT_SECONDS);
    Ok(context.set_cookie(response, COOKIE, "", 0))
}

/// Requires a session. A form that is posted without one is returned in a page that can submit it again, so that no
/// input is lost and nothing is stored for an unauthenticated client.
pub(super) async fn require(
    Extension(context): Extension<Arc<RequestContext>>,
    mut request: Request,
    next: Next,
) -> PageResult {
    if let Some(session) = &context.session {
        let (address, mailboxes) =
            (session.address.clone(), context.gateway().config.mailboxes_of(&session.address));
        let is_manager = context
            .gateway()
            .config
            .portal_access(&address)
            .is_some_and(|domain| domain.managers.contains(&address));
        request.extensions_mut().insert(User { context, address, mailboxes, is_manager });
        return Ok(next.run(request).await);
    }
    let target = context.link_with_query(context.uri.path(), &[]);
    if request.method() != Method::POST {
        return Ok(redirect(&link("/sign-in", &[("next", if target == "/" { "" } else { &target })])));
    }
    let (fields, files) = form::read(request).await?;
    let content = html! {
        p role="alert" { (context.translate("portal-expired")) }
        @if files.has_more_files() { p.note { (context.translate("portal-attach-again")) } }
        form.actions method="post" action=(target) {
            @for (name, value) in &fields.0 { input type="hidden" name=(name) value=(value); }
            a.button href="/sign-in?next=/signed-in" target="_blank" { (context.translate("portal-sign-in-tab")) }
            button.second { (context.translate("portal-continue")) }
        }
    };
    Ok(layout::dialog(&context, StatusCode::FORBIDDEN, "portal-expired-title", &content))
}

pub(super) async fn signed_in(Extension(user): Extension<User>) -> Response {
    layout::notice(&user, StatusCode::OK, "portal-signed-in-title", "portal-signed-in")
}
