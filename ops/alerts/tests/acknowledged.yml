# promtool test rules ops/alerts/tests/acknowledged.yml
rule_files:
  - ../fairpost.rules.yml
evaluation_interval: 15s
tests:
  # n4 is down, and three members have the operators' acknowledgement. After ten minutes n3 goes down as well.
  - interval: 15s
    input_series:
      - {series: 'up{job="fairpost", instance="n3"}', values: '1x40 0x40'}
      - {series: 'up{job="fairpost", instance="n4"}', values: '0x80'}
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '1x80'}
      - {series: 'fairpost_signing{job="fairpost", instance="n2"}', values: '1x80'}
      - {series: 'fairpost_signing{job="fairpost", instance="n3"}', values: '1x40 stale'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x80'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x80'}
      - {series: 'fairpost_alarm_acknowledged_until_timestamp_seconds{job="fairpost", instance="n1", member="n4", alarm="no-answer"}', values: '86400x80'}
      - {series: 'fairpost_alarm_acknowledged_until_timestamp_seconds{job="fairpost", instance="n2", member="n4", alarm="no-answer"}', values: '86400x80'}
    alert_rule_test:
      - eval_time: 9m
        alertname: FairpostMemberDown
        exp_alerts: []
      - eval_time: 9m
        alertname: FairpostQuorumMarginZero
        exp_alerts: []
      - eval_time: 19m
        alertname: FairpostMemberDown
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n3, severity: warning}
            exp_annotations:
              description: "Prometheus has not been able to scrape n3 for two minutes: the process, the machine or the network path is down."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostmemberdown"
              summary: "n3 of fairpost is down"
      - eval_time: 19m
        alertname: FairpostQuorumMarginZero
        exp_alerts:
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "fairpost has -1 signing members more than its quorum. At 0 the next failure stops the cluster; below 0 it has lost quorum."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostquorummarginzero"
              summary: "fairpost can't tolerate another failure"
  # Only one member reports the acknowledgement, and it may be compromised.
  - interval: 15s
    input_series:
      - {series: 'fairpost_ready{job="fairpost", instance="n4"}', values: '0x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x40'}
      - {series: 'fairpost_alarm_acknowledged_until_timestamp_seconds{job="fairpost", instance="n1", member="n4", alarm="not-ready"}', values: '86400x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostNotReady
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n4, severity: warning}
            exp_annotations:
              description: "n4 is running but not ready: it reaches neither a leader nor a quorum, its key share is unusable, its clock is wrong, its disk is not writable, or it is drained."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostnotready"
              summary: "n4 of fairpost is not ready"
