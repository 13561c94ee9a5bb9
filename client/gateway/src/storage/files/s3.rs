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
use fairpost::spool::Spool;
use reqwest::{Client, RequestBuilder, Response, StatusCode, Url, redirect};
use rusty_s3::actions::{DeleteObject, GetObject, PutObject};
use rusty_s3::{S3Action, UrlStyle};
use tokio::task::spawn_blocking;

use super::SpooledBuffer;
pub(super) use credentials::Keys;
use large_object::LargeObject;
use upload::Upload;

/// A larger object is read in ranges.
pub(super) const MAX_DOWNLOADED: u64 = 32 << 20;
/// The timeout of one request. An upload gets another second for each MiB.
const TIMEOUT: Duration = Duration::from_secs(120);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request's signature is valid.
const VALIDITY: Duration = Duration::from_secs(900);
/// The delays before retries, after a server error, throttling or a lost connection.
const PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_millis(1000)];
/// How much of a file is in memory while it is read.
const PIECE: usize = 256 * 1024;
/// How much of an error's text is read.
const MAX_ERROR: usize = 16 * 1024;
/// The file that is written and removed to see whether that works.
const PROBE: &str = "fairpost-gateway-probe";
/// A name that is never written, to see how the server reports a missing object.
const ABSENT: &str = "fairpost-gateway-absent";

/// Marks a failure that may pass without a change of settings.
#[derive(Debug, thiserror::Error)]
#[error("the S3 server can't be reached")]
pub(crate) struct BucketDown;

#[derive(Clone, Debug)]
pub(super) struct Bucket {
    bucket: rusty_s3::Bucket,
    /// What names begin with: empty, or with a slash at its end.
    prefix: String,
    keys: Keys,
    client: Client,
}

impl Bucket {
    /// Sends no request.
    pub(super) fn new(place: &str, keys: Keys) -> anyhow::Result<Self> {
        let (bucket, prefix) =
            read(place).with_context(|| format!("files: {place} is not a valid S3 location"))?;
        // A redirect would be signed for another place.
        let client = Client::builder().redirect(redirect::Policy::none());
        let client = client.connect_timeout(CONNECT_TIMEOUT).timeout(TIMEOUT).build()?;
        Ok(Self { bucket, prefix, keys, client })
    }

    pub(super) async fn open(place: &str, keys: Keys) -> anyhow::Result<Self> {
        let opened = Self::new(place, keys)?;
        let name = super::probe_name(PROBE, fairpost::now());
        let probe = async {
            opened.put(&name, spawn_blocking(|| Spool::of(PROBE.as_bytes())).await??).await?;
            opened.remove(&name).await
        };
        probe.await.with_context(|| format!("files: {place} can't be written"))?;
        // Neither problem stops the start: recipients must still be able to accept before their deadlines.
        if let Err(error) = opened.get(ABSENT).await {
            tracing::error!(
                "files: cannot read from {place}, so delivery certificates (PDF) cannot be created: {error:#}"
            );
        }
        if let Some(path) = opened.keys.file().filter(|path| credentials::is_exposed(path).unwrap_or(false)) {
            tracing::warn!("other users can access the S3 credentials: run `chmod 600 {}`", path.display());
        }
        Ok(opened)
    }

    pub(super) async fn put(&self, name: &str, content: Spool) -> anyhow::Result<()> {
        let (key, length) = (self.key(name), content.size()?);
        let content = Arc::new(Mutex::new(content));
        let answer = self.send(|credentials| {
            let url = PutObject::new(&self.bucket, Some(credentials), &key).sign(VALIDITY);
            self.client
                .put(url)
                .timeout(TIMEOUT + Duration::from_secs(length >> 20))
                .header("content-length", length)
                .body(Upload::body(&content, length))
        });
        check(answer.await?).await.map(|_| ())
    }

    pub(super) async fn get(&self, name: &str) -> anyhow::Result<Option<SpooledBuffer>> {
        let key = self.key(name);
        let answer = self.send(|credentials| {
            self.client.get(GetObject::new(&self.bucket, Some(credentials), &key).sign(VALIDITY))
        });
        let answer = answer.await?;
        let status = answer.status();
        match check(answer).await {
            Ok(answer) => Ok(Some(match answer.content_length() {
                Some(size) if size > MAX_DOWNLOADED => {
                    SpooledBuffer::lazy(LargeObject::open(self.clone(), key, size, answer).await?, size)
                }
                _ => download(answer).await?.into(),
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

    pub(super) async fn remove(&self, name: &str) -> anyhow::Result<()> {
        let key = self.key(name);
        let answer = self.send(|credentials| {
            self.client.delete(DeleteObject::new(&self.bucket, Some(credentials), &key).sign(VALIDITY))
        });
        let answer = answer.await?;
        if answer.status() == StatusCode::NOT_FOUND {
            return Ok(());
        }
        check(answer).await.map(|_| ())
    }

    /// `ListObjectsV2` is a `GET` of the bucket itself. The gateway's names have no character that XML escapes.
    pub(super) async fn list(
        &self,
        directory: &str,
        names: tokio::sync::mpsc::Sender<String>,
    ) -> anyhow::Result<()> {
        let (prefix, mut last) = (self.key(&format!("{directory}/")), None::<String>);
        loop {
            let answer = self.send(|credentials| {
                let mut action = GetObject::new(&self.bucket, Some(credentials), "");
                action.query_mut().insert("list-type", "2");
                action.query_mut().insert("prefix", prefix.clone());
                if let Some(last) = &last {
                    action.query_mut().insert("start-after", format!("{prefix}{last}"));
                }
                self.client.get(action.sign(VALIDITY))
            });
            let page = check(answer.await?).await?.text().await.map_err(reqwest::Error::without_url)?;
            let keys = page.split("<Key>").skip(1).filter_map(|rest| rest.split_once("</Key>"));
            let keys: Vec<_> =
                keys.filter_map(|(key, _)| Some(key.strip_prefix(&prefix)?.to_owned())).collect();
            let previous = std::mem::replace(&mut last, keys.last().cloned());
            for name in keys {
                names.send(name).await?;
            }
            if page.contains("<IsTruncated>false<") {
                return Ok(());
            }
            anyhow::ensure!(last.is_some() && last != previous, "the S3 server's listing is incomplete");
        }
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Sends a request, and again where that may help.
    async fn send(
        &self,
        request: impl Fn(&rusty_s3::Credentials) -> RequestBuilder,
    ) -> anyhow::Result<Response> {
        let mut pauses = PAUSES.into_iter();
        loop {
            let keys = self.keys.clone();
            // They may be in a file, and be changed there.
            let credentials = spawn_blocking(move || keys.read()).await??;
            let answer = request(&credentials).send().await.map_err(reqwest::Error::without_url);
            let may_help = match &answer {
                Ok(answer) => {
                    answer.status().is_server_error() || answer.status() == StatusCode::TOO_MANY_REQUESTS
                }
                Err(error) => !error.is_builder() && !error.is_timeout(),
            };
            match pauses.next() {
                Some(pause) if may_help => {
                    drop(answer);
                    tokio::time::sleep(pause).await;
                }
                _ => {
                    return match answer {
                        Ok(answer) if may_help => check(answer).await.context(BucketDown),
                        Err(error) if error.is_builder() || is_tls_refusal(&error) => Err(error.into()),
                        answer => answer.context(BucketDown),
                    };
                }
            }
        }
    }
}

/// A rejected certificate is invalid data, inside I/O errors that do not give it as their source.
fn is_tls_refusal(error: &(dyn std::error::Error + 'static)) -> bool {
    match error.downcast_ref::<std::io::Error>() {
        Some(error) => {
            error.kind() == std::io::ErrorKind::InvalidData
                || error.get_ref().is_some_and(|inner| is_tls_refusal(inner))
        }
        None => error.source().is_some_and(is_tls_refusal),
    }
}

/// Reads `s3://BUCKET/PREFIX?endpoint=URL&region=REGION`.
fn read(place: &str) -> anyhow::Result<(rusty_s3::Bucket, String)> {
    let place = Url::parse(place).context("expected s3://BUCKET?endpoint=URL&region=REGION")?;
    let name = place.host_str().context("the bucket's name is missing: s3://BUCKET?…")?.to_owned();
    let (mut endpoint, mut region) = (None, "us-east-1".to_owned());
    for (key, value) in place.query_pairs() {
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
    let prefix = place.path().trim_matches('/');
    if prefix.is_empty() {
        return Ok((bucket, String::new()));
    }
    super::check(prefix)?;
    Ok((bucket, format!("{prefix}/")))
}

/// Returns a successful response, and turns any other into an error with the server's message.
async fn check(mut answer: Response) -> anyhow::Result<Response> {
    let status = answer.status();
    if status.is_success() {
        return Ok(answer);
    }
    let mut text = BytesMut::new();
    while let Ok(Some(piece)) = answer.chunk().await
        && text.len() < MAX_ERROR
    {
        text.extend_from_slice(&piece);
    }
    let text = String::from_utf8_lossy(&text);
    let element = |name: &str| {
        let (_, rest) = text.split_once(&format!("<{name}>"))?;
        rest.split_once("</")
            .map(|(value, _)| value.chars().filter(|char| !char.is_control()).take(200).collect())
    };
    let (code, message): (Option<String>, Option<String>) = (element("Code"), element("Message"));
    bail!("the S3 server answers {status}: {} {}", code.unwrap_or_default(), message.unwrap_or_default())
}

/// Writes an answer's content to disk as it comes.
async fn download(mut answer: Response) -> anyhow::Result<Spool> {
    let mut spool = spawn_blocking(Spool::new).await??;
    let mut is_over = false;
    while !is_over {
        let mut pieces: Vec<Bytes> = Vec::new();
        while pieces.iter().map(Bytes::len).sum::<usize>() < PIECE {
            let Some(piece) = answer.chunk().await.map_err(reqwest::Error::without_url)? else {
                is_over = true;
                break;
            };
            pieces.push(piece);
        }
        spool = spawn_blocking(move || {
            pieces.iter().try_for_each(|piece| spool.write_all(piece))?;
            if is_over {
                spool.rewind()?;
            }
            std::io::Result::Ok(spool)
        })
        .await??;
    }
    Ok(spool)
}
