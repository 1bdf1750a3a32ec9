# Compose recreates an updated service from its tag, before the update fails or a person takes it back.
3:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[snapshot, [/data]]]}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 90, kind: recreate, service: web, lasts_s: 8}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
  observation_s: 120
4:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 90, kind: recreate, service: web, lasts_s: 8}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
5:
  platform: compose
  shapes:
    - {name: web, released_by: follow}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 90, kind: recreate, service: web, lasts_s: 8}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
  observation_s: 120
6:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[snapshot, [/data]]]}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 500, kind: recreate, service: web, lasts_s: 8}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
7:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 500, kind: recreate, service: web, lasts_s: 8}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
  observation_s: 120
8:
  platform: compose
  shapes:
    - {name: web, released_by: follow}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 500, kind: recreate, service: web, lasts_s: 8}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
9:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[snapshot, [/data]]]}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 70, kind: recreate, service: web, lasts_s: 8}
    - {at: 740, kind: vote, service: web, value: grant}
  observation_s: 120
10:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 70, kind: recreate, service: web, lasts_s: 8}
    - {at: 740, kind: vote, service: web, value: grant}
11:
  platform: compose
  shapes:
    - {name: web, released_by: follow}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 70, kind: recreate, service: web, lasts_s: 8}
    - {at: 740, kind: vote, service: web, value: grant}
  observation_s: 120
12:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[snapshot, [/data]]]}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 90, kind: recreate, service: web, lasts_s: 8}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
13:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 90, kind: recreate, service: web, lasts_s: 8}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
  observation_s: 120
14:
  platform: compose
  shapes:
    - {name: web, released_by: follow}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 90, kind: recreate, service: web, lasts_s: 8}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
15:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[snapshot, [/data]]]}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 500, kind: recreate, service: web, lasts_s: 8}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
  observation_s: 120
16:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 500, kind: recreate, service: web, lasts_s: 8}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
17:
  platform: compose
  shapes:
    - {name: web, released_by: follow}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 500, kind: recreate, service: web, lasts_s: 8}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
  observation_s: 120
18:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[snapshot, [/data]]]}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 70, kind: recreate, service: web, lasts_s: 8}
    - {at: 740, kind: vote, service: web, value: grant}
19:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 70, kind: recreate, service: web, lasts_s: 8}
    - {at: 740, kind: vote, service: web, value: grant}
  observation_s: 120
20:
  platform: compose
  shapes:
    - {name: web, released_by: follow}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 70, kind: recreate, service: web, lasts_s: 8}
    - {at: 740, kind: vote, service: web, value: grant}
