//! Has a ClamAV daemon scan a mail, with the command INSTREAM of clamd(8).
//!
//! While mails of more than 100 kB are scanned, clamd's limits are tested every ten minutes, and more often if
//! `AlertExceedsMax` is missing. Up to eight scans and a probe run at once.
//!
//! # Guarantees
//!
//! - A mail is streamed, so memory does not grow with it.
//! - Beyond its limits, clamd answers OK without having looked, unless `AlertExceedsMax` is set. So an OK for a large
//!   mail counts only if clamd reports exceeded limits, or finds the test file at the end of a mail as large.
//! - While clamd hangs, only the probe waits for it, and scans fail at once.
//!
//! The crate clamav-client drops the reply when clamd closes an oversized stream, which then looks like a failure.

mod probes;
#[cfg(test)]
mod tests;

use std::io::{self, Read};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::common::metrics;
use crate::config::ScannerConfig;
use crate::model::display_line;

const CHUNK: usize = 64 << 10;
/// clamd takes a stream for a mail, and decodes its parts, by its first field.
const FIRST_FIELD: &[u8] = b"Received: by fairpost-gateway\r\n";
/// Fewer than clamd's threads, so that the probe finds a free one.
const AT_ONCE: usize = 8;
/// No limit of clamd is taken to be lower.
const SMALL_BYTES: u64 = 100_000;
/// For how long the outcome of a test of its limits is relied on.
const MEMORY: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scan {
    NothingFound,
    /// With the name of the signature.
    Found(String),
    /// The scanner has not looked at all of it.
    TooLarge,
}

pub(crate) struct Scanner {
    address: String,
    timeout: Duration,
    room: Semaphore,
    /// Whether the last probe got no answer.
    hangs: watch::Sender<bool>,
    /// The size up to which an OK counts, and when that was found out.
    trusted: Mutex<Option<(u64, Instant)>>,
}

impl Scanner {
    pub(crate) fn new(settings: &ScannerConfig) -> Self {
        Self {
            address: settings.address.clone(),
            timeout: Duration::from_secs(settings.timeout_seconds),
            room: Semaphore::new(AT_ONCE),
            hangs: watch::Sender::new(false),
            trusted: Mutex::default(),
        }
    }

    /// Scans a mail of `size` bytes.
    pub(crate) async fn scan(&self, mail: impl Read, size: u64) -> anyhow::Result<Scan> {
        let scanning = async {
            let _place = self.room.acquire().await?;
            Ok(match self.ask(mail).await? {
                Scan::NothingFound if !self.reads_all_of(size).await? => Scan::TooLarge,
                scan => scan,
            })
        };
        let mut hangs = self.hangs.subscribe();
        let scanned = tokio::select! {
            biased;
            _ = hangs.wait_for(|hangs| *hangs) => Err(anyhow::anyhow!("it does not answer")),
            scanned = timeout(self.timeout, Box::pin(scanning)) => {
                scanned.context("it did not answer in time").flatten()
            }
        };
        metrics::scanned(match &scanned {
            Ok(Scan::NothingFound) => "passed",
            Ok(Scan::Found(_)) => "found",
            Ok(Scan::TooLarge) => "too_large",
            Err(_) => "failed",
        });
        scanned.with_context(|| self.name())
    }

    /// Scans a harmless mail. While that gets no answer, no other waits for one.
    pub(crate) async fn probe(&self, patience: Duration) -> anyhow::Result<()> {
        let answer =
            timeout(patience.min(self.timeout), self.ask(&b"Subject: probe\r\n\r\nprobe\r\n"[..])).await;
        self.hangs.send_replace(answer.is_err());
        let probed = answer.context("it does not answer").flatten().with_context(|| self.name());
        if probed.is_err() {
            // It may come back with other settings.
            *self.trusted.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
        probed.map(drop)
    }

    /// Whether it finds the EICAR test file as an attachment behind `padding` bytes of text.
    pub(crate) async fn finds_test_file(&self, padding: u64) -> anyhow::Result<bool> {
        Ok(matches!(self.ask(probes::test_mail(padding)).await?, Scan::Found(_)))
    }

    /// Whether `AlertExceedsMax` is set.
    pub(crate) async fn reports_its_limits(&self) -> anyhow::Result<bool> {
        Ok(self.ask(probes::nested_mail()).await? == Scan::TooLarge)
    }

    /// Whether it skips the end of a large file in an archive unnoticed, as when `MaxFileSize` is below `MaxScanSize`.
    pub(crate) async fn truncates_archives(&self) -> anyhow::Result<bool> {
        Ok(self.ask(spawn_blocking(probes::large_archive).await??).await? == Scan::NothingFound)
    }

    async fn reads_all_of(&self, size: u64) -> anyhow::Result<bool> {
        let trusted = || self.trusted.lock().unwrap_or_else(PoisonError::into_inner);
        let known = trusted().filter(|(_, since)| since.elapsed() < MEMORY).map(|(bytes, _)| bytes);
        if size <= known.unwrap_or(SMALL_BYTES) {
            return Ok(true);
        }
        // With a margin, so that the next mail of a mailing needs no test of its own.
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
        *trusted() = Some((bytes, Instant::now()));
        Ok(true)
    }

    async fn ask(&self, mail: impl Read) -> anyhow::Result<Scan> {
        let reply = if self.address.starts_with('/') {
            exchange(UnixStream::connect(&self.address).await?, mail).await?
        } else {
            let stream = TcpStream::connect(&self.address).await?;
            stream.set_nodelay(true)?;
            exchange(stream, mail).await?
        };
        Ok(match reply.strip_prefix("stream: ").and_then(|rest| rest.strip_suffix(" FOUND")) {
            Some(name) if name.starts_with("Heuristics.Limits.Exceeded") => Scan::TooLarge,
            Some(name) => Scan::Found(display_line(name, 100)),
            None if reply == "stream: OK" => Scan::NothingFound,
            None if reply.starts_with("INSTREAM size limit exceeded") => Scan::TooLarge,
            None => bail!("it answered {:?}", display_line(&reply, 200)),
        })
    }

    fn name(&self) -> String {
        format!("the malware scanner at {}", self.address)
    }
}

async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    mail: impl Read,
) -> anyhow::Result<String> {
    let (mut mail, mut frame) = (Read::chain(FIRST_FIELD, mail), b"zINSTREAM\0".to_vec());
    let mut chunk = Vec::with_capacity(CHUNK);
    let written = loop {
        chunk.clear();
        let length = Read::take(&mut mail, CHUNK as u64).read_to_end(&mut chunk)?;
        frame.extend((length as u32).to_be_bytes());
        frame.extend_from_slice(&chunk);
        match stream.write_all(&frame).await {
            Ok(()) if length > 0 => frame.clear(),
            ended => break ended,
        }
    };
    // Even after a failed write: clamd says why it closes the connection.
    let mut reply = Vec::new();
    BufReader::new(stream).take(1024).read_until(0, &mut reply).await?;
    match reply.strip_suffix(b"\0") {
        Some(reply) if written.is_ok() || reply.ends_with(b"ERROR") => {
            Ok(String::from_utf8_lossy(reply).into_owned())
        }
        _ => Err(written.err().unwrap_or_else(|| io::ErrorKind::UnexpectedEof.into()).into()),
    }
}
