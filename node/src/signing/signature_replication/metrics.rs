//! Metrics of token replication.

use std::time::Duration;

use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

pub(crate) const PROOFS_MISSING: &str = "fairpost_proofs_missing";
const OLDEST_MISSING_PROOF: &str = "fairpost_oldest_missing_proof_seconds";
const TOKENS_WAITING: &str = "fairpost_token_copies_waiting";
const TOKENS_COPIED: &str = "fairpost_tokens_copied_total";

pub(crate) fn describe() {
    describe_gauge!(
        PROOFS_MISSING,
        "Verdicts, also of past epochs, that this server cannot prove: it lacks their token or quorum certificate."
    );
    describe_gauge!(
        OLDEST_MISSING_PROOF,
        Unit::Seconds,
        "How long the oldest missing token or quorum certificate has been missing; 0 if none is."
    );
    describe_counter!(TOKENS_COPIED, "Verified tokens that this server has received from other members.");
    describe_gauge!(
        TOKENS_WAITING,
        "Tokens from other members that this server has yet to verify and store."
    );
    set_tokens_waiting(0);
    gauge!(PROOFS_MISSING).set(0);
    set_oldest_missing(Duration::ZERO);
    counter!(TOKENS_COPIED).absolute(0);
}

pub(super) fn set_oldest_missing(age: Duration) {
    gauge!(OLDEST_MISSING_PROOF).set(age.as_secs_f64());
}

pub(super) fn set_tokens_waiting(tokens: usize) {
    gauge!(TOKENS_WAITING).set(tokens as f64);
}

pub(super) fn count_tokens_copied(tokens: usize) {
    counter!(TOKENS_COPIED).increment(tokens as u64);
}
