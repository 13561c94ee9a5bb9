"""The mail gateway: pending mails, the task queue, recipients and clusters."""

from .frame import ALL, NONE, SOME, alerts, increase, or_zero, panel, quantile, rate, series, stat

TITLE = "Fairpost / Mail gateway"
# Gateways that share a database are one job, and each of them counts all mails.
JOBS = "mail-gateway.*"
UNSENT = 'stage="sealed"'
SENT = 'stage="sent"'


def counted(name: str, by: str = "") -> str:
    by = f" by ({by})" if by else ""
    return f"max{by} ({series(name)})"


PANELS = [
    alerts(8),
    stat(
        "Healthy",
        "Gateways that can use their database, files and keys.",
        "none",
        [(or_zero(f"sum({series('fairpost_gateway_healthy')})"), "healthy")],
        steps=SOME,
    ),
    stat(
        "Relay and clusters up",
        "Whether any gateway reaches the relay, and a quorum of each cluster. Certificates state longer outages.",
        "bool_yes_no",
        [(or_zero(counted("fairpost_gateway_service_up", "service"), "service", "no gateway reports"), "{{service}}")],
        steps=[("red", None), ("green", 1)],
    ),
    stat(
        "Unsent mails",
        "Mails that the gateway has taken, and not yet handed to the relay.",
        "none",
        [(f"max({series('fairpost_gateway_mails', UNSENT)})", "unsent")],
    ),
    stat(
        "5xx responses",
        "The current rate of server errors on the pickup pages, the portal and the API.",
        "reqps",
        [(f"sum({rate('fairpost_gateway_server_errors_total')})", "errors")],
        steps=[("text", None), ("red", 0.0001)],
    ),
    stat("Gateways", "Gateways that Prometheus currently scrapes successfully.", "none", [(f"sum(up{{{ALL}}})", "up")]),
    stat(
        "Queued tasks",
        "Tasks that are due or scheduled: sealed mails, notifications, cluster queries and webhooks.",
        "none",
        [(counted("fairpost_gateway_tasks"), "tasks")],
    ),
    stat(
        "Overdue",
        "Tasks that are more than five minutes overdue. Any value above 0 means that no gateway is processing them.",
        "none",
        [(counted("fairpost_gateway_tasks_overdue"), "overdue")],
        steps=NONE,
    ),
    stat(
        "Pending mails",
        "Mails that nobody has accepted or declined yet.",
        "none",
        [(f"max({series('fairpost_gateway_mails', SENT)})", "sent")],
    ),
    stat(
        "Next CA expiry",
        "Time until the first of the provider's own CA certificates expires.",
        "s",
        [(f"min({series('fairpost_gateway_authority_not_after_timestamp_seconds')}) - time()", "left")],
        steps=[("red", None), ("orange", 30 * 86400), ("green", 180 * 86400)],
    ),
    panel(
        "Mails",
        "All mails in the database, by state.",
        "none",
        [(counted("fairpost_gateway_mails", "stage"), "{{stage}}")],
        min=0,
    ),
    panel(
        "Replies to Postfix",
        "The gateway's replies, by SMTP code: 250 accepted, 4xx deferred, 5xx rejected.",
        "reqps",
        [(f"sum by (code) ({rate('fairpost_gateway_submissions_total')})", "{{code}}")],
        stacked=True,
    ),
    panel(
        "Submitted to Postfix",
        "Sealed mails and notifications that Postfix accepted or rejected.",
        "reqps",
        [(f"sum by (result) ({rate('fairpost_gateway_relayed_total')})", "{{result}}")],
    ),
    panel(
        "Recipients",
        "What recipients do on their pages.",
        "reqps",
        [(f"sum by (event) ({rate('fairpost_gateway_pickups_total')})", "{{event}}")],
    ),
    panel(
        "One-time codes",
        "Codes mailed to recipients, and wrong codes entered.",
        "none",
        [(f"sum by (event) ({increase('fairpost_gateway_codes_total')})", "{{event}}")],
        min=0,
    ),
    panel(
        "Failed tasks",
        "Failed attempts, by task type. They are retried.",
        "reqps",
        [(f"sum by (task) ({rate('fairpost_gateway_task_failures_total')})", "{{task}}")],
    ),
    panel(
        "Cluster latency",
        "Response time of the clusters. Recipients wait for it when they accept a mail.",
        "s",
        [(quantile(q, "fairpost_gateway_cluster_seconds"), name) for q, name in [(0.5, "p50"), (0.9, "p90")]],
    ),
    panel(
        "Task duration",
        "Duration of an attempt, by task type, p90.",
        "s",
        [(quantile(0.9, "fairpost_gateway_task_seconds", "task"), "{{task}}")],
    ),
    panel(
        "Postfix latency",
        "Time until Postfix accepts a mail, p90.",
        "s",
        [(quantile(0.9, "fairpost_gateway_relay_seconds"), "p90")],
    ),
    panel(
        "Webhooks",
        "Webhook calls to customers' applications, by result.",
        "reqps",
        [(f"sum by (result) ({rate('fairpost_gateway_webhooks_total')})", "{{result}}")],
    ),
    panel(
        "Electronic seals",
        "Delivery certificates that were sealed, and failed attempts.",
        "reqps",
        [(f"sum by (result) ({rate('fairpost_gateway_seals_total')})", "{{result}}")],
    ),
    panel(
        "Second factors",
        "Calls of the SMS service and of OpenID providers.",
        "none",
        [(f"sum by (service, result) ({increase('fairpost_gateway_factor_calls_total')})", "{{service}} {{result}}")],
        min=0,
    ),
    panel(
        "Versions",
        "Gateways by the version that they run.",
        "none",
        [(f"count by (version) ({series('fairpost_gateway_build_info')})", "{{version}}")],
        min=0,
    ),
    panel(
        "Uptime",
        "Time since each process started. Repeated short uptimes indicate a crash loop.",
        "s",
        [(f"time() - {series('fairpost_gateway_start_time_seconds')}", "{{instance}}")],
    ),
]
