//! Detects equivocation: a leader that signed two entries for the same term and sequence number.
//!
//! Raft identifies entries by term and index only, and silently ignores a second entry for the same position. But entry
//! headers are signed, so two of them prove misconduct. An entry for an occupied position is therefore compared with
//! the stored one, and every entry is compared with those truncated from this server's log.
//!
//! # Guarantees
//!
//! Only two different headers with the same signer, term and sequence number are reported; the receiver must verify the
//! signatures (`only_two_headers_of_one_signer_and_position_are_reported`). In the common case of appending to the log,
//! nothing is read.

use std::sync::Arc;

use fairpost_proto::cose::Signed;
use fairpost_proto::log_entry::{self, EntryHeader};
use openraft::EntryPayload;

use super::log_store::{Error, LogStore, is_equivocation};
use super::types::Entry;

/// Called with the headers of two different entries for the same term and sequence.
pub(crate) type EquivocationCallback = Arc<dyn Fn([Signed<EntryHeader>; 2]) + Send + Sync>;

/// Finds the first of these entries that conflicts with a stored or truncated entry of the same leader, and returns
/// both headers.
pub(super) fn find(log: &LogStore, entries: &[Entry]) -> Result<Option<[Signed<EntryHeader>; 2]>, Error> {
    for entry in entries {
        if let Some(headers) = log.find_truncated_conflict(entry) {
            return Ok(Some(headers));
        }
        let Some(stored_entry) = log.entry_at(entry.log_id.index)? else { continue };
        if let Some(headers) = conflicting_headers(&stored_entry, entry) {
            return Ok(Some(headers));
        }
    }
    Ok(None)
}

fn conflicting_headers(stored_entry: &Entry, incoming_entry: &Entry) -> Option<[Signed<EntryHeader>; 2]> {
    let (EntryPayload::Normal(stored), EntryPayload::Normal(incoming)) =
        (&stored_entry.payload, &incoming_entry.payload)
    else {
        return None;
    };
    if stored.0 == incoming.0 {
        return None;
    }
    let (first, second) = (log_entry::head(&stored.0)?, log_entry::head(&incoming.0)?);
    is_equivocation(&first, &second).then_some([first, second])
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use fairpost_proto::ids::Verdict;
    use fairpost_witness::ledger::LedgerState;
    use openraft::CommittedLeaderId;
    use openraft::storage::RaftLogStorageExt as _;

    use super::super::log_size::LogRetention;
    use super::super::tests::mocks::{fixed_clock, open};
    use super::super::types::{LogId, Proposal};
    use super::*;
    use crate::store::{DatabaseKind, Writer};
    use crate::testing::{LedgerMessages, TestSigners, after};

    #[tokio::test]
    async fn only_two_headers_of_one_signer_and_position_are_reported() {
        let world = TestSigners::new();
        let at = |index, bytes: Vec<u8>| {
            let log_id = LogId::new(CommittedLeaderId::new(1, 1), index);
            Entry { log_id, payload: EntryPayload::Normal(Proposal(Bytes::from(bytes))) }
        };
        let entry = |leader, seconds| {
            let command = world.command(1, Verdict::Released);
            world.entry(leader, &LedgerState::empty(), after(seconds), &[command])
        };
        let folder = tempfile::tempdir().unwrap();
        let db = open(&folder.path().join("log"), LogStore::COLUMNS).await;
        let (writer, _) = Writer::start(db.clone(), DatabaseKind::Log, |_| {}).unwrap();
        let mut log = LogStore::open(db, writer, fixed_clock(1), LogRetention::default()).unwrap();
        let blank = Entry { payload: EntryPayload::Blank, ..at(0, vec![]) };
        log.blocking_append([blank.clone(), at(1, entry(0, 10)), at(2, vec![7])]).await.unwrap();

        let equivocation = |entries: &[Entry]| find(&log, entries).unwrap();
        let harmless = [
            at(0, entry(0, 11)),
            at(1, entry(0, 10)),
            at(1, entry(2, 11)),
            at(1, vec![7]),
            at(2, entry(0, 11)),
            at(3, entry(0, 11)),
        ];
        assert!(
            equivocation(&harmless).is_none(),
            "blank, identical, other signer, malformed and new entries are no equivocation"
        );
        let [stored, incoming] = equivocation(&[blank, at(1, entry(0, 11))]).unwrap();
        assert_eq!((stored.payload().time, incoming.payload().time), (after(10), after(11)));
    }
}
