//! Paginated listing of the ledger's exchanges.
//!
//! A page scans a bounded number of leaves, however few match the filter; it may then end early and return a cursor.
//! The cursor is the position after the last scanned leaf, and stays valid because the log is append-only.

use fairpost_api::v1::{ExchangeStage, ExchangeSummary, ListExchangesRequest, ListExchangesResponse};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Timestamp, Verdict};
use tonic::Status;

use super::{AuditDataSources, code};
use crate::api::error::{bad_field, internal};
use crate::ledger::{AppliedEntryRecord, MailOutcomeLookup as _};
use crate::signing::vote_tally::Tally;

/// The most exchanges in an answer.
const MOST: u32 = 1000;
/// The most leaves that one answer looks at.
const LOOKED_AT: usize = 8192;

pub(super) struct ListQuery {
    /// The entry's sequence and the leaf's index at which to resume.
    from: Option<(u64, u32)>,
    limit: usize,
    undecided: bool,
    verdict: Option<Verdict>,
    since: u64,
    until: Option<u64>,
}

impl ListQuery {
    pub(super) fn parse(request: &ListExchangesRequest) -> Result<Self, Status> {
        let from = match request.cursor.as_slice() {
            [] => None,
            cursor => Some(read_cursor(cursor).ok_or_else(|| {
                bad_field(
                    "cursor",
                    "malformed",
                    "invalid cursor: pass the one from the previous response".to_owned(),
                )
            })?),
        };
        if !(1..=MOST).contains(&request.limit) {
            let message = format!("the page size must be 1 to {MOST} mails, not {}", request.limit);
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
            from,
            limit: request.limit as usize,
            undecided: request.undecided,
            verdict,
            since: request.since_millis,
            until: Some(request.until_millis).filter(|until| *until > 0),
        })
    }

    fn is_after(&self, time: Timestamp) -> bool {
        self.until.is_some_and(|until| time.millis() >= until)
    }
}

fn read_cursor(bytes: &[u8]) -> Option<(u64, u32)> {
    let (sequence, place) = bytes.split_first_chunk::<8>()?;
    Some((u64::from_be_bytes(*sequence), u32::from_be_bytes(place.try_into().ok()?)))
}

fn write_cursor(sequence: u64, place: u32) -> Vec<u8> {
    [&sequence.to_be_bytes()[..], &place.to_be_bytes()].concat()
}

pub(super) fn page(source: &AuditDataSources, asked: &ListQuery) -> Result<ListExchangesResponse, Status> {
    let (mut sequence, mut skip) = match asked.from {
        Some((sequence, place)) => (sequence, place),
        None => {
            let reached = |block: &AppliedEntryRecord| block.time.millis() >= asked.since;
            (source.ledger.first_entry(reached).map_err(internal)?, 0)
        }
    };
    let (mut exchanges, mut looked_at) = (Vec::new(), 0);
    while let Some(block) = source.ledger.block(sequence).map_err(internal)? {
        if asked.is_after(block.time) {
            return Ok(ListExchangesResponse { exchanges, cursor: Vec::new() });
        }
        let tally = source.witness.tally(&block).map_err(internal)?;
        let first = block.log_size.saturating_sub(block.leaves.len() as u64);
        for (leaf, place) in block.leaves.iter().zip(0_u32..).skip(skip as usize) {
            if exchanges.len() >= asked.limit || looked_at >= LOOKED_AT {
                return Ok(ListExchangesResponse { exchanges, cursor: write_cursor(sequence, place) });
            }
            looked_at += 1;
            if let Some(mut found) = summary(source, asked, leaf, &tally, place)? {
                found.index = first.saturating_add(u64::from(place));
                exchanges.push(found);
            }
        }
        // An entry that decided nothing costs a look as well.
        looked_at += usize::from(block.leaves.is_empty());
        (sequence, skip) = (sequence.saturating_add(1), 0);
    }
    Ok(ListExchangesResponse { exchanges, cursor: Vec::new() })
}

/// The exchange in a line, if it is asked for and this leaf is its last.
fn summary(
    source: &AuditDataSources,
    asked: &ListQuery,
    leaf: &Leaf,
    tally: &Tally,
    place: u32,
) -> Result<Option<ExchangeSummary>, Status> {
    if asked.verdict.is_some_and(|verdict| verdict != leaf.verdict) {
        return Ok(None);
    }
    let standing = source.ledger.standing(&leaf.exchange).map_err(internal)?;
    if standing.is_none_or(|standing| standing.round != leaf.round) {
        return Ok(None);
    }
    let token = source.ledger.token(&leaf.exchange, leaf.verdict).map_err(internal)?;
    let stage = match (token, tally.releasable(place as usize)) {
        (Some(_), _) => ExchangeStage::Decided,
        (None, Some(_)) => ExchangeStage::Certified,
        (None, None) => ExchangeStage::Recorded,
    };
    if asked.undecided && stage != ExchangeStage::Recorded {
        return Ok(None);
    }
    let exchange = source.ledger.exchange_in(&leaf.exchange, leaf.round).map_err(internal)?;
    let dropped = exchange.and_then(|exchange| exchange.dropped);
    Ok(Some(ExchangeSummary {
        exchange: leaf.exchange.as_bytes().to_vec(),
        index: 0,
        round: leaf.round.get(),
        verdict: code(leaf.verdict),
        recorded_millis: leaf.time.millis(),
        stage: stage.into(),
        dropped_millis: dropped.map_or(0, Timestamp::millis),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_comes_back_and_others_are_refused() {
        assert_eq!(read_cursor(&write_cursor(7, 3)), Some((7, 3)));
        assert_eq!(read_cursor(&write_cursor(u64::MAX, u32::MAX)), Some((u64::MAX, u32::MAX)));
        for wrong in [&[0; 11][..], &[0; 13], b"x"] {
            assert_eq!(read_cursor(wrong), None);
        }
        let asked = |limit, verdict, cursor: &[u8]| {
            let cursor = cursor.to_vec();
            ListQuery::parse(&ListExchangesRequest { limit, verdict, cursor, ..Default::default() }).is_ok()
        };
        assert!(asked(1, 0, b"") && asked(MOST, 4, &write_cursor(1, 0)));
        assert!(!asked(0, 0, b"") && !asked(MOST + 1, 0, b"") && !asked(1, 5, b"") && !asked(1, 0, b"x"));
    }
}
