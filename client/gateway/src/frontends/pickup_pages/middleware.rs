//! Middleware for all pickup pages: security headers, a timeout, protection against cross-site requests, and the
//! record of failures.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::StatusCode;
use axum::http::header::{self, HeaderValue};
use axum::middleware::{self, Next};
use axum::response::Response;

use super::{Pickup, language_and_branding, layout};
use crate::frontends::pages::browser_security::{SECURITY_HEADERS, is_cross_site};
use crate::model::PickupLink;

/// How long an answer may take to begin: longer than a client waits for a cluster.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(45);
/// The largest form, in bytes. A code has six digits.
const MAX_FORM_BYTES: usize = 4096;

/// Wraps all routes in this middleware.
pub(super) fn wrap(router: Router<Arc<Pickup>>, pickup: Arc<Pickup>) -> Router<Arc<Pickup>> {
    router
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
        .layer(middleware::from_fn_with_state(pickup, guard))
        .layer(middleware::map_response_with_state("pickup", crate::common::metrics::count_server_error))
        .layer(middleware::map_request(crate::frontends::http_transfer::drain_unread_body))
}

async fn guard(State(pickup): State<Arc<Pickup>>, request: Request, next: Next) -> Response {
    let presentation =
        language_and_branding::LanguageAndBranding::of(&pickup, request.uri(), request.headers(), None, None);
    let mut response = if is_cross_site(&pickup.settings.url, request.method(), request.headers()) {
        layout::message_page(&presentation, StatusCode::FORBIDDEN, "fault-elsewhere")
    } else {
        // A task of its own, so that a failure is recorded although the browser has given up.
        let response =
            tokio::spawn(run_with_timeout(Arc::clone(&pickup), request, next)).await.ok().flatten();
        response.unwrap_or_else(|| {
            layout::message_page(&presentation, StatusCode::SERVICE_UNAVAILABLE, "fault-ours")
        })
    };
    let headers = response.headers_mut();
    for (name, value) in SECURITY_HEADERS {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
    headers.entry(header::CONTENT_SECURITY_POLICY).or_insert_with(|| layout::PAGE_POLICY.clone());
    if pickup.is_https() {
        let one_year = HeaderValue::from_static("max-age=31536000");
        headers.entry(header::STRICT_TRANSPORT_SECURITY).or_insert(one_year);
    }
    response
}

/// Runs the handler, and records a failed visit to a mail's page. `None` on a timeout.
async fn run_with_timeout(pickup: Arc<Pickup>, request: Request, next: Next) -> Option<Response> {
    let (mail_page, started_at) = (parse_mail_path(request.uri().path()), fairpost::now());
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, next.run(request)).await.ok();
    let has_failed =
        response.as_ref().is_none_or(|response| response.status() == StatusCode::INTERNAL_SERVER_ERROR);
    if let Some(mail_page) = mail_page.filter(|_| has_failed) {
        let gateway = Arc::clone(&pickup.gateway);
        let recording = tokio::spawn(async move {
            gateway.health.record_failed_visit(&gateway.store, mail_page, started_at).await
        });
        // The error page does not wait for a database that is down.
        drop(tokio::time::timeout(Duration::from_secs(1), recording).await);
    }
    response
}

/// The pickup link in a URL path, and whether the request leads to displaying the mail's content.
fn parse_mail_path(path: &str) -> Option<(PickupLink, bool)> {
    let (link, page) = path.rsplit_once("/m/")?.1.split_at_checked(32)?;
    let is_link = link.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_link.then(|| (PickupLink::new(link), page == "/accept" || page.starts_with("/mail")))
}

#[cfg(test)]
pub(super) const LARGEST_FORM: usize = MAX_FORM_BYTES;
