//! Truncates the Raft log to recover from a fork ([`crate::recovery::log_fork`]).
//!
//! # Guarantees
//!
//! The plan, the entries and the end of the log change atomically ([`LogStore::cut`]). Truncated entries still prove
//! equivocation by a leader that signs another entry for the same position ([`LogStore::find_truncated_conflict`]).

use std::collections::HashMap;

use bytes::Bytes;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{KeyId, Span, Timestamp};
use fairpost_proto::log_entry::{self, EntryHeader};
use openraft::EntryPayload;

use super::{
    ENTRIES, ENTRIES_END_KEY, Error, LogStore, META, PURGED_KEY, TRUNCATED_HEADERS, TRUNCATION_PLAN_KEY,
    VOTE_KEY, corruption_error, put_committed, read_entry,
};
use crate::consensus::codec::Encode as _;
use crate::consensus::log_id_encoding;
use crate::consensus::types::{Entry, LogId, Vote};
use crate::store::{Database, Durability, ScanOrder, WriteOps};

/// When this server last restarted by itself to truncate a fork, in Unix milliseconds.
const TRUNCATION_RESTART_KEY: &str = "truncation restart";

/// An entry's signer, term and sequence.
type EntrySlot = (KeyId, u64, u64);

#[derive(Debug, Default)]
pub(super) struct HeadersOfTruncatedEntries(HashMap<EntrySlot, Signed<EntryHeader>>);

impl HeadersOfTruncatedEntries {
    pub(super) fn read(db: &Database) -> Result<Self, Error> {
        let mut headers = HashMap::new();
        for row in db.range(TRUNCATED_HEADERS, &[], None, ScanOrder::Ascending)? {
            if let Ok(header) = Signed::parse(&row?.1) {
                headers.insert(entry_slot(&header), header);
            }
        }
        Ok(Self(headers))
    }
}

fn entry_slot(header: &Signed<EntryHeader>) -> EntrySlot {
    (*header.signer(), header.payload().term, header.payload().sequence)
}

/// Whether these are two different headers from one leader for the same term and sequence.
pub(in crate::consensus) fn is_equivocation(
    first: &Signed<EntryHeader>,
    second: &Signed<EntryHeader>,
) -> bool {
    entry_slot(first) == entry_slot(second) && first.digest() != second.digest()
}

impl LogStore {
    /// Durably schedules a truncation to the ledger entry with this sequence for the next restart.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub(crate) async fn plan(&self, sequence: u64) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.put(
            META,
            TRUNCATION_PLAN_KEY,
            sequence.encode().map_err(|source| corruption_error(TRUNCATION_PLAN_KEY, source))?,
        );
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// The sequence of the ledger entry to which a truncation is scheduled, if any.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub(crate) fn planned(&self) -> Result<Option<u64>, Error> {
        self.meta(TRUNCATION_PLAN_KEY)
    }

    /// Durably records that this server restarts now to truncate a fork.
    pub(crate) async fn record_truncation_restart(&self) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.put(META, TRUNCATION_RESTART_KEY, (self.clock)().millis().to_be_bytes().to_vec());
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// How far the last such restart is from now, in either direction: a clock that was far ahead then must not prevent
    /// restarts until it gets there again.
    pub(crate) fn since_truncation_restart(&self) -> Result<Option<Span>, Error> {
        let restarted_at = self.meta(TRUNCATION_RESTART_KEY)?.and_then(Timestamp::from_millis);
        Ok(restarted_at.map(|restarted_at| restarted_at.distance((self.clock)())))
    }

    /// Whether entries after this position (in the state machine's encoding) were purged, so that the state machine
    /// cannot continue from this log.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub(crate) fn is_purged_after(&self, position: Vec<u8>) -> Result<bool, Error> {
        let position = LogId::decode(position).map_err(|source| corruption_error("position", source))?;
        Ok(self.meta::<LogId>(PURGED_KEY)? > Some(position))
    }

    /// Cancels the scheduled truncation.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub(crate) async fn drop_plan(&self) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.delete(META, TRUNCATION_PLAN_KEY);
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// The proposal in the entry at `index`; `None` if the entry is missing or internal to Raft.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub(crate) fn proposal(&self, index: u64) -> Result<Option<Bytes>, Error> {
        Ok(match self.entry_at(index)?.map(|entry| entry.payload) {
            Some(EntryPayload::Normal(proposal)) => Some(proposal.0),
            _ => None,
        })
    }

    /// The position (in the state machine's encoding) at which the log would end if truncated after `index` or, without
    /// an index, before the first proposal. `None` if that entry is no longer stored.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub(crate) fn position(&self, index: Option<u64>) -> Result<Option<Bytes>, Error> {
        let end = self.end_after_truncation(index)?;
        end.map(|id| id.encode().map_err(|source| corruption_error("position", source))).transpose()
    }

    /// The last log ID that remains if the log is truncated after `index` or, without one, before the first proposal.
    fn end_after_truncation(&self, index: Option<u64>) -> Result<Option<LogId>, Error> {
        let purged: Option<LogId> = self.meta(PURGED_KEY)?;
        let Some(index) = index else {
            if let Some(era_start) = purged.filter(log_id_encoding::is_era_start) {
                return Ok(Some(era_start));
            }
            let mut last = None;
            // Read the entries one by one, since the whole log may not fit in memory.
            for row in self.db.range(ENTRIES, &[], None, ScanOrder::Ascending)? {
                let (key, value) = row?;
                let index = u64::decode(key).map_err(|source| corruption_error("an index", source))?;
                let entry = read_entry(index, value)?;
                if matches!(entry.payload, EntryPayload::Normal(_)) {
                    break;
                }
                last = Some(entry.log_id);
            }
            return Ok(last.filter(|_| purged.is_none()));
        };
        match purged {
            Some(purged) if purged.index >= index => Ok(Some(purged)),
            _ => Ok(self.entry_at(index)?.map(|entry| entry.log_id)),
        }
    }

    /// Truncates the log after the [`LogStore::position`] of `index`, and clears the plan. Returns the number of
    /// entries removed. This node's vote is kept, but no longer makes it leader.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub(crate) async fn cut(&self, index: Option<u64>) -> Result<usize, Error> {
        let mut ops = WriteOps::new();
        ops.delete(META, TRUNCATION_PLAN_KEY);
        let end = self.end_after_truncation(index)?;
        let from = end.map_or(0, |end| end.index.saturating_add(1));
        let count = self.truncate_from(from, &mut ops)?;
        let committed = end.min(*self.committed.lock());
        put_committed(&mut ops, committed)?;
        if let Some(mut vote) = self.meta::<Vote>(VOTE_KEY)? {
            vote.committed = false;
            ops.put(META, VOTE_KEY, vote.encode().map_err(|source| corruption_error(VOTE_KEY, source))?);
        }
        self.size.lock().truncate(from);
        self.writer.write(ops, Durability::Synced).await?;
        *self.committed.lock() = committed;
        self.reload_truncated_headers()?;
        Ok(count)
    }

    pub(super) fn reload_truncated_headers(&self) -> Result<(), Error> {
        *self.truncated_headers.write() = HeadersOfTruncatedEntries::read(&self.db)?;
        Ok(())
    }

    /// Adds writes to `ops` that remove the entries from index `from` on and keep their headers. Returns their number.
    pub(super) fn truncate_from(&self, from: u64, ops: &mut WriteOps) -> Result<usize, Error> {
        let mut count = 0_usize;
        for row in self.db.range(ENTRIES, &from.to_be_bytes(), None, ScanOrder::Ascending)? {
            let (key, value) = row?;
            let index = u64::decode(key.clone()).map_err(|source| corruption_error("an index", source))?;
            if let EntryPayload::Normal(proposal) = read_entry(index, value)?.payload
                && let Some(header) = log_entry::head(&proposal.0)
            {
                // The key includes the digest, since another entry may have been truncated at this index before.
                ops.put(
                    TRUNCATED_HEADERS,
                    [&key[..], header.digest().as_bytes()].concat(),
                    header.bytes().to_vec(),
                );
            }
            count += 1;
        }
        ops.delete_range(ENTRIES, from.to_be_bytes(), ENTRIES_END_KEY);
        Ok(count)
    }

    /// The headers of all truncated entries.
    pub(crate) fn cut_off(&self) -> Vec<Signed<EntryHeader>> {
        self.truncated_headers.read().0.values().cloned().collect()
    }

    /// The header of a truncated entry and that of `entry`, if one leader signed both for the same term and sequence.
    pub(in crate::consensus) fn find_truncated_conflict(
        &self,
        entry: &Entry,
    ) -> Option<[Signed<EntryHeader>; 2]> {
        if self.truncated_headers.read().0.is_empty() {
            return None;
        }
        let EntryPayload::Normal(proposal) = &entry.payload else { return None };
        let header = log_entry::head(&proposal.0)?;
        let truncated = self
            .truncated_headers
            .read()
            .0
            .get(&entry_slot(&header))
            .filter(|truncated| is_equivocation(truncated, &header))
            .cloned();
        truncated.map(|truncated| [truncated, header])
    }

    /// The header of the entry at `index`; `None` if the entry is missing or internal to Raft. Reads the whole entry.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub(crate) fn head(&self, index: u64) -> Result<Option<Signed<EntryHeader>>, Error> {
        Ok(self.proposal(index)?.and_then(|bytes| log_entry::head(&bytes)))
    }

    /// Finds a different header from the same leader for the same term and sequence, among the truncated headers and
    /// `stored_header`.
    pub(crate) fn contradicting(
        &self,
        header: &Signed<EntryHeader>,
        stored_header: Option<&Signed<EntryHeader>>,
    ) -> Option<Signed<EntryHeader>> {
        let truncated_header = self.truncated_headers.read().0.get(&entry_slot(header)).cloned();
        truncated_header
            .into_iter()
            .chain(stored_header.cloned())
            .find(|other| is_equivocation(other, header))
    }
}
