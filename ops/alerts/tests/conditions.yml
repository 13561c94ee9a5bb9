# promtool test rules ops/alerts/tests/conditions.yml
rule_files:
  - ../fairpost.rules.yml
evaluation_interval: 1m
tests:
  # n1 has each problem for 90 minutes. n4 is down, which is no broken link.
  - interval: 1m
    input_series:
      - {series: 'fairpost_conditions{job="fairpost", instance="n1", kind="damage"}', values: '1x90 0x30'}
      - {series: 'fairpost_conditions{job="fairpost", instance="n2", kind="escrow"}', values: '1x120'}
      - {series: 'fairpost_peer_unreachable{job="fairpost", instance="n1", member="n3"}', values: '1x90 0x30'}
      - {series: 'fairpost_peer_unreachable{job="fairpost", instance="n1", member="n4"}', values: '1x120'}
      - {series: 'up{job="fairpost", instance="n4"}', values: '0x120'}
      - {series: 'fairpost_share_backup_stale{job="fairpost", instance="n1"}', values: '1x90 0x30'}
      - {series: 'fairpost_conditions{job="fairpost", instance="n1", kind="epoch"}', values: '1x90 0x30'}
    alert_rule_test:
      - eval_time: 80m
        alertname: FairpostEpochProblem
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "`fairpostctl status` names it. If the epoch starts out of order, mails may have two verdicts."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostepochproblem"
              summary: "n1 of fairpost reports a problem with its epoch"
      - eval_time: 100m
        alertname: FairpostEpochProblem
        exp_alerts: []
      - eval_time: 80m
        alertname: FairpostDataDamaged
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "`fairpostctl status` says which database is damaged, and whether the server can repair it."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostdatadamaged"
              summary: "n1 of fairpost has damaged data"
      - eval_time: 100m
        alertname: FairpostDataDamaged
        exp_alerts: []
      - eval_time: 80m
        alertname: FairpostLinkDown
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, member: n3, severity: warning}
            exp_annotations:
              description: "The network between two members is broken. One more failure may stop the cluster."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostlinkdown"
              summary: "n1 of fairpost can't reach n3"
      - eval_time: 100m
        alertname: FairpostLinkDown
        exp_alerts: []
      - eval_time: 80m
        alertname: FairpostShareBackupStale
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "Every reconfiguration replaces the key shares. A disaster recovery can't use an older backup."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostsharebackupstale"
              summary: "n1 of fairpost has no backup of its current key share"
      - eval_time: 100m
        alertname: FairpostShareBackupStale
        exp_alerts: []
