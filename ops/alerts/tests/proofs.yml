# promtool test rules ops/alerts/tests/proofs.yml
rule_files:
  - ../fairpost.rules.yml
  - ../backup.rules.yml
evaluation_interval: 5m
tests:
  # The backup succeeds once. From the second hour on, only one server lacks proofs.
  - interval: 5m
    input_series:
      - {series: 'evidence_backup_success_timestamp_seconds', values: '0x340'}
      - {series: 'fairpost_conditions{job="fairpost", instance="n1", kind="proofs"}', values: '1x30'}
      - {series: 'fairpost_conditions{job="fairpost", instance="n2", kind="proofs"}', values: '1x12 0x18'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x30'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x30'}
    alert_rule_test:
      - eval_time: 30m
        alertname: FairpostProofsLost
        exp_alerts:
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "Senders can't get the proofs of decided mails. Keep all backups, and leave old data directories in place."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostproofslost"
              summary: "fairpost has verdicts without a proof"
      - eval_time: 2h
        alertname: FairpostProofsLost
        exp_alerts: []
      - eval_time: 25h
        alertname: FairpostBackupOverdue
        exp_alerts: []
      - eval_time: 28h
        alertname: FairpostBackupOverdue
        exp_alerts:
          - &overdue
            exp_labels: {severity: warning}
            exp_annotations:
              description: "A disaster recovery would lose the proofs since the last one. Read the output of the nightly job."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostbackupoverdue"
              summary: "No backup of Fairpost's evidence has succeeded for a day"
  # It has never run.
  - alert_rule_test:
      - eval_time: 2h
        alertname: FairpostBackupOverdue
        exp_alerts:
          - *overdue
  # The second of several nightly jobs repairs a file.
  - interval: 1m
    input_series:
      - {series: 'evidence_backup_repaired_files', values: '0x1440 1x1440 0x2880'}
    alert_rule_test:
      - eval_time: 20h
        alertname: FairpostBackupRepaired
        exp_alerts: []
      - eval_time: 30h
        alertname: FairpostBackupRepaired
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              description: "The nightly job has fetched their records again. Its output names the cause, which may be a failing disk."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostbackuprepaired"
              summary: "Files of Fairpost's evidence backup were damaged or missing"
      - eval_time: 80h
        alertname: FairpostBackupRepaired
        exp_alerts: []
