apiVersion: 1
providers:
  - name: gramme
    type: file
    options: { path: /etc/grafana/dashboards }
