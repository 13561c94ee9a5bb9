"""Client requests and their latency."""

from .frame import nonzero_rates, panel, percentiles, quantile, rate, series

TITLE = "Fairpost / Releases"

PANELS = [
    panel(
        "Verdict latency, by member",
        "From admission of a request to the signed response, for exchanges without a verdict yet.",
        "s",
        percentiles("fairpost_release_seconds", labels='stage="whole"'),
    ),
    panel(
        "Latency by stage",
        "The stages of a request, p99. admit: check signatures; order: until an entry is applied; finish: votes, "
        "shares, token.",
        "s",
        [(quantile(0.99, "fairpost_release_seconds", "stage"), "{{stage}}")],
    ),
    panel(
        "Verdicts, by member",
        "Verdicts that each member has returned to clients.",
        "reqps",
        [(f"sum by (instance) ({rate('fairpost_verdicts_total')})", "{{instance}}")],
    ),
    panel(
        "Decisions",
        "Outcomes of commands in the ledger. The counts are the same on all members.",
        "cps",
        [(f"max by (outcome) ({rate('fairpost_decisions_total')})", "{{outcome}}")],
    ),
    panel(
        "Rejections",
        "Rejected requests, by reason. The manual's page on metrics explains each reason.",
        "reqps",
        nonzero_rates("fairpost_rejections_total", "reason"),
        sparse=True,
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
        "The limit on concurrent requests for a verdict. It shrinks while latency exceeds the target.",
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
        "Logged exchanges that lack a quorum of votes, on each member.",
        "none",
        [(series("fairpost_exchanges_undecided"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Oldest undecided",
        "Age of the oldest undecided exchange. It should keep returning to 0.",
        "s",
        [(series("fairpost_oldest_undecided_seconds"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Waiting for signature shares",
        "Requests that are waiting because too few members have sent a signature share.",
        "none",
        [(series("fairpost_shares_missing"), "{{instance}}")],
        min=0,
    ),
    panel(
        "gRPC calls",
        "Completed gRPC calls, by service and method.",
        "reqps",
        [(f"sum by (service, method) ({rate('fairpost_grpc_requests_total')}) > 0", "{{service}}/{{method}}")],
        sparse=True,
    ),
    panel(
        "Failed gRPC calls",
        "gRPC calls that ended with an error, by status code.",
        "reqps",
        nonzero_rates("fairpost_grpc_requests_total", "code", 'code!="ok"'),
        sparse=True,
    ),
    panel(
        "gRPC latency",
        "Response time of clients' gRPC calls, p99.",
        "s",
        [(quantile(0.99, "fairpost_grpc_request_seconds", "method", 'service="Exchange"'), "{{method}}")],
    ),
    panel(
        "Queues",
        "Requests waiting in each queue.",
        "none",
        [(f"sum by (queue) ({series('fairpost_queue_depth')})", "{{queue}}")],
        min=0,
    ),
    panel(
        "In progress",
        "Requests being processed, by queue.",
        "none",
        [(f"sum by (queue) ({series('fairpost_queue_working')})", "{{queue}}")],
        min=0,
    ),
    panel(
        "Connections",
        "By kind: members and operators (known), all others (strangers), not yet identified (handshakes).",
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
