# Which actions run automatically, and their limits.
# Actions that match no rule require approval.
version: 1

rules:
  - {kind: "*_service", target: "*", group: demo, tier: auto,
     rate_limit: {max: 20, window_s: 3600}, blast_radius: {max_targets: 10, window_s: 3600}}

  - {kind: restart_service, target: clumsy, tier: auto_notify,
     rate_limit: {max: 3, window_s: 3600}}

  - {kind: deploy_service, target: "*", tier: approval_required, final: true}

  - {kind: scale_service, target: worker, tier: auto,     # scales up and down every two minutes
     rate_limit: {max: 720, window_s: 3600}}

options:
  allow_self_approval: true   # a one-person fleet
