global: { scrape_interval: 15s, evaluation_interval: 15s }
rule_files: [/etc/prometheus/alerts.yaml]
scrape_configs:
  - job_name: gramme
    static_configs: [{ targets: ["gramme-0:7480", "gramme-1:7480", "gramme-2:7480"] }]
