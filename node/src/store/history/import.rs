//! Merging copies of an epoch into the history store.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::{ExchangeId, Span, Timestamp};
use fairpost_witness::records::{is_erasable, stored_rank};

use super::{
    ArchivedEpochMetadata, ArchivedLogEntry, ENTRIES, EpochImportStatus, FRONTIER_INTERVAL, FRONTIERS, INDEX,
    LEAF_RECORDS, Location, PastEpochStore, RECORDS, frontier_bytes, key, record_key,
};
use crate::store::{Error, WriteOps};

/// How many entries are turned into records in one write.
const TRUNCATE_BATCH_SIZE: u64 = 64;

/// Whether entries beyond the end of the stored log extend it.
#[derive(Clone, Copy, Debug)]
pub enum AppendPolicy<'a> {
    /// The log comes from the ledger of this member of the epoch.
    ExtendFrom(&'a str),
    /// For a log of unknown origin: anybody can forge any number of entries, but no tokens.
    KeepVerdictsOnly,
}

/// One write to one epoch.
struct Import<'a> {
    store: &'a PastEpochStore,
    epoch: u32,
    quorum: usize,
    retention: Span,
    state: &'a mut ArchivedEpochMetadata,
    ops: &'a mut WriteOps,
    /// What this write puts into the index.
    index_updates: HashMap<ExchangeId, Vec<Location>>,
}

impl PastEpochStore {
    /// Merges consecutive entries of the log of this view's epoch. Returns whether they all belong to the stored log;
    /// of the others the verdicts are kept as records.
    pub fn put_entries(
        &self,
        view: &View,
        append: AppendPolicy<'_>,
        entries: Vec<ArchivedLogEntry>,
    ) -> Result<bool, Error> {
        self.import(view, |import| {
            if let (AppendPolicy::ExtendFrom(origin), None) = (append, &import.state.origin) {
                import.state.origin = Some(origin.to_owned());
            }
            let mut is_same_log = true;
            for mut archived_entry in entries {
                // A vote of another epoch would spoil the quorum certificate.
                archived_entry.entry.votes.retain(|ballot| ballot.vote.payload().epoch == view.epoch());
                import.prepare(&mut archived_entry)?;
                let is_next = archived_entry.entry.sequence == import.state.sequence + 1;
                let foreign_entry = if is_next && matches!(append, AppendPolicy::ExtendFrom(_)) {
                    import.append(archived_entry)?
                } else {
                    import.merge(archived_entry)?
                };
                if let Some(archived_entry) = foreign_entry {
                    is_same_log = false;
                    import.put_as_records(archived_entry)?;
                }
            }
            Ok(is_same_log)
        })
    }

    /// Keeps those of these verdicts that are not here yet, or have no quorum certificate here.
    pub fn put_records(&self, view: &View, records: Vec<VerdictRecord>) -> Result<(), Error> {
        self.import(view, |import| records.into_iter().try_for_each(|record| import.put_record(record)))
    }

    /// Removes the end of the epoch's log, so that another can take its place. Its verdicts stay, as records. Returns
    /// whether a part of the log is left.
    pub(crate) fn shorten_log(&self, view: &View) -> Result<bool, Error> {
        self.import(view, |import| {
            if import.state.origin.is_some() {
                import.truncate()?;
            }
            Ok(import.state.origin.is_some())
        })
    }

    fn import<T>(
        &self,
        view: &View,
        work: impl FnOnce(&mut Import<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let (epoch, quorum, retention) = (view.epoch(), view.quorum().q(), view.parameters().retention);
        self.update(epoch, |state, ops| {
            self.check_undamaged(epoch)?;
            let mut import =
                Import { store: self, epoch, quorum, retention, state, ops, index_updates: HashMap::new() };
            let result = work(&mut import)?;
            for (exchange, locations) in import.index_updates {
                import.ops.put(INDEX, exchange.as_bytes(), Location::encode_all(locations));
            }
            Ok(result)
        })
    }
}

impl Import<'_> {
    /// The time of erasure, if the retention period of a verdict from `time` has ended.
    fn erasure_time(&self, time: Timestamp) -> Option<Timestamp> {
        let now = Timestamp::from_millis(self.store.0.retention_time.load(Ordering::Relaxed));
        now.filter(|now| is_erasable(time, self.retention, *now))
    }

    /// Strips the evidence that is past its retention, and gives certified leaves the tokens that the store has
    /// elsewhere. A token is never produced twice, so one that came without its certificate would otherwise cost the
    /// proof.
    fn prepare(
        &self,
        ArchivedLogEntry { entry, kept: leaf_records }: &mut ArchivedLogEntry,
    ) -> Result<(), Error> {
        for (leaf_index, (leaf, leaf_record)) in entry.leaves.iter().zip(leaf_records).enumerate() {
            if let Some(now) = self.erasure_time(leaf.time) {
                (leaf_record.nro, leaf_record.evidence, leaf_record.dropped) =
                    (None, None, leaf_record.dropped.or(Some(now)));
            }
            if leaf_record.token.is_some()
                || entry.votes.iter().filter(|ballot| ballot.has(leaf_index)).count() < self.quorum
            {
                continue;
            }
            for location in
                self.locations(&leaf.exchange)?.into_iter().filter(|location| !location.has_certificate)
            {
                let uncertified_record = self.store.record_at(location, &leaf.exchange, self.quorum)?;
                leaf_record.token = leaf_record.token.or(uncertified_record
                    .filter(|record| record.leaf.verdict == leaf.verdict)
                    .map(|record| record.token));
            }
        }
        Ok(())
    }

    /// Appends the entry, or returns it if it does not continue the stored log.
    fn append(&mut self, archived_entry: ArchivedLogEntry) -> Result<Option<ArchivedLogEntry>, Error> {
        let mut frontier = self.store.0.last_frontier.lock();
        if (frontier.size(), frontier.root()) != (self.state.log_size, self.state.log_root()) {
            let stored_frontier = self.store.frontier(self.epoch, self.state.sequence)?;
            *frontier = stored_frontier.ok_or_else(|| {
                self.store.corrupt("the stored Merkle tree state at the end of an archived log is missing")
            })?;
        }
        let mut next_frontier = frontier.clone();
        let entry = &archived_entry.entry;
        for leaf in &entry.leaves {
            next_frontier.push(leaf.hash());
        }
        if (next_frontier.size(), next_frontier.root()) != (entry.log_size, entry.log_root) {
            return Ok(Some(archived_entry));
        }
        if entry.sequence.is_multiple_of(FRONTIER_INTERVAL) {
            self.ops.put(FRONTIERS, key(self.epoch, entry.sequence), frontier_bytes(&next_frontier));
        }
        *frontier = next_frontier;
        self.state.set_last_entry(entry);
        self.ops.put(ENTRIES, key(self.epoch, entry.sequence), entry.to_bytes());
        for (leaf_record, index) in archived_entry.kept.iter().zip(entry.first()..) {
            self.ops.put(LEAF_RECORDS, key(self.epoch, index), leaf_record.to_bytes(index));
        }
        self.index_entry(&archived_entry).map(|()| None)
    }

    /// Adds the votes and tokens that the stored entry lacks. Returns `incoming` if the stored log does not have that
    /// entry.
    fn merge(&mut self, incoming: ArchivedLogEntry) -> Result<Option<ArchivedLogEntry>, Error> {
        let sequence = incoming.entry.sequence;
        if !(1..=self.store.state(self.epoch).sequence).contains(&sequence) {
            return Ok(Some(incoming));
        }
        let mut existing = self.store.entry_with_records(self.epoch, sequence)?;
        if (existing.entry.log_root, &existing.entry.leaves)
            != (incoming.entry.log_root, &incoming.entry.leaves)
        {
            return Ok(Some(incoming));
        }
        let (bytes_before, votes) = (existing.entry.to_bytes(), &mut existing.entry.votes);
        votes.extend(incoming.entry.votes);
        // If a member has two votes, keep the one that covers more leaves.
        votes.sort_by_key(|ballot| {
            (*ballot.vote.signer(), ballot.leaves.iter().map(|byte| byte.count_zeros()).sum::<u32>())
        });
        votes.dedup_by_key(|ballot| *ballot.vote.signer());
        if existing.entry.to_bytes() != bytes_before {
            self.ops.put(ENTRIES, key(self.epoch, sequence), existing.entry.to_bytes());
        }
        for ((leaf_record, incoming_record), index) in
            existing.kept.iter_mut().zip(incoming.kept).zip(existing.entry.first()..)
        {
            if leaf_record.token.is_none() && incoming_record.token.is_some() {
                leaf_record.token = incoming_record.token;
                // Retention may have skipped this leaf while it was only in a linked ledger, so it must come back to
                // it.
                self.state.retention.rewind_log(sequence - 1, existing.entry.first());
                self.ops.put(LEAF_RECORDS, key(self.epoch, index), leaf_record.to_bytes(index));
            }
        }
        self.index_entry(&existing).map(|()| None)
    }

    fn index_entry(
        &mut self,
        ArchivedLogEntry { entry, kept: leaf_records }: &ArchivedLogEntry,
    ) -> Result<(), Error> {
        let mut is_proved = true;
        for ((leaf, leaf_record), leaf_index) in entry.leaves.iter().zip(leaf_records).zip(0_u16..) {
            let votes = entry.votes.iter().filter(|ballot| ballot.has(leaf_index.into())).count();
            let has_certificate = votes >= self.quorum;
            is_proved &= has_certificate && leaf_record.token.is_some();
            if leaf_record.token.is_some() {
                let (epoch, position) = (self.epoch, entry.sequence);
                let location = Location { epoch, has_certificate, leaf_index: Some(leaf_index), position };
                self.index_if_better(leaf.exchange, location, leaf_record.nro.is_some())?;
            }
        }
        if is_proved && entry.sequence == self.state.proved_until + 1 {
            // The regular entries that follow are fully proved by the linked ledger.
            self.state.proved_until = self.store.skip_regular_entries(self.epoch, entry.sequence + 1)? - 1;
        }
        Ok(())
    }

    fn put_as_records(
        &mut self,
        ArchivedLogEntry { entry, kept: leaf_records }: ArchivedLogEntry,
    ) -> Result<(), Error> {
        let certificate_at = entry.certificates(self.quorum);
        for (leaf_index, leaf_record) in leaf_records.into_iter().enumerate() {
            if let Some(record) = leaf_record.into_record(self.epoch, &entry, leaf_index, &certificate_at) {
                self.put_record(record)?;
            }
        }
        Ok(())
    }

    fn put_record(&mut self, mut record: VerdictRecord) -> Result<(), Error> {
        if let Some(now) = self.erasure_time(record.leaf.time) {
            (record.nro, record.evidence, record.dropped) = (None, None, record.dropped.or(Some(now)));
        }
        let (epoch, exchange, position) = (self.epoch, record.leaf.exchange, record.leaf.time.millis());
        let has_certificate = record.certificate.is_some();
        if self.index_if_better(
            exchange,
            Location { epoch, has_certificate, leaf_index: None, position },
            record.nro.is_some(),
        )? {
            self.ops.put(RECORDS, record_key(epoch, position, &exchange), record.to_bytes());
            self.state.retention.rewind_records(position);
        }
        Ok(())
    }

    /// Points the index at `new` if that is better: with a certificate, or else with the evidence, or else in the log.
    /// Returns whether it is.
    fn index_if_better(
        &mut self,
        exchange: ExchangeId,
        new: Location,
        has_evidence: bool,
    ) -> Result<bool, Error> {
        let rank = |location: Location, has_evidence| {
            (stored_rank(location.has_certificate, has_evidence), location.leaf_index.is_some())
        };
        let mut locations = self.locations(&exchange)?;
        if let Some(old) = locations.iter().copied().find(|old| old.epoch == self.epoch) {
            let had_evidence = old == new && old.leaf_index.is_some()
                || self.store.record_at(old, &exchange, self.quorum)?.is_none_or(|old| old.nro.is_some());
            if rank(old, had_evidence) >= rank(new, has_evidence) {
                return Ok(false);
            }
            self.unindex(exchange, old, &mut locations);
        }
        self.state.verdicts += 1;
        self.state.proofs += u64::from(new.has_certificate);
        self.state.records += u64::from(new.leaf_index.is_none());
        locations.push(new);
        self.index_updates.insert(exchange, locations);
        Ok(true)
    }

    fn unindex(&mut self, exchange: ExchangeId, old: Location, locations: &mut Vec<Location>) {
        locations.retain(|location| *location != old);
        self.state.verdicts -= 1;
        self.state.proofs -= u64::from(old.has_certificate);
        if old.leaf_index.is_none() {
            self.state.records -= 1;
            self.ops.delete(RECORDS, record_key(self.epoch, old.position, &exchange));
        }
    }

    fn locations(&self, exchange: &ExchangeId) -> Result<Vec<Location>, Error> {
        self.index_updates
            .get(exchange)
            .cloned()
            .map_or_else(|| self.store.locations(exchange, self.epoch), Ok)
    }

    /// Turns the last entries into records.
    fn truncate(&mut self) -> Result<(), Error> {
        let (epoch, last) = (self.epoch, self.state.sequence);
        let new_last = last.saturating_sub(TRUNCATE_BATCH_SIZE);
        for sequence in (new_last + 1..=last).rev() {
            let archived_entry = self.store.entry_with_records(epoch, sequence)?;
            for (leaf, index) in archived_entry.entry.leaves.iter().zip(archived_entry.entry.first()..) {
                let mut locations = self.locations(&leaf.exchange)?;
                let is_in_entry = |location: &Location| {
                    location.epoch == epoch && location.leaf_index.is_some() && location.position == sequence
                };
                if let Some(old) = locations.iter().copied().find(is_in_entry) {
                    self.unindex(leaf.exchange, old, &mut locations);
                    self.index_updates.insert(leaf.exchange, locations);
                }
                self.ops.delete(LEAF_RECORDS, key(epoch, index));
            }
            self.ops.delete(ENTRIES, key(epoch, sequence)).delete(FRONTIERS, key(epoch, sequence));
            self.put_as_records(archived_entry)?;
        }
        match self.store.entry(epoch, new_last)? {
            Some(entry) => self.state.set_last_entry(&entry),
            None => (self.state.origin, self.state.sequence, self.state.log_size) = (None, 0, 0),
        }
        self.state.completeness = EpochImportStatus::Unfinished;
        for watermark in
            [&mut self.state.proved_until, &mut self.state.linked_until, &mut self.state.copied_until]
        {
            *watermark = new_last.min(*watermark);
        }
        self.state.retention.rewind_log(new_last, self.state.log_size);
        Ok(())
    }
}
