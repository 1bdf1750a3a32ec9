# A release has had its verdict. Then a person takes it back or edits its service, or it crashes now and then.
0:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[snapshot, [/data]]]}
  events:
    - {at: 3, kind: release, service: web, value: migrates}
    - {at: 700, kind: rollback, service: web}
1:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[snapshot, [/data]]]}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 500, kind: crash_all, service: web, value: 1}
    - {at: 900, kind: crash_all, service: web, value: 1}
    - {at: 1300, kind: crash_all, service: web, value: 1}
    - {at: 1700, kind: crash_all, service: web, value: 1}
2:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[snapshot, [/data]]]}
  events:
    - {at: 3, kind: release, service: web, value: crash}
    - {at: 400, kind: edit, service: web, lasts_s: 100}
3:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[snapshot, [/data]]]}
  events:
    - {at: 3, kind: release, service: web, value: mute}
4:
  platform: compose
  shapes:
    - {name: web, replicas: 2, volume: true, released_by: follow, rollout: [[snapshot, [/data]], [jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
5:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: migrates}
    - {at: 700, kind: rollback, service: web}
6:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 500, kind: crash_all, service: web, value: 1}
    - {at: 900, kind: crash_all, service: web, value: 1}
    - {at: 1300, kind: crash_all, service: web, value: 1}
    - {at: 1700, kind: crash_all, service: web, value: 1}
7:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: crash}
    - {at: 400, kind: edit, service: web, lasts_s: 100}
8:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: mute}
9:
  platform: compose
  shapes:
    - {name: web, replicas: 2, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
