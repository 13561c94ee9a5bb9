//! A member of the old epoch reports its state to the new members.

use std::sync::Arc;

use fairpost_api::v1::{GetClosingResponse, ListExchangeIdsRequest, ListExchangeIdsResponse, LogPrefix};
use fairpost_proto::ids::{ExchangeId, Timestamp};
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tonic::Status;
use tracing::warn;

use super::{Error, StateImporter};
use crate::ledger::PreviousEpochState as _;
use crate::members::error;
use crate::reconfiguration::backoff::Backoff;
use crate::signing::persistent_state::PreviousEpochMailState;
use crate::store::{IdPage, Ledger};
use crate::{history_replication, signing};

/// The most prefixes in a request that are looked at.
const PREFIXES: usize = 64;

/// Exports a frozen member's state to the next epoch. Clones share the same state.
#[derive(Clone)]
pub struct StateExporter {
    ledger: Ledger,
    witness: signing::SigningHandle,
    history: history_replication::HistoryReplicator,
    /// Present if this member's own epoch began by state transfer.
    inheritance: Option<Arc<StateImporter>>,
    outside: Arc<Mutex<Option<Arc<Outside>>>>,
}

/// The exchanges that the witness store knows and the ledger does not.
struct Outside {
    /// Of the ledger.
    edition: u64,
    /// Tells the cursors into this from those of an earlier start or edition.
    name: u64,
    exchanges: Vec<ExchangeId>,
}

/// Where a page of the list begins. The parts follow each other in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cursor {
    Outside { place: u64 },
    Ledger { sequence: u64 },
    History { from: ExchangeId },
    Claims { from: ExchangeId },
}

impl Cursor {
    fn to_bytes(self, name: u64) -> Vec<u8> {
        let (part, position): (u8, &[u8]) = match &self {
            Self::Outside { place } => (0, &place.to_be_bytes()),
            Self::Ledger { sequence } => (1, &sequence.to_be_bytes()),
            Self::History { from } => (2, from.as_bytes()),
            Self::Claims { from } => (3, from.as_bytes()),
        };
        [&name.to_be_bytes()[..], &[part], position].concat()
    }

    fn parse(bytes: &[u8], name: u64) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self::Outside { place: 0 });
        }
        let (part, position) = bytes.strip_prefix(&name.to_be_bytes())?.split_first()?;
        let number = || position.try_into().ok().map(u64::from_be_bytes);
        Some(match part {
            0 => Self::Outside { place: number()? },
            1 => Self::Ledger { sequence: number()? },
            2 => Self::History { from: ExchangeId::from_slice(position)? },
            3 => Self::Claims { from: ExchangeId::from_slice(position)? },
            _ => return None,
        })
    }
}

/// Whether an honest member's page at this cursor lists its history.
pub(super) fn lists_history(cursor: &[u8]) -> bool {
    let parsed = cursor.first_chunk().and_then(|name| Cursor::parse(cursor, u64::from_be_bytes(*name)));
    matches!(parsed, Some(Cursor::History { .. } | Cursor::Claims { .. }))
}

impl StateExporter {
    pub fn new(
        ledger: Ledger,
        witness: signing::SigningHandle,
        history: history_replication::HistoryReplicator,
        inheritance: Option<Arc<StateImporter>>,
    ) -> Self {
        Self { ledger, witness, history, inheritance, outside: Arc::default() }
    }

    /// This member's closing (final report) for an exchange. `has_given_up` says that the previous epoch is no longer
    /// expected to answer.
    pub async fn closing(
        &self,
        exchange: ExchangeId,
        has_given_up: bool,
    ) -> Result<GetClosingResponse, Status> {
        if let Some(inheritance) = self.inheritance.as_ref().filter(|it| !has_given_up && !it.are_complete())
        {
            Arc::clone(inheritance).consult(exchange).await;
        }
        let own = self.clone();
        let closing = spawn_blocking(move || own.read_closing(&exchange, has_given_up)).await;
        closing.map_err(error::internal)?.map_err(error::internal)?.ok_or_else(not_inherited)
    }

    fn read_closing(
        &self,
        exchange: &ExchangeId,
        has_given_up: bool,
    ) -> Result<Option<GetClosingResponse>, Error> {
        let inherited = match &self.inheritance {
            Some(inheritance) => inheritance
                .known(exchange)?
                .or(unknown_until(inheritance, has_given_up).map(PreviousEpochMailState::nothing)),
            None => {
                let kept = self.ledger.tenure().claimed_before();
                Some(PreviousEpochMailState {
                    is_blocked: kept.has(exchange)?,
                    ..PreviousEpochMailState::nothing(kept.since)
                })
            }
        };
        let record = self.history.find(exchange)?;
        Ok(self.witness.engine(|engine| engine.closing(exchange, record, inherited))?.map(super::to_wire))
    }

    /// Keeps the index that [`Self::list`] needs up to date, for as long as it is polled. The import from the previous
    /// epoch must have ended.
    pub async fn prepare_list(&self) {
        let (mut changed, pauses) = (self.ledger.watch(), Backoff::new());
        loop {
            let edition = self.ledger.edition();
            match self.witness.unlogged_mails(&self.ledger).await {
                Ok(exchanges) => {
                    *self.outside.lock() =
                        Some(Arc::new(Outside { edition, name: rand::random(), exchanges }));
                    while self.ledger.edition() == edition && changed.changed().await.is_ok() {}
                }
                Err(error) => {
                    warn!(%error, "reconfiguration: failed to build the list of mails to transfer to the new members; \
                        retrying")
                }
            }
            pauses.pause().await;
        }
    }

    /// A page of the exchanges that this member knows beyond the caller's log. It blocks.
    pub fn list(
        &self,
        request: &ListExchangeIdsRequest,
        has_given_up: bool,
    ) -> Result<ListExchangeIdsResponse, Status> {
        let since = match &self.inheritance {
            Some(inheritance) => inheritance.complete_since().or(unknown_until(inheritance, has_given_up)),
            None => Some(self.ledger.tenure().claimed_before().since),
        };
        let (since, outside) = since.zip(self.outside.lock().clone()).ok_or_else(not_inherited)?;
        let outdated = || {
            error::bad_field(
                "cursor",
                "malformed",
                "the pagination cursor is out of date: start again".into(),
            )
        };
        let cursor = Cursor::parse(&request.cursor, outside.name).ok_or_else(outdated)?;
        let (ids, next) = self.page(request, cursor, &outside.exchanges).map_err(error::internal)?;
        if self.ledger.edition() != outside.edition {
            return Err(Status::aborted(
                "this server's ledger (state machine) was replaced while its mails were being listed: retry",
            ));
        }
        Ok(ListExchangeIdsResponse {
            exchanges: ids.iter().flat_map(ExchangeId::as_bytes).copied().collect(),
            cursor: next.map(|next| next.to_bytes(outside.name)).unwrap_or_default(),
            since_millis: since.millis(),
        })
    }

    fn page(
        &self,
        request: &ListExchangeIdsRequest,
        cursor: Cursor,
        outside: &[ExchangeId],
    ) -> Result<(Vec<ExchangeId>, Option<Cursor>), Error> {
        Ok(match cursor {
            Cursor::Outside { place } => {
                let rest =
                    usize::try_from(place).ok().and_then(|place| outside.get(place..)).unwrap_or_default();
                let next = if rest.len() > IdPage::SIZE {
                    Cursor::Outside { place: place + IdPage::SIZE as u64 }
                } else {
                    Cursor::Ledger { sequence: self.shared_until(&request.held)? + 1 }
                };
                (rest.iter().take(IdPage::SIZE).copied().collect(), Some(next))
            }
            Cursor::Ledger { sequence: first } => {
                let mut ids = Vec::new();
                for sequence in first..=self.ledger.last() {
                    if ids.len() >= IdPage::SIZE || sequence - first >= IdPage::SIZE as u64 {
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
                (
                    ids,
                    Some(
                        next.map_or(Cursor::Claims { from: IdPage::FIRST }, |from| Cursor::History { from }),
                    ),
                )
            }
            Cursor::Claims { from } => {
                let IdPage { ids, next } =
                    IdPage::of(self.ledger.tenure().claimed_before().exchanges(&from)?)?;
                (ids, next.map(|from| Cursor::Claims { from }))
            }
        })
    }

    /// The last entry of the longest of these logs that is a prefix of the ledger's.
    fn shared_until(&self, held: &[LogPrefix]) -> Result<u64, Error> {
        for LogPrefix { sequence, log_root } in held.iter().take(PREFIXES) {
            if self.ledger.block(*sequence)?.is_some_and(|own| own.log_root.as_bytes()[..] == log_root[..]) {
                return Ok(*sequence);
            }
        }
        Ok(0)
    }
}

/// A member that lacks the epoch before its own says so once nobody will tell it any more: that epoch is given up, or
/// the member has inherited all of it, and has lost its history since.
fn unknown_until(inheritance: &StateImporter, has_given_up: bool) -> Option<Timestamp> {
    let is_under_repair = inheritance.history.verdicts_before(inheritance.epoch()).is_none();
    (has_given_up || inheritance.are_complete() && !is_under_repair).then_some(inheritance.begins)
}

fn not_inherited() -> Status {
    Status::aborted(
        "this server is still indexing its mails for transfer to the new cluster configuration: retry",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_count_only_for_their_own_list() {
        let from = ExchangeId::new([7; 32]);
        let ledger = Cursor::Ledger { sequence: 9 };
        for cursor in
            [Cursor::Outside { place: 3 }, ledger, Cursor::History { from }, Cursor::Claims { from }]
        {
            let bytes = cursor.to_bytes(1);
            assert_eq!([1, 2].map(|name| Cursor::parse(&bytes, name)), [Some(cursor), None]);
            assert_eq!(Cursor::parse(&bytes[..bytes.len() - 1], 1), None);
        }
    }
}
