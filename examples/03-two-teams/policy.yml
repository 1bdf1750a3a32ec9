version: 1
rules:
  # Starts, and restarts of the shop, are automatic.
  - {kind: start_service, target: shop, tier: auto}
  - {kind: start_service, target: db, tier: auto}
  - {kind: restart_service, target: shop, tier: auto_notify}
  # Other actions on the shop need one approval from its owning team.
  - {kind: "*_service", target: shop, tier: approval_required}
  # The database needs two database administrators, and can never be scaled.
  - kind: "*_service"
    target: db
    tier: approval_required
    approvers: {teams: [dba], count: 2}
  - {kind: scale_service, target: db, tier: forbidden, final: true}
options:
  approval_expires_s: 14400
  approval_warns_s: 1800
