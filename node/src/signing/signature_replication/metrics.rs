//! Metrics of token replication.

use std::time::Duration;

use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

const MISSING: &str = "fairpost_proofs_missing";
const OLDEST: &str = "fairpost_oldest_missing_proof_seconds";
const COPIED: &str = "fairpost_tokens_copied_total";

pub fn describe() {
    describe_gauge!(
        MISSING,
        "Decided exchanges that this server cannot prove alone yet, because it is still fetching their token or \
         quorum certificate."
    );
    describe_gauge!(
        OLDEST,
        Unit::Seconds,
        "How long the oldest missing token or quorum certificate has been missing; 0 if none is."
    );
    describe_counter!(COPIED, "Verified tokens that this server has received from other members.");
    missing(0, Duration::ZERO);
    counter!(COPIED).absolute(0);
}

pub(super) fn missing(count: usize, oldest: Duration) {
    gauge!(MISSING).set(count as f64);
    gauge!(OLDEST).set(oldest.as_secs_f64());
}

pub(super) fn copied(tokens: usize) {
    counter!(COPIED).increment(tokens as u64);
}
