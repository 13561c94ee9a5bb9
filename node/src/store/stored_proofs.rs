//! Reads the proofs in a stopped server's data directory, also in the databases that were set aside.

use std::path::{Path, PathBuf};

use fairpost_proto::evidence_log::{Entry, VerdictRecord};
use fairpost_proto::trust::Trust;

use super::ledger::records::{BLOCKS, TOKENS, of_round, parse, token_key};
use super::{DamagedHistory, Database, Error, Ledger, MemoryBudget, StoredVotes, damage};
use crate::ledger::{AppliedEntryRecord, DecidedMailRecord};

/// Passes them to `found`, unverified and perhaps more than once, and each failure to read. Returns how many ledgers
/// and history stores there are.
pub fn read_stored_proofs(
    data: &Path,
    trust: &Trust,
    found: &mut dyn FnMut(Result<VerdictRecord, Error>),
) -> usize {
    let memory = MemoryBudget::default().for_salvage();
    let mut all = damage::children(data).map_err(|error| found(Err(error))).unwrap_or_default();
    all.retain(|path| path.is_dir() && !path.ends_with("lost+found"));
    let name = |path: &PathBuf| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let named = |start: &'static str| all.iter().filter(move |path| name(path).starts_with(start));
    for (ledger, witness) in named("ledger").flat_map(|ledger| named("witness").map(move |it| (ledger, it))) {
        read_ledger(ledger, witness, &memory, trust, found).unwrap_or_else(|error| found(Err(error)));
    }
    for path in named("history").filter(|path| !path.join("ledger").exists()) {
        DamagedHistory::read_proofs(path, &memory, trust, found).unwrap_or_else(|error| found(Err(error)));
    }
    let inner: usize = all.iter().map(|inner| read_stored_proofs(inner, trust, found)).sum();
    inner + named("ledger").chain(named("history")).count()
}

fn read_ledger(
    ledger: &Path,
    witness: &Path,
    memory: &MemoryBudget,
    trust: &Trust,
    found: &mut dyn FnMut(Result<VerdictRecord, Error>),
) -> Result<(), Error> {
    let ledger = Database::open_read_only(ledger, Ledger::COLUMNS, memory)?;
    let witness = StoredVotes::open_copy(witness, memory)?;
    for stored in ledger.scan(BLOCKS, &[])? {
        let block = parse(&ledger, AppliedEntryRecord::parse(&stored?.1))?;
        let votes = witness.ballots(&block).map_err(|error| found(Err(error))).unwrap_or_default();
        let Some(epoch) = votes.first().map(|ballot| ballot.vote.payload().epoch) else { continue };
        let quorum = trust.view_of(epoch).unwrap_or(trust.view()).quorum().q();
        let AppliedEntryRecord { sequence, time, log_size, log_root, leaves, .. } = block;
        let entry = Entry { sequence, time, log_size, log_root, leaves, votes };
        for (place, leaf) in entry.leaves.iter().enumerate() {
            let read = || {
                let token = ledger.get(TOKENS, token_key(&leaf.exchange, leaf.verdict))?;
                let parts = of_round(&ledger, &leaf.exchange, leaf.round)?.zip(token);
                Ok(parts.and_then(|((DecidedMailRecord { leaf, nro, evidence, dropped, .. }, _), token)| {
                    let certificate = Some(entry.certificate(place, quorum)?.to_bytes());
                    let (nro, token) = (dropped.is_none().then_some(nro), token.try_into().ok()?);
                    Some(VerdictRecord { epoch, leaf, nro, evidence, dropped, certificate, token })
                }))
            };
            read().transpose().into_iter().for_each(&mut *found);
        }
    }
    Ok(())
}
