"""The mail gateway: mails on their way, what is left to do, recipients, clusters."""

from .frame import ALL, NONE, increase, panel, quantile, rate, series, stat

TITLE = "Fairpost / Mail gateway"
# Gateways that share a database are one job, and each of them counts all mails.
JOBS = "mail-gateway.*"
SENT = 'stage="sent"'


def counted(name: str, by: str = "") -> str:
    by = f" by ({by})" if by else ""
    return f"max{by} ({series(name)})"


PANELS = [
    stat("Gateways", "Gateways whose metrics Prometheus gets just now.", "none", [(f"sum(up{{{ALL}}})", "up")]),
    stat(
        "Healthy",
        "Gateways whose database answers.",
        "none",
        [(f"sum({series('fairpost_gateway_healthy')})", "healthy")],
    ),
    stat(
        "Tasks left",
        "What is to be done now or later: sealed mails, receipts, questions to clusters, calls of programs.",
        "none",
        [(counted("fairpost_gateway_tasks"), "tasks")],
    ),
    stat(
        "Overdue",
        "Tasks that should have been done five minutes ago. Anything but 0 means that no gateway works.",
        "none",
        [(counted("fairpost_gateway_tasks_overdue"), "overdue")],
        steps=NONE,
    ),
    stat(
        "On their way",
        "Mails that nobody has accepted or declined yet.",
        "none",
        [(f"max({series('fairpost_gateway_mails', SENT)})", "sent")],
    ),
    stat(
        "Authorities end in",
        "Until the first of the provider's own authorities ends.",
        "s",
        [(f"min({series('fairpost_gateway_authority_not_after_timestamp_seconds')}) - time()", "left")],
        steps=[("red", None), ("orange", 30 * 86400), ("green", 180 * 86400)],
    ),
    panel(
        "Mails",
        "All mails in the database, by where they stand.",
        "none",
        [(counted("fairpost_gateway_mails", "stage"), "{{stage}}")],
        min=0,
    ),
    panel(
        "Answers to Postfix",
        "How the gateway answered, by SMTP's codes: 250 taken, 4 later, 5 refused.",
        "reqps",
        [(f"sum by (code) ({rate('fairpost_gateway_submissions_total')})", "{{code}}")],
        stacked=True,
    ),
    panel(
        "Handed to Postfix",
        "Sealed mails and receipts that Postfix has taken, or not.",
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
        "Codes",
        "Codes that were mailed to recipients, and wrong ones that somebody typed.",
        "none",
        [(f"sum by (event) ({increase('fairpost_gateway_codes_total')})", "{{event}}")],
        min=0,
    ),
    panel(
        "Tasks that failed",
        "Tries that failed, by what was to be done. They are tried again.",
        "reqps",
        [(f"sum by (task) ({rate('fairpost_gateway_task_failures_total')})", "{{task}}")],
    ),
    panel(
        "Time of clusters",
        "Until a cluster answers: recipients wait for that when they accept.",
        "s",
        [(quantile(q, "fairpost_gateway_cluster_seconds"), name) for q, name in [(0.5, "half"), (0.9, "90 %")]],
    ),
    panel(
        "Time of tasks",
        "How long tries take, by what is to be done; 90 of 100 are faster.",
        "s",
        [(quantile(0.9, "fairpost_gateway_task_seconds", "task"), "{{task}}")],
    ),
    panel(
        "Time of Postfix",
        "Until Postfix has taken a mail; 90 of 100 are faster.",
        "s",
        [(quantile(0.9, "fairpost_gateway_relay_seconds"), "90 %")],
    ),
    panel(
        "Calls of programs",
        "Webhooks that customers' programs have taken, or not.",
        "reqps",
        [(f"sum by (result) ({rate('fairpost_gateway_webhooks_total')})", "{{result}}")],
    ),
    panel(
        "Seals",
        "Certificates that were sealed, and tries that failed.",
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
        "Since when each process runs: short and short again is a crash loop.",
        "s",
        [(f"time() - {series('fairpost_gateway_start_time_seconds')}", "{{instance}}")],
    ),
]
