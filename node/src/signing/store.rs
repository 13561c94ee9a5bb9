//! The witness store: everything that this server has signed, promised and seen. It is local, never in a snapshot, and
//! never overwritten by Raft.
//!
//! # Guarantees
//!
//! - It belongs to one key share. A share that is bound to another store, or whose store is lost, does not sign
//!   ([`Store::open`]; `a_share_without_its_store_does_not_sign`).
//! - A choice applies only to the leaves for which it was made, whatever the ledger now has under that sequence number
//!   ([`Store::own_ballot`]; `a_stored_ballot_applies_only_to_its_own_leaves`).
//! - Votes, promises, statements, acknowledgements, certificates and first-seen receipts are synced before the write
//!   returns. A promise, its statement, and the openings of earlier rounds are written atomically.
//! - Blame and its clearing survive a restart (`Store::blame_records`;
//!   `blame_and_its_clearing_survive_a_restart`).
//! - A detected rollback is remembered permanently ([`Store::roll_back`];
//!   `a_member_that_detects_its_rollback_stops_signing`).
//! - An entry is a checkpoint once a quorum's votes on it are on disk ([`Store::set_checkpoint`];
//!   `checkpoint_votes_survive_a_restart`).
//! - Each member's latest signature is written along with other writes, and synced separately only at shutdown
//!   ([`Store::note`]; `latest_signatures_are_stored_along_with_other_writes`).
//! - Each write is synced before the next, so a power cut can tear only the last record, which was never acknowledged
//!   ([`crate::store`]; `the_witness_store_syncs_erasures_and_latest_signatures`).
//! - Data from a truncated fork is kept, so its certificates can be proved and its evidence resubmitted
//!   ([`Store::save_forked_entries`]; `the_data_of_a_truncated_fork_is_kept`).
//! - A certificate received from another member is synced with its evidence, and kept ([`Store::take_over`]).
//! - The parties' signed evidence is deleted when the ledger's is, or would be if there were a verdict
//!   ([`Store::drop_signed`]; `retention_drops_evidence_from_the_witness_store_too`,
//!   `retention_drops_the_evidence_of_undecided_mails`).
//! - A certificate can be proved without the ledger in which it formed ([`Store::put_certificates`];
//!   `a_statement_reports_a_certificate_of_a_lost_ledger`).
//! - An exchange's stored certificates can be listed, however the ledger has changed since
//!   (`a_certificate_of_another_log_is_known`).

mod direct_rounds;
mod forked_log_entries;
pub(super) mod misbehavior;
mod pending_mail_index;
pub(crate) mod previous_epoch;
mod quorum_certificates;
mod revocations;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use fairpost_proto::cbor::{self, Reader, Writer};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log::VoteRecord;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp};
use fairpost_proto::log_entry::NewRoundJustification;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_proto::voting_round::QuorumCertificateAck;
use fairpost_witness::ledger::{AppliedEntryRecord, read_field_count, read_leaf_index, read_time};
use fairpost_witness::signing::persistent_state::{
    QuorumCertificateLocation, ReceiptArrivalRecord, SigningState, StoredBallot, StoredPaxosPromise,
    digest_of_block,
};
use fairpost_witness::signing::rollback_detection::{LatestSignatures, SignedMessageWithCounter};
use fairpost_witness::signing::safety_rules::{MerkleTreeHead, PriorSignatures};
use fairpost_witness::signing::vote_tally::{self, CountedVote, Tally, VoteBitmap};
use parking_lot::Mutex;
use rand::Rng as _;
use tokio::sync::Notify;

use crate::host::background_work::BackgroundThrottle;
use crate::keys::{self, KeyShareProvider};
use crate::store::stored_votes::{
    ACKNOWLEDGEMENTS, BUNDLE_CERTIFICATES, BUNDLE_EVIDENCE, CERTIFICATES, MalformedVoteRecord,
    certificate_key, parse_acknowledgements, parse_votes, round_key,
};
use crate::store::{
    self, ColumnFamilySpec, Database, Durability, ScanOrder, StoredVotes, WriteOps, WriterHandle,
};
pub(crate) use forked_log_entries::ForkedLogEntry;
pub(crate) use previous_epoch::MailIndex;

const VOTED_LEAVES: ColumnFamilySpec = ColumnFamilySpec::new("voted");
const BALLOTS: ColumnFamilySpec = ColumnFamilySpec::unfiltered("ballots");
/// By exchange and round: which block's certificates have the leaf's.
const CERTIFICATE_LOCATIONS: ColumnFamilySpec = ColumnFamilySpec::unfiltered("held");
const PROMISED_ROUNDS: ColumnFamilySpec = ColumnFamilySpec::new("promised");
/// By exchange and round: this server's statement.
const STATEMENTS: ColumnFamilySpec = ColumnFamilySpec::new("statements");
/// By exchange and round: what this server has acknowledged.
const ACKNOWLEDGED_LEAVES: ColumnFamilySpec = ColumnFamilySpec::new("acknowledged");
const RECEIPTS: ColumnFamilySpec = ColumnFamilySpec::new("receipts");
/// By member and kind: what a member is blamed for.
const BLAME_RECORDS: ColumnFamilySpec = ColumnFamilySpec::new("blamed");
/// By member: its highest-numbered signed message.
const LATEST_SIGNATURES: ColumnFamilySpec = ColumnFamilySpec::new("newest");
/// Blocks with certificates, and blocks of truncated forks, by sequence and [`digest_of_block`].
const SAVED_BLOCKS: ColumnFamilySpec = ColumnFamilySpec::new("left-blocks");
/// Evidence from truncated forks, by exchange, round and the record's digest.
const FORK_EVIDENCE: ColumnFamilySpec = ColumnFamilySpec::new("left");
/// By exchange and round: the commands that opened later rounds in truncated forks, or in what may be a fork.
const FORK_OPENINGS: ColumnFamilySpec = ColumnFamilySpec::new("left-openings");
const META: ColumnFamilySpec = ColumnFamilySpec::new("meta");

const STORE_ID: &[u8] = b"id";
const SIGNATURE_COUNTER: &[u8] = b"number";
/// The longest evidence log that this server has signed.
const SIGNED_TREE_HEAD: &[u8] = b"log";
/// The latest time of an entry in which this server has voted for a leaf.
const LATEST_BALLOT_TIME: &[u8] = b"latest ballot";
/// The latest creation time of a mail on which this server has voted in a direct round.
const LATEST_DIRECT_CREATION: &[u8] = b"latest direct creation";
/// The checkpoint: the last entry whose log root a quorum has signed.
const CHECKPOINT: &[u8] = b"vouched";
const TRUNCATION_COUNT: &[u8] = b"times left";
/// The members' signature counters at the last truncation. Votes up to these no longer count as evidence of a fork.
const COUNTERS_AT_TRUNCATION: &[u8] = b"heard";
/// The number of consecutive unsuccessful truncations, and the checkpoint at the last one.
const UNSUCCESSFUL_TRUNCATIONS: &[u8] = b"left in vain";
/// The first entry whose signed evidence may still be stored.
const EVIDENCE_KEPT_FROM: &[u8] = b"kept from";
/// Key prefix, followed by a digest, for operators' commands from truncated forks, and confirmed revocations.
const COMMAND_PREFIX: &[u8] = b"left command ";
/// Present once all revocations of a complete ledger have been copied to this store.
const REVOCATIONS_COPIED: &[u8] = b"revocations copied";
/// Present once this server has found out that its data was rolled back.
const ROLLED_BACK: &[u8] = b"rolled back";

/// Why the witness store can't be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot access the database that records what this server has signed (witness database): {0}")]
    Store(#[from] store::Error),
    #[error("a record in the witness database (what this server has signed) is damaged: {0}")]
    Damaged(String),
    #[error(transparent)]
    Share(#[from] keys::Error),
}

impl From<cbor::Error> for Error {
    fn from(error: cbor::Error) -> Self {
        Self::Damaged(error.to_string())
    }
}

impl From<MalformedVoteRecord> for Error {
    fn from(error: MalformedVoteRecord) -> Self {
        Self::Damaged(error.to_string())
    }
}

fn write_promise(promise: &StoredPaxosPromise) -> Vec<u8> {
    let certificate = promise.certificate.as_ref().map(QuorumCertificate::to_bytes);
    let mut writer = Writer::new();
    writer.array(4).uint(promise.signature_number).bytes_or_null(certificate.as_deref());
    match promise.receipt {
        None => writer.null(),
        Some(receipt) => writer.uint(receipt.millis()),
    };
    writer.uint(promise.clock.millis()).finish()
}

fn read_promise(bytes: &[u8]) -> Result<StoredPaxosPromise, Error> {
    let mut reader = Reader::new(bytes);
    reader.array_of("a request for a new voting round", 4, "4")?;
    let number = reader.uint()?;
    let certificate = reader.bytes_or_null()?.map(QuorumCertificate::parse).transpose();
    let certificate = certificate.map_err(|error| Error::Damaged(error.to_string()))?;
    let receipt = if reader.null() { None } else { Some(read_time(&mut reader)?) };
    let clock = read_time(&mut reader)?;
    reader.finish()?;
    Ok(StoredPaxosPromise { signature_number: number, certificate, receipt, clock })
}

fn read_receipt(bytes: &[u8]) -> Result<ReceiptArrivalRecord, Error> {
    let mut reader = Reader::new(bytes);
    reader.array_of("a receipt", 3, "3")?;
    let seen_at = read_time(&mut reader)?;
    let (nro, nrr) = (reader.bytes_or_null()?, reader.bytes_or_null()?);
    let evidence = nro.zip(nrr).map(|(nro, nrr)| (nro.to_vec(), nrr.to_vec()));
    reader.finish()?;
    Ok(ReceiptArrivalRecord { seen_at, nro_and_nrr: evidence })
}

pub(crate) struct PageOfMailDeadlines {
    /// Each exchange with its deadline.
    pub found: Vec<(ExchangeId, Timestamp)>,
    /// The key at which the next page starts, if there is one.
    pub next: Option<Vec<u8>>,
}

#[derive(Clone)]
pub struct Store {
    database: Database,
    writer: WriterHandle,
    latest_signatures: Arc<Mutex<LatestSignatures>>,
    checkpoint: Arc<forked_log_entries::LastCheckpoint>,
    resubmissions: Arc<previous_epoch::MailsAwaitingResubmission>,
    truncated_until: Arc<AtomicU64>,
    revocation_stored: Arc<Notify>,
}

impl Store {
    pub const COLUMNS: &[ColumnFamilySpec] = &[
        VOTED_LEAVES,
        BALLOTS,
        CERTIFICATES,
        CERTIFICATE_LOCATIONS,
        PROMISED_ROUNDS,
        STATEMENTS,
        ACKNOWLEDGED_LEAVES,
        ACKNOWLEDGEMENTS,
        RECEIPTS,
        BLAME_RECORDS,
        LATEST_SIGNATURES,
        SAVED_BLOCKS,
        FORK_EVIDENCE,
        FORK_OPENINGS,
        BUNDLE_CERTIFICATES,
        BUNDLE_EVIDENCE,
        META,
    ];
    /// The column families that contain the parties' signed evidence.
    pub(crate) const SIGNED: [ColumnFamilySpec; 4] =
        [RECEIPTS, FORK_EVIDENCE, FORK_OPENINGS, BUNDLE_EVIDENCE];

    /// Opens the store that belongs to `share`, and binds a share that was never used to a new one.
    pub async fn open(
        database: Database,
        writer: WriterHandle,
        share: &mut dyn KeyShareProvider,
    ) -> Result<(Self, SigningState), Error> {
        let (latest_signatures, checkpoint, resubmissions, truncated_until, revocation_stored) =
            Default::default();
        let store = Self {
            database,
            writer,
            latest_signatures,
            checkpoint,
            resubmissions,
            truncated_until,
            revocation_stored,
        };
        store.restore_latest_signatures()?;
        store.restore_checkpoint()?;
        if store.database.is_stand_in() {
            let expected = share.witness().map(hex::encode).unwrap_or_default();
            return Ok((store, SigningState::StoreLost { expected, found: None }));
        }
        if share.held() == keys::KeyShareAvailability::Nothing {
            let state = share.damage().map(|problem| SigningState::Damaged { problem: problem.to_owned() });
            return Ok((store, state.unwrap_or(SigningState::NoShare)));
        }
        let store_id: Option<[u8; 16]> =
            store.database.get(META, STORE_ID)?.and_then(|id| id.try_into().ok());
        let state = match (share.witness(), store_id) {
            (Some(expected), Some(found)) if expected == found => SigningState::Enabled,
            (Some(expected), found) => {
                SigningState::StoreLost { expected: hex::encode(expected), found: found.map(hex::encode) }
            }
            (None, store_id) => {
                let id = match store_id {
                    Some(id) => id,
                    None => store.create_store_id().await?,
                };
                share.bind(id)?;
                SigningState::Enabled
            }
        };
        let state = match (state, store.rolled_back()?) {
            (SigningState::Enabled, Some((stored_counter, signed_counter))) => {
                SigningState::RolledBack { own_counter: stored_counter, reported_counter: signed_counter }
            }
            (SigningState::Enabled, None) if share.held() == keys::KeyShareAvailability::Locked => {
                SigningState::Locked
            }
            (state, _) => state,
        };
        Ok((store, state))
    }

    fn restore_latest_signatures(&self) -> Result<(), Error> {
        let mut latest_signatures = self.latest_signatures.lock();
        for entry in self.database.range(LATEST_SIGNATURES, &[], None, ScanOrder::Ascending)? {
            let (key, value) = entry?;
            let member = KeyId::from_slice(&key).ok_or_else(|| damaged("a member's key"))?;
            latest_signatures.restore(member, signature_counter_of(&value)?, value.to_vec());
        }
        Ok(())
    }

    /// Records a member's verified message if its number is the highest so far. It stays in memory until a later write.
    pub(crate) fn note(&self, member: KeyId, number: u64, bytes: &[u8]) {
        self.latest_signatures.lock().record(member, number, bytes);
    }

    /// A member's highest-numbered signed message that this server has seen.
    pub(crate) fn newest(&self, member: &KeyId) -> Option<Vec<u8>> {
        self.latest_signatures.lock().get(member).map(<[u8]>::to_vec)
    }

    /// Syncs those of the members' latest signed messages that are not on disk yet.
    pub(crate) async fn write_newest(&self) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        self.put_latest_signatures(&mut ops);
        if ops.is_empty() {
            return Ok(());
        }
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    fn put_latest_signatures(&self, ops: &mut WriteOps) {
        for (member, bytes) in self.latest_signatures.lock().take_changed() {
            ops.put(LATEST_SIGNATURES, member.as_bytes(), bytes);
        }
    }

    /// Durably records that this server was rolled back: it has signed a message with a higher counter than it has
    /// stored.
    pub(crate) async fn roll_back(&self, stored_counter: u64, signed_counter: u64) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        ops.put(META, ROLLED_BACK, Writer::new().array(2).uint(stored_counter).uint(signed_counter).finish());
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// The two counters that [`Self::roll_back`] has recorded, if any.
    pub(crate) fn rolled_back(&self) -> Result<Option<(u64, u64)>, Error> {
        let Some(bytes) = self.database.get(META, ROLLED_BACK)? else { return Ok(None) };
        let mut reader = Reader::new(&bytes);
        reader.array_of("a rollback marker", 2, "2")?;
        let numbers = (reader.uint()?, reader.uint()?);
        reader.finish()?;
        Ok(Some(numbers))
    }

    /// The longest evidence log that this server has signed; none before the first.
    pub(crate) fn longest_signed_log(&self) -> Result<Option<MerkleTreeHead>, Error> {
        let Some(bytes) = self.database.get(META, SIGNED_TREE_HEAD)? else { return Ok(None) };
        let mut reader = Reader::new(&bytes);
        reader.array_of("the signed log position", 2, "2")?;
        let log = MerkleTreeHead {
            size: reader.uint()?,
            root: Digest::new(reader.bytes32("the log's Merkle root")?),
        };
        reader.finish()?;
        Ok(Some(log))
    }

    async fn create_store_id(&self) -> Result<[u8; 16], Error> {
        let mut id = [0; 16];
        fairpost_proto::os_rng().fill_bytes(&mut id);
        let mut ops = WriteOps::new();
        ops.put(META, STORE_ID, id.to_vec());
        self.writer.write(ops, Durability::Synced).await?;
        Ok(id)
    }

    /// What this server has signed about an exchange: its vote and its acknowledgement in this round, and its promise.
    pub(crate) fn prior_signatures(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<PriorSignatures, Error> {
        let voted = self.database.get(VOTED_LEAVES, voted_key(exchange, round))?;
        let promised = self.database.get(PROMISED_ROUNDS, exchange.as_bytes())?;
        Ok(PriorSignatures {
            voted: voted
                .map(|bytes| Digest::from_slice(&bytes).ok_or_else(|| damaged("a vote")))
                .transpose()?,
            acknowledged: match round {
                VotingRound::FIRST => None,
                round => self.acknowledged_leaf(exchange, round)?.map(|(_, leaf)| leaf),
            },
            promised: promised
                .map(|bytes| {
                    parse_round(&bytes).ok_or_else(|| damaged("a record of a requested voting round"))
                })
                .transpose()?,
        })
    }

    /// The highest round in which this server has voted on an exchange, in this epoch.
    pub(crate) fn voted_round(&self, exchange: &ExchangeId) -> Result<Option<VotingRound>, Error> {
        let last = self
            .database
            .prefix(VOTED_LEAVES, exchange.as_bytes(), ScanOrder::Descending)?
            .next()
            .transpose()?;
        Ok(last.map(|(key, _)| key.get(32..).and_then(parse_round).unwrap_or(VotingRound::FIRST)))
    }

    /// All exchanges for which this server has promised a round.
    pub(crate) fn promised_exchanges(&self) -> Result<Vec<ExchangeId>, Error> {
        let promised = self.database.range(PROMISED_ROUNDS, &[], None, ScanOrder::Ascending)?;
        promised
            .map(|entry| {
                ExchangeId::from_slice(&entry?.0)
                    .ok_or_else(|| damaged("the database key of a requested voting round"))
            })
            .collect()
    }

    /// The first receipt that this server saw for the exchange.
    pub(crate) fn receipt(&self, exchange: &ExchangeId) -> Result<Option<ReceiptArrivalRecord>, Error> {
        self.database.get(RECEIPTS, exchange.as_bytes())?.map(|bytes| read_receipt(&bytes)).transpose()
    }

    /// Durably stores a receipt, unless the exchange already has one.
    pub(crate) async fn put_receipt(
        &self,
        exchange: &ExchangeId,
        receipt: &ReceiptArrivalRecord,
    ) -> Result<(), Error> {
        if self.receipt(exchange)?.is_some() {
            return Ok(());
        }
        self.replace_receipt(exchange, receipt).await
    }

    /// Durably stores a receipt and its time, in place of any earlier one.
    pub(super) async fn replace_receipt(
        &self,
        exchange: &ExchangeId,
        receipt: &ReceiptArrivalRecord,
    ) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        put_receipt(&mut ops, exchange, receipt);
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// The first entry whose signed evidence may still be in this store. That of earlier entries has been deleted.
    pub(crate) fn kept_from(&self) -> Result<u64, Error> {
        match self.database.get(META, EVIDENCE_KEPT_FROM)? {
            None => Ok(1),
            Some(bytes) => Ok(u64::from_be_bytes(
                bytes.try_into().map_err(|_| damaged("a log entry's sequence number"))?,
            )),
        }
    }

    /// The deadlines of exchanges whose signed evidence is in this store. Reads up to `max_records` of a column of
    /// [`Self::SIGNED`], starting at the key `from`.
    pub(crate) fn deadlines(
        &self,
        column: ColumnFamilySpec,
        from: &[u8],
        max_records: usize,
    ) -> Result<PageOfMailDeadlines, Error> {
        let mut records = self.database.range(column, from, None, ScanOrder::Ascending)?;
        let mut deadlines = Vec::new();
        for record in records.by_ref().take(max_records) {
            let (_, value) = record?;
            let nro = if column == RECEIPTS {
                read_receipt(&value)?.nro_and_nrr.map(|(nro, _)| nro)
            } else if column == FORK_OPENINGS {
                Some(forked_log_entries::read_opening(&value)?.nro)
            } else {
                Some(forked_log_entries::read_client_command(&value)?.nro)
            };
            if let Some(nro) = nro {
                let nro = Signed::<Nro>::parse(&nro).map_err(|error| Error::Damaged(error.to_string()))?;
                let terms = &nro.payload().terms;
                deadlines.push((terms.exchange(), terms.expires));
            }
        }
        let next = records.next().transpose()?.map(|(key, _)| key.into_vec());
        Ok(PageOfMailDeadlines { found: deadlines, next })
    }

    /// Deletes the signed evidence of these exchanges, and records that entries before `next` have none left. Keeps the
    /// time at which a receipt was first seen.
    pub(crate) async fn drop_signed(&self, exchanges: &[ExchangeId], next: u64) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        for exchange in exchanges {
            if let Some(ReceiptArrivalRecord { seen_at, nro_and_nrr: Some(_) }) = self.receipt(exchange)? {
                put_receipt(&mut ops, exchange, &ReceiptArrivalRecord { seen_at, nro_and_nrr: None });
            }
            for column in [FORK_EVIDENCE, FORK_OPENINGS, BUNDLE_EVIDENCE] {
                for record in self.database.prefix(column, exchange.as_bytes(), ScanOrder::Ascending)? {
                    ops.delete(column, record?.0);
                }
            }
        }
        ops.put(META, EVIDENCE_KEPT_FROM, next.to_be_bytes().to_vec());
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// Erases from the files what [`Self::drop_signed`] has dropped.
    pub(crate) async fn erase_dropped(&self, throttle: &mut BackgroundThrottle) -> Result<(), Error> {
        for column in Self::SIGNED {
            self.database.erase_column(column, throttle).await?;
        }
        Ok(())
    }

    /// Sequence of the last entry that a ballot was chosen for; 0 before the first.
    pub(crate) fn last_voted_sequence(&self) -> Result<u64, Error> {
        let last = self.database.last(BALLOTS)?;
        last.map_or(Ok(0), |(key, _)| {
            let key: [u8; 8] =
                key.as_ref().try_into().map_err(|_| damaged("the database key of a batch of votes"))?;
            Ok(u64::from_be_bytes(key))
        })
    }

    /// The latest time of an entry in which this server has voted for a leaf.
    pub(crate) fn latest_ballot_time(&self) -> Result<Timestamp, Error> {
        self.vote_time(LATEST_BALLOT_TIME)
    }

    /// The latest creation time of a mail on which this server has voted in a direct round.
    pub(crate) fn latest_direct_creation(&self) -> Result<Timestamp, Error> {
        self.vote_time(LATEST_DIRECT_CREATION)
    }

    fn vote_time(&self, key: &[u8]) -> Result<Timestamp, Error> {
        let Some(bytes) = self.database.get(META, key)? else { return Ok(Timestamp::EPOCH) };
        let millis = bytes.try_into().ok().map(u64::from_be_bytes);
        millis.and_then(Timestamp::from_millis).ok_or_else(|| damaged("the time of the latest vote"))
    }

    /// The ballot chosen for exactly this block.
    pub(crate) fn own_ballot(&self, block: &AppliedEntryRecord) -> Result<Option<StoredBallot>, Error> {
        let Some(bytes) = self.database.get(BALLOTS, block.sequence.to_be_bytes())? else { return Ok(None) };
        let mut reader = Reader::new(&bytes);
        let has_log_root = read_field_count(&mut reader, "a batch of votes", 3..=4)? == 4;
        let number = reader.uint()?;
        let leaves = VoteBitmap::parse(reader.bytes()?, block.leaves.len());
        let ballot = Digest::new(reader.bytes32("the Merkle root of a batch of votes")?);
        let log_root =
            if has_log_root { Some(Digest::new(reader.bytes32("the log's Merkle root")?)) } else { None };
        reader.finish()?;
        Ok(leaves.and_then(|leaves| StoredBallot::if_matches_block(block, number, leaves, ballot, log_root)))
    }

    /// `None` if no ballot was chosen for this sequence, for any block; otherwise whether the ballot has a leaf.
    pub(crate) fn has_nonempty_ballot(&self, sequence: u64) -> Result<Option<bool>, Error> {
        let Some(bytes) = self.database.get(BALLOTS, sequence.to_be_bytes())? else { return Ok(None) };
        let mut reader = Reader::new(&bytes);
        read_field_count(&mut reader, "a batch of votes", 3..=4)?;
        let _number = reader.uint()?;
        Ok(Some(reader.bytes()?.iter().any(|byte| *byte != 0)))
    }

    /// The number of the last message signed in this epoch. Votes, statements and acknowledgements share one counter,
    /// which only a single task increments.
    pub(crate) fn signature_counter(&self) -> Result<u64, Error> {
        match self.database.get(META, SIGNATURE_COUNTER)? {
            None => Ok(0),
            Some(bytes) => {
                Ok(u64::from_be_bytes(bytes.try_into().map_err(|_| damaged("the signature counter"))?))
            }
        }
    }

    /// Atomically syncs which leaves of these entries this server votes for, and when it first saw the receipts among
    /// the leaves that it does not vote for.
    pub async fn choose(
        &self,
        choices: &[(AppliedEntryRecord, VoteBitmap)],
        receipts: &[(ExchangeId, Timestamp)],
    ) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        for (exchange, seen_at) in receipts {
            if self.receipt(exchange)?.is_none() {
                put_receipt(
                    &mut ops,
                    exchange,
                    &ReceiptArrivalRecord { seen_at: *seen_at, nro_and_nrr: None },
                );
            }
        }
        let (mut number, mut longest_signed_log) = (self.signature_counter()?, self.longest_signed_log()?);
        for (block, leaves) in choices {
            number = number.checked_add(1).ok_or_else(|| damaged("the signature counter"))?;
            let ballot = vote_tally::root(block, leaves);
            let record = Writer::new()
                .array(4)
                .uint(number)
                .bytes(leaves.as_bytes())
                .bytes(ballot.as_bytes())
                .bytes(block.log_root.as_bytes())
                .finish();
            ops.put(BALLOTS, block.sequence.to_be_bytes(), record);
            let tree_head = MerkleTreeHead::after(block);
            longest_signed_log =
                longest_signed_log.filter(|log| log.size > tree_head.size).or(Some(tree_head));
            for (_, leaf) in
                block.leaves.iter().enumerate().filter(|(leaf_index, _)| leaves.contains(*leaf_index))
            {
                ops.put(VOTED_LEAVES, voted_key(&leaf.exchange, leaf.round), leaf.hash().as_bytes().to_vec());
                pending_mail_index::add(&mut ops, &leaf.exchange);
            }
        }
        let nonempty_ballots = choices.iter().filter(|(_, leaves)| !leaves.is_empty());
        if let Some(time) = nonempty_ballots.map(|(block, _)| block.time).max() {
            ops.put(
                META,
                LATEST_BALLOT_TIME,
                time.max(self.latest_ballot_time()?).millis().to_be_bytes().to_vec(),
            );
        }
        ops.put(META, SIGNATURE_COUNTER, number.to_be_bytes().to_vec());
        if let Some(log) = longest_signed_log {
            ops.put(
                META,
                SIGNED_TREE_HEAD,
                Writer::new().array(2).uint(log.size).bytes(log.root.as_bytes()).finish(),
            );
        }
        self.put_latest_signatures(&mut ops);
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    pub fn stored_votes(&self) -> StoredVotes {
        StoredVotes::new(self.database.clone())
    }

    /// The stored votes on an entry: those of its quorum certificates, or those that make it a checkpoint.
    pub(crate) fn certificate(&self, block: &AppliedEntryRecord) -> Result<Vec<CountedVote>, Error> {
        let votes = self.database.get_or_salvage(CERTIFICATES, certificate_key(block))?;
        votes.map_or_else(|| Ok(Vec::new()), |bytes| read_votes(&bytes, block))
    }

    /// The location of an exchange's highest-round stored certificate, whichever log it belongs to.
    pub(crate) fn certificate_location(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<QuorumCertificateLocation>, Error> {
        let mut locations =
            self.database.prefix(CERTIFICATE_LOCATIONS, exchange.as_bytes(), ScanOrder::Descending)?;
        let Some((key, value)) = locations.next().transpose()? else { return Ok(None) };
        let round = key
            .get(32..)
            .and_then(parse_round)
            .ok_or_else(|| damaged("the database key of a quorum certificate"))?;
        let mut reader = Reader::new(&value);
        reader.array_of("a quorum certificate's log position", 3, "3")?;
        let sequence = reader.uint()?;
        let entry = Digest::new(reader.bytes32("the log entry's digest")?);
        let leaf_index = read_leaf_index(&mut reader)?;
        reader.finish()?;
        Ok(Some(QuorumCertificateLocation { round, sequence, block_digest: entry, leaf_index }))
    }

    /// The stored statement for an exchange and round.
    pub(crate) fn stored_promise(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<StoredPaxosPromise>, Error> {
        let bytes = self.database.get(STATEMENTS, round_key(exchange, round))?;
        bytes.map(|bytes| read_promise(&bytes)).transpose()
    }

    /// Atomically syncs a statement for an exchange and round, its promise, and the commands that opened earlier
    /// rounds, which could be lost with the ledger. Returns the statement with its number assigned.
    pub(crate) async fn state(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
        statement: StoredPaxosPromise,
        openings: &[NewRoundJustification],
    ) -> Result<StoredPaxosPromise, Error> {
        let number =
            self.signature_counter()?.checked_add(1).ok_or_else(|| damaged("the signature counter"))?;
        let statement = StoredPaxosPromise { signature_number: number, ..statement };
        let mut ops = WriteOps::new();
        ops.put(PROMISED_ROUNDS, exchange.as_bytes(), round.get().to_be_bytes().to_vec());
        ops.put(STATEMENTS, round_key(exchange, round), write_promise(&statement));
        forked_log_entries::put_openings(&mut ops, openings);
        ops.put(META, SIGNATURE_COUNTER, number.to_be_bytes().to_vec());
        self.writer.write(ops, Durability::Synced).await?;
        Ok(statement)
    }

    /// What this server has acknowledged for an exchange and round: the number and the leaf's hash.
    pub(crate) fn acknowledged_leaf(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Option<(u64, Digest)>, Error> {
        let Some(bytes) = self.database.get(ACKNOWLEDGED_LEAVES, round_key(exchange, round))? else {
            return Ok(None);
        };
        let mut reader = Reader::new(&bytes);
        reader.array_of("an acknowledgement", 2, "2")?;
        let acknowledged = (reader.uint()?, Digest::new(reader.bytes32("the Merkle leaf's hash")?));
        reader.finish()?;
        Ok(Some(acknowledged))
    }

    /// Atomically syncs this server's acknowledgements of the certificates of these leaves.
    pub(crate) async fn acknowledge(&self, leaves: &[Leaf]) -> Result<(), Error> {
        let (mut ops, mut number) = (WriteOps::new(), self.signature_counter()?);
        for leaf in leaves {
            number = number.checked_add(1).ok_or_else(|| damaged("the signature counter"))?;
            let record = Writer::new().array(2).uint(number).bytes(leaf.hash().as_bytes()).finish();
            ops.put(ACKNOWLEDGED_LEAVES, round_key(&leaf.exchange, leaf.round), record);
        }
        ops.put(META, SIGNATURE_COUNTER, number.to_be_bytes().to_vec());
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// The acknowledgements of a quorum for an exchange and round, if they are stored.
    pub fn acknowledgements(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Result<Vec<Signed<QuorumCertificateAck>>, Error> {
        let Some(bytes) = self.database.get_or_salvage(ACKNOWLEDGEMENTS, round_key(exchange, round))? else {
            return Ok(Vec::new());
        };
        Ok(parse_acknowledgements(&bytes)?)
    }

    /// Atomically syncs a quorum's acknowledgements for each of these exchanges and rounds.
    pub(crate) async fn put_acknowledgements(
        &self,
        quorums: &[(ExchangeId, VotingRound, Vec<Signed<QuorumCertificateAck>>)],
    ) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        for (exchange, round, acknowledgements) in quorums {
            ops.put(ACKNOWLEDGEMENTS, round_key(exchange, *round), write_acknowledgements(acknowledgements));
        }
        self.put_latest_signatures(&mut ops);
        Ok(self.writer.write(ops, Durability::Synced).await?)
    }

    /// Atomically syncs the votes on these entries, and the blocks of those that have certified leaves. The log then
    /// counts as checkpointed up to the sequence passed to [`Self::set_checkpoint`].
    pub async fn put_certificates(&self, tallies: &[(Tally, VoteBitmap)]) -> Result<(), Error> {
        let mut ops = WriteOps::new();
        for (tally, certified) in tallies {
            let (sequence, entry_digest) = (tally.block().sequence, digest_of_block(tally.block()));
            for (leaf_index, leaf) in tally.unstored_leaves(certified) {
                let location = Writer::new()
                    .array(3)
                    .uint(sequence)
                    .bytes(entry_digest.as_bytes())
                    .uint(leaf_index as u64)
                    .finish();
                ops.put(CERTIFICATE_LOCATIONS, round_key(&leaf.exchange, leaf.round), location);
                pending_mail_index::add(&mut ops, &leaf.exchange);
            }
            ops.put(CERTIFICATES, certificate_key(tally.block()), write_votes(tally));
            if !certified.is_empty() {
                // A certificate cannot be rebuilt without its block, and the ledger may be lost at any time.
                ops.put(SAVED_BLOCKS, certificate_key(tally.block()), tally.block().to_bytes());
            }
        }
        self.put_latest_signatures(&mut ops);
        let checkpoint = self.put_checkpoint(&mut ops);
        self.writer.write(ops, Durability::Synced).await?;
        self.checkpoint_stored(checkpoint);
        Ok(())
    }
}

fn write_acknowledgements(acknowledgements: &[Signed<QuorumCertificateAck>]) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.array(acknowledgements.len());
    for acknowledgement in acknowledgements {
        writer.bytes(acknowledgement.bytes());
    }
    writer.finish()
}

/// Encodes an entry's votes for storage, including those that their authors have since replaced.
pub(super) fn write_votes(tally: &Tally) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.array(tally.votes_with_replaced().count());
    for counted_vote in tally.votes_with_replaced() {
        writer.array(2).bytes(counted_vote.vote.bytes()).bytes(counted_vote.leaves.as_bytes());
    }
    writer.finish()
}

/// Decodes the stored votes on this block. They were verified before they were stored.
pub(super) fn read_votes(bytes: &[u8], block: &AppliedEntryRecord) -> Result<Vec<CountedVote>, Error> {
    let votes = parse_votes(bytes)?.into_iter().map(|VoteRecord { vote, leaves }| {
        let leaves = VoteBitmap::parse(&leaves, block.leaves.len()).ok_or_else(|| damaged("a vote"))?;
        Ok(CountedVote { vote, leaves })
    });
    votes.collect()
}

fn put_receipt(ops: &mut WriteOps, exchange: &ExchangeId, receipt: &ReceiptArrivalRecord) {
    let (nro, nrr) = match &receipt.nro_and_nrr {
        Some((nro, nrr)) => (Some(nro.as_slice()), Some(nrr.as_slice())),
        None => (None, None),
    };
    let mut writer = Writer::new();
    writer.array(3).uint(receipt.seen_at.millis()).bytes_or_null(nro).bytes_or_null(nrr);
    ops.put(RECEIPTS, exchange.as_bytes(), writer.finish());
    pending_mail_index::add(ops, exchange);
}

/// Most exchanges have a single round, so the first round's vote is keyed by the exchange ID alone.
fn voted_key(exchange: &ExchangeId, round: VotingRound) -> Vec<u8> {
    if round == VotingRound::FIRST { exchange.as_bytes().to_vec() } else { round_key(exchange, round) }
}

/// The signer's counter in a stored message, which was verified before it was stored.
pub(crate) fn signature_counter_of(bytes: &[u8]) -> Result<u64, Error> {
    SignedMessageWithCounter::parse(bytes)
        .map(|message| message.signature_number())
        .map_err(|error| Error::Damaged(error.to_string()))
}

fn damaged(description: &str) -> Error {
    Error::Damaged(format!("{description} does not parse"))
}

fn parse_round(bytes: &[u8]) -> Option<VotingRound> {
    VotingRound::new(u32::from_be_bytes(bytes.try_into().ok()?))
}
