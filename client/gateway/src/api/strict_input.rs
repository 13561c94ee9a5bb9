//! Rejects input that a route would ignore, because its sender expects it to have an effect.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;

use super::error_response::{Code, Problem};

/// What HTTP libraries send in place of no body.
const EMPTY_BODIES: [&[u8]; 3] = [b"", b"{}", b"null"];
/// No body that counts as empty is longer.
const MAX_EMPTY_BYTES: usize = 64;

/// Which parts of a request a route reads.
#[derive(Clone, Copy, Default)]
pub(super) struct AllowedRequestParts {
    pub(super) has_query: bool,
    pub(super) has_body: bool,
}

impl AllowedRequestParts {
    pub(super) async fn check(self, mut request: Request, next: Next) -> Result<Response, Problem> {
        let refuse = |part: &str| {
            let detail = format!("This endpoint accepts no {part}. /v1/openapi.json lists what it accepts.");
            Problem::new(Code::InvalidRequest, detail)
        };
        if !self.has_query && request.uri().query().is_some_and(|query| !query.is_empty()) {
            return Err(refuse("query parameters"));
        }
        if !self.has_body {
            let body = to_bytes(std::mem::replace(request.body_mut(), Body::empty()), MAX_EMPTY_BYTES).await;
            if !body.is_ok_and(|body| EMPTY_BODIES.contains(&body.trim_ascii())) {
                return Err(refuse("body"));
            }
        }
        Ok(next.run(request).await)
    }
}
