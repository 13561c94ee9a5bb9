# promtool test rules ops/alerts/tests/ordinary.yml
# The events of an ordinary month, of which none may page at any time.
rule_files:
  - ../fairpost.rules.yml
  - ../gateway.rules.yml
evaluation_interval: 30s
tests:
  # Patch day: one server after the other reboots, which takes four minutes.
  - interval: 30s
    input_series:
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x60'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x60'}
      - {series: 'up{job="fairpost", instance="n1"}', values: '1x4 0x6 1x48'}
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '1x4 stale _x6 0 1x47'}
      - {series: 'fairpost_has_leader{job="fairpost", instance="n1"}', values: '1x4 stale _x6 0 1x47'}
      - {series: 'up{job="fairpost", instance="n2"}', values: '1x16 0x6 1x36'}
      - {series: 'fairpost_signing{job="fairpost", instance="n2"}', values: '1x16 stale _x6 0 1x35'}
      - {series: 'fairpost_has_leader{job="fairpost", instance="n2"}', values: '1x16 stale _x6 0 1x35'}
      - {series: 'up{job="fairpost", instance="n3"}', values: '1x28 0x6 1x24'}
      - {series: 'fairpost_signing{job="fairpost", instance="n3"}', values: '1x28 stale _x6 0 1x23'}
      - {series: 'fairpost_has_leader{job="fairpost", instance="n3"}', values: '1x28 stale _x6 0 1x23'}
      - {series: 'up{job="fairpost", instance="n4"}', values: '1x40 0x6 1x12'}
      - {series: 'fairpost_signing{job="fairpost", instance="n4"}', values: '1x40 stale _x6 0 1x11'}
      - {series: 'fairpost_has_leader{job="fairpost", instance="n4"}', values: '1x40 stale _x6 0 1x11'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{severity="critical", alertstate="firing"}[30m])', eval_time: 30m, exp_samples: []}
  # Patch day: 60 MB and 300 MB are written to nearly empty disks, of which Prometheus has few samples.
  - interval: 1m
    input_series:
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n2"}', values: '19.6e9x4 19.54e9x55'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n2"}', values: '20e9x60'}
      - {series: 'fairpost_disk_mark_bytes{job="fairpost", instance="n2"}', values: '134e6x60'}
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n3"}', values: '19.6e9x4 19.3e9x55'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n3"}', values: '20e9x60'}
      - {series: 'fairpost_disk_mark_bytes{job="fairpost", instance="n3"}', values: '134e6x60'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{severity="critical", alertstate="firing"}[1h])', eval_time: 1h, exp_samples: []}
  # Patch day: a server that starts at 300 s needs a minute to find the leader.
  - interval: 30s
    input_series:
      - {series: 'fairpost_has_leader{job="fairpost", instance="n1"}', values: '1x4 stale _x4 0x2 1x7'}
      - {series: 'fairpost_start_time_seconds{job="fairpost", instance="n1"}', values: '-86400x4 stale _x4 300x10'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{severity="critical", alertstate="firing"}[10m])', eval_time: 10m, exp_samples: []}
  # Patch day, for an owner who scrapes only one server.
  - interval: 30s
    input_series:
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{severity="critical", alertstate="firing"}[19m])', eval_time: 19m, exp_samples: []}
  # Patch day at the gateway: it reboots, and then its database, for four minutes each. Postfix and the scanner restart.
  - interval: 30s
    input_series:
      - {series: 'up{job="mail-gateway", instance="g1"}', values: '1x4 0x7 1x27'}
      - {series: 'fairpost_gateway_healthy{job="mail-gateway", instance="g1"}', values: '1x4 stale _x7 1x4 0x7 1x14'}
      - {series: 'fairpost_gateway_service_up{job="mail-gateway", instance="g1", service="relay"}', values: '1x16 0 0 1x21'}
      - {series: 'fairpost_gateway_scanner_failing{job="mail-gateway", instance="g1"}', values: '0x20 1 1 0x17'}
      - {series: 'fairpost_gateway_scans_total{job="mail-gateway", instance="g1", result="failed"}', values: '0x20 1 2x18'}
      - {series: 'fairpost_gateway_scans_total{job="mail-gateway", instance="g1", result="clean"}', values: '9x40'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{severity="critical", alertstate="firing"}[20m])', eval_time: 20m, exp_samples: []}
  # A large mailing takes 3 GB in half an hour, and then waits for a relay with a limit.
  - interval: 1m
    input_series:
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n1"}', values: '15e9x30 15e9-100e6x29 12e9x59'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n1"}', values: '20e9x120'}
      - {series: 'fairpost_disk_mark_bytes{job="fairpost", instance="n1"}', values: '134e6x120'}
      - {series: 'fairpost_gateway_tasks_overdue{job="mail-gateway", instance="g1"}', values: '0x35 500x74 0x9'}
      - {series: 'fairpost_gateway_relay_interval_seconds{job="mail-gateway", instance="g1"}', values: '0x30 2x79 0x9'}
      - {series: 'fairpost_gateway_task_seconds_count{job="mail-gateway", instance="g1", task="deliver"}', values: '0x30 0+30x89'}
      - {series: 'fairpost_gateway_relayed_total{job="mail-gateway", instance="g1", result="taken"}', values: '0x30 0+30x89'}
      - {series: 'fairpost_gateway_relay_refusals_total{job="mail-gateway", instance="g1"}', values: '0x120'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{severity="critical", alertstate="firing"}[80m])', eval_time: 80m, exp_samples: []}
  # A quiet weekend: no counter moves, and one write is the disk's only trend.
  - interval: 1m
    input_series:
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x120'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x120'}
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '1x120'}
      - {series: 'fairpost_signing{job="fairpost", instance="n2"}', values: '1x120'}
      - {series: 'fairpost_signing{job="fairpost", instance="n3"}', values: '1x120'}
      - {series: 'fairpost_signing{job="fairpost", instance="n4"}', values: '1x120'}
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n1"}', values: '8e9x60 7e9x59'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n1"}', values: '20e9x120'}
      - {series: 'fairpost_disk_mark_bytes{job="fairpost", instance="n1"}', values: '134e6x120'}
      - {series: 'fairpost_forks_total{job="fairpost", instance="n1"}', values: '0x120'}
      - {series: 'fairpost_gateway_tasks_overdue{job="mail-gateway", instance="g1"}', values: '0x120'}
      - {series: 'fairpost_gateway_relay_refusals_total{job="mail-gateway", instance="g1"}', values: '3x120'}
      - {series: 'fairpost_gateway_scans_total{job="mail-gateway", instance="g1", result="failed"}', values: '2x120'}
      - {series: 'fairpost_gateway_scans_total{job="mail-gateway", instance="g1", result="clean"}', values: '9x120'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{severity="critical", alertstate="firing"}[80m])', eval_time: 80m, exp_samples: []}
  # A key refresh: n1 signs first, and n4 is a minute and a half late. The new epoch elects a leader, and the old
  # one is archived, which takes a second copy of the ledger for ten minutes.
  - interval: 30s
    input_series:
      - {series: 'fairpost_quorum{job="fairpost", instance="n1"}', values: '3x80'}
      - {series: 'fairpost_members{job="fairpost", instance="n1"}', values: '4x80'}
      - {series: 'fairpost_epoch_half_ended{job="fairpost", instance="n1"}', values: '0x4 1 0x74'}
      - {series: 'fairpost_signing{job="fairpost", instance="n1"}', values: '1x6 0 1x72'}
      - {series: 'fairpost_signing{job="fairpost", instance="n2"}', values: '1x6 0 1x72'}
      - {series: 'fairpost_signing{job="fairpost", instance="n3"}', values: '1x6 0 1x72'}
      - {series: 'fairpost_signing{job="fairpost", instance="n4"}', values: '1x6 0x2 1x70'}
      - {series: 'fairpost_has_leader{job="fairpost", instance="n1"}', values: '1x6 0 1x72'}
      - {series: 'fairpost_history_fewest_holders{job="fairpost", instance="n1"}', values: '4x6 0x19 4x53'}
      - {series: 'fairpost_disk_free_bytes{job="fairpost", instance="n1"}', values: '12e9x8 12e9-200e6x19 12e9x51'}
      - {series: 'fairpost_disk_size_bytes{job="fairpost", instance="n1"}', values: '20e9x80'}
      - {series: 'fairpost_disk_mark_bytes{job="fairpost", instance="n1"}', values: '134e6x80'}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{severity="critical", alertstate="firing"}[40m])', eval_time: 40m, exp_samples: []}
