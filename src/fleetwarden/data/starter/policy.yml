# Which actions run automatically, require approval or are forbidden.
# As written, every change requires approval.
# Validate edits with: fleetwarden policy check
version: 1

defaults:                                          # used unless a rule overrides them
  tier: approval_required                          # auto | auto_notify | approval_required | forbidden
  rate_limit: {max: 3, window_s: 3600}             # per kind and target; further actions are denied
  blast_radius: {max_targets: 3, window_s: 3600}   # per kind; further targets require approval

rules:                                             # the most specific wins, then the stricter
  - {kind: diagnose, target: "*", tier: auto}
  - {kind: noop, target: "*", tier: auto}
  - {kind: notify, target: "*", tier: auto}
  # Every kind of change:
  - {kind: "*_service", target: "*", tier: approval_required}
  # Restart up to 20 failed services automatically. Twenty restarts an hour allow a retry every five minutes:
  # - {kind: restart_service, target: "*", tier: auto_notify, rate_limit: {max: 20, window_s: 3600}, blast_radius: {max_targets: 20, window_s: 3600}}
  # Start declared services automatically:
  # - {kind: start_service, target: "*", group: default, tier: auto}
  # Autoscale any number of services, each within its own bounds:
  # - {kind: scale_service, source: autoscaler, target: "*", tier: auto, rate_limit: {max: 720, window_s: 1h}, blast_radius: {max_targets: 100000, window_s: 1h}}
  # Scale automatically, but only in a maintenance window:
  # - kind: scale_service
  #   target: "shop*"
  #   tier: auto
  #   maintenance_window: {hours: "22:00-04:00", zone: Europe/Berlin, days: [mon, tue, wed, thu]}
  # The token named assistant may restart staging, on its own budget, and needs approval for everything else:
  # - {caller: assistant, kind: restart_service, target: "staging-*", tier: auto_notify}
  # - {caller: assistant, kind: "*", target: "*", tier: approval_required, max_pending: 3}

options:
  watch_scale_down: false      # also run a health watch after scaling down
  allow_self_approval: false   # set to true if you work alone
  approval_expires_s: 86400    # lifetime of a pending approval
