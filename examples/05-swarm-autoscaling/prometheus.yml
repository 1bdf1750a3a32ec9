global: {scrape_interval: 1s}
scrape_configs:
  - job_name: queue
    metrics_path: /metrics.txt
    static_configs:
      - {targets: ["127.0.0.1:9180"], labels: {service: worker}}
