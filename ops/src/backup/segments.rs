//! Lists the log files of a backup.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};

use fairpost_proto::evidence_log::{Header, Reader};
use fairpost_proto::ids::Digest;
use fairpost_proto::trust::Trust;

use super::{Error, mail_outcomes_file};
pub(super) use crate::evidence::TRUST_FILE;
use crate::settings;

/// How many bytes of a file are read at once.
const READ_BUFFER_SIZE: usize = 256 * 1024;
const EXTENSION: &str = "evidence";

/// One file with part of an epoch's evidence log.
#[derive(Clone, Debug)]
pub(crate) struct LogSegment {
    pub path: PathBuf,
    /// Its size in bytes.
    pub bytes: u64,
    /// Identifies the log, and the range of it that the file covers.
    pub header: Header,
}

impl LogSegment {
    pub(super) fn read(path: &Path) -> Result<Self, Error> {
        let io_error = |source| Error::Io { path: path.to_owned(), source };
        let bytes = fs::metadata(path).map_err(io_error)?.len();
        let header = Reader::new(File::open(path).map_err(io_error)?).header();
        let header = header.map_err(|source| Error::Part { path: path.to_owned(), source })?;
        Ok(Self { path: path.to_owned(), bytes, header })
    }

    /// Index of its first leaf.
    pub(crate) const fn from(&self) -> u64 {
        self.header.log.size()
    }

    pub(super) const fn leaf_count(&self) -> u64 {
        self.header.size.saturating_sub(self.from())
    }

    /// The epoch, and the root of the log that the segment continues.
    pub(super) fn epoch_and_start_root(&self) -> (u32, Digest) {
        (self.header.epoch, self.header.log.root())
    }

    pub(super) const fn sort_key(&self) -> (u32, u64, u64) {
        (self.header.epoch, self.from(), self.header.size)
    }

    /// Opens a reader over the file's records.
    pub(super) fn open(&self) -> Result<Reader<BufReader<File>>, Error> {
        let file = File::open(&self.path).map_err(|source| Error::Io { path: self.path.clone(), source })?;
        Ok(Reader::new(BufReader::with_capacity(READ_BUFFER_SIZE, file)))
    }

    pub(super) fn parse_error(&self, source: fairpost_proto::evidence_log::Error) -> Error {
        Error::Part { path: self.path.clone(), source }
    }
}

/// Checks that the backup's trust file at `path`, if it is readable, belongs to this cluster.
pub(super) fn check_cluster(path: &Path, trust: &Trust) -> Result<(), Error> {
    let Ok(saved) = settings::read_trust(path) else { return Ok(()) };
    let (expected, found) = (trust.cluster(), saved.cluster());
    let mismatch = Error::OtherCluster { path: path.to_owned(), expected, found };
    if expected == found { Ok(()) } else { Err(mismatch) }
}

/// The file name of the segment of `epoch` that starts at leaf `from`.
pub(super) fn segment_file_name(epoch: u32, from: u64) -> String {
    format!("{epoch:04}-{from:012}.{EXTENSION}")
}

/// The epoch and the first leaf that a file's name gives.
pub(super) fn parse_file_name(name: &str) -> (Option<u32>, Option<u64>) {
    let mut fields = name.split(['-', '.']);
    (fields.next().and_then(|field| field.parse().ok()), fields.next().and_then(|field| field.parse().ok()))
}

/// The file of this name, or if that exists or is reserved, one with a number behind its stem.
pub(super) fn unused_path(folder: &Path, name: &str, is_reserved: impl Fn(&str) -> bool) -> PathBuf {
    let (stem, extension) = name.split_at(name.find('.').unwrap_or(name.len()));
    let (mut name, mut number) = (name.to_owned(), 1);
    while folder.join(&name).exists() || is_reserved(&name) {
        number += 1;
        name = format!("{stem}-{number}{extension}");
    }
    folder.join(name)
}

/// The log segments and verdict files, sorted by name. Hidden files are other programs', such as macOS's `._NAME`.
pub(super) fn evidence_files(folder: &Path) -> Result<Vec<PathBuf>, Error> {
    let paths = fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> = paths.map_err(|source| Error::Io { path: folder.to_owned(), source })?;
    paths.retain(|path| is_segment(path) || mail_outcomes_file::is_verdict_file(path));
    paths.retain(|path| !file_name(path).starts_with('.'));
    paths.sort();
    Ok(paths)
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == EXTENSION)
}

pub(super) fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// The log segments in this directory, sorted by epoch and first leaf.
///
/// # Errors
///
/// If the directory or a segment's header cannot be read.
pub(crate) fn parts(folder: &Path) -> Result<Vec<LogSegment>, Error> {
    let paths = evidence_files(folder)?.into_iter().filter(|path| is_segment(path));
    let mut segments = paths.map(|path| LogSegment::read(&path)).collect::<Result<Vec<_>, _>>()?;
    segments.sort_by_key(LogSegment::sort_key);
    Ok(segments)
}
