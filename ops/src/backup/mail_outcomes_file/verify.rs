//! Verifying a file of verdict records, on all cores.

use std::path::Path;

use fairpost::now;
use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::{PendingSignatures, VerdictRecord};
use fairpost_proto::os_rng;
use fairpost_proto::trust::Trust;

use super::super::Error;
use super::{Reader, damaged_file_error};
use crate::evidence::parallel_jobs;

/// Number of records per verification batch.
const VERIFY_BATCH_SIZE: usize = 256;

/// The result of verifying a file of verdict records.
#[derive(Clone, Debug, Default)]
pub(crate) struct VerifiedRecords {
    /// How many records are valid, up to the first problem.
    pub(crate) records: u64,
    /// Whether they stand in for the epoch's log.
    pub(crate) replaces_log: bool,
    pub(crate) problem: Option<String>,
}

/// Verifies the file, and calls `visit` for every valid record. Fails only if it can't be read.
pub(crate) fn verify(
    path: &Path,
    trust: &Trust,
    mut visit: impl FnMut(&VerdictRecord),
) -> Result<VerifiedRecords, Error> {
    let mut verified = VerifiedRecords::default();
    let outcome = Reader::open(path).and_then(|mut reader| {
        let header = reader.header;
        let newest_epoch = trust.view().epoch();
        if header.cluster != trust.cluster() {
            return Err(damaged_file_error(
                path,
                format!(
                    "the file belongs to cluster {}, but the trust file is for cluster {}",
                    header.cluster,
                    trust.cluster()
                ),
            ));
        }
        let unknown_epoch = || {
            format!(
                "the file belongs to epoch {}, but the trust file only covers epochs up to {newest_epoch}",
                header.epoch
            )
        };
        let view = trust.view_of(header.epoch).ok_or_else(|| damaged_file_error(path, unknown_epoch()))?;
        verified.replaces_log = header.records_replace_log;
        let mut records = std::iter::from_fn(|| reader.next().transpose()).fuse();
        let batches = std::iter::from_fn(|| {
            let batch: Result<Vec<_>, _> = records.by_ref().take(VERIFY_BATCH_SIZE).collect();
            batch.map(|batch| Some(batch).filter(|batch| !batch.is_empty())).transpose()
        });
        let mut last_key = None;
        parallel_jobs::in_order(
            batches,
            |batch| verify_batch(view, batch?).map_err(|problem| damaged_file_error(path, problem)),
            |batch| {
                for record in &batch? {
                    let key = (record.leaf.time, record.leaf.exchange);
                    if last_key.replace(key) >= Some(key) {
                        return Err(damaged_file_error(
                            path,
                            format!("the records in the backup file are not sorted: the one for mail {} is out of \
                                order", record.leaf.exchange),
                        ));
                    }
                    visit(record);
                    verified.records += 1;
                }
                Ok(())
            },
        )
    });
    match outcome {
        Ok(()) => Ok(verified),
        Err(Error::Records { problem, .. }) => Ok(VerifiedRecords { problem: Some(problem), ..verified }),
        Err(other) => Err(other),
    }
}

pub(crate) fn verify_batch(view: &View, batch: Vec<VerdictRecord>) -> Result<Vec<VerdictRecord>, String> {
    let mut tokens = PendingSignatures::new(view.cluster(), view.public_key());
    let now = now();
    for record in &batch {
        let exchange = record.leaf.exchange;
        let checked = record.verify_except_token(view, now);
        let (_, token) =
            checked.map_err(|problem| format!("the record of mail {exchange} is invalid: {problem}"))?;
        tokens.add(0, 0, exchange, record.leaf.verdict, token);
    }
    match tokens.verify(&mut os_rng()).first() {
        Some(invalid_token) => Err(format!(
            "exchange {}: the threshold signature (token) on this mail's outcome is not the cluster's",
            invalid_token.exchange
        )),
        None => Ok(batch),
    }
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::vectors::{bytes, vectors};

    use super::super::{Writer, read};
    use super::*;

    #[test]
    fn verdict_files_verify_as_the_test_vectors_expect() {
        let ((vectors, trust), directory) = (vectors("verdict_file.json"), tempfile::tempdir().unwrap());
        let path = directory.path().join("0000.verdicts");
        for vector in vectors {
            let (name, file) = (&vector["name"], bytes(&vector["file"]));
            std::fs::write(&path, &file).unwrap();
            let problem = verify(&path, &trust, |_| ()).unwrap().problem;
            if let Some(expected) = vector["error"].as_str() {
                assert!(
                    problem.as_ref().is_some_and(|found| found.contains(expected)),
                    "{name}: {problem:?}"
                );
                continue;
            }
            assert_eq!(problem, None, "{name}");
            let mut writer = Writer::new(Vec::new(), Reader::open(&path).unwrap().header).unwrap();
            let copy = |record| {
                writer.write_record(&record).unwrap();
                Ok(())
            };
            read(&path, copy).unwrap();
            assert_eq!(writer.finish().unwrap(), file, "{name}");
        }
    }
}
