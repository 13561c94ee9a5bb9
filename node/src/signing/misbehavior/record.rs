//! The blame record and its encoding.

use fairpost_proto::cbor::{self, Reader, Writer};
use fairpost_proto::ids::{KeyId, Timestamp};
use fairpost_witness::ledger::read_time;

/// What a member is blamed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub(crate) enum MisbehaviorKind {
    /// It voted for two leaves of one exchange in one round.
    Leaves = 1,
    /// It signed two roots for one size of the evidence log.
    Roots = 2,
    /// As leader, it signed two entries for one term and sequence.
    Entries = 3,
    /// It signed two ballots for one entry, though they do not contradict each other.
    Ballots = 4,
    /// It sent a share that does not verify under its own key.
    Share = 5,
    /// It sent a vote or an acknowledgement with an invalid signature.
    Vote = 6,
    /// Asked for its own statement, it sent one with an invalid signature or certificate, or on a different subject.
    Statement = 7,
    /// As leader, it proposed opening a round with invalid statements.
    Opening = 8,
}

impl MisbehaviorKind {
    pub(crate) const ALL: [Self; 8] = [
        Self::Leaves,
        Self::Roots,
        Self::Entries,
        Self::Ballots,
        Self::Share,
        Self::Vote,
        Self::Statement,
        Self::Opening,
    ];

    /// Whether the evidence is a proof of misconduct, which convinces anybody who trusts the cluster's genesis.
    /// Otherwise only this node knows that the evidence came from the member.
    pub(crate) const fn is_transferable(self) -> bool {
        matches!(self, Self::Leaves | Self::Roots | Self::Entries)
    }

    /// The kind's name in logs and reports.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Leaves => "leaves",
            Self::Roots => "roots",
            Self::Entries => "entries",
            Self::Ballots => "ballots",
            Self::Share => "share",
            Self::Vote => "vote",
            Self::Statement => "statement",
            Self::Opening => "opening",
        }
    }

    /// The code that is stored on disk.
    pub(in crate::signing) const fn code(self) -> u8 {
        self as u8
    }

    pub(in crate::signing) fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.code() == code)
    }
}

/// A member's offences of one kind: the first with its evidence, and a count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MisbehaviorRecord {
    pub member: KeyId,
    pub kind: MisbehaviorKind,
    pub first: Timestamp,
    pub last: Timestamp,
    pub count: u64,
    /// A description of the first offence.
    pub subject: String,
    /// Evidence of the first offence: a proof of misconduct, or the bytes that the member sent.
    pub evidence: Vec<u8>,
}

const MAX_SUBJECT_BYTES: usize = 512;

impl MisbehaviorRecord {
    /// Encodes the stored value. The member and the kind form its key.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.array(5).uint(self.first.millis()).uint(self.last.millis()).uint(self.count);
        writer.text(&self.subject).bytes(&self.evidence).finish()
    }

    pub(crate) fn parse(member: KeyId, kind: MisbehaviorKind, bytes: &[u8]) -> Result<Self, cbor::Error> {
        let mut reader = Reader::new(bytes);
        reader.array_of("a record of a member's misbehaviour", 5, "5")?;
        let (first, last) = (read_time(&mut reader)?, read_time(&mut reader)?);
        let count = reader.uint()?;
        let subject = reader.text("the description of the misbehaviour", MAX_SUBJECT_BYTES)?.to_owned();
        let evidence = reader.bytes()?.to_vec();
        reader.finish()?;
        Ok(Self { member, kind, first, last, count, subject, evidence })
    }
}

/// A record that an operator cleared a member's blame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AccusationClearedRecord {
    pub time: Timestamp,
    /// The operator's key.
    pub by: KeyId,
    /// How many blame records were removed.
    pub records: u64,
}

impl AccusationClearedRecord {
    pub(crate) fn to_bytes(self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.array(3).uint(self.time.millis()).bytes(self.by.as_bytes()).uint(self.records).finish()
    }

    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, cbor::Error> {
        let mut reader = Reader::new(bytes);
        reader.array_of("a record of cleared misbehaviour", 3, "3")?;
        let time = read_time(&mut reader)?;
        let by = KeyId::new(reader.bytes32("the operator's key")?);
        let records = reader.uint()?;
        reader.finish()?;
        Ok(Self { time, by, records })
    }
}
