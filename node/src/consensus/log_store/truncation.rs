//! Truncates the Raft log to recover from a fork ([`crate::recovery::log_fork`]).
//!
//! # Guarantees
//!
//! The plan, the entries and the end of the log change atomically ([`LogStore::cut`]). Truncated entries still prove
//! equivocation by a leader that signs another entry for the same position ([`LogStore::truncated_headers`]).

use std::collections::HashMap;

use bytes::Bytes;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::KeyId;
use fairpost_proto::log_entry::{self, EntryHeader};
use openraft::EntryPayload;

use super::{
    AFTER_ALL, BACK, CUT, ENTRIES, Error, LogStore, META, PURGED, VOTE, damaged, put_committed, read_entry,
};
use crate::consensus::codec::Encode as _;
use crate::consensus::log_id_encoding;
use crate::consensus::types::{Entry, LogId, Vote};
use crate::store::{Database, Durability, ScanOrder, WriteOps};

/// An entry's signer, term and sequence.
type Place = (KeyId, u64, u64);

#[derive(Debug, Default)]
pub(super) struct HeadersOfTruncatedEntries(HashMap<Place, Signed<EntryHeader>>);

impl HeadersOfTruncatedEntries {
    pub(super) fn read(db: &Database) -> Result<Self, Error> {
        let mut heads = HashMap::new();
        for stored in db.range(CUT, &[], None, ScanOrder::Ascending)? {
            if let Ok(head) = Signed::parse(&stored?.1) {
                heads.insert(place(&head), head);
            }
        }
        Ok(Self(heads))
    }
}

fn place(head: &Signed<EntryHeader>) -> Place {
    (*head.signer(), head.payload().term, head.payload().sequence)
}

/// Whether these are two different headers from one leader for the same term and sequence.
pub(in crate::consensus) fn contradict(first: &Signed<EntryHeader>, second: &Signed<EntryHeader>) -> bool {
    place(first) == place(second) && first.digest() != second.digest()
}

impl LogStore {
    /// Durably schedules a truncation to the ledger entry with this sequence for the next restart.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub async fn plan(&self, sequence: u64) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.put(META, BACK, sequence.encode().map_err(|source| damaged(BACK, source))?);
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// The sequence of the ledger entry to which a truncation is scheduled, if any.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub fn planned(&self) -> Result<Option<u64>, Error> {
        self.meta(BACK)
    }

    /// Whether entries after this position (in the state machine's encoding) were purged, so that the state machine
    /// cannot continue from this log.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub fn is_purged_after(&self, position: Vec<u8>) -> Result<bool, Error> {
        let position = LogId::decode(position).map_err(|source| damaged("position", source))?;
        Ok(self.meta::<LogId>(PURGED)? > Some(position))
    }

    /// Cancels the scheduled truncation.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub async fn drop_plan(&self) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.delete(META, BACK);
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// The proposal in the entry at `index`; `None` if the entry is missing or internal to Raft.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub fn proposal(&self, index: u64) -> Result<Option<Bytes>, Error> {
        Ok(match self.held(index)?.map(|entry| entry.payload) {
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
    pub fn position(&self, index: Option<u64>) -> Result<Option<Bytes>, Error> {
        let end = self.end(index)?;
        end.map(|id| id.encode().map_err(|source| damaged("position", source))).transpose()
    }

    fn end(&self, index: Option<u64>) -> Result<Option<LogId>, Error> {
        let purged: Option<LogId> = self.meta(PURGED)?;
        let Some(index) = index else {
            if let Some(beginning) = purged.filter(log_id_encoding::is_beginning) {
                return Ok(Some(beginning));
            }
            let mut last = None;
            // One by one: all of them may be more than memory holds.
            for stored in self.db.range(ENTRIES, &[], None, ScanOrder::Ascending)? {
                let (key, value) = stored?;
                let index = u64::decode(key).map_err(|source| damaged("an index", source))?;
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
            _ => Ok(self.held(index)?.map(|entry| entry.log_id)),
        }
    }

    /// Truncates the log after the [`LogStore::position`] of `index`, and clears the plan. Returns the number of
    /// entries removed. This node's vote is kept, but no longer makes it leader.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub async fn cut(&self, index: Option<u64>) -> Result<usize, Error> {
        let mut ops = WriteOps::new();
        ops.delete(META, BACK);
        let end = self.end(index)?;
        let from = end.map_or(0, |end| end.index.saturating_add(1));
        let count = self.cut_from(from, &mut ops)?;
        let committed = end.min(*self.committed.lock());
        put_committed(&mut ops, committed)?;
        if let Some(mut vote) = self.meta::<Vote>(VOTE)? {
            vote.committed = false;
            ops.put(META, VOTE, vote.encode().map_err(|source| damaged(VOTE, source))?);
        }
        self.extent.lock().truncate(from);
        self.writer.write(ops, Durability::Synced).await?;
        *self.committed.lock() = committed;
        self.restore_truncated()?;
        Ok(count)
    }

    pub(super) fn restore_truncated(&self) -> Result<(), Error> {
        *self.severed.write() = HeadersOfTruncatedEntries::read(&self.db)?;
        Ok(())
    }

    /// Adds writes to `ops` that remove the entries from index `from` on and keep their headers. Returns their number.
    pub(super) fn cut_from(&self, from: u64, ops: &mut WriteOps) -> Result<usize, Error> {
        let mut count = 0_usize;
        for stored in self.db.range(ENTRIES, &from.to_be_bytes(), None, ScanOrder::Ascending)? {
            let (key, value) = stored?;
            let index = u64::decode(key.clone()).map_err(|source| damaged("an index", source))?;
            if let EntryPayload::Normal(proposal) = read_entry(index, value)?.payload
                && let Some(head) = log_entry::head(&proposal.0)
            {
                // Another entry may have been cut off from the same place before.
                ops.put(CUT, [&key[..], head.digest().as_bytes()].concat(), head.bytes().to_vec());
            }
            count += 1;
        }
        ops.delete_range(ENTRIES, from.to_be_bytes(), AFTER_ALL);
        Ok(count)
    }

    /// The headers of all truncated entries.
    pub fn cut_off(&self) -> Vec<Signed<EntryHeader>> {
        self.severed.read().0.values().cloned().collect()
    }

    /// The header of a truncated entry and that of `entry`, if one leader signed both for the same term and sequence.
    pub(in crate::consensus) fn truncated_headers(&self, entry: &Entry) -> Option<[Signed<EntryHeader>; 2]> {
        if self.severed.read().0.is_empty() {
            return None;
        }
        let EntryPayload::Normal(proposal) = &entry.payload else { return None };
        let found = log_entry::head(&proposal.0)?;
        let held = self.severed.read().0.get(&place(&found)).filter(|held| contradict(held, &found)).cloned();
        held.map(|held| [held, found])
    }

    /// The header of the entry at `index`; `None` if the entry is missing or internal to Raft. Reads the whole entry.
    ///
    /// # Errors
    ///
    /// If the disk fails, or the stored data is damaged.
    pub fn head(&self, index: u64) -> Result<Option<Signed<EntryHeader>>, Error> {
        Ok(self.proposal(index)?.and_then(|bytes| log_entry::head(&bytes)))
    }

    /// Finds a different header from the same leader for the same term and sequence, among the truncated headers and
    /// `held`.
    pub fn contradicting(
        &self,
        head: &Signed<EntryHeader>,
        held: Option<&Signed<EntryHeader>>,
    ) -> Option<Signed<EntryHeader>> {
        let severed = self.severed.read().0.get(&place(head)).cloned();
        severed.into_iter().chain(held.cloned()).find(|other| contradict(other, head))
    }
}
