# Services and their desired state.
version: 1

groups:
  demo: {mode: live}          # observe (no actions) | dry_run (simulate) | live

services:
  - name: web                 # two replicas behind ports 9100 and 9101
    group: demo
    replicas: 2
    version: "1.0"
    process:
      command: [python3, web.py, --port, "{port}", --replica, "{index}", --version, "{version}"]
      port: 9100
      versions:               # deployable versions; each may override the command
        "1.0": {}
        "1.1": {command: [python3, web.py, --port, "{port}", --replica, "{index}", --version, "1.1", --counting]}
      health: {http: "http://127.0.0.1:{port}/healthz"}
      stop_grace_s: 3

  - name: worker              # drains the queue that `web` and `load` fill; autoscaled
    group: demo
    version: "1.0"
    scaling:                  # one replica per 50 queued jobs (signals.yml)
      {min: 1, max: 4, signal: jobs_waiting, target: 50,
       scale_up_step: 4, cooldown_up_s: 5,       # grow at once
       scale_down_step: 50%, cooldown_s: 20}     # shrink gradually; in production, wait minutes
    process:
      command: [python3, worker.py, --replica, "{index}", --port, "{port}"]
      port: 9120              # /metrics, up to 9123
      health: {command: [python3, worker.py, --check, --replica, "{index}"], timeout_s: 5}
      stop_grace_s: 3

  - name: load                # enqueues bursts of jobs and pushes the queue depth
    group: demo
    version: "1.0"
    process:
      command: [python3, load.py, --jobs, "800", --every, "120"]
      stop_grace_s: 3

  - name: clumsy              # crashes now and then: its policy lets it be restarted three times an hour
    group: demo
    version: "1.0"
    process:
      command: [python3, clumsy.py, --port, "{port}"]
      port: 9110
      health: {tcp: "{port}"}
      stop_grace_s: 3
