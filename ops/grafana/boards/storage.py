"""Disks, databases and logs."""

from .frame import panel, percentiles, rate, series

TITLE = "Fairpost / Storage"

PANELS = [
    panel(
        "Disk free",
        "What each member may still write to the file system of its data folder.",
        "bytes",
        [(series("fairpost_disk_free_bytes"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Disk used",
        "How full that file system is, also by what is not Fairpost's.",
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
        "If it goes on as in the last hour; 30 days stand for that or longer.",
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
        "Log: write and sync",
        "One batch to Raft's log, with sync. Every verdict waits for it on several members.",
        "s",
        percentiles("fairpost_log_fsync_seconds"),
    ),
    panel(
        "Witness: write and sync",
        "One batch to the witness store, with sync. Every vote waits for it.",
        "s",
        percentiles("fairpost_witness_fsync_seconds"),
    ),
    panel(
        "Ledger: write",
        "One batch to the ledger.",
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
        "Entries in Raft's log: from the last that was purged to the last there is.",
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
        "Leaves in the evidence log. All members must come to the same.",
        "none",
        [(series("fairpost_evidence_log_size"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Ledger",
        "The last entry that each member's ledger has decided.",
        "none",
        [(series("fairpost_ledger_sequence"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Evidence dropped",
        "Exchanges whose signed bytes were dropped because the view's retention was over.",
        "cps",
        [(rate("fairpost_evidence_dropped_total"), "{{instance}}")],
        min=0,
    ),
    panel(
        "History",
        "How many current members hold the past epoch that the fewest hold, and how many past epochs each one lacks.",
        "none",
        [
            (f"min({series('fairpost_history_fewest_holders')})", "fewest holders"),
            (series("fairpost_history_epochs_missing"), "missing at {{instance}}"),
        ],
        min=0,
    ),
    panel(
        "History catch-up",
        "Verdicts that each member has yet to fetch of the epoch that it is fetching.",
        "none",
        [(series("fairpost_history_verdicts_to_fetch"), "{{instance}}")],
        min=0,
    ),
]
