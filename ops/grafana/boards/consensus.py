"""Leaders, entries, clocks, and the network between members."""

from .frame import increase, on_off, panel, percentiles, quantile, rate, series

TITLE = "Fairpost / Consensus"

PANELS = [
    on_off("Leader", "1 for the member that leads.", "fairpost_leading"),
    on_off("Has a leader", "1 while the member knows who leads.", "fairpost_has_leader"),
    panel(
        "Leader changes",
        "How often each member has seen a new leader, or the same one in a later term.",
        "none",
        [(increase("fairpost_leader_changes_total"), "{{instance}}")],
        min=0,
    ),
    panel("Term", "Raft's term: it rises with each election.", "none", [(series("fairpost_term"), "{{instance}}")]),
    panel(
        "Timeouts",
        "The election timeout and the progress timeout. They back off on slow hosts, and shrink again.",
        "s",
        [
            (series("fairpost_election_timeout_seconds"), "{{instance}} election"),
            (series("fairpost_progress_timeout_seconds"), "{{instance}} progress"),
        ],
        min=0,
    ),
    panel(
        "Replication lag",
        "Entries that each member has not applied yet, compared with the longest log.",
        "none",
        [
            (
                f"scalar(max({series('fairpost_log_last_index')})) - {series('fairpost_log_applied_index')}",
                "{{instance}}",
            )
        ],
    ),
    panel(
        "Entries",
        "Entries that the leader has proposed, and those that were not applied in time.",
        "cps",
        [
            (f"sum({rate('fairpost_proposals_total')})", "proposed"),
            (f"sum by (reason) ({rate('fairpost_proposals_failed_total')})", "failed: {{reason}}"),
        ],
    ),
    panel(
        "Commit latency",
        "From the proposal until it is applied on the leader.",
        "s",
        [
            (quantile(q, "fairpost_proposal_seconds"), legend)
            for q, legend in [(0.5, "p50"), (0.99, "p99")]
        ],
    ),
    panel(
        "Commands per entry",
        "How many commands are batched into one log entry. It grows under load.",
        "none",
        [
            (
                f"sum({rate('fairpost_batch_size_sum')}) / sum({rate('fairpost_batch_size_count')})",
                "mean",
            ),
            (quantile(0.99, "fairpost_batch_size"), "p99"),
        ],
    ),
    panel(
        "Round trip to members",
        "Heartbeat round-trip time from the leader.",
        "s",
        percentiles("fairpost_peer_rtt_seconds", "member"),
    ),
    panel(
        "Clock offset",
        "How far each member's clock is ahead of the reporting member's, and the allowed skew.",
        "s",
        [
            (series("fairpost_clock_offset_seconds"), "{{member}}, says {{instance}}"),
            (f"max({series('fairpost_clock_skew_limit_seconds')})", "allowed"),
        ],
    ),
    panel(
        "Leaders deposed",
        "Leaders that a member stopped following, because more than f members suspected them.",
        "none",
        [(increase("fairpost_leaders_replaced_total"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Snapshots refused",
        "Snapshots from other members that failed verification.",
        "none",
        [(increase("fairpost_snapshots_refused_total"), "{{instance}}")],
        min=0,
    ),
]
