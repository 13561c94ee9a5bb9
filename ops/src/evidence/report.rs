//! The report of a log's verification.

use fairpost_proto::evidence_log::{CheckKind, Finding, Findings, VerificationResult};
use fairpost_proto::ids::Verdict;
use fairpost_proto::trust::Trust;
use serde::Serialize;

/// The version of the JSON form.
const VERSION: u32 = 1;

/// Serialised, the JSON form of `fairpostctl evidence verify`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct VerificationReport {
    /// Version of this form: 1.
    pub version: u32,
    /// Whether nothing in it is wrong.
    pub valid: bool,
    /// Why the file was not read to its end, if it was not.
    pub problem: Option<String>,
    /// The file's epoch, if it was not verified because the trust file is older.
    pub needs_epoch: Option<u32>,
    /// The trusted cluster's id.
    pub cluster: String,
    /// What the file is of; null if it was not read at all.
    pub log: Option<VerifiedLogSummary>,
    /// What was checked.
    pub checked: Vec<PerCheckStatistics>,
    /// How many findings there are.
    pub findings_count: u64,
    /// The first of them.
    pub findings: Vec<ReportedProblem>,
    /// How many notes there are.
    pub notes_count: u64,
    /// The first of them: what is noteworthy, and not wrong.
    pub notes: Vec<ReportedProblem>,
}

/// What a file is of.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct VerifiedLogSummary {
    pub node: String,
    /// The epoch of the view.
    pub epoch: u32,
    /// Size of the log before the first entry in the file.
    pub from_size: u64,
    /// Size of the log after the last.
    pub size: u64,
    pub root: String,
    /// Sequence of the last entry.
    pub sequence: u64,
    /// Its time; null if there is none.
    pub time: Option<String>,
    /// The newest log in the file that a quorum has signed.
    pub vouched: Option<Checkpoint>,
    pub exchanges: u64,
    /// Of them, by their last leaf.
    pub released: u64,
    pub withdrawn: u64,
    pub refused: u64,
    pub expired: u64,
    /// Exchanges whose last leaf has neither the votes of a quorum nor a token in the file.
    pub open: u64,
    /// Leaves of later rounds.
    pub later_rounds: u64,
    /// Leaves whose signed statements were dropped, as the view lets them.
    pub dropped: u64,
    /// Of them, those for which nothing signed speaks: the node's word alone.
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

/// What was checked, and how many.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct PerCheckStatistics {
    /// The check, in a word.
    pub check: &'static str,
    /// How many things were looked at.
    pub count: u64,
    /// What they are.
    pub what: &'static str,
    /// How many of the first findings are of this check.
    pub findings: u64,
}

/// A finding.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ReportedProblem {
    pub check: &'static str,
    /// The entry's sequence, where that is known.
    pub sequence: Option<u64>,
    /// The leaf's index in the log.
    pub index: Option<u64>,
    pub exchange: Option<String>,
    /// What was expected, and what found.
    pub problem: String,
}

/// A finding, as a line of a report.
fn line(finding: &Finding) -> ReportedProblem {
    ReportedProblem {
        check: finding.check.word(),
        sequence: finding.mark.sequence,
        index: finding.mark.index,
        exchange: finding.mark.exchange.map(|exchange| exchange.to_string()),
        problem: finding.problem.clone(),
    }
}

/// Findings, as lines of a report.
pub(crate) fn findings(findings: &Findings) -> Vec<ReportedProblem> {
    findings.first.iter().map(line).collect()
}

impl VerificationReport {
    /// Of a file that is no evidence log of this cluster.
    pub fn unreadable(trust: &Trust, problem: String) -> Self {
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

    /// Why it is not valid, in one line; none if it is.
    pub fn first_problem(&self) -> Option<String> {
        self.problem.clone().or_else(|| Some(self.findings.first()?.problem.clone()))
    }

    /// Of a log that was verified, and was read up to a problem, or to its end.
    pub fn new(trust: &Trust, verified: &VerificationResult, problem: Option<String>) -> Self {
        let valid = problem.is_none() && verified.findings.count == 0;
        Self {
            valid,
            problem,
            log: Some(VerifiedLogSummary::of(verified)),
            checked: checked(verified),
            findings_count: verified.findings.count,
            findings: findings(&verified.findings),
            notes_count: verified.notes.count,
            notes: findings(&verified.notes),
            ..Self::unreadable(trust, String::new())
        }
    }
}

impl VerifiedLogSummary {
    fn of(verified: &VerificationResult) -> Self {
        let counts = &verified.counts;
        let of = |verdict: Verdict| {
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
            vouched: verified.vouched.map(|vouched| Checkpoint {
                sequence: vouched.sequence,
                size: vouched.size,
                root: vouched.root.to_string(),
                members: vouched.members,
            }),
            exchanges: counts.exchanges,
            released: of(Verdict::Released),
            withdrawn: of(Verdict::Withdrawn),
            refused: of(Verdict::Refused),
            expired: of(Verdict::Expired),
            open: counts.open,
            later_rounds: counts.later_rounds,
            dropped: counts.dropped,
            unproven: counts.unproven,
        }
    }
}

fn checked(verified: &VerificationResult) -> Vec<PerCheckStatistics> {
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
    let rows = rows.map(|(check, count, what)| {
        let findings = verified.findings.first.iter().filter(|finding| finding.check == check).count();
        PerCheckStatistics { check: check.word(), count, what, findings: findings as u64 }
    });
    rows.into()
}
