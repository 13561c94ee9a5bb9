# promtool test rules ops/alerts/tests/gateway.yml
rule_files:
  - ../gateway.rules.yml
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - {series: 'up{job="mail-gateway", instance="g1"}', values: '0x40'}
      - {series: 'up{job="mail-gateway", instance="g2"}', values: '0x40'}
    alert_rule_test:
      - eval_time: 8m
        alertname: FairpostGatewayDown
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: critical}
            exp_annotations:
              summary: "No gateway of mail-gateway answers"
              description: "Customers' mails are queued in Postfix, and recipients can't open theirs. Prometheus has scraped no gateway for five minutes."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaydown"
  - interval: 15s
    input_series:
      - {series: 'up{job="mail-gateway", instance="g1"}', values: '0x40'}
      - {series: 'up{job="mail-gateway", instance="g2"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 8m
        alertname: FairpostGatewayDown
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'up{job="mail-gateway", instance="g1"}', values: '0x80'}
      - {series: 'up{job="mail-gateway", instance="g2"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayMissing
        exp_alerts:
          - exp_labels: {job: mail-gateway, instance: g1, severity: warning}
            exp_annotations:
              summary: "g1 of mail-gateway is down"
              description: "Prometheus has not been able to scrape g1 for ten minutes. Other gateways that share its database take over its work."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaymissing"
  - interval: 15s
    input_series:
      - {series: 'up{job="mail-gateway", instance="g1"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayMissing
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_healthy{job="mail-gateway", instance="g1"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayUnhealthy
        exp_alerts:
          - exp_labels: {job: mail-gateway, instance: g1, severity: critical}
            exp_annotations:
              summary: "g1 of mail-gateway can't use its database, files or keys"
              description: "g1 can't accept or open mails until that is fixed."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayunhealthy"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_healthy{job="mail-gateway", instance="g1"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayUnhealthy
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_tasks_overdue{job="mail-gateway", instance="g1"}', values: '3x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayTasksOverdue
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: critical}
            exp_annotations:
              summary: "The task queue of mail-gateway is not being processed"
              description: "3 tasks are more than five minutes overdue: sealed mails and notifications are not being sent."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaytasksoverdue"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_tasks_overdue{job="mail-gateway", instance="g1"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayTasksOverdue
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_task_failures_total{job="mail-gateway", instance="g1", task="deliver"}', values: '0+9x200'}
      - {series: 'fairpost_gateway_task_seconds_count{job="mail-gateway", instance="g1", task="deliver"}', values: '0+10x200'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewayTasksFail
        exp_alerts:
          - exp_labels: {job: mail-gateway, task: deliver, severity: warning}
            exp_annotations:
              summary: "Tasks of mail-gateway are failing: deliver"
              description: "90% of all deliver attempts failed within half an hour. They are retried."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaytasksfail"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_task_failures_total{job="mail-gateway", instance="g1", task="deliver"}', values: '0+1x200'}
      - {series: 'fairpost_gateway_task_seconds_count{job="mail-gateway", instance="g1", task="deliver"}', values: '0+10x200'}
      - {series: 'fairpost_gateway_task_failures_total{job="mail-gateway", instance="g1", task="call"}', values: '0+9x200'}
      - {series: 'fairpost_gateway_task_seconds_count{job="mail-gateway", instance="g1", task="call"}', values: '0+10x200'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewayTasksFail
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_submissions_total{job="mail-gateway", instance="g1", code="451"}', values: '0+1x200'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewayDeferred
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: warning}
            exp_annotations:
              summary: "mail-gateway is deferring mail"
              description: "The gateway has answered Postfix with temporary failures for half an hour: customers' mails are not being sealed. If its log says that Postfix has not logged in, run: sh /usr/share/fairpost/postfix/add-login.sh"
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaydeferred"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_submissions_total{job="mail-gateway", instance="g1", code="451"}', values: '0x200'}
      - {series: 'fairpost_gateway_submissions_total{job="mail-gateway", instance="g1", code="550"}', values: '0+9x200'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewayDeferred
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_codes_total{job="mail-gateway", instance="g1", event="wrong"}', values: '0+1x400'}
    alert_rule_test:
      - eval_time: 90m
        alertname: FairpostGatewayCodesWrong
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: warning}
            exp_annotations:
              summary: "Possible guessing of one-time codes at mail-gateway"
              description: "240 wrong codes within an hour."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaycodeswrong"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_codes_total{job="mail-gateway", instance="g1", event="wrong"}', values: '0x400'}
      - {series: 'fairpost_gateway_codes_total{job="mail-gateway", instance="g1", event="sent"}', values: '0+9x400'}
    alert_rule_test:
      - eval_time: 90m
        alertname: FairpostGatewayCodesWrong
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_cluster_seconds_bucket{job="mail-gateway", instance="g1", le="2"}', values: '0+0x200'}
      - {series: 'fairpost_gateway_cluster_seconds_bucket{job="mail-gateway", instance="g1", le="5"}', values: '0+10x200'}
      - {series: 'fairpost_gateway_cluster_seconds_bucket{job="mail-gateway", instance="g1", le="+Inf"}', values: '0+10x200'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewayClusterSlow
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: warning}
            exp_annotations:
              summary: "Clusters answer mail-gateway slowly"
              description: "The 90th percentile of cluster response time is 4.7s: recipients have to wait for their mails."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayclusterslow"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_cluster_seconds_bucket{job="mail-gateway", instance="g1", le="2"}', values: '0+10x200'}
      - {series: 'fairpost_gateway_cluster_seconds_bucket{job="mail-gateway", instance="g1", le="5"}', values: '0+10x200'}
      - {series: 'fairpost_gateway_cluster_seconds_bucket{job="mail-gateway", instance="g1", le="+Inf"}', values: '0+10x200'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewayClusterSlow
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_authority_not_after_timestamp_seconds{job="mail-gateway", instance="g1", authority="customers"}', values: '8640000x200'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewayAuthorityExpiry
        exp_alerts:
          - exp_labels: {job: mail-gateway, authority: customers, severity: warning}
            exp_annotations:
              summary: "A CA certificate of mail-gateway expires soon"
              description: "The CA certificate for customers expires in 99d 23h 15m 0s. After that, the user certificates that it issued are rejected."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayauthorityexpiry"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_authority_not_after_timestamp_seconds{job="mail-gateway", instance="g1", authority="customers"}', values: '86400000x200'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewayAuthorityExpiry
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_relay_refusals_total{job="mail-gateway", instance="g1"}', values: '0x20 1x40'}
    alert_rule_test:
      - eval_time: 8m
        alertname: FairpostGatewayRelayRefuses
        exp_alerts:
          - exp_labels: {job: mail-gateway, instance: g1, severity: critical}
            exp_annotations:
              summary: "Postfix rejects mail from g1 of mail-gateway"
              description: "Postfix or a later server has refused the provider, not a single mail. Invitations and notifications are retried; codes are not sent."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayrelayrefuses"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_relay_refusals_total{job="mail-gateway", instance="g1"}', values: '3x60'}
    alert_rule_test:
      - eval_time: 8m
        alertname: FairpostGatewayRelayRefuses
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_seal_failing{job="mail-gateway", instance="g1"}', values: '0x20 1x180'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewaySealFails
        exp_alerts:
          - exp_labels: {job: mail-gateway, instance: g1, severity: warning}
            exp_annotations:
              summary: "g1 of mail-gateway can't sign delivery certificates"
              description: "Delivery certificates are delayed until the HSM and the time-stamp authority answer. Nothing is lost."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaysealfails"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_seal_failing{job="mail-gateway", instance="g1"}', values: '0x160 1x10 0x30'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewaySealFails
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_seal_not_after_timestamp_seconds{job="mail-gateway", instance="g1"}', values: '864000x200'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewaySealExpiry
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: warning}
            exp_annotations:
              summary: "The electronic seal certificate of mail-gateway expires soon"
              description: "It expires within 30 days. After that, no delivery certificates are issued."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaysealexpiry"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_seal_not_after_timestamp_seconds{job="mail-gateway", instance="g1"}', values: '8640000x200'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewaySealExpiry
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_factor_calls_total{job="mail-gateway", instance="g1", service="sms", result="failed"}', values: '0+1x200'}
      - {series: 'fairpost_gateway_factor_calls_total{job="mail-gateway", instance="g1", service="sms", result="taken"}', values: '7x200'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewayFactorServiceFails
        exp_alerts:
          - exp_labels: {job: mail-gateway, service: sms, severity: warning}
            exp_annotations:
              summary: "The sms service of mail-gateway fails"
              description: "Recipients who need this second factor can't accept their mails."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayfactorservicefails"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_factor_calls_total{job="mail-gateway", instance="g1", service="sms", result="failed"}', values: '0+1x200'}
      - {series: 'fairpost_gateway_factor_calls_total{job="mail-gateway", instance="g1", service="sms", result="taken"}', values: '0+9x200'}
    alert_rule_test:
      - eval_time: 45m
        alertname: FairpostGatewayFactorServiceFails
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_cleanup_age_seconds{job="mail-gateway", instance="g1"}', values: '85500+15x200'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayCleanupFails
        exp_alerts: []
      - eval_time: 30m
        alertname: FairpostGatewayCleanupFails
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: warning}
            exp_annotations:
              summary: "No cleanup of mail-gateway has completed for a day"
              description: "Content and evidence may be kept beyond their retention."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaycleanupfails"
  # The relay defers all mails of one customer.
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_tasks_overdue{job="mail-gateway", instance="g1"}', values: '3x300'}
      - {series: 'fairpost_gateway_relay_slowed_customers{job="mail-gateway", instance="g1"}', values: '1x300'}
      - {series: 'fairpost_gateway_task_seconds_count{job="mail-gateway", instance="g1", task="deliver"}', values: '0+2x300'}
    alert_rule_test:
      - eval_time: 30m
        alertname: FairpostGatewayTasksOverdue
        exp_alerts: []
      - eval_time: 65m
        alertname: FairpostGatewayMailsPaced
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: warning}
            exp_annotations:
              summary: "Mails of mail-gateway have been waiting for the relay for an hour"
              description: "The relay or relay.mails_per_minute limits their rate, while their deadlines are running."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaymailspaced"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_tasks_overdue{job="mail-gateway", instance="g1"}', values: '3x300'}
      - {series: 'fairpost_gateway_relay_interval_seconds{job="mail-gateway", instance="g1"}', values: '2x300'}
      - {series: 'fairpost_gateway_task_seconds_count{job="mail-gateway", instance="g1", task="deliver"}', values: '0+7x300'}
      - {series: 'fairpost_gateway_relayed_total{job="mail-gateway", instance="g1", result="taken"}', values: '0+7x300'}
    alert_rule_test:
      - eval_time: 30m
        alertname: FairpostGatewayTasksOverdue
        exp_alerts: []
      - eval_time: 30m
        alertname: FairpostGatewayMailsPaced
        exp_alerts: []
      - eval_time: 65m
        alertname: FairpostGatewayMailsPaced
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: warning}
            exp_annotations:
              summary: "Mails of mail-gateway have been waiting for the relay for an hour"
              description: "The relay or relay.mails_per_minute limits their rate, while their deadlines are running."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaymailspaced"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_tasks_overdue{job="mail-gateway", instance="g1"}', values: '3x300'}
      - {series: 'fairpost_gateway_relay_interval_seconds{job="mail-gateway", instance="g1"}', values: '2x300'}
      - {series: 'fairpost_gateway_task_seconds_count{job="mail-gateway", instance="g1", task="deliver"}', values: '0+7x300'}
      - {series: 'fairpost_gateway_relayed_total{job="mail-gateway", instance="g1", result="taken"}', values: '7x300'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayTasksOverdue
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: critical}
            exp_annotations:
              summary: "The task queue of mail-gateway is not being processed"
              description: "3 tasks are more than five minutes overdue: sealed mails and notifications are not being sent."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaytasksoverdue"
