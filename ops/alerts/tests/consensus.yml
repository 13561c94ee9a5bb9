# promtool test rules ops/alerts/tests/consensus.yml
rule_files:
  - ../fairpost.rules.yml
evaluation_interval: 15s
tests:
  # No leader for half a minute.
  - interval: 15s
    input_series:
      - {series: 'fairpost_has_leader{job="fairpost", instance="n1"}', values: '1x8 0x32'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostNoLeader
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: critical}
            exp_annotations:
              description: "n1 has had no Raft leader for 30 seconds. If all members report this, the log makes no progress."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostnoleader"
              summary: "n1 of fairpost has no leader"
  # An election.
  - interval: 15s
    input_series:
      - {series: 'fairpost_has_leader{job="fairpost", instance="n1"}', values: '1x17 0 1x22'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostNoLeader
        exp_alerts: []
  # A leader change every two minutes.
  - interval: 15s
    input_series:
      - {series: 'fairpost_leader_changes_total{job="fairpost", instance="n1"}', values: '0x7 1x7 2x7 3x7 4x7 5x7 6x7 7x7 8x7 9x7 10x7'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostLeaderChanges
        exp_alerts:
          - exp_labels: {job: fairpost, severity: warning}
            exp_annotations:
              description: "8 leader changes within 15 minutes. Each one delays all requests by about a second."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostleaderchanges"
              summary: "fairpost has frequent leader changes"
  # Two leader changes within an hour.
  - interval: 15s
    input_series:
      - {series: 'fairpost_leader_changes_total{job="fairpost", instance="n1"}', values: '0x40 1x20 2x40'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostLeaderChanges
        exp_alerts: []
  # A clock is 4 s ahead, and 10 s are allowed.
  - interval: 15s
    input_series:
      - {series: 'fairpost_clock_offset_seconds{job="fairpost", instance="n1", member="n2"}', values: '4x40'}
      - {series: 'fairpost_clock_skew_limit_seconds{job="fairpost", instance="n1"}', values: '10x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostClockSkew
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, member: n2, severity: warning}
            exp_annotations:
              description: "The clocks of n2 and n1 differ by 40% of the allowed skew. At 100 % one of them stops voting."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostclockskew"
              summary: "Clocks of fairpost differ"
  # A slow clock is treated like a fast one.
  - interval: 15s
    input_series:
      - {series: 'fairpost_clock_offset_seconds{job="fairpost", instance="n1", member="n2"}', values: '-4x40'}
      - {series: 'fairpost_clock_skew_limit_seconds{job="fairpost", instance="n1"}', values: '10x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostClockSkew
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, member: n2, severity: warning}
            exp_annotations:
              description: "The clocks of n2 and n1 differ by 40% of the allowed skew. At 100 % one of them stops voting."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostclockskew"
              summary: "Clocks of fairpost differ"
  # Half a second is harmless.
  - interval: 15s
    input_series:
      - {series: 'fairpost_clock_offset_seconds{job="fairpost", instance="n1", member="n2"}', values: '-0.5x40'}
      - {series: 'fairpost_clock_offset_seconds{job="fairpost", instance="n2", member="n2"}', values: '0.5x40'}
      - {series: 'fairpost_clock_skew_limit_seconds{job="fairpost", instance="n1"}', values: '10x40'}
      - {series: 'fairpost_clock_skew_limit_seconds{job="fairpost", instance="n2"}', values: '10x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostClockSkew
        exp_alerts: []
  # A server that has started four minutes ago still has no leader.
  - interval: 1m
    input_series:
      - {series: 'fairpost_has_leader{job="fairpost", instance="n1"}', values: '0x4'}
      - {series: 'fairpost_start_time_seconds{job="fairpost", instance="n1"}', values: '0x4'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="FairpostNoLeader", alertstate="firing"})
        eval_time: 4m
        exp_samples: [{labels: '{job="fairpost"}', value: 1}]
