# Provisions the dashboards in ops/dashboards. Copy this file to /etc/grafana/provisioning/dashboards/, and the *.json
# files in ops/dashboards to the directory below.
apiVersion: 1
providers:
  - name: fairpost
    folder: Fairpost
    type: file
    disableDeletion: true
    allowUiUpdates: false
    updateIntervalSeconds: 60
    options:
      path: /var/lib/grafana/dashboards/fairpost
