# promtool test rules ops/alerts/tests/cluster.yml
rule_files:
  - ../fairpost.rules.yml
evaluation_interval: 15s
tests:
  # If the manual is served elsewhere, alerts link there.
  - interval: 15s
    external_labels: {fairpost_incidents: "https://wiki.example.org/fairpost/incidents"}
    input_series:
      - {series: 'up{job="fairpost", instance="n1"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostMemberDown
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "Prometheus has not been able to scrape n1 for two minutes: the process, the machine or the network path is down."
              runbook_url: "https://wiki.example.org/fairpost/incidents#fairpostmemberdown"
              summary: "n1 of fairpost is down"
  # A member is down for longer than a restart takes.
  - interval: 15s
    input_series:
      - {series: 'up{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'up{job="fairpost", instance="n2"}', values: '1x8 0x32'}
      - {series: 'up{job="fairpost", instance="n3"}', values: '1x40'}
      - {series: 'up{job="fairpost", instance="n4"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostMemberDown
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n2, severity: warning}
            exp_annotations:
              description: "Prometheus has not been able to scrape n2 for two minutes: the process, the machine or the network path is down."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostmemberdown"
              summary: "n2 of fairpost is down"
  # A member restarts within two minutes; another job is down.
  - interval: 15s
    input_series:
      - {series: 'up{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'up{job="fairpost", instance="n2"}', values: '1x8 0x6 1x26'}
      - {series: 'up{job="fairpost", instance="n3"}', values: '1x40'}
      - {series: 'up{job="fairpost", instance="n4"}', values: '1x40'}
      - {series: 'up{job="node", instance="n1"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostMemberDown
        exp_alerts: []
  # A member is not ready for two minutes.
  - interval: 15s
    input_series:
      - {series: 'fairpost_ready{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'fairpost_ready{job="fairpost", instance="n2"}', values: '1x8 0x32'}
      - {series: 'fairpost_ready{job="fairpost", instance="n3"}', values: '1x40'}
      - {series: 'fairpost_ready{job="fairpost", instance="n4"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostNotReady
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n2, severity: warning}
            exp_annotations:
              description: "n2 is running but not ready: it reaches neither a leader nor a quorum, its key share is unusable, its clock is wrong, its disk is not writable, or it is drained."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostnotready"
              summary: "n2 of fairpost is not ready"
  # A member restarts.
  - interval: 15s
    input_series:
      - {series: 'fairpost_ready{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'fairpost_ready{job="fairpost", instance="n2"}', values: '1x8 0x6 1x26'}
      - {series: 'fairpost_ready{job="fairpost", instance="n3"}', values: '1x40'}
      - {series: 'fairpost_ready{job="fairpost", instance="n4"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostNotReady
        exp_alerts: []
  # Three of four are ready: one more failure would cost the quorum.
  - interval: 15s
    input_series:
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n2"}', values: '1x8 0x32'}
      - {series: 'fairpost_signing{job="fairpost", instance="n3"}', values: '1x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n4"}', values: '1x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n2"}', values: '3x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n3"}', values: '3x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n4"}', values: '3x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n2"}', values: '4x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n3"}', values: '4x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n4"}', values: '4x40'}
    alert_rule_test:
      - eval_time: 8m
        alertname: FairpostQuorumMarginZero
        exp_alerts:
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "fairpost has 0 signing members more than its quorum. At 0 the next failure stops the cluster; below 0 it has lost quorum."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostquorummarginzero"
              summary: "fairpost can't tolerate another failure"
  # Only two of four respond, so there are no verdicts.
  - interval: 15s
    input_series:
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n2"}', values: '1x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n2"}', values: '3x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n2"}', values: '4x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostQuorumMarginZero
        exp_alerts:
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "fairpost has -1 signing members more than its quorum. At 0 the next failure stops the cluster; below 0 it has lost quorum."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostquorummarginzero"
              summary: "fairpost can't tolerate another failure"
  # All four are ready.
  - interval: 15s
    input_series:
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n2"}', values: '1x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n3"}', values: '1x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n4"}', values: '1x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n2"}', values: '3x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n3"}', values: '3x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n4"}', values: '3x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n2"}', values: '4x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n3"}', values: '4x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n4"}', values: '4x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostQuorumMarginZero
        exp_alerts: []
  # A single-node cluster never has a margin.
  - interval: 15s
    input_series:
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostQuorumMarginZero
        exp_alerts: []
  # All four are down, so no member reports the quorum size.
  - interval: 15s
    input_series:
      - {series: 'up{job="fairpost", instance="n1"}', values: '1x8 0x32'}
      - {series: 'up{job="fairpost", instance="n2"}', values: '1x8 0x32'}
      - {series: 'up{job="fairpost", instance="n3"}', values: '1x8 0x32'}
      - {series: 'up{job="fairpost", instance="n4"}', values: '1x8 0x32'}
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '1x8 stale _x31'}
      - {series: 'fairpost_signing{job="fairpost", instance="n2"}', values: '1x8 stale _x31'}
      - {series: 'fairpost_signing{job="fairpost", instance="n3"}', values: '1x8 stale _x31'}
      - {series: 'fairpost_signing{job="fairpost", instance="n4"}', values: '1x8 stale _x31'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x8 stale _x31'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n2"}', values: '3x8 stale _x31'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n3"}', values: '3x8 stale _x31'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n4"}', values: '3x8 stale _x31'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x8 stale _x31'}
      - {series: 'fairpost_members{job="fairpost", instance="n2"}', values: '4x8 stale _x31'}
      - {series: 'fairpost_members{job="fairpost", instance="n3"}', values: '4x8 stale _x31'}
      - {series: 'fairpost_members{job="fairpost", instance="n4"}', values: '4x8 stale _x31'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostQuorumMarginZero
        exp_alerts:
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "fairpost has -3 signing members more than its quorum. At 0 the next failure stops the cluster; below 0 it has lost quorum."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostquorummarginzero"
              summary: "fairpost can't tolerate another failure"
  # All four are back, but still waiting: they don't sign, and don't report the quorum size yet.
  - interval: 15s
    input_series:
      - {series: 'up{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'up{job="fairpost", instance="n2"}', values: '1x40'}
      - {series: 'up{job="fairpost", instance="n3"}', values: '1x40'}
      - {series: 'up{job="fairpost", instance="n4"}', values: '1x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '1x8 0x32'}
      - {series: 'fairpost_signing{job="fairpost", instance="n2"}', values: '1x8 0x32'}
      - {series: 'fairpost_signing{job="fairpost", instance="n3"}', values: '1x8 0x32'}
      - {series: 'fairpost_signing{job="fairpost", instance="n4"}', values: '1x8 0x32'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x8 stale _x31'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n2"}', values: '3x8 stale _x31'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n3"}', values: '3x8 stale _x31'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n4"}', values: '3x8 stale _x31'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x8 stale _x31'}
      - {series: 'fairpost_members{job="fairpost", instance="n2"}', values: '4x8 stale _x31'}
      - {series: 'fairpost_members{job="fairpost", instance="n3"}', values: '4x8 stale _x31'}
      - {series: 'fairpost_members{job="fairpost", instance="n4"}', values: '4x8 stale _x31'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostQuorumMarginZero
        exp_alerts:
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "fairpost has -3 signing members more than its quorum. At 0 the next failure stops the cluster; below 0 it has lost quorum."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostquorummarginzero"
              summary: "fairpost can't tolerate another failure"
  # There is no cluster yet.
  - interval: 15s
    input_series:
      - {series: 'up{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'up{job="fairpost", instance="n2"}', values: '1x40'}
      - {series: 'up{job="fairpost", instance="n3"}', values: '1x40'}
      - {series: 'up{job="fairpost", instance="n4"}', values: '1x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '0x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n2"}', values: '0x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n3"}', values: '0x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n4"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostQuorumMarginZero
        exp_alerts: []
  # A member is killed every two minutes, and is ready again before the next scrape.
  - interval: 15s
    input_series:
      - {series: 'up{job="fairpost", instance="n1"}', values: '1x80'}
      - {series: 'fairpost_ready{job="fairpost", instance="n1"}', values: '1x80'}
      - {series: 'fairpost_start_time_seconds{job="fairpost", instance="n1"}', values: '1000x7 1120x7 1240x7 1360x7 1480x7 1600x7'}
      - {series: 'fairpost_start_time_seconds{job="fairpost", instance="n2"}', values: '1000x80'}
    alert_rule_test:
      - eval_time: 10m
        alertname: FairpostRestarts
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "n1 has started 5 times within half an hour. Check its log for the cause."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostrestarts"
              summary: "n1 of fairpost is in a restart loop"
  # An upgrade, and a new configuration.
  - interval: 15s
    input_series:
      - {series: 'fairpost_start_time_seconds{job="fairpost", instance="n1"}', values: '1000x7 1120x7 1240x60'}
    alert_rule_test:
      - eval_time: 10m
        alertname: FairpostRestarts
        exp_alerts: []
  # n4 signs for a moment every four minutes.
  - interval: 30s
    input_series:
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x24'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x24'}
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '1x24'}
      - {series: 'fairpost_signing{job="fairpost", instance="n2"}', values: '1x24'}
      - {series: 'fairpost_signing{job="fairpost", instance="n3"}', values: '1x24'}
      - {series: 'fairpost_signing{job="fairpost", instance="n4"}', values: '1 0x6 1 0x6 1 0x6'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="FairpostQuorumMarginZero", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{job="fairpost"}', value: 1}]
