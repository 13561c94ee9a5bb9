//! Reads the verdicts that still verify in a file of a backup, whatever has happened to its other bytes.
//!
//! # Guarantees
//!
//! - Each record has passed [`VerdictRecord::verify_except_token`], and its token is the cluster's. A record whose
//!   votes are damaged comes without a quorum certificate.
//! - A proof is found if its evidence record, its entry's leaves and a quorum of the votes are unharmed, and one
//!   flipped bit in a leaf of round 1 costs no other mail's proof
//!   (`damage_costs_only_the_records_that_it_hits`).
//! - Memory does not grow with the file.

mod entry;
mod pieces;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::io;
use std::path::Path;

use fairpost::now;
use fairpost_proto::evidence_log::{EncodedToken, PendingSignatures, VerdictRecord};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::os_rng;
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::QuorumCertificate;

use super::Error;
use super::segments::{file_name, parse_file_name};
use crate::evidence::parallel_jobs;
use entry::EntryFragments;
use pieces::FragmentReader;

/// Approximate number of fragments that are verified together.
const VERIFY_BATCH_SIZE: usize = 512;

/// The verdicts to look for. By default, all.
#[derive(Clone, Copy, Default)]
pub(super) struct Selection {
    pub(super) exchange: Option<ExchangeId>,
    /// That mail's token, for votes that were saved without it.
    pub(super) token: Option<EncodedToken>,
}

impl Selection {
    fn includes(&self, leaf: &Leaf) -> bool {
        self.exchange.is_none_or(|exchange| exchange == leaf.exchange)
    }
}

#[derive(Default)]
struct Batch {
    entries: Vec<EntryFragments>,
    records: Vec<VerdictRecord>,
}

/// Passes a file's valid records to `visit`, in batches. Reads on after an I/O error, and returns the first one.
pub(super) fn salvage(
    path: &Path,
    trust: &Trust,
    selection: Selection,
    mut visit: impl FnMut(Vec<VerdictRecord>) -> Result<(), Error>,
) -> Result<Option<Error>, Error> {
    let unreadable = |source: io::Error| Error::Io { path: path.to_owned(), source };
    let mut fragments = match FragmentReader::open(path) {
        Ok(fragments) => fragments,
        Err(error) => return Ok(Some(unreadable(error))),
    };
    let (file_epoch, _) = parse_file_name(&file_name(path));
    let mut current_entry = EntryFragments::default();
    let batches = std::iter::from_fn(|| {
        let mut batch = Batch::default();
        let mut size = 0;
        for fragment in fragments.by_ref() {
            if current_entry.size() > 0 && current_entry.ends_before(&fragment) {
                size += current_entry.size();
                batch.entries.push(std::mem::take(&mut current_entry));
            }
            batch.records.extend(current_entry.add(fragment));
            if size + batch.records.len() >= VERIFY_BATCH_SIZE {
                return Some(batch);
            }
        }
        batch.entries.extend((current_entry.size() > 0).then(|| std::mem::take(&mut current_entry)));
        (!batch.entries.is_empty() || !batch.records.is_empty()).then_some(batch)
    });
    let verify = |Batch { entries, records }| {
        let log_records = entries.into_iter().flat_map(|entry| entry.records(trust, file_epoch, selection));
        valid_records(
            trust,
            file_epoch,
            log_records.chain(records.into_iter().filter(|record| selection.includes(&record.leaf))),
        )
    };
    parallel_jobs::in_order(batches, verify, &mut visit)?;
    Ok(fragments.first_read_error.map(unreadable))
}

fn valid_records(
    trust: &Trust,
    file_epoch: Option<u32>,
    records: impl Iterator<Item = VerdictRecord>,
) -> Vec<VerdictRecord> {
    let mut tokens = PendingSignatures::new(trust.cluster(), trust.public_key());
    let now = now();
    let check = |record: VerdictRecord| {
        let (_, token) = record.verify_except_token(trust.view_of(record.epoch)?, now).ok()?;
        Some((record, token))
    };
    let mut valid = Vec::new();
    for mut record in records {
        // The votes cover the leaf and the epoch in the quorum certificate, not their copies in the record.
        let certificate =
            record.certificate.as_deref().and_then(|bytes| QuorumCertificate::parse(bytes).ok());
        let certified = certificate.and_then(|certificate| {
            check(VerdictRecord { epoch: certificate.epoch()?, leaf: *certificate.leaf(), ..record.clone() })
        });
        (record.epoch, record.certificate) = (file_epoch.unwrap_or(record.epoch), None);
        let Some((record, token)) = certified.or_else(|| check(record)) else { continue };
        tokens.add(0, valid.len() as u64, record.leaf.exchange, record.leaf.verdict, token);
        valid.push(record);
    }
    let invalid: HashSet<u64> = tokens.verify(&mut os_rng()).into_iter().map(|token| token.index).collect();
    (0..).zip(valid).filter(|(index, _)| !invalid.contains(index)).map(|(_, record)| record).collect()
}
