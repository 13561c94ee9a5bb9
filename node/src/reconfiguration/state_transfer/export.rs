//! A member of the old epoch reports its state to the new members.

use std::sync::Arc;

use fairpost_api::v1::{GetClosingResponse, ListExchangeIdsRequest, ListExchangeIdsResponse, LogPrefix};
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_witness::signing::persistent_state::PreviousEpochMailState;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tonic::Status;
use tracing::warn;

use super::{Error, StateImporter};
use crate::ledger::PreviousEpochState as _;
use crate::members::error;
use crate::reconfiguration::backoff::Backoff;
use crate::store::{IdPage, Ledger};
use crate::{history_replication, signing};

/// The maximum number of a request's log prefixes that are compared.
const MAX_PREFIXES: usize = 64;

/// Exports a frozen member's state to the next epoch. Clones share the same state.
#[derive(Clone)]
pub(crate) struct StateExporter {
    ledger: Ledger,
    witness: signing::SigningHandle,
    history: history_replication::HistoryReplicator,
    /// Present if this member's own epoch began by state transfer.
    importer: Option<Arc<StateImporter>>,
    unlogged: Arc<Mutex<Option<Arc<UnloggedExchanges>>>>,
}

/// The exchanges that the witness store knows and the ledger does not.
struct UnloggedExchanges {
    /// The ledger's edition when this list was built. A snapshot or a truncation changes it.
    ledger_edition: u64,
    /// Distinguishes cursors into this list from those of an earlier process or edition.
    list_id: u64,
    exchanges: Vec<ExchangeId>,
}

/// Where a page of the list begins. The parts follow each other in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cursor {
    Unlogged { index: u64 },
    Ledger { sequence: u64 },
    History { from: ExchangeId },
}

impl Cursor {
    fn to_bytes(self, list_id: u64) -> Vec<u8> {
        let (part_tag, position): (u8, &[u8]) = match &self {
            Self::Unlogged { index } => (0, &index.to_be_bytes()),
            Self::Ledger { sequence } => (1, &sequence.to_be_bytes()),
            Self::History { from } => (2, from.as_bytes()),
        };
        [&list_id.to_be_bytes()[..], &[part_tag], position].concat()
    }

    /// An empty cursor is the first page's. `None` if the cursor is malformed, or belongs to another list.
    fn parse(bytes: &[u8], list_id: u64) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self::Unlogged { index: 0 });
        }
        let (part_tag, position) = bytes.strip_prefix(&list_id.to_be_bytes())?.split_first()?;
        let number = || position.try_into().ok().map(u64::from_be_bytes);
        Some(match part_tag {
            0 => Self::Unlogged { index: number()? },
            1 => Self::Ledger { sequence: number()? },
            2 => Self::History { from: ExchangeId::from_slice(position)? },
            _ => return None,
        })
    }
}

/// Whether an honest member's page at this cursor lists its history.
pub(super) fn lists_history(cursor: &[u8]) -> bool {
    cursor.get(size_of::<u64>()) == Some(&2)
}

impl StateExporter {
    pub(crate) fn new(
        ledger: Ledger,
        witness: signing::SigningHandle,
        history: history_replication::HistoryReplicator,
        importer: Option<Arc<StateImporter>>,
    ) -> Self {
        Self { ledger, witness, history, importer, unlogged: Arc::default() }
    }

    /// This member's closing (final report) for an exchange. If the import from the previous epoch is incomplete and
    /// that epoch is not gone, first imports this exchange's state (`consult`).
    pub(crate) async fn closing(
        &self,
        exchange: ExchangeId,
        is_previous_epoch_gone: bool,
    ) -> Result<GetClosingResponse, Status> {
        if let Some(importer) =
            self.importer.as_ref().filter(|importer| !is_previous_epoch_gone && !importer.are_complete())
        {
            Arc::clone(importer).consult(exchange).await;
        }
        let exporter = self.clone();
        let closing = spawn_blocking(move || exporter.read_closing(&exchange, is_previous_epoch_gone)).await;
        closing.map_err(error::internal)?.map_err(error::internal)?.ok_or_else(not_ready_error)
    }

    /// Has the witness build the closing from the history's record and the inherited state. `None` if that state is not
    /// known yet. `nothing(time)` is an empty state, valid for mails that were created after `time`.
    fn read_closing(
        &self,
        exchange: &ExchangeId,
        is_previous_epoch_gone: bool,
    ) -> Result<Option<GetClosingResponse>, Error> {
        let inherited_state = match &self.importer {
            Some(importer) => {
                importer
                    .inherited_state(exchange)?
                    .or(unknown_past_until(importer, is_previous_epoch_gone)
                        .map(PreviousEpochMailState::blank))
            }
            None => Some(PreviousEpochMailState::blank(self.boundary())),
        };
        let record = self.history.find(exchange)?;
        Ok(self
            .witness
            .engine(|engine| engine.closing(exchange, record, inherited_state))?
            .map(super::to_wire))
    }

    /// Without an importer, this member knows nothing of the mails that were created up to this time.
    fn boundary(&self) -> Timestamp {
        self.ledger.tenure().boundary().unwrap_or(Timestamp::EPOCH)
    }

    /// Lists, for [`Self::list`], the "unlogged" mails that the witness database has and the ledger lacks. Rebuilds
    /// that list whenever a snapshot or a truncation changes the ledger's edition, and never returns. The import from
    /// the previous epoch must have ended.
    pub(crate) async fn prepare_list(&self) {
        let mut ledger_changes = self.ledger.watch();
        let backoff = Backoff::new();
        loop {
            let ledger_edition = self.ledger.edition();
            match self.witness.unlogged_mails(&self.ledger).await {
                Ok(exchanges) => {
                    *self.unlogged.lock() = Some(Arc::new(UnloggedExchanges {
                        ledger_edition,
                        list_id: rand::random(),
                        exchanges,
                    }));
                    while self.ledger.edition() == ledger_edition && ledger_changes.changed().await.is_ok() {}
                }
                Err(error) => {
                    warn!(%error, "reconfiguration: failed to build the list of mails to transfer to the new members; \
                        retrying")
                }
            }
            backoff.pause().await;
        }
    }

    /// A page of the exchange IDs that this member has and the caller's log lacks. This member knows the past of all
    /// mails created after `since_millis`. Blocks on disk reads.
    pub(crate) fn list(
        &self,
        request: &ListExchangeIdsRequest,
        is_previous_epoch_gone: bool,
    ) -> Result<ListExchangeIdsResponse, Status> {
        let complete_since = match &self.importer {
            Some(importer) => {
                importer.complete_since().or(unknown_past_until(importer, is_previous_epoch_gone))
            }
            None => Some(self.boundary()),
        };
        let (complete_since, unlogged) =
            complete_since.zip(self.unlogged.lock().clone()).ok_or_else(not_ready_error)?;
        let stale_cursor_error = || {
            error::bad_field(
                "cursor",
                "malformed",
                "the pagination cursor is out of date: start again".into(),
            )
        };
        let cursor = Cursor::parse(&request.cursor, unlogged.list_id).ok_or_else(stale_cursor_error)?;
        let (ids, next_cursor) =
            self.read_page(request, cursor, &unlogged.exchanges).map_err(error::internal)?;
        if self.ledger.edition() != unlogged.ledger_edition {
            return Err(Status::aborted(
                "this server's ledger (state machine) was replaced while its mails were being listed: retry",
            ));
        }
        Ok(ListExchangeIdsResponse {
            exchanges: ids.iter().flat_map(ExchangeId::as_bytes).copied().collect(),
            cursor: next_cursor.map(|next_cursor| next_cursor.to_bytes(unlogged.list_id)).unwrap_or_default(),
            since_millis: complete_since.millis(),
        })
    }

    /// The IDs at `cursor`, and the next cursor. The list has, in this order: the exchanges that are missing from the
    /// ledger (`unlogged`), the ledger's after the log prefix that the caller has (`held`), and on request those of the
    /// history.
    fn read_page(
        &self,
        request: &ListExchangeIdsRequest,
        cursor: Cursor,
        unlogged: &[ExchangeId],
    ) -> Result<(Vec<ExchangeId>, Option<Cursor>), Error> {
        Ok(match cursor {
            Cursor::Unlogged { index } => {
                let remaining =
                    usize::try_from(index).ok().and_then(|index| unlogged.get(index..)).unwrap_or_default();
                let next = if remaining.len() > IdPage::SIZE {
                    Cursor::Unlogged { index: index + IdPage::SIZE as u64 }
                } else {
                    Cursor::Ledger { sequence: self.common_prefix_end(&request.held)? + 1 }
                };
                (remaining.iter().take(IdPage::SIZE).copied().collect(), Some(next))
            }
            Cursor::Ledger { sequence: first_sequence } => {
                let mut ids = Vec::new();
                for sequence in first_sequence..=self.ledger.last() {
                    if ids.len() >= IdPage::SIZE || sequence - first_sequence >= IdPage::SIZE as u64 {
                        return Ok((ids, Some(Cursor::Ledger { sequence })));
                    }
                    let block = self
                        .ledger
                        .block_once(sequence)?
                        .ok_or(Error::Invalid("a log entry is missing from the ledger (state machine)"))?;
                    ids.extend(block.leaves.iter().map(|leaf| leaf.exchange));
                }
                (ids, request.with_earlier_epochs.then_some(Cursor::History { from: IdPage::FIRST }))
            }
            Cursor::History { from } => {
                let page = self.history.store().map(|store| store.exchange_ids(&from)).transpose()?;
                let IdPage { ids, next } = page.unwrap_or_default();
                (ids, next.map(|from| Cursor::History { from }))
            }
        })
    }

    /// The last sequence of the longest of `prefixes` that this ledger has too, or 0. They are prefixes of the caller's
    /// log, longest first.
    fn common_prefix_end(&self, prefixes: &[LogPrefix]) -> Result<u64, Error> {
        for LogPrefix { sequence, log_root } in prefixes.iter().take(MAX_PREFIXES) {
            if self
                .ledger
                .block(*sequence)?
                .is_some_and(|block| block.log_root.as_bytes()[..] == log_root[..])
            {
                return Ok(*sequence);
            }
        }
        Ok(0)
    }
}

/// The fallback for a mail on which the import has no answer. Returns the epoch's start if this member can no longer
/// learn about the mails until then: the previous epoch is gone, or the import is complete and no repair is under way.
fn unknown_past_until(importer: &StateImporter, is_previous_epoch_gone: bool) -> Option<Timestamp> {
    let is_under_repair = importer.history.verdicts_before(importer.epoch()).is_none();
    (is_previous_epoch_gone || importer.are_complete() && !is_under_repair).then_some(importer.epoch_start)
}

fn not_ready_error() -> Status {
    Status::aborted(
        "this server is still indexing its mails for transfer to the new cluster configuration: retry",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reconfiguration::state_transfer::import::is_transient;

    #[test]
    fn cursors_count_only_for_their_own_list() {
        let from = ExchangeId::new([7; 32]);
        let ledger = Cursor::Ledger { sequence: 9 };
        for cursor in [Cursor::Unlogged { index: 3 }, ledger, Cursor::History { from }] {
            let bytes = cursor.to_bytes(1);
            assert_eq!([1, 2].map(|list_id| Cursor::parse(&bytes, list_id)), [Some(cursor), None]);
            assert_eq!(Cursor::parse(&bytes[..bytes.len() - 1], 1), None);
        }
    }

    #[test]
    fn an_importer_waits_for_an_unready_member_but_not_for_a_dead_one() {
        assert!(is_transient(&not_ready_error()));
        assert!(!is_transient(&Status::unavailable("connection refused")));
    }
}
