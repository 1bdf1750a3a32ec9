version: 1

rules:
  - {kind: scale_service, target: worker, tier: auto, rate_limit: {max: 720, window_s: 3600}}
