//! Rebuilds the ledger from a snapshot, record by record. The sender may be Byzantine.
//!
//! A ledger's history digest does not cover Raft indexes. A Byzantine leader can give two members the same entries at
//! different indexes, and they could then never confirm a snapshot to each other.
//!
//! # Specification
//!
//! The target [`LedgerState`] comes first. Then each entry's [`AppliedEntryRecord`] follows, and directly after it its
//! exchanges in leaf order. An exchange may lack its signed evidence if the retention period is over, by the state's
//! time or by that of a later entry that the sender already had.
//!
//! A receiver that already has a prefix, from any snapshot, reports its [`LedgerPosition`] and resumes there
//! ([`LedgerRebuilder::resume_from`]).
//!
//! # Relies on
//!
//! Before accepting further records, the caller checks that a quorum has signed the state's log
//! ([`LedgerRebuilder::target_root`]). Before using the result, it checks that an honest member had the state's
//! history. It also checks that each exchange appears once per round, starting with the first, because this module
//! keeps no state that grows with the ledger.
//!
//! # Guarantees
//!
//! The result is exactly that log: every leaf is in its position, in a block whose size and root match the leaves, and
//! every exchange has its block's leaf and the NRO and evidence that the leaf names ([`LedgerRebuilder::finish`];
//! `a_snapshot_with_any_record_changed_is_refused`). The state's history and last header match the blocks: changing an
//! entry's verdicts, time or header changes the history (`the_history_digest_binds_leaves_to_their_entries`). There are
//! no more records than the state declares (`surplus_snapshot_records_are_refused_at_once`).

use std::collections::VecDeque;

use bytes::Bytes;
use fairpost_proto::cbor::{Reader, Writer};
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, Span, Timestamp};
use fairpost_proto::merkle::MerkleFrontier;

use super::{AppliedEntryRecord, DecidedMailRecord, Error, LedgerState, read_leaf_index};

/// The evidence log's size and root after an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MerkleRootAtEntry {
    pub sequence: u64,
    pub size: u64,
    pub root: Digest,
}

impl From<&AppliedEntryRecord> for MerkleRootAtEntry {
    fn from(block: &AppliedEntryRecord) -> Self {
        Self { sequence: block.sequence, size: block.log_size, root: block.log_root }
    }
}

/// How much of a ledger a server has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LedgerPosition {
    /// Sequence of its last entry.
    pub sequence: u64,
    /// That entry's history digest ([`AppliedEntryRecord::history`]).
    pub history: Digest,
    /// How many of that entry's exchanges it has.
    pub exchange_count: u32,
}

impl LedgerPosition {
    /// Encodes the position for the snapshot's sender, which resumes from there.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer
            .array(3)
            .uint(self.sequence)
            .bytes(self.history.as_bytes())
            .uint(u64::from(self.exchange_count));
        writer.finish()
    }

    /// Parses the output of [`Self::to_bytes`].
    ///
    /// # Errors
    ///
    /// If the bytes are malformed.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        reader.array_of("the snapshot receiver's log position", 3, "3")?;
        let (sequence, history) =
            (reader.uint()?, Digest::new(reader.bytes32("the digest of the ledger's history")?));
        // The number of the last entry's exchanges that the server has is encoded like a leaf index.
        let exchange_count = read_leaf_index(&mut reader)?;
        reader.finish()?;
        Ok(Self { sequence, history, exchange_count })
    }
}

/// A snapshot's claim about the state of every member's ledger at one position of the Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnverifiedSnapshotMetadata {
    /// The position up to which the Raft log was committed and applied.
    pub position: Bytes,
    /// Sequence of the ledger's last entry at that position.
    pub sequence: u64,
    /// That entry's history digest ([`AppliedEntryRecord::history`]).
    pub history: Digest,
}

/// How far a rebuild has got: the state against which the next record is verified.
pub struct RebuildProgress {
    log: MerkleFrontier,
    /// Sequence, index and time of the last block.
    last_block: (u64, u64, Timestamp),
    /// The last block's header digest and history digest.
    last_digests: (Digest, Digest),
    /// The level to which the cluster was raised by then.
    raised_level: Option<FeatureLevel>,
    /// The leaves of the last block whose exchanges have not come yet.
    awaited_leaves: VecDeque<Leaf>,
    next_leaf_index: u32,
}

impl RebuildProgress {
    /// The progress after `block` and all its exchanges. `state` is the ledger's state after that block.
    pub fn after_block(state: LedgerState, block: &AppliedEntryRecord) -> Self {
        let next_leaf_index = u32::try_from(block.leaves.len()).unwrap_or(u32::MAX);
        let last_digests = (block.header_digest, block.history);
        let last_block = (block.sequence, block.index, block.time);
        Self {
            log: state.log,
            last_block,
            last_digests,
            raised_level: state.raised_level,
            awaited_leaves: VecDeque::new(),
            next_leaf_index,
        }
    }

    pub const fn position(&self) -> LedgerPosition {
        LedgerPosition {
            sequence: self.last_block.0,
            history: self.last_digests.1,
            exchange_count: self.next_leaf_index,
        }
    }
}

/// Verifies a snapshot's records as they arrive.
pub struct LedgerRebuilder {
    target_state: LedgerState,
    retention: Span,
    max_entry_time: Timestamp,
    progress: RebuildProgress,
}

/// A block that is consistent with the records before it.
pub struct VerifiedLogEntry {
    pub block: AppliedEntryRecord,
    /// The evidence log's nodes that it completed.
    pub nodes: Vec<(u8, u64, Digest)>,
}

fn inconsistency(problem: String) -> Error {
    Error::Inconsistent(problem)
}

impl LedgerRebuilder {
    /// Starts a rebuild from the snapshot's first record, the target state. Signed messages must be kept for
    /// `retention`, and no entry can be later than `max_entry_time`.
    ///
    /// # Errors
    ///
    /// If `state` does not parse.
    pub fn new(state: &[u8], retention: Span, max_entry_time: Timestamp) -> Result<Self, Error> {
        let target_state = LedgerState::parse(state)?;
        let LedgerState { log, header_digest, history, .. } = LedgerState::empty();
        let last_block = (0, 0, Timestamp::EPOCH);
        let awaited_leaves = VecDeque::new();
        let progress = RebuildProgress {
            log,
            last_block,
            last_digests: (header_digest, history),
            raised_level: None,
            awaited_leaves,
            next_leaf_index: 0,
        };
        Ok(Self { target_state, retention, max_entry_time, progress })
    }

    /// Resumes from earlier progress. Whether those records belong to this ledger is known only at the end.
    pub fn resume_from(&mut self, progress: RebuildProgress) {
        self.progress = progress;
    }

    /// Returns the progress, so that another rebuild can resume from it.
    pub fn into_progress(self) -> RebuildProgress {
        self.progress
    }

    /// The target state, which the remaining records must produce.
    pub const fn state(&self) -> &LedgerState {
        &self.target_state
    }

    /// The evidence log that the remaining records must produce.
    pub fn target_root(&self) -> MerkleRootAtEntry {
        MerkleRootAtEntry {
            sequence: self.target_state.sequence,
            size: self.target_state.log.size(),
            root: self.target_state.log.root(),
        }
    }

    /// Verifies the next block, which is the record of one applied entry.
    ///
    /// # Errors
    ///
    /// If it does not follow the previous block, or its digests do not match its contents.
    pub fn block(&mut self, bytes: &[u8]) -> Result<VerifiedLogEntry, Error> {
        let block = AppliedEntryRecord::parse(bytes)?;
        let (sequence, index, time) = self.progress.last_block;
        self.check_block_complete()?;
        if block.sequence != sequence.saturating_add(1) {
            return Err(inconsistency(format!(
                "the snapshot's blocks are not consecutive: block {} follows block {sequence}",
                block.sequence
            )));
        }
        if block.sequence > self.target_state.sequence {
            return Err(inconsistency(format!(
                "received block {} of a snapshot, but the snapshot declares that block {} is its last",
                block.sequence, self.target_state.sequence
            )));
        }
        if (sequence > 0 && block.index <= index) || block.time < time || block.time > self.target_state.time
        {
            return Err(inconsistency(format!(
                "the snapshot's block {} is out of order: it has index {} and time {}, but the previous block has \
                 index {index} and time {time}, and the snapshot ends at time {}",
                block.sequence, block.index, block.time, self.target_state.time
            )));
        }
        let mut nodes = Vec::new();
        for leaf in &block.leaves {
            if leaf.round == VotingRound::FIRST && leaf.time != block.time {
                return Err(inconsistency(format!(
                    "the snapshot's record of mail {} has time {}, but the block that contains the record has time {}",
                    leaf.exchange, leaf.time, block.time
                )));
            }
            nodes.extend(self.progress.log.push(leaf.hash()));
        }
        let (size, root) = (self.progress.log.size(), self.progress.log.root());
        if (block.log_size, block.log_root) != (size, root) {
            return Err(inconsistency(format!(
                "the snapshot's block {} declares log size {} and Merkle root {}, but its leaves give {size} and \
                 {root}",
                block.sequence, block.log_size, block.log_root
            )));
        }
        if block.raised_level < self.progress.raised_level {
            return Err(inconsistency(format!(
                "the snapshot's block {} lowers the cluster's feature level (cluster version), which can only increase",
                block.sequence
            )));
        }
        // The history digest is a hash chain, so recompute this block's from the previous block's.
        let history = block.chained_history(&self.progress.last_digests.1);
        if block.history != history {
            return Err(inconsistency(format!(
                "the snapshot's block {} declares the history digest {}, but the previous block leads to {history}",
                block.sequence, block.history
            )));
        }
        self.progress.last_block = (block.sequence, block.index, block.time);
        (self.progress.last_digests, self.progress.raised_level) =
            ((block.header_digest, history), block.raised_level);
        self.progress.awaited_leaves = block.leaves.iter().copied().collect();
        self.progress.next_leaf_index = 0;
        Ok(VerifiedLogEntry { block, nodes })
    }

    /// Verifies the next exchange of the last block.
    ///
    /// # Errors
    ///
    /// If it is out of order, or does not match its leaf.
    pub fn exchange(&mut self, bytes: &[u8]) -> Result<DecidedMailRecord, Error> {
        let record = DecidedMailRecord::parse(bytes)?;
        let id = record.leaf.exchange;
        let (expected, found) = (
            (self.progress.last_block.0, self.progress.next_leaf_index),
            (record.sequence, record.leaf_index),
        );
        if expected != found {
            return Err(inconsistency(format!(
                "the snapshot's record of mail {id} declares block and position {found:?}, expected {expected:?}"
            )));
        }
        let leaf = self.progress.awaited_leaves.pop_front();
        if leaf != Some(record.leaf) {
            return Err(inconsistency(format!(
                "the snapshot's record of mail {id} has the Merkle leaf {:?}, but its block has {leaf:?}",
                record.leaf
            )));
        }
        self.progress.next_leaf_index = self.progress.next_leaf_index.saturating_add(1);
        match record.dropped {
            None => {
                let evidence = record.evidence.as_deref().map(Digest::of);
                let (expected, found) =
                    ((record.leaf.nro, record.leaf.evidence), (Digest::of(&record.nro), evidence));
                if expected != found {
                    return Err(inconsistency(format!(
                        "the snapshot's record of mail {id} has the evidence digests {found:?}, but its Merkle leaf \
                         names {expected:?}"
                    )));
                }
            }
            Some(erased_at) => {
                let retention_end = record.leaf.time.plus(self.retention);
                let evidence_size =
                    record.nro.len().saturating_add(record.evidence.as_ref().map_or(0, Vec::len));
                if evidence_size > 0 || erased_at < retention_end || erased_at > self.max_entry_time {
                    return Err(inconsistency(format!(
                        "the snapshot says that the evidence of mail {id} was deleted at {erased_at}, but deletion is \
                         allowed only between {retention_end} (the end of its retention period) and {}",
                        self.max_entry_time
                    )));
                }
            }
        }
        Ok(record)
    }

    /// Ends the rebuild, and checks that the records produce the target state.
    ///
    /// # Errors
    ///
    /// If records are missing, or do not match the target state.
    pub fn finish(self) -> Result<LedgerState, Error> {
        self.check_block_complete()?;
        let found = MerkleRootAtEntry {
            sequence: self.progress.last_block.0,
            size: self.progress.log.size(),
            root: self.progress.log.root(),
        };
        let expected = self.target_root();
        // The times also match for an empty ledger, where both are `Timestamp::EPOCH`.
        if expected != found || self.progress.last_block.2 != self.target_state.time {
            return Err(inconsistency(format!(
                "the snapshot is inconsistent: it says that its log ends at {expected:?} (time {}), but its blocks \
                 end at {found:?} (time {})",
                self.target_state.time, self.progress.last_block.2
            )));
        }
        let (expected, found) =
            ((self.target_state.header_digest, self.target_state.history), self.progress.last_digests);
        if expected != found {
            return Err(inconsistency(format!(
                "the snapshot's state declares the header and history digests {expected:?}, but its blocks have \
                 {found:?}"
            )));
        }
        if self.target_state.raised_level != self.progress.raised_level {
            return Err(inconsistency(
                "the snapshot is inconsistent: its state and its last block have different feature levels (cluster \
                 versions)".into(),
            ));
        }
        Ok(self.target_state)
    }

    fn check_block_complete(&self) -> Result<(), Error> {
        match self.progress.awaited_leaves.front() {
            None => Ok(()),
            Some(leaf) => Err(inconsistency(format!(
                "mail {} is listed in the snapshot's evidence log, but has no record in the snapshot",
                leaf.exchange
            ))),
        }
    }
}
