global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: kafka
    static_configs:
      - targets: ["broker1:9404", "broker2:9404", "broker3:9404"]
