//! Verdicts for which no proof can be made, and how many of them the operators have accepted as lost.

use std::fmt;
use std::path::Path;

use fairpost_common::atomic_file;
use fairpost_node::host::proof_loss::ProofLoss;
use fairpost_node::telemetry::cluster_health::AlarmKind;
use fairpost_proto::ids::Timestamp;
use serde::Serialize;

use super::Error;
use super::inventory::Inventory;
use crate::cluster::Cluster;
use crate::status;

/// Lets `backup verify` know the acknowledgement offline.
const ACKNOWLEDGED_LOSS_FILE: &str = "acknowledged-loss";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LostProofs {
    /// Verdicts within the retention period that have no quorum certificate in any file.
    pub count: u64,
    /// How many the acknowledgement of the alarm `proofs-lost` covers.
    pub acknowledged: u64,
    /// Verdicts whose token the cluster can still make. They are not lost.
    pub awaiting_token: u64,
    #[serde(skip)]
    until: u64,
}

impl LostProofs {
    /// `lost_times` has the time of each verdict without a proof. The operators have acknowledged at most `count` of
    /// them, up to the Unix time `until`.
    fn new(lost_times: &[Timestamp], ProofLoss { count, until }: ProofLoss) -> Self {
        let covered = lost_times.iter().filter(|time| time.seconds() <= until).count() as u64;
        Self { count: lost_times.len() as u64, acknowledged: covered.min(count), awaiting_token: 0, until }
    }

    /// Counts the inventory's lost proofs, and asks the cluster how many of them are acknowledged.
    pub(crate) async fn fetch(cluster: &Cluster, inventory: &Inventory<'_>) -> Self {
        let lost_times = inventory.unprovable_verdict_times(fairpost::now());
        let report = if lost_times.is_empty() { None } else { Box::pin(status::report(cluster)).await.ok() };
        let accepted_loss = report.and_then(|report| {
            let acknowledgement = report
                .acknowledged
                .iter()
                .find(|acknowledgement| acknowledgement.alarm == AlarmKind::ProofsLost.name())?;
            Some(ProofLoss::parse(&acknowledgement.comment))
        });
        Self {
            awaiting_token: inventory.count_awaiting_token(fairpost::now()),
            ..Self::new(&lost_times, accepted_loss.unwrap_or_default())
        }
    }

    pub(super) fn read(folder: &Path, inventory: &Inventory<'_>) -> Self {
        let accepted_loss = ProofLoss::parse(
            &std::fs::read_to_string(folder.join(ACKNOWLEDGED_LOSS_FILE)).unwrap_or_default(),
        );
        let now = fairpost::now();
        Self {
            awaiting_token: inventory.count_awaiting_token(now),
            ..Self::new(&inventory.unprovable_verdict_times(now), accepted_loss)
        }
    }

    /// Saves the acknowledged number of lost proofs and its cut-off time, for offline verification.
    pub(super) fn store(self, folder: &Path) -> Result<Self, Error> {
        let accepted_loss = ProofLoss { count: self.acknowledged, until: self.until };
        let (path, text) = (folder.join(ACKNOWLEDGED_LOSS_FILE), format!("{accepted_loss}\n"));
        if self.acknowledged > 0 || path.exists() {
            atomic_file::write(&path, text.as_bytes()).map_err(|source| Error::Io { path, source })?;
        }
        Ok(self)
    }

    pub const fn is_alarming(self) -> bool {
        self.count > self.acknowledged
    }
}

/// Writes a line for the verdicts that await a token, and one for those without a proof, if there are any.
impl fmt::Display for LostProofs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.awaiting_token > 0 {
            writeln!(
                f,
                "{} verdicts have their votes, but no token yet: the cluster makes it when the sender or the \
                 recipient asks again",
                self.awaiting_token
            )?;
        }
        match self.count {
            0 => Ok(()),
            count if self.is_alarming() => writeln!(
                f,
                "{count} verdicts have NO PROOF: their votes are gone. Keep all backups, leave old data directories \
                 where they are, and see docs/operating/runbooks-lost-records.md"
            ),
            count => writeln!(f, "{count} verdicts have no proof; the operators have acknowledged that loss"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_verdicts_are_not_acknowledged() {
        let verdict_times = [10, 20].map(|seconds| Timestamp::from_seconds(seconds).unwrap());
        let is_alarming =
            |count, until| LostProofs::new(&verdict_times, ProofLoss { count, until }).is_alarming();
        assert_eq!([is_alarming(2, 20), is_alarming(100, 19), is_alarming(1, 20)], [false, true, true]);
    }
}
