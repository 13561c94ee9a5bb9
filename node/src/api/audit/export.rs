//! Streams the evidence log. The next chunk is read only when the client has consumed the previous one.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::ConcurrencyPermit;
use fairpost_api::v1::{ExportEvidenceRequest, ExportEvidenceResponse};
use fairpost_proto::evidence_log::{Header, frame};
use fairpost_proto::ids::KeyId;
use fairpost_proto::merkle::MerkleFrontier;
use futures::stream::{self, BoxStream, StreamExt as _};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tonic::Status;

use super::{AuditDataSources, replaced};
use crate::api::error::{self, internal};
use crate::history_replication::{entry_of, kept_of};
use crate::host::background_work::BackgroundThrottle;
use crate::host::shutdown::halted;
use crate::ledger::AppliedEntryRecord;
use crate::signing::vote_tally::Tally;

/// The approximate size of a chunk in bytes. A chunk exceeds it by at most one record.
pub(in crate::api) const PIECE: usize = 256 * 1024;

/// Far less than clients wait for a piece.
const LONGEST_REST: Duration = Duration::from_millis(500);

pub(super) struct EvidenceLogExport {
    source: AuditDataSources,
    /// The header, until it was sent.
    header: Option<Header>,
    /// The sequence of the next entry.
    next: u64,
    until: u64,
    /// The entry whose leaves are being exported, and the index of the next leaf.
    entry: Option<(Arc<Tally>, usize)>,
}

/// A log that is read in chunks.
pub(in crate::api) trait LogChunkReader: Send + 'static {
    /// Returns the next chunk, which is empty at the end.
    fn piece(&mut self) -> Result<Vec<u8>, Status>;
}

/// The first and last requested entry of a log that ends at `last`. `size_at` returns the number of leaves up to an
/// entry.
pub(super) fn span(
    asked: &ExportEvidenceRequest,
    last: u64,
    size_at: &dyn Fn(u64) -> Result<u64, Status>,
) -> Result<(u64, u64), Status> {
    let until = if asked.until_sequence == 0 { last } else { asked.until_sequence };
    let beyond = |what: &str, found: u64| {
        let message =
            format!("{what} {found} does not exist yet: the last entry of this server's log is {last}");
        Err(error::bad_field("sequence", "out_of_range", message))
    };
    if until > last {
        return beyond("entry", until);
    }
    let mut next = asked.after_sequence.saturating_add(1);
    // From leaf 0 on means with the entries before it that decided nothing.
    if asked.after_sequence == 0 && asked.from_index > 0 {
        if asked.from_index > size_at(last)? {
            return beyond("leaf", asked.from_index);
        }
        let mut end = last.saturating_add(1);
        while next < end {
            let middle = next.midpoint(end);
            if size_at(middle)? > asked.from_index { end = middle } else { next = middle + 1 }
        }
    }
    if next > until.saturating_add(1) { beyond("entry", next) } else { Ok((next, until)) }
}

impl EvidenceLogExport {
    pub(super) fn begin(source: AuditDataSources, asked: &ExportEvidenceRequest) -> Result<Self, Status> {
        let size_at = |sequence: u64| match sequence {
            0 => Ok(0),
            sequence => {
                let block = source.ledger.block(sequence).map_err(internal)?;
                block.map(|block| block.log_size).ok_or_else(replaced)
            }
        };
        let (next, until) = span(asked, source.ledger.state().sequence, &size_at)?;
        let before = next.saturating_sub(1);
        let log = MerkleFrontier::at(&source.ledger, size_at(before)?).map_err(|_| replaced())?;
        let header = Header {
            cluster: source.view.cluster(),
            epoch: source.view.epoch(),
            view: source.view.digest(),
            node: source.name.clone(),
            sequence: before,
            log,
            until,
            size: size_at(until)?,
        };
        Ok(Self { source, header: Some(header), next, until, entry: None })
    }
}

impl LogChunkReader for EvidenceLogExport {
    fn piece(&mut self) -> Result<Vec<u8>, Status> {
        let mut records = Vec::new();
        if let Some(header) = self.header.take() {
            records.extend(frame(&header.to_bytes()));
        }
        while records.len() < PIECE {
            match self.entry.take() {
                Some((tally, place)) => {
                    records.extend(frame(&self.kept(&tally, place)?));
                    self.resume_from(tally, place.saturating_add(1));
                }
                None if self.next > self.until => break,
                None => {
                    let block =
                        self.source.ledger.block(self.next).map_err(internal)?.ok_or_else(replaced)?;
                    let tally = self.source.witness.tally(&block).map_err(internal)?;
                    records.extend(frame(&entry_of(&tally).to_bytes()));
                    self.next = self.next.saturating_add(1);
                    self.resume_from(Arc::new(tally), 0);
                }
            }
        }
        Ok(records)
    }
}

impl EvidenceLogExport {
    fn resume_from(&mut self, tally: Arc<Tally>, place: usize) {
        if place < tally.block().leaves.len() {
            self.entry = Some((tally, place));
        }
    }

    /// The encoded record of the leaf at index `place`.
    fn kept(&self, tally: &Tally, place: usize) -> Result<Vec<u8>, Status> {
        let AppliedEntryRecord { log_size, leaves, .. } = tally.block();
        let kept = kept_of(&self.source.ledger, tally, place).map_err(internal)?.ok_or_else(replaced)?;
        Ok(kept.to_bytes(log_size.saturating_sub(leaves.len() as u64).saturating_add(place as u64)))
    }
}

/// Streams an export, reading each chunk on demand. The permit is released when the stream ends.
pub(in crate::api) fn stream(
    export: impl LogChunkReader,
    place: ConcurrencyPermit<KeyId>,
    stop: watch::Receiver<bool>,
) -> BoxStream<'static, Result<ExportEvidenceResponse, Status>> {
    let first = Some((export, place, stop));
    stream::unfold(first, |state| async {
        let (mut export, place, mut stop) = state?;
        if *stop.borrow() {
            return Some((Err(stops()), None));
        }
        let reading = spawn_blocking(move || {
            let piece = export.piece();
            (export, piece)
        });
        let read = tokio::select! {
            read = reading => read,
            () = halted(&mut stop) => return Some((Err(stops()), None)),
        };
        match read {
            Ok((_, Ok(records))) if records.is_empty() => None,
            Ok((export, Ok(records))) => {
                Some((Ok(ExportEvidenceResponse { records }), Some((export, place, stop))))
            }
            Ok((_, Err(status))) => Some((Err(status), None)),
            Err(stopped) => Some((Err(error::internal(&stopped)), None)),
        }
    })
    .boxed()
}

/// Throttles a stream by pausing between chunks while the cluster is producing new verdicts.
pub(super) fn paced<T: Send + 'static>(
    pieces: BoxStream<'static, T>,
    pace: BackgroundThrottle,
) -> BoxStream<'static, T> {
    let next = async |(mut pieces, mut pace): (BoxStream<'static, T>, BackgroundThrottle)| {
        pace.rest().await;
        Some((pieces.next().await?, (pieces, pace)))
    };
    stream::unfold((pieces, pace.resting_at_most(LONGEST_REST)), next).boxed()
}

fn stops() -> Status {
    error::unavailable("the server is shutting down: resume when it is back, or use another server")
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Instant;

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn an_export_pauses_only_beside_new_verdicts() {
        const WORK: Duration = Duration::from_millis(10);
        let verdicts = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&verdicts);
        let chunks = stream::iter(0..3).inspect(|_| std::thread::sleep(WORK)).boxed();
        let mut export = paced(chunks, BackgroundThrottle::new(move || counted.load(Ordering::SeqCst)));
        for chunk in 0..2 {
            assert_eq!(export.next().now_or_never(), Some(Some(chunk)));
        }
        verdicts.store(100, Ordering::SeqCst);
        let began = Instant::now();
        assert_eq!(export.next().await, Some(2));
        assert!(began.elapsed() >= 24 * WORK);
    }
}
