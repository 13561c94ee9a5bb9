# An example Prometheus configuration for a four-server cluster. Each server exposes its metrics over plain HTTP on
# loopback, so scrape them through a tunnel (WireGuard, ssh -L) or a reverse proxy with TLS. This example assumes that
# each server is forwarded to a local port.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
  # The URL of your copy of docs/incidents.md. By default, alerts link to the file that the Debian package installs.
  # external_labels:
  #   fairpost_incidents: https://wiki.example.org/fairpost/incidents

rule_files:
  - fairpost.rules.yml
  - gateway.rules.yml
  # Once you scrape the nightly backup's metric (docs/operating/backup.md). Without it, the alert always fires.
  # - backup.rules.yml

# Where to send alerts.
# alerting:
#   alertmanagers:
#     - static_configs:
#         - targets: ["127.0.0.1:9093"]

scrape_configs:
  # One job for each cluster and, after a reconfiguration, for each of its running epochs. Alerts and dashboards
  # distinguish them by the job's name, which must begin with "fairpost".
  - job_name: fairpost
    static_configs:
      - targets: ["127.0.0.1:7501", "127.0.0.1:7502", "127.0.0.1:7503", "127.0.0.1:7504"]
    # Show member names instead of ports in alerts and dashboards.
    relabel_configs:
      - {source_labels: [__address__], regex: "127.0.0.1:7501", target_label: instance, replacement: n1}
      - {source_labels: [__address__], regex: "127.0.0.1:7502", target_label: instance, replacement: n2}
      - {source_labels: [__address__], regex: "127.0.0.1:7503", target_label: instance, replacement: n3}
      - {source_labels: [__address__], regex: "127.0.0.1:7504", target_label: instance, replacement: n4}

  # One job for all mail gateways that share a database. Its name must begin with mail-gateway.
  - job_name: mail-gateway
    static_configs:
      - targets: ["127.0.0.1:7600"]
    relabel_configs:
      - {source_labels: [__address__], regex: "127.0.0.1:7600", target_label: instance, replacement: g1}
