# The same signal as ../signals.yml, read from the Prometheus that scrapes the workers.  Copy it over that file.
version: 1

sources:
  main: {url: "http://127.0.0.1:9090"}

signals:
  jobs_waiting:
    source: main
    kind: queue
    query: "max by (service) (jobs_waiting)"    # every replica reports the whole queue: max, not sum
    by: service
    age_of: jobs_waiting
    series_vary: true                           # so one replica's series is enough
    aggregation: fleet_total
    unit: jobs
    max_age_s: 30
    services: [worker]
