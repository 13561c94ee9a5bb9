"""What parties ask for, and how fast they get it."""

from .frame import panel, percentiles, quantile, rate, series

TITLE = "Fairpost / Releases"
FAILED = rate("fairpost_grpc_requests_total", 'code!="ok"')

PANELS = [
    panel(
        "Time to a verdict, by member asked",
        "From the admitted request to its answer with a token, where there was no verdict yet.",
        "s",
        percentiles("fairpost_release_seconds", labels='stage="whole"'),
    ),
    panel(
        "Where the time goes",
        "The stages of a request; 99 of 100 are faster. admit: check signatures; order: until an entry is applied; finish: votes, "
        "shares, token.",
        "s",
        [(quantile(0.99, "fairpost_release_seconds", "stage"), "{{stage}}")],
    ),
    panel(
        "Verdicts, by member asked",
        "Verdicts that each member has answered with.",
        "reqps",
        [(f"sum by (instance) ({rate('fairpost_verdicts_total')})", "{{instance}}")],
    ),
    panel(
        "Decisions",
        "What became of commands in the ledger. All members count the same.",
        "cps",
        [(f"max by (outcome) ({rate('fairpost_decisions_total')})", "{{outcome}}")],
    ),
    panel(
        "Rejections",
        "Requests that were not taken, by reason. The manual's page on metrics says what each means.",
        "reqps",
        [(f"sum by (reason) ({rate('fairpost_rejections_total')})", "{{reason}}")],
    ),
    panel(
        "Admitted and shed",
        "Requests that needed the admission window. Shed ones were told when to retry: the cluster is overloaded.",
        "reqps",
        [(f"sum by (outcome) ({rate('fairpost_admission_requests_total')})", "{{outcome}}")],
        min=0,
    ),
    panel(
        "Admission window",
        "How many requests may work on a verdict at once. It shrinks while verdicts take longer than the target.",
        "none",
        [(series("fairpost_admission_window"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Target latency",
        "The latency of a verdict above which the admission window shrinks.",
        "s",
        [(series("fairpost_admission_target_seconds"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Undecided",
        "Exchanges that were ordered and lack votes, as each member sees it.",
        "none",
        [(series("fairpost_exchanges_undecided"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Oldest undecided",
        "For how long the oldest of them has been known. It should go back to 0 all the time.",
        "s",
        [(series("fairpost_oldest_undecided_seconds"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Waiting for shares",
        "Requests that wait because too few members have given a share.",
        "none",
        [(series("fairpost_shares_missing"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Calls",
        "gRPC calls that have ended, by service and method.",
        "reqps",
        [(f"sum by (service, method) ({rate('fairpost_grpc_requests_total')})", "{{service}}/{{method}}")],
    ),
    panel(
        "Calls that failed",
        "gRPC calls that have not ended with ok, by code.",
        "reqps",
        [
            (
                f"sum by (code) ({FAILED}) or 0 * sum({rate('fairpost_grpc_requests_total')})",
                "{{code}}",
            )
        ],
    ),
    panel(
        "Time of calls",
        "Until a gRPC call of parties was answered; 99 of 100 are faster.",
        "s",
        [(quantile(0.99, "fairpost_grpc_request_seconds", "method", 'service="Exchange"'), "{{method}}")],
    ),
    panel(
        "Queues",
        "Requests that wait for their turn, by queue.",
        "none",
        [(f"sum by (queue) ({series('fairpost_queue_depth')})", "{{queue}}")],
        min=0,
    ),
    panel(
        "Served",
        "Requests whose turn it is, by queue.",
        "none",
        [(f"sum by (queue) ({series('fairpost_queue_working')})", "{{queue}}")],
        min=0,
    ),
    panel(
        "Connections",
        "Connections by kind: of members and operators (known), of all others (strangers), not yet either (handshakes).",
        "none",
        [(f"sum by (kind) ({series('fairpost_connections')})", "{{kind}}")],
        min=0,
    ),
    panel(
        "Connections closed",
        "Connections that were closed because there were too many.",
        "cps",
        [(rate("fairpost_connections_closed_total"), "{{instance}}")],
        min=0,
    ),
]
