//! The audit report.

use fairpost_api::v1::Blames;
use fairpost_proto::misconduct::Misconduct;
use fairpost_proto::trust::Trust;
use serde::Serialize;

use super::compare::{LogComparison, LogDivergence, ProvenMisconduct, add_conviction};
use super::fetch::FetchedLogs;
use crate::backup::LostProofs;
use crate::backup::inventory::Inventory;
use crate::cluster::{Cluster, MemberResponse};
use crate::evidence::{self, IncompleteEpoch, StoredEpochSize};
use crate::misbehavior;

/// Version of the JSON schema.
const VERSION: u32 = 1;

/// The overall result of an audit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum AuditResult {
    /// All logs are valid and agree.
    Clean,
    /// The compared logs are valid and agree, but some could not be fetched or compared, an epoch is incomplete, or no
    /// log was freshly fetched.
    Incomplete,
    /// A log is invalid, nodes contradict each other, or misconduct is proven.
    Invalid,
    /// No server answered.
    Unreached,
}

impl AuditResult {
    pub const fn exit_code(self) -> u8 {
        match self {
            Self::Clean => 0,
            Self::Incomplete => 2,
            Self::Invalid => 4,
            Self::Unreached => 75,
        }
    }
}

/// Serialised, the JSON form of `fairpostctl audit`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Report {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// The cluster's id.
    pub cluster: String,
    pub state: AuditResult,
    /// The newest epoch that was audited.
    #[serde(flatten)]
    pub newest: AuditedEpoch,
    /// The other audited epochs, newest first.
    pub earlier_epochs: Vec<AuditedEpoch>,
    /// The epochs that were to be audited, and are missing or end early.
    pub incomplete_epochs: Vec<IncompleteEpoch>,
    /// Such epochs whose loss the operators have acknowledged.
    pub acknowledged_gaps: Vec<IncompleteEpoch>,
    /// The epochs that were not asked for, because an epoch or files were named.
    pub skipped_epochs: Vec<u32>,
    /// Proven misconduct, from all epochs.
    pub convicted: Vec<ProvenMisconduct>,
    /// The nodes' accusations against members; null if no node was queried.
    pub blames: Option<Vec<misbehavior::MisbehaviorRecord>>,
    /// Null if no node was queried.
    pub lost_proofs: Option<LostProofs>,
}

/// The audit result for one epoch.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct AuditedEpoch {
    pub epoch: u32,
    /// The size up to which all logs were compared, which is that of the shortest log.
    pub compared_size: u64,
    pub logs: Vec<AuditedLog>,
    /// Verdict records that supplement or replace the logs.
    pub records: Vec<RecordFileResult>,
    /// Current members that have no copy of the epoch.
    pub not_held_by: Vec<String>,
    /// Nodes whose logs could not be fetched.
    pub missing: Vec<MissingLog>,
    /// Where the logs diverge.
    pub partings: Vec<LogDivergence>,
    /// How many entries differ between logs.
    pub parted_entries: u64,
}

/// One member's verdict records of an epoch.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RecordFileResult {
    /// The name of the node or of the file.
    pub name: String,
    /// How many are valid, up to the first problem.
    pub records: u64,
    /// Whether they stand in for the epoch's log.
    pub replaces_log: bool,
    /// The first problem found; null if there is none.
    pub problem: Option<String>,
}

/// The audit result for one log.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct AuditedLog {
    /// The name of the node or of the file.
    pub name: String,
    /// How many leaves it lags behind the longest log.
    pub behind: u64,
    /// Whether it could not be compared, because no log that starts earlier reaches its start.
    pub apart: bool,
    /// When the file was written, if an earlier audit left it in the directory; null if it was freshly fetched.
    pub kept_since: Option<String>,
    /// The result of `fairpostctl evidence verify` for this log.
    pub verification: evidence::VerificationReport,
}

/// A server whose log could not be fetched.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct MissingLog {
    pub node: String,
    pub reason: String,
}

impl AuditedLog {
    pub(super) const fn new(name: String, verification: evidence::VerificationReport) -> Self {
        Self { name, behind: 0, apart: false, kept_since: None, verification }
    }

    /// The number of leaves; 0 if the log could not be read at all.
    pub(crate) fn size(&self) -> u64 {
        self.verification.log.as_ref().map_or(0, |log| log.size)
    }
}

impl AuditedEpoch {
    /// Builds an epoch's result. In the report, a log that could not be compared is `apart`, a file reused from an
    /// earlier audit is `kept`, and divergences are `partings`.
    pub(super) fn new(
        fetched: &FetchedLogs,
        mut logs: Vec<AuditedLog>,
        records: Vec<RecordFileResult>,
        comparison: LogComparison,
    ) -> Self {
        let longest = logs.iter().map(AuditedLog::size).max().unwrap_or_default();
        for log in &mut logs {
            log.behind = longest.saturating_sub(log.size());
            log.apart = comparison.uncompared_logs.contains(&log.name);
            let reused_file = fetched.kept.iter().find(|(node, _)| *node == log.name);
            log.kept_since = reused_file.map(|(_, since)| since.to_string());
        }
        Self {
            epoch: fetched.epoch,
            compared_size: logs.iter().map(AuditedLog::size).min().unwrap_or_default(),
            logs,
            records,
            not_held_by: fetched.not_held_by.clone(),
            missing: fetched.missing.clone(),
            partings: comparison.divergences,
            parted_entries: comparison.diverged_entries,
        }
    }

    /// Describes what is missing from a fetched past epoch, if anything.
    pub(super) fn gap(&self, trust: &Trust, fetched: &FetchedLogs) -> Option<IncompleteEpoch> {
        let past_epoch = fetched.past_epoch.as_ref()?;
        let size = self.logs.iter().map(AuditedLog::size).max();
        let replaces_log = self.records.iter().any(|records| records.replaces_log);
        let gap = StoredEpochSize {
            log_size: size,
            records_replace_log: replaces_log,
            final_size: past_epoch.final_size,
        }
        .gap(trust, self.epoch);
        let reason = "the members have only part of this epoch's log".to_owned();
        gap.or(past_epoch.is_partial.then_some(IncompleteEpoch { epoch: self.epoch, reason }))
    }

    /// Whether all files are valid, and no entry differs between the logs (`parted_entries`).
    fn is_valid(&self) -> bool {
        self.logs.iter().all(|log| log.verification.valid)
            && self.records.iter().all(|records| records.problem.is_none())
            && self.parted_entries == 0
    }

    /// Whether every log was fetched and compared (not `apart`), and not all were left by an earlier audit
    /// (`kept_since`).
    fn is_complete(&self) -> bool {
        let is_stale = !self.logs.is_empty() && self.logs.iter().all(|log| log.kept_since.is_some());
        !is_stale && self.missing.is_empty() && self.logs.iter().all(|log| !log.apart)
    }

    fn is_cluster_unreachable(&self) -> bool {
        self.logs.is_empty()
            && self.records.is_empty()
            && self.not_held_by.is_empty()
            && !self.missing.is_empty()
    }
}

impl Report {
    /// `epochs` must be sorted newest first.
    pub(super) fn new(
        trust: &Trust,
        epochs: Vec<AuditedEpoch>,
        gaps: Vec<IncompleteEpoch>,
        convictions: Vec<ProvenMisconduct>,
    ) -> Self {
        let is_skipped = |number: &u32| epochs.iter().all(|epoch| epoch.epoch != *number);
        let skipped_epochs = (0..=trust.view().epoch()).filter(is_skipped).collect();
        let mut epochs = epochs.into_iter();
        let mut convicted = Vec::new();
        convictions.into_iter().for_each(|conviction| add_conviction(&mut convicted, conviction));
        let mut report = Self {
            version: VERSION,
            cluster: trust.cluster().to_string(),
            state: AuditResult::Clean,
            newest: epochs.next().unwrap_or_default(),
            earlier_epochs: epochs.collect(),
            incomplete_epochs: gaps,
            acknowledged_gaps: Vec::new(),
            skipped_epochs,
            convicted,
            blames: None,
            lost_proofs: None,
        };
        report.update_state();
        report
    }

    /// The epochs that were audited, the latest first.
    pub(crate) fn epochs(&self) -> impl Iterator<Item = &AuditedEpoch> {
        std::iter::once(&self.newest).chain(&self.earlier_epochs)
    }

    /// Adds the nodes' accusations. A valid proof among them convicts just like one found in the logs.
    pub fn blame(
        &mut self,
        trust: &Trust,
        responses: &[MemberResponse<Blames>],
        proofs: &[(String, Misconduct)],
    ) {
        self.blames = Some(misbehavior::Report::new(trust.view(), responses).blames);
        for (node, proof) in proofs {
            let found_in = format!("the data stored on {node}");
            if let Some(convicted) = ProvenMisconduct::of(trust, proof, &found_in) {
                add_conviction(&mut self.convicted, convicted);
            }
        }
        self.update_state();
    }

    /// Counts the verdicts that no member can prove, and sets the acknowledged gaps apart.
    pub async fn count_lost_proofs(&mut self, cluster: &Cluster, fetched: &[FetchedLogs]) {
        let files = fetched.iter().flat_map(|epoch| &epoch.sources).map(|source| &source.path);
        if !self.incomplete_epochs.is_empty() {
            let acknowledged_epochs = evidence::acknowledged_epochs(cluster).await;
            self.acknowledged_gaps.extend(
                self.incomplete_epochs.extract_if(.., |gap| acknowledged_epochs.contains_key(&gap.epoch)),
            );
        }
        match Inventory::from_files(&cluster.trust, files) {
            Ok((inventory, _)) => self.lost_proofs = Some(LostProofs::fetch(cluster, &inventory).await),
            Err(error) => self.incomplete_epochs.push(IncompleteEpoch {
                epoch: self.newest.epoch,
                reason: format!("its lost proofs were not counted: TMPDIR {error}"),
            }),
        }
        self.update_state();
    }

    fn update_state(&mut self) {
        self.state = if !self.epochs().all(AuditedEpoch::is_valid) || !self.convicted.is_empty() {
            AuditResult::Invalid
        } else if self.epochs().all(AuditedEpoch::is_cluster_unreachable) {
            AuditResult::Unreached
        } else if !self.epochs().all(AuditedEpoch::is_complete)
            || !self.incomplete_epochs.is_empty()
            || self.lost_proofs.is_some_and(LostProofs::is_alarming)
        {
            AuditResult::Incomplete
        } else {
            AuditResult::Clean
        };
    }
}
