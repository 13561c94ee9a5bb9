//! Grouping the leaves of a log by exchange, in bounded memory: what does not fit goes to a temporary file.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;

use fairpost_proto::evidence_log::MailOutcomeSummary;

/// Exchange ids are hashes, so their first byte spreads the leaves evenly.
const BUCKETS: usize = 256;

pub(super) struct DiskSpillBuffer {
    /// How many leaves stay in memory at most.
    capacity: usize,
    buffered: usize,
    buckets: Vec<Bucket>,
    /// It has no name, so it goes away with the process.
    file: Option<File>,
    length: u64,
}

#[derive(Clone, Default)]
struct Bucket {
    buffer: Vec<MailOutcomeSummary>,
    /// Offset and length of its pieces in the file.
    spilled: Vec<(u64, usize)>,
}

impl DiskSpillBuffer {
    pub(super) fn new(capacity: usize) -> Self {
        Self { capacity, buffered: 0, buckets: vec![Bucket::default(); BUCKETS], file: None, length: 0 }
    }

    pub(super) fn extend(&mut self, leaves: Vec<MailOutcomeSummary>) -> io::Result<()> {
        self.buffered += leaves.len();
        for seen in leaves {
            let [first, ..] = *seen.exchange().as_bytes();
            if let Some(bucket) = self.buckets.get_mut(usize::from(first)) {
                bucket.buffer.push(seen);
            }
        }
        if self.buffered > self.capacity { self.flush().map_err(in_temporary_file) } else { Ok(()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile()?),
        };
        for bucket in &mut self.buckets {
            let bytes: Vec<u8> = bucket.buffer.drain(..).flat_map(|seen| seen.to_bytes()).collect();
            file.write_all(&bytes)?;
            bucket.spilled.push((self.length, bytes.len()));
            self.length += bytes.len() as u64;
        }
        self.buffered = 0;
        Ok(())
    }

    /// Passes all leaves to `each` in groups. The leaves of one exchange are always in the same group.
    pub(super) fn drain(self, mut each: impl FnMut(Vec<MailOutcomeSummary>)) -> io::Result<()> {
        for Bucket { mut buffer, spilled } in self.buckets {
            for ((offset, length), file) in spilled.into_iter().zip(self.file.iter().cycle()) {
                let mut bytes = vec![0; length];
                file.read_exact_at(&mut bytes, offset).map_err(in_temporary_file)?;
                for seen in bytes.chunks(MailOutcomeSummary::SIZE).map(MailOutcomeSummary::parse) {
                    buffer.push(seen.ok_or_else(|| in_temporary_file(io::ErrorKind::InvalidData.into()))?);
                }
            }
            each(buffer);
        }
        Ok(())
    }
}

fn in_temporary_file(error: io::Error) -> io::Error {
    let directory = std::env::temp_dir();
    io::Error::new(
        error.kind(),
        format!("can't use a temporary file in {} (TMPDIR): {error}", directory.display()),
    )
}
