//! Reads a request's body completely, within its size limit.

use std::io::{Read, Seek as _, Write as _};
use std::time::Duration;

use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderMap, Uri};
use encoding_rs::UTF_8;
use fairpost::Spool;
use futures::StreamExt as _;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};

use super::error_response::{Code, Problem};
use super::request_digest::RequestDigest;

/// The media type of a request with JSON.
pub(super) const JSON: &str = "application/json";
/// The size limit for a request that is not a mail.
const MAX_NON_MAIL_BYTES: u64 = 64 * 1024;
/// A client that sends nothing for this long is gone, and its upload is discarded.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// A request's body, on disk.
pub(super) struct SpooledBody {
    /// The body, positioned at its start.
    pub(super) spool: Spool,
    /// A hash of the URI, the media type and the body's exact bytes.
    pub(super) digest: String,
}

/// The media type, without its parameters, in lower case.
pub(super) fn media_type(headers: &HeaderMap) -> String {
    let value = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    value.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

pub(super) fn announced_length(headers: &HeaderMap) -> Option<u64> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Spools the body to disk. One larger than `limit` is rejected, at once if `Content-Length` shows it.
pub(super) async fn receive(
    headers: &HeaderMap,
    uri: &Uri,
    body: Body,
    limit: u64,
) -> Result<SpooledBody, Problem> {
    let too_large = || {
        let detail = format!("The limit is {limit} bytes. Send a shorter request.");
        Problem::new(Code::TooLarge, detail)
    };
    if announced_length(headers).is_some_and(|length| length > limit) {
        return Err(too_large());
    }
    let mut digest =
        Sha256::new().chain_update(uri.to_string()).chain_update([0]).chain_update(media_type(headers));
    digest.update([0]);
    let mut spool = Spool::new().map_err(Problem::internal)?;
    let (mut stream, mut length) = (body.into_data_stream(), 0_u64);
    let connection_closed = || {
        Problem::new(
            Code::InvalidRequest,
            "The connection closed in the middle of the request. Send it again.",
        )
    };
    while let Some(chunk) =
        tokio::time::timeout(IDLE_TIMEOUT, stream.next()).await.map_err(|_| connection_closed())?
    {
        let chunk = chunk.map_err(|_| connection_closed())?;
        length += chunk.len() as u64;
        if length > limit {
            return Err(too_large());
        }
        digest.update(&chunk);
        spool.write_all(&chunk).map_err(Problem::internal)?;
    }
    spool.rewind().map_err(Problem::internal)?;
    Ok(SpooledBody { spool, digest: hex::encode(digest.finalize()) })
}

/// Reads a small JSON object, and returns it with the request's digest.
pub(super) async fn receive_json<T: DeserializeOwned>(
    headers: &HeaderMap,
    uri: &Uri,
    body: Body,
) -> Result<(T, RequestDigest), Problem> {
    if media_type(headers) != JSON {
        return Err(unsupported_media_type(headers, JSON));
    }
    let SpooledBody { mut spool, digest } = receive(headers, uri, body, MAX_NON_MAIL_BYTES).await?;
    let parsed = parse(&mut spool)?;
    spool.rewind().map_err(Problem::internal)?;
    Ok((parsed, RequestDigest::of_json(uri, parse(spool)?, digest)))
}

/// The error for a request whose content type is not one of `supported`.
pub(super) fn unsupported_media_type(headers: &HeaderMap, supported: &str) -> Problem {
    let found = match media_type(headers) {
        media_type if media_type.is_empty() => "The request has no Content-Type".to_owned(),
        found => format!("The Content-Type is {found:?}"),
    };
    Problem::new(Code::UnsupportedMediaType, format!("{found}: send {supported}."))
}

/// Parses a request's JSON. It may have a byte order mark or be in UTF-16, as some programs save it.
pub(super) fn parse<T: DeserializeOwned>(mut json: impl Read) -> Result<T, Problem> {
    let mut bytes = Vec::new();
    json.read_to_end(&mut bytes).map_err(Problem::internal)?;
    parse_bytes(&bytes)
}

pub(super) fn parse_bytes<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Problem> {
    let (text, _, has_invalid_bytes) = UTF_8.decode(bytes);
    if has_invalid_bytes {
        return Err(Problem::new(Code::InvalidRequest, "The JSON is not UTF-8: send it as UTF-8."));
    }
    let mut json = serde_json::Deserializer::from_str(&text);
    let parsed = serde_path_to_error::deserialize(&mut json).map_err(field_problem)?;
    json.end().map_err(|error| parse_problem(&error))?;
    Ok(parsed)
}

/// Like `parse`, for JSON that is already parsed.
pub(super) fn from_value<T: DeserializeOwned>(value: serde_json::Value) -> Result<T, Problem> {
    serde_path_to_error::deserialize(value).map_err(field_problem)
}

/// The problem, with the field that is wrong, unknown or missing.
fn field_problem(error: serde_path_to_error::Error<serde_json::Error>) -> Problem {
    let (path, text) = (error.path().to_string(), error.inner().to_string());
    let missing = text.strip_prefix("missing field `").and_then(|rest| rest.split('`').next());
    let field = [Some(path.as_str()).filter(|path| *path != "."), missing]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(".");
    let mut problem = parse_problem(error.inner());
    if field.is_empty() || !error.inner().is_data() {
        return problem;
    }
    problem.detail = format!("`{field}`: {text}. /v1/openapi.json lists all fields, with examples.");
    if field == "to" && text.starts_with("invalid type: sequence") {
        problem.detail = "`to` must be a single address here. Use `POST /v1/batches` for a list.".to_owned();
    }
    Problem { field: Some(field), ..problem }
}

fn parse_problem(error: &serde_json::Error) -> Problem {
    let detail =
        format!("The JSON can't be parsed: {error}. /v1/openapi.json lists all fields, with examples.");
    Problem::new(Code::InvalidRequest, detail)
}
