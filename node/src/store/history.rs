//! The history store: the evidence logs of all past epochs in one database, with an index by exchange.
//!
//! # Specification
//!
//! | column | key | value |
//! |---|---|---|
//! | `entries` | epoch, sequence | the entry, as in an evidence log |
//! | `kept` | epoch, leaf index | statements and token, as in an evidence log |
//! | `frontiers` | epoch, sequence | the log's right edge after every 256th entry |
//! | `records` | epoch, time, exchange | a verdict that is not in this copy of the log |
//! | `index` | exchange | where its verdict is |
//! | `epochs` | epoch | [`ArchivedEpochMetadata`] |
//!
//! The log of an epoch that this member took part in stays in that epoch's ledger (`hard_linked_ledgers`).
//!
//! # Relies on
//!
//! The caller has verified what it writes, or has it from this member's own ledger.
//!
//! # Guarantees
//!
//! - Every write is synced together with the epoch's state, so an import resumes after a crash where it was.
//! - Copies of a log can be merged in any order, and no verdict is ever dropped (`merging_adds_tokens_and_votes`,
//!   `a_diverging_log_loses_no_verdict`).
//! - Of several records of one exchange, the one that proves most is kept and served ([`evidence_rank`];
//!   `an_uncertified_erasure_displaces_no_evidence`).

mod hard_linked_ledgers;
mod import;
mod retention;
mod salvage;
mod set_aside;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use fairpost_proto::cbor::{self, Reader};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log::{Entry, RawVerdictEvidence, Record, VerdictEvidence, VerdictRecord};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp};
use fairpost_proto::merkle::MerkleFrontier;
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::QuorumCertificateAck;
use fairpost_witness::records::{evidence_rank, is_final};
use fairpost_witness::signing::recent_trees::RecentTrees;
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

use super::{
    ColumnFamilySpec, Database, Durability, Error, IdPage, Ledger, MemoryBudget, ScanOrder,
    WriteBatchSink as _, WriteOps, without_caching,
};
use crate::host::json::parse_json;
use hard_linked_ledgers::LinkedLedger;
pub use hard_linked_ledgers::MAX_LINKED_LEDGERS;
pub use import::AppendPolicy;
pub(crate) use salvage::{Salvage, SalvageExtent};
pub(crate) use set_aside::DamagedHistory;

const ENTRIES: ColumnFamilySpec = ColumnFamilySpec::unfiltered("entries");
const LEAF_RECORDS: ColumnFamilySpec = ColumnFamilySpec::unfiltered("kept");
const FRONTIERS: ColumnFamilySpec = ColumnFamilySpec::unfiltered("frontiers");
const RECORDS: ColumnFamilySpec = ColumnFamilySpec::unfiltered("records");
const INDEX: ColumnFamilySpec = ColumnFamilySpec::new("index");
const EPOCHS: ColumnFamilySpec = ColumnFamilySpec::unfiltered("epochs");
const COLUMNS: [ColumnFamilySpec; 6] = [ENTRIES, LEAF_RECORDS, FRONTIERS, RECORDS, INDEX, EPOCHS];

/// A frontier has up to a kilobyte, so only some are stored, and the others computed from the leaves since.
const FRONTIER_INTERVAL: u64 = 256;

/// An entry, with the stored evidence of each of its leaves.
#[derive(Clone, Debug)]
pub struct ArchivedLogEntry {
    pub entry: Entry,
    /// The evidence and token of each leaf, in the leaves' order.
    pub kept: Vec<StoredVerdictRecord>,
}

/// A [`VerdictEvidence`] whose token is not parsed: that takes longer than all the rest.
#[derive(Clone, Debug)]
pub struct StoredVerdictRecord {
    pub nro: Option<Vec<u8>>,
    pub evidence: Option<Vec<u8>>,
    /// When retention deleted the signed messages.
    pub dropped: Option<Timestamp>,
    pub token: Option<[u8; Token::SIZE]>,
    pub acknowledgements: Vec<Signed<QuorumCertificateAck>>,
}

impl From<VerdictEvidence> for StoredVerdictRecord {
    fn from(
        VerdictEvidence { nro, evidence, dropped, token, acknowledgements, .. }: VerdictEvidence,
    ) -> Self {
        Self { nro, evidence, dropped, token: token.map(|token| token.to_bytes()), acknowledgements }
    }
}

impl StoredVerdictRecord {
    /// The ledger's evidence for this leaf; `None` if it no longer has the leaf.
    pub(crate) fn from_ledger(
        ledger: &Ledger,
        leaf: &Leaf,
        acknowledgements: Vec<Signed<QuorumCertificateAck>>,
    ) -> Result<Option<Self>, Error> {
        let Some(exchange) = ledger.exchange_in(&leaf.exchange, leaf.round)? else { return Ok(None) };
        Ok(Some(Self {
            nro: exchange.dropped.is_none().then_some(exchange.nro),
            evidence: exchange.evidence,
            dropped: exchange.dropped,
            token: ledger.token(&leaf.exchange, leaf.verdict)?.map(|token| token.to_bytes()),
            acknowledgements,
        }))
    }

    /// Its record in an evidence log, for the leaf with this index.
    pub(crate) fn to_bytes(&self, index: u64) -> Vec<u8> {
        let Self { nro, evidence, dropped, token, acknowledgements } = self;
        let (nro, evidence) = (nro.as_deref(), evidence.as_deref());
        let token = token.as_ref().map(<[u8; Token::SIZE]>::as_slice);
        RawVerdictEvidence { index, nro, evidence, dropped: *dropped, token, acknowledgements }.to_bytes()
    }

    fn parse(bytes: &[u8]) -> Result<Self, cbor::Error> {
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        for key in [0, 1] {
            map.key(&mut reader, key)?;
            reader.uint()?;
        }
        map.key(&mut reader, 2)?;
        let nro = reader.bytes_or_null()?.map(<[u8]>::to_vec);
        map.key(&mut reader, 3)?;
        let evidence = reader.bytes_or_null()?.map(<[u8]>::to_vec);
        map.key(&mut reader, 4)?;
        let dropped = if reader.null() { None } else { Timestamp::from_millis(reader.uint()?) };
        map.key(&mut reader, 5)?;
        let token = reader.bytes_or_null()?.and_then(|token| token.try_into().ok());
        map.key(&mut reader, 6)?;
        let mut acknowledgements = Vec::new();
        for _ in 0..reader.array("the acknowledgements", 64)? {
            acknowledgements.extend(Signed::parse(reader.bytes()?).ok());
        }
        Ok(Self { nro, evidence, dropped, token, acknowledgements })
    }

    /// The verdict of the leaf at `leaf_index`, if it has a token; `certificate_at` is from [`Entry::certificates`].
    fn into_record(
        self,
        epoch: u32,
        entry: &Entry,
        leaf_index: usize,
        certificate_at: &impl Fn(usize) -> Option<QuorumCertificate>,
    ) -> Option<VerdictRecord> {
        let Self { nro, evidence, dropped, token, .. } = self;
        let (token, leaf) = (token?, *entry.leaves.get(leaf_index)?);
        let certificate = certificate_at(leaf_index).map(|certificate| certificate.to_bytes());
        Some(VerdictRecord { epoch, leaf, nro, evidence, dropped, certificate, token })
    }
}

/// How much of an epoch is here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EpochImportStatus {
    /// No import has finished.
    #[default]
    Unfinished,
    /// A backup was fully imported, but it has a gap, or ends before the epoch did.
    Partial,
    Complete,
}

/// What the store has of one epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivedEpochMetadata {
    pub completeness: EpochImportStatus,
    /// The member of the epoch whose ledger the log comes from; none without a log.
    pub origin: Option<String>,
    /// Sequence of the last entry.
    pub sequence: u64,
    pub log_size: u64,
    log_root: [u8; 32],
    /// Up to this entry every leaf has its token and its quorum certificate.
    pub proved_until: u64,
    /// How many exchanges have a token.
    pub verdicts: u64,
    /// How many of them have a quorum certificate.
    pub proofs: u64,
    /// How many of them are records outside the log.
    pub records: u64,
    /// The members of the epoch, by index, that are known to have erased their shares.
    pub erased: BTreeSet<u16>,
    retention: retention::RetentionCursor,
    /// A linked ledger supplies the entries up to this one; 0 without one.
    #[serde(default)]
    linked_until: u64,
    /// How far the linked ledger is copied into the store's columns.
    #[serde(default)]
    copied_until: u64,
    /// The size that the log has reached according to a damaged backup; 0 without one.
    #[serde(default)]
    pub known_size: u64,
}

impl ArchivedEpochMetadata {
    const fn set_last_entry(&mut self, entry: &Entry) {
        (self.sequence, self.log_size, self.log_root) =
            (entry.sequence, entry.log_size, *entry.log_root.as_bytes());
    }

    /// The best status that importing a log with `size` leaves can give the epoch.
    pub const fn status_of_log(&self, size: u64) -> EpochImportStatus {
        if size < self.known_size { EpochImportStatus::Partial } else { EpochImportStatus::Complete }
    }

    /// The `known_size` that a repair carries over. A restore can complete an epoch with a shorter log that replaces
    /// the known one, and the repair must be able to complete it again.
    fn known_size_for_repair(&self) -> u64 {
        let is_complete = self.completeness == EpochImportStatus::Complete;
        if is_complete { self.known_size.min(self.log_size) } else { self.known_size }
    }

    /// Whether it has at least as many verdicts and proofs.
    pub(crate) const fn covers(&self, other: &Self) -> bool {
        self.verdicts >= other.verdicts && self.proofs >= other.proofs
    }

    pub fn log_root(&self) -> Digest {
        if self.log_size == 0 { MerkleFrontier::new().root() } else { Digest::new(self.log_root) }
    }
}

/// Where an exchange's verdict is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Location {
    epoch: u32,
    has_certificate: bool,
    /// The leaf's index in its entry; `None` for a record outside the log.
    leaf_index: Option<u16>,
    /// The entry's sequence, or the record's time.
    position: u64,
}

impl Location {
    const BYTES: usize = 15;

    fn to_bytes(self) -> Vec<u8> {
        let (leaf_index, flag) = (self.leaf_index.unwrap_or(u16::MAX), [u8::from(self.has_certificate)]);
        [&self.epoch.to_be_bytes()[..], &flag, &leaf_index.to_be_bytes(), &self.position.to_be_bytes()]
            .concat()
    }

    /// The value of an exchange in the index.
    fn encode_all(locations: Vec<Self>) -> Vec<u8> {
        locations.into_iter().flat_map(Self::to_bytes).collect()
    }

    fn parse_all(bytes: &[u8]) -> Vec<Self> {
        bytes.as_chunks().0.iter().map(Self::parse).collect()
    }

    const fn parse(&[e0, e1, e2, e3, flag, p0, p1, ref position @ ..]: &[u8; Self::BYTES]) -> Self {
        let leaf_index = u16::from_be_bytes([p0, p1]);
        Self {
            epoch: u32::from_be_bytes([e0, e1, e2, e3]),
            has_certificate: flag != 0,
            leaf_index: if leaf_index == u16::MAX { None } else { Some(leaf_index) },
            position: u64::from_be_bytes(*position),
        }
    }
}

fn key(epoch: u32, position: u64) -> Vec<u8> {
    [&epoch.to_be_bytes()[..], &position.to_be_bytes()].concat()
}

fn record_key(epoch: u32, millis: u64, exchange: &ExchangeId) -> Vec<u8> {
    [&key(epoch, millis)[..], exchange.as_bytes()].concat()
}

fn frontier_bytes(frontier: &MerkleFrontier) -> Vec<u8> {
    let (size, nodes) = frontier.to_parts();
    size.to_be_bytes().into_iter().chain(nodes.iter().flat_map(Digest::as_bytes).copied()).collect()
}

/// The history store's database. Clones share state.
#[derive(Clone)]
pub struct PastEpochStore(Arc<Inner>);

struct Inner {
    database: Database,
    epochs: RwLock<BTreeMap<u32, ArchivedEpochMetadata>>,
    /// Held from reading what a write depends on until it is on disk.
    write_lock: Mutex<()>,
    /// The right edge of the log that was appended to last. Recomputing it rereads up to 255 entries.
    last_frontier: Mutex<MerkleFrontier>,
    recent_trees: RecentTrees,
    /// The linked ledgers that are open, by epoch.
    open_ledgers: Mutex<BTreeMap<u32, Arc<LinkedLedger>>>,
    memory: MemoryBudget,
    /// The time that retention has reached, in milliseconds.
    retention_time: AtomicU64,
}

impl PastEpochStore {
    /// The store's path in a member's data directory.
    pub fn path(data: &Path) -> PathBuf {
        data.join("history")
    }

    /// Opens the store, or creates it.
    pub fn open(data: &Path, memory: &MemoryBudget) -> Result<Self, Error> {
        Self::load(Database::open(&Self::path(data), &COLUMNS, memory)?, memory)
    }

    /// Whether the store in `data` has the whole epoch, or records that a member has erased its share. Changes no file.
    pub(crate) fn knows_that_ended(data: &Path, epoch: u32) -> Result<bool, Error> {
        let (path, memory) = (Self::path(data), MemoryBudget::default());
        if !super::damage::exists(&path)? {
            return Ok(false);
        }
        let store = Self::load(Database::open_read_only(&path, &COLUMNS, &memory)?, &memory)?;
        let state = store.state(epoch);
        Ok(state.completeness == EpochImportStatus::Complete || !state.erased.is_empty())
    }

    fn load(database: Database, memory: &MemoryBudget) -> Result<Self, Error> {
        let store = Self(Arc::new(Inner {
            database,
            epochs: RwLock::default(),
            write_lock: Mutex::default(),
            last_frontier: Mutex::new(MerkleFrontier::new()),
            recent_trees: RecentTrees::default(),
            open_ledgers: Mutex::default(),
            memory: memory.clone(),
            retention_time: AtomicU64::default(),
        }));
        for row in store.0.database.range(EPOCHS, &[], None, ScanOrder::Ascending)? {
            let (epoch, state) = row?;
            let epoch = <[u8; 4]>::try_from(&*epoch).map_err(|error| store.corrupt(error))?;
            let state = parse_json(&state).map_err(|error| store.corrupt(error))?;
            store.0.epochs.write().insert(u32::from_be_bytes(epoch), state);
        }
        Ok(store)
    }

    pub fn state(&self, epoch: u32) -> ArchivedEpochMetadata {
        self.0.epochs.read().get(&epoch).cloned().unwrap_or_default()
    }

    /// Whether a readable epoch has a certified record of this exchange that [ends its import](is_final) from
    /// `previous_epoch`. If the caller `trusts_logs`, any certified leaf of an archived log does.
    pub(crate) fn has_final_record(
        &self,
        exchange: &ExchangeId,
        previous_epoch: u32,
        trusts_logs: bool,
    ) -> Result<bool, Error> {
        for location in
            self.readable_locations(exchange)?.0.into_iter().filter(|location| location.has_certificate)
        {
            // The record is read only to see whether it has the NRO, so any quorum size will do.
            if is_final((true, false), location.epoch, previous_epoch)
                || trusts_logs && location.leaf_index.is_some()
                || self.record_at(location, exchange, 1)?.is_some_and(|record| record.nro.is_some())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The [best](evidence_rank) record of this exchange. An unreadable epoch does not keep another from answering.
    pub fn find(&self, trust: &Trust, exchange: &ExchangeId) -> Result<Option<VerdictRecord>, Error> {
        let (locations, read_error) = self.readable_locations(exchange)?;
        let mut records = Vec::new();
        for location in locations {
            let Some(view) = trust.view_of(location.epoch) else { continue };
            records.extend(self.record_at(location, exchange, view.quorum().q())?);
        }
        let best = records.into_iter().max_by_key(evidence_rank);
        let is_certified = best.as_ref().is_some_and(|best| best.certificate.is_some());
        read_error.filter(|_| !is_certified).map_or(Ok(best), Err)
    }

    fn record_at(
        &self,
        Location { epoch, leaf_index, position, .. }: Location,
        exchange: &ExchangeId,
        quorum: usize,
    ) -> Result<Option<VerdictRecord>, Error> {
        let Some(leaf_index) = leaf_index else {
            let bytes = self.0.database.get(RECORDS, record_key(epoch, position, exchange))?;
            return bytes.map(|bytes| self.parse_record(&bytes)).transpose();
        };
        // The log may have been replaced since the index was read.
        let Some(entry) = self.entry(epoch, position)? else { return Ok(None) };
        let leaf_record = self.leaf_record(epoch, &entry, leaf_index.into())?;
        let certificate_at =
            |index| entry.certificate_from(&self.0.recent_trees.get(&entry.leaves), index, quorum);
        let record = leaf_record.and_then(|leaf_record| {
            leaf_record.into_record(epoch, &entry, leaf_index.into(), &certificate_at)
        });
        Ok(record.filter(|record| record.leaf.exchange == *exchange))
    }

    /// Whether a token of this exchange is here.
    pub fn has(&self, exchange: &ExchangeId) -> Result<bool, Error> {
        let (locations, read_error) = self.readable_locations(exchange)?;
        read_error.filter(|_| locations.is_empty()).map_or(Ok(!locations.is_empty()), Err)
    }

    /// The exchanges that have a token here, and those in linked ledgers, from `from` on.
    pub(crate) fn exchange_ids(&self, from: &ExchangeId) -> Result<IdPage, Error> {
        let linked_logs = self.linked_logs()?;
        let mut page = self.0.database.exchange_ids(INDEX, &[], from)?;
        for log in linked_logs {
            page = page.merge(log.source.ledger.exchange_ids(from)?);
        }
        Ok(page)
    }

    pub fn entry(&self, epoch: u32, sequence: u64) -> Result<Option<Entry>, Error> {
        let linked_log = self.linked_log(epoch)?;
        let Some(bytes) = self.0.database.get(ENTRIES, key(epoch, sequence))? else {
            return linked_log.map_or(Ok(None), |log| log.entry(sequence));
        };
        match Record::parse(&bytes).map_err(|error| self.corrupt(error))? {
            Record::Entry(entry) => Ok(Some(entry)),
            _ => Err(self.corrupt(format!(
                "expected log entry {sequence} of epoch {epoch}, but found a different kind of record in its place"
            ))),
        }
    }

    /// The entry of this epoch's log that has the exchange's verdict, and the leaf's index in it.
    pub(crate) fn entry_with(
        &self,
        exchange: &ExchangeId,
        epoch: u32,
    ) -> Result<Option<(Entry, usize)>, Error> {
        let epoch_location =
            self.locations(exchange, epoch)?.into_iter().find(|location| location.epoch == epoch);
        let Some(Location { leaf_index: Some(leaf_index), position, .. }) = epoch_location else {
            return Ok(None);
        };
        Ok(self.entry(epoch, position)?.map(|entry| (entry, leaf_index.into())))
    }

    /// The stored evidence of the leaf at `leaf_index` in this entry.
    pub(crate) fn leaf_record(
        &self,
        epoch: u32,
        entry: &Entry,
        leaf_index: usize,
    ) -> Result<Option<StoredVerdictRecord>, Error> {
        let linked_log = self.linked_log(epoch)?.filter(|log| entry.sequence <= log.last_sequence);
        let column_record = self.leaf_record_in_column(epoch, entry.first() + leaf_index as u64)?;
        match (column_record, linked_log.zip(entry.leaves.get(leaf_index))) {
            (None, Some((log, leaf))) => without_caching(|| log.leaf_record(leaf)),
            (own_record, _) => Ok(own_record),
        }
    }

    /// Like `leaf_record`, but ignores the linked ledger. `index` counts from the start of the log.
    fn leaf_record_in_column(&self, epoch: u32, index: u64) -> Result<Option<StoredVerdictRecord>, Error> {
        let bytes = self.0.database.get_once(LEAF_RECORDS, key(epoch, index))?;
        bytes.map(|bytes| StoredVerdictRecord::parse(&bytes).map_err(|error| self.corrupt(error))).transpose()
    }

    fn entry_with_records(&self, epoch: u32, sequence: u64) -> Result<ArchivedLogEntry, Error> {
        let missing_error = || {
            let is_linked = sequence <= self.state(epoch).linked_until;
            let path = if is_linked { self.ledger_path(epoch) } else { self.0.database.path().to_owned() };
            Error::Corrupt { path, reason: format!("a part of entry {sequence} of epoch {epoch} is missing") }
        };
        let entry = self.entry(epoch, sequence)?.ok_or_else(missing_error)?;
        let leaf_records = (0..entry.leaves.len())
            .map(|leaf_index| self.leaf_record(epoch, &entry, leaf_index)?.ok_or_else(missing_error));
        Ok(ArchivedLogEntry { kept: leaf_records.collect::<Result<_, _>>()?, entry })
    }

    /// The log's right edge after this entry; none if the log is shorter.
    pub(crate) fn frontier(&self, epoch: u32, sequence: u64) -> Result<Option<MerkleFrontier>, Error> {
        let mut base_sequence = sequence - sequence % FRONTIER_INTERVAL;
        let mut frontier = MerkleFrontier::new();
        if let Some(log) = self.linked_log(epoch)?.filter(|log| base_sequence <= log.last_sequence) {
            base_sequence = sequence.min(log.last_sequence);
            frontier = log.frontier(base_sequence)?;
        } else if base_sequence > 0 {
            let Some(bytes) = self.0.database.get(FRONTIERS, key(epoch, base_sequence))? else {
                return Ok(None);
            };
            let (size, nodes) = bytes
                .split_first_chunk()
                .ok_or_else(|| self.corrupt("the stored subtree roots of a Merkle tree are truncated"))?;
            let nodes = nodes.as_chunks().0.iter().copied().map(Digest::new).collect();
            let parsed = MerkleFrontier::from_parts(u64::from_be_bytes(*size), nodes);
            frontier = parsed.map_err(|error| self.corrupt(error))?;
        }
        for sequence in base_sequence + 1..=sequence {
            let Some(entry) = self.entry(epoch, sequence)? else { return Ok(None) };
            for leaf in &entry.leaves {
                frontier.push(leaf.hash());
            }
        }
        Ok(Some(frontier))
    }

    /// About `max_bytes` of this epoch's encoded records from the cursor on, and the cursor of the rest.
    pub(crate) fn records(
        &self,
        epoch: u32,
        cursor: &[u8],
        max_bytes: usize,
    ) -> Result<(Vec<Vec<u8>>, Vec<u8>), Error> {
        let (from, to) = ([&epoch.to_be_bytes()[..], cursor].concat(), key(epoch, u64::MAX));
        let (mut records, mut size) = (Vec::new(), 0);
        for row in self.0.database.range(RECORDS, &from, Some(&to), ScanOrder::Ascending)? {
            let (key, record) = row?;
            if size >= max_bytes {
                return Ok((records, key.get(4..).unwrap_or_default().to_vec()));
            }
            size += record.len();
            records.push(record.into_vec());
        }
        Ok((records, Vec::new()))
    }

    /// Records that an import has copied the whole epoch, or a whole backup of it.
    pub fn finish(&self, epoch: u32, completeness: EpochImportStatus) -> Result<(), Error> {
        self.update(epoch, |state, _| {
            state.completeness = state.completeness.max(completeness);
            Ok(())
        })?;
        // Flush to tables: the import's source is deleted next, and a write-ahead log is easily lost.
        self.0.database.flush_logs()
    }

    /// Records that the epoch's log has reached this size, so that no shorter copy passes for complete.
    pub fn expect_log_size(&self, epoch: u32, size: u64) -> Result<(), Error> {
        self.update(epoch, |state, _| {
            state.known_size = state.known_size.max(size);
            state.completeness = state.completeness.min(state.status_of_log(state.log_size));
            Ok(())
        })
    }

    pub fn database(&self) -> Database {
        self.0.database.clone()
    }

    /// The exchanges for which the index has no quorum certificate.
    pub(crate) fn uncertified(&self) -> Result<impl Iterator<Item = Result<ExchangeId, Error>>, Error> {
        let uncertified = |(id, bytes): super::KeyValue| {
            ExchangeId::from_slice(&id)
                .filter(|_| !Location::parse_all(&bytes).iter().any(|location| location.has_certificate))
        };
        Ok(self.0.database.scan(INDEX, &[])?.filter_map(move |row| row.map(uncertified).transpose()))
    }

    /// Notes that these members of the epoch have erased their shares.
    pub(crate) fn note_erased(
        &self,
        epoch: u32,
        members: impl IntoIterator<Item = u16>,
    ) -> Result<(), Error> {
        self.update(epoch, |state, _| {
            state.erased.extend(members);
            Ok(())
        })
    }

    /// Atomically writes what `change` does to an epoch, if anything.
    fn update<T>(
        &self,
        epoch: u32,
        change: impl FnOnce(&mut ArchivedEpochMetadata, &mut WriteOps) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let _guard = self.0.write_lock.lock();
        let (before, mut ops) = (self.state(epoch), WriteOps::new());
        let mut state = before.clone();
        let result = change(&mut state, &mut ops)?;
        if state != before || !ops.is_empty() {
            let encoded = serde_json::to_vec(&state).map_err(|error| self.corrupt(error))?;
            ops.put(EPOCHS, epoch.to_be_bytes(), encoded);
            self.0.database.clone().write(&mut std::iter::once(&ops), Durability::Synced)?;
            self.0.epochs.write().insert(epoch, state);
        }
        Ok(result)
    }

    /// The exchange's location in each epoch that has its token (nearly always at most one), and the error of any
    /// linked ledger that could not be searched.
    fn readable_locations(&self, exchange: &ExchangeId) -> Result<(Vec<Location>, Option<Error>), Error> {
        crate::host::cores::blocking(|| self.search(exchange, self.linked_epochs()))
    }

    /// The exchange's locations in the index and in this epoch's linked ledger.
    fn locations(&self, exchange: &ExchangeId, epoch: u32) -> Result<Vec<Location>, Error> {
        let (locations, read_error) = self.search(exchange, vec![epoch])?;
        read_error.map_or(Ok(locations), Err)
    }

    fn search(
        &self,
        exchange: &ExchangeId,
        linked_epochs: Vec<u32>,
    ) -> Result<(Vec<Location>, Option<Error>), Error> {
        let linked_logs: Vec<_> =
            linked_epochs.into_iter().filter_map(|epoch| self.linked_log(epoch).transpose()).collect();
        let bytes = self.0.database.get(INDEX, exchange.as_bytes())?.unwrap_or_default();
        let (mut locations, mut read_error) = (Location::parse_all(&bytes), None);
        for log in linked_logs {
            let is_indexed = |epoch| locations.iter().any(|location| location.epoch == epoch);
            match log.and_then(|log| if is_indexed(log.epoch) { Ok(None) } else { log.location(exchange) }) {
                Ok(found) => locations.extend(found),
                Err(error) => read_error = Some(error),
            }
        }
        Ok((locations, read_error))
    }

    fn parse_record(&self, bytes: &[u8]) -> Result<VerdictRecord, Error> {
        VerdictRecord::parse(bytes).map_err(|error| self.corrupt(error))
    }

    fn corrupt(&self, reason: impl ToString) -> Error {
        Error::Corrupt { path: self.0.database.path().to_owned(), reason: reason.to_string() }
    }
}
