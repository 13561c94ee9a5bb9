"""Disks, databases and logs."""

from .frame import panel, percentiles, rate, series

TITLE = "Fairpost / Storage"

PANELS = [
    panel(
        "Disk free",
        "Space available to each member on the file system of its data directory.",
        "bytes",
        [(series("fairpost_disk_free_bytes"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Disk used",
        "How full that file system is, including files that are not Fairpost's.",
        "percentunit",
        [
            (
                f"1 - {series('fairpost_disk_free_bytes')} / {series('fairpost_disk_size_bytes')}",
                "{{instance}}",
            )
        ],
        min=0,
        max=1,
    ),
    panel(
        "Disk full in",
        "Extrapolated from the last hour, and capped at 30 days.",
        "s",
        [
            (
                f"clamp_max({series('fairpost_disk_free_bytes')}"
                f" / clamp_min(-deriv({series('fairpost_disk_free_bytes')}[1h]), 1), 30 * 86400)",
                "{{instance}}",
            )
        ],
        min=0,
    ),
    panel(
        "Raft log fsync latency",
        "One batch to Raft's log, with sync. Every verdict waits for it on several members.",
        "s",
        percentiles("fairpost_log_fsync_seconds"),
    ),
    panel(
        "Witness database fsync latency",
        "One batch to the witness database, with sync. Every vote waits for it.",
        "s",
        percentiles("fairpost_witness_fsync_seconds"),
    ),
    panel(
        "Ledger write latency",
        "Time to write one batch to the ledger.",
        "s",
        percentiles("fairpost_ledger_write_seconds"),
    ),
    panel(
        "Syncs",
        "Synced batches.",
        "iops",
        [
            (rate("fairpost_log_fsync_seconds_count"), "{{instance}} log"),
            (rate("fairpost_witness_fsync_seconds_count"), "{{instance}} witness"),
        ],
        min=0,
    ),
    panel(
        "Log size",
        "Bytes in Raft's log, which is purged when it has more than log.keep_bytes.",
        "bytes",
        [(series("fairpost_log_bytes"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Log entries",
        "Entries in the Raft log that have not been purged.",
        "none",
        [
            (
                f"{series('fairpost_log_last_index')} - {series('fairpost_log_purged_index')}",
                "{{instance}}",
            )
        ],
        min=0,
    ),
    panel(
        "Evidence log",
        "Leaves in the evidence log. All members must converge on the same number.",
        "none",
        [(series("fairpost_evidence_log_size"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Ledger",
        "The last log entry that each member's ledger has applied.",
        "none",
        [(series("fairpost_ledger_sequence"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Evidence dropped",
        "Exchanges whose signed statements were deleted at the end of the retention period.",
        "cps",
        [(rate("fairpost_evidence_dropped_total"), "{{instance}}")],
        min=0,
    ),
    panel(
        "History",
        "The replica count of the least replicated past epoch, and how many past epochs each member lacks.",
        "none",
        [
            (f"min({series('fairpost_history_fewest_holders')})", "fewest replicas"),
            (series("fairpost_history_epochs_missing"), "missing at {{instance}}"),
        ],
        min=0,
    ),
    panel(
        "History catch-up",
        "Verdicts that each member has yet to fetch for the epoch that it is replicating.",
        "none",
        [(series("fairpost_history_verdicts_to_fetch"), "{{instance}}")],
        min=0,
    ),
]
