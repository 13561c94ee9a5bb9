//! A list of small records that needs constant memory, because it overflows into a temporary file.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use super::Error;

/// How many records are written or read at once.
const CHUNK: usize = 8192;

pub(super) struct Spool<const SIZE: usize> {
    directory: PathBuf,
    /// It has no name, so it goes away with the process.
    file: Option<File>,
    written: usize,
    buffer: Vec<[u8; SIZE]>,
    committed: usize,
    /// `read` reports it, so that a full disk is not taken for damage to the file that is being scanned.
    failure: Option<io::Error>,
}

impl<const SIZE: usize> Spool<SIZE> {
    pub(super) fn new(directory: &Path) -> Self {
        let directory = directory.to_owned();
        Self { directory, file: None, written: 0, buffer: Vec::new(), committed: 0, failure: None }
    }

    pub(super) fn push(&mut self, record: [u8; SIZE]) {
        self.buffer.push(record);
        if self.buffer.len() == CHUNK {
            self.failure = self.failure.take().or_else(|| self.write().err());
            self.written += CHUNK;
            self.buffer.clear();
        }
    }

    fn write(&mut self) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile_in(&self.directory)?),
        };
        file.write_all_at(self.buffer.as_flattened(), (self.written * SIZE) as u64)
    }

    pub(super) const fn commit(&mut self) {
        self.committed = self.written + self.buffer.len();
    }

    /// Forgets the records since the last commit.
    pub(super) fn roll_back(&mut self) {
        self.written = self.written.min(self.committed);
        self.buffer.truncate(self.committed - self.written);
    }

    /// Calls `each` for every committed record.
    pub(super) fn read(&self, mut each: impl FnMut(&[u8; SIZE])) -> Result<(), Error> {
        let failed = |error: &io::Error| Error::Io {
            path: self.directory.clone(),
            source: io::Error::other(format!("can't use a temporary file: {error}")),
        };
        self.failure.as_ref().map_or(Ok(()), |error| Err(failed(error)))?;
        let in_file = self.written.min(self.committed);
        for (first, file) in (0..in_file).step_by(CHUNK).zip(self.file.iter().cycle()) {
            let mut chunk = vec![[0; SIZE]; CHUNK.min(in_file - first)];
            file.read_exact_at(chunk.as_flattened_mut(), (first * SIZE) as u64).map_err(|it| failed(&it))?;
            chunk.iter().for_each(&mut each);
        }
        self.buffer.iter().take(self.committed - in_file).for_each(each);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_committed_records_are_read() {
        let mut spool = Spool::new(&std::env::temp_dir());
        let mut expected = Vec::new();
        for (round, count) in [3, 2, CHUNK, 2 * CHUNK, 2 * CHUNK + 5, 1, 7].into_iter().enumerate() {
            let records = (0..count).map(|number| (round << 20 | number).to_be_bytes());
            spool.roll_back();
            records.clone().for_each(|record| spool.push(record));
            if round % 2 == 0 {
                spool.commit();
                expected.extend(records);
            }
            let mut found = Vec::new();
            spool.read(|record| found.push(*record)).unwrap();
            assert!(found == expected && spool.buffer.capacity() <= CHUNK, "round {round}");
        }
    }

    #[test]
    fn a_failed_write_fails_the_read() {
        let mut spool = Spool::new(&tempfile::tempdir().unwrap().path().join("absent"));
        (0..CHUNK).for_each(|_| spool.push([0]));
        assert!(spool.read(|_| ()).unwrap_err().to_string().contains("absent: can't use a temporary file"));
    }
}
