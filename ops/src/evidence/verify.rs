//! Verifying an exported log: one thread reads it and cuts it into sections, which are verified on all cores.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use fairpost::now;
use fairpost_proto::evidence_log::{
    EncodedToken, Error, FileTrailer, Header, PendingSignatures, Reader, Record, VerdictEvidence, Verifier,
};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::{Digest, Timestamp};
use fairpost_proto::os_rng;
use fairpost_proto::trust::Trust;

use super::parallel_jobs;
use super::report::VerificationReport;
use super::spill_to_disk::DiskSpillBuffer;

/// How many bytes of a file are read at once.
const READ_BUFFER_SIZE: usize = 256 * 1024;

/// Limits on the memory use of a verification.
#[derive(Clone, Copy)]
pub(crate) struct MemoryLimits {
    /// A section ends with the entry that takes it past this many bytes.
    pub(crate) section_bytes: u64,
    /// Maximum number of leaves kept in memory; the rest spill to a temporary file.
    pub(crate) max_leaves: usize,
}

impl MemoryLimits {
    /// Sections of about 500 exchanges, whose tokens form one batch, and 12 MB of leaves.
    pub(crate) const DEFAULT: Self = Self { section_bytes: 1 << 20, max_leaves: 1 << 18 };
}

/// Opens the file, or standard input if `path` is `-`.
///
/// # Errors
///
/// If the file cannot be opened.
pub fn open(path: &Path) -> io::Result<Box<dyn Read>> {
    Ok(if path == Path::new("-") {
        Box::new(io::stdin().lock())
    } else {
        Box::new(BufReader::with_capacity(READ_BUFFER_SIZE, File::open(path)?))
    })
}

/// Verifies the log in `input`. Calls `progress` with the number of leaves processed and the total.
///
/// # Errors
///
/// If `input` cannot be read. Problems with the contents go into the report instead.
pub fn verify(
    input: impl Read,
    trust: &Trust,
    progress: &dyn Fn(u64, u64),
) -> io::Result<VerificationReport> {
    verify_with_limits(input, trust, MemoryLimits::DEFAULT, None, progress)
}

/// The tokens of the valid logs among several copies, so that the next copy need not verify them again.
#[derive(Default)]
pub(crate) struct VerifiedTokens {
    /// Of each token with its leaf and statements: see [`evidence_digest`].
    digests: HashSet<Digest>,
    /// How many tokens were verified, in all copies.
    verification_count: usize,
}

/// Like [`verify`], with the same report, for one of several copies of a log.
pub(crate) fn verify_copy(
    input: impl Read,
    trust: &Trust,
    verified: &mut VerifiedTokens,
    progress: &dyn Fn(u64, u64),
) -> io::Result<VerificationReport> {
    verify_with_limits(input, trust, MemoryLimits::DEFAULT, Some(verified), progress)
}

/// The leaf has the verdict that the token signs, and the digests of the statements. A log from which those were erased
/// does not vouch for them.
fn evidence_digest(epoch: u32, leaf: &Leaf, evidence: &VerdictEvidence<EncodedToken>) -> Option<Digest> {
    let has_statements = [u8::from(evidence.nro.is_some())];
    Some(Digest::of_parts(&[&epoch.to_be_bytes(), leaf.hash().as_bytes(), &has_statements, &evidence.token?]))
}

fn verify_with_limits(
    input: impl Read,
    trust: &Trust,
    limits: MemoryLimits,
    verified: Option<&mut VerifiedTokens>,
    progress: &dyn Fn(u64, u64),
) -> io::Result<VerificationReport> {
    let mut reader = Reader::new(input);
    let header = match reader.header() {
        Ok(header) => header,
        Err(Error::Io(error)) => return Err(error),
        Err(other) => return Ok(VerificationReport::unreadable(trust, other.to_string())),
    };
    let total_leaves = header.size.saturating_sub(header.log.size());
    let mut verifier = match Verifier::new(header.clone(), trust, 0) {
        Ok(verifier) => verifier,
        Err(problem) => {
            let is_newer = header.cluster == trust.cluster() && header.epoch > trust.view().epoch();
            let needs_epoch = is_newer.then_some(header.epoch);
            return Ok(VerificationReport { needs_epoch, ..VerificationReport::unreadable(trust, problem) });
        }
    };
    let last_entry_time = Timestamp::EPOCH;
    let section_bytes = limits.section_bytes;
    let mut sections =
        Sections { reader, header, last_entry_time, section_bytes, trailer: None, is_done: false };
    let mut leaves_by_exchange = DiskSpillBuffer::new(limits.max_leaves);
    let (known_digests, mut new_digests) = (verified.as_ref().map(|verified| &verified.digests), Vec::new());
    let read = parallel_jobs::in_order(
        sections.by_ref(),
        |section| section.verify(trust, known_digests),
        |(section, digests, failure)| {
            new_digests.extend(digests);
            section.into_iter().for_each(|section| verifier.append(section));
            leaves_by_exchange.extend(verifier.take_seen())?;
            progress(verifier.counts().leaves, total_leaves);
            failure.map_or(Ok(()), Err)
        },
    );
    let problem = match (read, sections.trailer) {
        (Err(Error::Io(error)), _) => return Err(error),
        (Err(other), _) => Some(other.to_string()),
        (Ok(()), trailer) => {
            let mut no_tokens = PendingSignatures::new(trust.cluster(), trust.public_key());
            trailer.into_iter().for_each(|trailer| verifier.take(Record::End(trailer), &mut no_tokens));
            None
        }
    };
    // Check across all sections that each exchange was decided only once.
    leaves_by_exchange.drain(|leaves| verifier.check_once(leaves))?;
    let report = VerificationReport::new(trust, &verifier.finish(now()), problem);
    if let Some(verified) = verified {
        verified.verification_count += new_digests.len();
        if report.valid {
            verified.digests.extend(new_digests);
        }
    }
    Ok(report)
}

/// Whole entries that follow one another.
struct Section {
    /// Says where the section begins.
    header: Header,
    /// The time of the entry before the section.
    previous_time: Timestamp,
    /// The records, each with its number and offset in the file.
    records: Vec<(u64, u64, Record<EncodedToken>)>,
    /// Why the file can't be read beyond these records.
    failure: Option<Error>,
}

impl Section {
    /// Feeds the section's records to a verifier of its own, and adds a finding for each invalid token. Returns the
    /// verifier, the digests of the tokens that `known_digests` lacks, and the error that prevents reading further.
    fn verify<'t>(
        self,
        trust: &'t Trust,
        known_digests: Option<&HashSet<Digest>>,
    ) -> (Option<Verifier<'t>>, Vec<Digest>, Option<Error>) {
        let Self { header, previous_time, records, mut failure } = self;
        let epoch = header.epoch;
        // This cannot fail, because the same header was accepted for the whole log.
        let Ok(verifier) = Verifier::new(header, trust, 0) else { return (None, Vec::new(), failure) };
        let mut verifier = verifier.after(previous_time);
        let mut tokens = PendingSignatures::new(trust.cluster(), trust.public_key());
        let (mut leaves, mut new_digests) = (Vec::new().into_iter(), Vec::new());
        for (record_number, offset, encoded) in records {
            match (&encoded, known_digests) {
                (Record::Entry(entry), Some(_)) => leaves = entry.leaves.clone().into_iter(),
                (Record::Kept(evidence), Some(known_digests)) => {
                    let digest = leaves.next().and_then(|leaf| evidence_digest(epoch, &leaf, evidence));
                    if digest.is_some_and(|digest| known_digests.contains(&digest)) {
                        verifier.take_verified(evidence);
                        continue;
                    }
                    new_digests.extend(digest);
                }
                _ => {}
            }
            match encoded.decode() {
                Ok(decoded) => verifier.take(decoded, &mut tokens),
                Err(problem) => {
                    failure = Some(Error::At { record: record_number, at: offset, problem });
                    break;
                }
            }
        }
        tokens.verify(&mut os_rng()).iter().for_each(|invalid_token| verifier.refuse(invalid_token));
        (Some(verifier), new_digests, failure)
    }
}

struct Sections<R> {
    reader: Reader<R>,
    header: Header,
    last_entry_time: Timestamp,
    section_bytes: u64,
    trailer: Option<FileTrailer>,
    is_done: bool,
}

impl<R: Read> Iterator for Sections<R> {
    type Item = Section;

    fn next(&mut self) -> Option<Section> {
        if self.is_done {
            return None;
        }
        let start = self.reader.position();
        let end_offset = start.bytes.saturating_add(self.section_bytes);
        let header = Header { sequence: start.sequence, log: start.log.clone(), ..self.header.clone() };
        let mut section =
            Section { header, previous_time: self.last_entry_time, records: Vec::new(), failure: None };
        while !self.is_done {
            let (number, offset) = (self.reader.position().records + 1, self.reader.position().bytes);
            match self.reader.next_encoded() {
                Ok(Some(Record::End(trailer))) => self.trailer = Some(trailer),
                Ok(Some(record)) => {
                    if let Record::Entry(entry) = &record {
                        self.last_entry_time = entry.time;
                    }
                    section.records.push((number, offset, record));
                }
                Ok(None) => self.is_done = true,
                Err(error) => (section.failure, self.is_done) = (Some(error), true),
            }
            let position = self.reader.position();
            if position.is_whole() && position.bytes >= end_offset {
                break;
            }
        }
        Some(section)
    }
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::vectors::{bytes, vectors};
    use fairpost_proto::evidence_log::Writer;

    use super::*;

    fn verify_sequentially(log: &[u8], trust: &Trust) -> VerificationReport {
        let mut reader = Reader::new(log);
        let mut verifier = Verifier::new(reader.header().unwrap(), trust, 0).unwrap();
        let mut tokens = PendingSignatures::new(trust.cluster(), trust.public_key());
        let problem = loop {
            match reader.next() {
                Ok(Some(record)) => verifier.take(record, &mut tokens),
                end => break end.err().map(|error| error.to_string()),
            }
        };
        tokens.verify(&mut os_rng()).iter().for_each(|error| verifier.refuse(error));
        VerificationReport::new(trust, &verifier.finish(now()), problem)
    }

    /// Applies `change` to each record, or substitutes the bytes that it returns, and writes a new end record.
    fn rewrite_log(log: &[u8], mut change: impl FnMut(&mut Record) -> Option<Vec<u8>>) -> Vec<u8> {
        let (mut reader, mut writer) = (Reader::new(log), Writer::new(Vec::new()));
        while let Some(mut record) = reader.next().unwrap().filter(|record| !matches!(record, Record::End(_)))
        {
            writer.put(&change(&mut record).unwrap_or_else(|| record.to_bytes())).unwrap();
        }
        writer.finish().unwrap()
    }

    #[test]
    fn only_statements_of_a_valid_copy_are_skipped() {
        let (vectors, trust) = vectors("evidence_log.json");
        let log = bytes(&vectors.iter().find(|vector| vector["name"] == "late").unwrap()["log"]);
        // No valid copy can have this late receipt, so its finding shows whether the statements were verified.
        let is_verified_after = |epoch, has_statements: bool| {
            let (mut verified, mut leaves) = (VerifiedTokens::default(), Vec::new().into_iter());
            let mut reader = Reader::new(log.as_slice());
            while let Some(record) = reader.next().unwrap() {
                match record {
                    Record::Entry(entry) => leaves = entry.leaves.into_iter(),
                    Record::Kept(VerdictEvidence {
                        index,
                        nro,
                        evidence,
                        dropped,
                        token,
                        acknowledgements,
                    }) => {
                        let (nro, token) =
                            (nro.filter(|_| has_statements), token.map(|token| token.to_bytes()));
                        let evidence =
                            VerdictEvidence { index, nro, evidence, dropped, token, acknowledgements };
                        verified.digests.extend(evidence_digest(epoch, &leaves.next().unwrap(), &evidence));
                    }
                    _ => {}
                }
            }
            let report = verify_copy(log.as_slice(), &trust, &mut verified, &|_, _| ()).unwrap();
            format!("{report:?}").contains("not before the deadline")
        };
        let cases = [(0, true), (0, false), (1, true)];
        assert_eq!(
            cases.map(|(epoch, has_statements)| is_verified_after(epoch, has_statements)),
            [false, true, true]
        );
    }

    #[test]
    fn a_token_and_its_statements_are_verified_once_in_all_valid_copies() {
        let (vectors, trust) = vectors("evidence_log.json");
        let (honest, mut tokens) = (bytes(&vectors[0]["log"]), Vec::new());
        // Each token is the cluster's, but the second one has moved to another leaf.
        let tampered = rewrite_log(&honest, |record| {
            if let Record::Kept(VerdictEvidence { token: Some(token), .. }) = record {
                tokens.push(*token);
                if let [first, _] = tokens[..] {
                    *token = first;
                }
            }
            None
        });
        assert!(tokens.len() > 2 && !verify_sequentially(&tampered, &trust).valid);
        let (mut verified, all) = (VerifiedTokens::default(), tokens.len());
        let copies = [(&tampered, all), (&tampered, all), (&honest, all), (&honest, 0), (&tampered, 1)];
        for (index, (log, count)) in copies.into_iter().enumerate() {
            let report = verify_copy(log.as_slice(), &trust, &mut verified, &|_, _| ()).unwrap();
            assert_eq!(report, verify_sequentially(log, &trust), "copy {index}");
            assert_eq!(std::mem::take(&mut verified.verification_count), count, "copy {index}");
        }
        for log in vectors.iter().map(|vector| bytes(&vector["log"])) {
            let report = verify_copy(log.as_slice(), &trust, &mut verified, &|_, _| ()).unwrap();
            assert_eq!(report, verify_sequentially(&log, &trust));
        }
    }

    #[test]
    fn sections_and_spilling_change_no_report() {
        let (vectors, trust) = vectors("evidence_log.json");
        let mut logs: Vec<Vec<u8>> = vectors.iter().map(|vector| bytes(&vector["log"])).collect();
        let time_goes_back = rewrite_log(&logs[0], |record| {
            if let Record::Entry(entry) = record
                && entry.leaves.is_empty()
            {
                entry.time = Timestamp::EPOCH;
            }
            None
        });
        let invalid_token = rewrite_log(&logs[0], |record| {
            let Record::Kept(kept) = record else { return None };
            let (mut bytes, token) = (kept.to_bytes(), kept.token.filter(|_| kept.index == 4)?.to_bytes());
            let offset = bytes.windows(token.len()).position(|window| window == token)?;
            bytes[offset] = 0;
            Some(bytes)
        });
        for corrupt_log in [time_goes_back, invalid_token] {
            assert!(!verify_sequentially(&corrupt_log, &trust).valid);
            logs.push(corrupt_log);
        }
        assert!(verify_sequentially(&logs[0], &trust).valid);
        for (index, log) in logs.iter().enumerate() {
            for limits in [
                MemoryLimits::DEFAULT,
                MemoryLimits { section_bytes: 1, max_leaves: 0 },
                MemoryLimits { section_bytes: 1, max_leaves: 3 },
            ] {
                let report = verify_with_limits(log.as_slice(), &trust, limits, None, &|_, _| ()).unwrap();
                assert_eq!(report, verify_sequentially(log, &trust), "log {index}");
            }
        }
    }
}
