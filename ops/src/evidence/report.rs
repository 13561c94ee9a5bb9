//! The report of a log's verification.

use fairpost_proto::evidence_log::{CheckKind, Finding, Findings, VerificationResult};
use fairpost_proto::ids::Verdict;
use fairpost_proto::trust::Trust;
use serde::Serialize;

/// Version of the JSON schema.
const VERSION: u32 = 1;

/// Serialised, the JSON form of `fairpostctl evidence verify`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct VerificationReport {
    /// Version of the JSON schema: 1.
    pub version: u32,
    /// Whether the log was read to its end without findings.
    pub valid: bool,
    /// Why the file was not read to its end, if it was not.
    pub problem: Option<String>,
    /// The file's epoch, if it was not verified because the trust file is older.
    pub needs_epoch: Option<u32>,
    /// The trusted cluster's id.
    pub cluster: String,
    /// A summary of the log; null if the file could not be read at all.
    pub log: Option<VerifiedLogSummary>,
    /// Statistics for each check.
    pub checked: Vec<PerCheckStatistics>,
    /// The total number of findings.
    pub findings_count: u64,
    /// The first few findings.
    pub findings: Vec<ReportedProblem>,
    /// The total number of notes.
    pub notes_count: u64,
    /// The first few notes, which are observations rather than errors.
    pub notes: Vec<ReportedProblem>,
}

/// A summary of the log in a file.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct VerifiedLogSummary {
    pub node: String,
    pub epoch: u32,
    /// Size of the log before the first entry in the file.
    pub from_size: u64,
    /// Size of the log after the last entry.
    pub size: u64,
    pub root: String,
    /// Sequence of the last entry.
    pub sequence: u64,
    /// The time of the last entry; null if there is none.
    pub time: Option<String>,
    /// The latest checkpoint in the file.
    pub vouched: Option<Checkpoint>,
    pub exchanges: u64,
    /// This and the next three fields count exchanges by the verdict of their last leaf.
    pub released: u64,
    pub withdrawn: u64,
    pub refused: u64,
    pub expired: u64,
    /// Exchanges whose last leaf has neither the votes of a quorum nor a token in the file.
    pub open: u64,
    /// Leaves of later rounds.
    pub later_rounds: u64,
    /// Leaves whose signed statements were dropped, as the view's retention period allows.
    pub dropped: u64,
    /// Dropped leaves that no signature covers, so that the node could have forged them.
    pub unproven: u64,
}

/// A log size and root that a quorum has signed.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Checkpoint {
    /// Sequence of its last entry.
    pub sequence: u64,
    pub size: u64,
    pub root: String,
    /// How many members signed it.
    pub members: usize,
}

/// Statistics for one kind of check.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PerCheckStatistics {
    /// The name of the check.
    pub check: &'static str,
    /// How many items were checked.
    pub count: u64,
    /// A description of what was verified.
    pub what: &'static str,
    /// How many of the listed findings come from this check.
    pub findings: u64,
}

/// A finding or a note.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ReportedProblem {
    pub check: &'static str,
    /// The entry's sequence, where that is known.
    pub sequence: Option<u64>,
    /// The leaf's index in the log.
    pub index: Option<u64>,
    pub exchange: Option<String>,
    /// What was expected, and what was found.
    pub problem: String,
}

/// Converts a finding for the report: the check's name (`word`), and the position in the log (`mark`).
fn reported_problem(finding: &Finding) -> ReportedProblem {
    ReportedProblem {
        check: finding.check.word(),
        sequence: finding.mark.sequence,
        index: finding.mark.index,
        exchange: finding.mark.exchange.map(|exchange| exchange.to_string()),
        problem: finding.problem.clone(),
    }
}

/// Converts the retained findings for the report.
pub(crate) fn findings(findings: &Findings) -> Vec<ReportedProblem> {
    findings.first.iter().map(reported_problem).collect()
}

impl VerificationReport {
    /// The report for a file that is not an evidence log of this cluster.
    pub(crate) fn unreadable(trust: &Trust, problem: String) -> Self {
        Self {
            version: VERSION,
            valid: false,
            problem: Some(problem),
            needs_epoch: None,
            cluster: trust.cluster().to_string(),
            log: None,
            checked: Vec::new(),
            findings_count: 0,
            findings: Vec::new(),
            notes_count: 0,
            notes: Vec::new(),
        }
    }

    /// The first reason why the log is invalid, in one line; `None` if it is valid.
    pub(crate) fn first_problem(&self) -> Option<String> {
        self.problem.clone().or_else(|| Some(self.findings.first()?.problem.clone()))
    }

    /// The report for a log that was verified up to `problem`, or to its end.
    pub(crate) fn new(trust: &Trust, verified: &VerificationResult, problem: Option<String>) -> Self {
        let valid = problem.is_none() && verified.findings.count == 0;
        Self {
            valid,
            problem,
            log: Some(VerifiedLogSummary::of(verified)),
            checked: check_statistics(verified),
            findings_count: verified.findings.count,
            findings: findings(&verified.findings),
            notes_count: verified.notes.count,
            notes: findings(&verified.notes),
            ..Self::unreadable(trust, String::new())
        }
    }
}

impl VerifiedLogSummary {
    /// Summarizes a verified log. `vouched` is its last checkpoint, and `open` counts the exchanges with neither a
    /// quorum certificate nor a token. `dropped` counts leaves with erased evidence, and `unproven` those that no
    /// signature covers.
    fn of(verified: &VerificationResult) -> Self {
        let counts = &verified.counts;
        let count_of = |verdict: Verdict| {
            counts.verdicts.get(usize::from(verdict.code()) - 1).copied().unwrap_or_default()
        };
        Self {
            node: verified.header.node.clone(),
            epoch: verified.header.epoch,
            from_size: verified.header.log.size(),
            size: verified.log.size(),
            root: verified.log.root().to_string(),
            sequence: verified.sequence,
            time: (counts.entries > 0).then(|| verified.time.to_string()),
            vouched: verified.vouched.map(|checkpoint| Checkpoint {
                sequence: checkpoint.sequence,
                size: checkpoint.size,
                root: checkpoint.root.to_string(),
                members: checkpoint.members,
            }),
            exchanges: counts.exchanges,
            released: count_of(Verdict::Released),
            withdrawn: count_of(Verdict::Withdrawn),
            refused: count_of(Verdict::Refused),
            expired: count_of(Verdict::Expired),
            open: counts.open,
            later_rounds: counts.later_rounds,
            dropped: counts.dropped,
            unproven: counts.unproven,
        }
    }
}

fn check_statistics(verified: &VerificationResult) -> Vec<PerCheckStatistics> {
    let counts = &verified.counts;
    let rows = [
        (CheckKind::Order, counts.entries, "entries and their timestamps are in order"),
        (CheckKind::Tree, counts.leaves, "leaves hash to the sizes and roots in the entries"),
        (CheckKind::Votes, counts.votes, "votes are signed by members, for exactly these leaves"),
        (
            CheckKind::Statements,
            counts.nros + counts.evidence,
            "signed statements were valid when they were logged",
        ),
        (
            CheckKind::Acknowledgements,
            counts.acknowledgements,
            "acknowledgements of later rounds are signed by members",
        ),
        (CheckKind::Token, counts.tokens, "tokens are the cluster's signatures on their verdicts"),
        (CheckKind::Once, counts.exchanges, "exchanges are decided once"),
        (CheckKind::End, 1, "trailer matches the preceding records"),
    ];
    let rows = rows.map(|(check, count, description)| {
        let findings = verified.findings.first.iter().filter(|finding| finding.check == check).count();
        PerCheckStatistics { check: check.word(), count, what: description, findings: findings as u64 }
    });
    rows.into()
}
