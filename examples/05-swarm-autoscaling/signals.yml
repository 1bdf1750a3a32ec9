version: 1

sources:
  main: {url: "http://127.0.0.1:9090"}

signals:
  jobs_waiting:
    source: main
    kind: queue
    query: "sum by (service) (jobs_waiting)"
    by: service
    age_of: jobs_waiting
    aggregation: fleet_total
    unit: jobs
    max_age_s: 30
    services: [worker]
