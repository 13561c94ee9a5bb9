//! A temporary file for bytes that must be read twice, or withheld until they have been checked.
//!
//! # Guarantees
//!
//! - Nobody else can open the file: it has no name, and its mode is 0600 ([`Spool::new`];
//!   `a_spool_has_no_name_and_is_for_its_owner_alone`).
//! - It is gone when the spool is dropped or the process dies, because nothing links to it.

use std::fs::{File, Permissions};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::PermissionsExt as _;

/// With the 8 KiB of [`io::copy`], system calls would take longer than a large mail's encryption.
const COPY_BUFFER_BYTES: usize = 64 << 10;

/// Copies all of `input`, flushes `out`, and returns the number of bytes.
///
/// # Errors
///
/// If `input` can't be read, or `out` can't be written.
pub fn copy(mut input: impl Read, out: impl Write) -> io::Result<u64> {
    let mut out = BufWriter::with_capacity(COPY_BUFFER_BYTES, out);
    let length = io::copy(&mut input, &mut out)?;
    out.flush()?;
    Ok(length)
}

/// An unlinked file of mode 0600 in the directory for temporary files (`TMPDIR`, else `/tmp`).
#[derive(Debug)]
pub struct Spool {
    file: File,
}

impl Spool {
    /// Creates an empty spool.
    ///
    /// # Errors
    ///
    /// If no file can be created in the temporary directory; the message names the directory.
    pub fn new() -> io::Result<Self> {
        let file = tempfile::tempfile().map_err(with_temp_dir_context)?;
        // `tempfile` opens with O_TMPFILE, for which the mode is 0666 less the umask.
        file.set_permissions(Permissions::from_mode(0o600)).map_err(with_temp_dir_context)?;
        Ok(Self { file })
    }

    /// Copies all of `input` to a new spool, positioned at its start.
    ///
    /// # Errors
    ///
    /// If `input` can't be read, or the spool can't be written.
    #[doc(hidden)]
    pub fn of(input: impl Read) -> io::Result<Self> {
        let mut spool = Self::new()?;
        copy(input, &mut spool)?;
        spool.rewind()?;
        Ok(spool)
    }

    /// Its size in bytes.
    ///
    /// # Errors
    ///
    /// If the file's metadata can't be read.
    pub fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}

impl Read for Spool {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read(buffer)
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes).map_err(with_temp_dir_context)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Seek for Spool {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

/// Adds the temporary directory's name to the error: "no space left" is useful only if it says where.
fn with_temp_dir_context(error: io::Error) -> io::Error {
    if error.kind() == io::ErrorKind::Interrupted {
        return error;
    }
    let directory = std::env::temp_dir();
    io::Error::new(error.kind(), format!("cannot use a temporary file in {}: {error}", directory.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn a_spool_has_no_name_and_is_for_its_owner_alone() {
        let spool = Spool::new().unwrap();
        let metadata = spool.file.metadata().unwrap();
        assert_eq!(metadata.permissions().mode() & 0o7777, 0o600);
        assert_eq!(metadata.nlink(), 0);
    }

    #[test]
    fn a_spool_can_be_read_repeatedly() {
        let bytes: Vec<u8> = (0..100_000u32).flat_map(u32::to_le_bytes).collect();
        let mut spool = Spool::of(bytes.as_slice()).unwrap();
        assert_eq!(spool.size().unwrap(), bytes.len() as u64);
        for _ in 0..2 {
            let mut out = Vec::new();
            spool.read_to_end(&mut out).unwrap();
            assert!(out == bytes);
            spool.rewind().unwrap();
        }
    }
}
