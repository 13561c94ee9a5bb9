//! Metrics of token replication.

use std::time::Duration;

use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

pub(crate) const MISSING: &str = "fairpost_proofs_missing";
const OLDEST: &str = "fairpost_oldest_missing_proof_seconds";
const WAITING: &str = "fairpost_token_copies_waiting";
const COPIED: &str = "fairpost_tokens_copied_total";

pub fn describe() {
    describe_gauge!(
        MISSING,
        "Verdicts, also of past epochs, that this server cannot prove: it lacks their token or quorum certificate."
    );
    describe_gauge!(
        OLDEST,
        Unit::Seconds,
        "How long the oldest missing token or quorum certificate has been missing; 0 if none is."
    );
    describe_counter!(COPIED, "Verified tokens that this server has received from other members.");
    describe_gauge!(WAITING, "Tokens from other members that this server has yet to verify and store.");
    waiting(0);
    gauge!(MISSING).set(0);
    oldest_missing(Duration::ZERO);
    counter!(COPIED).absolute(0);
}

pub(super) fn oldest_missing(oldest: Duration) {
    gauge!(OLDEST).set(oldest.as_secs_f64());
}

pub(super) fn waiting(tokens: usize) {
    gauge!(WAITING).set(tokens as f64);
}

pub(super) fn copied(tokens: usize) {
    counter!(COPIED).increment(tokens as u64);
}
