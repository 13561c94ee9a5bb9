//! Compares logs to find where they diverge and who equivocated.

use std::sync::Arc;

use fairpost_proto::ids::{Digest, KeyId};
use fairpost_proto::misconduct::{self, Culprit, Equivocation, Misconduct, VerifiedMisconduct};
use fairpost_proto::trust::Trust;
use serde::Serialize;

use super::log_reader::AuditedEntry;
use super::vote_equivocation::{ConflictingVoteDetector, is_valid_vote};

/// Maximum number of divergences in the report.
const MAX_REPORTED_DIVERGENCES: usize = 20;

/// The position at which logs start to differ.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct LogDivergence {
    /// The first entry that differs.
    pub sequence: u64,
    /// Index of the first leaf that differs, if the entries start at the same index and their leaves differ.
    pub index: Option<u64>,
    /// The logs, grouped by their version of the entry.
    pub groups: Vec<AgreeingLogGroup>,
}

/// Logs that agree with each other at a divergence.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct AgreeingLogGroup {
    pub logs: Vec<String>,
    /// The log size after the diverging entry.
    pub size: u64,
    pub root: String,
    /// How many members signed this root, according to the votes in these logs.
    pub signed_by: usize,
    /// Whether the signers form a quorum.
    pub quorum: bool,
}

/// A culprit, with the proof of its misconduct.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ProvenMisconduct {
    /// The member, or a number of members.
    pub culprit: String,
    /// The kind of equivocation: "leaves", "roots", "entries" or "tokens".
    pub kind: &'static str,
    /// What the two conflicting statements are about.
    pub subject: String,
    /// The first statement.
    pub first: String,
    /// The second statement.
    pub second: String,
    /// Where the proof was found.
    pub found_in: String,
    /// The file that the proof was written to.
    pub file: Option<String>,
    #[serde(skip)]
    pub proof: Vec<u8>,
    /// The stem of the proof's file name.
    #[serde(skip)]
    pub stem: String,
}

impl ProvenMisconduct {
    /// Verifies `proof` against `trust`. Returns `None` if it convicts nobody.
    pub(crate) fn of(trust: &Trust, proof: &Misconduct, found_in: &str) -> Option<Self> {
        let VerifiedMisconduct { culprit, subject, first, second } = misconduct::verify(proof, trust).ok()?;
        let kind = match &proof.act {
            Equivocation::Leaves(_) => "leaves",
            Equivocation::Roots(_) => "roots",
            Equivocation::Entries(_) => "entries",
            Equivocation::Tokens(_) => "tokens",
        };
        let name = match &culprit {
            Culprit::Member { name, .. } => name.clone(),
            Culprit::Members { .. } => "members".to_owned(),
        };
        // A member's name may contain characters that are unsafe in a file name.
        let sanitize = |char: char| if char.is_ascii_alphanumeric() || char == '-' { char } else { '_' };
        let name: String = name.chars().map(sanitize).collect();
        Some(Self {
            culprit: culprit.to_string(),
            kind,
            subject,
            first,
            second,
            found_in: found_in.to_owned(),
            file: None,
            proof: proof.to_bytes(),
            stem: format!("{name}-{kind}"),
        })
    }
}

/// The result of comparing logs.
pub(super) struct LogComparison {
    pub(super) divergences: Vec<LogDivergence>,
    pub(super) diverged_entries: u64,
    pub(super) convicted: Vec<ProvenMisconduct>,
    /// Logs that could not be compared, because no log that starts earlier reaches their start.
    pub(super) uncompared_logs: Vec<String>,
}

pub(super) struct LogComparator<'t> {
    trust: &'t Trust,
    /// The largest number of distinct versions of any entry so far.
    most_versions_of_an_entry: usize,
    comparison: LogComparison,
    /// The starting points of logs that start later than others, held until an earlier log reaches them.
    log_starts_awaiting_comparison: Vec<(String, AuditedEntry)>,
    vote_conflict_detector: ConflictingVoteDetector<'t>,
    /// The epoch's quorum size.
    quorum: usize,
}

impl<'t> LogComparator<'t> {
    pub(super) fn new(trust: &'t Trust, epoch: u32) -> Self {
        Self {
            trust,
            most_versions_of_an_entry: 1,
            comparison: LogComparison {
                divergences: Vec::new(),
                diverged_entries: 0,
                convicted: Vec::new(),
                uncompared_logs: Vec::new(),
            },
            log_starts_awaiting_comparison: Vec::new(),
            vote_conflict_detector: ConflictingVoteDetector::new(trust),
            quorum: trust.view_of(epoch).unwrap_or(trust.view()).quorum().q(),
        }
    }

    /// Records the starting point of each log. Those of the earliest logs are compared immediately.
    pub(super) fn add_log_starts(&mut self, starts: Vec<(String, AuditedEntry)>) {
        let min_size = starts.iter().map(|(_, audited)| audited.entry.log_size).min();
        let (earliest_starts, log_starts_awaiting_comparison): (Vec<_>, Vec<_>) =
            starts.into_iter().partition(|(_, audited)| Some(audited.entry.log_size) == min_size);
        let entries: Vec<(&str, &AuditedEntry)> =
            earliest_starts.iter().map(|(name, audited)| (name.as_str(), audited)).collect();
        let sequence = entries.first().map(|(_, audited)| audited.entry.sequence).unwrap_or_default();
        self.compare_entries(sequence, &entries);
        self.log_starts_awaiting_comparison = log_starts_awaiting_comparison;
    }

    /// Compares the logs' entries at `sequence`, and the starting points of the logs that start right after it.
    pub(super) fn compare_entries(&mut self, sequence: u64, entries: &[(&str, &AuditedEntry)]) {
        let (reached_starts, log_starts_awaiting_comparison): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.log_starts_awaiting_comparison).into_iter().partition(|(_, start)| {
                let size = start.entry.log_size;
                entries
                    .iter()
                    .any(|(_, audited)| audited.entry.log_size == size && !audited.entry.leaves.is_empty())
            });
        self.log_starts_awaiting_comparison = log_starts_awaiting_comparison;
        let continues_a_log = |start: &AuditedEntry| {
            entries.iter().any(|(_, audited)| size_and_root_after(audited) == size_and_root_after(start))
        };
        let mut entries_and_starts: Vec<(&str, &AuditedEntry)> = entries.to_vec();
        // A log that starts from another root has diverged from all the logs that reach its start.
        entries_and_starts.extend(
            reached_starts
                .iter()
                .filter(|(_, start)| !continues_a_log(start))
                .map(|(name, start)| (name.as_str(), start)),
        );
        let entries = &entries_and_starts;
        let mut groups: Vec<Vec<(&str, &AuditedEntry)>> = Vec::new();
        for (name, audited) in entries {
            let has_same_entry = |group: &Vec<(&str, &AuditedEntry)>| {
                group.first().is_some_and(|(_, other)| is_same_entry(audited, other))
            };
            match groups.iter_mut().find(|group| has_same_entry(group)) {
                Some(group) => group.push((name, audited)),
                None => groups.push(vec![(name, audited)]),
            }
        }
        if groups.len() > 1 {
            self.comparison.diverged_entries += 1;
        }
        if groups.len() > self.most_versions_of_an_entry
            && self.comparison.divergences.len() < MAX_REPORTED_DIVERGENCES
        {
            self.comparison.divergences.push(self.describe_divergence(sequence, &groups));
        }
        self.most_versions_of_an_entry = self.most_versions_of_an_entry.max(groups.len());
        for group in &groups {
            let equivocations =
                self.vote_conflict_detector.index_votes(group, self.most_versions_of_an_entry > 1);
            equivocations.into_iter().for_each(|equivocation| self.convict(equivocation));
        }
    }

    fn describe_divergence(&self, sequence: u64, groups: &[Vec<(&str, &AuditedEntry)>]) -> LogDivergence {
        let mut first_differing_leaf = None;
        if let [first, second, ..] = groups
            && let (Some((_, one)), Some((_, other))) = (first.first(), second.first())
            && one.entry.first() == other.entry.first()
            && one.entry.leaves != other.entry.leaves
        {
            let mut leaves = one.entry.leaves.iter().zip(&other.entry.leaves);
            let offset = leaves.position(|(one, other)| one != other);
            let offset = offset.unwrap_or(one.entry.leaves.len().min(other.entry.leaves.len()));
            first_differing_leaf = Some(one.entry.first().saturating_add(offset as u64));
        }
        let groups = groups.iter().filter_map(|group| {
            let entry = &group.first()?.1.entry;
            let mut signers: Vec<KeyId> = group
                .iter()
                .flat_map(|(_, audited)| &audited.entry.votes)
                .filter(|ballot| {
                    let vote = ballot.vote.payload();
                    (vote.log_size, vote.log_root) == (entry.log_size, entry.log_root)
                        && is_valid_vote(self.trust, &ballot.vote)
                })
                .map(|ballot| *ballot.vote.signer())
                .collect();
            signers.sort_unstable();
            signers.dedup();
            Some(AgreeingLogGroup {
                logs: group.iter().map(|(name, _)| (*name).to_owned()).collect(),
                size: entry.log_size,
                root: entry.log_root.to_string(),
                signed_by: signers.len(),
                quorum: signers.len() >= self.quorum,
            })
        });
        LogDivergence { sequence, index: first_differing_leaf, groups: groups.collect() }
    }

    fn convict(&mut self, equivocation: Equivocation) {
        let proof = Misconduct::new(self.trust.clone(), equivocation);
        if let Some(convicted) = ProvenMisconduct::of(self.trust, &proof, "the logs") {
            add_conviction(&mut self.comparison.convicted, convicted);
        }
    }

    pub(super) fn finish(mut self) -> LogComparison {
        self.comparison.uncompared_logs =
            self.log_starts_awaiting_comparison.into_iter().map(|(name, _)| name).collect();
        self.comparison
    }
}

/// Adds a conviction, unless the culprit already has one of the same kind.
pub(super) fn add_conviction(convictions: &mut Vec<ProvenMisconduct>, convicted: ProvenMisconduct) {
    let has_same_culprit_and_kind = |existing: &ProvenMisconduct| {
        (&existing.culprit, existing.kind) == (&convicted.culprit, convicted.kind)
    };
    if !convictions.iter().any(has_same_culprit_and_kind) {
        convictions.push(convicted);
    }
}

fn is_same_entry(one: &AuditedEntry, other: &AuditedEntry) -> bool {
    Arc::ptr_eq(&one.entry, &other.entry)
        || (size_and_root_after(one) == size_and_root_after(other) && one.entry.leaves == other.entry.leaves)
}

fn size_and_root_after(audited: &AuditedEntry) -> (u64, Digest) {
    (audited.entry.log_size, audited.entry.log_root)
}
