# The Grafana data source for the cluster's Prometheus. Copy this file to /etc/grafana/provisioning/datasources/.
apiVersion: 1
datasources:
  - name: Prometheus
    type: prometheus
    uid: prometheus
    access: proxy
    url: http://127.0.0.1:9090
    isDefault: true
    jsonData:
      # Must equal scrape_interval in prometheus.yml: $__rate_interval is derived from it.
      timeInterval: 15s
