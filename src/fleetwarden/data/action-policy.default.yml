# The built-in policy. It applies until a policy.yml has been loaded: every change to the fleet requires approval,
# and only read-only actions are automatic.
#
# Start your own from a copy. A rule is for a kind and a target (globs), and may be narrowed by group, source, substrate
# and direction. The most specific rule decides; at a tie the stricter one. A rule's rate_limit, blast_radius or
# maintenance_window replaces the default's.
version: 1

defaults:
  tier: approval_required                          # auto | auto_notify | approval_required | forbidden
  rate_limit: {max: 3, window_s: 3600}             # per kind and target; denied beyond that
  blast_radius: {max_targets: 3, window_s: 3600}   # targets per kind; approval is required beyond that

rules:
  - {kind: diagnose, target: "*", tier: auto}
  - {kind: noop, target: "*", tier: auto}
  - {kind: notify, target: "*", tier: auto}

options:
  watch_scale_down: false      # watch a service after it was scaled down, as after scaling up
  allow_self_approval: false   # true lets a requester approve their own request
  approval_expires_s: 86400    # lifetime of a pending approval
