//! The wire format of Raft's messages.
//!
//! # Specification
//!
//! Each begins with an 8-bit version, and continues in the notation of `codec`:
//!
//! | message | layout |
//! |---|---|
//! | append | vote; (log id before the entries)?; (log id committed)?; count 32; that many {length 32, entry} |
//! | append response | kind 8: 0 stored, 1 stored up to (log id)?, 2 conflict, 3 followed by a higher vote |
//! | vote, pre-vote | vote; (last log id)? |
//! | their responses | vote; granted 8; (last log id)? |
//! | snapshot, first chunk | vote; (last log id)?; stored membership; snapshot name, text; length 32, attachment |
//! | snapshot response | vote |
//!
//! Appends, votes, pre-votes and their responses are prefixed with the sender's clock (Unix milliseconds, 64 bits) and
//! an attachment with a 32-bit length. The attachment of an append is the leader's [grants](write_grants); of a granted
//! vote, its grant; of a retried vote request, the grants so far. Otherwise it is empty.

use bytes::{BufMut as _, Bytes, BytesMut};
use fairpost_proto::ids::Timestamp;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};

use super::codec::{Encode, Error, Reader, put_text};
pub use super::signed_election_votes::write_list as write_grants;
use super::types::SnapshotMeta;
pub use super::types::{Entry, LogId, Membership, TypeConfig, Vote};
pub use openraft::{CommittedLeaderId, EntryPayload};

const VERSION: u8 = 1;
/// Size of the sender's clock and the attachment's length prefix.
const HEADER_BYTES: usize = 8 + 4;
/// More entries than a leader sends at once.
const MAX_ENTRIES: u64 = 65_536;
/// Size of an entry's length prefix, log ID and kind.
const MIN_ENTRY_BYTES: u64 = 4 + 24 + 1;

const TAG_SUCCESS: u8 = 0;
const TAG_PARTIAL_SUCCESS: u8 = 1;
const TAG_CONFLICT: u8 = 2;
const TAG_HIGHER_VOTE: u8 = 3;

/// Entries of a leader, or a heartbeat.
pub type AppendRequest = AppendEntriesRequest<TypeConfig>;
pub type AppendResponse = AppendEntriesResponse<u64>;
/// A vote or pre-vote request.
pub type ElectionRequest = VoteRequest<u64>;
pub type ElectionResponse = VoteResponse<u64>;
pub(super) type InstallResponse = SnapshotResponse<u64>;

/// The first chunk of a snapshot stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct InstallSnapshotMessage {
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    /// The grants that prove the leader's election.
    pub(super) grants: Bytes,
}

/// Encodes a message, prefixed with the version.
///
/// # Errors
///
/// Only for what no honest node sends, such as a name of 64 KiB.
pub fn encode(message: &impl Encode) -> Result<Bytes, Error> {
    let mut buffer = BytesMut::new();
    buffer.put_u8(VERSION);
    message.write(&mut buffer)?;
    Ok(buffer.freeze())
}

/// The prefix of appends, votes, pre-votes and their responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageHeader {
    /// The sender's clock.
    pub time: Timestamp,
    /// The attachment, such as grants or a leadership transfer.
    pub shown: Bytes,
}

impl MessageHeader {
    /// Encodes this header's time and attachment (`shown`), followed by `message`.
    ///
    /// # Errors
    ///
    /// If the attachment's length does not fit in 32 bits.
    pub fn before(&self, message: &Bytes) -> Result<Bytes, Error> {
        let mut buffer = BytesMut::with_capacity(HEADER_BYTES + self.shown.len() + message.len());
        buffer.put_u64(self.time.millis());
        put_attachment(&mut buffer, &self.shown)?;
        buffer.put_slice(message);
        Ok(buffer.freeze())
    }

    /// Splits the input into the header and the message.
    ///
    /// # Errors
    ///
    /// If the bytes do not begin with a valid header.
    pub fn split(bytes: Bytes) -> Result<(Self, Bytes), Error> {
        let mut reader = Reader::new(bytes);
        let header = Self::read(&mut reader).map_err(|error| error.with_offset(reader.position()))?;
        Ok((header, reader.take_remaining()))
    }

    /// Reads the sender's clock and the attachment (`shown`).
    fn read(reader: &mut Reader) -> Result<Self, Error> {
        let millis = reader.u64()?;
        let time = Timestamp::from_millis(millis).ok_or(Error::Time { found: millis })?;
        let length = reader.u32()?;
        Ok(Self { time, shown: reader.take(length.into())? })
    }
}

fn put_attachment(buffer: &mut BytesMut, attachment: &[u8]) -> Result<(), Error> {
    let found = attachment.len() as u64;
    let too_long = Error::TooMany { expected: u32::MAX.into(), found };
    buffer.put_u32(u32::try_from(found).map_err(|_| too_long)?);
    buffer.put_slice(attachment);
    Ok(())
}

/// Decodes a message that is prefixed with the version.
///
/// # Errors
///
/// If the version is unknown or the message is malformed.
pub fn decode<T: Encode>(bytes: Bytes) -> Result<T, Error> {
    let mut reader = Reader::new(bytes);
    match reader.u8() {
        Ok(VERSION) => {}
        Ok(found) => return Err(Error::Version { expected: VERSION, found }.with_offset(0)),
        Err(error) => return Err(error.with_offset(0)),
    }
    T::decode(reader.take_remaining()).map_err(|error| error.shift_offset(1))
}

impl Encode for AppendRequest {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error> {
        self.vote.write(buffer)?;
        self.prev_log_id.write(buffer)?;
        self.leader_commit.write(buffer)?;
        let found = self.entries.len() as u64;
        let too_many = Error::TooMany { expected: MAX_ENTRIES, found };
        buffer.put_u32(u32::try_from(found).ok().filter(|_| found <= MAX_ENTRIES).ok_or(too_many)?);
        for entry in &self.entries {
            let entry = entry.encode()?;
            let found = entry.len() as u64;
            let too_long = Error::TooMany { expected: u32::MAX.into(), found };
            buffer.put_u32(u32::try_from(found).map_err(|_| too_long)?);
            buffer.put_slice(&entry);
        }
        Ok(())
    }

    fn read(reader: &mut Reader) -> Result<Self, Error> {
        let vote = Encode::read(reader)?;
        let prev_log_id = Encode::read(reader)?;
        let leader_commit = Encode::read(reader)?;
        let count = reader.u32()?;
        let count = reader.check_count(count.into(), MAX_ENTRIES, MIN_ENTRY_BYTES)?;
        // Preallocating is safe, since the count was checked against the input's length.
        let mut entries = Vec::with_capacity(usize::try_from(count).unwrap_or_default());
        for _ in 0..count {
            let length = reader.u32()?;
            let start = reader.position();
            let entry = Entry::decode(reader.take(length.into())?);
            entries.push(entry.map_err(|error| error.shift_offset(start))?);
        }
        Ok(Self { vote, prev_log_id, entries, leader_commit })
    }
}

impl Encode for AppendResponse {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error> {
        match self {
            Self::Success => buffer.put_u8(TAG_SUCCESS),
            Self::PartialSuccess(last) => {
                buffer.put_u8(TAG_PARTIAL_SUCCESS);
                last.write(buffer)?;
            }
            Self::Conflict => buffer.put_u8(TAG_CONFLICT),
            Self::HigherVote(vote) => {
                buffer.put_u8(TAG_HIGHER_VOTE);
                vote.write(buffer)?;
            }
        }
        Ok(())
    }

    fn read(reader: &mut Reader) -> Result<Self, Error> {
        match reader.u8()? {
            TAG_SUCCESS => Ok(Self::Success),
            TAG_PARTIAL_SUCCESS => Encode::read(reader).map(Self::PartialSuccess),
            TAG_CONFLICT => Ok(Self::Conflict),
            TAG_HIGHER_VOTE => Encode::read(reader).map(Self::HigherVote),
            found => Err(Error::Kind { expected: TAG_HIGHER_VOTE, found }),
        }
    }
}

impl Encode for ElectionRequest {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error> {
        self.vote.write(buffer)?;
        self.last_log_id.write(buffer)
    }

    fn read(reader: &mut Reader) -> Result<Self, Error> {
        Ok(Self { vote: Encode::read(reader)?, last_log_id: Encode::read(reader)? })
    }
}

impl Encode for ElectionResponse {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error> {
        self.vote.write(buffer)?;
        buffer.put_u8(self.vote_granted.into());
        self.last_log_id.write(buffer)
    }

    fn read(reader: &mut Reader) -> Result<Self, Error> {
        Ok(Self {
            vote: Encode::read(reader)?,
            vote_granted: reader.flag()?,
            last_log_id: Encode::read(reader)?,
        })
    }
}

impl Encode for InstallSnapshotMessage {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error> {
        self.vote.write(buffer)?;
        self.meta.last_log_id.write(buffer)?;
        self.meta.last_membership.write(buffer)?;
        put_text(buffer, &self.meta.snapshot_id)?;
        put_attachment(buffer, &self.grants)
    }

    fn read(reader: &mut Reader) -> Result<Self, Error> {
        let vote = Encode::read(reader)?;
        let last_log_id = Encode::read(reader)?;
        let last_membership = Encode::read(reader)?;
        let meta = SnapshotMeta { last_log_id, last_membership, snapshot_id: reader.text()? };
        let length = reader.u32()?;
        Ok(Self { vote, meta, grants: reader.take(length.into())? })
    }
}

impl Encode for InstallResponse {
    fn write(&self, buffer: &mut BytesMut) -> Result<(), Error> {
        self.vote.write(buffer)
    }

    fn read(reader: &mut Reader) -> Result<Self, Error> {
        Encode::read(reader).map(Self::new)
    }
}

#[cfg(test)]
mod tests {
    use openraft::CommittedLeaderId;
    use proptest::prelude::*;

    use super::super::codec::tests::entries;
    use super::super::types::LogId;
    use super::*;

    fn log_id(index: u64) -> LogId {
        LogId::new(CommittedLeaderId::new(3, 2), index)
    }

    fn append(entries: Vec<Entry>) -> AppendRequest {
        let vote = Vote::new_committed(3, 2);
        AppendRequest { vote, prev_log_id: Some(log_id(8)), entries, leader_commit: Some(log_id(7)) }
    }

    proptest! {
        #[test]
        fn append_requests_round_trip(entries in prop::collection::vec(entries(), 0..5)) {
            let sent = append(entries);
            let received: AppendRequest = decode(encode(&sent).unwrap()).unwrap();
            prop_assert_eq!(received.vote, sent.vote);
            prop_assert_eq!(received.prev_log_id, sent.prev_log_id);
            prop_assert_eq!(received.leader_commit, sent.leader_commit);
            prop_assert_eq!(received.entries, sent.entries);
        }
    }

    #[test]
    fn responses_round_trip() {
        let vote = Vote::new(4, 1);
        for sent in [
            AppendResponse::Success,
            AppendResponse::PartialSuccess(Some(log_id(5))),
            AppendResponse::Conflict,
            AppendResponse::HigherVote(vote),
        ] {
            assert_eq!(decode::<AppendResponse>(encode(&sent).unwrap()), Ok(sent));
        }
        let sent = ElectionResponse { vote, vote_granted: true, last_log_id: Some(log_id(5)) };
        assert_eq!(decode::<ElectionResponse>(encode(&sent).unwrap()), Ok(sent));
        let sent = ElectionRequest { vote, last_log_id: None };
        assert_eq!(decode::<ElectionRequest>(encode(&sent).unwrap()), Ok(sent));
        let meta =
            SnapshotMeta { snapshot_id: "one".into(), last_log_id: Some(log_id(5)), ..Default::default() };
        let sent = InstallSnapshotMessage { vote, meta, grants: Bytes::from_static(b"grants") };
        assert_eq!(decode::<InstallSnapshotMessage>(encode(&sent).unwrap()), Ok(sent));
    }

    #[test]
    fn the_message_header_round_trips() {
        let header =
            MessageHeader { time: Timestamp::from_millis(7).unwrap(), shown: Bytes::from_static(b"grants") };
        let message = Bytes::from_static(b"message");
        let encoded = header.before(&message).unwrap();
        assert_eq!(MessageHeader::split(encoded.clone()), Ok((header, message)));
        for end in 0..HEADER_BYTES + 6 {
            let truncated = MessageHeader::split(encoded.slice(..end)).map_err(Error::without_offset);
            assert!(matches!(truncated, Err(Error::Short { .. })), "{end}: {truncated:?}");
        }
    }

    #[test]
    fn another_version_and_too_many_entries_are_refused() {
        let mut bytes = encode(&append(Vec::new())).unwrap().to_vec();
        bytes[0] = 2;
        let error = decode::<AppendRequest>(bytes.clone().into()).err().map(Error::without_offset);
        assert_eq!(error, Some(Error::Version { expected: 1, found: 2 }));
        bytes[0] = 1;
        let count_offset = bytes.len() - 4;
        bytes[count_offset..].copy_from_slice(&u32::MAX.to_be_bytes());
        let error = decode::<AppendRequest>(bytes.clone().into()).err().map(Error::without_offset);
        assert_eq!(error, Some(Error::TooMany { expected: 65_536, found: u32::MAX.into() }));
        bytes[count_offset..].copy_from_slice(&60_000_u32.to_be_bytes());
        let error = decode::<AppendRequest>(bytes.into()).err().map(Error::without_offset);
        assert_eq!(error, Some(Error::Short { expected: 60_000 * 29, found: 0 }), "before any allocation");
    }
}
