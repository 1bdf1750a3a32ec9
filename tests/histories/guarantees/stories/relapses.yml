# A service recovers. Then it fails again in the same incident, or its registry offers the failed build again.
0:
  platform: compose
  shapes:
    - {name: web, released_by: hand}
  events:
    - {at: 3, kind: failing_starts, service: web, lasts_s: 90}
    - {at: 300, kind: failing_starts, service: web, lasts_s: 90}
    - {at: 660, kind: failing_starts, service: web, lasts_s: 300}
  needs_approval: [rollback]
1:
  platform: compose
  shapes:
    - {name: web, restart_policy: false, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 40, kind: rollout, service: web, value: abort}
    - {at: 300, kind: failing_starts, service: web, lasts_s: 90}
    - {at: 620, kind: failing_starts, service: web, lasts_s: 300}
  needs_approval: [rollback]
2:
  platform: compose
  shapes:
    - {name: web, restart_policy: false, released_by: hand}
  events:
    - {at: 3, kind: failing_starts, service: web, lasts_s: 90}
    - {at: 300, kind: failing_starts, service: web, lasts_s: 90}
    - {at: 620, kind: failing_starts, service: web, lasts_s: 300}
  needs_approval: [rollback]
3:
  platform: compose
  shapes:
    - {name: web, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 40, kind: rollout, service: web, value: abort}
    - {at: 300, kind: failing_starts, service: web, lasts_s: 90}
    - {at: 660, kind: failing_starts, service: web, lasts_s: 300}
  needs_approval: [rollback]
4:
  platform: compose
  shapes:
    - {name: web, released_by: hand}
  events:
    - {at: 3, kind: failing_starts, service: web, lasts_s: 90}
    - {at: 300, kind: failing_starts, service: web, lasts_s: 90}
    - {at: 620, kind: failing_starts, service: web, lasts_s: 300}
  needs_approval: [rollback]
5:
  platform: compose
  shapes:
    - {name: web, restart_policy: false, released_by: follow}
  events:
    - {at: 20, kind: outside_release, service: web, value: crash}
    - {at: 200, kind: vote, service: web, value: grant}
  needs_approval: [rollback]
6:
  platform: compose
  shapes:
    - {name: web, restart_policy: false, released_by: hand}
  events:
    - {at: 3, kind: failing_starts, service: web, lasts_s: 90}
    - {at: 300, kind: failing_starts, service: web, lasts_s: 90}
    - {at: 660, kind: failing_starts, service: web, lasts_s: 300}
  needs_approval: [rollback]
7:
  platform: compose
  shapes:
    - {name: web, restart_policy: false, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 40, kind: rollout, service: web, value: abort}
    - {at: 300, kind: failing_starts, service: web, lasts_s: 90}
    - {at: 660, kind: failing_starts, service: web, lasts_s: 300}
  needs_approval: [rollback]
11:
  platform: compose
  shapes:
    - {name: web, released_by: follow}
  events:
    - {at: 20, kind: outside_release, service: web, value: late}
    - {at: 200, kind: vote, service: web, value: grant}
  needs_approval: [rollback]
23:
  platform: compose
  shapes:
    - {name: web, released_by: follow}
  events:
    - {at: 20, kind: outside_release, service: web, value: crash}
    - {at: 200, kind: vote, service: web, value: grant}
  needs_approval: [rollback]
29:
  platform: compose
  shapes:
    - {name: web, released_by: follow}
  events:
    - {at: 20, kind: outside_release, service: web, value: crash}
    - {at: 25, kind: rollback, service: web}
35:
  platform: compose
  shapes:
    - {name: web, released_by: follow}
  events:
    - {at: 20, kind: outside_release, service: web, value: late}
    - {at: 25, kind: rollback, service: web}
41:
  platform: compose
  shapes:
    - {name: web, restart_policy: false, released_by: follow}
  events:
    - {at: 20, kind: outside_release, service: web, value: crash}
    - {at: 200, kind: vote, service: web, value: grant}
    - {at: 900, kind: outside_release, service: web, value: again}
    - {at: 1100, kind: vote, service: web, value: grant}
  needs_approval: [rollback]
47:
  platform: compose
  shapes:
    - {name: web, restart_policy: false, released_by: follow}
  events:
    - {at: 20, kind: outside_release, service: web, value: late}
    - {at: 200, kind: vote, service: web, value: grant}
    - {at: 900, kind: outside_release, service: web, value: again}
    - {at: 1100, kind: vote, service: web, value: grant}
  needs_approval: [rollback]
