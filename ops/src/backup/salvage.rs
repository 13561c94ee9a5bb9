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

use fairpost_proto::evidence_log::{EncodedToken, PendingSignatures, VerdictRecord};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::QuorumCertificate;
use rand::rngs::OsRng;

use super::Error;
use super::segments::{file_name, numbers_in};
use crate::evidence::parallel_jobs;
use crate::operator::now;
use entry::EntryPieces;
use pieces::Pieces;

/// About so many pieces are verified together.
const BATCH: usize = 512;

/// The verdicts to look for. By default, all.
#[derive(Clone, Copy, Default)]
pub(super) struct Selection {
    pub(super) exchange: Option<ExchangeId>,
    /// That mail's token, for votes that were saved without it.
    pub(super) token: Option<EncodedToken>,
}

impl Selection {
    fn has(&self, leaf: &Leaf) -> bool {
        self.exchange.is_none_or(|exchange| exchange == leaf.exchange)
    }
}

#[derive(Default)]
struct Batch {
    entries: Vec<EntryPieces>,
    records: Vec<VerdictRecord>,
}

/// Passes the valid records to `take`, in batches. Returns the first error in reading the file, after which it has
/// gone on where it could.
pub(super) fn salvage(
    path: &Path,
    trust: &Trust,
    selection: Selection,
    mut take: impl FnMut(Vec<VerdictRecord>) -> Result<(), Error>,
) -> Result<Option<Error>, Error> {
    let unreadable = |source: io::Error| Error::Io { path: path.to_owned(), source };
    let mut pieces = match Pieces::open(path) {
        Ok(pieces) => pieces,
        Err(error) => return Ok(Some(unreadable(error))),
    };
    let (named, _) = numbers_in(&file_name(path));
    let mut open = EntryPieces::default();
    let batches = std::iter::from_fn(|| {
        let (mut batch, mut size) = (Batch::default(), 0);
        for piece in pieces.by_ref() {
            if open.size() > 0 && open.ends_before(&piece) {
                size += open.size();
                batch.entries.push(std::mem::take(&mut open));
            }
            batch.records.extend(open.add(piece));
            if size + batch.records.len() >= BATCH {
                return Some(batch);
            }
        }
        batch.entries.extend((open.size() > 0).then(|| std::mem::take(&mut open)));
        (!batch.entries.is_empty() || !batch.records.is_empty()).then_some(batch)
    });
    let verify = |Batch { entries, records }| {
        let logged = entries.into_iter().flat_map(|entry| entry.records(trust, named, selection));
        verified(trust, named, logged.chain(records.into_iter().filter(|it| selection.has(&it.leaf))))
    };
    parallel_jobs::in_order(batches, verify, &mut take)?;
    Ok(pieces.failure.map(unreadable))
}

fn verified(
    trust: &Trust,
    named: Option<u32>,
    records: impl Iterator<Item = VerdictRecord>,
) -> Vec<VerdictRecord> {
    let (mut tokens, now) = (PendingSignatures::new(trust.cluster(), trust.public_key()), now());
    let check = |record: VerdictRecord| {
        let (_, token) = record.verify_except_token(trust.view_of(record.epoch)?, now).ok()?;
        Some((record, token))
    };
    let mut valid = Vec::new();
    for mut record in records {
        // The votes cover the leaf and the epoch in the quorum certificate, and not those beside it.
        let certificate = record.certificate.as_deref().and_then(|it| QuorumCertificate::parse(it).ok());
        let certified = certificate
            .and_then(|it| check(VerdictRecord { epoch: it.epoch()?, leaf: *it.leaf(), ..record.clone() }));
        (record.epoch, record.certificate) = (named.unwrap_or(record.epoch), None);
        let Some((record, token)) = certified.or_else(|| check(record)) else { continue };
        tokens.add(0, valid.len() as u64, record.leaf.exchange, record.leaf.verdict, token);
        valid.push(record);
    }
    let invalid: HashSet<u64> = tokens.verify(&mut OsRng).into_iter().map(|token| token.index).collect();
    (0..).zip(valid).filter(|(index, _)| !invalid.contains(index)).map(|(_, record)| record).collect()
}
