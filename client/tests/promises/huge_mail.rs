//! Tests that the library processes a mail of 1 GiB in bounded memory.
//!
//! The test needs about 4 GiB in the temporary directory, and frees it at the end.

use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};

use fairpost::internal::mail;
use fairpost::{SealedMail, Spool, seal};
use fairpost_fixtures::mock_cluster::MockCluster;
use fairpost_proto::ids::{Protocol, Verdict};

use crate::own_process::{in_own_process, peak_memory};

/// The limit on the process's peak memory.
const MAX_MEMORY: u64 = 64 << 20;

const MAIL_BYTES: u64 = 1 << 30;

/// A mail that is generated as it is read, from a block whose length is no power of two.
struct GeneratedMail {
    block: Vec<u8>,
    position: u64,
}

impl GeneratedMail {
    fn new() -> Self {
        Self {
            block: (0..1_000_003_u32).map(|index| (index % 251) as u8 ^ (index >> 9) as u8).collect(),
            position: 0,
        }
    }
}

impl Read for GeneratedMail {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let start = (self.position % self.block.len() as u64) as usize;
        let remaining = usize::try_from(MAIL_BYTES - self.position).unwrap();
        let count = buffer.len().min(self.block.len() - start).min(remaining);
        buffer[..count].copy_from_slice(&self.block[start..start + count]);
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for GeneratedMail {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.position = match to {
            SeekFrom::Start(position) => position,
            SeekFrom::Current(0) => self.position,
            other => {
                return Err(io::Error::other(format!("{other:?}: a mail is only read from its start")));
            }
        };
        Ok(self.position)
    }
}

/// Asserts that it is given the bytes of [`GeneratedMail`].
struct ComparingSink(GeneratedMail);

impl Write for ComparingSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let start = (self.0.position % self.0.block.len() as u64) as usize;
        let count = bytes.len().min(self.0.block.len() - start);
        assert!(bytes[..count] == self.0.block[start..start + count], "at {}", self.0.position);
        self.0.position += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
#[ignore = "system: needs 4 GiB in TMPDIR"]
fn a_gibibyte_is_sealed_mailed_read_and_opened_in_64_mib() {
    in_own_process(|| {
        let world = MockCluster::new();
        // The sender seals the mail, and packs the sealed part into a cover mail.
        let mut part = Spool::new().unwrap();
        let options = seal::Options { protocol: Protocol::Cmp2, ..seal::Options::default() };
        let out = BufWriter::new(&mut part);
        let sealed =
            seal::seal(&world.sender, &world.card(), &world.trust, options, GeneratedMail::new(), out)
                .unwrap();
        assert!(sealed.length > MAIL_BYTES);
        part.rewind().unwrap();
        let cover = mail::CoverMail {
            from: &sealed.terms.sender.address,
            to: &sealed.terms.recipient.address,
            expires: sealed.terms.expires,
            exchange: sealed.exchange,
            protocol: Protocol::Cmp2,
            message_id: "one@example.org",
            date: fairpost::now(),
        };
        let mut packed = Spool::new().unwrap();
        mail::pack(&cover, BufReader::new(part), BufWriter::new(&mut packed)).unwrap();
        packed.rewind().unwrap();

        // The recipient reads the cover mail, runs the checks that precede a receipt, and decrypts.
        let mut received = SealedMail::read(packed).unwrap();
        received.check(&world.trust, fairpost::now()).unwrap();
        let lock = received.lock_for(world.recipient.sealing_key()).unwrap();
        let token = world.token(Verdict::Released, sealed.exchange);
        let mut sink = ComparingSink(GeneratedMail::new());
        assert_eq!(received.unlock(&lock, &token, &mut sink).unwrap(), MAIL_BYTES);
        assert_eq!(sink.0.position, MAIL_BYTES);
        let peak = peak_memory();
        assert!(peak < MAX_MEMORY, "the peak memory is {} MiB", peak >> 20);
        eprintln!("{} MiB for 1 GiB", peak >> 20);
    });
}
