# promtool test rules ops/alerts/tests/keys.yml
rule_files:
  - ../fairpost.rules.yml
evaluation_interval: 15s
tests:
  # A key share does not work.
  - interval: 15s
    input_series:
      - {series: 'fairpost_share_usable{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'fairpost_share_usable{job="fairpost", instance="n2"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostShareClosed
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n2, severity: warning}
            exp_annotations:
              description: "The key share of n2 has been unusable for two minutes: it is locked or invalid, or the server is waiting for other members."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostshareclosed"
              summary: "n2 of fairpost is not signing"
  # After a start, a member waits for the others.
  - interval: 15s
    input_series:
      - {series: 'fairpost_share_usable{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'fairpost_share_usable{job="fairpost", instance="n2"}', values: '0x4 1x36'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostShareClosed
        exp_alerts: []
  # A node was rolled back.
  - interval: 15s
    input_series:
      - {series: 'fairpost_share_state{job="fairpost", instance="n1", state="used_up"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 1m
        alertname: FairpostShareUsedUp
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, state: used_up, severity: critical}
            exp_annotations:
              description: "n1 was rolled back, or has lost its witness database. Its key share is permanently disabled; a restart does not help."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostshareusedup"
              summary: "n1 of fairpost has lost the record of what it signed"
  # A node waits after a start.
  - interval: 15s
    input_series:
      - {series: 'fairpost_share_state{job="fairpost", instance="n1", state="used_up"}', values: '0x40'}
      - {series: 'fairpost_share_state{job="fairpost", instance="n1", state="waiting"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 1m
        alertname: FairpostShareUsedUp
        exp_alerts: []
  # A proof of misconduct predates the node's start.
  - interval: 15s
    input_series:
      - {series: 'fairpost_convicted{job="fairpost", instance="n1", member="n3"}', values: '1x40'}
      - {series: 'fairpost_equivocations_total{job="fairpost", instance="n1", member="n3"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 1m
        alertname: FairpostEquivocation
        exp_alerts:
          - exp_labels: {job: fairpost, member: n3, severity: critical}
            exp_annotations:
              description: "Two signatures of n3 contradict each other: its identity key is compromised, or it runs modified software."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostequivocation"
              summary: "n3 of fairpost has signed conflicting statements"
  # Two ballots conflict, which is not a transferable proof.
  - interval: 15s
    input_series:
      - {series: 'fairpost_convicted{job="fairpost", instance="n1", member="n3"}', values: '0x40'}
      - {series: 'fairpost_equivocations_total{job="fairpost", instance="n1", member="n3"}', values: '0 0 1x38'}
    alert_rule_test:
      - eval_time: 1m
        alertname: FairpostEquivocation
        exp_alerts:
          - exp_labels: {job: fairpost, member: n3, severity: critical}
            exp_annotations:
              description: "Two signatures of n3 contradict each other: its identity key is compromised, or it runs modified software."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostequivocation"
              summary: "n3 of fairpost has signed conflicting statements"
  # There are no conflicts.
  - interval: 15s
    input_series:
      - {series: 'fairpost_convicted{job="fairpost", instance="n1", member="n3"}', values: '0x40'}
      - {series: 'fairpost_equivocations_total{job="fairpost", instance="n1", member="n3"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostEquivocation
        exp_alerts: []
  # A member is blamed.
  - interval: 15s
    input_series:
      - {series: 'fairpost_blamed{job="fairpost", instance="n1", member="n3"}', values: '0x60'}
      - {series: 'fairpost_blamed{job="fairpost", instance="n2", member="n3"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 10m
        alertname: FairpostMemberBlamed
        exp_alerts:
          - exp_labels: {job: fairpost, member: n3, severity: warning}
            exp_annotations:
              description: "At least one member accuses n3 of violating the protocol, and asks it for signature shares only as a last resort."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostmemberblamed"
              summary: "n3 of fairpost is accused of Byzantine behaviour"
  # Blame was cleared at once.
  - interval: 15s
    input_series:
      - {series: 'fairpost_blamed{job="fairpost", instance="n1", member="n3"}', values: '0x60'}
      - {series: 'fairpost_blamed{job="fairpost", instance="n2", member="n3"}', values: '1x10 0x50'}
    alert_rule_test:
      - eval_time: 10m
        alertname: FairpostMemberBlamed
        exp_alerts: []
  # Some shares do not verify.
  - interval: 15s
    input_series:
      - {series: 'fairpost_invalid_shares_total{job="fairpost", instance="n1", member="n3"}', values: '0x10 2x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostBadShares
        exp_alerts:
          - exp_labels: {job: fairpost, member: n3, severity: warning}
            exp_annotations:
              description: "2 signature shares from n3 failed verification within 15 minutes."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostbadshares"
              summary: "n3 of fairpost sends invalid signature shares"
  # A share failed verification an hour ago.
  - interval: 15s
    input_series:
      - {series: 'fairpost_invalid_shares_total{job="fairpost", instance="n1", member="n3"}', values: '0x10 2x240'}
    alert_rule_test:
      - eval_time: 60m
        alertname: FairpostBadShares
        exp_alerts: []
  # A vote comes from a forked log.
  - interval: 15s
    input_series:
      - {series: 'fairpost_forks_total{job="fairpost", instance="n1"}', values: '0x10 1x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostForks
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: critical}
            exp_annotations:
              description: "n1 received votes for an evidence log that differs from its own. A member is sending conflicting data to different peers."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostforks"
              summary: "The evidence logs of fairpost differ"
  # A vote came from a forked log long ago.
  - interval: 15s
    input_series:
      - {series: 'fairpost_forks_total{job="fairpost", instance="n1"}', values: '0x10 1x240'}
    alert_rule_test:
      - eval_time: 60m
        alertname: FairpostForks
        exp_alerts: []
  # Mails keep going through direct rounds.
  - interval: 1m
    input_series:
      - {series: 'fairpost_direct_verdicts_total{job="fairpost", instance="n1"}', values: '0x4 1+1x20'}
    alert_rule_test:
      - eval_time: 16m
        alertname: FairpostDirectVerdicts
        exp_alerts:
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "Several times within an hour, mails have needed direct rounds, which are slow. The Raft log has stopped, or a member obstructs it."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostdirectverdicts"
              summary: "fairpost decides mails without its log"
  # A quiet cluster has one direct verdict every six minutes for two hours, and then gets its log back.
  - interval: 1m
    input_series:
      - {series: 'fairpost_direct_verdicts_total{job="fairpost", instance="n1"}', values: '0x5 1x5 2x5 3x5 4x5 5x5 6x5 7x5 8x5 9x5 10x5 11x5 12x5 13x5 14x5 15x5 16x5 17x5 18x5 19x5 20x5 20x60'}
    alert_rule_test:
      - {eval_time: 17m, alertname: FairpostDirectVerdicts, exp_alerts: []}
      - eval_time: 23m
        alertname: FairpostDirectVerdicts
        exp_alerts: &direct_verdicts
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "Several times within an hour, mails have needed direct rounds, which are slow. The Raft log has stopped, or a member obstructs it."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostdirectverdicts"
              summary: "fairpost decides mails without its log"
      - {eval_time: 119m, alertname: FairpostDirectVerdicts, exp_alerts: *direct_verdicts}
      - {eval_time: 151m, alertname: FairpostDirectVerdicts, exp_alerts: []}
  # They did so for three minutes only.
  - interval: 1m
    input_series:
      - {series: 'fairpost_direct_verdicts_total{job="fairpost", instance="n1"}', values: '0x4 1+1x3 4x20'}
    alert_rule_test:
      - eval_time: 11m
        alertname: FairpostDirectVerdicts
        exp_alerts: []
      - eval_time: 16m
        alertname: FairpostDirectVerdicts
        exp_alerts: []
  # A snapshot contradicts the ledger.
  - interval: 15s
    input_series:
      - {series: 'fairpost_snapshot_forks_total{job="fairpost", instance="n1"}', values: '0x10 1x30'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostSnapshotFork
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: critical}
            exp_annotations:
              description: "n1 rejected a snapshot that contradicts its ledger."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostsnapshotfork"
              summary: "A snapshot of fairpost contradicts the entries that a server has applied"
  # No snapshot ever contradicted the ledger.
  - interval: 15s
    input_series:
      - {series: 'fairpost_snapshot_forks_total{job="fairpost", instance="n1"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostSnapshotFork
        exp_alerts: []
  # A TLS certificate expires in ten days.
  - interval: 15s
    input_series:
      - {series: 'fairpost_certificate_not_after_timestamp_seconds{job="fairpost", instance="n1", kind="tls"}', values: '864000x60'}
    alert_rule_test:
      - eval_time: 10m
        alertname: FairpostCertificateExpiry
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, kind: tls, severity: warning}
            exp_annotations:
              description: "A certificate of kind tls on n1 expires in 9d 23h 50m 0s."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostcertificateexpiry"
              summary: "A certificate of fairpost expires soon"
  # It expires in a year.
  - interval: 15s
    input_series:
      - {series: 'fairpost_certificate_not_after_timestamp_seconds{job="fairpost", instance="n1", kind="tls"}', values: '31536000x60'}
    alert_rule_test:
      - eval_time: 10m
        alertname: FairpostCertificateExpiry
        exp_alerts: []
  # A CA expires in 200 days. That is soon for a CA, but would not be for a TLS certificate.
  - interval: 15s
    input_series:
      - {series: 'fairpost_certificate_not_after_timestamp_seconds{job="fairpost", instance="n1", kind="anchor"}', values: '17280000x60'}
      - {series: 'fairpost_certificate_not_after_timestamp_seconds{job="fairpost", instance="n1", kind="tls"}', values: '17280000x60'}
    alert_rule_test:
      - eval_time: 10m
        alertname: FairpostCertificateExpiry
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, kind: anchor, severity: warning}
            exp_annotations:
              description: "A certificate of kind anchor on n1 expires in 199d 23h 50m 0s."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostcertificateexpiry"
              summary: "A certificate of fairpost expires soon"
  # Only two servers have signed a reconfiguration.
  - interval: 15s
    input_series:
      - {series: 'fairpost_epoch_half_ended{job="fairpost", instance="n1"}', values: '0x10 1x40'}
      - {series: 'fairpost_epoch_half_ended{job="fairpost", instance="n2"}', values: '0x50'}
    alert_rule_test:
      - eval_time: 3m
        alertname: FairpostEpochHalfEnded
        exp_alerts: []
      - eval_time: 5m
        alertname: FairpostEpochHalfEnded
        exp_alerts:
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "Some servers have signed the end of their epoch, but fewer than a quorum. Mails sealed after that time get no verdict until the reconfiguration completes."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostepochhalfended"
              summary: "A reconfiguration of fairpost is stuck"
  # Two members store a past epoch for forty minutes, and then three, while the fourth is still fetching it.
  - interval: 1m
    input_series:
      - {series: 'fairpost_history_fewest_holders{job="fairpost", instance="n1"}', values: '2x40 3x60'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x100'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostHistoryAtRisk
        exp_alerts: []
      - eval_time: 35m
        alertname: FairpostHistoryAtRisk
        exp_alerts:
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "Fewer than a quorum of the current members have a copy of the epoch. Keep the machines of former members running."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairposthistoryatrisk"
              summary: "Too few members of fairpost store a past epoch"
      - eval_time: 90m
        alertname: FairpostHistoryAtRisk
        exp_alerts: []
  # The previous epoch's last deadline passes, and only n2 has a copy of its history.
  - interval: 15s
    input_series:
      - {series: 'fairpost_epoch_before_until_timestamp_seconds{job="fairpost", instance="n1"}', values: '240x40'}
      - {series: 'fairpost_epoch_before_until_timestamp_seconds{job="fairpost", instance="n2"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 3m
        alertname: FairpostEpochNotRetired
        exp_alerts: []
      - eval_time: 5m
        alertname: FairpostEpochNotRetired
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "The last deadline of the previous epoch has passed, and this member still has no copy of its history."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostepochnotretired"
              summary: "n1 of fairpost is missing the previous epoch's history"
  # The server of an epoch other than the current one fails repeatedly.
  - interval: 15s
    input_series:
      - {series: 'fairpost_next_server_ends_total{job="fairpost", instance="n1"}', values: '0+1x20 20x100'}
      - {series: 'fairpost_next_server_ends_total{job="fairpost", instance="n2"}', values: '0 1x119'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostNextServerFails
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "The current epoch is being served, but the server for the previous or the next one fails repeatedly."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostnextserverfails"
              summary: "n1 of fairpost can't run the previous or next epoch"
  # It was restarted once.
  - interval: 15s
    input_series:
      - {series: 'fairpost_next_server_ends_total{job="fairpost", instance="n1"}', values: '0x10 1x109'}
    alert_rule_test:
      - eval_time: 10m
        alertname: FairpostNextServerFails
        exp_alerts: []
  # After a reconfiguration, n2 erases its key share within a minute, and n1 never does.
  - interval: 15s
    input_series:
      - {series: 'fairpost_share_to_erase{job="fairpost", instance="n1"}', values: '0x4 1x80'}
      - {series: 'fairpost_share_to_erase{job="fairpost", instance="n2"}', values: '0x4 1x3 0x76'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostShareNotErased
        exp_alerts: []
      - eval_time: 17m
        alertname: FairpostShareNotErased
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "The share's epoch has ended. Every remaining share of that epoch is still a part of the cluster's key."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostsharenoterased"
              summary: "n1 of fairpost has not erased an old key share"
