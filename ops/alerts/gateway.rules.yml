# Prometheus alert rules for the mail gateway. Use one scrape job for all gateways that share a database, with a name
# that begins with "mail-gateway": see ops/prometheus/prometheus.yml. fairpost.rules.yml explains the severities and
# runbook_url.
groups:
  - name: mail-gateway
    rules:
      - alert: FairpostGatewayDown
        expr: max by (job) (up{job=~"mail-gateway.*"}) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No gateway of {{ $labels.job }} answers"
          description: "Customers' mails are queued in Postfix, and recipients can't open theirs. Prometheus has scraped no gateway for five minutes."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaydown"

      - alert: FairpostGatewayMissing
        expr: min by (job, instance) (up{job=~"mail-gateway.*"}) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is down"
          description: "Prometheus has not been able to scrape {{ $labels.instance }} for ten minutes. Other gateways that share its database take over its work."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaymissing"

      - alert: FairpostGatewayUnhealthy
        expr: min by (job, instance) (fairpost_gateway_healthy) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} can't use its database, files or keys"
          description: "{{ $labels.instance }} can't accept or open mails until that is fixed."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayunhealthy"

      - alert: FairpostGatewayServiceDown
        expr: max by (job, service) (fairpost_gateway_service_up) == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} can't reach its {{ $labels.service }}"
          description: "Recipients can't answer their mails. The outage will stand on the certificates."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayservicedown"

      - alert: FairpostGatewayServerErrors
        expr: sum by (job, frontend) (increase(fairpost_gateway_server_errors_total[15m])) > 2
        labels:
          severity: warning
        annotations:
          summary: "Requests to {{ $labels.job }} fail: {{ $labels.frontend }}"
          description: "Several responses within 15 minutes had a status of 5xx."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayservererrors"

      - alert: FairpostGatewayTasksStuck
        expr: max by (job) (fairpost_gateway_tasks_stuck) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A task of {{ $labels.job }} has been failing for a day"
          description: "A mail may lack its outcome, its certificate or a notification."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaytasksstuck"

      - alert: FairpostGatewayRetentionUnknown
        expr: max by (job) (fairpost_gateway_retention_unknown) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The archive of {{ $labels.job }} has no retention period"
          description: "No evidence is erased until evidence.keep_days is set."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayretentionunknown"

      - alert: FairpostGatewayRetentionLowered
        expr: max by (job, setting) (fairpost_gateway_retention_lowered_timestamp_seconds) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} will apply a lower {{ $labels.setting }}"
          description: "At {{ $value | humanizeTimestamp }} it will erase data of {{ with printf `max(fairpost_gateway_retention_lowered_mails{job=%q,setting=%q})` $labels.job $labels.setting | query }}{{ . | first | value | printf `%.0f` }}{{ end }} mails."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayretentionlowered"

      - alert: FairpostGatewayMailsUndecidable
        expr: max by (job) (delta(fairpost_gateway_mails_undecidable[1h])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A cluster can no longer decide mails of {{ $labels.job }}"
          description: "Their senders must send them again."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaymailsundecidable"

      - alert: FairpostGatewayClockSkew
        expr: abs(fairpost_gateway_clock_offset_seconds) > 10
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from its database's"
          description: "Mails or outages get wrong times, and notifications may be sent twice."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayclockskew"

      - alert: FairpostGatewayCustomerCaFails
        expr: fairpost_gateway_customer_ca_failing > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} can't use its CA for customers"
          description: "New senders can't send, and no customer's certificate is renewed."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaycustomercafails"

      - alert: FairpostGatewayScannerFails
        # The probe is small, so it can pass while real mails fail.
        expr: >-
          fairpost_gateway_scanner_failing > 0
          or sum without (result) (rate(fairpost_gateway_scans_total{result="failed"}[4m]))
          > sum without (result) (rate(fairpost_gateway_scans_total{result!="failed"}[4m]))
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The malware scanner of {{ $labels.instance }} fails"
          description: "Customers can't send certified mail. Recipients are not affected."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayscannerfails"

      - alert: FairpostGatewayReloadFailed
        expr: fairpost_gateway_reload_failed > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has refused a reload or a customer"
          description: "It still serves the customers that it had before. Its log has the reason."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayreloadfailed"

      - alert: FairpostGatewayConfigInvalid
        expr: fairpost_gateway_config_invalid > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} would not start again"
          description: "A file that it reads at its start is wrong or missing."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayconfiginvalid"

      - alert: FairpostGatewayCustomersDiffer
        expr: max by (job) (fairpost_gateway_customers_digest) != min by (job) (fairpost_gateway_customers_digest)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The gateways of {{ $labels.job }} have different customers"
          description: "A customer's mail may be refused, or sent with other settings."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaycustomersdiffer"

      - alert: FairpostGatewayCleanupFails
        expr: max by (job) (fairpost_gateway_cleanup_age_seconds) > 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "No cleanup of {{ $labels.job }} has completed for a day"
          description: "Content and evidence may be kept beyond their retention."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaycleanupfails"

      - alert: FairpostGatewayMailsPaced
        expr: >-
          max by (job) (fairpost_gateway_tasks_overdue) > 0
          and (
            max by (job) (max_over_time(fairpost_gateway_relay_interval_seconds[5m])) > 0
            or max by (job) (max_over_time(fairpost_gateway_relay_slowed_customers[5m])) > 0
          )
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Mails of {{ $labels.job }} have been waiting for the relay for an hour"
          description: "The relay or relay.mails_per_minute limits their rate, while their deadlines are running."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaymailspaced"

      - alert: FairpostGatewayTasksOverdue
        # A mailing that leaves at the relay's rate is overdue too.
        expr: >-
          max by (job) (fairpost_gateway_tasks_overdue) > 0 unless (
            max by (job) (max_over_time(fairpost_gateway_relay_interval_seconds[5m])) > 0
            and sum by (job) (rate(fairpost_gateway_task_seconds_count{task=~"deliver|remind|notify"}[5m])) > 0
            and sum by (job) (rate(fairpost_gateway_relayed_total{result="taken"}[5m])) > 0
          ) unless (
            max by (job) (max_over_time(fairpost_gateway_relay_slowed_customers[5m])) > 0
            and sum by (job) (rate(fairpost_gateway_task_seconds_count{task=~"deliver|remind|notify"}[5m])) > 0
          )
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The task queue of {{ $labels.job }} is not being processed"
          description: "{{ $value }} tasks are more than five minutes overdue: sealed mails and notifications are not being sent."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaytasksoverdue"

      - alert: FairpostGatewayTasksFail
        # Webhook calls are excluded: an unresponsive endpoint is the customer's problem.
        expr: >-
          sum by (job, task) (rate(fairpost_gateway_task_failures_total{task!="call"}[30m]))
          / sum by (job, task) (rate(fairpost_gateway_task_seconds_count{task!="call"}[30m])) > 0.5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Tasks of {{ $labels.job }} are failing: {{ $labels.task }}"
          description: "{{ $value | humanizePercentage }} of all {{ $labels.task }} attempts failed within half an hour. They are retried."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaytasksfail"

      - alert: FairpostGatewayRelayRefuses
        # Retries are up to an hour apart, so the window is longer than that.
        expr: sum by (job, instance) (increase(fairpost_gateway_relay_refusals_total[70m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "Postfix rejects mail from {{ $labels.instance }} of {{ $labels.job }}"
          description: "Postfix or a later server has refused the provider, not a single mail. Invitations and notifications are retried; codes are not sent."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayrelayrefuses"

      - alert: FairpostGatewayDeferred
        expr: sum by (job) (rate(fairpost_gateway_submissions_total{code=~"4.."}[15m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} is deferring mail"
          description: "The gateway has answered Postfix with temporary failures for half an hour: customers' mails are not being sealed. If its log says that Postfix has not logged in, run: sh /usr/share/fairpost/postfix/add-login.sh"
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaydeferred"

      - alert: FairpostGatewayCodesWrong
        expr: sum by (job) (increase(fairpost_gateway_codes_total{event="wrong"}[1h])) > 100
        labels:
          severity: warning
        annotations:
          summary: "Possible guessing of one-time codes at {{ $labels.job }}"
          description: "{{ $value | humanize }} wrong codes within an hour."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaycodeswrong"

      - alert: FairpostGatewayClusterSlow
        expr: max by (job) (histogram_quantile(0.9, sum by (job, le) (rate(fairpost_gateway_cluster_seconds_bucket[15m])))) > 3
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Clusters answer {{ $labels.job }} slowly"
          description: "The 90th percentile of cluster response time is {{ $value | humanizeDuration }}: recipients have to wait for their mails."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayclusterslow"

      - alert: FairpostGatewayAuthorityExpiry
        expr: min by (job, authority) (fairpost_gateway_authority_not_after_timestamp_seconds) - time() < 180 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A CA certificate of {{ $labels.job }} expires soon"
          description: "The CA certificate for {{ $labels.authority }} expires in {{ $value | humanizeDuration }}. After that, the user certificates that it issued are rejected."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayauthorityexpiry"

      - alert: FairpostGatewaySealFails
        expr: max by (job, instance) (fairpost_gateway_seal_failing) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} can't sign delivery certificates"
          description: "Delivery certificates are delayed until the HSM and the time-stamp authority answer. Nothing is lost."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaysealfails"

      - alert: FairpostGatewaySealExpiry
        expr: min by (job) (fairpost_gateway_seal_not_after_timestamp_seconds) - time() < 30 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The electronic seal certificate of {{ $labels.job }} expires soon"
          description: "It expires within 30 days. After that, no delivery certificates are issued."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaysealexpiry"

      - alert: FairpostGatewayFactorServiceFails
        expr: >-
          sum by (job, service) (increase(fairpost_gateway_factor_calls_total{result="failed"}[30m]))
          / sum by (job, service) (increase(fairpost_gateway_factor_calls_total[30m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.service }} service of {{ $labels.job }} fails"
          description: "Recipients who need this second factor can't accept their mails."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayfactorservicefails"
