# Prometheus scrapes the quickstart's two web replicas, and alerts through Alertmanager when one is unhealthy.
# It scrapes the workers too, for signals.yml in this folder.
global: {scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}
rule_files: [alerts.yml]
alerting:
  alertmanagers:
    - static_configs: [{targets: ["127.0.0.1:9093"]}]
scrape_configs:
  - job_name: quickstart
    static_configs:
      - {targets: ["127.0.0.1:9100", "127.0.0.1:9101"], labels: {service: web}}
  - job_name: workers         # every port that a replica may have; those that do not run are simply down
    static_configs:
      - targets: ["127.0.0.1:9120", "127.0.0.1:9121", "127.0.0.1:9122", "127.0.0.1:9123"]
        labels: {service: worker}
