"""Overview of the cluster's health."""

from .frame import ALL, NONE, SOME, alerts, on_off, or_zero, panel, quantile, rate, series, stat

TITLE = "Fairpost / Cluster"


def members(selected):
    """Counts the members that report 1. A compromised one counts once, whatever values and series it serves."""
    return f"sum(max by (instance) ({selected} == bool 1))"


PANELS = [
    alerts(12),
    stat(
        "Members scraped",
        "Members that Prometheus currently scrapes successfully.",
        "none",
        [(or_zero(members(f"up{{{ALL}}}")), "up")],
        steps=SOME,
    ),
    stat(
        "Ready",
        "Members that can serve requests: they have a leader, a usable key share and a writable disk.",
        "none",
        [(or_zero(members(series("fairpost_ready"))), "ready")],
        steps=SOME,
    ),
    stat(
        "Quorum margin",
        "How many more members can fail before quorum is lost. Act at 0; below 0 the cluster has stopped.",
        "none",
        [
            (
                f"({members(series('fairpost_signing'))} or count(up{{{ALL}}}) * 0)"
                f" - max(last_over_time({series('fairpost_quorum')}[1d]))",
                "margin",
            )
        ],
        steps=[("red", None), ("orange", 0), ("green", 1)],
    ),
    stat(
        "Undecided",
        "Logged exchanges that lack a quorum of votes, on the member with the most.",
        "none",
        [(f"max({series('fairpost_exchanges_undecided')})", "undecided")],
    ),
    stat(
        "Oldest undecided",
        "Age of the oldest exchange that lacks a quorum of votes.",
        "s",
        [(f"max({series('fairpost_oldest_undecided_seconds')})", "oldest")],
        steps=[("green", None), ("orange", 10), ("red", 60)],
    ),
    stat(
        "Proven Byzantine members",
        "Members whose own signatures prove misconduct. Anything but 0 is an incident.",
        "none",
        [(f"sum(max by (job, member) ({series('fairpost_convicted')}))", "convicted")],
        steps=NONE,
    ),
    stat(
        "Missing proofs",
        "Verdicts without a complete proof, on the member with the most. Under load, a few are normal for seconds.",
        "none",
        [(f"max({series('fairpost_proofs_missing')})", "missing")],
    ),
    stat(
        "Conditions",
        "Members with a lasting problem, by kind. `fairpostctl status` describes each.",
        "none",
        [(f"sum by (kind) (max by (kind, instance) ({series('fairpost_conditions')} > bool 0))", "{{kind}}")],
        width=8,
        steps=NONE,
    ),
    on_off(
        "Ready, by member",
        "1 while the member can serve requests. `fairpostctl status` shows why it can't.",
        "fairpost_ready",
    ),
    panel(
        "Verdicts",
        "Verdicts returned to clients, by kind. One exchange may be returned several times.",
        "reqps",
        [(f"sum by (verdict) ({rate('fairpost_verdicts_total')})", "{{verdict}}")],
        stacked=True,
    ),
    panel(
        "Verdict latency",
        "From admission of a request to the signed response, for exchanges without a verdict yet; over all members."
        " Requests that time out or are cancelled are not measured, so under overload the slowest are missing.",
        "s",
        [
            (quantile(q, "fairpost_release_seconds", labels='stage="whole"'), legend)
            for q, legend in [(0.5, "p50"), (0.9, "p90"), (0.99, "p99")]
        ],
    ),
    panel(
        "Versions",
        "Members by version. There should be two versions only during a rolling upgrade.",
        "none",
        [(f"count by (version) ({series('fairpost_build_info')})", "{{version}}")],
        min=0,
    ),
    panel(
        "CPU",
        "Cores that each member uses.",
        "none",
        [(rate("fairpost_process_cpu_seconds_total"), "{{instance}}")],
        min=0,
    ),
    panel(
        "CPU by stage",
        "Cores that each stage uses, on its busiest member. More cores do not speed up the serial parts.",
        "none",
        [(f"max by (stage, part) ({rate('fairpost_stage_cpu_seconds_total')})", "{{stage}}, {{part}}")],
        min=0,
    ),
    panel(
        "Memory",
        "Resident memory of each member's process.",
        "bytes",
        [(series("fairpost_process_resident_memory_bytes"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Uptime",
        "Time since each process started. Repeated short uptimes indicate a crash loop.",
        "s",
        [(f"time() - {series('fairpost_start_time_seconds')}", "{{instance}}")],
    ),
    panel(
        "Clock offset",
        "How far each member's clock is ahead of the reporting member's. Beyond the allowed skew it stops voting.",
        "s",
        [(series("fairpost_clock_offset_seconds"), "{{member}}, says {{instance}}")],
    ),
    panel(
        "Round trip to members",
        "Heartbeat round-trip time from the leader, p99.",
        "s",
        [(quantile(0.99, "fairpost_peer_rtt_seconds", "member"), "{{member}}")],
    ),
]
