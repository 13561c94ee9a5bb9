# promtool test rules ops/alerts/tests/gateway-outages.yml
rule_files:
  - ../gateway.rules.yml
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_service_up{job="mail-gateway", instance="g1", service="relay"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayServiceDown
        exp_alerts:
          - exp_labels: {job: mail-gateway, service: relay, severity: critical}
            exp_annotations:
              summary: "mail-gateway can't reach its relay"
              description: "Recipients can't answer their mails. The outage will stand on the certificates."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayservicedown"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_service_up{job="mail-gateway", instance="g1", service="relay"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayServiceDown
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_server_errors_total{job="mail-gateway", instance="g1", frontend="pickup"}', values: '0+1x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayServerErrors
        exp_alerts:
          - exp_labels: {job: mail-gateway, frontend: pickup, severity: warning}
            exp_annotations:
              summary: "Requests to mail-gateway fail: pickup"
              description: "Several responses within 15 minutes had a status of 5xx."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayservererrors"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_server_errors_total{job="mail-gateway", instance="g1", frontend="pickup"}', values: '7x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayServerErrors
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_tasks_stuck{job="mail-gateway", instance="g1"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayTasksStuck
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: warning}
            exp_annotations:
              summary: "A task of mail-gateway has been failing for a day"
              description: "A mail may lack its outcome, its certificate or a notification."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaytasksstuck"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_tasks_stuck{job="mail-gateway", instance="g1"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayTasksStuck
        exp_alerts: []
