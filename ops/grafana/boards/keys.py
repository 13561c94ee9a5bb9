"""Shares, votes, blame, certificates, and the view."""

from .frame import NONE, SOME, increase, nonzero_rates, on_off, or_zero, panel, rate, series, stat

TITLE = "Fairpost / Keys and views"
USED_UP = series("fairpost_share_state", 'state="used_up"')

PANELS = [
    stat(
        "Usable key shares",
        "Members whose key share can sign.",
        "none",
        [(or_zero(f"sum({series('fairpost_share_usable')})"), "working")],
        steps=SOME,
    ),
    stat(
        "Signing threshold",
        "The quorum: how many signature shares form a threshold signature (token).",
        "none",
        [(f"max({series('fairpost_quorum')})", "quorum")],
    ),
    stat(
        "Epoch",
        "The configuration epoch. It should be the same on all members.",
        "none",
        [(f"max({series('fairpost_view_epoch')})", "epoch")],
    ),
    stat("Members", "Members in the view.", "none", [(f"max({series('fairpost_members')})", "members")]),
    stat(
        "Next certificate expiry",
        "Time until the first of the members' TLS certificates or the trusted CA certificates expires.",
        "s",
        [(f"min({series('fairpost_certificate_not_after_timestamp_seconds')} - time())", "left")],
        steps=[("red", None), ("orange", 7 * 86400), ("green", 30 * 86400)],
    ),
    stat(
        "Disabled key shares",
        "Members that have lost the record of what they signed, and need a new key share.",
        "none",
        [(f"sum({USED_UP})", "used up")],
        steps=NONE,
    ),
    panel(
        "Key share states",
        "Members by key share state. waiting: after a start, until peers confirm that it was not rolled back.",
        "none",
        [(f"sum by (state) ({series('fairpost_share_state')})", "{{state}}")],
        stacked=True,
        min=0,
    ),
    on_off("Key share usable", "1 while the member's key share can sign.", "fairpost_share_usable"),
    panel(
        "Certificate expiry",
        "Time left, by member and kind: its TLS certificate, and the trusted CA that expires first.",
        "s",
        [
            (
                f"{series('fairpost_certificate_not_after_timestamp_seconds')} - time()",
                "{{instance}} {{kind}}",
            )
        ],
    ),
    panel(
        "Accusations",
        "How many members accuse each member, until an operator clears it. `fairpostctl blame list` shows the reasons.",
        "none",
        [(f"sum by (member) ({series('fairpost_blamed')})", "{{member}}")],
        min=0,
    ),
    panel(
        "Proven misconduct",
        "1 if the member's own signatures prove misconduct.",
        "bool_yes_no",
        [(f"max by (member) ({series('fairpost_convicted')})", "{{member}}")],
        min=0,
    ),
    panel(
        "Equivocations",
        "Times that a member's signatures contradicted each other.",
        "none",
        [(f"max by (member) ({increase('fairpost_equivocations_total')})", "{{member}}")],
        min=0,
    ),
    panel(
        "Invalid signature shares",
        "Shares that do not verify, by the member that sent them.",
        "cps",
        [(f"sum by (member) ({rate('fairpost_invalid_shares_total')})", "{{member}}")],
        min=0,
    ),
    panel(
        "Invalid votes",
        "Votes and acknowledgements with an invalid signature, by the member that sent them.",
        "cps",
        [(f"sum by (member) ({rate('fairpost_invalid_votes_total')})", "{{member}}")],
        min=0,
    ),
    panel(
        "Quorum certificates",
        "Log leaves for which each member has stored a quorum of votes.",
        "cps",
        [(rate("fairpost_certificates_total"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Signature batch size",
        "How many threshold signatures were combined and verified in one batch. It grows under load.",
        "none",
        [
            (
                f"sum({rate('fairpost_token_batch_size_sum')}) / sum({rate('fairpost_token_batch_size_count')})",
                "mean",
            )
        ],
    ),
    panel(
        "Refusals to sign",
        "Votes, statements, acknowledgements and shares that were refused, by the rule that forbids them.",
        "cps",
        nonzero_rates("fairpost_refusals_total", "reason"),
        sparse=True,
        min=0,
    ),
    panel(
        "Repeated voting rounds",
        "For exchanges whose votes were split: statements given, rounds opened, certificates acknowledged.",
        "cps",
        [
            (f"sum({rate('fairpost_statements_total')})", "statements"),
            (f"sum({rate('fairpost_rounds_opened_total')})", "rounds"),
            (f"sum({rate('fairpost_acknowledgements_total')})", "acknowledgements"),
        ],
        min=0,
    ),
    panel(
        "Direct verdicts",
        "Mails that each member has helped to decide without the log. A healthy cluster has none.",
        "cps",
        [(rate("fairpost_direct_verdicts_total"), "{{instance}}")],
        min=0,
    ),
    panel(
        "Forks",
        "Votes for a different evidence log, snapshots that contradict the member's own, and abandoned branches.",
        "none",
        [
            (f"sum({increase('fairpost_forks_total')})", "votes"),
            (f"sum({increase('fairpost_snapshot_forks_total')})", "snapshots"),
            (f"sum({increase('fairpost_branches_left_total')})", "branches abandoned"),
            (f"sum({series('fairpost_branch_exchanges')})", "exchanges to resubmit"),
        ],
        min=0,
    ),
    panel(
        "Entries from snapshots",
        "Entries that a member received only in a snapshot, and does not vote on.",
        "none",
        [(increase("fairpost_entries_unseen_total"), "{{instance}}")],
        min=0,
    ),
]
