//! Verifies one log, and then reads it entry by entry.

use std::fs::File;
use std::io::BufReader;
use std::sync::Arc;

use fairpost_proto::evidence_log::{self, Entry, Reader, Record};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::trust::Trust;

use super::report::AuditedLog;
use super::{AuditInput, Error};
use crate::evidence::{self, VerificationReport, VerifiedTokens};

/// How many bytes of each file are read at once.
const READ_BUFFER_SIZE: usize = 256 * 1024;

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
    current_entry: Option<AuditedEntry>,
}

impl LogReader {
    /// Verifies the log. A log from another node than `source` names is reported as unreadable.
    pub(super) fn open(
        source: &AuditInput,
        trust: &Trust,
        verified: &mut VerifiedTokens,
        progress: &dyn Fn(u64),
    ) -> Result<Self, Error> {
        let io_error = |error| Error { path: source.path.clone(), source: error };
        let open = || {
            File::open(&source.path)
                .map(|file| BufReader::with_capacity(READ_BUFFER_SIZE, file))
                .map_err(io_error)
        };
        let mut reader = Reader::new(open()?);
        let report = match (reader.header(), &source.node) {
            (Err(evidence_log::Error::Io(error)), _) => return Err(io_error(error)),
            (Ok(header), Some(node)) if header.node != *node => VerificationReport::unreadable(
                trust,
                format!(
                    "the file contains the log of {:?}, but the log of {node} was requested",
                    header.node
                ),
            ),
            _ => evidence::verify_copy(open()?, trust, verified, &|done, _| progress(done))
                .map_err(io_error)?,
        };
        Ok(Self {
            source: source.clone(),
            reader: report.log.is_some().then_some(reader),
            report,
            current_entry: None,
        })
    }

    /// The log's starting point, as an entry without leaves. Must be called before the first `advance`.
    pub(super) fn starting_point(&self) -> Option<(String, AuditedEntry)> {
        let position = self.reader.as_ref()?.position();
        let entry = Entry {
            sequence: position.sequence,
            time: Timestamp::EPOCH,
            log_size: position.log.size(),
            log_root: position.log.root(),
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
        self.current_entry.as_ref().map(|audited| audited.entry.sequence)
    }

    pub(super) const fn current_entry(&self) -> Option<&AuditedEntry> {
        self.current_entry.as_ref()
    }

    /// Reads the next entry.
    pub(super) fn advance(&mut self) -> Result<(), Error> {
        self.current_entry = match self.read_entry() {
            Err(evidence_log::Error::Io(source)) => {
                return Err(Error { path: self.source.path.clone(), source });
            }
            // The verification has reported any other problem.
            read => read.unwrap_or_default(),
        };
        Ok(())
    }

    /// Reads an entry, and the evidence record (`Kept`) that follows for each of its leaves.
    fn read_entry(&mut self) -> Result<Option<AuditedEntry>, evidence_log::Error> {
        let Some(reader) = &mut self.reader else { return Ok(None) };
        let mut audited: Option<AuditedEntry> = None;
        loop {
            let Some(record) = reader.next_encoded()? else { return Ok(audited) };
            match record {
                Record::Entry(entry) => {
                    audited = Some(AuditedEntry { entry: Arc::new(entry), has_token: Vec::new() });
                }
                Record::Kept(evidence) => {
                    if let Some(audited) = &mut audited {
                        audited.has_token.push(evidence.token.is_some());
                    }
                }
                Record::Header(_) | Record::End(_) => {}
            }
            if audited.is_some() && reader.position().is_whole() {
                return Ok(audited);
            }
        }
    }

    pub(super) fn finish(self) -> AuditedLog {
        AuditedLog::new(self.source.name, self.report)
    }
}
