//! Tests that a MIME message of 150 MiB is written, and its sealed part extracted again, in bounded memory.

use std::io::{self, BufReader, Read, Write};

use fairpost::internal::mail::{self, CoverMail, MAGIC};
use fairpost_proto::delivery_terms::Address;
use fairpost_proto::ids::{ExchangeId, Protocol, Timestamp};

use crate::own_process::{in_own_process, peak_memory};

const MAX_MEMORY_GROWTH: u64 = 8 << 20;

/// More than most providers accept.
const MAIL_BYTES: u64 = 150 << 20;

/// The sealed part's content: the magic, then a pattern whose period is no power of two.
fn byte_at(position: u64) -> u8 {
    match MAGIC.get(position as usize) {
        Some(magic) => *magic,
        None => (position % 251) as u8 ^ (position >> 16) as u8,
    }
}

struct GeneratedPart {
    position: u64,
    size: u64,
}

impl Read for GeneratedPart {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = buffer.len().min((self.size - self.position) as usize);
        for slot in &mut buffer[..count] {
            *slot = byte_at(self.position);
            self.position += 1;
        }
        Ok(count)
    }
}

/// Asserts that it is given the bytes of [`GeneratedPart`].
struct ComparingSink {
    position: u64,
}

impl Write for ComparingSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for found in bytes {
            assert_eq!(*found, byte_at(self.position), "at {}", self.position);
            self.position += 1;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
#[ignore = "system, ci: slow"]
fn a_long_mail_is_never_held_in_memory() {
    in_own_process(|| {
        let size = MAIL_BYTES / 78 * 57;
        let from = Address::parse("alice@example.org").unwrap();
        let to = Address::parse("bob@example.net").unwrap();
        let cover = CoverMail {
            from: &from,
            to: &to,
            expires: Timestamp::from_seconds(1_795_478_399).unwrap(),
            exchange: ExchangeId::new([7; 32]),
            protocol: Protocol::Cmp1,
            message_id: "long@example.org",
            date: Timestamp::from_seconds(1_795_391_999).unwrap(),
        };
        let mut out = tempfile::tempfile().unwrap();
        let before = peak_memory();
        mail::pack(&cover, GeneratedPart { position: 0, size }, &mut out).unwrap();
        assert!(out.metadata().unwrap().len() > MAIL_BYTES - 100);
        io::Seek::rewind(&mut out).unwrap();
        let mut sink = ComparingSink { position: 0 };
        let found = mail::find(BufReader::new(out), &mut sink).unwrap();
        assert_eq!((found.size, sink.position), (size, size));
        let growth = peak_memory().saturating_sub(before);
        assert!(growth < MAX_MEMORY_GROWTH, "the peak memory grew by {growth} bytes");
    });
}
