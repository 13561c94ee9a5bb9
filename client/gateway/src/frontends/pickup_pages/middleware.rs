//! Middleware for all pickup pages: security headers, a timeout, protection against cross-site requests, and the
//! record of failures.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::{self, HeaderMap, HeaderName, HeaderValue};
use axum::http::{Method, StatusCode};
use axum::middleware::{self, Next};
use axum::response::Response;

use super::{Pickup, layout, request_context};

/// How long an answer may take to begin: longer than a client waits for a cluster.
const LONGEST: Duration = Duration::from_secs(45);
/// The largest form, in bytes. A code has six digits.
const LARGEST: usize = 4096;

/// Headers of every response that has no stricter ones of its own.
pub(crate) const HEADERS: [(HeaderName, &str); 8] = [
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    // Other sites don't learn the link, and this one learns that its own forms are its own.
    (header::REFERRER_POLICY, "same-origin"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::CACHE_CONTROL, "no-store"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    (HeaderName::from_static("permissions-policy"), "camera=(), geolocation=(), microphone=(), payment=()"),
    (HeaderName::from_static("x-robots-tag"), "noindex, nofollow"),
];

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
        request_context::LanguageAndBranding::of(&pickup, request.uri(), request.headers(), None, None);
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

/// Whether another website had the browser send this. Browsers say so in `Sec-Fetch-Site`, older ones in `Origin`; what
/// has neither is no browser, and has nobody's cookies.
pub(crate) fn is_foreign(own_url: &str, method: &Method, headers: &HeaderMap) -> bool {
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    if matches!(*method, Method::GET | Method::HEAD) {
        return false;
    }
    if let Some(site) = header("sec-fetch-site") {
        return !matches!(site, "same-origin" | "none");
    }
    let Some(origin) = header("origin") else { return false };
    let host =
        |url: &str| url.split_once("://").map(|(_, rest)| rest.split('/').next().unwrap_or(rest).to_owned());
    let own = [host(own_url), header("host").map(str::to_owned)];
    !own.contains(&host(origin)) || host(origin).is_none()
}

#[cfg(test)]
pub(super) const LARGEST_FORM: usize = LARGEST;
