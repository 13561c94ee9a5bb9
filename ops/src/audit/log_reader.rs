//! Reads and verifies one log, entry by entry.

use std::fs::File;
use std::io::{self, BufReader};
use std::sync::Arc;

use fairpost_proto::evidence_log::{
    self, Entry, Header, InvalidThresholdSignature, PendingSignatures, Reader, Record, Verifier,
};
use fairpost_proto::ids::Timestamp;
use fairpost_proto::trust::Trust;

use super::report::AuditedLog;
use super::{AuditInput, Error};
use crate::evidence;
use crate::operator::now;

/// How many bytes of each file are read at once.
const BUFFER: usize = 256 * 1024;

/// An entry, and which of its leaves have a token.
pub(super) struct AuditedEntry {
    pub(super) entry: Arc<Entry>,
    pub(super) has_token: Vec<bool>,
}

/// A log that is being read.
pub(super) struct LogReader<'t> {
    source: AuditInput,
    reading: Option<(Reader<BufReader<File>>, Verifier<'t>)>,
    /// Why reading stopped before the end.
    problem: Option<String>,
    step: Option<AuditedEntry>,
}

impl<'t> LogReader<'t> {
    /// Opens the log and reads its header.
    pub(super) fn open(source: &AuditInput, trust: &'t Trust, place: usize) -> Result<Self, Error> {
        let mut log = Self { source: source.clone(), reading: None, problem: None, step: None };
        let file = File::open(&source.path).map_err(|error| log.failed(error))?;
        let mut reader = Reader::new(BufReader::with_capacity(BUFFER, file));
        let verifier = match reader.header() {
            Ok(header) => verifier(source, header, trust, place),
            Err(evidence_log::Error::Io(error)) => return Err(log.failed(error)),
            Err(other) => Err(other.to_string()),
        };
        match verifier {
            Ok(verifier) => log.reading = Some((reader, verifier)),
            Err(problem) => log.problem = Some(problem),
        }
        Ok(log)
    }

    /// The log's starting point, as an entry without leaves. Must be called before the first `advance`.
    pub(super) fn beginning(&self) -> Option<(String, AuditedEntry)> {
        let (reader, _) = self.reading.as_ref()?;
        let before = reader.position();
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

    /// How many leaves have been verified so far.
    pub(super) fn leaves(&self) -> u64 {
        self.reading.as_ref().map_or(0, |(_, verifier)| verifier.counts().leaves)
    }

    /// Reads and verifies the next entry.
    pub(super) fn advance(&mut self, tokens: &mut PendingSignatures) -> Result<(), Error> {
        self.step = None;
        if self.problem.is_some() {
            return Ok(());
        }
        match self.read(tokens) {
            Ok(step) => self.step = step,
            Err(evidence_log::Error::Io(error)) => return Err(self.failed(error)),
            Err(other) => self.problem = Some(other.to_string()),
        }
        Ok(())
    }

    fn failed(&self, source: io::Error) -> Error {
        Error { path: self.source.path.clone(), source }
    }

    fn read(&mut self, tokens: &mut PendingSignatures) -> Result<Option<AuditedEntry>, evidence_log::Error> {
        let Some((reader, verifier)) = &mut self.reading else { return Ok(None) };
        let mut step: Option<AuditedEntry> = None;
        loop {
            let Some(record) = reader.next()? else { return Ok(step) };
            match &record {
                Record::Entry(entry) => {
                    step = Some(AuditedEntry { entry: Arc::new(entry.clone()), has_token: Vec::new() });
                }
                Record::Kept(kept) => {
                    if let Some(step) = &mut step {
                        step.has_token.push(kept.token.is_some());
                    }
                }
                Record::Header(_) | Record::End(_) => {}
            }
            verifier.take(record, tokens);
            if step.is_some() && reader.position().is_whole() {
                return Ok(step);
            }
        }
    }

    pub(super) fn refuse(&mut self, refused: &InvalidThresholdSignature) {
        if let Some((_, verifier)) = &mut self.reading {
            verifier.refuse(refused);
        }
    }

    pub(super) fn finish(self, trust: &Trust) -> AuditedLog {
        let Self { source, reading, problem, .. } = self;
        let report = match reading {
            Some((_, verifier)) => evidence::VerificationReport::new(trust, &verifier.finish(now()), problem),
            None => evidence::VerificationReport::unreadable(trust, problem.unwrap_or_default()),
        };
        AuditedLog::new(source.name, report)
    }
}

/// What verifies it, if it is the log that was asked for.
fn verifier<'t>(
    source: &AuditInput,
    header: Header,
    trust: &'t Trust,
    place: usize,
) -> Result<Verifier<'t>, String> {
    if let Some(node) = source.node.as_ref().filter(|node| **node != header.node) {
        return Err(format!(
            "the file contains the log of {:?}, but the log of {node} was requested",
            header.node
        ));
    }
    Verifier::new(header, trust, place)
}
