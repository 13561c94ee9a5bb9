//! The witness's metrics.

use fairpost_witness::signing::metrics::set_share_usable;
use fairpost_witness::signing::persistent_state::SigningState;
use fairpost_witness::signing::safety_rules::RefusalToSign;
use metrics::{counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};

use super::actor_handle::SigningHandle;

/// The states of this node's key share: the values of the label `state`.
const STATES: [&str; 4] = ["working", "waiting", "closed", "used_up"];

/// The value of the label `state`. `used_up` means that the key share may not sign even after a restart.
const fn state_label(state: &SigningState) -> &'static str {
    match state {
        SigningState::Enabled => "working",
        SigningState::CheckingRollback { .. } => "waiting",
        SigningState::StoreLost { .. } | SigningState::RolledBack { .. } => "used_up",
        _ => "closed",
    }
}

impl SigningHandle {
    /// Registers the per-member counters, so that they are exported from the start.
    pub(crate) fn expect<'a>(&self, members: impl Iterator<Item = &'a str>) {
        for member in members {
            for name in [
                "fairpost_equivocations_total",
                "fairpost_invalid_shares_total",
                "fairpost_invalid_votes_total",
            ] {
                counter!(name, "member" => member.to_owned()).increment(0);
            }
        }
    }

    /// Updates the gauges. `members` lists all members, in the view's order.
    pub(crate) fn sample<'a>(&self, members: impl Iterator<Item = (u16, &'a str)>) {
        let state = state_label(&self.signing_state());
        for label in STATES {
            gauge!("fairpost_share_state", "state" => label).set(if label == state { 1.0 } else { 0.0 });
        }
        set_share_usable(self.may_sign());
        gauge!("fairpost_exchanges_undecided").set(self.uncertified_leaf_count() as f64);
        gauge!("fairpost_oldest_undecided_seconds")
            .set(self.oldest_uncertified_age().unwrap_or_default().as_secs_f64());
        let convicted = self.blame().watch_convicted().borrow().clone();
        for (index, name) in members {
            let value = if convicted.contains(&index) { 1.0 } else { 0.0 };
            gauge!("fairpost_convicted", "member" => name.to_owned()).set(value);
            set_blamed(name, self.blame().is_blamed(index));
        }
    }
}

/// Describes the metrics to the exporter, and initializes the counters.
pub(crate) fn describe() {
    for name in [
        "fairpost_certificates_total",
        "fairpost_statements_total",
        "fairpost_acknowledgements_total",
        "fairpost_rounds_opened_total",
        "fairpost_direct_verdicts_total",
        "fairpost_entries_unseen_total",
        "fairpost_forks_total",
    ] {
        counter!(name).absolute(0);
    }
    for reason in RefusalToSign::REASONS {
        counter!("fairpost_refusals_total", "reason" => reason).absolute(0);
    }
    let _ = histogram!("fairpost_token_batch_size");
    describe_gauge!(
        "fairpost_share_state",
        "1 for the current state of this server's key share: working, waiting (for the rollback check after a start), \
         closed (locked, missing or damaged), used_up."
    );
    describe_gauge!(
        "fairpost_exchanges_undecided",
        "Committed exchanges in memory that still lack the votes that this server needs before it gives its signature \
         share."
    );
    describe_gauge!(
        "fairpost_oldest_undecided_seconds",
        metrics::Unit::Seconds,
        "Age of the oldest committed exchange that still lacks votes; 0 if there is none."
    );
    describe_gauge!(
        "fairpost_convicted",
        "1 if the member's own signatures prove misconduct, until an operator clears it."
    );
    describe_counter!(
        "fairpost_certificates_total",
        "Verdicts whose quorum certificate this server has stored."
    );
    describe_counter!(
        "fairpost_refusals_total",
        "Votes, statements, acknowledgements and signature shares that this server refused to give, by safety rule."
    );
    describe_counter!(
        "fairpost_statements_total",
        "Statements (like Paxos promises) that this server has given to open a new voting round after a split vote."
    );
    describe_counter!(
        "fairpost_acknowledgements_total",
        "Quorum certificates of later voting rounds that this server has acknowledged."
    );
    describe_counter!(
        "fairpost_rounds_opened_total",
        "New voting rounds that this server has opened after a split vote."
    );
    describe_counter!(
        "fairpost_direct_verdicts_total",
        "Mails that this server has helped to decide in a direct round, because the log did not decide them."
    );
    describe_counter!(
        "fairpost_entries_unseen_total",
        "Entries that this server did not vote on because it received them in a snapshot."
    );
    describe_counter!(
        "fairpost_equivocations_total",
        "Distinct equivocations (contradictory signatures), by member."
    );
    describe_counter!(
        "fairpost_forks_total",
        "Votes whose evidence log has another root than this server's."
    );
    describe_counter!(
        "fairpost_invalid_shares_total",
        "Signature shares that failed verification, by the member that sent them."
    );
    describe_counter!(
        "fairpost_invalid_votes_total",
        "Votes and acknowledgements with an invalid signature, by the member that sent them."
    );
    describe_gauge!(
        "fairpost_blamed",
        "1 if this server blames the member for Byzantine behaviour, until an operator clears it."
    );
    describe_histogram!("fairpost_token_batch_size", "Tokens combined and verified in one batch.");
    describe_gauge!(
        "fairpost_share_usable",
        "1 if this server's key share matches the public commitment and may sign; 0 otherwise, including during the \
         rollback check after a start, and permanently after a rollback."
    );
}

pub(super) fn count_opened_round() {
    counter!("fairpost_rounds_opened_total").increment(1);
}

pub(super) fn count_direct_verdict() {
    counter!("fairpost_direct_verdicts_total").increment(1);
}

pub(super) fn record_token_batch(tokens: usize) {
    histogram!("fairpost_token_batch_size").record(tokens as f64);
}

pub(super) fn count_refusal(refusal: &RefusalToSign) {
    counter!("fairpost_refusals_total", "reason" => refusal.reason()).increment(1);
}

pub(super) fn count_equivocation(member: &str) {
    counter!("fairpost_equivocations_total", "member" => member.to_owned()).increment(1);
}

pub(super) fn set_blamed(member: &str, is_blamed: bool) {
    gauge!("fairpost_blamed", "member" => member.to_owned()).set(if is_blamed { 1.0 } else { 0.0 });
}

pub(super) fn count_invalid_vote(member: &str) {
    counter!("fairpost_invalid_votes_total", "member" => member.to_owned()).increment(1);
}

pub(super) fn count_invalid_share(member: &str) {
    counter!("fairpost_invalid_shares_total", "member" => member.to_owned()).increment(1);
}
