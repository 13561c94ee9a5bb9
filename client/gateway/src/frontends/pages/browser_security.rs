//! Security headers, protection against cross-site requests, and clearing the browser's cached pages.

use axum::http::header::{self, HeaderMap, HeaderName};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};

/// Headers of every response that has no stricter ones of its own.
pub(crate) const SECURITY_HEADERS: [(HeaderName, &str); 8] = [
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    // Hides the secret link from other sites, while this site's own forms still send their `Origin`.
    (header::REFERRER_POLICY, "same-origin"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::CACHE_CONTROL, "no-store"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    (HeaderName::from_static("permissions-policy"), "camera=(), geolocation=(), microphone=(), payment=()"),
    (HeaderName::from_static("x-robots-tag"), "noindex, nofollow"),
];

/// Clears the pages that Chromium keeps for its Back button in spite of `no-store`. The browser stays on its page.
pub(crate) fn clear_cache() -> Response {
    (StatusCode::NO_CONTENT, [("clear-site-data", "\"cache\"")]).into_response()
}

/// Has the browser request `path`, which answers with [`clear_cache`], once it shows `page`. That header would come too
/// early on `page` itself: the previous page is not in the cache yet.
pub(crate) fn then_clear_cache(page: Response, path: &str) -> Response {
    ([(header::REFRESH, format!("0; url={path}"))], page).into_response()
}

/// Whether another website made the browser send this request. Browsers say so in `Sec-Fetch-Site`, older ones in
/// `Origin`. A client that sends neither is not a browser, so it has no victim's cookies.
pub(crate) fn is_cross_site(own_url: &str, method: &Method, headers: &HeaderMap) -> bool {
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
    let own_hosts = [host(own_url), header("host").map(str::to_owned)];
    !own_hosts.contains(&host(origin)) || host(origin).is_none()
}
