# promtool test rules ops/alerts/tests/scrub.yml
rule_files:
  - ../fairpost.rules.yml
evaluation_interval: 1h
tests:
  # n1 finds damage after two days, and completes only its first scrub.
  - interval: 1h
    input_series:
      - {series: 'fairpost_last_damage_timestamp_seconds{job="fairpost", instance="n1"}', values: '0x47 172800x152'}
      - {series: 'fairpost_last_damage_timestamp_seconds{job="fairpost", instance="n2"}', values: '0x200'}
      - {series: 'fairpost_scrubs_total{job="fairpost", instance="n1"}', values: '1x200'}
      - {series: 'fairpost_scrubs_total{job="fairpost", instance="n2"}', values: '1+1x200'}
    alert_rule_test:
      - eval_time: 51h
        alertname: FairpostDamageFound
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "The server may have repaired it, but its disk may be failing. `fairpostctl storage status` shows what was found."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostdamagefound"
              summary: "n1 of fairpost has found damaged data"
      - eval_time: 4d
        alertname: FairpostDamageFound
        exp_alerts: []
      - eval_time: 7d
        alertname: FairpostScrubOverdue
        exp_alerts:
          - exp_labels: {job: fairpost, instance: n1, severity: warning}
            exp_annotations:
              description: "Damage in its databases could go unnoticed."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostscruboverdue"
              summary: "n1 of fairpost has completed no scrub for days"
      - eval_time: 2d
        alertname: FairpostScrubOverdue
        exp_alerts: []
