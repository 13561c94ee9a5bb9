//! Reads the proofs in a stopped server's data directory, also in the databases that were set aside.

use std::path::{Path, PathBuf};

use fairpost_proto::cbor::Reader;
use fairpost_proto::evidence_log::{Entry, VerdictRecord};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::Digest;
use fairpost_proto::threshold_signing::Token;
use fairpost_proto::trust::Trust;
use fairpost_proto::vote::QuorumCertificate;
use fairpost_witness::ledger::{AppliedEntryRecord, DecidedMailRecord};

use super::ledger::records::{BLOCKS, TOKENS, or_corrupt, record_of_round, token_key};
use super::stored_votes::{BUNDLE_CERTIFICATES, BUNDLE_EVIDENCE, CERTIFICATES};
use super::{
    DamagedHistory, Database, Error, Ledger, LegacyArchive, MemoryBudget, ScanOrder, StoredVotes, damage,
};

/// The placeholder in a record whose token is not in the directory. The record's quorum certificate may still be the
/// only copy.
pub const NO_TOKEN: [u8; Token::SIZE] = [0; Token::SIZE];

/// Passes each stored record to `on_record`, unverified and perhaps more than once, and each failure to read. A record
/// may lack its token or its quorum certificate. Returns how many databases there are.
pub fn read_stored_proofs(
    data: &Path,
    trust: &Trust,
    on_record: &mut dyn FnMut(Result<VerdictRecord, Error>),
) -> usize {
    read_directory(data, false, trust, on_record)
}

fn read_directory(
    data: &Path,
    is_in_history: bool,
    trust: &Trust,
    on_record: &mut dyn FnMut(Result<VerdictRecord, Error>),
) -> usize {
    let memory = MemoryBudget::default().for_salvage();
    let mut directories = damage::children(data).map_err(|error| on_record(Err(error))).unwrap_or_default();
    directories.retain(|path| path.is_dir() && !path.ends_with("lost+found"));
    let is_of_kind =
        |path: &Path, kind: &str| path.file_name().unwrap_or_default().to_string_lossy().starts_with(kind);
    let [ledgers, witnesses, mut histories, archives] =
        ["ledger", "witness", "history", "archive"].map(|kind| {
            directories.iter().filter(|path| is_of_kind(path, kind)).cloned().collect::<Vec<PathBuf>>()
        });
    histories.retain(|path| !path.join("ledger").exists());
    let (mut results, mut count) = (Vec::new(), 0);
    for path in ledgers.iter().chain(&witnesses).chain(&histories).chain(&archives) {
        results.push(Database::check_closed(path));
        count += 1;
    }
    if ledgers.is_empty() != witnesses.is_empty() {
        results.push(Err(read_error(data, "the ledger or the witness database is missing")));
    }
    for witness in &witnesses {
        let mut last_sequence = 0;
        for ledger in &ledgers {
            results.push(
                read_ledger(ledger, witness, &memory, trust, on_record)
                    .map(|last| last_sequence = last.max(last_sequence)),
            );
            results.push(read_bundles(ledger, witness, &memory, on_record));
        }
        // A linked ledger may end before its votes, because the history store has the later entries.
        if !is_in_history {
            results.push(check_ledger_covers_votes(witness, last_sequence, &memory));
        }
    }
    for path in &histories {
        results.push(DamagedHistory::read_proofs(path, &memory, trust, on_record));
    }
    for path in &archives {
        results.push(LegacyArchive::read_proofs(path, &memory, on_record));
    }
    results.into_iter().filter_map(Result::err).for_each(|error| on_record(Err(error)));
    for directory in &directories {
        count +=
            read_directory(directory, is_of_kind(directory, "history") || is_in_history, trust, on_record);
    }
    count
}

fn read_error(path: &Path, reason: &str) -> Error {
    Error::Failed { path: path.to_owned(), reason: reason.into() }
}

fn check_ledger_covers_votes(witness: &Path, last_sequence: u64, memory: &MemoryBudget) -> Result<(), Error> {
    let last_certificate_row = StoredVotes::open_copy(witness, memory)?.0.last(CERTIFICATES)?;
    if last_certificate_row.and_then(|(key, _)| key.first_chunk::<8>().copied()).map(u64::from_be_bytes)
        > Some(last_sequence)
    {
        return Err(read_error(witness, "it has votes on entries that no readable ledger here has"));
    }
    Ok(())
}

fn token_of(ledger: &Database, leaf: &Leaf) -> Result<[u8; Token::SIZE], Error> {
    let token = ledger.get(TOKENS, token_key(&leaf.exchange, leaf.verdict))?;
    Ok(token.and_then(|token| token.try_into().ok()).unwrap_or(NO_TOKEN))
}

type NroAndEvidence = (Vec<u8>, Option<Vec<u8>>);

/// The evidence that the leaf names. Direct rounds store other evidence of its exchange beside it.
fn find_bundle_evidence(bundles: &Database, leaf: &Leaf) -> Result<Option<NroAndEvidence>, Error> {
    for row in bundles.prefix(BUNDLE_EVIDENCE, leaf.exchange.as_bytes(), ScanOrder::Ascending)? {
        if let Some((nro, evidence)) = parse_bundle_evidence(&row?.1)
            && (Digest::of(&nro), evidence.as_deref().map(Digest::of)) == (leaf.nro, leaf.evidence)
        {
            return Ok(Some((nro, evidence)));
        }
    }
    Ok(None)
}

/// Parses the NRO and the evidence, which follow the verdict.
fn parse_bundle_evidence(bytes: &[u8]) -> Option<NroAndEvidence> {
    let mut reader = Reader::new(bytes);
    reader.array_of("a bundle's evidence", 3, "3").ok()?;
    reader.uint().ok()?;
    Some((reader.bytes().ok()?.to_vec(), reader.bytes_or_null().ok()?.map(<[u8]>::to_vec)))
}

/// Reads the quorum certificates, with their evidence, that other members have sent in bundles.
fn read_bundles(
    ledger: &Path,
    witness: &Path,
    memory: &MemoryBudget,
    on_record: &mut dyn FnMut(Result<VerdictRecord, Error>),
) -> Result<(), Error> {
    let columns = rocksdb::DB::list_cf(&rocksdb::Options::default(), witness);
    if !columns
        .map_err(|error| Error::rocksdb(witness, &error))?
        .iter()
        .any(|name| name == BUNDLE_CERTIFICATES.name())
    {
        return Ok(());
    }
    let ledger = Database::open_read_only(ledger, Ledger::COLUMNS, memory)?;
    let bundles = Database::open_read_only(witness, &[BUNDLE_CERTIFICATES, BUNDLE_EVIDENCE], memory)?;
    for row in bundles.scan(BUNDLE_CERTIFICATES, &[])? {
        let (_, bytes) = row?;
        let parsed =
            QuorumCertificate::parse(&bytes).map_err(|error| read_error(witness, &error.to_string()))?;
        let (epoch, leaf, certificate) =
            (parsed.epoch().unwrap_or_default(), *parsed.leaf(), Some(bytes.to_vec()));
        let (nro, evidence) = find_bundle_evidence(&bundles, &leaf)?.unzip();
        let token = token_of(&ledger, &leaf)?;
        on_record(Ok(VerdictRecord {
            epoch,
            leaf,
            nro,
            evidence: evidence.flatten(),
            dropped: None,
            certificate,
            token,
        }));
    }
    Ok(())
}

/// Passes each of the ledger's verdicts that has a token or a quorum certificate to `on_record`. Returns the sequence
/// of the last entry.
fn read_ledger(
    ledger: &Path,
    witness: &Path,
    memory: &MemoryBudget,
    trust: &Trust,
    on_record: &mut dyn FnMut(Result<VerdictRecord, Error>),
) -> Result<u64, Error> {
    let ledger = Database::open_read_only(ledger, Ledger::COLUMNS, memory)?;
    let (witness, mut last) = (StoredVotes::open_copy(witness, memory)?, 0);
    for row in ledger.scan(BLOCKS, &[])? {
        let block = or_corrupt(&ledger, AppliedEntryRecord::parse(&row?.1))?;
        last = block.sequence;
        let votes = witness.ballots(&block).map_err(|error| on_record(Err(error))).unwrap_or_default();
        // Without votes, the epoch only selects the retention period.
        let epoch = votes.first().map_or(trust.view().epoch(), |ballot| ballot.vote.payload().epoch);
        let quorum = trust.view_of(epoch).unwrap_or(trust.view()).quorum().q();
        let AppliedEntryRecord { sequence, time, log_size, log_root, leaves, .. } = block;
        let entry = Entry { sequence, time, log_size, log_root, leaves, votes };
        let certificate_at = entry.certificates(quorum);
        for (leaf_index, leaf) in entry.leaves.iter().enumerate() {
            let read_record = || {
                let (token, record) =
                    (token_of(&ledger, leaf)?, record_of_round(&ledger, &leaf.exchange, leaf.round)?);
                Ok(record.and_then(|(DecidedMailRecord { leaf, nro, evidence, dropped, .. }, _)| {
                    let certificate = certificate_at(leaf_index).map(|certificate| certificate.to_bytes());
                    let has_proof_part = certificate.is_some() || token != NO_TOKEN;
                    let nro = dropped.is_none().then_some(nro);
                    has_proof_part.then_some(VerdictRecord {
                        epoch,
                        leaf,
                        nro,
                        evidence,
                        dropped,
                        certificate,
                        token,
                    })
                }))
            };
            read_record().transpose().into_iter().for_each(&mut *on_record);
        }
    }
    Ok(last)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::store::stored_votes::ACKNOWLEDGEMENTS;
    use crate::store::{Durability, WriteBatchSink as _, WriteOps, torn_writes};
    use crate::testing::TestSigners;

    #[test]
    fn unreadable_databases_are_reported() {
        let (data, memory) = (tempfile::tempdir().unwrap(), MemoryBudget::default());
        let (trust, witness) = (TestSigners::new().trust_after_a_change(), data.path().join("witness"));
        let errors = || {
            let mut errors = Vec::new();
            read_stored_proofs(data.path(), &trust, &mut |found| errors.push(found.unwrap_err().to_string()));
            errors
        };
        drop(Database::open(&data.path().join("ledger"), Ledger::COLUMNS, &memory).unwrap());
        assert!(errors().concat().contains("witness database is missing"));
        let mut database = Database::open(
            &witness,
            &[CERTIFICATES, ACKNOWLEDGEMENTS, BUNDLE_CERTIFICATES, BUNDLE_EVIDENCE],
            &memory,
        )
        .unwrap();
        assert_eq!(errors().concat(), "");

        let mut ops = WriteOps::new();
        ops.put(CERTIFICATES, 1_u64.to_be_bytes(), vec![0x80]);
        ops.put(BUNDLE_CERTIFICATES, "malformed", vec![1]);
        database.write(&mut [&ops].into_iter(), Durability::Synced).unwrap();
        drop(database);
        assert!(errors().len() == 2 && errors().concat().contains("no readable ledger"), "{:?}", errors());
        torn_writes::logs(&witness).unwrap().into_values().for_each(|log| fs::remove_file(log).unwrap());
        assert!(errors().concat().contains("(*.log) is missing"));
        fs::create_dir(data.path().join("archive")).unwrap();
        assert!(errors().concat().contains("archive"));
    }
}
