//! `EPOCH.json`: a cached summary of an epoch, so that a nightly backup need not fetch it again. It is not
//! evidence: if it is missing, the next run recounts.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use fairpost_api::v1::Holding;
use serde::{Deserialize, Serialize};

use super::{Error, checked_json};

/// The size of a copy of an epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RecordCounts {
    /// None without a log.
    pub(super) log_size: Option<u64>,
    /// Exchanges with a token in the log.
    pub(super) verdicts: u64,
    /// Those of them with a quorum certificate.
    pub(super) proofs: u64,
    /// Verdict records.
    pub(super) records: u64,
    /// Those of them with a quorum certificate.
    pub(super) record_proofs: u64,
}

impl RecordCounts {
    /// Lower bounds for a member's copy: a member does not report how its proofs are split between log and records.
    pub(super) fn of(holding: &Holding) -> Self {
        let verdicts = holding.verdicts.saturating_sub(holding.records);
        Self {
            log_size: holding.has_log.then_some(holding.log_size),
            verdicts,
            proofs: holding.proofs.saturating_sub(holding.records),
            records: holding.records,
            record_proofs: holding.proofs.saturating_sub(verdicts),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CachedEpochSummary {
    /// The size with which the log ended, if enough members have confirmed one.
    pub(super) final_size: Option<u64>,
    /// The files that were counted, with their sizes in bytes.
    pub(super) files: BTreeMap<String, u64>,
    /// The log size and the records in these files.
    pub(super) saved: RecordCounts,
    /// The counts that each member reported at the last download from it.
    pub(super) fetched: BTreeMap<String, RecordCounts>,
}

pub(super) fn path(folder: &Path, epoch: u32) -> PathBuf {
    folder.join(format!("{epoch:04}.json"))
}

impl CachedEpochSummary {
    /// Reads the summary. Returns an empty one if the file is missing or unreadable.
    pub(super) fn read(folder: &Path, epoch: u32) -> Self {
        checked_json::read(&path(folder, epoch)).unwrap_or_default()
    }

    pub(super) fn write(&self, folder: &Path, epoch: u32) -> Result<(), Error> {
        if *self == Self::read(folder, epoch) {
            return Ok(());
        }
        checked_json::write(&path(folder, epoch), self)
    }
}
