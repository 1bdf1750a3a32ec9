# Generated stories that once failed: rare overlaps of common events.
221:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, start_period_s: 150, restart_policy: false, released_by: hand}
    - {name: web, needs: db, restart_policy: false, released_by: follow}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 17, kind: outside_release, service: db, value: migrates}
    - {at: 160, kind: release, service: db, value: mute}
    - {at: 231, kind: release, service: web, value: migrates}
    - {at: 234, kind: registry_outage, lasts_s: 200}
    - {at: 237, kind: vote, service: web, value: reject}
    - {at: 308, kind: engine_outage, lasts_s: 20}
329:
  platform: swarm
  shapes:
    - {name: db, volume: true}
    - {name: web, replicas: 3, needs: db}
    - {name: bystander}
  events:
    - {at: 3, kind: hang, service: db}
    - {at: 37, kind: no_capacity, service: db, lasts_s: 150}
    - {at: 54, kind: release, service: db, value: crash}
    - {at: 125, kind: crash_all, service: db, value: 1}
    - {at: 268, kind: no_capacity, service: web, lasts_s: .inf}
  restarts_per_hour: 3
2483:
  platform: compose
  shapes:
    - {name: web, replicas: 3, restart_policy: false, pause_s: 600}
    - {name: bystander}
  events:
    - {at: 71, kind: release, service: web, value: good}
    - {at: 105, kind: prune}
    - {at: 139, kind: failing_starts, service: web, lasts_s: 5, value: times_out}
  restarts_per_hour: 3
10017:
  platform: swarm
  shapes:
    - {name: db, volume: true}
    - {name: web, replicas: 3, needs: db}
    - {name: bystander}
  events:
    - {at: 347, kind: crash, service: db, value: 137}
    - {at: 381, kind: release, service: db, value: good}
    - {at: 452, kind: engine_outage, lasts_s: 20}
    - {at: 523, kind: recovery, service: db, value: 120}
  restarts_per_hour: 3
10212:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, start_period_s: 150, restart_policy: false}
    - {name: web, needs: db, start_period_s: 150, restart_policy: false, released_by: follow}
    - {name: bystander}
  events:
    - {at: 347, kind: lost_route, service: db, lasts_s: .inf}
    - {at: 381, kind: crash_all, service: db, value: 1}
10230:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: hand}
    - {name: web, needs: db, released_by: hand}
    - {name: bystander}
  events:
    - {at: 3, kind: outside_release, service: db, value: late}
    - {at: 20, kind: outside_release, service: web, value: late}
    - {at: 367, kind: failing_starts, service: db, lasts_s: .inf}
    - {at: 384, kind: release, service: web, value: mute}
    - {at: 527, kind: no_capacity, service: web, lasts_s: .inf}
  restarts_per_hour: 3
  needs_approval: [rollback]
10278:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, restart_policy: false, released_by: follow}
    - {name: web, needs: db, probed_by: plane, released_by: hand, rollout: [[order, start-first]]}
    - {name: bystander}
  events:
    - {at: 347, kind: lost_route, service: web, lasts_s: .inf}
    - {at: 381, kind: outside_release, service: web, value: good}
    - {at: 398, kind: crash_all, service: web}
    - {at: 415, kind: failing_starts, service: web, lasts_s: 5}
    - {at: 486, kind: release, service: web, value: migrates}
    - {at: 489, kind: pause, service: web, lasts_s: 8}
  restarts_per_hour: 3
  needs_approval: [deploy]
30062:
  platform: compose
  shapes:
    - {name: web, replicas: 3, restart_policy: false, released_by: hand, rollout: [[order, start-first]]}
    - {name: bystander}
  events:
    - {at: 3, kind: outside_release, service: web, value: mute}
    - {at: 6, kind: release, service: web, value: mute}
    - {at: 353, kind: pause, service: web, lasts_s: 8}
30160:
  platform: swarm
  shapes:
    - {name: db, volume: true}
    - {name: web, replicas: 2, needs: db, released_by: follow}
    - {name: bystander}
  events:
    - {at: 143, kind: release, service: web, value: quits}
    - {at: 286, kind: release, service: web, value: late}
    - {at: 289, kind: release, service: web, value: good}
    - {at: 292, kind: release, service: web, value: mute}
  restarts_per_hour: 3
30255:
  platform: compose
  shapes:
    - {name: db, volume: true, start_period_s: 150}
    - {name: web, replicas: 3, needs: db, probed_by: plane, restart_policy: false, pause_s: 600}
    - {name: bystander}
  events:
    - {at: 143, kind: release, service: web, value: quits}
    - {at: 177, kind: release, service: web, value: late}
    - {at: 211, kind: engine_outage, lasts_s: 150}
  restarts_per_hour: 3
  needs_approval: [rollback]
30558:
  platform: compose
  shapes:
    - {name: web, replicas: 3, released_by: hand, pause_s: 120, autoscaled: true}
    - {name: bystander}
  events:
    - {at: 34, kind: outside_release, service: web, value: late}
    - {at: 381, kind: pause, service: web, lasts_s: .inf}
    - {at: 384, kind: registry_outage, lasts_s: .inf}
  restarts_per_hour: 3
30653:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: hand}
    - {name: web, replicas: 3, needs: db}
    - {name: bystander}
  events:
    - {at: 3, kind: outside_release, service: db, value: late}
    - {at: 20, kind: outside_release, service: db, value: quits}
    - {at: 37, kind: release, service: web, value: late}
    - {at: 40, kind: crash, service: web, value: 137}
    - {at: 57, kind: outside_release, service: db, value: quits}
30655:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: hand}
    - {name: web, needs: db, released_by: hand}
    - {name: bystander}
  events:
    - {at: 143, kind: outside_release, service: web, value: migrates}
    - {at: 214, kind: outside_release, service: web, value: mute}
    - {at: 561, kind: crash, service: web}
    - {at: 578, kind: release, service: web, value: good}
  restarts_per_hour: 3
31897:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: web, needs: db}
    - {name: bystander}
  events:
    - {at: 71, kind: hang, service: db}
    - {at: 105, kind: pause, service: web, lasts_s: 200}
    - {at: 108, kind: registry_outage, lasts_s: 200}
32405:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, start_period_s: 150, restart_policy: false, released_by: hand}
    - {name: web, needs: db, probed_by: plane, start_period_s: 150, released_by: follow}
    - {name: worker, probed_by: ''}
    - {name: bystander}
  events:
    - {at: 17, kind: release, service: web, value: migrates}
    - {at: 34, kind: crash, service: db, value: 137}
    - {at: 68, kind: pause, service: worker, lasts_s: 8}
    - {at: 102, kind: pause, service: worker, lasts_s: 200}
    - {at: 136, kind: plane_outage, lasts_s: 5}
    - {at: 483, kind: release, service: worker, value: quits}
32707:
  platform: compose
  shapes:
    - {name: web, replicas: 2, restart_policy: false, released_by: hand, pause_s: 600, autoscaled: true}
    - {name: bystander}
  events:
    - {at: 71, kind: release, service: web, value: good}
    - {at: 105, kind: load, service: web, value: 60}
    - {at: 248, kind: pause, service: web, lasts_s: 200}
    - {at: 319, kind: registry_outage, lasts_s: .inf}
    - {at: 322, kind: vote, service: web, value: grant}
33190:
  platform: compose
  shapes:
    - {name: web, probed_by: plane, restart_policy: false}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 143, kind: crash_all, service: web, value: 137}
    - {at: 177, kind: lost_route, service: web, lasts_s: 200}
    - {at: 194, kind: hang, service: web}
33364:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, released_by: hand}
    - {name: web, needs: db, probed_by: plane, start_period_s: 150, released_by: follow, rollout: [[order, start-first]]}
    - {name: bystander}
  events:
    - {at: 34, kind: lost_route, service: web, lasts_s: 200}
    - {at: 68, kind: release, service: web, value: migrates}
    - {at: 71, kind: failing_starts, service: web, lasts_s: 60, value: times_out}
    - {at: 142, kind: stop, service: db, lasts_s: 30}
    - {at: 285, kind: pause, service: web, lasts_s: 8}
