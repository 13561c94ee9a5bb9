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

  # n2 only waits for an epoch's start. The old servers are acknowledged after 15 minutes.
  - interval: 1m
    input_series:
      - {series: 'fairpost_conditions{job="fairpost", instance="n1", kind="not-voting"}', values: '1x10 0x10'}
      - {series: 'fairpost_conditions{job="fairpost", instance="n2", kind="not-voting"}', values: '0x3 1 1 0x15'}
      - {series: 'fairpost_conditions{job="fairpost", instance="n1", kind="old-servers"}', values: '0x2 1x20'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x20'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x20'}
      - {series: 'fairpost_alarm_acknowledged_until_timestamp_seconds{job="fairpost", instance="n1", alarm="old-servers"}', values: '0x14 9000x5'}
      - {series: 'fairpost_alarm_acknowledged_until_timestamp_seconds{job="fairpost", instance="n2", alarm="old-servers"}', values: '0x14 9000x5'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostNotVoting
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "It does not count towards the quorum, even if it is ready. `fairpostctl status` names the cause."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostnotvoting"
              summary: "n1 of fairpost votes on no new mails"
      - eval_time: 12m
        alertname: FairpostNotVoting
        exp_alerts: []
      - eval_time: 1m
        alertname: FairpostOldServersRunning
        exp_alerts: []
      - eval_time: 5m
        alertname: FairpostOldServersRunning
        exp_alerts:
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "Servers that a disaster recovery has replaced can give mails a second verdict. `fairpostctl status` names them."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostoldserversrunning"
              summary: "Old servers of fairpost are running"
      - eval_time: 18m
        alertname: FairpostOldServersRunning
        exp_alerts: []
