# Alerts for the mail gateway. Jobs that scrape gateways have names that begin with mail-gateway, one for all that share a database: see
# ops/prometheus/prometheus.yml. Severities and runbook_url are those of fairpost.rules.yml.
groups:
  - name: mail-gateway
    rules:
      - alert: FairpostGatewayDown
        expr: max by (job) (up{job=~"mail-gateway.*"}) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No gateway of {{ $labels.job }} answers"
          description: "Customers' mails wait in Postfix, and recipients can't open theirs. Prometheus has got no metrics for two minutes."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaydown"

      - alert: FairpostGatewayMissing
        expr: min by (job, instance) (up{job=~"mail-gateway.*"}) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is down"
          description: "Prometheus has not got the metrics of {{ $labels.instance }} for ten minutes. Other gateways that share its database do its work."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaymissing"

      - alert: FairpostGatewayUnhealthy
        expr: min by (job, instance) (fairpost_gateway_healthy) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The database of {{ $labels.instance }} of {{ $labels.job }} does not answer"
          description: "{{ $labels.instance }} takes no mails and opens none until its database answers."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayunhealthy"

      - alert: FairpostGatewayTasksOverdue
        expr: max by (job) (fairpost_gateway_tasks_overdue) > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "Nobody does the work of {{ $labels.job }}"
          description: "{{ $value }} tasks should have been done more than five minutes ago: sealed mails and receipts are not sent."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaytasksoverdue"

      - alert: FairpostGatewayTasksFail
        # A customer's program that does not answer is the customer's.
        expr: >-
          sum by (job, task) (rate(fairpost_gateway_task_failures_total{task!="call"}[30m]))
          / sum by (job, task) (rate(fairpost_gateway_task_seconds_count{task!="call"}[30m])) > 0.5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Tasks of {{ $labels.job }} fail: {{ $labels.task }}"
          description: "{{ $value | humanizePercentage }} of all tries to {{ $labels.task }} have failed within half an hour. They are tried again."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaytasksfail"

      - alert: FairpostGatewayRelayRefuses
        # Retries are up to an hour apart, so the window is longer than that.
        expr: sum by (job, instance) (increase(fairpost_gateway_relay_refusals_total[70m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "Postfix refuses {{ $labels.instance }} of {{ $labels.job }}"
          description: "Postfix has answered with a 5xx that is about the gateway, not about a mail. Invitations and notifications are retried; codes are not sent."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayrelayrefuses"

      - alert: FairpostGatewayDeferred
        expr: sum by (job) (rate(fairpost_gateway_submissions_total{code=~"4.."}[15m])) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Mails wait for {{ $labels.job }}"
          description: "The gateway has told Postfix for half an hour to come again later: customers' mails are not sealed."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaydeferred"

      - alert: FairpostGatewayCodesWrong
        expr: sum by (job) (increase(fairpost_gateway_codes_total{event="wrong"}[1h])) > 100
        labels:
          severity: warning
        annotations:
          summary: "Somebody tries codes at {{ $labels.job }}"
          description: "{{ $value | humanize }} wrong codes within an hour."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaycodeswrong"

      - alert: FairpostGatewayClusterSlow
        expr: max by (job) (histogram_quantile(0.9, sum by (job, le) (rate(fairpost_gateway_cluster_seconds_bucket[15m])))) > 3
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Clusters answer {{ $labels.job }} slowly"
          description: "One of ten answers takes {{ $value | humanizeDuration }} or longer: recipients wait for their mails."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayclusterslow"

      - alert: FairpostGatewayAuthorityExpiry
        expr: min by (job, authority) (fairpost_gateway_authority_not_after_timestamp_seconds) - time() < 180 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "An authority of {{ $labels.job }} ends soon"
          description: "The certificate of the authority for {{ $labels.authority }} ends in {{ $value | humanizeDuration }}. Then nobody whom it certified can take part."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewayauthorityexpiry"

      - alert: FairpostGatewaySealFails
        expr: max by (job, instance) (fairpost_gateway_seal_failing) == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} can't seal certificates"
          description: "Senders wait for their certificates until the HSM and the time-stamp authority answer. Nothing is lost."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostgatewaysealfails"

      - alert: FairpostGatewaySealExpiry
        expr: min by (job) (fairpost_gateway_seal_not_after_timestamp_seconds) - time() < 30 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The seal's certificate of {{ $labels.job }} expires soon"
          description: "It expires within 30 days. Then no delivery certificate is written."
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
