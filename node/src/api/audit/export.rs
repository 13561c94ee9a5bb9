//! Streams the evidence log. The next chunk is read only when the client has consumed the previous one.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::ConcurrencyPermit;
use fairpost_api::v1::{ExportEvidenceRequest, ExportEvidenceResponse};
use fairpost_proto::evidence_log::{Header, frame};
use fairpost_proto::ids::KeyId;
use fairpost_proto::merkle::MerkleFrontier;
use fairpost_witness::ledger::AppliedEntryRecord;
use fairpost_witness::signing::vote_tally::Tally;
use futures::stream::{self, BoxStream, StreamExt as _};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tonic::Status;

use super::{AuditDataSources, ledger_replaced_error};
use crate::history_replication::{entry_of, record_of_leaf};
use crate::host::background_work::BackgroundThrottle;
use crate::host::shutdown::wait_for_shutdown;
use crate::members::error::{self, internal};

/// The approximate size of a chunk in bytes. A chunk exceeds it by at most one record.
pub(in crate::api) const CHUNK_BYTES: usize = 256 * 1024;

/// Far shorter than the clients' timeout for a chunk.
const MAX_CHUNK_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct EvidenceLogExport {
    source: AuditDataSources,
    /// The header, until it was sent.
    header: Option<Header>,
    next_sequence: u64,
    last_sequence: u64,
    /// The entry whose leaves are being exported, and the index of the next leaf.
    current_entry: Option<(Arc<Tally>, usize)>,
}

/// A log that is read in chunks.
pub(in crate::api) trait LogChunkReader: Send + 'static {
    /// Returns the next chunk, which is empty at the end.
    fn next_chunk(&mut self) -> Result<Vec<u8>, Status>;
}

/// The first and last requested entry of a log that ends at `log_end`. `size_at` returns the number of leaves up to an
/// entry.
pub(super) fn requested_range(
    request: &ExportEvidenceRequest,
    log_end: u64,
    size_at: &dyn Fn(u64) -> Result<u64, Status>,
) -> Result<(u64, u64), Status> {
    let last_sequence = if request.until_sequence == 0 { log_end } else { request.until_sequence };
    let out_of_range = |unit: &str, position: u64| {
        let message =
            format!("{unit} {position} does not exist yet: the last entry of this server's log is {log_end}");
        Err(error::bad_field("sequence", "out_of_range", message))
    };
    if last_sequence > log_end {
        return out_of_range("entry", last_sequence);
    }
    let mut next_sequence = request.after_sequence.saturating_add(1);
    // Binary search for the entry with that leaf. Leaf 0 needs none: its export includes the leafless entries before
    // it.
    if request.after_sequence == 0 && request.from_index > 0 {
        if request.from_index > size_at(log_end)? {
            return out_of_range("leaf", request.from_index);
        }
        let mut end = log_end.saturating_add(1);
        while next_sequence < end {
            let middle = next_sequence.midpoint(end);
            if size_at(middle)? > request.from_index { end = middle } else { next_sequence = middle + 1 }
        }
    }
    if next_sequence > last_sequence.saturating_add(1) {
        out_of_range("entry", next_sequence)
    } else {
        Ok((next_sequence, last_sequence))
    }
}

impl EvidenceLogExport {
    pub(super) fn new(source: AuditDataSources, request: &ExportEvidenceRequest) -> Result<Self, Status> {
        let size_at = |sequence: u64| match sequence {
            0 => Ok(0),
            sequence => {
                let entry_record = source.ledger.block(sequence).map_err(internal)?;
                entry_record.map(|entry_record| entry_record.log_size).ok_or_else(ledger_replaced_error)
            }
        };
        let (next_sequence, last_sequence) =
            requested_range(request, source.ledger.state().sequence, &size_at)?;
        let previous_sequence = next_sequence.saturating_sub(1);
        let frontier = MerkleFrontier::at(&source.ledger, size_at(previous_sequence)?)
            .map_err(|_| ledger_replaced_error())?;
        let header = Header {
            cluster: source.view.cluster(),
            epoch: source.view.epoch(),
            view: source.view.digest(),
            node: source.name.clone(),
            sequence: previous_sequence,
            log: frontier,
            until: last_sequence,
            size: size_at(last_sequence)?,
        };
        Ok(Self { source, header: Some(header), next_sequence, last_sequence, current_entry: None })
    }
}

impl LogChunkReader for EvidenceLogExport {
    fn next_chunk(&mut self) -> Result<Vec<u8>, Status> {
        let mut records = Vec::new();
        if let Some(header) = self.header.take() {
            records.extend(frame(&header.to_bytes()));
        }
        while records.len() < CHUNK_BYTES {
            match self.current_entry.take() {
                Some((tally, leaf_index)) => {
                    records.extend(frame(&self.encode_leaf_record(&tally, leaf_index)?));
                    self.resume_from(tally, leaf_index.saturating_add(1));
                }
                None if self.next_sequence > self.last_sequence => break,
                None => {
                    let entry_record = self
                        .source
                        .ledger
                        .block(self.next_sequence)
                        .map_err(internal)?
                        .ok_or_else(ledger_replaced_error)?;
                    let tally = self.source.witness.tally(&entry_record).map_err(internal)?;
                    records.extend(frame(&entry_of(&tally).to_bytes()));
                    self.next_sequence = self.next_sequence.saturating_add(1);
                    self.resume_from(Arc::new(tally), 0);
                }
            }
        }
        Ok(records)
    }
}

impl EvidenceLogExport {
    fn resume_from(&mut self, tally: Arc<Tally>, leaf_index: usize) {
        if leaf_index < tally.block().leaves.len() {
            self.current_entry = Some((tally, leaf_index));
        }
    }

    fn encode_leaf_record(&self, tally: &Tally, leaf_index: usize) -> Result<Vec<u8>, Status> {
        let AppliedEntryRecord { log_size, leaves, .. } = tally.block();
        let mut leaf_record = record_of_leaf(&self.source.ledger, tally, leaf_index)
            .map_err(internal)?
            .ok_or_else(ledger_replaced_error)?;
        // An audit takes a token beside an uncertified leaf for a lost proof, and this mail's is among the records.
        if let Some(leaf) = leaves.get(leaf_index).filter(|_| tally.certified_leaf(leaf_index).is_none())
            && self.source.witness.is_settled_by_bundle(&leaf.exchange).map_err(internal)?
        {
            leaf_record.token = None;
        }
        Ok(leaf_record
            .to_bytes(log_size.saturating_sub(leaves.len() as u64).saturating_add(leaf_index as u64)))
    }
}

/// Streams an export, reading each chunk on demand. The permit is released when the stream ends.
pub(in crate::api) fn stream(
    export: impl LogChunkReader,
    permit: ConcurrencyPermit<KeyId>,
    stop: watch::Receiver<bool>,
) -> BoxStream<'static, Result<ExportEvidenceResponse, Status>> {
    let initial_state = Some((export, permit, stop));
    stream::unfold(initial_state, |state| async {
        let (mut export, permit, mut stop) = state?;
        if *stop.borrow() {
            return Some((Err(shutting_down_error()), None));
        }
        let read_task = spawn_blocking(move || {
            let chunk = export.next_chunk();
            (export, chunk)
        });
        let read_result = tokio::select! {
            read_result = read_task => read_result,
            () = wait_for_shutdown(&mut stop) => return Some((Err(shutting_down_error()), None)),
        };
        match read_result {
            Ok((_, Ok(records))) if records.is_empty() => None,
            Ok((export, Ok(records))) => {
                Some((Ok(ExportEvidenceResponse { records }), Some((export, permit, stop))))
            }
            Ok((_, Err(status))) => Some((Err(status), None)),
            Err(join_error) => Some((Err(error::internal(&join_error)), None)),
        }
    })
    .boxed()
}

/// Throttles a stream by pausing between chunks while the cluster is producing new verdicts.
pub(super) fn throttle_stream<T: Send + 'static>(
    chunks: BoxStream<'static, T>,
    throttle: BackgroundThrottle,
) -> BoxStream<'static, T> {
    let next = async |(mut chunks, mut throttle): (BoxStream<'static, T>, BackgroundThrottle)| {
        throttle.pause().await;
        Some((chunks.next().await?, (chunks, throttle)))
    };
    stream::unfold((chunks, throttle.with_max_pause(MAX_CHUNK_PAUSE)), next).boxed()
}

fn shutting_down_error() -> Status {
    error::unavailable("the server is shutting down: resume when it is back, or use another server")
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::time::Instant;

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn an_export_pauses_only_while_verdicts_are_produced() {
        const CHUNK_TIME: Duration = Duration::from_millis(10);
        let verdicts = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&verdicts);
        let chunks = stream::iter(0..3).inspect(|_| std::thread::sleep(CHUNK_TIME)).boxed();
        let mut export =
            throttle_stream(chunks, BackgroundThrottle::new(move || counter.load(Ordering::SeqCst)));
        for chunk in 0..2 {
            assert_eq!(export.next().now_or_never(), Some(Some(chunk)));
        }
        verdicts.store(100, Ordering::SeqCst);
        let start = Instant::now();
        assert_eq!(export.next().await, Some(2));
        assert!(start.elapsed() >= 24 * CHUNK_TIME);
    }
}
