//! The output file of an export, and resuming a partial one.

use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, BufReader, BufWriter, Seek as _, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use fairpost_api::v1::ExportEvidenceRequest;
use fairpost_common::directories::{directory_of, sync_directory};
use fairpost_proto::evidence_log::{self, Header, Position, Reader, Record, Writer};
use fairpost_proto::log_entry::MAX_COMMANDS;
use fairpost_proto::trust::Trust;

use super::export::{Error, ExportSummary, Options};

/// The destination of an export.
pub(super) struct ExportFile {
    /// The final path, and the temporary path used until the file is complete; `None` for standard output.
    final_and_partial_paths: Option<(PathBuf, PathBuf)>,
    writer: Writer<BufWriter<Box<dyn Write>>>,
    file: Option<File>,
    header: Option<Header>,
    resumed_at_size: Option<u64>,
    max_bytes: u64,
    epoch: u32,
    /// Whether the epoch has ended, in which case a member may serve its copy of another member's log.
    is_past_epoch: bool,
}

impl ExportFile {
    /// Opens the destination, and finds where an earlier export stopped.
    pub(super) fn open(trust: &Trust, options: &Options) -> Result<Self, Error> {
        let epoch = options.epoch.unwrap_or(trust.view().epoch());
        let is_past = epoch < trust.view().epoch();
        let Some(path) = &options.out else {
            let writer = Writer::new(BufWriter::new(Box::new(io::stdout()) as Box<dyn Write>));
            let max_bytes = options.room.unwrap_or(u64::MAX);
            return Ok(Self {
                final_and_partial_paths: None,
                writer,
                file: None,
                header: None,
                resumed_at_size: None,
                max_bytes,
                epoch,
                is_past_epoch: is_past,
            });
        };
        if path.symlink_metadata().is_ok() {
            return Err(Error::Exists { path: path.clone() });
        }
        let mut partial_path = path.clone().into_os_string();
        partial_path.push(".part");
        let partial_path = PathBuf::from(partial_path);
        let io_error = |source| file_error(&partial_path, source);
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(&partial_path)
            .map_err(io_error)?;
        if !file.metadata().map_err(io_error)?.is_file() {
            return Err(io_error(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file")));
        }
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(Error::Busy { path: partial_path }),
            Err(TryLockError::Error(error)) => return Err(io_error(error)),
        }
        let partial_export = read_partial_export(&file);
        if let Some(partial_export) = &partial_export {
            check_resumable(partial_export, trust, options, &partial_path)?;
        }
        let (header, position) = match partial_export {
            Some(PartialExport { header, position, .. }) => (Some(header), position),
            None => (None, Position::start()),
        };
        file.set_len(position.bytes).map_err(io_error)?;
        file.seek(SeekFrom::End(0)).map_err(io_error)?;
        let resumed_at_size = header.is_some().then(|| position.log.size());
        let max_bytes =
            options.room.map_or(u64::MAX, |download_limit| position.bytes.saturating_add(download_limit));
        let output = file.try_clone().map_err(io_error)?;
        let writer = Writer::resume(BufWriter::new(Box::new(output) as Box<dyn Write>), position);
        Ok(Self {
            final_and_partial_paths: Some((path.clone(), partial_path)),
            writer,
            file: Some(file),
            header,
            resumed_at_size,
            max_bytes,
            epoch,
            is_past_epoch: is_past,
        })
    }

    /// The only member that can resume the partial export, if it is tied to one.
    pub(super) fn resuming_node(&self) -> Option<String> {
        self.header.as_ref().filter(|_| !self.is_past_epoch).map(|header| header.node.clone())
    }

    /// The epoch and the request that start or resume the export. `until` is the sequence of the last entry to export.
    pub(super) fn request(&self, options: &Options) -> (u32, ExportEvidenceRequest) {
        let request = match &self.header {
            None => ExportEvidenceRequest {
                from_index: options.from,
                after_sequence: 0,
                until_sequence: options.until,
            },
            Some(header) => {
                let after_sequence = self.writer.position().sequence;
                let from_index = header.log.size();
                ExportEvidenceRequest { from_index, after_sequence, until_sequence: header.until }
            }
        };
        (self.epoch, request)
    }

    /// Handles the header at the start of a stream: writes it or, when resuming, checks that the log is still the same.
    pub(super) fn accept_header(&mut self, node: &str, body: &[u8], trust: &Trust) -> Result<(), Error> {
        let invalid_log = |reason: String| Error::Log { node: node.to_owned(), reason };
        let Ok(Record::Header(found)) = Record::parse(body) else {
            return Err(invalid_log("the log does not start with a header".into()));
        };
        let lacks_log = |reason: String| Err(Error::Lacks { node: node.to_owned(), reason });
        if found.cluster == trust.cluster() && found.epoch != self.epoch {
            return lacks_log(format!("the server sent epoch {}, not {}", found.epoch, self.epoch));
        }
        if found.cluster != trust.cluster() || found.node != node && !self.is_past_epoch {
            let reason = format!("the server sent the log of {:?} in cluster {}", found.node, found.cluster);
            return Err(invalid_log(reason));
        }
        let Some(header) = &self.header else {
            self.write_record(node, body)?;
            self.header = Some(found);
            return Ok(());
        };
        if found.node != header.node {
            return lacks_log(format!(
                "the server sent the log of {:?}, but the partial export is of {:?}",
                found.node, header.node
            ));
        }
        let position = self.writer.position();
        if (found.sequence, &found.log, found.until) != (position.sequence, &position.log, header.until) {
            let expected = format!("the continuation after entry {}", position.sequence);
            let path = self
                .final_and_partial_paths
                .as_ref()
                .map(|(_, partial_path)| partial_path.clone())
                .unwrap_or_default();
            let found = format!("a log that {node} no longer has: it does not match {expected}");
            return Err(Error::Other { path, expected: format!("the current log of {node}"), found });
        }
        Ok(())
    }

    /// Writes the next record. Fails if the file exceeds its size limit (`Room`), or the log goes beyond what its
    /// header announced, since it might otherwise never end.
    pub(super) fn write_record(&mut self, node: &str, body: &[u8]) -> Result<(), Error> {
        let invalid_log = |reason: String| Err(Error::Log { node: node.to_owned(), reason });
        let expected = self.writer.position().sequence.saturating_add(1);
        let record = match self.writer.put(body) {
            Ok(record) => record,
            Err(evidence_log::Error::Io(source)) => return Err(self.io_error(source)),
            Err(error) => return invalid_log(error.to_string()),
        };
        let position = self.writer.position();
        if position.bytes > self.max_bytes {
            return Err(Error::Room { node: node.to_owned(), bytes: self.max_bytes });
        }
        let (Record::Entry(entry), Some(header)) = (record, &self.header) else { return Ok(()) };
        let (found, size) = (entry.sequence, position.log.size());
        if found != expected {
            return invalid_log(format!("received entry {found}, expected entry {expected}"));
        }
        if found > header.until {
            return invalid_log(format!(
                "received entry {found}, but the log should have ended with entry {}",
                header.until
            ));
        }
        if size > header.size {
            return invalid_log(format!("received {size} log records, expected {}", header.size));
        }
        Ok(())
    }

    /// Flushes to the operating system, so that little is lost if the command is killed.
    pub(super) fn flush(&mut self) -> Result<(), Error> {
        let flushed = self.writer.output().flush();
        flushed.map_err(|source| self.io_error(source))
    }

    /// The number of leaves received, and the total.
    pub(super) fn progress(&self) -> (u64, u64) {
        let from = self.header.as_ref().map_or(0, |header| header.log.size());
        let total = self.header.as_ref().map_or(0, |header| header.size);
        (self.writer.position().log.size().saturating_sub(from), total.saturating_sub(from))
    }

    /// Checks that the last entry that the header announced (`until`) has been received, with all its records.
    pub(super) fn check_complete(&self, node: &str) -> Result<(), Error> {
        let position = self.writer.position();
        let last_sequence = self.header.as_ref().map(|header| header.until);
        if position.is_whole() && last_sequence == Some(position.sequence) {
            return Ok(());
        }
        let reason = format!(
            "the log ended after entry {}, but should extend to {last_sequence:?}",
            position.sequence
        );
        Err(Error::Broken { node: node.to_owned(), reason, advice: String::new() })
    }

    /// Completes the file, and moves it to its final name.
    pub(super) fn finish(self, node: String) -> Result<ExportSummary, Error> {
        let Self { final_and_partial_paths: path, writer, file, header, resumed_at_size, .. } = self;
        let error_path = path
            .as_ref()
            .map_or_else(|| PathBuf::from("standard output"), |(_, partial_path)| partial_path.clone());
        let io_error = |source| file_error(&error_path, source);
        let (sequence, size) = (writer.position().sequence, writer.position().log.size());
        let trailer = writer.position().end().to_bytes();
        let bytes = writer.position().bytes.saturating_add(evidence_log::frame(&trailer).len() as u64);
        let written = writer.finish().map_err(|error| match error {
            evidence_log::Error::Io(source) => io_error(source),
            other => Error::Log { node: node.clone(), reason: other.to_string() },
        })?;
        drop(written);
        drop(header);
        if let (Some((path, partial_path)), Some(file)) = (&path, file) {
            file.sync_all().map_err(io_error)?;
            // Unlike a rename, a link does not overwrite a file that was created meanwhile.
            match std::fs::hard_link(partial_path, path) {
                Ok(()) => std::fs::remove_file(partial_path).map_err(io_error)?,
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    return Err(Error::Exists { path: path.clone() });
                }
                // Some file systems have no links.
                Err(_) => std::fs::rename(partial_path, path).map_err(io_error)?,
            }
            sync_directory(directory_of(path)).map_err(io_error)?;
        }
        Ok(ExportSummary { node, sequence, size, bytes, resumed: resumed_at_size })
    }

    /// Cleans up after a failed export, and adds advice to the error. The partial file is removed if it is empty or the
    /// node sent an invalid log.
    pub(super) fn abandon(&mut self, error: Error) -> Error {
        let flushed = self.writer.output().flush();
        if let (Error::Log { .. }, Some((_, partial_path))) = (&error, &self.final_and_partial_paths) {
            // If the removal fails, the next export reports why it can't resume.
            let _ = std::fs::remove_file(partial_path);
        }
        let advice = match &self.final_and_partial_paths {
            None => "start over".to_owned(),
            Some((_, partial_path)) if self.writer.position().records == 0 && flushed.is_ok() => {
                // If the removal fails, the empty file does no harm.
                let _ = std::fs::remove_file(partial_path);
                "nothing was received yet: run the same command again".to_owned()
            }
            Some((path, partial_path)) => format!(
                "the partial export is in {}; run the same command again to resume it and write {}",
                partial_path.display(),
                path.display()
            ),
        };
        match error {
            Error::Broken { node, reason, .. } => Error::Broken { node, reason, advice },
            Error::Interrupted { .. } => Error::Interrupted { advice },
            other => other,
        }
    }

    fn io_error(&self, source: io::Error) -> Error {
        match &self.final_and_partial_paths {
            Some((_, partial_path)) => file_error(partial_path, source),
            None => file_error(Path::new("standard output"), source),
        }
    }
}

fn file_error(path: &Path, source: io::Error) -> Error {
    let advice = match source.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge => {
            "free up space and run the same command again: an export to a file resumes where it stopped"
        }
        io::ErrorKind::PermissionDenied => "choose a writable location",
        io::ErrorKind::NotFound => "create the directory first",
        io::ErrorKind::BrokenPipe => "the reader closed the pipe",
        _ => "choose another file",
    };
    Error::File { path: path.to_owned(), source, advice: advice.to_owned() }
}

/// What an earlier export has left.
struct PartialExport {
    header: Header,
    /// Size of the log after its first entry, if that is there.
    first_entry_log_size: Option<u64>,
    /// Where its last whole entry ends.
    position: Position,
}

/// Reads an interrupted export up to its last whole entry; `None` if it has no header.
fn read_partial_export(file: &File) -> Option<PartialExport> {
    let mut reader = Reader::new(BufReader::new(file));
    let header = reader.header().ok()?;
    let mut first_entry_log_size = None;
    // Ignore a read error: the export resumes after the last complete entry.
    while let Ok(Some(record)) = reader.next_encoded() {
        if let Record::Entry(entry) = record {
            first_entry_log_size.get_or_insert(entry.log_size);
        }
    }
    Some(PartialExport { header, first_entry_log_size, position: reader.whole().clone() })
}

/// Checks that the partial export is of the requested log.
fn check_resumable(
    partial_export: &PartialExport,
    trust: &Trust,
    options: &Options,
    partial_path: &Path,
) -> Result<(), Error> {
    let header = &partial_export.header;
    let mismatch =
        |expected: String, found: String| Error::Other { path: partial_path.to_owned(), expected, found };
    let (expected, found) = (trust.cluster(), header.cluster);
    if expected != found {
        return Err(mismatch(format!("a log of cluster {expected}"), format!("a log of cluster {found}")));
    }
    let (newest, found) = (trust.view().epoch(), header.epoch);
    let expected = options.epoch.unwrap_or(newest);
    if expected != found {
        return Err(mismatch(format!("a log of epoch {expected}"), format!("a log of epoch {found}")));
    }
    if let Some(node) = options.node.as_ref().filter(|node| **node != header.node && found == newest) {
        return Err(mismatch(format!("the log of {node}"), format!("the log of {}", header.node)));
    }
    // An export starts with the entry that contains the leaf `from`.
    let (size, from) = (header.log.size(), options.from);
    let end = partial_export.first_entry_log_size.unwrap_or_else(|| size.saturating_add(MAX_COMMANDS as u64));
    if from != size && !(size..end).contains(&from) {
        let expected = format!("a log starting at size {from}");
        return Err(mismatch(expected, format!("a log starting at size {size}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::cluster::trust;
    use fairpost_proto::evidence_log::Entry;
    use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
    use fairpost_proto::ids::{Digest, ExchangeId, Timestamp, Verdict};
    use fairpost_proto::merkle::MerkleFrontier;

    use super::*;

    /// An export of n1's log, whose header announces three entries and no leaf.
    fn export_file(folder: &Path, max_bytes: Option<u64>) -> ExportFile {
        let trust = trust("post");
        let out = Some(folder.join("n1.evidence"));
        let options = Options { node: None, epoch: None, out, from: 0, until: 0, room: max_bytes };
        let mut file = ExportFile::open(&trust, &options).unwrap();
        let header = Header {
            cluster: trust.cluster(),
            epoch: 0,
            view: trust.view().digest(),
            node: "n1".into(),
            sequence: 0,
            log: MerkleFrontier::new(),
            until: 3,
            size: 0,
        };
        file.accept_header("n1", &header.to_bytes(), &trust).unwrap();
        file
    }

    fn entry(sequence: u64, leaves: Vec<Leaf>) -> Vec<u8> {
        let (time, log_size, log_root) =
            (Timestamp::EPOCH, leaves.len() as u64, MerkleFrontier::new().root());
        Entry { sequence, time, log_size, log_root, leaves, votes: vec![] }.to_bytes()
    }

    #[test]
    fn a_log_that_contradicts_its_header_is_refused_and_deleted() {
        let leaf = Leaf {
            exchange: ExchangeId::new([7; 32]),
            round: VotingRound::FIRST,
            verdict: Verdict::Expired,
            time: Timestamp::EPOCH,
            nro: Digest::of(b"nro"),
            evidence: None,
        };
        let cases = [
            (vec![entry(1, vec![]), entry(1, vec![])], "received entry 1, expected entry 2"),
            (vec![entry(2, vec![])], "received entry 2, expected entry 1"),
            ((1..=4).map(|sequence| entry(sequence, vec![])).collect(), "should have ended with entry 3"),
            (vec![entry(1, vec![leaf])], "received 1 log records, expected 0"),
        ];
        for (records, problem) in cases {
            let folder = tempfile::tempdir().unwrap();
            let mut file = export_file(folder.path(), None);
            let (last, accepted) = records.split_last().unwrap();
            accepted.iter().for_each(|entry| file.write_record("n1", entry).unwrap());
            let error = file.write_record("n1", last).unwrap_err();
            let message = file.abandon(error).to_string();
            assert!(message.contains(problem), "{message}");
            assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "{problem}");
        }
    }

    #[test]
    fn a_download_stops_at_its_size_limit() {
        let folder = tempfile::tempdir().unwrap();
        let mut file = export_file(folder.path(), Some(200));
        let mut results = (1..=3).map(|sequence| file.write_record("n1", &entry(sequence, vec![])));
        assert!(matches!(results.find_map(Result::err), Some(Error::Room { bytes: 200, .. })));
    }
}
