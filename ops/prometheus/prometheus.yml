# An example for a cluster of four. Metrics are plain HTTP on a loopback address of each server: bring them to Prometheus
# through a tunnel (WireGuard, ssh -L) or a reverse proxy with TLS. Here each server's arrives at a local port.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
  # Where the manual's page on incidents is served, if alerts are not to lead to the file that the Debian package installs.
  # external_labels:
  #   fairpost_incidents: https://wiki.example.org/fairpost/incidents

rule_files:
  - fairpost.rules.yml
  - gateway.rules.yml

# Who is to be told.
# alerting:
#   alertmanagers:
#     - static_configs:
#         - targets: ["127.0.0.1:9093"]

scrape_configs:
  # One job for each cluster, and after a change for each of its epochs that runs: alerts and dashboards tell them apart by it. Its name must begin with fairpost.
  - job_name: fairpost
    static_configs:
      - targets: ["127.0.0.1:7501", "127.0.0.1:7502", "127.0.0.1:7503", "127.0.0.1:7504"]
    # Names instead of ports in alerts and on dashboards.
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
