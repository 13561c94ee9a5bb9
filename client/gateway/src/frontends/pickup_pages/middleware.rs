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
use crate::frontends::pages::browser_security::{HEADERS, is_foreign};

/// How long an answer may take to begin: longer than a client waits for a cluster.
const LONGEST: Duration = Duration::from_secs(45);
/// The largest form, in bytes. A code has six digits.
const LARGEST: usize = 4096;

/// Wraps all routes in this middleware.
pub(super) fn around(router: Router<Arc<Pickup>>, pickup: Arc<Pickup>) -> Router<Arc<Pickup>> {
    router
        .layer(DefaultBodyLimit::max(LARGEST))
        .layer(middleware::from_fn_with_state(pickup, guard))
        .layer(middleware::map_response_with_state("pickup", crate::common::metrics::count_server_error))
        .layer(middleware::map_request(crate::frontends::http_transfer::drain_unread_body))
}

async fn guard(State(pickup): State<Arc<Pickup>>, request: Request, next: Next) -> Response {
    let reader =
        language_and_branding::LanguageAndBranding::of(&pickup, request.uri(), request.headers(), None, None);
    let mut response = if is_foreign(&pickup.settings.url, request.method(), request.headers()) {
        layout::fault(&reader, StatusCode::FORBIDDEN, "fault-elsewhere")
    } else {
        // A task of its own, so that a failure is recorded although the browser has given up.
        let answer = tokio::spawn(answer(Arc::clone(&pickup), request, next)).await.ok().flatten();
        answer.unwrap_or_else(|| layout::fault(&reader, StatusCode::SERVICE_UNAVAILABLE, "fault-ours"))
    };
    let headers = response.headers_mut();
    for (name, value) in HEADERS {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
    headers.entry(header::CONTENT_SECURITY_POLICY).or_insert_with(|| layout::POLICY.clone());
    if pickup.is_https() {
        let always = HeaderValue::from_static("max-age=31536000");
        headers.entry(header::STRICT_TRANSPORT_SECURITY).or_insert(always);
    }
    response
}

/// `None` if it takes too long.
async fn answer(pickup: Arc<Pickup>, request: Request, next: Next) -> Option<Response> {
    let (visit, began) = (visit(request.uri().path()), fairpost::now());
    let response = tokio::time::timeout(LONGEST, next.run(request)).await.ok();
    let has_failed =
        response.as_ref().is_none_or(|response| response.status() == StatusCode::INTERNAL_SERVER_ERROR);
    if let Some(visit) = visit.filter(|_| has_failed) {
        let gateway = Arc::clone(&pickup.gateway);
        let recording =
            tokio::spawn(async move { gateway.condition.visit_failed(&gateway.store, visit, began).await });
        // The error page does not wait for a database that is down.
        drop(tokio::time::timeout(Duration::from_secs(1), recording).await);
    }
    response
}

/// The link in a path, and whether the page is to show the mail.
fn visit(path: &str) -> Option<(String, bool)> {
    let (link, page) = path.rsplit_once("/m/")?.1.split_at_checked(32)?;
    let is_link = link.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_link.then(|| (link.to_owned(), page == "/accept" || page.starts_with("/mail")))
}

#[cfg(test)]
pub(super) const LARGEST_FORM: usize = LARGEST;
