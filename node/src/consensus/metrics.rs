//! Raft's metrics.
//!
//! Leadership and log positions are sampled ([`RaftHandle::sample`]); the rest is counted where it happens.

use std::time::Duration;

use metrics::{Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};

use super::{Error, RaftHandle};

/// Why a proposal failed: the values of the label `reason`.
const FAILURE_REASONS: [&str; 4] = ["not_leader", "unavailable", "too_large", "fatal"];

/// Records the log's size and the last purged index.
pub(super) fn record_log_size(bytes: u64, purged_index: u64) {
    gauge!("fairpost_log_bytes").set(bytes as f64);
    gauge!("fairpost_log_purged_index").set(purged_index as f64);
}

pub(super) fn snapshot_refused() {
    counter!("fairpost_snapshots_refused_total").increment(1);
}

pub(super) fn count_suspicion(author: String, suspect: String) {
    counter!("fairpost_suspicions_total", "by" => author, "suspect" => suspect).increment(1);
}

/// Counts a leader that this node stopped following because too many members suspect it.
pub(super) fn leader_replaced() {
    counter!("fairpost_leaders_replaced_total").increment(1);
}

/// Counts a change of leader, including a re-election of the same one.
pub(super) fn leader_changed() {
    counter!("fairpost_leader_changes_total").increment(1);
}

pub(super) fn pre_vote_failed() {
    counter!("fairpost_pre_votes_refused_total").increment(1);
}

/// Records a proposal's latency, or the reason for its failure.
pub(super) fn record_proposal<T>(elapsed: Duration, outcome: &Result<T, Error>) {
    counter!("fairpost_proposals_total").increment(1);
    let reason = match outcome {
        Ok(_) => return histogram!("fairpost_proposal_seconds").record(elapsed),
        Err(Error::NotLeader { .. }) => "not_leader",
        Err(Error::Unavailable { .. }) => "unavailable",
        Err(Error::TooLarge { .. }) => "too_large",
        Err(_) => "fatal",
    };
    counter!("fairpost_proposals_failed_total", "reason" => reason).increment(1);
}

/// Records how many calls were batched into one entry.
pub(super) fn record_batch_size(calls: usize) {
    histogram!("fairpost_batch_size").record(calls as f64);
}

/// Records a heartbeat's round-trip time.
pub(super) fn record_round_trip(member: &str, elapsed: Duration) {
    histogram!("fairpost_peer_rtt_seconds", "member" => member.to_owned()).record(elapsed);
}

impl RaftHandle {
    /// Registers the other members' metrics so that they are exported from the start, and sets the gauge of the allowed
    /// clock skew.
    pub(crate) fn expect<'a>(&self, others: impl Iterator<Item = &'a str>) {
        for member in others {
            let _ = histogram!("fairpost_peer_rtt_seconds", "member" => member.to_owned());
        }
        let skew = self.options().agreement.skew.millis();
        gauge!("fairpost_clock_skew_limit_seconds").set(skew as f64 / 1000.0);
    }

    /// Updates the gauges. `others` are the IDs and names of all other members. An unknown clock offset is NaN.
    pub(crate) fn sample<'a>(&self, others: impl Iterator<Item = (u64, &'a str)>) {
        let status = self.status();
        gauge!("fairpost_leading").set(if self.is_leader() { 1.0 } else { 0.0 });
        gauge!("fairpost_term").set(status.term as f64);
        gauge!("fairpost_log_last_index").set(status.last_log_index as f64);
        gauge!("fairpost_log_applied_index").set(status.applied_index as f64);
        gauge!("fairpost_clock_wrong").set(if self.is_clock_wrong() { 1.0 } else { 0.0 });
        let factor = self.inner().backoff.lock().factor(std::time::Instant::now());
        gauge!("fairpost_election_timeout_seconds").set(self.options().election_max * factor);
        gauge!("fairpost_progress_timeout_seconds").set(self.progress_timeout());
        for (member, name) in others {
            let offset =
                self.inner().clocks.offset_millis(member).map_or(f64::NAN, |millis| millis as f64 / 1000.0);
            gauge!("fairpost_clock_offset_seconds", "member" => name.to_owned()).set(offset);
        }
    }
}

pub(crate) fn describe() {
    describe_gauge!("fairpost_log_bytes", "Approximate size of the Raft log, in bytes.");
    describe_gauge!("fairpost_log_purged_index", "Index of the last entry that was purged from Raft's log.");
    describe_gauge!("fairpost_log_last_index", "Index of the last entry in Raft's log.");
    describe_gauge!("fairpost_log_applied_index", "Index of the last entry that was applied.");
    describe_gauge!(
        "fairpost_election_timeout_seconds",
        Unit::Seconds,
        "Current election timeout, including backoff."
    );
    describe_gauge!(
        "fairpost_progress_timeout_seconds",
        Unit::Seconds,
        "Current progress timeout: how long the oldest pending command may take before this server suspects the \
         leader, including backoff."
    );
    describe_gauge!("fairpost_term", "Current Raft term.");
    describe_gauge!("fairpost_leading", "1 if this server is the Raft leader.");
    describe_counter!(
        "fairpost_leader_changes_total",
        "Leader changes seen by this server, including re-elections of the same leader."
    );
    counter!("fairpost_leader_changes_total").absolute(0);
    describe_counter!(
        "fairpost_pre_votes_refused_total",
        "Election timeouts that started no election because the pre-vote failed."
    );
    counter!("fairpost_pre_votes_refused_total").absolute(0);
    describe_counter!("fairpost_proposals_total", "Entries that this server has proposed as leader.");
    counter!("fairpost_proposals_total").absolute(0);
    describe_counter!(
        "fairpost_proposals_failed_total",
        "Proposed entries that were not applied in time, by reason; they may be applied later."
    );
    for reason in FAILURE_REASONS {
        counter!("fairpost_proposals_failed_total", "reason" => reason).absolute(0);
    }
    describe_histogram!(
        "fairpost_proposal_seconds",
        Unit::Seconds,
        "Time from proposing an entry until it is applied here, on the leader."
    );
    let _ = histogram!("fairpost_proposal_seconds");
    describe_histogram!("fairpost_batch_size", "Requests batched into one Raft entry.");
    let _ = histogram!("fairpost_batch_size");
    describe_histogram!(
        "fairpost_peer_rtt_seconds",
        Unit::Seconds,
        "Heartbeat round-trip time measured by the leader, by member."
    );
    describe_gauge!(
        "fairpost_clock_offset_seconds",
        Unit::Seconds,
        "How far the member's clock is ahead of this server's; NaN if nothing was heard of it for 5 s."
    );
    describe_gauge!(
        "fairpost_clock_skew_limit_seconds",
        Unit::Seconds,
        "Allowed clock skew; a member beyond it does not vote."
    );
    describe_gauge!(
        "fairpost_clock_wrong",
        "1 if this server's clock is wrong: it differs from too many members' clocks by more than the allowed skew."
    );
    describe_counter!("fairpost_snapshots_refused_total", "Snapshots from other members that were refused.");
    counter!("fairpost_snapshots_refused_total").absolute(0);
    describe_counter!(
        "fairpost_suspicions_total",
        "Signed complaints that a leader is faulty, by author and suspect."
    );
    describe_counter!(
        "fairpost_leaders_replaced_total",
        "Leaders that this server stopped following because more than f members suspected them of being faulty."
    );
    counter!("fairpost_leaders_replaced_total").absolute(0);
}
