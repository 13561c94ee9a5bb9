//! Content that stays on disk: ranges of the opened mail's temporary file, to which unwrapped content is appended.

use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::mime::{Encoding, TransferDecoder};

const COPY_CHUNK_BYTES: u64 = 64 << 10;

trait TempFile: Read + Write + Seek + Send {}

impl<F: Read + Write + Seek + Send> TempFile for F {}

/// A range of the file. Reading consumes it from the front; clones read independently.
#[derive(Clone)]
pub struct TempFileRange {
    file: Arc<Mutex<Box<dyn TempFile>>>,
    range: Range<u64>,
}

impl TempFileRange {
    pub fn new(mut file: impl Read + Write + Seek + Send + 'static) -> io::Result<Self> {
        let range = 0..file.seek(SeekFrom::End(0))?;
        let file: Box<dyn TempFile> = Box::new(file);
        Ok(Self { range, file: Arc::new(Mutex::new(file)) })
    }

    #[expect(clippy::len_without_is_empty, reason = "no caller asks")]
    pub fn len(&self) -> u64 {
        self.range.end - self.range.start
    }

    /// A range relative to its start, clamped to its end.
    pub fn slice(&self, range: Range<u64>) -> Self {
        let end = self.range.start.saturating_add(range.end).min(self.range.end);
        Self { file: self.file.clone(), range: self.range.start.saturating_add(range.start).min(end)..end }
    }

    pub(super) fn reader(&self) -> BufReader<Self> {
        BufReader::new(self.clone())
    }

    /// Its content with the transfer encoding decoded. The output is limited, since a forged uuencode line can claim
    /// far more bytes than it has.
    pub(super) fn decoded(&self, encoding: Encoding) -> impl Read + Send + use<> {
        TransferDecoder::new(self.clone(), encoding).take(2 * self.len() + 1024)
    }

    /// Its first bytes.
    pub fn head(&self, limit: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.slice(0..limit).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Appends `content`, which may itself be read from the file, to the file.
    pub(super) fn append_to_file(&self, mut content: impl Read) -> io::Result<Self> {
        let start = self.lock().seek(SeekFrom::End(0))?;
        let (mut end, mut chunk) = (start, Vec::new());
        while content.by_ref().take(COPY_CHUNK_BYTES).read_to_end(&mut chunk)? > 0 {
            let mut file = self.lock();
            file.seek(SeekFrom::Start(end))?;
            file.write_all(&chunk)?;
            end += chunk.len() as u64;
            chunk.clear();
        }
        Ok(Self { file: self.file.clone(), range: start..end })
    }

    fn lock(&self) -> MutexGuard<'_, Box<dyn TempFile>> {
        // Every access seeks first, so a panic leaves no state behind.
        self.file.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Read for TempFileRange {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut file = self.lock();
        file.seek(SeekFrom::Start(self.range.start))?;
        let read = Read::by_ref(&mut *file).take(self.len()).read(buffer)?;
        drop(file);
        self.range.start += read as u64;
        Ok(read)
    }
}

/// Whether a parser failed because of its input, and not because of the disk.
pub(super) fn is_malformed(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

pub(super) fn read_array<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}
