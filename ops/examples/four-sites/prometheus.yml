# Prometheus on the monitoring host. It scrapes each server through that server's nginx (nginx-metrics.conf).

global:
  scrape_interval: 15s
  evaluation_interval: 15s
  # The URL of your copy of docs/incidents.md, to which alerts link.
  # external_labels:
  #   fairpost_incidents: https://wiki.example.org/fairpost/incidents

# The package's alert rules. Remove this if you use your own.
rule_files:
  - /usr/share/fairpost/alerts/*.yml

scrape_configs:
  - job_name: fairpost
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/fairpost/servers-ca.crt
      cert_file: /etc/prometheus/fairpost/watcher.crt
      key_file: /etc/prometheus/fairpost/watcher.key
    static_configs:
      - targets:
          - athens.post.example.org:9443
          - bergen.post.example.org:9443
          - cork.post.example.org:9443
          - dresden.post.example.org:9443
    relabel_configs:
      # Use the member's name as the instance: athens, not athens.post.example.org:9443.
      - source_labels: [__address__]
        regex: '([^.]+)\..*'
        target_label: instance
