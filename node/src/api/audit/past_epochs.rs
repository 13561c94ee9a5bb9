//! Serves past epochs to auditors, from the history store.

use fairpost_api::v1::{ExchangeDetails, ExportEvidenceRequest};
use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::{Entry, Header, frame};
use fairpost_proto::ids::ExchangeId;
use tonic::Status;

use super::export::{CHUNK_BYTES, LogChunkReader, requested_range};
use super::ledger_replaced_error;
use super::mail_details::add_record;
use crate::history_replication;
use crate::host::clock;
use crate::members::error::{self, internal};
use crate::store::{self, EpochImportStatus, PastEpochStore};

pub(in crate::api) struct PastEpochLogExport {
    history: history_replication::HistoryReplicator,
    store: PastEpochStore,
    epoch: u32,
    /// The header, until it was sent.
    header: Option<Header>,
    next_sequence: u64,
    last_sequence: u64,
    /// The entry that was sent last, and the index of its next leaf.
    current_entry: Option<(Entry, usize)>,
}

impl PastEpochLogExport {
    /// Whether the history has an exportable log of this epoch.
    pub(super) fn is_available(history: &history_replication::HistoryReplicator, epoch: u32) -> bool {
        let state = history.state(epoch);
        state.origin.is_some() && state.completeness != EpochImportStatus::Unfinished
    }

    pub(in crate::api) fn new(
        history: history_replication::HistoryReplicator,
        epoch: u32,
        request: &ExportEvidenceRequest,
    ) -> Result<Self, Status> {
        let (trust, import_state) = (history.trust(), history.state(epoch));
        let store = history.store().filter(|_| Self::is_available(&history, epoch));
        let (Some(store), Some(view), Some(node)) = (store, trust.view_of(epoch), import_state.origin) else {
            return Err(error::precondition(
                "other_epoch",
                format!("this server has no log of epoch {epoch} (cluster configuration)"),
                &[],
            ));
        };
        let on_error = |error| report_store_error(&history, error);
        let size_at = |sequence| match sequence {
            0 => Ok(0),
            sequence => Ok(store
                .entry(epoch, sequence)
                .map_err(on_error)?
                .ok_or_else(ledger_replaced_error)?
                .log_size),
        };
        let (next_sequence, last_sequence) = requested_range(request, import_state.sequence, &size_at)?;
        let frontier =
            store.frontier(epoch, next_sequence - 1).map_err(on_error)?.ok_or_else(ledger_replaced_error)?;
        let (cluster, view, size) = (view.cluster(), view.digest(), size_at(last_sequence)?);
        let header = Header {
            cluster,
            epoch,
            view,
            node,
            sequence: next_sequence - 1,
            log: frontier,
            until: last_sequence,
            size,
        };
        Ok(Self {
            history,
            store,
            epoch,
            header: Some(header),
            next_sequence,
            last_sequence,
            current_entry: None,
        })
    }
}

impl LogChunkReader for PastEpochLogExport {
    fn next_chunk(&mut self) -> Result<Vec<u8>, Status> {
        let mut records = self.header.take().map(|header| frame(&header.to_bytes())).unwrap_or_default();
        let on_error = |error| report_store_error(&self.history, error);
        while records.len() < CHUNK_BYTES {
            if let Some((entry, leaf_index)) =
                self.current_entry.as_mut().filter(|(entry, leaf_index)| *leaf_index < entry.leaves.len())
            {
                let leaf_record = self
                    .store
                    .leaf_record(self.epoch, entry, *leaf_index)
                    .map_err(on_error)?
                    .ok_or_else(ledger_replaced_error)?;
                records.extend(frame(&leaf_record.to_bytes(entry.first() + *leaf_index as u64)));
                *leaf_index += 1;
            } else if self.next_sequence <= self.last_sequence {
                let entry: Entry = self
                    .store
                    .entry(self.epoch, self.next_sequence)
                    .map_err(on_error)?
                    .ok_or_else(ledger_replaced_error)?;
                records.extend(frame(&entry.to_bytes()));
                (self.next_sequence, self.current_entry) = (self.next_sequence + 1, Some((entry, 0)));
            } else {
                break;
            }
        }
        Ok(records)
    }
}

fn report_store_error(history: &history_replication::HistoryReplicator, error: store::Error) -> Status {
    history.record_if_corrupt(&error);
    internal(error)
}

/// The details of an exchange, if this server has a verdict on it from a past epoch.
pub(super) fn details(
    history: &history_replication::HistoryReplicator,
    id: &ExchangeId,
    with_addresses: bool,
) -> Result<Option<ExchangeDetails>, Status> {
    let Some(record) = history.find_best(id).map_err(internal)? else { return Ok(None) };
    let log_position = history.store().map(|store| store.entry_with(id, record.epoch));
    let log_position = log_position.transpose().map_err(internal)?.flatten();
    let mut details =
        ExchangeDetails { server_time_millis: clock::now().millis(), ..ExchangeDetails::default() };
    let trust = history.trust();
    let members = trust.view_of(record.epoch).map_or(&[][..], View::members);
    add_record(&mut details, record, members, log_position.as_ref(), with_addresses);
    Ok(Some(details))
}
