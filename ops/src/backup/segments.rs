//! Lists the log files of a backup.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};

use fairpost_proto::evidence_log::{Header, Reader};
use fairpost_proto::trust::Trust;

use super::Error;
pub(super) use crate::evidence::TRUST;
use crate::settings;

/// How many bytes of a file are read at once.
const BUFFER: usize = 256 * 1024;
const EXTENSION: &str = "evidence";

/// One file with part of an epoch's evidence log.
#[derive(Clone, Debug)]
pub struct LogSegment {
    pub path: PathBuf,
    /// Its size in bytes.
    pub bytes: u64,
    /// Identifies the log, and the range of it that the file covers.
    pub header: Header,
}

impl LogSegment {
    pub(super) fn read(path: &Path) -> Result<Self, Error> {
        let io = |source| Error::Io { path: path.to_owned(), source };
        let bytes = fs::metadata(path).map_err(io)?.len();
        let header = Reader::new(File::open(path).map_err(io)?).header();
        let header = header.map_err(|source| Error::Part { path: path.to_owned(), source })?;
        Ok(Self { path: path.to_owned(), bytes, header })
    }

    /// Index of its first leaf.
    pub const fn from(&self) -> u64 {
        self.header.log.size()
    }

    pub(super) const fn order(&self) -> (u32, u64, u64) {
        (self.header.epoch, self.from(), self.header.size)
    }

    /// Opens a reader over the file's records.
    pub(super) fn open(&self) -> Result<Reader<BufReader<File>>, Error> {
        let file = File::open(&self.path).map_err(|source| Error::Io { path: self.path.clone(), source })?;
        Ok(Reader::new(BufReader::with_capacity(BUFFER, file)))
    }

    pub(super) fn failed(&self, source: fairpost_proto::evidence_log::Error) -> Error {
        Error::Part { path: self.path.clone(), source }
    }
}

/// Checks that the backup's trust file at `path`, if it exists yet, belongs to this cluster.
pub(super) fn check_cluster(path: &Path, trust: &Trust) -> Result<(), Error> {
    if !path.exists() {
        return Ok(());
    }
    let (expected, found) = (trust.cluster(), settings::read_trust(path)?.cluster());
    let other = Error::OtherCluster { path: path.to_owned(), expected, found };
    if expected == found { Ok(()) } else { Err(other) }
}

/// The file name of the part of `epoch` that starts at leaf `from`.
pub(super) fn name(epoch: u32, from: u64) -> String {
    format!("{epoch:04}-{from:012}.{EXTENSION}")
}

pub(super) fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// The parts in this directory, sorted by epoch and first leaf.
///
/// # Errors
///
/// If the directory or a part's header cannot be read.
pub fn parts(folder: &Path) -> Result<Vec<LogSegment>, Error> {
    let io = |source| Error::Io { path: folder.to_owned(), source };
    let mut parts = Vec::new();
    for entry in fs::read_dir(folder).map_err(io)? {
        let path = entry.map_err(io)?.path();
        if path.extension().is_some_and(|extension| extension == EXTENSION) {
            parts.push(LogSegment::read(&path)?);
        }
    }
    parts.sort_by_key(LogSegment::order);
    Ok(parts)
}
