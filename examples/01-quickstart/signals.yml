# Autoscaling metrics. load.py pushes this one, so Prometheus is not needed.
version: 1

signals:
  jobs_waiting: {source: pushed, kind: queue, aggregation: fleet_total, unit: jobs, max_age_s: 30, services: [worker]}
