# promtool test rules ops/alerts/tests/storage.yml
rule_files:
  - ../fairpost.rules.yml
evaluation_interval: 15s
tests:
  # The log syncs slowly.
  - interval: 15s
    input_series:
      - {series: 'fairpost_log_fsync_seconds_bucket{job="fairpost", instance="n1", le="0.05"}', values: '0+0x80'}
      - {series: 'fairpost_log_fsync_seconds_bucket{job="fairpost", instance="n1", le="0.5"}', values: '0+15x80'}
      - {series: 'fairpost_log_fsync_seconds_bucket{job="fairpost", instance="n1", le="5"}', values: '0+15x80'}
      - {series: 'fairpost_log_fsync_seconds_bucket{job="fairpost", instance="n1", le="+Inf"}', values: '0+15x80'}
      - {series: 'fairpost_witness_fsync_seconds_bucket{job="fairpost", instance="n1", le="0.05"}', values: '0+15x80'}
      - {series: 'fairpost_witness_fsync_seconds_bucket{job="fairpost", instance="n1", le="0.5"}', values: '0+15x80'}
      - {series: 'fairpost_witness_fsync_seconds_bucket{job="fairpost", instance="n1", le="5"}', values: '0+15x80'}
      - {series: 'fairpost_witness_fsync_seconds_bucket{job="fairpost", instance="n1", le="+Inf"}', values: '0+15x80'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostSlowFsync
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "The 99th percentile of fsync latency is 495.5ms. Every verdict waits for an fsync on several members."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostslowfsync"
              summary: "The disk of n1 of fairpost is slow"
  # The witness database syncs slowly.
  - interval: 15s
    input_series:
      - {series: 'fairpost_log_fsync_seconds_bucket{job="fairpost", instance="n1", le="0.05"}', values: '0+15x80'}
      - {series: 'fairpost_log_fsync_seconds_bucket{job="fairpost", instance="n1", le="0.5"}', values: '0+15x80'}
      - {series: 'fairpost_log_fsync_seconds_bucket{job="fairpost", instance="n1", le="5"}', values: '0+15x80'}
      - {series: 'fairpost_log_fsync_seconds_bucket{job="fairpost", instance="n1", le="+Inf"}', values: '0+15x80'}
      - {series: 'fairpost_witness_fsync_seconds_bucket{job="fairpost", instance="n1", le="0.05"}', values: '0+0x80'}
      - {series: 'fairpost_witness_fsync_seconds_bucket{job="fairpost", instance="n1", le="0.5"}', values: '0+15x80'}
      - {series: 'fairpost_witness_fsync_seconds_bucket{job="fairpost", instance="n1", le="5"}', values: '0+15x80'}
      - {series: 'fairpost_witness_fsync_seconds_bucket{job="fairpost", instance="n1", le="+Inf"}', values: '0+15x80'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostSlowFsync
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "The 99th percentile of fsync latency is 495.5ms. Every verdict waits for an fsync on several members."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostslowfsync"
              summary: "The disk of n1 of fairpost is slow"
  # Both are fast.
  - interval: 15s
    input_series:
      - {series: 'fairpost_log_fsync_seconds_bucket{job="fairpost", instance="n1", le="0.05"}', values: '0+15x80'}
      - {series: 'fairpost_log_fsync_seconds_bucket{job="fairpost", instance="n1", le="0.5"}', values: '0+15x80'}
      - {series: 'fairpost_log_fsync_seconds_bucket{job="fairpost", instance="n1", le="5"}', values: '0+15x80'}
      - {series: 'fairpost_log_fsync_seconds_bucket{job="fairpost", instance="n1", le="+Inf"}', values: '0+15x80'}
      - {series: 'fairpost_witness_fsync_seconds_bucket{job="fairpost", instance="n1", le="0.05"}', values: '0+15x80'}
      - {series: 'fairpost_witness_fsync_seconds_bucket{job="fairpost", instance="n1", le="0.5"}', values: '0+15x80'}
      - {series: 'fairpost_witness_fsync_seconds_bucket{job="fairpost", instance="n1", le="5"}', values: '0+15x80'}
      - {series: 'fairpost_witness_fsync_seconds_bucket{job="fairpost", instance="n1", le="+Inf"}', values: '0+15x80'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostSlowFsync
        exp_alerts: []
  # 5% of the disk is free.
  - interval: 15s
    input_series:
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n1"}', values: '5000000000x80'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n1"}', values: '100000000000x80'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostDiskFilling
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "The data directory's file system has less than a third free: a snapshot may not fit."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostdiskfilling"
              summary: "The disk of n1 of fairpost is filling up"
  # Half is free, but will last only 100 minutes.
  - interval: 1m
    input_series:
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n1"}', values: '50e9-500e6x55'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n1"}', values: '100e9x55'}
    alert_rule_test:
      - eval_time: 55m
        alertname: FairpostDiskFilling
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "The data directory's file system has less than a third free: a snapshot may not fit."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostdiskfilling"
              summary: "The disk of n1 of fairpost is filling up"
  # Half is free, and usage barely grows.
  - interval: 15s
    input_series:
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n1"}', values: '50000000000-1000x80'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n1"}', values: '100000000000x80'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostDiskFilling
        exp_alerts: []
  # A quarter is free, and usage is constant: there is no room for a second copy of the ledger.
  - interval: 15s
    input_series:
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n1"}', values: '25000000000x80'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n1"}', values: '100000000000x80'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostDiskFilling
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "The data directory's file system has less than a third free: a snapshot may not fit."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostdiskfilling"
              summary: "The disk of n1 of fairpost is filling up"
  # A disk of which 40 % is free fills in 400 minutes; another one stays as it is.
  - interval: 1m
    input_series:
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n1"}', values: '20e9-50e6x100'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n1"}', values: '50e9x100'}
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n2"}', values: '20e9+0x100'}
      - {series: 'fairpost_disk_mark_bytes{job="fairpost", instance="n1"}', values: '134217728x100'}
      - {series: 'fairpost_disk_mark_bytes{job="fairpost", instance="n2"}', values: '134217728x100'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostDiskFullSoon
        exp_alerts: []
      - eval_time: 90m
        alertname: FairpostDiskFullSoon
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: critical}
            exp_annotations:
              description: "The disk of n1 is filling up. All servers grow at the same rate, so check all of them."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostdiskfullsoon"
              summary: "n1 of fairpost will start rejecting new exchanges within a day"
  # A disk is full.
  - interval: 1m
    input_series:
      - {series: 'fairpost_disk_full{job="fairpost", instance="n1"}', values: '0x5 1x10'}
      - {series: 'fairpost_disk_full{job="fairpost", instance="n2"}', values: '0x16'}
    alert_rule_test:
      - eval_time: 4m
        alertname: FairpostDiskFull
        exp_alerts: []
      - eval_time: 8m
        alertname: FairpostDiskFull
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: critical}
            exp_annotations:
              description: "n1 still serves verdicts and proofs. Free up disk space; it then recovers automatically."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostdiskfull"
              summary: "n1 of fairpost rejects new exchanges: its disk is full"
  # After half an hour, a runaway writer fills a nearly empty disk in 45 minutes. Ten of them are left.
  - interval: 1m
    input_series:
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n1"}', values: '18e9x29 18e9-400e6x35'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n1"}', values: '20e9x65'}
      - {series: 'fairpost_disk_mark_bytes{job="fairpost", instance="n1"}', values: '134e6x65'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="FairpostDiskFullSoon", alertstate="firing"})
        eval_time: 65m
        exp_samples: [{labels: '{job="fairpost"}', value: 1}]
