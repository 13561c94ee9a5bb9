//! Files in an S3 bucket: Amazon's, or any server that speaks its protocol.

mod access_check;
mod credentials;
mod large_object;
#[cfg(test)]
mod tests;
mod upload;

use std::io::{Seek as _, Write as _};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use bytes::{Bytes, BytesMut};
use fairpost::Spool;
use fairpost_common::text::excerpt;
use reqwest::{Client, RequestBuilder, Response, StatusCode, Url, redirect};
use rusty_s3::actions::{DeleteObject, GetObject, PutObject};
use rusty_s3::{S3Action, UrlStyle};
use tokio::task::spawn_blocking;

use super::SpooledBuffer;
use crate::common::network;
pub(super) use credentials::CredentialSource;
use large_object::LargeObject;
use upload::Upload;

/// A larger object is read in ranges.
pub(super) const MAX_DOWNLOAD_BYTES: u64 = 32 << 20;
/// The timeout of one request. An upload gets another second for each MiB.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const SIGNATURE_VALIDITY: Duration = Duration::from_secs(900);
/// The delays before retries, after a server error, throttling or a lost connection.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(1000)];
const DOWNLOAD_BUFFER_BYTES: usize = 256 * 1024;
const MAX_ERROR_BYTES: usize = 16 * 1024;
/// The file that is written and removed to see whether that works.
const PROBE_NAME: &str = "fairpost-gateway-probe";
/// A name that is never written, to see how the server reports a missing object.
const ABSENT_NAME: &str = "fairpost-gateway-absent";

/// Marks a failure that may pass without a change of settings.
#[derive(Debug, thiserror::Error)]
#[error("the S3 server can't be reached")]
pub(crate) struct BucketDown;

#[derive(Clone, Debug)]
pub(super) struct Bucket {
    bucket: rusty_s3::Bucket,
    /// What names begin with: empty, or with a slash at its end.
    prefix: String,
    credential_source: CredentialSource,
    client: Client,
}

impl Bucket {
    /// Sends no request.
    pub(super) fn new(location: &str, credential_source: CredentialSource) -> anyhow::Result<Self> {
        let (bucket, prefix) = parse_location(location)
            .with_context(|| format!("files: {location} is not a valid S3 location"))?;
        // A request's signature would not be valid for the target of a redirect.
        let client = network::http_client().redirect(redirect::Policy::none());
        let client = client.connect_timeout(CONNECT_TIMEOUT).timeout(REQUEST_TIMEOUT).build()?;
        Ok(Self { bucket, prefix, credential_source, client })
    }

    pub(super) async fn open(location: &str, credential_source: CredentialSource) -> anyhow::Result<Self> {
        let bucket = Self::new(location, credential_source)?;
        let name = super::probe_name(PROBE_NAME, fairpost::now());
        let probe = async {
            bucket.put(&name, spawn_blocking(|| Spool::of(PROBE_NAME.as_bytes())).await??).await?;
            bucket.remove(&name).await
        };
        probe.await.with_context(|| format!("files: {location} can't be written"))?;
        // Neither problem stops the start: recipients must still be able to accept before their deadlines.
        if let Err(error) = bucket.get(ABSENT_NAME).await {
            tracing::error!(
                "files: cannot read from {location}, so delivery certificates (PDF) cannot be created: {error:#}"
            );
        }
        if let Some(path) =
            bucket.credential_source.file().filter(|path| credentials::is_exposed(path).unwrap_or(false))
        {
            tracing::warn!("other users can access the S3 credentials: run `chmod 600 {}`", path.display());
        }
        Ok(bucket)
    }

    pub(super) async fn put(&self, name: &str, content: Spool) -> anyhow::Result<()> {
        let (key, length) = (self.key(name), content.size()?);
        let content = Arc::new(Mutex::new(content));
        let response = self.send(|credentials| {
            let url = PutObject::new(&self.bucket, Some(credentials), &key).sign(SIGNATURE_VALIDITY);
            self.client
                .put(url)
                .timeout(REQUEST_TIMEOUT + Duration::from_secs(length >> 20))
                .header("content-length", length)
                .body(Upload::body(&content, length))
        });
        check_status(response.await?).await.map(|_| ())
    }

    pub(super) async fn get(&self, name: &str) -> anyhow::Result<Option<SpooledBuffer>> {
        let key = self.key(name);
        let response = self.send(|credentials| {
            self.client.get(GetObject::new(&self.bucket, Some(credentials), &key).sign(SIGNATURE_VALIDITY))
        });
        let response = response.await?;
        let status = response.status();
        match check_status(response).await {
            Ok(response) => Ok(Some(match response.content_length() {
                Some(size) if size > MAX_DOWNLOAD_BYTES => {
                    SpooledBuffer::lazy(LargeObject::open(self.clone(), key, size, response).await?, size)
                }
                _ => download(response).await?.into(),
            })),
            // The bucket itself may be missing, which is an error.
            Err(error) if status == StatusCode::NOT_FOUND && !error.to_string().contains("NoSuchBucket") => Ok(None),
            // An object that exists and is denied gets the same answer, so this must not pass as "missing".
            Err(error) if status == StatusCode::FORBIDDEN && error.to_string().contains("AccessDenied") => {
                Err(error.context(
                    "reading requires s3:GetObject, and s3:ListBucket on the bucket, without which S3 answers 403 \
                     for a missing object",
                ))
            }
            Err(error) => Err(error),
        }
    }

    /// Uses `GET`, which the gateway is known to be allowed, and reads only the response's header.
    pub(super) async fn written_at(&self, name: &str) -> anyhow::Result<jiff::Timestamp> {
        let key = self.key(name);
        let response = self.send(|credentials| {
            self.client.get(GetObject::new(&self.bucket, Some(credentials), &key).sign(SIGNATURE_VALIDITY))
        });
        let response = check_status(response.await?).await?;
        let date = response.headers().get("last-modified").context("the S3 server sent no Last-Modified")?;
        Ok(jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(date)?)
    }

    pub(super) async fn remove(&self, name: &str) -> anyhow::Result<()> {
        let key = self.key(name);
        let response = self.send(|credentials| {
            self.client
                .delete(DeleteObject::new(&self.bucket, Some(credentials), &key).sign(SIGNATURE_VALIDITY))
        });
        let response = response.await?;
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(());
        }
        check_status(response).await.map(|_| ())
    }

    /// `ListObjectsV2` is a `GET` of the bucket itself. The gateway's names have no character that XML escapes.
    pub(super) async fn list(
        &self,
        directory: &str,
        names: tokio::sync::mpsc::Sender<String>,
    ) -> anyhow::Result<()> {
        let prefix = self.key(&format!("{directory}/"));
        let mut token = None::<String>;
        loop {
            let response = self.send(|credentials| {
                let mut action = GetObject::new(&self.bucket, Some(credentials), "");
                action.query_mut().insert("list-type", "2");
                action.query_mut().insert("prefix", prefix.clone());
                if let Some(token) = &token {
                    action.query_mut().insert("continuation-token", token.clone());
                }
                self.client.get(action.sign(SIGNATURE_VALIDITY))
            });
            let page =
                check_status(response.await?).await?.text().await.map_err(reqwest::Error::without_url)?;
            let keys = page.split("<Key>").skip(1).filter_map(|rest| rest.split_once("</Key>"));
            let keys: Vec<_> =
                keys.filter_map(|(key, _)| Some(key.strip_prefix(&prefix)?.to_owned())).collect();
            for name in keys {
                names.send(name).await?;
            }
            if page.contains("<IsTruncated>false<") {
                return Ok(());
            }
            // A page may have no keys, and still not be the last.
            let next = page.split_once("<NextContinuationToken>").and_then(|(_, rest)| rest.split_once('<'));
            let next =
                next.map(|(next, _)| quick_xml::escape::unescape(next).map(String::from)).transpose()?;
            anyhow::ensure!(next.is_some() && next != token, "the S3 server's listing is incomplete");
            token = next;
        }
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Sends a request, and retries it after a transient failure.
    async fn send(
        &self,
        request: impl Fn(&rusty_s3::Credentials) -> RequestBuilder,
    ) -> anyhow::Result<Response> {
        let mut retry_delays = RETRY_DELAYS.into_iter();
        loop {
            let credential_source = self.credential_source.clone();
            // Read the credentials each time, since their file may be rotated.
            let credentials = spawn_blocking(move || credential_source.read()).await??;
            let response = request(&credentials).send().await.map_err(reqwest::Error::without_url);
            let is_retryable = match &response {
                Ok(response) => {
                    response.status().is_server_error() || response.status() == StatusCode::TOO_MANY_REQUESTS
                }
                Err(error) => !error.is_builder() && !error.is_timeout(),
            };
            match retry_delays.next() {
                Some(delay) if is_retryable => {
                    drop(response);
                    tokio::time::sleep(delay).await;
                }
                _ => {
                    return match response {
                        Ok(response) if is_retryable => check_status(response).await.context(BucketDown),
                        Err(error) if error.is_builder() || is_tls_rejection(&error) => Err(error.into()),
                        response => response.context(BucketDown),
                    };
                }
            }
        }
    }
}

/// Whether TLS rejected a certificate. That is an `InvalidData` error inside I/O errors, which `source()` skips.
fn is_tls_rejection(error: &(dyn std::error::Error + 'static)) -> bool {
    match error.downcast_ref::<std::io::Error>() {
        Some(error) => {
            error.kind() == std::io::ErrorKind::InvalidData
                || error.get_ref().is_some_and(|inner| is_tls_rejection(inner))
        }
        None => error.source().is_some_and(is_tls_rejection),
    }
}

/// Reads `s3://BUCKET/PREFIX?endpoint=URL&region=REGION`.
fn parse_location(location: &str) -> anyhow::Result<(rusty_s3::Bucket, String)> {
    let location = Url::parse(location).context("expected s3://BUCKET?endpoint=URL&region=REGION")?;
    let name = location.host_str().context("the bucket's name is missing: s3://BUCKET?…")?.to_owned();
    let (mut endpoint, mut region) = (None, "us-east-1".to_owned());
    for (key, value) in location.query_pairs() {
        match &*key {
            "endpoint" => {
                endpoint = Some(
                    Url::parse(&value).with_context(|| format!("the S3 endpoint {value:?} is not a URL"))?,
                )
            }
            "region" => region = value.into_owned(),
            _ => bail!("{key:?} is unknown: the known parameters are endpoint and region"),
        }
    }
    let (endpoint, style) = match endpoint {
        Some(endpoint) => (endpoint, UrlStyle::Path),
        None => (Url::parse(&format!("https://s3.{region}.amazonaws.com"))?, UrlStyle::VirtualHost),
    };
    let bucket = rusty_s3::Bucket::new(endpoint, style, name, region);
    let bucket = bucket.map_err(|error| anyhow!("invalid bucket location: {error:?}"))?;
    let prefix = location.path().trim_matches('/');
    if prefix.is_empty() {
        return Ok((bucket, String::new()));
    }
    super::check_name(prefix)?;
    Ok((bucket, format!("{prefix}/")))
}

/// Returns a successful response, and turns any other into an error with the server's message.
async fn check_status(mut response: Response) -> anyhow::Result<Response> {
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let mut text = BytesMut::new();
    while let Ok(Some(chunk)) = response.chunk().await
        && text.len() < MAX_ERROR_BYTES
    {
        text.extend_from_slice(&chunk);
    }
    let text = String::from_utf8_lossy(&text);
    let element = |name: &str| {
        let (_, rest) = text.split_once(&format!("<{name}>"))?;
        rest.split_once("</").map(|(value, _)| excerpt(value, 200))
    };
    let (code, message): (Option<String>, Option<String>) = (element("Code"), element("Message"));
    bail!("the S3 server answers {status}: {} {}", code.unwrap_or_default(), message.unwrap_or_default())
}

/// Streams a response's body to a temporary file.
async fn download(mut response: Response) -> anyhow::Result<Spool> {
    let mut spool = spawn_blocking(Spool::new).await??;
    let mut is_eof = false;
    while !is_eof {
        let mut chunks: Vec<Bytes> = Vec::new();
        while chunks.iter().map(Bytes::len).sum::<usize>() < DOWNLOAD_BUFFER_BYTES {
            let Some(chunk) = response.chunk().await.map_err(reqwest::Error::without_url)? else {
                is_eof = true;
                break;
            };
            chunks.push(chunk);
        }
        spool = spawn_blocking(move || {
            chunks.iter().try_for_each(|chunk| spool.write_all(chunk))?;
            if is_eof {
                spool.rewind()?;
            }
            std::io::Result::Ok(spool)
        })
        .await??;
    }
    Ok(spool)
}
