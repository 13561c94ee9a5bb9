# promtool test rules ops/alerts/tests/byzantine.yml
rule_files:
  - ../fairpost.rules.yml
evaluation_interval: 15s
tests:
  # Two of four members don't sign. The compromised one reports that it does, with the value 1000.
  - interval: 15s
    input_series:
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '1x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n2"}', values: '0x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n3"}', values: '0x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n4"}', values: '1000x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n4", and="again"}', values: '1x40'}
      - {series: 'fairpost_signing{job="fairpost", instance="n4", and="once more"}', values: '1x40'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x40'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x40'}
      - {series: 'up{job="fairpost", instance="n1"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostQuorumMarginZero
        exp_alerts:
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "fairpost has -1 signing members more than its quorum. At 0 the next failure stops the cluster; below 0 it has lost quorum."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostquorummarginzero"
              summary: "fairpost can't tolerate another failure"
  # The others are down. The compromised member does not report whether it signs, and exposes NaN.
  - interval: 15s
    input_series:
      - {series: 'up{job="fairpost", instance="n1"}', values: '1x4 0x36'}
      - {series: 'up{job="fairpost", instance="n4"}', values: '1x40'}
      - {series: 'up{job="fairpost", instance="n4", and="again"}', values: 'NaN'}
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x4 stale _x35'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x4 stale _x35'}
    alert_rule_test:
      - eval_time: 4m
        alertname: FairpostQuorumMarginZero
        exp_alerts:
          - exp_labels: {job: fairpost, severity: critical}
            exp_annotations:
              description: "fairpost has -3 signing members more than its quorum. At 0 the next failure stops the cluster; below 0 it has lost quorum."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostquorummarginzero"
              summary: "fairpost can't tolerate another failure"
  # The compromised member exposes each metric twice, with different `severity` labels. Once the rule overwrites that
  # label, the two alerts are duplicates, which would make the rule fail.
  - interval: 15s
    input_series:
      - {series: 'fairpost_has_leader{job="fairpost", instance="n1"}', values: '0x40'}
      - {series: 'up{job="fairpost", instance="n4", severity="a"}', values: '0x40'}
      - {series: 'up{job="fairpost", instance="n4", severity="b"}', values: '0x40'}
      - {series: 'fairpost_ready{job="fairpost", instance="n4", severity="a"}', values: '0x40'}
      - {series: 'fairpost_ready{job="fairpost", instance="n4", severity="b"}', values: '0x40'}
      - {series: 'fairpost_start_time_seconds{job="fairpost", instance="n4", severity="a"}', values: '0+1x40'}
      - {series: 'fairpost_start_time_seconds{job="fairpost", instance="n4", severity="b"}', values: '0+1x40'}
      - {series: 'fairpost_has_leader{job="fairpost", instance="n4", severity="a"}', values: '0x40'}
      - {series: 'fairpost_has_leader{job="fairpost", instance="n4", severity="b"}', values: '0x40'}
      - {series: 'fairpost_share_usable{job="fairpost", instance="n4", severity="a"}', values: '0x40'}
      - {series: 'fairpost_share_usable{job="fairpost", instance="n4", severity="b"}', values: '0x40'}
      - {series: 'fairpost_share_state{job="fairpost", instance="n4", state="used_up", severity="a"}', values: '1x40'}
      - {series: 'fairpost_share_state{job="fairpost", instance="n4", state="used_up", severity="b"}', values: '1x40'}
      - {series: 'fairpost_clock_offset_seconds{job="fairpost", instance="n4", member="n1", severity="a"}', values: '1x40'}
      - {series: 'fairpost_clock_offset_seconds{job="fairpost", instance="n4", member="n1", severity="b"}', values: '1x40'}
      - {series: 'fairpost_clock_skew_limit_seconds{job="fairpost", instance="n4", severity="a"}', values: '1x40'}
      - {series: 'fairpost_clock_skew_limit_seconds{job="fairpost", instance="n4", severity="b"}', values: '1x40'}
      - {series: 'fairpost_certificate_not_after_timestamp_seconds{job="fairpost", instance="n4", kind="tls", severity="a"}', values: '0x40'}
      - {series: 'fairpost_certificate_not_after_timestamp_seconds{job="fairpost", instance="n4", kind="tls", severity="b"}', values: '0x40'}
      - {series: 'fairpost_certificate_not_after_timestamp_seconds{job="fairpost", instance="n4", kind="anchor", severity="a"}', values: '0x40'}
      - {series: 'fairpost_certificate_not_after_timestamp_seconds{job="fairpost", instance="n4", kind="anchor", severity="b"}', values: '0x40'}
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n4", severity="a"}', values: '1x40'}
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n4", severity="b"}', values: '1x40'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n4", severity="a"}', values: '9x40'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n4", severity="b"}', values: '9x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostNoLeader
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: critical}
            exp_annotations:
              description: "n1 has had no Raft leader for 30 seconds. If all members report this, the log makes no progress."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostnoleader"
              summary: "n1 of fairpost has no leader"
          - exp_labels: {job: fairpost, instance: n4, severity: critical}
            exp_annotations:
              description: "n4 has had no Raft leader for 30 seconds. If all members report this, the log makes no progress."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostnoleader"
              summary: "n4 of fairpost has no leader"
  # The compromised member sends invalid shares, and reports NaN as its own count of them.
  - interval: 15s
    input_series:
      - {series: 'fairpost_invalid_shares_total{job="fairpost", instance="n1", member="n4"}', values: '0x10 2x30'}
      - {series: 'fairpost_invalid_shares_total{job="fairpost", instance="n4", member="n4"}', values: 'NaN NaN NaN'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostBadShares
        exp_alerts:
          - exp_labels: {job: fairpost, member: n4, severity: warning}
            exp_annotations:
              description: "2 signature shares from n4 failed verification within 15 minutes."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostbadshares"
              summary: "n4 of fairpost sends invalid signature shares"
  # The others' verdicts take seconds. The compromised member reports a huge number of instant ones.
  - interval: 15s
    input_series:
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="0.5"}', values: '0x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="1"}', values: '0x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="5"}', values: '0+15x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="+Inf"}', values: '0+15x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n2", stage="whole", le="0.5"}', values: '0x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n2", stage="whole", le="1"}', values: '0x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n2", stage="whole", le="5"}', values: '0+15x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n2", stage="whole", le="+Inf"}', values: '0+15x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n3", stage="whole", le="0.5"}', values: '0x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n3", stage="whole", le="1"}', values: '0x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n3", stage="whole", le="5"}', values: '0+15x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n3", stage="whole", le="+Inf"}', values: '0+15x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n4", stage="whole", le="0.5"}', values: '0+1000000x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n4", stage="whole", le="1"}', values: '0+1000000x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n4", stage="whole", le="5"}', values: '0+1000000x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n4", stage="whole", le="+Inf"}', values: '0+1000000x80'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostSlowRelease
        exp_alerts:
          - exp_labels: {job: fairpost, severity: warning}
            exp_annotations:
              description: "The 99th percentile of verdict latency on one member is 4.96s."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostslowrelease"
              summary: "Verdicts of fairpost are slow"
