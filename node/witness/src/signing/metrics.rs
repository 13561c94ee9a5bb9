//! The engine's metrics, which the server describes and exports.

use metrics::{counter, gauge};

pub(super) fn count_acknowledgements(leaves: usize) {
    counter!("fairpost_acknowledgements_total").increment(leaves as u64);
}

pub(super) fn count_statement() {
    counter!("fairpost_statements_total").increment(1);
}

pub(super) fn count_certificates(leaves: usize) {
    counter!("fairpost_certificates_total").increment(leaves as u64);
}

pub(super) fn count_skipped_entries(entries: u64) {
    counter!("fairpost_entries_unseen_total").increment(entries);
}

pub(super) fn count_fork() {
    counter!("fairpost_forks_total").increment(1);
}

pub fn set_share_usable(usable: bool) {
    gauge!("fairpost_share_usable").set(if usable { 1.0 } else { 0.0 });
}
