//! Has a ClamAV daemon scan a mail, with the command INSTREAM of clamd(8).
//!
//! clamd's settings are tested at the start, after each failure and every ten minutes. Without `AlertExceedsMax`, a
//! mail of more than 100 kB may need a test of its own. Up to eight scans or tests, and a probe, run at once.
//!
//! # Guarantees
//!
//! - clamd gets the raw mail, and then each file that the recipient's page offers, decoded by that page's code. Its own
//!   MIME parser misses some of them (`tests::files_are_found_however_they_are_wrapped`).
//! - Both are streamed, so memory stays within the viewer's limits.
//! - Beyond its limits, clamd answers OK without having looked, unless `AlertExceedsMax` is set. So an OK for a large
//!   mail counts only if clamd reports exceeded limits, or finds the test file at the end of a mail as large.
//! - While clamd hangs, only the probe waits for it, and scans fail at once.
//!
//! The crate clamav-client drops the reply when clamd closes an oversized stream, which then looks like a failure.

mod probes;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::io::{self, Read};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use fairpost_common::text::sanitized_line;
use fairpost_mime::mail_viewer::{Attachment, MailStructure, TempFileRange};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::UnixStream;
use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::common::i18n::LocalizedTexts;
use crate::common::metrics;
use crate::common::network;
use crate::config::{ScannerConfig, Unscanned};

const CHUNK_BYTES: usize = 64 << 10;
/// clamd takes a stream for a mail, and decodes its parts, by its first field.
const RECEIVED_FIELD: &[u8] = b"Received: by fairpost-gateway\r\n";
/// Fewer than clamd's threads, so that the probe finds a free one.
const MAX_CONCURRENT_SCANS: usize = 8;
/// Content up to this size is assumed to be within all of clamd's limits.
const ALWAYS_SCANNED_BYTES: u64 = 100_000;
/// For how long the outcome of a test of its limits is relied on.
const RETEST_INTERVAL: Duration = Duration::from_secs(600);
const NO_ANSWER: &str = "it does not answer";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ScanResult {
    NothingFound,
    /// With the name of the signature.
    MalwareFound(String),
    /// The scanner has not looked at all of it.
    TooLarge,
}

/// A fault of clamd's set-up, in the words of `check` and of the log.
pub(crate) struct SetupFault {
    pub(crate) symptom: String,
    pub(crate) advice: &'static str,
}

/// The result of the last probe.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Health {
    Working,
    Failing,
    Hanging,
}

pub(crate) struct Scanner {
    address: String,
    timeout: Duration,
    oversize_policy: Unscanned,
    permits: Arc<Semaphore>,
    health: watch::Sender<Health>,
    /// The size up to which clamd is known to skip nothing unreported, and when that was tested.
    fully_scanned_size: Mutex<Option<(u64, Instant)>>,
}

impl Scanner {
    pub(crate) fn new(settings: &ScannerConfig) -> Self {
        Self {
            address: settings.address.clone(),
            timeout: Duration::from_secs(settings.timeout_seconds),
            oversize_policy: settings.too_large,
            permits: Arc::new(Semaphore::new(MAX_CONCURRENT_SCANS)),
            health: watch::Sender::new(Health::Working),
            fully_scanned_size: Mutex::default(),
        }
    }

    /// Scans a mail and its files, within one timeout. The viewer needs `texts` only to name the files.
    pub(crate) async fn scan(
        &self,
        mail: TempFileRange,
        texts: LocalizedTexts,
    ) -> anyhow::Result<ScanResult> {
        let mut health = self.health.subscribe();
        let result = tokio::select! {
            biased;
            _ = health.wait_for(|health| *health == Health::Hanging) => Err(anyhow::anyhow!(NO_ANSWER)),
            result = timeout(self.timeout, Box::pin(self.scan_mail_and_files(mail, texts))) => {
                result.context("it did not answer in time").flatten()
            }
        };
        metrics::count_scan(match &result {
            Ok(ScanResult::NothingFound) => "passed",
            Ok(ScanResult::MalwareFound(_)) => "found",
            Ok(ScanResult::TooLarge) => "too_large",
            Err(_) => "failed",
        });
        result.with_context(|| self.name())
    }

    async fn scan_mail_and_files(
        &self,
        mail: TempFileRange,
        texts: LocalizedTexts,
    ) -> anyhow::Result<ScanResult> {
        let permit = Arc::clone(&self.permits).acquire_owned().await?;
        let mut result = self.scan_stream(with_received_field(mail.clone()), mail.len()).await?;
        if self.blocks_mail(&result) {
            return Ok(result);
        }
        // The blocking MIME parser keeps running after a timeout, so it holds the concurrency permit.
        let (files, _permit) = spawn_blocking(move || (downloadable_files(&mail, &texts), permit)).await?;
        for (file, size) in files.context("the gateway cannot unpack a mail for it")? {
            match self.scan_stream(file.read_from(0)?, size).await? {
                ScanResult::NothingFound => {}
                scan if self.blocks_mail(&scan) => return Ok(scan),
                scan => result = scan,
            }
        }
        Ok(result)
    }

    /// Whether this result stops the mail, whatever its other files contain.
    pub(crate) fn blocks_mail(&self, scan: &ScanResult) -> bool {
        match scan {
            ScanResult::NothingFound => false,
            ScanResult::MalwareFound(_) => true,
            ScanResult::TooLarge => self.oversize_policy == Unscanned::Refuse,
        }
    }

    async fn scan_stream(&self, content: impl Read, size: u64) -> anyhow::Result<ScanResult> {
        Ok(match self.request_scan(content).await? {
            ScanResult::NothingFound if !self.scans_completely(size).await? => ScanResult::TooLarge,
            scan => scan,
        })
    }

    /// Scans a harmless mail to update `health`. After a probe has timed out, scans fail at once instead of waiting.
    pub(crate) async fn probe(&self, probe_timeout: Duration) -> anyhow::Result<()> {
        let mail = with_received_field(&b"Subject: probe\r\n\r\nprobe\r\n"[..]);
        let response = timeout(probe_timeout.min(self.timeout), self.request_scan(mail)).await;
        let health = match response {
            Ok(Ok(_)) => Health::Working,
            Ok(Err(_)) => Health::Failing,
            Err(_) => Health::Hanging,
        };
        self.health.send_if_modified(|previous| std::mem::replace(previous, health) != health);
        let result = response.context(NO_ANSWER).flatten().with_context(|| self.name());
        if result.is_err() {
            // clamd may restart with other limits.
            *self.fully_scanned_size.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
        result.map(drop)
    }

    /// Tests whether clamd finds a test file, and reports content that it skips. An error means that it scans nothing.
    pub(crate) async fn find_setup_fault(
        &self,
        probe_timeout: Duration,
    ) -> anyhow::Result<Option<SetupFault>> {
        let _permit = self.permits.acquire().await?;
        if !timeout(probe_timeout, self.finds_test_file(0)).await.context(NO_ANSWER)?? {
            return Ok(Some(SetupFault {
                symptom: "it does not find the EICAR test file in an attachment".to_owned(),
                advice: "load its signatures with freshclam, and set `ScanMail yes` in clamd.conf",
            }));
        }
        let skips_silently =
            async { anyhow::Ok(!self.reports_its_limits().await? || self.truncates_archives().await?) };
        let symptom = match timeout(self.timeout, skips_silently).await.context(NO_ANSWER).flatten() {
            Ok(false) => return Ok(None),
            Ok(true) => {
                "it answers OK for what exceeds its limits, such as a large file in an archive".to_owned()
            }
            Err(error) => format!("it fails on a large test mail, and may skip parts of others: {error:#}"),
        };
        // A full disk has either symptom, and clamd caches a wrong OK until it restarts.
        let advice = "in clamd.conf, set `AlertExceedsMax yes` and the same MaxFileSize as MaxScanSize, make room in \
                      its TemporaryDirectory, and restart clamd";
        Ok(Some(SetupFault { symptom, advice }))
    }

    /// Logs a fault of clamd's set-up for as long as it lasts. Such a fault stops no mail.
    pub(crate) async fn watch_setup(&self, probe_timeout: Duration) -> Infallible {
        let mut health = self.health.subscribe();
        loop {
            drop(health.wait_for(|health| *health == Health::Working).await);
            match self.find_setup_fault(probe_timeout).await {
                Ok(None) => tracing::debug!("{} has passed its tests", self.name()),
                Ok(Some(SetupFault { symptom, advice })) => {
                    tracing::warn!("{}: {symptom}: {advice}", self.name())
                }
                Err(error) => tracing::warn!("cannot test {}: {error:#}", self.name()),
            }
            let _ = timeout(RETEST_INTERVAL, health.changed()).await;
        }
    }

    /// Whether clamd finds the EICAR test file as an attachment behind `padding` bytes of text.
    async fn finds_test_file(&self, padding: u64) -> anyhow::Result<bool> {
        Ok(matches!(
            self.request_scan(with_received_field(probes::eicar_mail(padding))).await?,
            ScanResult::MalwareFound(_)
        ))
    }

    /// Whether `AlertExceedsMax` is set.
    async fn reports_its_limits(&self) -> anyhow::Result<bool> {
        Ok(self.request_scan(with_received_field(probes::nested_mail())).await? == ScanResult::TooLarge)
    }

    /// Whether clamd silently skips the end of a large file in an archive, as when `MaxFileSize` is below
    /// `MaxScanSize`.
    async fn truncates_archives(&self) -> anyhow::Result<bool> {
        Ok(self.request_scan(with_received_field(spawn_blocking(probes::large_archive).await??)).await?
            == ScanResult::NothingFound)
    }

    /// Whether clamd's OK for content of this size means that it has scanned all of it.
    async fn scans_completely(&self, size: u64) -> anyhow::Result<bool> {
        let fully_scanned_size = || self.fully_scanned_size.lock().unwrap_or_else(PoisonError::into_inner);
        let fully_scanned_bytes = fully_scanned_size()
            .filter(|(_, tested_at)| tested_at.elapsed() < RETEST_INTERVAL)
            .map(|(bytes, _)| bytes);
        if size <= fully_scanned_bytes.unwrap_or(ALWAYS_SCANNED_BYTES) {
            return Ok(true);
        }
        // Try twice the size first, so that the next mail of a mailing needs no test of its own.
        let bytes = if self.reports_its_limits().await? {
            u64::MAX
        } else if self.finds_test_file(2 * size).await? {
            2 * size
        } else if self.finds_test_file(size).await? {
            size
        } else {
            tracing::warn!(
                "clamd may skip a mail of this size unnoticed: set `AlertExceedsMax yes` in clamd.conf"
            );
            return Ok(false);
        };
        *fully_scanned_size() = Some((bytes, Instant::now()));
        Ok(true)
    }

    async fn request_scan(&self, content: impl Read) -> anyhow::Result<ScanResult> {
        let reply = if self.address.starts_with('/') {
            send_instream(UnixStream::connect(&self.address).await?, content).await?
        } else {
            let stream = network::connect(&self.address).await?;
            stream.set_nodelay(true)?;
            send_instream(stream, content).await?
        };
        Ok(match reply.strip_prefix("stream: ").and_then(|rest| rest.strip_suffix(" FOUND")) {
            Some(name) if name.starts_with("Heuristics.Limits.Exceeded") => ScanResult::TooLarge,
            Some(name) => ScanResult::MalwareFound(sanitized_line(name, 100)),
            None if reply == "stream: OK" => ScanResult::NothingFound,
            None if reply.starts_with("INSTREAM size limit exceeded") => ScanResult::TooLarge,
            None => bail!("it answered {:?}", sanitized_line(&reply, 200)),
        })
    }

    fn name(&self) -> String {
        format!("the malware scanner at {}", self.address)
    }
}

/// Prepends a header field by which clamd recognizes a mail. Not for a file: it would change its hash and hide its
/// type.
fn with_received_field(mail: impl Read) -> impl Read {
    Read::chain(RECEIVED_FIELD, mail)
}

/// The files that the pickup page would offer, with their decoded sizes; none for a mail with too many parts.
fn downloadable_files(mail: &TempFileRange, texts: &LocalizedTexts) -> io::Result<Vec<(Attachment, u64)>> {
    let files = MailStructure::read(mail, texts)?.unwrap_or_default().files;
    files.iter().map(|file| Ok((file.clone(), file.index()?.size))).collect()
}

async fn send_instream(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    mut content: impl Read,
) -> anyhow::Result<String> {
    let mut frame = b"zINSTREAM\0".to_vec();
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    let write_result = loop {
        chunk.clear();
        let length = Read::take(&mut content, CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
        frame.extend((length as u32).to_be_bytes());
        frame.extend_from_slice(&chunk);
        match stream.write_all(&frame).await {
            Ok(()) if length > 0 => frame.clear(),
            result => break result,
        }
    };
    // Read the reply even after a failed write: clamd says why it closes the connection.
    let mut reply = Vec::new();
    BufReader::new(stream).take(1024).read_until(0, &mut reply).await?;
    match reply.strip_suffix(b"\0") {
        Some(reply) if write_result.is_ok() || reply.ends_with(b"ERROR") => {
            Ok(String::from_utf8_lossy(reply).into_owned())
        }
        _ => Err(write_result.err().unwrap_or_else(|| io::ErrorKind::UnexpectedEof.into()).into()),
    }
}
