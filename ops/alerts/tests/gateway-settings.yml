# promtool test rules ops/alerts/tests/gateway-settings.yml
rule_files:
  - ../gateway.rules.yml
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_retention_unknown{job="mail-gateway", instance="g1"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayRetentionUnknown
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: warning}
            exp_annotations:
              summary: "The archive of mail-gateway has no retention period"
              description: "No evidence is erased until evidence.keep_days is set."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayretentionunknown"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_retention_unknown{job="mail-gateway", instance="g1"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayRetentionUnknown
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_retention_lowered_timestamp_seconds{job="mail-gateway", instance="g1", setting="keep_days"}', values: '604800x80'}
      - {series: 'fairpost_gateway_retention_lowered_mails{job="mail-gateway", instance="g1", setting="keep_days"}', values: '20161x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayRetentionLowered
        exp_alerts:
          - exp_labels: {job: mail-gateway, setting: keep_days, severity: warning}
            exp_annotations:
              summary: "mail-gateway will apply a lower keep_days"
              description: "At 1970-01-08 00:00:00 +0000 UTC it will erase data of 20161 mails."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayretentionlowered"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_retention_lowered_timestamp_seconds{job="mail-gateway", instance="g1", setting="keep_days"}', values: '0x80'}
      - {series: 'fairpost_gateway_retention_lowered_mails{job="mail-gateway", instance="g1", setting="keep_days"}', values: '20161x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayRetentionLowered
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_mails_undecidable{job="mail-gateway", instance="g1"}', values: '0+1x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayMailsUndecidable
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: warning}
            exp_annotations:
              summary: "A cluster can no longer decide mails of mail-gateway"
              description: "Their senders must send them again."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaymailsundecidable"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_mails_undecidable{job="mail-gateway", instance="g1"}', values: '7x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayMailsUndecidable
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_clock_offset_seconds{job="mail-gateway", instance="g1"}', values: '-180x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayClockSkew
        exp_alerts:
          - exp_labels: {job: mail-gateway, instance: g1, severity: warning}
            exp_annotations:
              summary: "The clock of g1 differs from its database's"
              description: "Mails or outages get wrong times, and notifications may be sent twice."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayclockskew"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_clock_offset_seconds{job="mail-gateway", instance="g1"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayClockSkew
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_customer_ca_failing{job="mail-gateway", instance="g1"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayCustomerCaFails
        exp_alerts:
          - exp_labels: {job: mail-gateway, instance: g1, severity: critical}
            exp_annotations:
              summary: "g1 can't use its CA for customers"
              description: "New senders can't send, and no customer's certificate is renewed."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaycustomercafails"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_customer_ca_failing{job="mail-gateway", instance="g1"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayCustomerCaFails
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_reload_failed{job="mail-gateway", instance="g1"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayReloadFailed
        exp_alerts:
          - exp_labels: {job: mail-gateway, instance: g1, severity: warning}
            exp_annotations:
              summary: "g1 has refused a reload or a customer"
              description: "It still serves the customers that it had before. Its log has the reason."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayreloadfailed"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_reload_failed{job="mail-gateway", instance="g1"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayReloadFailed
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_config_invalid{job="mail-gateway", instance="g1"}', values: '1x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayConfigInvalid
        exp_alerts:
          - exp_labels: {job: mail-gateway, instance: g1, severity: warning}
            exp_annotations:
              summary: "g1 would not start again"
              description: "A file that it reads at its start is wrong or missing."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayconfiginvalid"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_config_invalid{job="mail-gateway", instance="g1"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayConfigInvalid
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_customers_digest{job="mail-gateway", instance="g1"}', values: '1x80'}
      - {series: 'fairpost_gateway_customers_digest{job="mail-gateway", instance="g2"}', values: '2x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayCustomersDiffer
        exp_alerts:
          - exp_labels: {job: mail-gateway, severity: warning}
            exp_annotations:
              summary: "The gateways of mail-gateway have different customers"
              description: "A customer's mail may be refused, or sent with other settings."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewaycustomersdiffer"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_customers_digest{job="mail-gateway", instance="g1"}', values: '2x80'}
      - {series: 'fairpost_gateway_customers_digest{job="mail-gateway", instance="g2"}', values: '2x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayCustomersDiffer
        exp_alerts: []
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_scanner_failing{job="mail-gateway", instance="g1"}', values: '1x80'}
      - {series: 'fairpost_gateway_scanner_failing{job="mail-gateway", instance="g2"}', values: '0x80'}
      - {series: 'fairpost_gateway_scans_total{job="mail-gateway", instance="g2", result="failed"}', values: '0+1x80'}
      - {series: 'fairpost_gateway_scans_total{job="mail-gateway", instance="g2", result="passed"}', values: '0x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayScannerFails
        exp_alerts:
          - exp_labels: {job: mail-gateway, instance: g1, severity: critical}
            exp_annotations:
              summary: "The malware scanner of g1 fails"
              description: "Customers can't send certified mail. Recipients are not affected."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayscannerfails"
          - exp_labels: {job: mail-gateway, instance: g2, severity: critical}
            exp_annotations:
              summary: "The malware scanner of g2 fails"
              description: "Customers can't send certified mail. Recipients are not affected."
              runbook_url: "file:///usr/share/doc/fairpost/incidents.md#fairpostgatewayscannerfails"
  - interval: 15s
    input_series:
      - {series: 'fairpost_gateway_scanner_failing{job="mail-gateway", instance="g1"}', values: '0x80'}
      - {series: 'fairpost_gateway_scans_total{job="mail-gateway", instance="g1", result="failed"}', values: '0+1x80'}
      - {series: 'fairpost_gateway_scans_total{job="mail-gateway", instance="g1", result="passed"}', values: '0+9x80'}
    alert_rule_test:
      - eval_time: 15m
        alertname: FairpostGatewayScannerFails
        exp_alerts: []
