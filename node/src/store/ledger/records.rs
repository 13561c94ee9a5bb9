//! The ledger's column families and keys, and the reading and writing of single records.

use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, Verdict};
use fairpost_proto::merkle::{MerkleFrontier, MerkleNodeSource};
use fairpost_witness::ledger::{
    AppliedEntry, AppliedEntryRecord, DecidedMailRecord, Error as RecordError, LedgerState, RebuildProgress,
    RecordedMailOutcome,
};

use crate::store::{ColumnFamilySpec, Database, Error, WriteOps, compact_mail_record, revocations};

/// Each exchange's record from its latest voting round.
pub(in crate::store) const EXCHANGES: ColumnFamilySpec = ColumnFamilySpec::searched_often("exchanges");
/// Records from earlier voting rounds, by exchange and round.
pub(in crate::store) const EARLIER_ROUNDS: ColumnFamilySpec = ColumnFamilySpec::new("earlier");
pub(in crate::store) const CERTIFICATES: ColumnFamilySpec = ColumnFamilySpec::new("certificates");
pub(in crate::store) const BLOCKS: ColumnFamilySpec = ColumnFamilySpec::unfiltered("blocks");
pub(super) const MERKLE_NODES: ColumnFamilySpec = ColumnFamilySpec::unfiltered("nodes");
pub(in crate::store) const TOKENS: ColumnFamilySpec = ColumnFamilySpec::new("tokens");
pub(in crate::store) const META: ColumnFamilySpec = ColumnFamilySpec::new("meta");

pub(in crate::store) const STATE: &[u8] = b"state";
pub(in crate::store) const RAFT_POSITION: &[u8] = b"position";
pub(in crate::store) const MEMBERSHIP: &[u8] = b"membership";
/// Sequence of the last entry that came by snapshot.
pub(in crate::store) const LAST_SNAPSHOT_SEQUENCE: &[u8] = b"taken";
/// The votes of a quorum on that entry.
pub(in crate::store) const CHECKPOINT_VOTES: &[u8] = b"vouchers";
pub(super) const PROBE: &[u8] = b"probe";
/// Sequence of the first block whose exchanges still have their signed bytes.
pub(in crate::store) const FIRST_RETAINED_SEQUENCE: &[u8] = b"dropped";

/// The evidence log's nodes in a database.
pub(super) struct MerkleNodeStore<'d>(pub(super) &'d Database);

impl MerkleNodeSource for MerkleNodeStore<'_> {
    fn node(&self, level: u8, index: u64) -> Option<Digest> {
        let bytes = self.0.get(MERKLE_NODES, node_key(level, index)).ok()??;
        Digest::from_slice(&bytes)
    }
}

/// The ledger's state after the entry `sequence`.
pub(in crate::store) fn state_at(database: &Database, sequence: u64) -> Result<LedgerState, Error> {
    if sequence == 0 {
        return Ok(LedgerState::empty());
    }
    let corrupt = |reason: String| Error::Corrupt { path: database.path().to_owned(), reason };
    let missing_error = || corrupt(format!("ledger block {sequence} is missing"));
    let AppliedEntryRecord { header_digest, history, time, log_size, raised_level, .. } =
        block(database, sequence)?.ok_or_else(missing_error)?;
    let log = MerkleFrontier::at(&MerkleNodeStore(database), log_size)
        .map_err(|error| corrupt(error.to_string()))?;
    Ok(LedgerState { sequence, header_digest, history, time, log, raised_level })
}

/// The exchange's recorded outcome, if it is decided.
pub(in crate::store) fn recorded_outcome(
    database: &Database,
    id: &ExchangeId,
) -> Result<Option<RecordedMailOutcome>, Error> {
    let bytes = database.get(EXCHANGES, id.as_bytes())?;
    bytes.map(|bytes| or_corrupt(database, compact_mail_record::unpack_outcome(*id, &bytes))).transpose()
}

pub(in crate::store) fn exchange(
    database: &Database,
    id: &ExchangeId,
) -> Result<Option<DecidedMailRecord>, Error> {
    read_record(database, EXCHANGES, id.as_bytes(), id)
}

/// The record under this key, with its certificates.
pub(super) fn read_record(
    database: &Database,
    column: ColumnFamilySpec,
    key: &[u8],
    id: &ExchangeId,
) -> Result<Option<DecidedMailRecord>, Error> {
    let attempt = || database.get(column, key)?.map(|record| unpack(database, id, &record)).transpose();
    // Retry once: retention may drop the evidence and its certificates between reading the record and reading them.
    attempt().or_else(|_| attempt())
}

/// The exchange's record from this voting round, and the column that has it.
pub(in crate::store) fn record_of_round(
    database: &Database,
    id: &ExchangeId,
    round: VotingRound,
) -> Result<Option<(DecidedMailRecord, ColumnFamilySpec)>, Error> {
    let latest_record = exchange(database, id)?.map(|exchange| (exchange, EXCHANGES));
    if let Some((exchange, _)) = &latest_record
        && exchange.leaf.round != round
    {
        return Ok(read_record(database, EARLIER_ROUNDS, &round_key(id, round), id)?
            .map(|exchange| (exchange, EARLIER_ROUNDS)));
    }
    Ok(latest_record)
}

fn unpack(database: &Database, id: &ExchangeId, record: &[u8]) -> Result<DecidedMailRecord, Error> {
    let mut load_certificate = |digest: &Digest| {
        let missing_error = || Error::Corrupt {
            path: database.path().to_owned(),
            reason: format!("certificate {digest} of mail {id} is missing"),
        };
        database
            .get_shared(CERTIFICATES, digest.as_bytes())?
            .ok_or_else(missing_error)
            .map_err(UnpackError::Store)
    };
    match compact_mail_record::unpack(*id, record, &mut load_certificate) {
        Ok(exchange) => Ok(exchange),
        Err(UnpackError::Store(error)) => Err(error),
        Err(UnpackError::Record(error)) => or_corrupt(database, Err(error)),
    }
}

/// Why an exchange's record could not be reassembled.
enum UnpackError {
    Store(Error),
    Record(RecordError),
}

impl From<RecordError> for UnpackError {
    fn from(error: RecordError) -> Self {
        Self::Record(error)
    }
}

impl From<Error> for UnpackError {
    fn from(error: Error) -> Self {
        Self::Store(error)
    }
}

pub(super) fn put_applied(
    ops: &mut WriteOps,
    database: &Database,
    applied: &AppliedEntry,
) -> Result<(), Error> {
    ops.put(META, STATE, applied.state.to_bytes());
    put_block(ops, &applied.block);
    put_nodes(ops, &applied.nodes);
    applied.exchanges.iter().try_for_each(|exchange| put_exchange(ops, database, exchange))
}

pub(in crate::store) fn put_block(ops: &mut WriteOps, block: &AppliedEntryRecord) {
    ops.put(BLOCKS, block.sequence.to_be_bytes(), block.to_bytes());
    revocations::put(ops, &block.revocations, block.time);
}

pub(in crate::store) fn put_nodes(ops: &mut WriteOps, nodes: &[(u8, u64, Digest)]) {
    for (level, index, hash) in nodes {
        ops.put(MERKLE_NODES, node_key(*level, *index), hash.as_bytes().to_vec());
    }
}

/// Writes an exchange's record for its latest voting round. The previous round's record, which must already be in the
/// database, moves to `EARLIER_ROUNDS`.
pub(in crate::store) fn put_exchange(
    ops: &mut WriteOps,
    database: &Database,
    exchange: &DecidedMailRecord,
) -> Result<(), Error> {
    let Leaf { exchange: id, round, .. } = exchange.leaf;
    if round > VotingRound::FIRST
        && let Some(record) = database.get(EXCHANGES, id.as_bytes())?
    {
        let previous = or_corrupt(database, compact_mail_record::unpack_outcome(id, &record))?;
        ops.put(EARLIER_ROUNDS, round_key(&id, previous.round), record);
    }
    put_record(ops, database, EXCHANGES, exchange)
}

/// Writes an exchange's record, and those of its X.509 certificates that the database lacks.
pub(in crate::store) fn put_record(
    ops: &mut WriteOps,
    database: &Database,
    column: ColumnFamilySpec,
    exchange: &DecidedMailRecord,
) -> Result<(), Error> {
    let Leaf { exchange: id, round, .. } = exchange.leaf;
    let key = if column == EARLIER_ROUNDS { round_key(&id, round) } else { id.as_bytes().to_vec() };
    let packed = compact_mail_record::pack(exchange);
    for (digest, certificate) in packed.certificates {
        if database.get(CERTIFICATES, digest.as_bytes())?.is_none() {
            ops.put(CERTIFICATES, digest.as_bytes(), certificate.to_vec());
        }
    }
    ops.put(column, key, packed.record);
    Ok(())
}

pub(super) fn stored_state(database: &Database) -> Result<LedgerState, Error> {
    match database.get(META, STATE)? {
        Some(bytes) => or_corrupt(database, LedgerState::parse(&bytes)),
        None => Ok(LedgerState::empty()),
    }
}

/// Where this database ends; none before its first entry.
pub(in crate::store) fn rebuild_progress(database: &Database) -> Result<Option<RebuildProgress>, Error> {
    let state = stored_state(database)?;
    let last_block = block(database, state.sequence)?;
    Ok(last_block.map(|last| RebuildProgress::after_block(state, &last)))
}

/// Checks that the stored state matches the last block. A snapshot's blocks are written first, and its state last.
pub(super) fn check_end(database: &Database, state: &LedgerState) -> Result<(), Error> {
    let last = database.last(BLOCKS)?.and_then(|(key, _)| <[u8; 8]>::try_from(&*key).ok());
    let (applied, last) = (state.sequence, last.map_or(0, u64::from_be_bytes));
    if applied == last {
        return Ok(());
    }
    let reason = format!("the ledger is applied up to entry {applied}, but has blocks up to entry {last}");
    Err(Error::Corrupt { path: database.path().to_owned(), reason })
}

fn node_key(level: u8, index: u64) -> Vec<u8> {
    [&[level][..], &index.to_be_bytes()].concat()
}

fn round_key(exchange: &ExchangeId, round: VotingRound) -> Vec<u8> {
    [&exchange.as_bytes()[..], &round.get().to_be_bytes()].concat()
}

pub(in crate::store) fn token_key(exchange: &ExchangeId, verdict: Verdict) -> Vec<u8> {
    [&exchange.as_bytes()[..], &[verdict.code()]].concat()
}

/// What the entry with this sequence added.
pub(in crate::store) fn block(
    database: &Database,
    sequence: u64,
) -> Result<Option<AppliedEntryRecord>, Error> {
    parse_block(database, database.get(BLOCKS, sequence.to_be_bytes())?)
}

pub(super) fn parse_block(
    database: &Database,
    bytes: Option<Vec<u8>>,
) -> Result<Option<AppliedEntryRecord>, Error> {
    bytes.map(|bytes| or_corrupt(database, AppliedEntryRecord::parse(&bytes))).transpose()
}

pub(in crate::store) fn or_corrupt<T>(
    database: &Database,
    record: Result<T, RecordError>,
) -> Result<T, Error> {
    record.map_err(|error| Error::Corrupt { path: database.path().to_owned(), reason: error.to_string() })
}
