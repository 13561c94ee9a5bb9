//! Log entries: a batch of commands, stamped and signed by the leader that ordered them.
//!
//! # Specification
//!
//! The leader signs a header (the *head*) for each entry, with the next sequence number, the digest of the previous
//! head, a time that never decreases, and the digest of the batch. Two heads from one leader for the same term and
//! sequence prove equivocation.
//!
//! # Guarantees
//!
//! An [`Entry`] holds the batch that its head was signed for, of 1 to [`MAX_COMMANDS`] commands ([`Entry::parse`];
//! vectors `entry.json`; test `an_entry_with_a_flipped_bit_is_refused`).

use crate::crypto::cose::{self, Payload, Signed};
use crate::encoding::cbor::{self, Map, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::escaped_excerpt;
use crate::encoding::ids::{ClusterId, Digest, KeyId, Timestamp, Verdict};
use crate::encoding::quorum::Quorum;

/// The largest entry that is accepted.
pub const MAX_BYTES: usize = 8 * 1024 * 1024;
/// The most commands in one entry.
pub const MAX_COMMANDS: usize = 1024;

/// Why a log entry cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It exceeds the size limit.
    #[error("the entry of the Raft log has {found} bytes, the limit is {MAX_BYTES}")]
    TooLarge {
        /// Its size.
        found: usize,
    },
    /// It is not the canonical CBOR that the format requires.
    #[error("invalid log entry: {0}")]
    Cbor(#[from] cbor::Error),
    /// Its head is malformed.
    #[error("invalid log entry header: {0}")]
    Head(#[from] cose::Error),
    /// Its batch is not the one that was signed.
    #[error(
        "the log entry's commands do not match its signed header: they have digest {found}, but the header has \
         {expected}"
    )]
    Batch {
        /// The digest in the head.
        expected: Digest,
        /// The batch's digest.
        found: Digest,
    },
}

/// The header (*head*) of a log entry, which the leader signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryHeader {
    /// The cluster.
    pub cluster: ClusterId,
    /// The view's epoch.
    pub epoch: u32,
    /// The leader's Raft term.
    pub term: u64,
    /// One above the previous entry's; the first is 1.
    pub sequence: u64,
    /// SHA-256 of the previous entry's head; zeros before the first.
    pub previous: Digest,
    /// The leader's clock.
    pub time: Timestamp,
    /// SHA-256 of the batch.
    pub batch: Digest,
}

impl Payload for EntryHeader {
    const TYP: &'static str = "application/vnd.fairpost.entry+cose";
    const TAG: &'static str = "fairpost/entry/v1";
    const KEYS: usize = 8;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        map.key(reader, 1)?;
        let cluster = ClusterId::new(reader.bytes32("the cluster id")?);
        map.key(reader, 2)?;
        let epoch = cbor_fields::read_epoch(reader)?;
        map.key(reader, 3)?;
        let term = reader.uint()?;
        map.key(reader, 4)?;
        let sequence = reader.uint()?;
        map.key(reader, 5)?;
        let previous = Digest::new(reader.bytes32("the previous head's digest")?);
        map.key(reader, 6)?;
        let time = cbor_fields::read_millis(reader, "the entry's time")?;
        map.key(reader, 7)?;
        let batch = Digest::new(reader.bytes32("the batch's digest")?);
        Ok(Self { cluster, epoch, term, sequence, previous, time, batch })
    }

    fn write(&self, writer: &mut Writer) {
        writer
            .uint(1)
            .bytes(self.cluster.as_bytes())
            .uint(2)
            .uint(u64::from(self.epoch))
            .uint(3)
            .uint(self.term);
        writer.uint(4).uint(self.sequence).uint(5).bytes(self.previous.as_bytes());
        writer.uint(6).uint(self.time.millis()).uint(7).bytes(self.batch.as_bytes());
    }
}

/// A command in the log, with its signed objects as received. Nothing in it is verified yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Command {
    /// A sender's or recipient's request for a verdict.
    Party(ClientCommand),
    /// A later round for an exchange whose votes were split.
    Round(NewRoundJustification),
    /// Raises the cluster's feature level: an [`ApprovedUpgrade`](crate::upgrade::ApprovedUpgrade).
    Upgrade(Vec<u8>),
    /// A certificate is revoked: an [`ApprovedRevocation`](crate::revocation::ApprovedRevocation).
    Revoke(Vec<u8>),
}

/// A party's request for a verdict, which [`crate::evidence::check`] verifies.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClientCommand {
    /// The verdict asked for.
    pub verdict: Verdict,
    /// The sender's NRO.
    pub nro: Vec<u8>,
    /// The NRR, withdrawal or refusal; none for an expiry.
    pub evidence: Option<Vec<u8>>,
}

/// The justification for opening a later round: a quorum's statements, and the available evidence for any verdict.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NewRoundJustification {
    /// The sender's NRO.
    pub nro: Vec<u8>,
    /// Statements of members: [`crate::voting_round::RoundChangeStatement`].
    pub statements: Vec<Vec<u8>>,
    /// The recipient's receipt over this NRO.
    pub receipt: Option<Vec<u8>>,
    /// The sender's withdrawal.
    pub withdrawal: Option<Vec<u8>>,
    /// The recipient's refusal.
    pub refusal: Option<Vec<u8>>,
}

impl NewRoundJustification {
    /// The total size of the signed objects in it, in bytes.
    pub fn size(&self) -> usize {
        let evidence = [&self.receipt, &self.withdrawal, &self.refusal].into_iter().flatten();
        self.nro.len() + self.statements.iter().chain(evidence).map(Vec::len).sum::<usize>()
    }

    /// The evidence for this verdict, if present. Expired never has any.
    pub fn evidence(&self, verdict: Verdict) -> Option<&[u8]> {
        match verdict {
            Verdict::Released => self.receipt.as_deref(),
            Verdict::Withdrawn => self.withdrawal.as_deref(),
            Verdict::Refused => self.refusal.as_deref(),
            Verdict::Expired => None,
        }
    }
}

impl From<ClientCommand> for Command {
    fn from(command: ClientCommand) -> Self {
        Self::Party(command)
    }
}

/// The kind of a command that opens a round; others have the code of their verdict.
const KIND_ROUND: u64 = 5;
/// The kind of a command that raises the level. It is encoded like a party's, with the approvals in place of the NRO.
const KIND_UPGRADE: u64 = 6;
/// The kind of a command that revokes a certificate. It is encoded like an upgrade.
const KIND_REVOKE: u64 = 7;

impl Command {
    /// The total size of the signed objects in it, in bytes.
    pub fn size(&self) -> usize {
        match self {
            Self::Party(command) => command.nro.len() + command.evidence.as_ref().map_or(0, Vec::len),
            Self::Round(justification) => justification.size(),
            Self::Upgrade(approved_command) | Self::Revoke(approved_command) => approved_command.len(),
        }
    }

    fn write(&self, writer: &mut Writer) {
        match self {
            Self::Party(command) => {
                writer.map(3).uint(0).uint(u64::from(command.verdict.code()));
                writer.uint(1).bytes(&command.nro).uint(2).bytes_or_null(command.evidence.as_deref());
            }
            Self::Round(justification) => {
                writer.map(6).uint(0).uint(KIND_ROUND).uint(1).bytes(&justification.nro);
                writer.uint(2).array(justification.statements.len());
                for statement in &justification.statements {
                    writer.bytes(statement);
                }
                writer.uint(3).bytes_or_null(justification.receipt.as_deref());
                writer.uint(4).bytes_or_null(justification.withdrawal.as_deref());
                writer.uint(5).bytes_or_null(justification.refusal.as_deref());
            }
            Self::Upgrade(approved_command) => {
                writer.map(3).uint(0).uint(KIND_UPGRADE).uint(1).bytes(approved_command).uint(2).null();
            }
            Self::Revoke(approved_command) => {
                writer.map(3).uint(0).uint(KIND_REVOKE).uint(1).bytes(approved_command).uint(2).null();
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, cbor::Error> {
        let mut map = reader.map()?;
        map.key(reader, 0)?;
        let kind = reader.uint()?;
        let verdict = u8::try_from(kind).ok().and_then(Verdict::from_code);
        if verdict.is_none() && ![KIND_ROUND, KIND_UPGRADE, KIND_REVOKE].contains(&kind) {
            let (what, expected) = ("the command's kind", "1 to 7");
            return Err(cbor::Error::Value { what, expected, found: kind.to_string() });
        }
        map.key(reader, 1)?;
        let payload = reader.bytes()?.to_vec();
        map.key(reader, 2)?;
        let command = match verdict {
            None if kind != KIND_ROUND => match reader.bytes_or_null()? {
                None if kind == KIND_UPGRADE => Self::Upgrade(payload),
                None => Self::Revoke(payload),
                Some(found) => {
                    let (what, expected) = ("what follows operators' approvals", "null");
                    return Err(cbor::Error::Value { what, expected, found: escaped_excerpt::hex(found) });
                }
            },
            Some(verdict) => {
                Self::Party(ClientCommand { verdict, nro: payload, evidence: owned(reader.bytes_or_null()?) })
            }
            None => {
                let count = reader.array_from_one("the statements", Quorum::MAX_SERVERS as u64)?;
                let statements =
                    (0..count).map(|_| reader.bytes().map(<[u8]>::to_vec)).collect::<Result<_, _>>()?;
                map.key(reader, 3)?;
                let receipt = owned(reader.bytes_or_null()?);
                map.key(reader, 4)?;
                let withdrawal = owned(reader.bytes_or_null()?);
                map.key(reader, 5)?;
                let refusal = owned(reader.bytes_or_null()?);
                Self::Round(NewRoundJustification { nro: payload, statements, receipt, withdrawal, refusal })
            }
        };
        map.finish(reader)?;
        Ok(command)
    }

    /// Its canonical encoding.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        self.write(&mut writer);
        writer.finish()
    }

    /// Parses the canonical encoding of a command.
    pub fn parse(bytes: &[u8]) -> Result<Self, cbor::Error> {
        let mut reader = Reader::new(bytes);
        let command = Self::read(&mut reader)?;
        reader.finish()?;
        Ok(command)
    }
}

fn owned(bytes: Option<&[u8]>) -> Option<Vec<u8>> {
    bytes.map(<[u8]>::to_vec)
}

/// Encodes a batch of commands, in the order in which they will be decided.
pub fn write_batch(commands: &[Command]) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.array(commands.len());
    for command in commands {
        command.write(&mut writer);
    }
    writer.finish()
}

/// A well-formed entry whose batch is the one that its head names. The head's signature is not checked yet.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The signed head.
    pub head: Signed<EntryHeader>,
    /// The commands.
    pub commands: Vec<Command>,
}

/// The canonical encoding of an entry with this signed header and this batch (from [`write_batch`]).
pub fn write(head: &Signed<EntryHeader>, batch: &[u8]) -> Vec<u8> {
    Writer::new().map(2).uint(0).bytes(head.bytes()).uint(1).bytes(batch).finish()
}

/// Parses only the header of an entry, without checking its signature or its batch; `None` if it is malformed.
pub fn head(bytes: &[u8]) -> Option<Signed<EntryHeader>> {
    let mut reader = Reader::new(bytes);
    let mut map = reader.map().ok()?;
    map.key(&mut reader, 0).ok()?;
    Signed::parse(reader.bytes().ok()?).ok()
}

/// Whether an entry has a command that opens a round. The scan stops at the first malformed command, and copies and
/// verifies nothing.
pub fn opens_rounds(bytes: &[u8]) -> bool {
    fn scan(bytes: &[u8]) -> Result<bool, cbor::Error> {
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.key(&mut reader, 0)?;
        reader.bytes()?;
        map.key(&mut reader, 1)?;
        let mut reader = Reader::new(reader.bytes()?);
        for _ in 0..reader.array_from_one("the batch", MAX_COMMANDS as u64)? {
            let mut map = reader.map()?;
            map.key(&mut reader, 0)?;
            if reader.uint()? == KIND_ROUND {
                return Ok(true);
            }
            map.key(&mut reader, 1)?;
            reader.bytes()?;
            map.key(&mut reader, 2)?;
            reader.bytes_or_null()?;
        }
        Ok(false)
    }
    scan(bytes).unwrap_or(false)
}

impl Entry {
    /// Parses the canonical encoding of an entry.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        if bytes.len() > MAX_BYTES {
            return Err(Error::TooLarge { found: bytes.len() });
        }
        let mut reader = Reader::new(bytes);
        let mut map = reader.map()?;
        map.key(&mut reader, 0)?;
        let head = Signed::<EntryHeader>::parse(reader.bytes()?)?;
        map.key(&mut reader, 1)?;
        let batch = reader.bytes()?;
        map.finish(&reader)?;
        reader.finish()?;
        let (expected, found) = (head.payload().batch, Digest::of(batch));
        if expected != found {
            return Err(Error::Batch { expected, found });
        }
        let mut reader = Reader::new(batch);
        let count = reader.array_from_one("the batch", MAX_COMMANDS as u64)?;
        let commands = (0..count).map(|_| Command::read(&mut reader)).collect::<Result<_, _>>()?;
        reader.finish()?;
        Ok(Self { head, commands })
    }
}
