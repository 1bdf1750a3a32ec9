# Helm values: the plane may scale `web` on its own, and every other action needs approval.
rbac: {mode: act}
config:
  fleet: |
    version: 1
    services:
      - name: web
        kubernetes: {cluster: in-cluster, context: in-cluster, namespace: shop, workload_kind: Deployment, name: web}
        scaling: {min: 1, max: 5, signal: jobs, target: 100, scale_up_step: 4, cooldown_s: 30}
  policy: |
    version: 1
    rules:
      - {kind: scale_service, target: web, tier: auto, rate_limit: {max: 60, window_s: 3600}}
  signals: |
    version: 1
    signals:
      jobs: {source: pushed, kind: queue, aggregation: fleet_total, unit: items}
