//! Decides whether a request with a known `Idempotency-Key` is the same request.
//!
//! The order of JSON members and of query parameters, white space, escapes, a form's boundary and the parameter `_`
//! make no difference. The order of arrays and of files does.

use std::io::{self, Seek as _};

use axum::http::{HeaderMap, Uri};
use digest_io::IoWrapper;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::error_response::Problem;
use super::large_text::run_blocking;
use super::upload::{self, Upload};
use super::{Api, idempotency};
use crate::storage::files::SpooledBuffer;

pub(super) struct RequestDigest {
    pub(super) canonical: String,
    /// The digest of the request's bytes, which versions before 0.5.0 stored.
    raw: String,
}

impl RequestDigest {
    /// For a request that needs no canonicalization.
    pub(super) fn exact(digest: String) -> Self {
        Self { canonical: digest.clone(), raw: digest }
    }

    pub(super) fn of_json(uri: &Uri, mut body: Value, raw: String) -> Self {
        let query = url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        let mut query: Vec<_> = query.filter(|(name, _)| name != "_").collect();
        query.sort();
        body.sort_all_objects();
        let mut hash = IoWrapper(Sha256::new().chain_update(json!([uri.path(), query]).to_string()));
        // Neither serializing a `Value` nor writing to a hash can fail.
        drop(serde_json::to_writer(&mut hash, &body));
        Self { canonical: hex::encode(hash.0.finalize()), raw }
    }

    /// Returns the digest and the upload. Only a request with an idempotency key is canonicalized, which reads the
    /// upload once more.
    pub(super) async fn of_upload(
        api: &Api,
        domain: &str,
        headers: &HeaderMap,
        uri: &Uri,
        mut upload: Upload,
        is_json: bool,
    ) -> Result<(Self, Upload), Problem> {
        let raw = upload.digest.clone();
        if !headers.contains_key(idempotency::KEY_HEADER) {
            return Ok((Self::exact(raw), upload));
        }
        let _permits = api.compose_limiter.acquire(domain).await?;
        let (uri, json_bytes) = (uri.clone(), upload.json_bytes(is_json)?);
        let compute_digest =
            move || Ok((Self::of_json(&uri, with_hashed_contents(&mut upload, is_json)?, raw), upload));
        run_blocking(json_bytes, compute_digest).await?
    }

    pub(super) fn matches(&self, stored: &str) -> bool {
        self.canonical == stored || self.raw == stored
    }
}

/// The upload with a hash in place of each large content.
fn with_hashed_contents(upload: &mut Upload, is_json: bool) -> Result<Value, Problem> {
    let mut parts = Vec::new();
    match is_json.then(|| upload::parse::<Value>(&mut upload.content)) {
        Some(Ok((fields, large_contents))) => {
            parts.push(fields);
            for (index, mut content) in large_contents {
                parts.push(json!([index, hash(&mut content)?]));
            }
        }
        Some(Err(problem)) if problem.code.status().is_server_error() => return Err(problem),
        // Broken JSON is refused later, unless the key belongs to another request.
        _ => parts.push(hash(&mut upload.content)?.into()),
    }
    upload.content.rewind().map_err(Problem::internal)?;
    for file in &mut upload.files {
        parts.push(json!([file.name, file.type_without_parameters(), hash(&mut file.content)?]));
    }
    Ok(parts.into())
}

fn hash(content: &mut SpooledBuffer) -> Result<String, Problem> {
    let mut hash = IoWrapper(Sha256::new());
    let copy_result = content.rewind().and_then(|()| io::copy(content, &mut hash));
    copy_result.and_then(|_| content.rewind()).map_err(Problem::internal)?;
    Ok(hex::encode(hash.0.finalize()))
}
