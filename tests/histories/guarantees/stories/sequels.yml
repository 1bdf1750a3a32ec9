# A failure or a release, and a second event while its incident or its messages are still open.
0:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: crash}
    - {at: 35, kind: stop, service: db, lasts_s: 100}
  needs_approval: [rollback]
1:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: stop, service: db, lasts_s: 100}
    - {at: 145, kind: release, service: web, value: crash}
  needs_approval: [rollback]
2:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 71, kind: vote, service: web, value: grant}
  needs_approval: [rollback]
3:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: mute}
    - {at: 1006, kind: rollout, service: web, value: pause}
  needs_approval: [rollback]
4:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 46, kind: rollout, service: web, value: abort}
  needs_approval: [rollback]
5:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: failing_starts, service: web, lasts_s: 210, value: mute}
    - {at: 206, kind: stop, service: web, lasts_s: 20}
  needs_approval: [rollback]
6:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: crash}
    - {at: 35, kind: stop, service: db, lasts_s: 100}
  needs_approval: [rollback]
7:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: stop, service: db, lasts_s: 100}
    - {at: 148, kind: release, service: web, value: crash}
  needs_approval: [rollback]
8:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 71, kind: vote, service: web, value: grant}
  needs_approval: [rollback]
9:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: mute}
    - {at: 1006, kind: rollout, service: web, value: pause}
  needs_approval: [rollback]
10:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 40, kind: rollout, service: web, value: abort}
  needs_approval: [rollback]
11:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: failing_starts, service: web, lasts_s: 210, value: mute}
    - {at: 206, kind: stop, service: web, lasts_s: 20}
  needs_approval: [rollback]
15:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: mute}
    - {at: 1003, kind: rollout, service: web, value: pause}
  needs_approval: [rollback]
17:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: failing_starts, service: web, lasts_s: 210, value: mute}
    - {at: 203, kind: stop, service: web, lasts_s: 20}
  needs_approval: [rollback]
20:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 68, kind: vote, service: web, value: grant}
  needs_approval: [rollback]
21:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: mute}
    - {at: 1003, kind: rollout, service: web, value: pause}
  needs_approval: [rollback]
22:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 43, kind: rollout, service: web, value: abort}
  needs_approval: [rollback]
23:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: failing_starts, service: web, lasts_s: 210, value: mute}
    - {at: 203, kind: stop, service: web, lasts_s: 20}
  needs_approval: [rollback]
24:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: crash}
    - {at: 38, kind: stop, service: db, lasts_s: 100}
  needs_approval: [rollback]
26:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 68, kind: vote, service: web, value: grant}
  needs_approval: [rollback]
34:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 46, kind: rollout, service: web, value: abort}
  needs_approval: [rollback]
35:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, exits_alone: true, released_by: hand}
  events:
    - {at: 3, kind: failing_starts, service: web, lasts_s: 210, value: mute}
    - {at: 200, kind: stop, service: web, lasts_s: 20}
  needs_approval: [rollback]
