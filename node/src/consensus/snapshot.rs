//! The snapshot stream: the state machine's records and one checksum, never all in memory.
//!
//! Ledger records are immutable, so a snapshot is just a position. A periodic snapshot file would double the disk
//! usage, and be stale when needed.
//!
//! # Specification
//!
//! A snapshot consists of records, each {1 in 8 bits, length 32, bytes}, and a trailer {0 in 8 bits, number of records
//! 64, SHA-256 of all bytes before the digest}. It travels in chunks of at most [`CHUNK_BYTES`], regardless of record
//! boundaries.
//!
//! A snapshot is *logical*: it names the position of the state ([`SnapshotSource`]), and its records are read while it
//! is sent. The checksum detects corruption, not forgery: the receiving state machine verifies the content.
//!
//! # Guarantees
//!
//! - Neither side buffers more than a few records and chunks ([`chunks`], [`SnapshotChunkDecoder`]).
//! - The end is reported only after the checksum has been verified ([`SnapshotChunkDecoder::next`]; test
//!   `a_damaged_snapshot_is_never_reported_complete`).
//!
//! # Transport
//!
//! Snapshots use separate connections.

use std::fmt;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use tracing::{debug, warn};

use super::codec::{self, Reader};
use super::network::CHUNK_BYTES;
use super::state_machine_trait::{self, SnapshotSource, StagedSnapshot};

/// The maximum size of a record, when sending or receiving.
pub(super) const MAX_RECORD_BYTES: usize = 4 << 20;

/// How many chunks are buffered for sending.
const CHUNK_CHANNEL_CAPACITY: usize = 2;

const TAG_TRAILER: u8 = 0;
const TAG_RECORD: u8 = 1;
const RECORD_HEADER_BYTES: usize = 5;
const COUNT_BYTES: usize = 8;
const DIGEST_BYTES: usize = 32;

/// Why a snapshot stream is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Error {
    #[error("{problem} (in part {part} of the snapshot, at byte {at})")]
    At {
        at: u64,
        /// The record's number, counting from 1. The trailer follows the last record.
        part: u64,
        problem: Box<Error>,
    },
    #[error("a snapshot record has {found} bytes; the limit is {expected}")]
    TooLarge { expected: usize, found: usize },
    #[error("the snapshot is malformed: {0}")]
    Malformed(#[from] codec::Error),
    #[error("the snapshot says that it has {expected} records, but has {found}")]
    Count { expected: u64, found: u64 },
    #[error("the snapshot's SHA-256 is {found}, but its trailer says {expected}")]
    Checksum { expected: String, found: String },
}

impl Error {
    /// The error without its position.
    #[cfg(test)]
    pub(super) fn without_position(self) -> Self {
        match self {
            Self::At { problem, .. } => *problem,
            other => other,
        }
    }
}

/// A snapshot as openraft passes it around.
#[derive(Default)]
pub enum SnapshotData {
    /// No data: for a snapshot that is older than the local state.
    #[default]
    Nothing,
    /// A snapshot of this node's own state machine.
    Made(Arc<dyn SnapshotSource>),
    /// Received from another node, verified and ready to install.
    Staged(Box<dyn StagedSnapshot>),
}

impl fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Nothing => "Nothing",
            Self::Made(_) => "Made",
            Self::Staged(_) => "Staged",
        })
    }
}

/// Streams a snapshot in chunks. `resume_point` describes what the receiver already has of it. If the source fails, the
/// stream ends without a trailer, so that the receiver rejects it.
pub(super) fn chunks(source: Arc<dyn SnapshotSource>, resume_point: Bytes) -> BoxStream<'static, Bytes> {
    let (sender, receiver) = mpsc::channel(CHUNK_CHANNEL_CAPACITY);
    let read = move || {
        let mut encoder = SnapshotChunkEncoder::new(|chunk| {
            sender.blocking_send(chunk).map_err(|_| receiver_closed_error())
        });
        let result =
            source.read(&resume_point, &mut |record| encoder.add(record)).and_then(|()| encoder.finish());
        match result {
            // Log at debug level only: a receiver can disconnect at will, and the sender reports the transfer's result.
            Err(error) if sender.is_closed() => debug!(%error, "sending a snapshot was interrupted"),
            Err(error) => warn!(%error, "sending a snapshot was interrupted"),
            Ok(()) => {}
        }
    };
    tokio::task::spawn_blocking(read);
    stream::unfold(receiver, |mut receiver| async { Some((receiver.recv().await?, receiver)) }).boxed()
}

fn receiver_closed_error() -> state_machine_trait::Error {
    state_machine_trait::Error::new("sending a snapshot", "the receiver has closed the gRPC stream")
}

/// Encodes records into chunks.
pub(super) struct SnapshotChunkEncoder<F> {
    send: F,
    chunk: BytesMut,
    digest: Sha256,
    records: u64,
}

impl<F: FnMut(Bytes) -> Result<(), state_machine_trait::Error>> SnapshotChunkEncoder<F> {
    pub(super) fn new(send: F) -> Self {
        Self { send, chunk: BytesMut::new(), digest: Sha256::new(), records: 0 }
    }

    pub(super) fn add(&mut self, record: &[u8]) -> Result<(), state_machine_trait::Error> {
        let length = u32::try_from(record.len()).ok().filter(|length| *length as usize <= MAX_RECORD_BYTES);
        let length = length.ok_or_else(|| {
            let error = Error::TooLarge { expected: MAX_RECORD_BYTES, found: record.len() };
            state_machine_trait::Error::new("sending a snapshot", error)
        })?;
        let mut header = [TAG_RECORD; RECORD_HEADER_BYTES];
        let (_, length_field) = header.split_at_mut(1);
        length_field.copy_from_slice(&length.to_be_bytes());
        self.put(&header)?;
        self.put(record)?;
        self.records = self.records.saturating_add(1);
        Ok(())
    }

    /// Writes the trailer and sends the last chunk.
    pub(super) fn finish(&mut self) -> Result<(), state_machine_trait::Error> {
        let mut trailer = BytesMut::new();
        trailer.put_u8(TAG_TRAILER);
        trailer.put_u64(self.records);
        self.put(&trailer)?;
        let digest = self.digest.clone().finalize();
        self.put(&digest)?;
        (self.send)(self.chunk.split().freeze())
    }

    fn put(&mut self, mut bytes: &[u8]) -> Result<(), state_machine_trait::Error> {
        self.digest.update(bytes);
        while !bytes.is_empty() {
            let capacity = CHUNK_BYTES.saturating_sub(self.chunk.len());
            let (prefix, remainder) = bytes.split_at(capacity.min(bytes.len()));
            self.chunk.put_slice(prefix);
            bytes = remainder;
            if self.chunk.len() == CHUNK_BYTES {
                (self.send)(self.chunk.split().freeze())?;
            }
        }
        Ok(())
    }
}

/// A decoded part of a snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SnapshotItem {
    Record(Bytes),
    /// The trailer: the record count and the checksum are verified.
    End,
}

/// An incremental decoder. It copies each chunk, so the caller need not keep it.
#[derive(Default)]
pub(super) struct SnapshotChunkDecoder {
    bytes: BytesMut,
    digest: Sha256,
    records: u64,
    /// The number of bytes decoded so far.
    offset: u64,
    has_trailer: bool,
}

impl SnapshotChunkDecoder {
    pub(super) fn push(&mut self, chunk: &[u8]) {
        self.bytes.put_slice(chunk);
    }

    /// The next item; `None` if more input is needed.
    pub(super) fn next(&mut self) -> Result<Option<SnapshotItem>, Error> {
        let (offset, part_number) = (self.offset, self.next_part_number());
        self.decode_item().map_err(|problem| error_at(offset, part_number, problem))
    }

    /// The number of the next record or the trailer, counting from 1.
    const fn next_part_number(&self) -> u64 {
        self.records.saturating_add(1)
    }

    fn decode_item(&mut self) -> Result<Option<SnapshotItem>, Error> {
        let Some(kind) = self.bytes.first().copied() else { return Ok(None) };
        if self.has_trailer {
            return Err(codec::Error::Trailing { found: self.bytes.len() }.into());
        }
        match kind {
            TAG_RECORD => self.decode_record(),
            TAG_TRAILER => self.decode_trailer(),
            found => Err(codec::Error::Kind { expected: TAG_RECORD, found }.into()),
        }
    }

    /// Ends the input. Fails if the trailer is missing or followed by more bytes.
    pub(super) fn finish(self) -> Result<(), Error> {
        let problem = match (self.has_trailer, self.bytes.len()) {
            (true, 0) => return Ok(()),
            (true, found) => codec::Error::Trailing { found },
            (false, found) => {
                codec::Error::Short { expected: found.saturating_add(1) as u64, found: found as u64 }
            }
        };
        Err(error_at(self.offset, self.next_part_number(), problem.into()))
    }

    fn decode_record(&mut self) -> Result<Option<SnapshotItem>, Error> {
        let Some((header, body)) = self.bytes.split_at_checked(RECORD_HEADER_BYTES) else { return Ok(None) };
        let mut reader = Reader::new(Bytes::copy_from_slice(header));
        reader.u8()?;
        let length = reader.u32()? as usize;
        if length > MAX_RECORD_BYTES {
            return Err(Error::TooLarge { expected: MAX_RECORD_BYTES, found: length });
        }
        if body.len() < length {
            return Ok(None);
        }
        let mut record = self.bytes.split_to(RECORD_HEADER_BYTES.saturating_add(length));
        self.digest.update(&record);
        self.offset = self.offset.saturating_add(record.len() as u64);
        record.advance(RECORD_HEADER_BYTES);
        self.records = self.records.saturating_add(1);
        Ok(Some(SnapshotItem::Record(record.freeze())))
    }

    fn decode_trailer(&mut self) -> Result<Option<SnapshotItem>, Error> {
        const PREFIX_BYTES: usize = 1 + COUNT_BYTES;
        if self.bytes.len() < PREFIX_BYTES + DIGEST_BYTES {
            return Ok(None);
        }
        let prefix = self.bytes.split_to(PREFIX_BYTES);
        let digest = self.bytes.split_to(DIGEST_BYTES);
        self.offset = self.offset.saturating_add((PREFIX_BYTES + DIGEST_BYTES) as u64);
        self.digest.update(&prefix);
        let mut reader = Reader::new(prefix.freeze());
        reader.u8()?;
        let (expected, found) = (reader.u64()?, self.records);
        if expected != found {
            return Err(Error::Count { expected, found });
        }
        let found = self.digest.clone().finalize();
        if found.as_slice() != digest.as_ref() {
            return Err(Error::Checksum { expected: hex::encode(digest), found: hex::encode(found) });
        }
        self.has_trailer = true;
        Ok(Some(SnapshotItem::End))
    }
}

fn error_at(offset: u64, part_number: u64, problem: Error) -> Error {
    Error::At { at: offset, part: part_number, problem: Box::new(problem) }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// The bytes of a snapshot with these records.
    pub(in crate::consensus) fn packed(records: &[&[u8]]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut encoder = SnapshotChunkEncoder::new(|chunk| {
            assert!(chunk.len() <= CHUNK_BYTES);
            bytes.extend_from_slice(&chunk);
            Ok(())
        });
        for record in records {
            encoder.add(record).unwrap();
        }
        encoder.finish().unwrap();
        bytes
    }

    /// Decodes a snapshot in chunks, and passes each record to `on_record`.
    pub(in crate::consensus) fn unpack(
        bytes: &[u8],
        chunk_size: usize,
        mut on_record: impl FnMut(Bytes),
    ) -> Result<(), Error> {
        let (mut decoder, mut has_end) = (SnapshotChunkDecoder::default(), false);
        for chunk in bytes.chunks(chunk_size) {
            decoder.push(chunk);
            while let Some(item) = decoder.next()? {
                match item {
                    SnapshotItem::Record(record) => on_record(record),
                    SnapshotItem::End => has_end = true,
                }
            }
        }
        decoder.finish()?;
        assert!(has_end, "an accepted snapshot has an end marker");
        Ok(())
    }

    fn unpacked(bytes: &[u8], chunk_size: usize) -> Result<Vec<Bytes>, Error> {
        let mut records = Vec::new();
        unpack(bytes, chunk_size, |record| records.push(record)).map(|()| records)
    }

    #[test]
    fn records_round_trip_with_any_chunking() {
        let large = vec![7; CHUNK_BYTES * 2 + 3];
        let records: [&[u8]; 4] = [b"one", b"", &large, b"three"];
        for chunk_size in [1 << 10, 5000, 1 << 20] {
            assert_eq!(unpacked(&packed(&records), chunk_size).unwrap(), records);
        }
        assert_eq!(unpacked(&packed(&records[..2]), 1).unwrap(), records[..2]);
        assert_eq!(unpacked(&packed(&[]), 1).unwrap(), Vec::<Bytes>::new());
    }

    #[test]
    fn a_damaged_snapshot_is_never_reported_complete() {
        let intact = packed(&[b"one", b"two"]);
        for index in 0..intact.len() {
            let mut bytes = intact.clone();
            bytes[index] ^= 1;
            assert!(unpacked(&bytes, 7).is_err(), "byte {index} was changed");
            assert!(unpacked(&intact[..index], 7).is_err(), "cut at {index}");
        }
        let long = [&intact[..], b"x"].concat();
        let problem = Box::new(Error::Malformed(codec::Error::Trailing { found: 1 }));
        let trailing = Error::At { at: intact.len() as u64, part: 3, problem };
        assert_eq!(unpacked(&long, 1), Err(trailing.clone()));
        assert_eq!(unpacked(&long, 1000), Err(trailing));
    }

    #[test]
    fn a_record_left_out_is_noticed() {
        let intact = packed(&[b"one", b"two"]);
        let found = unpacked(&intact[RECORD_HEADER_BYTES + 3..], 1000).map_err(Error::without_position);
        assert_eq!(found, Err(Error::Count { expected: 2, found: 1 }));
    }

    #[test]
    fn an_oversized_record_is_rejected() {
        let mut encoder = SnapshotChunkEncoder::new(|_| Ok(()));
        let found = MAX_RECORD_BYTES + 1;
        assert!(encoder.add(&vec![0; found]).is_err());
        let head = [&[TAG_RECORD][..], &(found as u32).to_be_bytes()].concat();
        let error = unpacked(&[packed(&[b"one"])[..8].to_vec(), head].concat(), 1).unwrap_err();
        assert_eq!(
            error.to_string(),
            "a snapshot record has 4194305 bytes; the limit is 4194304 (in part 2 of the snapshot, at byte 8)"
        );
        assert_eq!(error.without_position(), Error::TooLarge { expected: MAX_RECORD_BYTES, found });
    }

    #[test]
    fn a_long_snapshot_buffers_only_a_few_records_and_chunks() {
        let long = packed(&vec![&[7; 100_000][..]; 400]);
        let (mut count, mut peak) = (0, 0);
        for chunk_size in [5000, CHUNK_BYTES] {
            peak = fairpost_hostile::peak(|| unpack(&long, chunk_size, |_| count += 1).unwrap()).max(peak);
        }
        assert_eq!(count, 800);
        assert!(peak < 4 * CHUNK_BYTES as u64, "{peak} bytes were held for a snapshot of {}", long.len());
    }
}
