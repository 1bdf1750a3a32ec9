version: 1

rules:                        # every other action needs approval
  - kind: restart_service
    target: "*"
    tier: auto_notify
    rate_limit: {max: 6, window_s: 3600}
    blast_radius: {max_targets: 10, window_s: 3600}
