//! Paginated listing of the ledger's exchanges.
//!
//! A page scans a bounded number of leaves, however few match the filter; it may then end early and return a cursor.
//! The cursor is the position after the last scanned leaf, and stays valid because the log is append-only.

use fairpost_api::v1::{ExchangeStage, ExchangeSummary, ListExchangesRequest, ListExchangesResponse};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Timestamp, Verdict};
use fairpost_witness::ledger::{AppliedEntryRecord, MailOutcomeLookup as _};
use fairpost_witness::signing::vote_tally::Tally;
use tonic::Status;

use super::verdict_code;
use crate::members::error::{bad_field, internal};
use crate::signing::{self, SigningHandle};
use crate::store::Ledger;

const MAX_PAGE_SIZE: u32 = 1000;
const MAX_SCANNED_LEAVES: usize = 8192;

pub(super) struct ListQuery {
    /// The entry's sequence and the leaf's index at which to resume.
    cursor: Option<(u64, u32)>,
    limit: usize,
    max_scanned_leaves: usize,
    only_undecided: bool,
    verdict: Option<Verdict>,
    since_millis: u64,
    until_millis: Option<u64>,
}

impl ListQuery {
    pub(super) fn parse(request: &ListExchangesRequest) -> Result<Self, Status> {
        let cursor = match request.cursor.as_slice() {
            [] => None,
            cursor => Some(read_cursor(cursor).ok_or_else(|| {
                bad_field(
                    "cursor",
                    "malformed",
                    "invalid cursor: pass the one from the previous response".to_owned(),
                )
            })?),
        };
        if !(1..=MAX_PAGE_SIZE).contains(&request.limit) {
            let message = format!("the page size must be 1 to {MAX_PAGE_SIZE} mails, not {}", request.limit);
            return Err(bad_field("limit", "out_of_range", message));
        }
        let verdict = match request.verdict {
            0 => None,
            number => {
                let verdict = u8::try_from(number).ok().and_then(Verdict::from_code);
                let message =
                    || format!("the verdict filter must be 1 to 4, or 0 for all mail outcomes, not {number}");
                Some(verdict.ok_or_else(|| bad_field("verdict", "out_of_range", message()))?)
            }
        };
        Ok(Self {
            cursor,
            limit: request.limit as usize,
            max_scanned_leaves: MAX_SCANNED_LEAVES,
            only_undecided: request.undecided,
            verdict,
            since_millis: request.since_millis,
            until_millis: Some(request.until_millis).filter(|until| *until > 0),
        })
    }

    pub(super) const fn is_first_page(&self) -> bool {
        self.cursor.is_none()
    }

    fn is_past_time_range(&self, time: Timestamp) -> bool {
        self.until_millis.is_some_and(|until| time.millis() >= until)
    }
}

/// Counts the mails that a quorum has certified outside the log, unless the ledger lists them as decided too.
pub(super) fn count_unlisted(ledger: &Ledger, witness: &SigningHandle) -> Result<u64, signing::Error> {
    let mut count = 0;
    for exchange in witness.bundled_exchanges()? {
        let token = ledger.standing(&exchange)?.map(|outcome| ledger.token(&exchange, outcome.verdict));
        count += u64::from(token.transpose()?.flatten().is_none());
    }
    Ok(count)
}

fn read_cursor(bytes: &[u8]) -> Option<(u64, u32)> {
    let (sequence, leaf_index) = bytes.split_first_chunk::<8>()?;
    Some((u64::from_be_bytes(*sequence), u32::from_be_bytes(leaf_index.try_into().ok()?)))
}

fn write_cursor(sequence: u64, leaf_index: u32) -> Vec<u8> {
    [&sequence.to_be_bytes()[..], &leaf_index.to_be_bytes()].concat()
}

pub(super) fn read_page(
    ledger: &Ledger,
    query: &ListQuery,
    read_tally: impl Fn(&AppliedEntryRecord) -> Result<Tally, Status>,
) -> Result<ListExchangesResponse, Status> {
    let (mut sequence, mut leaves_to_skip) = match query.cursor {
        Some((sequence, leaf_index)) => (sequence, leaf_index),
        None => {
            let is_recent_enough =
                |entry_record: &AppliedEntryRecord| entry_record.time.millis() >= query.since_millis;
            (ledger.first_entry(is_recent_enough).map_err(internal)?, 0)
        }
    };
    let mut exchanges = Vec::new();
    let mut scanned_leaves = 0;
    while let Some(entry_record) = ledger.block(sequence).map_err(internal)? {
        if query.is_past_time_range(entry_record.time) {
            return Ok(ListExchangesResponse { exchanges, cursor: Vec::new() });
        }
        if scanned_leaves >= query.max_scanned_leaves {
            return Ok(ListExchangesResponse { exchanges, cursor: write_cursor(sequence, leaves_to_skip) });
        }
        let tally = read_tally(&entry_record)?;
        let first_leaf_index = entry_record.log_size.saturating_sub(entry_record.leaves.len() as u64);
        for (leaf, leaf_index) in entry_record.leaves.iter().zip(0_u32..).skip(leaves_to_skip as usize) {
            if exchanges.len() >= query.limit || scanned_leaves >= query.max_scanned_leaves {
                return Ok(ListExchangesResponse { exchanges, cursor: write_cursor(sequence, leaf_index) });
            }
            scanned_leaves += 1;
            if let Some(mut summary) = summarize(ledger, query, leaf, &tally, leaf_index)? {
                summary.index = first_leaf_index.saturating_add(u64::from(leaf_index));
                exchanges.push(summary);
            }
        }
        // An entry without leaves costs a read too, so it counts as one leaf.
        scanned_leaves += usize::from(entry_record.leaves.is_empty());
        (sequence, leaves_to_skip) = (sequence.saturating_add(1), 0);
    }
    Ok(ListExchangesResponse { exchanges, cursor: Vec::new() })
}

/// Summarizes the leaf's exchange, if it matches the query and the leaf is from its latest round.
fn summarize(
    ledger: &Ledger,
    query: &ListQuery,
    leaf: &Leaf,
    tally: &Tally,
    leaf_index: u32,
) -> Result<Option<ExchangeSummary>, Status> {
    if query.verdict.is_some_and(|verdict| verdict != leaf.verdict) {
        return Ok(None);
    }
    let latest_outcome = ledger.standing(&leaf.exchange).map_err(internal)?;
    if latest_outcome.is_none_or(|latest_outcome| latest_outcome.round != leaf.round) {
        return Ok(None);
    }
    let token = ledger.token(&leaf.exchange, leaf.verdict).map_err(internal)?;
    let stage = match (token, tally.releasable_leaf(leaf_index as usize)) {
        (Some(_), _) => ExchangeStage::Decided,
        (None, Some(_)) => ExchangeStage::Certified,
        (None, None) => ExchangeStage::Recorded,
    };
    if query.only_undecided && stage != ExchangeStage::Recorded {
        return Ok(None);
    }
    let record = ledger.exchange_in(&leaf.exchange, leaf.round).map_err(internal)?;
    let evidence_deleted_at = record.and_then(|exchange| exchange.dropped);
    Ok(Some(ExchangeSummary {
        exchange: leaf.exchange.as_bytes().to_vec(),
        index: 0,
        round: leaf.round.get(),
        verdict: verdict_code(leaf.verdict),
        recorded_millis: leaf.time.millis(),
        stage: stage.into(),
        dropped_millis: evidence_deleted_at.map_or(0, Timestamp::millis),
    }))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use fairpost_witness::ledger::{AppliedEntry, LedgerState};

    use super::*;
    use crate::testing::{OpenLedger as _, TestSigners, after};

    #[test]
    fn a_cursor_round_trips_and_malformed_ones_are_rejected() {
        assert_eq!(read_cursor(&write_cursor(7, 3)), Some((7, 3)));
        assert_eq!(read_cursor(&write_cursor(u64::MAX, u32::MAX)), Some((u64::MAX, u32::MAX)));
        for malformed in [&[0; 11][..], &[0; 13], b"x"] {
            assert_eq!(read_cursor(malformed), None);
        }
        let parses = |limit, verdict, cursor: &[u8]| {
            let cursor = cursor.to_vec();
            ListQuery::parse(&ListExchangesRequest { limit, verdict, cursor, ..Default::default() }).is_ok()
        };
        assert!(parses(1, 0, b"") && parses(MAX_PAGE_SIZE, 4, &write_cursor(1, 0)));
        assert!(!parses(0, 0, b"") && !parses(MAX_PAGE_SIZE + 1, 0, b""));
        assert!(!parses(1, 5, b"") && !parses(1, 0, b"x"));
    }

    #[tokio::test]
    async fn entries_without_leaves_end_a_page_at_the_scan_limit() {
        let directory = tempfile::tempdir().unwrap();
        let ledger = TestSigners::new().ledger(directory.path());
        for sequence in 1..=4 {
            let mut state = LedgerState { sequence, time: after(sequence), ..ledger.state() };
            let block = state.finish_block(sequence, vec![]);
            let applied = AppliedEntry { state, outcomes: vec![], block, exchanges: vec![], nodes: vec![] };
            ledger.commit(Bytes::from_static(b"position"), None, Some(&applied)).await.unwrap();
        }
        let next_cursor = |sequence| {
            let request =
                ListExchangesRequest { limit: 1, cursor: write_cursor(sequence, 0), ..Default::default() };
            let query = ListQuery { max_scanned_leaves: 2, ..ListQuery::parse(&request).unwrap() };
            read_cursor(&read_page(&ledger, &query, |entry| Ok(Tally::new(entry.clone()))).unwrap().cursor)
        };
        assert_eq!([1, 3].map(next_cursor), [Some((3, 0)), None]);
    }
}
