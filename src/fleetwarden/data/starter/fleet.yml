# Services and their desired state. Reloaded on change; fleetwarden status reports invalid entries.
# Reference: fleetwarden docs fleet-yml
version: 1

groups:
  default: {mode: live}        # observe (no actions) | dry_run (simulate) | live

services:
  - name: hello                # a placeholder that prints the time every five seconds
    group: default
    desired: running           # running | stopped
    replicas: 1
    process:
      command: [sh, -c, "while true; do date; sleep 5; done"]

  ## A web service. Uncomment and adapt it.
  # - name: shop
  #   group: default
  #   replicas: 2                # on port, port + 1, …
  #   version: "1.0"
  #   process:
  #     command: [python3, shop.py, --port, "{port}"]     # also {index}, {version}, {name}
  #     port: 9100
  #     cwd: .                   # relative to this folder
  #     env: {LOG_LEVEL: info}
  #     health: {http: "http://127.0.0.1:{port}/healthz"} # or {tcp: "{port}"}, {command: [..]}, alive
  #     stop_grace_s: 10         # between SIGTERM and SIGKILL
  #   autoscale: "2-10 cpu=70"   # needs FLEET_AUTOSCALER in .env, and its rule in policy.yml
