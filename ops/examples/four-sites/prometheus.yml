# For the machine that watches. It comes through each server's nginx (nginx-metrics.conf).

global:
  scrape_interval: 15s
  evaluation_interval: 15s
  # Where this site serves the manual's page on incidents: alerts lead there.
  # external_labels:
  #   fairpost_incidents: https://wiki.example.org/fairpost/incidents

# The package has alerts; where others are in use, take those away.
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
      # athens, not athens.post.example.org:9443: as the cluster calls it.
      - source_labels: [__address__]
        regex: '([^.]+)\..*'
        target_label: instance
