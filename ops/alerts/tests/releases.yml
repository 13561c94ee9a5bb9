# promtool test rules ops/alerts/tests/releases.yml
rule_files:
  - ../fairpost.rules.yml
evaluation_interval: 15s
tests:
  # Nearly all verdicts take seconds.
  - interval: 15s
    input_series:
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="0.05"}', values: '0+0x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="0.5"}', values: '0+0x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="5"}', values: '0+15x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="+Inf"}', values: '0+15x80'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostSlowRelease
        exp_alerts:
          - exp_labels: {job: fairpost, severity: warning}
            exp_annotations:
              description: "The 99th percentile of verdict latency on one member is 4.955s."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostslowrelease"
              summary: "Verdicts of fairpost are slow"
  # A quiet cluster has one slow verdict every six minutes. The first two raise no alert.
  - interval: 1m
    input_series:
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="0.5"}', values: '0x47'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="5"}', values: '0x5 1x5 2x5 3x5 4x5 5x5 6x5 7x5'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="+Inf"}', values: '0x5 1x5 2x5 3x5 4x5 5x5 6x5 7x5'}
    alert_rule_test:
      - {eval_time: 17m, alertname: FairpostSlowRelease, exp_alerts: []}
      - eval_time: 47m
        alertname: FairpostSlowRelease
        exp_alerts:
          - exp_labels: {job: fairpost, severity: warning}
            exp_annotations:
              description: "The 99th percentile of verdict latency on one member is 4.955s."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostslowrelease"
              summary: "Verdicts of fairpost are slow"
  # Verdicts are fast; only a retry stage is slow.
  - interval: 15s
    input_series:
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="0.05"}', values: '0+15x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="0.5"}', values: '0+15x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="5"}', values: '0+15x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="whole", le="+Inf"}', values: '0+15x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="finish", le="0.05"}', values: '0+0x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="finish", le="0.5"}', values: '0+0x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="finish", le="5"}', values: '0+15x80'}
      - {series: 'fairpost_release_seconds_bucket{job="fairpost", instance="n1", stage="finish", le="+Inf"}', values: '0+15x80'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostSlowRelease
        exp_alerts: []
  # Half of the requests are shed: in one cluster while it decides, in the other without a quorum.
  - interval: 15s
    input_series:
      - {series: 'fairpost_admission_requests_total{job="fairpost", instance="n1", outcome="shed"}', values: '0+150x80'}
      - {series: 'fairpost_admission_requests_total{job="fairpost", instance="n1", outcome="admitted"}', values: '0+150x80'}
      - {series: 'fairpost_rejections_total{job="fairpost", instance="n1", reason="overloaded"}', values: '0+150x80'}
      - {series: 'fairpost_decisions_total{job="fairpost", instance="n1", outcome="decided"}', values: '0+150x80'}
      - {series: 'fairpost_admission_requests_total{job="down", instance="n1", outcome="shed"}', values: '0+150x80'}
      - {series: 'fairpost_decisions_total{job="down", instance="n1", outcome="decided"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostOverloaded
        exp_alerts:
          - exp_labels: {job: fairpost, severity: warning}
            exp_annotations:
              description: "It sheds 50% of the requests for a verdict. Clients wait and retry."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostoverloaded"
              summary: "fairpost is overloaded"
      - eval_time: 20m
        alertname: FairpostRejectedSpike
        exp_alerts: []
  # One request in a hundred is shed.
  - interval: 15s
    input_series:
      - {series: 'fairpost_admission_requests_total{job="fairpost", instance="n1", outcome="shed"}', values: '0+1.5x80'}
      - {series: 'fairpost_admission_requests_total{job="fairpost", instance="n1", outcome="admitted"}', values: '0+150x80'}
      - {series: 'fairpost_decisions_total{job="fairpost", instance="n1", outcome="decided"}', values: '0+150x80'}
    alert_rule_test:
      - eval_time: 20m
        alertname: FairpostOverloaded
        exp_alerts: []
  # An exchange lacks votes for minutes.
  - interval: 15s
    input_series:
      - {series: 'fairpost_oldest_undecided_seconds{job="fairpost", instance="n1"}', values: '0+15x40'}
      - {series: 'fairpost_oldest_undecided_seconds{job="fairpost", instance="n2"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostExchangesStuck
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "An exchange in the log of n1 has been waiting for a quorum of votes for 5m 0s."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostexchangesstuck"
              summary: "Exchanges of fairpost stay undecided"
  # Some exchange is always in progress, but none for long.
  - interval: 15s
    input_series:
      - {series: 'fairpost_oldest_undecided_seconds{job="fairpost", instance="n1"}', values: '1 0 2 1 0 3 1 2 0 1 1 0 2 1 0 3 1 2 0 1 2'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostExchangesStuck
        exp_alerts: []
  # Somebody sends ten malformed requests a second.
  - interval: 15s
    input_series:
      - {series: 'fairpost_rejections_total{job="fairpost", instance="n1", reason="malformed"}', values: '0+150x60'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostRejectedSpike
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, reason: malformed, severity: warning}
            exp_annotations:
              description: "10 requests per second are rejected with reason malformed."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostrejectedspike"
              summary: "n1 of fairpost rejects many requests"
  # Many requests come too early, and one in ten seconds is malformed.
  - interval: 15s
    input_series:
      - {series: 'fairpost_rejections_total{job="fairpost", instance="n1", reason="undecided"}', values: '0+150x60'}
      - {series: 'fairpost_rejections_total{job="fairpost", instance="n1", reason="malformed"}', values: '0+1.5x60'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostRejectedSpike
        exp_alerts: []
  # A member lacks a proof for long; another one gets all of them within minutes.
  - interval: 1m
    input_series:
      - {series: 'fairpost_oldest_missing_proof_seconds{job="fairpost", instance="n1"}', values: '0x5 60+60x20'}
      - {series: 'fairpost_oldest_missing_proof_seconds{job="fairpost", instance="n2"}', values: '0+60x3 0x20'}
    alert_rule_test:
      - eval_time: 5m
        alertname: FairpostProofsMissing
        exp_alerts: []
      - eval_time: 20m
        alertname: FairpostProofsMissing
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "n1 has lacked the threshold signature or quorum certificate of an exchange for 15m 0s. If the other servers were lost now, its sender would get no proof."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostproofsmissing"
              summary: "n1 of fairpost is missing the proof of a verdict"
