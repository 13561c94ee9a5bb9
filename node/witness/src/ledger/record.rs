//! The ledger's records and their encoding.
//!
//! Records are deterministic CBOR, like everything that Fairpost writes. Disks can corrupt them, so a record that does
//! not parse is an [`Error`], never a panic.

use std::ops::RangeInclusive;

use fairpost_proto::cbor::{self, Reader, Writer};
use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::merkle::{self, MerkleFrontier};

/// Why a record is invalid.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("a ledger record is damaged: {0}")]
    Cbor(#[from] cbor::Error),
    #[error("the ledger's evidence log is damaged: {0}")]
    Merkle(#[from] merkle::Error),
    #[error("the ledger's records contradict each other: {0}")]
    Inconsistent(String),
}

/// The ledger's state after an entry.
#[derive(Clone, Debug)]
pub struct LedgerState {
    /// Sequence of the last entry; 0 before the first.
    pub sequence: u64,
    /// Digest of that entry's header; zeros before the first.
    pub header_digest: Digest,
    /// Digest of the whole history, as in [`AppliedEntryRecord::history`]; zeros before the first entry.
    pub history: Digest,
    pub time: Timestamp,
    /// The evidence log's right edge.
    pub log: MerkleFrontier,
    /// The level to which the cluster was raised; `None` if it still has the level of its view.
    pub raised_level: Option<FeatureLevel>,
}

impl LedgerState {
    /// The state before the first entry.
    pub fn empty() -> Self {
        let zeros = Digest::new([0; 32]);
        let (time, log) = (Timestamp::EPOCH, MerkleFrontier::new());
        Self { sequence: 0, header_digest: zeros, history: zeros, time, log, raised_level: None }
    }

    /// The feature level that applies to the next entry.
    pub fn level(&self, view: &View) -> FeatureLevel {
        self.raised_level.unwrap_or_else(|| view.level())
    }

    /// Builds the block for the entry just applied, at `raft_index` of the Raft log and with these leaves. Advances
    /// `history` from the previous block's digest to this one's.
    pub fn finish_block(&mut self, raft_index: u64, leaves: Vec<Leaf>) -> AppliedEntryRecord {
        self.finish_block_with_revocations(raft_index, leaves, Vec::new())
    }

    /// Builds the record (block) of the entry just applied, with its leaves and revocations, and extends the hash chain
    /// `history` by it.
    pub(crate) fn finish_block_with_revocations(
        &mut self,
        raft_index: u64,
        leaves: Vec<Leaf>,
        revocations: Vec<Vec<u8>>,
    ) -> AppliedEntryRecord {
        let mut block = AppliedEntryRecord {
            sequence: self.sequence,
            index: raft_index,
            time: self.time,
            log_size: self.log.size(),
            log_root: self.log.root(),
            header_digest: self.header_digest,
            leaves,
            history: self.history,
            raised_level: self.raised_level,
            revocations,
        };
        block.history = block.chained_history(&self.history);
        self.history = block.history;
        block
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        let (size, nodes) = self.log.to_parts();
        let field_count = if self.raised_level.is_some() { 7 } else { 6 };
        writer
            .array(field_count)
            .uint(self.sequence)
            .bytes(self.header_digest.as_bytes())
            .bytes(self.history.as_bytes());
        writer.uint(self.time.millis()).uint(size);
        writer.array(nodes.len());
        for node in nodes {
            writer.bytes(node.as_bytes());
        }
        write_raised_level(&mut writer, self.raised_level);
        writer.finish()
    }

    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        let field_count = read_field_count(&mut reader, "the ledger's state", 6..=7)?;
        let sequence = reader.uint()?;
        let header_digest = Digest::new(reader.bytes32("the last entry header's digest")?);
        let history = Digest::new(reader.bytes32("the digest of the ledger's history")?);
        let time = read_time(&mut reader)?;
        let size = reader.uint()?;
        let count = reader.array("the log's Merkle subtree roots", 64)?;
        let nodes = (0..count)
            .map(|_| reader.bytes32("a Merkle tree node").map(Digest::new))
            .collect::<Result<Vec<_>, _>>()?;
        let raised_level = read_raised_level(&mut reader, field_count > 6)?;
        reader.finish()?;
        Ok(Self {
            sequence,
            header_digest,
            history,
            time,
            log: MerkleFrontier::from_parts(size, nodes)?,
            raised_level,
        })
    }
}

/// A *block*: the leaves that one entry added, and the state of the evidence log after them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedEntryRecord {
    pub sequence: u64,
    /// The entry's index in the Raft log, used to look up its arrival time.
    pub index: u64,
    pub time: Timestamp,
    pub log_size: u64,
    pub log_root: Digest,
    pub header_digest: Digest,
    pub leaves: Vec<Leaf>,
    /// A hash chain over all blocks up to this one ([`Self::chained_history`]). Members with the same digest have the
    /// same exchanges in the same entries.
    pub history: Digest,
    /// The level to which the cluster was raised by this entry or an earlier one.
    pub raised_level: Option<FeatureLevel>,
    /// The certificate revocations in this entry, as received ([`fairpost_proto::revocation`]).
    pub revocations: Vec<Vec<u8>>,
}

impl AppliedEntryRecord {
    /// The history digest after this block: SHA-256 over `previous_history` (the previous block's digest, or zeros) and
    /// the CBOR array of sequence, time, log size, log root, head and leaves, the level if it was ever raised, and
    /// revocations if there are any.
    ///
    /// The Raft index is excluded. A Byzantine leader can put one entry at different indexes in two members' logs
    /// without either noticing, and that must not make their histories differ permanently.
    pub(crate) fn chained_history(&self, previous_history: &Digest) -> Digest {
        let mut writer = Writer::new();
        writer.array(6 + self.optional_field_count()).uint(self.sequence).uint(self.time.millis());
        self.write_log(&mut writer);
        self.write_optional_fields(&mut writer);
        Digest::of_parts(&[previous_history.as_bytes(), &writer.finish()])
    }

    /// The number of optional fields that later versions added. They are written only when needed, so that earlier
    /// versions can read the record until then.
    const fn optional_field_count(&self) -> usize {
        match (self.revocations.is_empty(), self.raised_level) {
            (false, _) => 2,
            (true, Some(_)) => 1,
            (true, None) => 0,
        }
    }

    /// Writes the raised feature level and the revocations. Null stands for the level if there are only revocations.
    fn write_optional_fields(&self, writer: &mut Writer) {
        write_raised_level(writer, self.raised_level);
        if !self.revocations.is_empty() {
            if self.raised_level.is_none() {
                writer.null();
            }
            writer.array(self.revocations.len());
            for revocation in &self.revocations {
                writer.bytes(revocation);
            }
        }
    }

    /// Writes the log's size and root, the header's digest, and the leaves.
    fn write_log(&self, writer: &mut Writer) {
        writer.uint(self.log_size).bytes(self.log_root.as_bytes()).bytes(self.header_digest.as_bytes());
        writer.array(self.leaves.len());
        for leaf in &self.leaves {
            writer.bytes(&leaf.to_bytes());
        }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.array(8 + self.optional_field_count());
        writer.uint(self.sequence).uint(self.index).uint(self.time.millis());
        self.write_log(&mut writer);
        writer.bytes(self.history.as_bytes());
        self.write_optional_fields(&mut writer);
        writer.finish()
    }

    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        let field_count = read_field_count(&mut reader, "a ledger block", 8..=10)?;
        let (sequence, index) = (reader.uint()?, reader.uint()?);
        let time = read_time(&mut reader)?;
        let log_size = reader.uint()?;
        let log_root = Digest::new(reader.bytes32("the log's Merkle root")?);
        let header_digest = Digest::new(reader.bytes32("the entry header's digest")?);
        let count =
            reader.array("the block's Merkle leaves", fairpost_proto::log_entry::MAX_COMMANDS as u64)?;
        let leaves = (0..count).map(|_| Leaf::parse(reader.bytes()?)).collect::<Result<_, _>>()?;
        let history = Digest::new(reader.bytes32("the block's history digest")?);
        // If the level was never raised, a null takes its position before the revocations.
        let has_raised_level = field_count == 9 || (field_count > 9 && !reader.null());
        let raised_level = read_raised_level(&mut reader, has_raised_level)?;
        let mut revocations = Vec::new();
        if field_count > 9 {
            let count = reader.array_from_one(
                "the list of certificate revocations",
                fairpost_proto::log_entry::MAX_COMMANDS as u64,
            )?;
            for _ in 0..count {
                revocations.push(reader.bytes()?.to_vec());
            }
        }
        reader.finish()?;
        Ok(Self {
            sequence,
            index,
            time,
            log_size,
            log_root,
            header_digest,
            leaves,
            history,
            raised_level,
            revocations,
        })
    }
}

/// Writes nothing unless the level was raised: the record is stored and hashed in that form.
fn write_raised_level(writer: &mut Writer, raised_level: Option<FeatureLevel>) {
    if let Some(level) = raised_level {
        writer.uint(u64::from(level.get()));
    }
}

fn read_raised_level(reader: &mut Reader<'_>, is_present: bool) -> Result<Option<FeatureLevel>, cbor::Error> {
    if !is_present {
        return Ok(None);
    }
    let found = reader.uint()?;
    let level = u16::try_from(found).ok().and_then(FeatureLevel::new).ok_or(cbor::Error::Value {
        what: "the cluster's feature level",
        expected: "a level that this version supports: upgrade fairpostd",
        found: found.to_string(),
    })?;
    Ok(Some(level))
}

/// A decided exchange, with its evidence as received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecidedMailRecord {
    pub leaf: Leaf,
    /// The entry that decided it.
    pub sequence: u64,
    pub leaf_index: u32,
    /// The sender's NRO; empty once it was dropped.
    pub nro: Vec<u8>,
    /// NRR, withdrawal or refusal; none for Expired, or once it was dropped.
    pub evidence: Option<Vec<u8>>,
    /// When the signed messages were deleted at the end of the retention period; `None` while they are still stored.
    pub dropped: Option<Timestamp>,
}

impl DecidedMailRecord {
    pub fn command(&self) -> ClientCommand {
        ClientCommand { verdict: self.leaf.verdict, nro: self.nro.clone(), evidence: self.evidence.clone() }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.array(6).bytes(&self.leaf.to_bytes()).uint(self.sequence).uint(u64::from(self.leaf_index));
        writer.bytes(&self.nro).bytes_or_null(self.evidence.as_deref());
        match self.dropped {
            None => writer.null(),
            Some(time) => writer.uint(time.millis()),
        };
        writer.finish()
    }

    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        reader.array_of("a mail's record", 6, "6")?;
        let leaf = Leaf::parse(reader.bytes()?)?;
        let sequence = reader.uint()?;
        let leaf_index = read_leaf_index(&mut reader)?;
        let nro = reader.bytes()?.to_vec();
        let evidence = reader.bytes_or_null()?.map(<[u8]>::to_vec);
        let erased_at = if reader.null() { None } else { Some(read_time(&mut reader)?) };
        reader.finish()?;
        Ok(Self { leaf, sequence, leaf_index, nro, evidence, dropped: erased_at })
    }

    /// Removes the signed messages, and records when.
    pub fn without_evidence(self, now: Timestamp) -> Self {
        Self { nro: Vec::new(), evidence: None, dropped: Some(now), ..self }
    }
}

/// Reads the array head of a record that has optional fields.
pub fn read_field_count(
    reader: &mut Reader<'_>,
    description: &'static str,
    allowed: RangeInclusive<u64>,
) -> Result<u64, cbor::Error> {
    match reader.array(description, *allowed.end())? {
        found if allowed.contains(&found) => Ok(found),
        found => Err(cbor::Error::Length { what: description, expected: "more items", found }),
    }
}

pub fn read_leaf_index(reader: &mut Reader<'_>) -> Result<u32, cbor::Error> {
    let leaf_index = reader.uint()?;
    u32::try_from(leaf_index).map_err(|_| cbor::Error::Value {
        what: "the leaf's place",
        expected: "32 bits",
        found: leaf_index.to_string(),
    })
}

/// Reads a timestamp in milliseconds.
pub fn read_time(reader: &mut Reader<'_>) -> Result<Timestamp, cbor::Error> {
    let millis = reader.uint()?;
    Timestamp::from_millis(millis).ok_or(cbor::Error::Value {
        what: "a time",
        expected: "before the year 10000",
        found: millis.to_string(),
    })
}
