//! The record types and their encoding.

use super::{MAX_RECORD, Problem, TAG};
use crate::consensus::evidence_log_leaf::Leaf;
use crate::consensus::log_entry::MAX_COMMANDS;
use crate::consensus::vote::{QuorumCertificate, Vote};
use crate::consensus::voting_round::QuorumCertificateAck;
use crate::crypto::cose::{self, Signed};
use crate::crypto::merkle::{BallotTrees, MerkleFrontier};
use crate::crypto::threshold_signing::Token;
use crate::crypto::{merkle, threshold_signing};
use crate::encoding::cbor::{self, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::ids::{ClusterId, Digest, Timestamp};
use crate::encoding::quorum::Quorum;

const KIND_ENTRY: u64 = 1;
const KIND_EVIDENCE: u64 = 2;
const KIND_END: u64 = 3;

/// The first record of a file: where the log is from, and which entries the file covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The cluster.
    pub cluster: ClusterId,
    /// The epoch of the view in which the node exported it.
    pub epoch: u32,
    /// SHA-256 of that view.
    pub view: Digest,
    /// The node's name.
    pub node: String,
    /// Sequence of the entry before the first one in the file; 0 if it begins with the first.
    pub sequence: u64,
    /// The Merkle frontier of the log after that entry.
    pub log: MerkleFrontier,
    /// Sequence of the last entry that the file is to have.
    pub until: u64,
    /// Size of the log after that entry.
    pub size: u64,
}

/// A vote, and which of the entry's leaves are in its ballot.
#[derive(Clone, Debug)]
pub struct VoteRecord {
    /// The vote.
    pub vote: Signed<Vote>,
    /// Bit `i` (of byte `i / 8`, least significant first) stands for leaf `i`.
    pub leaves: Vec<u8>,
}

impl VoteRecord {
    /// Whether the ballot includes the entry's leaf at `index`.
    pub fn has(&self, index: usize) -> bool {
        self.leaves.get(index / 8).is_some_and(|byte| byte >> (index % 8) & 1 == 1)
    }

    /// Selects, from the hashes of the entry's leaves, those that the ballot includes.
    pub fn chosen(&self, hashes: &[Digest]) -> Vec<Digest> {
        let included = hashes.iter().enumerate().filter(|(index, _)| self.has(*index));
        included.map(|(_, hash)| *hash).collect()
    }
}

/// An entry of the ledger: what it added to the log.
#[derive(Clone, Debug)]
pub struct Entry {
    /// Its sequence.
    pub sequence: u64,
    /// Its time.
    pub time: Timestamp,
    /// Size of the log after it.
    pub log_size: u64,
    /// Root of the log after it.
    pub log_root: Digest,
    /// Its leaves.
    pub leaves: Vec<Leaf>,
    /// The votes on it, by ascending signer.
    pub votes: Vec<VoteRecord>,
}

/// A token that is not parsed yet: parsing takes ten times as long as reading the rest of a leaf.
pub type EncodedToken = [u8; Token::SIZE];

/// The evidence that a server stores for one leaf.
#[derive(Clone, Debug)]
pub struct VerdictEvidence<T = Token> {
    /// The leaf's index in the log.
    pub index: u64,
    /// The sender's NRO, as received; none once it was dropped.
    pub nro: Option<Vec<u8>>,
    /// NRR, withdrawal or refusal, as received; none for Expired, and once it was dropped.
    pub evidence: Option<Vec<u8>>,
    /// When the NRO and the evidence were deleted, after the retention period.
    pub dropped: Option<Timestamp>,
    /// The token for the leaf's verdict, if the node has it.
    pub token: Option<T>,
    /// For a leaf of a later round, the members' acknowledgements of its quorum certificate.
    pub acknowledgements: Vec<Signed<QuorumCertificateAck>>,
}

/// A [`VerdictEvidence`] whose parts are still encoded as on the node's disk. They were verified earlier, and are
/// written without parsing.
#[derive(Clone, Copy, Debug)]
pub struct RawVerdictEvidence<'b> {
    /// The leaf's index in the log.
    pub index: u64,
    /// The NRO.
    pub nro: Option<&'b [u8]>,
    /// The evidence.
    pub evidence: Option<&'b [u8]>,
    /// When the NRO and the evidence were deleted.
    pub dropped: Option<Timestamp>,
    /// The token.
    pub token: Option<&'b [u8]>,
    /// The acknowledgements.
    pub acknowledgements: &'b [Signed<QuorumCertificateAck>],
}

/// The end of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileTrailer {
    /// Sequence of the last entry.
    pub sequence: u64,
    /// Size of the log after it.
    pub log_size: u64,
    /// Its root.
    pub log_root: Digest,
    /// How many records come before the end.
    pub records: u64,
    /// SHA-256 of all bytes before the end.
    pub digest: Digest,
}

/// Any record.
#[derive(Clone, Debug)]
pub enum Record<T = Token> {
    /// The first record.
    Header(Header),
    /// An entry.
    Entry(Entry),
    /// The evidence for a leaf.
    Kept(VerdictEvidence<T>),
    /// The last record.
    End(FileTrailer),
}

impl Header {
    /// Its canonical encoding. The file has the entries after `sequence` up to `until`, where the log has `size`
    /// leaves.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.map(9).uint(0).text(TAG).uint(1).bytes(self.cluster.as_bytes());
        writer.uint(2).uint(u64::from(self.epoch)).uint(3).bytes(self.view.as_bytes());
        writer.uint(4).text(&self.node).uint(5).uint(self.sequence);
        let (size, nodes) = self.log.to_parts();
        writer.uint(6).array(2).uint(size).array(nodes.len());
        for node in nodes {
            writer.bytes(node.as_bytes());
        }
        writer.uint(7).uint(self.until).uint(8).uint(self.size);
        writer.finish()
    }

    fn parse(bytes: &[u8]) -> Result<Self, Problem> {
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.tagged(&mut reader, TAG)?;
        map.key(&mut reader, 1)?;
        let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
        map.key(&mut reader, 2)?;
        let epoch = cbor_fields::read_epoch(&mut reader)?;
        map.key(&mut reader, 3)?;
        let view = Digest::new(reader.bytes32("the view's digest")?);
        map.key(&mut reader, 4)?;
        let node = reader.text("the node's name", 63)?;
        if node.is_empty() || node.chars().any(char::is_control) {
            let (what, expected) = ("the node's name", "1 to 63 bytes without control characters");
            return Err(cbor::Error::Value { what, expected, found: format!("{node:?}") }.into());
        }
        let node = node.to_owned();
        map.key(&mut reader, 5)?;
        let sequence = reader.uint()?;
        map.key(&mut reader, 6)?;
        reader.array_of("the log before the first entry", 2, "2")?;
        let size = reader.uint()?;
        let count = reader.array("the log's Merkle subtree roots", 63)?;
        let nodes =
            (0..count).map(|_| reader.bytes32("a node").map(Digest::new)).collect::<Result<Vec<_>, _>>()?;
        let log = MerkleFrontier::from_parts(size, nodes)?;
        map.key(&mut reader, 7)?;
        let last_sequence = reader.uint()?;
        map.key(&mut reader, 8)?;
        let size = reader.uint()?;
        map.finish(&reader)?;
        reader.finish()?;
        Ok(Self { cluster, epoch, view, node, sequence, log, until: last_sequence, size })
    }
}

impl Entry {
    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.map(7).uint(0).uint(KIND_ENTRY).uint(1).uint(self.sequence).uint(2).uint(self.time.millis());
        writer.uint(3).uint(self.log_size).uint(4).bytes(self.log_root.as_bytes());
        writer.uint(5).array(self.leaves.len());
        for leaf in &self.leaves {
            writer.bytes(&leaf.to_bytes());
        }
        writer.uint(6).array(self.votes.len());
        for ballot in &self.votes {
            writer.array(2).bytes(ballot.vote.bytes()).bytes(&ballot.leaves);
        }
        writer.finish()
    }

    /// Index of its first leaf in the log.
    pub fn first(&self) -> u64 {
        self.log_size.saturating_sub(self.leaves.len() as u64)
    }

    /// The quorum certificate of the leaf at `index`, with exactly `q` votes; `None` if fewer votes include the leaf.
    pub fn certificate(&self, index: usize, q: usize) -> Option<QuorumCertificate> {
        self.certificates(q)(index)
    }

    /// [`Entry::certificate`] as a function of the leaf's index, which hashes each ballot's tree once for all calls.
    pub fn certificates(&self, q: usize) -> impl Fn(usize) -> Option<QuorumCertificate> {
        let trees = BallotTrees::new(self.leaves.iter().map(Leaf::hash).collect());
        move |index| self.certificate_from(&trees, index, q)
    }

    /// [`Entry::certificate`] with `trees`, which must be those of this entry's leaves.
    #[doc(hidden)]
    pub fn certificate_from(&self, trees: &BallotTrees, index: usize, q: usize) -> Option<QuorumCertificate> {
        let leaf = *self.leaves.get(index)?;
        let prove =
            |ballot: &VoteRecord| Some((ballot.vote.clone(), trees.inclusion(&ballot.leaves, index)?));
        let ballots = self.votes.iter().filter(|ballot| ballot.has(index)).take(q);
        let votes: Vec<_> = ballots.filter_map(prove).collect();
        (votes.len() == q).then(|| QuorumCertificate::new(leaf, votes))
    }

    fn parse(map: &mut cbor::Map, reader: &mut Reader<'_>) -> Result<Self, Problem> {
        map.key(reader, 1)?;
        let sequence = reader.uint()?;
        map.key(reader, 2)?;
        let time = cbor_fields::read_millis(reader, "the entry's time")?;
        map.key(reader, 3)?;
        let log_size = reader.uint()?;
        map.key(reader, 4)?;
        let log_root = Digest::new(reader.bytes32("the log's root")?);
        map.key(reader, 5)?;
        let count = reader.array("the entry's Merkle leaves", MAX_COMMANDS as u64)?;
        let leaves = (0..count).map(|_| Leaf::parse(reader.bytes()?)).collect::<Result<Vec<_>, _>>()?;
        if log_size < count || log_size > merkle::MAX_SIZE {
            let (what, expected) =
                ("the log's size", "at least the entry's number of Merkle leaves, and at most 2^63");
            return Err(cbor::Error::Value { what, expected, found: log_size.to_string() }.into());
        }
        map.key(reader, 6)?;
        let count = reader.array("the votes", Quorum::MAX_SERVERS as u64)?;
        let mut votes: Vec<VoteRecord> = Vec::new();
        for index in 0..count as usize {
            reader.array_of("a vote with its bitmap", 2, "2")?;
            let vote = Signed::<Vote>::parse(reader.bytes()?)?;
            if votes.last().is_some_and(|last| last.vote.signer() >= vote.signer()) {
                return Err(Problem::Votes { place: index });
            }
            let bits = reader.bytes()?;
            let (expected, found) = (leaves.len(), bits.len());
            let ballot = VoteRecord { vote, leaves: bits.to_vec() };
            if found != expected.div_ceil(8) || (expected..found * 8).any(|index| ballot.has(index)) {
                return Err(Problem::Ballot { expected, found });
            }
            votes.push(ballot);
        }
        Ok(Self { sequence, time, log_size, log_root, leaves, votes })
    }
}

impl RawVerdictEvidence<'_> {
    /// Its canonical encoding. `dropped` is the time at which the NRO and the evidence were deleted.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.map(7).uint(0).uint(KIND_EVIDENCE).uint(1).uint(self.index);
        writer.uint(2).bytes_or_null(self.nro).uint(3).bytes_or_null(self.evidence).uint(4);
        match self.dropped {
            None => writer.null(),
            Some(time) => writer.uint(time.millis()),
        };
        writer.uint(5).bytes_or_null(self.token).uint(6).array(self.acknowledgements.len());
        for signed in self.acknowledgements {
            writer.bytes(signed.bytes());
        }
        writer.finish()
    }
}

impl VerdictEvidence {
    /// Its canonical encoding. `dropped` is the time at which the NRO and the evidence were deleted.
    pub fn to_bytes(&self) -> Vec<u8> {
        let token = self.token.as_ref().map(Token::to_bytes);
        RawVerdictEvidence {
            index: self.index,
            nro: self.nro.as_deref(),
            evidence: self.evidence.as_deref(),
            dropped: self.dropped,
            token: token.as_ref().map(<[u8; Token::SIZE]>::as_slice),
            acknowledgements: &self.acknowledgements,
        }
        .to_bytes()
    }
}

impl VerdictEvidence<EncodedToken> {
    /// Requires either the parties' signed messages or the time of their deletion, and else fails with `Statements`.
    fn parse(map: &mut cbor::Map, reader: &mut Reader<'_>) -> Result<Self, Problem> {
        map.key(reader, 1)?;
        let index = reader.uint()?;
        map.key(reader, 2)?;
        let nro = read_optional_signed_message(reader, "the NRO (sender's signed statement)")?;
        map.key(reader, 3)?;
        let evidence = read_optional_signed_message(reader, "the evidence")?;
        map.key(reader, 4)?;
        let deleted_at = if reader.null() {
            None
        } else {
            Some(cbor_fields::read_millis(reader, "the time of the evidence's deletion")?)
        };
        let found = match (&nro, &evidence, deleted_at) {
            (Some(_), _, None) | (None, None, Some(_)) => None,
            (None, _, None) => Some("missing"),
            (_, _, Some(_)) => Some("both present and marked as deleted"),
        };
        if let Some(found) = found {
            return Err(Problem::Statements { found });
        }
        map.key(reader, 5)?;
        let token = reader.bytes_or_null()?.map(|bytes| {
            let (what, expected, found) = ("token", Token::SIZE, bytes.len());
            EncodedToken::try_from(bytes).map_err(|_| threshold_signing::Error::Length {
                what,
                expected,
                found,
            })
        });
        let token = token.transpose()?;
        map.key(reader, 6)?;
        let count = reader.array("the acknowledgements", Quorum::MAX_SERVERS as u64)?;
        let acknowledgements =
            (0..count).map(|_| Ok(Signed::parse(reader.bytes()?)?)).collect::<Result<Vec<_>, Problem>>()?;
        Ok(Self { index, nro, evidence, dropped: deleted_at, token, acknowledgements })
    }
}

fn read_optional_signed_message(
    reader: &mut Reader<'_>,
    label: &'static str,
) -> Result<Option<Vec<u8>>, Problem> {
    match reader.bytes_or_null()? {
        Some(bytes) if bytes.len() > cose::MAX_BYTES => {
            let found = bytes.len() as u64;
            Err(cbor::Error::Length { what: label, expected: "at most 24 KiB", found }.into())
        }
        bytes => Ok(bytes.map(<[u8]>::to_vec)),
    }
}

impl FileTrailer {
    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.map(6).uint(0).uint(KIND_END).uint(1).uint(self.sequence).uint(2).uint(self.log_size);
        writer.uint(3).bytes(self.log_root.as_bytes()).uint(4).uint(self.records);
        writer.uint(5).bytes(self.digest.as_bytes()).finish()
    }

    fn parse(map: &mut cbor::Map, reader: &mut Reader<'_>) -> Result<Self, Problem> {
        map.key(reader, 1)?;
        let sequence = reader.uint()?;
        map.key(reader, 2)?;
        let log_size = reader.uint()?;
        map.key(reader, 3)?;
        let log_root = Digest::new(reader.bytes32("the log's root")?);
        map.key(reader, 4)?;
        let records = reader.uint()?;
        map.key(reader, 5)?;
        let digest = Digest::new(reader.bytes32("the file's digest")?);
        Ok(Self { sequence, log_size, log_root, records, digest })
    }
}

impl Record {
    /// Its canonical encoding. A `Kept` record holds a leaf's evidence.
    pub fn to_bytes(&self) -> Vec<u8> {
        match self {
            Self::Header(header) => header.to_bytes(),
            Self::Entry(entry) => entry.to_bytes(),
            Self::Kept(evidence) => evidence.to_bytes(),
            Self::End(end) => end.to_bytes(),
        }
    }

    /// Parses the canonical encoding of a record.
    ///
    /// # Errors
    ///
    /// If it is malformed.
    pub fn parse(bytes: &[u8]) -> Result<Self, Problem> {
        Record::parse_encoded(bytes)?.decode()
    }
}

impl Record<EncodedToken> {
    /// Parses the token in a leaf's evidence record (`Kept`). The deletion time (`dropped`) and all else stay
    /// unchanged.
    ///
    /// # Errors
    ///
    /// If the token is not a point of the right group.
    pub fn decode(self) -> Result<Record, Problem> {
        Ok(match self {
            Self::Header(header) => Record::Header(header),
            Self::Entry(entry) => Record::Entry(entry),
            Self::End(end) => Record::End(end),
            Self::Kept(VerdictEvidence { index, nro, evidence, dropped, token, acknowledgements }) => {
                let token = token.map(|token| Token::parse(&token)).transpose()?;
                Record::Kept(VerdictEvidence { index, nro, evidence, dropped, token, acknowledgements })
            }
        })
    }

    /// As [`Record::parse`], but checks only the length of a token.
    ///
    /// # Errors
    ///
    /// If it is malformed.
    pub fn parse_encoded(bytes: &[u8]) -> Result<Self, Problem> {
        if bytes.len() > MAX_RECORD {
            return Err(Problem::TooLarge { most: MAX_RECORD, found: bytes.len() as u64 });
        }
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.key(&mut reader, 0)?;
        if reader.at_text() {
            return Header::parse(bytes).map(Self::Header);
        }
        let record = match reader.uint()? {
            KIND_ENTRY => Self::Entry(Entry::parse(&mut map, &mut reader)?),
            KIND_EVIDENCE => Self::Kept(VerdictEvidence::parse(&mut map, &mut reader)?),
            KIND_END => Self::End(FileTrailer::parse(&mut map, &mut reader)?),
            found => {
                let (what, expected) = ("the record's kind", "1 to 3");
                return Err(cbor::Error::Value { what, expected, found: found.to_string() }.into());
            }
        };
        map.finish(&reader)?;
        reader.finish()?;
        Ok(record)
    }
}

impl<T> Record<T> {
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::Header(_) => "a header",
            Self::Entry(_) => "an entry",
            Self::Kept(_) => "a mail's evidence record",
            Self::End(_) => "the end",
        }
    }
}
