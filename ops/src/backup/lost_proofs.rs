//! Verdicts for which no proof can be made, and how many of them the operators have accepted as lost.

use std::fmt;
use std::path::Path;

use fairpost_node::keys::atomic_file;
use fairpost_node::telemetry::cluster_health::{AlarmKind, leading_number};
use serde::Serialize;

use super::Error;
use super::inventory::Inventory;
use crate::cluster::Cluster;
use crate::{operator, status};

/// Lets `backup verify` know the acknowledgement offline.
const FILE: &str = "acknowledged-loss";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LostProofs {
    /// Verdicts within the retention period that have no quorum certificate in any file.
    pub count: u64,
    /// How many the acknowledgement of the alarm `proofs-lost` covers.
    pub acknowledged: u64,
}

impl LostProofs {
    pub(crate) async fn ask(cluster: &Cluster, inventory: &Inventory<'_>) -> Self {
        let count = inventory.unprovable(operator::now());
        let report = if count > 0 { Box::pin(status::report(cluster)).await.ok() } else { None };
        let mut all = report.iter().flat_map(|report| &report.acknowledged);
        let known = all.find(|known| known.alarm == AlarmKind::ProofsLost.word());
        Self { count, acknowledged: known.map_or(0, |known| leading_number(&known.comment)) }
    }

    pub(super) fn read(folder: &Path, inventory: &Inventory<'_>) -> Self {
        let acknowledged = leading_number(&std::fs::read_to_string(folder.join(FILE)).unwrap_or_default());
        Self { count: inventory.unprovable(operator::now()), acknowledged }
    }

    pub(super) fn store(self, folder: &Path) -> Result<Self, Error> {
        let (path, text) = (folder.join(FILE), format!("{} proofs\n", self.acknowledged));
        if self.acknowledged > 0 || path.exists() {
            atomic_file::write(&path, text.as_bytes()).map_err(|source| Error::Io { path, source })?;
        }
        Ok(self)
    }

    pub const fn is_alarming(self) -> bool {
        self.count > self.acknowledged
    }
}

/// A line, unless there are none.
impl fmt::Display for LostProofs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            0 => Ok(()),
            count if self.is_alarming() => writeln!(
                f,
                "{count} verdicts have NO PROOF: keep all backups and old data directories, and see \
                 docs/operating/runbooks-storage.md#proofs-are-lost"
            ),
            count => writeln!(f, "{count} verdicts have no proof; the operators have acknowledged that loss"),
        }
    }
}
