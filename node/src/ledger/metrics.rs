//! The ledger's metrics.

use fairpost_witness::ledger::{CommandOutcome, LedgerState};
use metrics::{counter, describe_counter, describe_gauge, gauge};

/// The values of the label `outcome`.
const OUTCOMES: [&str; 10] = [
    "decided",
    "too_late",
    "too_early",
    "invalid",
    "not_opened",
    "upgraded",
    "not_upgraded",
    "revoked",
    "not_revoked",
    "under_revoked",
];

pub(crate) fn describe() {
    describe_counter!("fairpost_decisions_total", "Commands applied to this server's ledger, by outcome.");
    for outcome in OUTCOMES {
        counter!("fairpost_decisions_total", "outcome" => outcome).absolute(0);
    }
    describe_gauge!("fairpost_ledger_sequence", "Sequence number of the last entry applied to the ledger.");
    describe_gauge!(
        "fairpost_evidence_log_size",
        "Leaves in the evidence log, the Merkle tree of all verdicts."
    );
}

/// Counts the outcomes of an entry's commands.
pub(crate) fn decided(outcomes: &[CommandOutcome]) {
    for outcome in outcomes {
        let outcome = match outcome {
            CommandOutcome::Decided { .. } => "decided",
            CommandOutcome::TooLate { .. } => "too_late",
            CommandOutcome::TooEarly { .. } => "too_early",
            CommandOutcome::Invalid(_) => "invalid",
            CommandOutcome::RoundRejected(_) => "not_opened",
            CommandOutcome::Upgraded(_) => "upgraded",
            CommandOutcome::NotUpgraded(_) => "not_upgraded",
            CommandOutcome::Revoked(_) => "revoked",
            CommandOutcome::NotRevoked(_) => "not_revoked",
            CommandOutcome::ReliesOnRevoked(_) => "under_revoked",
        };
        counter!("fairpost_decisions_total", "outcome" => outcome).increment(1);
    }
}

/// Updates the gauges.
pub(crate) fn sample(state: &LedgerState) {
    gauge!("fairpost_ledger_sequence").set(state.sequence as f64);
    gauge!("fairpost_evidence_log_size").set(state.log.size() as f64);
}
