//! Verifies one log, and then reads it entry by entry.

use std::fs::File;
use std::io::BufReader;
use std::sync::Arc;

use fairpost_proto::evidence_log::{self, Entry, Reader, Record};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::trust::Trust;

use super::report::AuditedLog;
use super::{AuditInput, Error};
use crate::evidence::{self, VerificationReport};

/// How many bytes of each file are read at once.
const BUFFER: usize = 256 * 1024;

/// An entry, and which of its leaves have a token.
pub(super) struct AuditedEntry {
    pub(super) entry: Arc<Entry>,
    pub(super) has_token: Vec<bool>,
}

/// A log that is being read.
pub(super) struct LogReader {
    source: AuditInput,
    report: VerificationReport,
    reader: Option<Reader<BufReader<File>>>,
    step: Option<AuditedEntry>,
}

impl LogReader {
    /// Verifies the log, if it is the one that was asked for.
    pub(super) fn open(source: &AuditInput, trust: &Trust, progress: &dyn Fn(u64)) -> Result<Self, Error> {
        let failed = |error| Error { path: source.path.clone(), source: error };
        let open =
            || File::open(&source.path).map(|file| BufReader::with_capacity(BUFFER, file)).map_err(failed);
        let mut reader = Reader::new(open()?);
        let report = match (reader.header(), &source.node) {
            (Err(evidence_log::Error::Io(error)), _) => return Err(failed(error)),
            (Ok(header), Some(node)) if header.node != *node => VerificationReport::unreadable(
                trust,
                format!(
                    "the file contains the log of {:?}, but the log of {node} was requested",
                    header.node
                ),
            ),
            _ => evidence::verify(open()?, trust, &|done, _| progress(done)).map_err(failed)?,
        };
        Ok(Self {
            source: source.clone(),
            reader: report.log.is_some().then_some(reader),
            report,
            step: None,
        })
    }

    /// The log's starting point, as an entry without leaves. Must be called before the first `advance`.
    pub(super) fn beginning(&self) -> Option<(String, AuditedEntry)> {
        let before = self.reader.as_ref()?.position();
        let entry = Entry {
            sequence: before.sequence,
            time: Timestamp::EPOCH,
            log_size: before.log.size(),
            log_root: before.log.root(),
            leaves: Vec::new(),
            votes: Vec::new(),
        };
        Some((self.source.name.clone(), AuditedEntry { entry: Arc::new(entry), has_token: Vec::new() }))
    }

    pub(super) fn name(&self) -> &str {
        &self.source.name
    }

    /// Sequence of the current entry; `None` at the end.
    pub(super) fn sequence(&self) -> Option<u64> {
        self.step.as_ref().map(|step| step.entry.sequence)
    }

    /// The current entry.
    pub(super) const fn step(&self) -> Option<&AuditedEntry> {
        self.step.as_ref()
    }

    /// Reads the next entry.
    pub(super) fn advance(&mut self) -> Result<(), Error> {
        self.step = match self.read() {
            Err(evidence_log::Error::Io(source)) => {
                return Err(Error { path: self.source.path.clone(), source });
            }
            // The verification has reported any other problem.
            read => read.unwrap_or_default(),
        };
        Ok(())
    }

    fn read(&mut self) -> Result<Option<AuditedEntry>, evidence_log::Error> {
        let Some(reader) = &mut self.reader else { return Ok(None) };
        let mut step: Option<AuditedEntry> = None;
        loop {
            let Some(record) = reader.next_encoded()? else { return Ok(step) };
            match record {
                Record::Entry(entry) => {
                    step = Some(AuditedEntry { entry: Arc::new(entry), has_token: Vec::new() });
                }
                Record::Kept(kept) => {
                    if let Some(step) = &mut step {
                        step.has_token.push(kept.token.is_some());
                    }
                }
                Record::Header(_) | Record::End(_) => {}
            }
            if step.is_some() && reader.position().is_whole() {
                return Ok(step);
            }
        }
    }

    pub(super) fn finish(self) -> AuditedLog {
        AuditedLog::new(self.source.name, self.report)
    }
}
