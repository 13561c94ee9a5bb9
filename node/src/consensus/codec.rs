//! The binary encoding of Raft's values, on disk and on the wire.
//!
//! # Specification
//!
//! Numbers are unsigned and big-endian. `x?` is a byte 0, or a byte 1 followed by `x`. `text` is UTF-8 with a 16-bit
//! length prefix. Each count is followed by that many items.
//!
//! | value | layout |
//! |---|---|
//! | log id | term 64, node 64, index 64 |
//! | vote | term 64, node 64, committed 8 (0 or 1) |
//! | membership | count 16, sets {count 16, ids 64}; count 16, members {id 64, name text, address text}; ids ascend |
//! | stored membership | (log id)?, membership |
//! | entry | log id, kind 8 (0 blank, 1 proposal, 2 membership), to the end: nothing, the proposal, the membership |
//!
//! # Guarantees
//!
//! - Arbitrary input causes neither a panic nor an allocation out of proportion to its size ([`Reader`]; tests in
//!   `tests/fuzzing.rs`).
//! - The encoding is canonical: a decoded value encodes to the same bytes (same tests). Trailing bytes are an error
//!   ([`Reader::expect_end`]).

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut as _, Bytes, BytesMut};
use openraft::{CommittedLeaderId, EntryPayload};

use super::types::{Entry, LogId, Member, Membership, Proposal, StoredMembership, Vote};

/// More members than any view has.
const MAX_MEMBERS: u64 = 1024;
/// Limit on voter sets in a membership. Joint consensus needs only two.
const MAX_VOTER_SETS: u64 = 8;

const TAG_BLANK: u8 = 0;
const TAG_PROPOSAL: u8 = 1;
const TAG_MEMBERSHIP: u8 = 2;

/// An encoding or decoding error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{problem}, at byte {at}")]
    At { at: usize, problem: Box<Error> },
    #[error("the data is truncated: {expected} more bytes expected, {found} found")]
    Short { expected: u64, found: u64 },
    #[error("{found} trailing bytes follow the encoded value")]
    Trailing { found: usize },
    #[error("expected an encoded flag of 0 or 1, found {found}")]
    Flag { found: u8 },
    #[error("expected a type tag from 0 to {expected}, found {found}")]
    Kind { expected: u8, found: u8 },
    #[error("expected a Unix time in milliseconds, found {found}")]
    Time { found: u64 },
    #[error("encoding version {expected} expected, {found} found")]
    Version { expected: u8, found: u8 },
    #[error("expected a list of at most {expected} items, found {found}")]
    TooMany { expected: u64, found: u64 },
    #[error("expected IDs in ascending order, found {found} after {last}")]
    Order { last: u64, found: u64 },
    #[error("Raft voter {found} is not a member of the cluster")]
    UnknownVoter { found: u64 },
    #[error("the Raft membership has an empty set of voters")]
    NoVoters,
    #[error("an encoded text field is not UTF-8")]
    Text,
    #[error("expected a string of at most {expected} bytes, found {found} bytes")]
    LongText { expected: usize, found: usize },
}

impl Error {
    /// The error without its byte offset.
    #[cfg(test)]
    pub(super) fn without_offset(self) -> Self {
        match self {
            Self::At { problem, .. } => *problem,
            other => other,
        }
    }

    /// Adds the byte offset, unless the error already has one.
    pub(super) fn with_offset(self, offset: usize) -> Self {
        match self {
            error @ Self::At { .. } => error,
            problem => Self::At { at: offset, problem: Box::new(problem) },
        }
    }

    /// Shifts the byte offset, for a value that is preceded by `prefix_len` bytes.
    pub(super) fn shift_offset(self, prefix_len: usize) -> Self {
        match self {
            Self::At { at, problem } => Self::At { at: at.saturating_add(prefix_len), problem },
            other => other,
        }
    }
}

/// A value with a binary encoding.
pub trait Encode: Sized {
    /// Appends the value. It fails only for values that no honest node makes, such as a name of 64 KiB.
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error>;

    /// Decodes the value from the start of the remaining input.
    fn read(reader: &mut Reader) -> Result<Self, Error>;

    fn encode(&self) -> Result<Bytes, Error> {
        let mut bytes = BytesMut::new();
        self.write(&mut bytes)?;
        Ok(bytes.freeze())
    }

    /// Decodes a value, and rejects trailing bytes.
    fn decode(bytes: impl Into<Bytes>) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        match Self::read(&mut reader).and_then(|value| reader.expect_end().map(|()| value)) {
            Ok(value) => Ok(value),
            Err(error) => Err(error.with_offset(reader.position())),
        }
    }
}

/// A zero-copy cursor over the input.
#[derive(Debug)]
pub struct Reader {
    remaining: Bytes,
    length: usize,
}

impl Reader {
    pub(super) fn new(bytes: impl Into<Bytes>) -> Self {
        let remaining = bytes.into();
        Self { length: remaining.len(), remaining }
    }

    pub(super) fn position(&self) -> usize {
        self.length.saturating_sub(self.remaining.len())
    }

    /// The next `count` bytes.
    pub(super) fn take(&mut self, count: u64) -> Result<Bytes, Error> {
        let found = self.remaining.len();
        match usize::try_from(count) {
            Ok(count) if count <= found => Ok(self.remaining.split_to(count)),
            _ => Err(Error::Short { expected: count, found: found as u64 }),
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        let too_short = Error::Short { expected: N as u64, found: self.remaining.len() as u64 };
        self.take(N as u64)?.as_ref().try_into().map_err(|_| too_short)
    }

    pub(super) fn u8(&mut self) -> Result<u8, Error> {
        self.array().map(u8::from_be_bytes)
    }

    pub(super) fn u16(&mut self) -> Result<u16, Error> {
        self.array().map(u16::from_be_bytes)
    }

    pub(super) fn u32(&mut self) -> Result<u32, Error> {
        self.array().map(u32::from_be_bytes)
    }

    pub(super) fn u64(&mut self) -> Result<u64, Error> {
        self.array().map(u64::from_be_bytes)
    }

    pub(super) fn flag(&mut self) -> Result<bool, Error> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            found => Err(Error::Flag { found }),
        }
    }

    pub(super) fn text(&mut self) -> Result<String, Error> {
        let length = self.u16()?;
        let bytes = self.take(length.into())?;
        String::from_utf8(bytes.into()).map_err(|_| Error::Text)
    }

    /// Validates an item count against `limit` and the remaining input, given that each item needs at least
    /// `min_item_size` bytes.
    pub(super) fn check_count(&mut self, count: u64, limit: u64, min_item_size: u64) -> Result<u64, Error> {
        if count > limit {
            return Err(Error::TooMany { expected: limit, found: count });
        }
        let (expected, found) = (count.saturating_mul(min_item_size), self.remaining.len() as u64);
        if expected > found {
            return Err(Error::Short { expected, found });
        }
        Ok(count)
    }

    pub(super) fn take_remaining(&mut self) -> Bytes {
        self.remaining.split_off(0)
    }

    /// Fails if anything is left.
    pub(super) fn expect_end(&self) -> Result<(), Error> {
        if self.remaining.is_empty() { Ok(()) } else { Err(Error::Trailing { found: self.remaining.len() }) }
    }
}

/// Appends an item count, which must not exceed `limit`.
fn put_count(buffer: &mut BytesMut, count: usize, limit: u64) -> Result<(), Error> {
    match u16::try_from(count) {
        Ok(count) if u64::from(count) <= limit => {
            buffer.put_u16(count);
            Ok(())
        }
        _ => Err(Error::TooMany { expected: limit, found: count as u64 }),
    }
}

pub(super) fn put_text(buffer: &mut BytesMut, text: &str) -> Result<(), Error> {
    let too_long = Error::LongText { expected: u16::MAX.into(), found: text.len() };
    buffer.put_u16(u16::try_from(text.len()).map_err(|_| too_long)?);
    buffer.put_slice(text.as_bytes());
    Ok(())
}

/// Reads the ID after `previous_id`. IDs must ascend, so that a set's encoding is canonical.
fn next_id(reader: &mut Reader, previous_id: Option<u64>) -> Result<u64, Error> {
    let found = reader.u64()?;
    match previous_id {
        Some(previous_id) if found <= previous_id => Err(Error::Order { last: previous_id, found }),
        _ => Ok(found),
    }
}

impl<T: Encode> Encode for Option<T> {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error> {
        match self {
            None => {
                buffer.put_u8(0);
                Ok(())
            }
            Some(value) => {
                buffer.put_u8(1);
                value.write(buffer)
            }
        }
    }

    fn read(reader: &mut Reader) -> Result<Self, Error> {
        if reader.flag()? { T::read(reader).map(Some) } else { Ok(None) }
    }
}

impl Encode for LogId {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error> {
        buffer.put_u64(self.leader_id.term);
        buffer.put_u64(self.leader_id.node_id);
        buffer.put_u64(self.index);
        Ok(())
    }

    fn read(reader: &mut Reader) -> Result<Self, Error> {
        let leader = CommittedLeaderId::new(reader.u64()?, reader.u64()?);
        Ok(Self::new(leader, reader.u64()?))
    }
}

impl Encode for Vote {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error> {
        buffer.put_u64(self.leader_id.term);
        buffer.put_u64(self.leader_id.node_id);
        buffer.put_u8(self.committed.into());
        Ok(())
    }

    fn read(reader: &mut Reader) -> Result<Self, Error> {
        let (term, node) = (reader.u64()?, reader.u64()?);
        Ok(if reader.flag()? { Self::new_committed(term, node) } else { Self::new(term, node) })
    }
}

impl Encode for Membership {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error> {
        let sets = self.get_joint_config();
        put_count(buffer, sets.len(), MAX_VOTER_SETS)?;
        for set in sets {
            put_count(buffer, set.len(), MAX_MEMBERS)?;
            set.iter().for_each(|id| buffer.put_u64(*id));
        }
        put_count(buffer, self.nodes().count(), MAX_MEMBERS)?;
        for (id, member) in self.nodes() {
            buffer.put_u64(*id);
            put_text(buffer, &member.name)?;
            put_text(buffer, &member.address)?;
        }
        Ok(())
    }

    fn read(reader: &mut Reader) -> Result<Self, Error> {
        let count = reader.u16()?;
        let mut sets = Vec::new();
        for _ in 0..reader.check_count(count.into(), MAX_VOTER_SETS, 2)? {
            let count = reader.u16()?;
            if count == 0 {
                return Err(Error::NoVoters);
            }
            let mut set = BTreeSet::new();
            for _ in 0..reader.check_count(count.into(), MAX_MEMBERS, 8)? {
                set.insert(next_id(reader, set.last().copied())?);
            }
            sets.push(set);
        }
        let count = reader.u16()?;
        let mut members: BTreeMap<u64, Member> = BTreeMap::new();
        for _ in 0..reader.check_count(count.into(), MAX_MEMBERS, 12)? {
            let id = next_id(reader, members.last_key_value().map(|(id, _)| *id))?;
            members.insert(id, Member { name: reader.text()?, address: reader.text()? });
        }
        match sets.iter().flatten().find(|voter| !members.contains_key(voter)) {
            Some(voter) => Err(Error::UnknownVoter { found: *voter }),
            None => Ok(Self::new(sets, members)),
        }
    }
}

impl Encode for StoredMembership {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error> {
        self.log_id().write(buffer)?;
        self.membership().write(buffer)
    }

    fn read(reader: &mut Reader) -> Result<Self, Error> {
        Ok(Self::new(Encode::read(reader)?, Encode::read(reader)?))
    }
}

/// Decoding consumes all remaining input, so an entry must stand alone or have a length prefix.
impl Encode for Entry {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error> {
        self.log_id.write(buffer)?;
        match &self.payload {
            EntryPayload::Blank => {
                buffer.put_u8(TAG_BLANK);
                Ok(())
            }
            EntryPayload::Normal(proposal) => {
                buffer.put_u8(TAG_PROPOSAL);
                buffer.put_slice(&proposal.0);
                Ok(())
            }
            EntryPayload::Membership(membership) => {
                buffer.put_u8(TAG_MEMBERSHIP);
                membership.write(buffer)
            }
        }
    }

    fn read(reader: &mut Reader) -> Result<Self, Error> {
        let log_id = Encode::read(reader)?;
        let payload = match reader.u8()? {
            TAG_BLANK => EntryPayload::Blank,
            TAG_PROPOSAL => EntryPayload::Normal(Proposal(reader.take_remaining())),
            TAG_MEMBERSHIP => EntryPayload::Membership(Encode::read(reader)?),
            found => return Err(Error::Kind { expected: TAG_MEMBERSHIP, found }),
        };
        Ok(Self { log_id, payload })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;

    fn log_ids() -> impl Strategy<Value = LogId> {
        (any::<u64>(), any::<u64>(), any::<u64>())
            .prop_map(|(term, node, index)| LogId::new(CommittedLeaderId::new(term, node), index))
    }

    fn memberships() -> impl Strategy<Value = Membership> {
        let members = prop::collection::btree_map(any::<u64>(), (".{0,8}", ".{0,8}"), 1..6);
        let members = members.prop_map(|members| {
            let member = |(id, (name, address))| (id, Member { name, address });
            members.into_iter().map(member).collect::<BTreeMap<_, _>>()
        });
        (members, 0..3_usize).prop_map(|(members, sets)| {
            let voters: BTreeSet<u64> = members.keys().copied().take(3).collect();
            Membership::new(vec![voters; sets], members)
        })
    }

    pub(in crate::consensus) fn entries() -> impl Strategy<Value = Entry> {
        let payload = prop_oneof![
            Just(EntryPayload::Blank),
            prop::collection::vec(any::<u8>(), 0..64)
                .prop_map(|bytes| EntryPayload::Normal(Proposal(bytes.into()))),
            memberships().prop_map(EntryPayload::Membership),
        ];
        (log_ids(), payload).prop_map(|(log_id, payload)| Entry { log_id, payload })
    }

    proptest! {
        #[test]
        fn encoded_values_round_trip(
            entry in entries(),
            membership in (prop::option::of(log_ids()), memberships()),
            vote in (any::<u64>(), any::<u64>(), any::<bool>()),
        ) {
            prop_assert_eq!(&Entry::decode(entry.encode().unwrap()).unwrap(), &entry);
            let membership = StoredMembership::new(membership.0, membership.1);
            prop_assert_eq!(&StoredMembership::decode(membership.encode().unwrap()).unwrap(), &membership);
            let (term, node, committed) = vote;
            let vote = if committed { Vote::new_committed(term, node) } else { Vote::new(term, node) };
            prop_assert_eq!(Vote::decode(vote.encode().unwrap()).unwrap(), vote);
        }
    }

    #[test]
    fn the_layout_is_the_documented_one() {
        let log_id = LogId::new(CommittedLeaderId::new(2, 3), 4);
        let entry = Entry { log_id, payload: EntryPayload::Normal(Proposal(Bytes::from_static(b"ab"))) };
        assert_eq!(
            hex::encode(entry.encode().unwrap()),
            "000000000000000200000000000000030000000000000004016162"
        );
        let member = Member { name: "a".into(), address: "b:1".into() };
        let membership = Membership::new(vec![BTreeSet::from([7])], BTreeMap::from([(7, member)]));
        let stored = StoredMembership::new(None, membership);
        assert_eq!(
            hex::encode(stored.encode().unwrap()),
            "00000100010000000000000007000100000000000000070001610003623a31"
        );
    }

    #[test]
    fn each_malformed_encoding_has_its_own_error() {
        let vote = Vote::new(1, 2).encode().unwrap().to_vec();
        let with_byte = |index: usize, byte: u8| {
            let mut vote = vote.clone();
            vote[index] = byte;
            vote
        };
        assert_eq!(
            Vote::decode(vote[..16].to_vec()).map_err(Error::without_offset),
            Err(Error::Short { expected: 1, found: 0 })
        );
        assert_eq!(
            Vote::decode([&vote[..], &[0]].concat()).map_err(Error::without_offset),
            Err(Error::Trailing { found: 1 })
        );
        let flag = Vote::decode(with_byte(16, 2)).unwrap_err();
        assert_eq!(flag.to_string(), "expected an encoded flag of 0 or 1, found 2, at byte 17");
        assert_eq!(flag.without_offset(), Error::Flag { found: 2 });

        let membership =
            |text: &str| Membership::decode(hex::decode(text).unwrap()).map_err(Error::without_offset);
        assert_eq!(membership("ffff"), Err(Error::TooMany { expected: 8, found: 65535 }));
        assert_eq!(membership("00010000"), Err(Error::NoVoters));
        assert_eq!(membership("0001ffff"), Err(Error::TooMany { expected: 1024, found: 65535 }));
        assert_eq!(membership("00010400"), Err(Error::Short { expected: 8192, found: 0 }));
        assert_eq!(membership("0001000100000000000000070000"), Err(Error::UnknownVoter { found: 7 }));
        let duplicate_voter = "0001000200000000000000070000000000000007";
        assert_eq!(membership(duplicate_voter), Err(Error::Order { last: 7, found: 7 }));
        assert_eq!(membership("00000001000000000000000700000001ff"), Err(Error::Text));
    }
}
