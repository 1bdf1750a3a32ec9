# A release fails, and so does the start of the revision before it, unless that revision has kept running.
0:
  platform: compose
  shapes:
    - {name: web, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 63, kind: failing_starts, service: web, lasts_s: 900}
1:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: crash}
    - {at: 20, kind: recovery, service: web, value: 600}
2:
  platform: compose
  shapes:
    - {name: web, restart_policy: false, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 63, kind: failing_starts, service: web, lasts_s: 900}
3:
  platform: compose
  shapes:
    - {name: web, volume: true, restart_policy: false, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: crash}
    - {at: 20, kind: recovery, service: web, value: 600}
4:
  platform: compose
  shapes:
    - {name: web, released_by: hand, rollout: [[order, start-first]]}
    - {name: proxy, needs: web}
  events:
    - {at: 3, kind: release, service: web, value: crash}
5:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: hand, rollout: [[snapshot, [/data]]]}
  events:
    - {at: 3, kind: release, service: web, value: crash}
    - {at: 62, kind: recovery, service: web, value: 600}
