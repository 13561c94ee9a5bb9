//! A buffer for a mail's bytes: in memory while it is small, otherwise on disk.

use std::fmt;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Cursor, Read, Seek, SeekFrom, Write};

use age::stream::StreamReader;
use fairpost::Spool;

/// How many bytes are kept in memory. Most mails are smaller, and a file for each step would cost more than the step.
pub(super) const MAX_IN_MEMORY_BYTES: usize = 256 << 10;

/// A seekable buffer for a mail, or for data derived from it.
#[derive(Debug)]
pub struct SpooledBuffer(Backing);

#[derive(Debug)]
enum Backing {
    Memory(Cursor<Vec<u8>>),
    Spool(Spool),
    /// A stored file, which is read-only.
    File(File),
    /// A nameless file in the store's directory, which can be stored without a copy.
    Staged(File),
    Lazy(LazyReader),
}

trait Source: Read + Seek + Send + Sync {}

impl<T: Read + Seek + Send + Sync> Source for T {}

/// A long file, of which only the parts that are read get fetched or decrypted.
struct LazyReader {
    reader: Box<dyn Source>,
    size: u64,
}

impl fmt::Debug for LazyReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lazy").field("size", &self.size).finish_non_exhaustive()
    }
}

impl SpooledBuffer {
    /// A size that needs a file.
    #[cfg(test)]
    pub(crate) const ON_DISK: usize = MAX_IN_MEMORY_BYTES + 30_000;

    /// An empty buffer.
    pub(crate) const fn new() -> Self {
        Self(Backing::Memory(Cursor::new(Vec::new())))
    }

    /// Copies all of `input` into a buffer, positioned at its start.
    ///
    /// # Errors
    ///
    /// When `input` can't be read, or the temporary file can't be written.
    pub(crate) fn of(mut input: impl Read) -> io::Result<Self> {
        let mut content = Self::new();
        io::copy(&mut input, &mut content)?;
        content.rewind()?;
        Ok(content)
    }

    /// A buffer with a file's content, positioned at its start.
    pub(super) fn from_file(mut file: File) -> io::Result<Self> {
        let size = file.metadata()?.len();
        if size > MAX_IN_MEMORY_BYTES as u64 {
            return Ok(Self(Backing::File(file)));
        }
        let mut bytes = Vec::with_capacity(size as usize + 1);
        file.read_to_end(&mut bytes)?;
        Ok(bytes.into())
    }

    /// A buffer with the plaintext of `reader`, positioned at its start.
    pub(super) fn decrypted(
        mut reader: StreamReader<BufReader<Self>>,
        encrypted_size: u64,
    ) -> io::Result<Self> {
        if encrypted_size <= MAX_IN_MEMORY_BYTES as u64 {
            return Self::of(reader);
        }
        let size = reader.seek(SeekFrom::End(0))?;
        reader.rewind()?;
        Ok(Self::lazy(reader, size))
    }

    pub(super) fn lazy(reader: impl Read + Seek + Send + Sync + 'static, size: u64) -> Self {
        Self(Backing::Lazy(LazyReader { reader: Box::new(reader), size }))
    }

    pub(super) const fn is_in_memory(&self) -> bool {
        matches!(self.0, Backing::Memory(_))
    }

    /// A buffer in an `O_TMPFILE` file of the store's directory, which can be stored without a copy.
    pub(super) const fn staged(file: File) -> Self {
        Self(Backing::Staged(file))
    }

    /// The `O_TMPFILE` file, if this buffer can be stored by linking it.
    pub(super) const fn as_staged(&self) -> Option<&File> {
        if let Backing::Staged(file) = &self.0 { Some(file) } else { None }
    }

    /// Returns a complete copy, positioned at its start.
    ///
    /// # Errors
    ///
    /// When it can't be read, or the copy can't be written.
    pub(crate) fn copy(&mut self) -> io::Result<Self> {
        self.rewind()?;
        Self::of(self)
    }

    /// The size in bytes.
    ///
    /// # Errors
    ///
    /// When the size of the underlying file can't be read.
    pub(crate) fn size(&self) -> io::Result<u64> {
        match &self.0 {
            Backing::Memory(bytes) => Ok(bytes.get_ref().len() as u64),
            Backing::Spool(spool) => spool.size(),
            Backing::File(file) | Backing::Staged(file) => Ok(file.metadata()?.len()),
            Backing::Lazy(file) => Ok(file.size),
        }
    }

    /// Writes the rest into `file`, with as few system calls as its backing allows.
    pub(super) fn write_to(&mut self, file: &mut File) -> io::Result<()> {
        match &mut self.0 {
            Backing::Memory(bytes) => file.write_all(bytes.fill_buf()?),
            Backing::File(source) => io::copy(source, file).map(drop),
            _ => io::copy(self, file).map(drop),
        }
    }

    /// Converts it to a temporary file, positioned at its start.
    pub(super) fn into_spool(mut self) -> io::Result<Spool> {
        self.rewind()?;
        match self.0 {
            Backing::Spool(spool) => Ok(spool),
            Backing::Memory(bytes) => Spool::of(bytes),
            Backing::File(file) | Backing::Staged(file) => Spool::of(file),
            Backing::Lazy(file) => Spool::of(file.reader),
        }
    }
}

impl Default for SpooledBuffer {
    fn default() -> Self {
        Self::new()
    }
}

impl From<Spool> for SpooledBuffer {
    fn from(spool: Spool) -> Self {
        Self(Backing::Spool(spool))
    }
}

impl From<Vec<u8>> for SpooledBuffer {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Backing::Memory(Cursor::new(bytes)))
    }
}

impl Read for SpooledBuffer {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match &mut self.0 {
            Backing::Memory(bytes) => bytes.read(buffer),
            Backing::Spool(spool) => spool.read(buffer),
            Backing::File(file) | Backing::Staged(file) => file.read(buffer),
            Backing::Lazy(file) => file.reader.read(buffer),
        }
    }
}

impl Write for SpooledBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Backing::Memory(memory) = &mut self.0
            && memory.position().saturating_add(bytes.len() as u64) > MAX_IN_MEMORY_BYTES as u64
        {
            let mut spool = Spool::new()?;
            spool.write_all(memory.get_ref())?;
            spool.seek(SeekFrom::Start(memory.position()))?;
            self.0 = Backing::Spool(spool);
        }
        match &mut self.0 {
            Backing::Memory(memory) => memory.write(bytes),
            Backing::Spool(spool) => spool.write(bytes),
            Backing::File(file) | Backing::Staged(file) => file.write(bytes),
            Backing::Lazy(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for SpooledBuffer {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        match &mut self.0 {
            Backing::Memory(bytes) => bytes.seek(to),
            Backing::Spool(spool) => spool.seek(to),
            Backing::File(file) | Backing::Staged(file) => file.seek(to),
            Backing::Lazy(file) => file.reader.seek(to),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_contents_go_to_disk_unchanged() {
        let bytes: Vec<u8> = (0..200_000_u32).flat_map(u32::to_le_bytes).collect();
        for length in [0, 1, MAX_IN_MEMORY_BYTES, MAX_IN_MEMORY_BYTES + 1, bytes.len()] {
            let mut content = SpooledBuffer::new();
            for chunk in bytes[..length].chunks(70_001) {
                content.write_all(chunk).unwrap();
            }
            assert_eq!(matches!(content.0, Backing::Memory(_)), length <= MAX_IN_MEMORY_BYTES);
            for _ in 0..2 {
                let mut read = Vec::new();
                content.rewind().unwrap();
                content.read_to_end(&mut read).unwrap();
                assert!(read == bytes[..length]);
            }
            assert_eq!(content.size().unwrap(), length as u64);
        }
    }
}
