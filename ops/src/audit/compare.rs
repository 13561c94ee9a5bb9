//! Compares logs to find where they diverge and who equivocated.

use std::sync::Arc;

use fairpost_proto::ids::{Digest, KeyId};
use fairpost_proto::misconduct::{self, Culprit, Equivocation, Misconduct, VerifiedMisconduct};
use fairpost_proto::trust::Trust;
use serde::Serialize;

use super::log_reader::AuditedEntry;
use super::vote_equivocation::{ConflictingVoteDetector, holds};

/// Maximum number of divergences in the report.
const SHOWN: usize = 20;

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
    pub fn of(trust: &Trust, proof: &Misconduct, found_in: &str) -> Option<Self> {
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
        // A member's name is a name in a view, and no path.
        let safe = |char: char| if char.is_ascii_alphanumeric() || char == '-' { char } else { '_' };
        let name: String = name.chars().map(safe).collect();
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
    pub(super) partings: Vec<LogDivergence>,
    pub(super) parted_entries: u64,
    pub(super) convicted: Vec<ProvenMisconduct>,
    /// Logs that could not be compared, because no log that starts earlier reaches their start.
    pub(super) apart: Vec<String>,
}

pub(super) struct LogComparator<'t> {
    trust: &'t Trust,
    /// The largest number of distinct versions of any entry so far.
    groups: usize,
    compared: LogComparison,
    /// The starting points of logs that start later than others, held until an earlier log reaches them.
    later: Vec<(String, AuditedEntry)>,
    votes: ConflictingVoteDetector<'t>,
    /// The epoch's quorum size.
    quorum: usize,
}

impl<'t> LogComparator<'t> {
    pub(super) fn new(trust: &'t Trust, epoch: u32) -> Self {
        Self {
            trust,
            groups: 1,
            compared: LogComparison {
                partings: Vec::new(),
                parted_entries: 0,
                convicted: Vec::new(),
                apart: Vec::new(),
            },
            later: Vec::new(),
            votes: ConflictingVoteDetector::new(trust),
            quorum: trust.view_of(epoch).unwrap_or(trust.view()).quorum().q(),
        }
    }

    /// Records the starting point of each log. Those of the earliest logs are compared immediately.
    pub(super) fn begin(&mut self, beginnings: Vec<(String, AuditedEntry)>) {
        let least = beginnings.iter().map(|(_, step)| step.entry.log_size).min();
        let (first, later): (Vec<_>, Vec<_>) =
            beginnings.into_iter().partition(|(_, step)| Some(step.entry.log_size) == least);
        let present: Vec<(&str, &AuditedEntry)> =
            first.iter().map(|(name, step)| (name.as_str(), step)).collect();
        let sequence = present.first().map(|(_, step)| step.entry.sequence).unwrap_or_default();
        self.step(sequence, &present);
        self.later = later;
    }

    /// Compares the logs' entries at `sequence`, and the starting points of the logs that start right after it.
    pub(super) fn step(&mut self, sequence: u64, present: &[(&str, &AuditedEntry)]) {
        let (begun, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.later).into_iter().partition(|(_, begin)| {
                let size = begin.entry.log_size;
                present.iter().any(|(_, step)| step.entry.log_size == size && !step.entry.leaves.is_empty())
            });
        self.later = later;
        let goes_on =
            |begin: &AuditedEntry| present.iter().any(|(_, step)| log_after(step) == log_after(begin));
        let mut all: Vec<(&str, &AuditedEntry)> = present.to_vec();
        // One that goes on from another root has parted from all of these.
        all.extend(
            begun.iter().filter(|(_, begin)| !goes_on(begin)).map(|(name, begin)| (name.as_str(), begin)),
        );
        let present = &all;
        let mut groups: Vec<Vec<(&str, &AuditedEntry)>> = Vec::new();
        for (name, step) in present {
            let same = |group: &Vec<(&str, &AuditedEntry)>| {
                group.first().is_some_and(|(_, other)| is_same(step, other))
            };
            match groups.iter_mut().find(|group| same(group)) {
                Some(group) => group.push((name, step)),
                None => groups.push(vec![(name, step)]),
            }
        }
        if groups.len() > 1 {
            self.compared.parted_entries += 1;
        }
        if groups.len() > self.groups && self.compared.partings.len() < SHOWN {
            self.compared.partings.push(self.parting(sequence, &groups));
        }
        self.groups = self.groups.max(groups.len());
        for group in &groups {
            let acts = self.votes.take(group, self.groups > 1);
            acts.into_iter().for_each(|act| self.convict(act));
        }
    }

    fn parting(&self, sequence: u64, groups: &[Vec<(&str, &AuditedEntry)>]) -> LogDivergence {
        let mut index = None;
        if let [first, second, ..] = groups
            && let (Some((_, one)), Some((_, other))) = (first.first(), second.first())
            && one.entry.first() == other.entry.first()
            && one.entry.leaves != other.entry.leaves
        {
            let mut leaves = one.entry.leaves.iter().zip(&other.entry.leaves);
            let place = leaves.position(|(one, other)| one != other);
            let place = place.unwrap_or(one.entry.leaves.len().min(other.entry.leaves.len()));
            index = Some(one.entry.first().saturating_add(place as u64));
        }
        let groups = groups.iter().filter_map(|group| {
            let entry = &group.first()?.1.entry;
            let mut signers: Vec<KeyId> = group
                .iter()
                .flat_map(|(_, step)| &step.entry.votes)
                .filter(|ballot| {
                    let vote = ballot.vote.payload();
                    (vote.log_size, vote.log_root) == (entry.log_size, entry.log_root)
                        && holds(self.trust, &ballot.vote)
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
        LogDivergence { sequence, index, groups: groups.collect() }
    }

    fn convict(&mut self, act: Equivocation) {
        let proof = Misconduct::new(self.trust.clone(), act);
        if let Some(convicted) = ProvenMisconduct::of(self.trust, &proof, "the logs") {
            add(&mut self.compared.convicted, convicted);
        }
    }

    pub(super) fn finish(mut self) -> LogComparison {
        self.compared.apart = self.later.into_iter().map(|(name, _)| name).collect();
        self.compared
    }
}

/// Adds a conviction, unless the culprit already has one of the same kind.
pub(super) fn add(all: &mut Vec<ProvenMisconduct>, convicted: ProvenMisconduct) {
    let same = |held: &ProvenMisconduct| (&held.culprit, held.kind) == (&convicted.culprit, convicted.kind);
    if !all.iter().any(same) {
        all.push(convicted);
    }
}

fn is_same(one: &AuditedEntry, other: &AuditedEntry) -> bool {
    Arc::ptr_eq(&one.entry, &other.entry)
        || (log_after(one) == log_after(other) && one.entry.leaves == other.entry.leaves)
}

/// Size and root of the log after an entry.
fn log_after(step: &AuditedEntry) -> (u64, Digest) {
    (step.entry.log_size, step.entry.log_root)
}
