//! Reads the verdicts of an evidence log or of a file of records, without verifying them.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use fairpost_proto::evidence_log::{EncodedToken, Reader, Record, VerdictEvidence, VerdictRecord};
use fairpost_proto::evidence_log_leaf::Leaf;
use fairpost_proto::ids::Timestamp;

use super::mail_outcomes_file;

pub(crate) struct ScannedVerdict {
    pub(crate) leaf: Leaf,
    pub(crate) token: Option<EncodedToken>,
    pub(crate) nro: Option<Vec<u8>>,
    pub(crate) dropped: Option<Timestamp>,
    /// Whether it is a record with a quorum certificate.
    pub(crate) has_certificate: bool,
    /// Its index, if it is in a log.
    pub(crate) index: Option<u64>,
}

/// Stops silently at a read error, which the file's verification reports.
pub(crate) fn each_verdict(path: &Path, mut take: impl FnMut(ScannedVerdict)) {
    if mail_outcomes_file::is_named_so(path) {
        let Ok(mut reader) = mail_outcomes_file::Reader::open(path) else { return };
        while let Ok(Some(VerdictRecord { leaf, token, nro, dropped, certificate, .. })) = reader.next() {
            let has_certificate = certificate.is_some();
            take(ScannedVerdict { leaf, token: Some(token), nro, dropped, has_certificate, index: None });
        }
        return;
    }
    let Ok(file) = File::open(path) else { return };
    let (mut reader, mut leaves) = (Reader::new(BufReader::new(file)), Vec::new().into_iter());
    while let Ok(Some(record)) = reader.next_encoded() {
        match record {
            Record::Entry(entry) => leaves = entry.leaves.into_iter(),
            Record::Kept(VerdictEvidence { index, token, nro, dropped, .. }) => {
                let Some(leaf) = leaves.next() else { return };
                take(ScannedVerdict {
                    leaf,
                    token,
                    nro,
                    dropped,
                    has_certificate: false,
                    index: Some(index),
                });
            }
            Record::Header(_) | Record::End(_) => {}
        }
    }
}
