# Generated stories that once failed, each with a rare event.
343:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, released_by: hand}
    - {name: web, replicas: 2, needs: db, start_period_s: 150}
    - {name: worker, probed_by: ''}
    - {name: bystander}
  events:
    - {at: 34, kind: release, service: db, value: good}
    - {at: 105, kind: hang, service: db}
    - {at: 108, kind: pause, service: worker, lasts_s: 8}
    - {at: 108, kind: power_cut, lasts_s: 200}
    - {at: 455, kind: crash, service: worker}
    - {at: 455, kind: power_cut, lasts_s: 200}
387:
  platform: swarm
  shapes:
    - {name: db, volume: true}
    - {name: pooler, needs: db}
    - {name: web, needs: pooler, released_by: hand}
    - {name: bystander}
  events:
    - {at: 3, kind: registry_outage, lasts_s: .inf}
    - {at: 3, kind: invalid_entry, service: db, lasts_s: 40}
    - {at: 20, kind: no_capacity, service: db, lasts_s: 150}
    - {at: 163, kind: hang, service: db}
  restarts_per_hour: 3
  needs_approval: [rollback]
1271:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: web, needs: db, restart_policy: false, released_by: hand}
    - {name: bystander}
  events:
    - {at: 143, kind: crash, service: db, value: 1}
    - {at: 177, kind: release, service: db, value: good}
    - {at: 211, kind: release, service: db, value: good}
    - {at: 211, kind: slow_stop, service: db, lasts_s: .inf}
    - {at: 558, kind: store_outage, lasts_s: 10}
40226:
  platform: compose
  shapes:
    - {name: web, replicas: 3, restart_policy: false}
    - {name: worker, probed_by: ''}
    - {name: bystander}
  events:
    - {at: 34, kind: stop, service: web, lasts_s: 30}
    - {at: 34, kind: power_cut, lasts_s: 200}
    - {at: 68, kind: stop, service: web, lasts_s: 30}
  restarts_per_hour: 3
41012:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false}
    - {name: web, replicas: 2, needs: db, probed_by: plane, restart_policy: false, released_by: hand, pause_s: 600}
    - {name: worker, probed_by: '', released_by: hand}
    - {name: bystander}
  events:
    - {at: 17, kind: outside_release, service: web, value: good}
    - {at: 160, kind: pause, service: worker, lasts_s: 200}
    - {at: 160, kind: power_cut, lasts_s: 200}
  restarts_per_hour: 3
42223:
  platform: process
  shapes:
    - {name: web, replicas: 2, pause_s: 120}
    - {name: worker, probed_by: '', start_period_s: 150}
    - {name: bystander}
  events:
    - {at: 71, kind: release, service: web, value: good}
    - {at: 71, kind: invalid_entry, service: web, lasts_s: 40}
    - {at: 74, kind: crash_all, service: web, value: 1}
    - {at: 421, kind: failing_starts, service: web, lasts_s: 400}
43055:
  platform: compose
  shapes:
    - {name: db, volume: true, start_period_s: 150, rollout: [[snapshot, [/data]]]}
    - {name: web, replicas: 3, needs: db, start_period_s: 150, pause_s: 120}
    - {name: bystander}
  events:
    - {at: 17, kind: release, service: web, value: good}
    - {at: 17, kind: slow_stop, service: web, lasts_s: .inf}
50068:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: hand}
    - {name: web, needs: db}
    - {name: worker, probed_by: '', released_by: follow}
    - {name: bystander}
  events:
    - {at: 143, kind: stop, service: web, lasts_s: 30}
    - {at: 177, kind: engine_outage, lasts_s: 150}
    - {at: 211, kind: no_capacity, service: worker, lasts_s: .inf}
60189:
  platform: compose
  shapes:
    - {name: db, volume: true, start_period_s: 150, released_by: follow}
    - {name: web, needs: db, released_by: hand, rollout: [[order, start-first]]}
    - {name: bystander}
  events:
    - {at: 17, kind: failing_starts, service: db, lasts_s: 5}
    - {at: 51, kind: hang, service: web}
    - {at: 398, kind: release, service: web, value: migrates}
    - {at: 469, kind: stop, service: web, lasts_s: 200}
  needs_approval: [rollback]
60365:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: web, replicas: 2, needs: db, restart_policy: false, released_by: hand, pause_s: 120, autoscaled: true}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 71, kind: release, service: web, value: crash}
    - {at: 105, kind: outside_release, service: web, value: migrates}
    - {at: 139, kind: load, service: web, value: 60}
    - {at: 282, kind: rollout, service: web, value: abort}
    - {at: 425, kind: outside_release, service: web, value: good}
60593:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: pooler, needs: db}
    - {name: web, replicas: 2, needs: pooler, released_by: follow, pause_s: 600, rollout: [[order, start-first]]}
    - {name: worker, probed_by: '', restart_policy: false, released_by: follow}
    - {name: bystander}
  events:
    - {at: 34, kind: replay, service: db, value: 120}
    - {at: 37, kind: release, service: db, value: good}
    - {at: 54, kind: crash, service: db, value: 137}
    - {at: 57, kind: registry_outage, lasts_s: .inf}
60713:
  platform: compose
  shapes:
    - {name: db, volume: true, rollout: [[snapshot, [/data]]]}
    - {name: pooler, needs: db}
    - {name: web, replicas: 3, needs: pooler, probed_by: plane, start_period_s: 150, released_by: hand, pause_s: 600, autoscaled: true}
    - {name: bystander}
  events:
    - {at: 143, kind: release, service: db, value: good}
    - {at: 143, kind: power_cut, lasts_s: 200}
    - {at: 214, kind: release, service: db, value: good}
    - {at: 217, kind: recovery, service: db, value: 120}
    - {at: 251, kind: failing_starts, service: db, lasts_s: 60}
    - {at: 322, kind: load, service: web, value: 40}
    - {at: 325, kind: remove, service: web, lasts_s: .inf}
60953:
  platform: process
  shapes:
    - {name: web, replicas: 3, start_period_s: 150}
    - {name: bystander}
  events:
    - {at: 71, kind: release, service: web, value: good}
    - {at: 74, kind: failing_starts, service: web, lasts_s: 60}
    - {at: 77, kind: release, service: web, value: good}
    - {at: 111, kind: crash, service: web}
    - {at: 114, kind: vote, service: web, value: grant}
  needs_approval: [deploy]
62011:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: hand, rollout: [[snapshot, [/data]]]}
    - {name: web, needs: db, released_by: follow}
    - {name: bystander}
  events:
    - {at: 347, kind: hang, service: db}
    - {at: 364, kind: prune}
    - {at: 364, kind: slow_stop, service: db, lasts_s: .inf}
62194:
  platform: compose
  shapes:
    - {name: web, probed_by: plane, start_period_s: 150, released_by: hand}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 71, kind: outside_release, service: web, value: quits}
    - {at: 105, kind: pause, service: web, lasts_s: 8}
    - {at: 452, kind: release, service: web, value: crash}
    - {at: 595, kind: release, service: web, value: crash}
  restarts_per_hour: 3
  needs_approval: [restart]
63051:
  platform: process
  shapes:
    - {name: web, replicas: 2, start_period_s: 150, pause_s: 600}
    - {name: bystander}
  events:
    - {at: 34, kind: hang, service: web}
    - {at: 37, kind: release, service: web, value: quits}
    - {at: 108, kind: failing_starts, service: web, lasts_s: 5}
    - {at: 179, kind: plane_outage, lasts_s: 100}
    - {at: 179, kind: invalid_entry, service: web, lasts_s: 40}
  restarts_per_hour: 3
  needs_approval: [restart, rollback]
63069:
  platform: swarm
  shapes:
    - {name: web, replicas: 3, released_by: hand}
    - {name: bystander}
  events:
    - {at: 71, kind: plane_outage, lasts_s: 100}
    - {at: 105, kind: release, service: web, value: good}
    - {at: 122, kind: outside_release, service: web, value: crash}
    - {at: 469, kind: outside_release, service: web, value: late}
  restarts_per_hour: 3
63147:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: web, needs: db, released_by: follow}
    - {name: bystander}
  events:
    - {at: 143, kind: release, service: web, value: quits}
    - {at: 177, kind: release, service: web, value: good}
    - {at: 248, kind: release, service: db, value: mute}
    - {at: 251, kind: release, service: db, value: migrates}
    - {at: 322, kind: crash, service: db, value: 1}
    - {at: 339, kind: rollout, service: db, value: promote}
63152:
  platform: process
  shapes:
    - {name: db}
    - {name: web, replicas: 3, needs: db, start_period_s: 150}
    - {name: bystander}
  events:
    - {at: 347, kind: release, service: web, value: quits}
    - {at: 364, kind: release, service: web, value: late}
    - {at: 435, kind: freeze, lasts_s: 400}
    - {at: 438, kind: failing_starts, service: web, lasts_s: 400}
    - {at: 455, kind: release, service: db, value: quits}
    - {at: 598, kind: rollout, service: db, value: promote}
    - {at: 598, kind: damaged_store, lasts_s: 10}
  restarts_per_hour: 3
63458:
  platform: compose
  shapes:
    - {name: db, volume: true, start_period_s: 150, restart_policy: false, released_by: follow}
    - {name: web, replicas: 2, needs: db, start_period_s: 150, restart_policy: false}
    - {name: bystander}
  events:
    - {at: 34, kind: vote, service: db, value: grant}
    - {at: 381, kind: release, service: web, value: migrates}
    - {at: 398, kind: release, service: web, value: good}
    - {at: 432, kind: pause, service: web, lasts_s: 200}
64182:
  platform: process
  shapes:
    - {name: db}
    - {name: web, replicas: 2, needs: db, pause_s: 120, autoscaled: true}
    - {name: worker, probed_by: ''}
    - {name: bystander}
  events:
    - {at: 17, kind: release, service: worker, value: late}
    - {at: 34, kind: crash, service: worker, value: 1}
    - {at: 51, kind: load, service: web, value: 40}
    - {at: 68, kind: load, service: web, value: 60}
    - {at: 211, kind: release, service: web, value: crash}
  needs_approval: [rollback]
64225:
  platform: swarm
  shapes:
    - {name: web, released_by: follow}
    - {name: bystander}
  events:
    - {at: 34, kind: release, service: web, value: good}
    - {at: 177, kind: rollout, service: web, value: abort}
    - {at: 248, kind: engine_outage, lasts_s: 150}
    - {at: 282, kind: no_capacity, service: web, lasts_s: 150}
    - {at: 425, kind: hang, service: web}
  restarts_per_hour: 3
  needs_approval: [rollback]
64339:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: pooler, needs: db}
    - {name: web, replicas: 3, needs: pooler}
    - {name: bystander}
  events:
    - {at: 17, kind: release, service: web, value: late}
    - {at: 364, kind: failing_starts, service: web, lasts_s: 5, value: times_out}
  restarts_per_hour: 3
66193:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, restart_policy: false, released_by: follow}
    - {name: bystander}
    - {name: runner, probed_by: '', restart_policy: false, released_by: hand, auto_remove: true}
  events:
    - {at: 3, kind: pause, service: web, lasts_s: 200}
    - {at: 146, kind: failing_starts, service: db, lasts_s: 400}
    - {at: 146, kind: crash_removed, service: runner, lasts_s: .inf}
    - {at: 180, kind: replay, service: db, value: 120}
67428:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: hand, rollout: [[snapshot, [/data]]]}
    - {name: web, replicas: 3, needs: db, start_period_s: 150, restart_policy: false, released_by: follow, pause_s: 600, autoscaled: true, rollout: [[order, start-first]]}
    - {name: bystander}
  events:
    - {at: 17, kind: release, service: db, value: migrates}
    - {at: 51, kind: failing_starts, service: web, lasts_s: 400}
    - {at: 122, kind: load, service: web, value: 40}
    - {at: 156, kind: load, service: web, value: 60}
  restarts_per_hour: 3
67458:
  platform: compose
  shapes:
    - {name: web, probed_by: plane, released_by: follow}
    - {name: worker, probed_by: '', released_by: hand}
    - {name: bystander}
  events:
    - {at: 34, kind: release, service: worker, value: late}
    - {at: 68, kind: failing_starts, service: worker, lasts_s: 60}
    - {at: 68, kind: recycling, service: worker, lasts_s: .inf}
    - {at: 85, kind: rollout, service: worker, value: abort}
  restarts_per_hour: 3
67558:
  platform: process
  shapes:
    - {name: web, replicas: 2}
    - {name: bystander}
  events:
    - {at: 71, kind: release, service: web, value: quits}
    - {at: 418, kind: failing_starts, service: web, lasts_s: 400, value: times_out}
    - {at: 435, kind: release, service: web, value: mute}
  needs_approval: [deploy]
68023:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, start_period_s: 150, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: web, replicas: 3, needs: db, rollout: [[order, start-first]]}
    - {name: bystander}
  events:
    - {at: 34, kind: plane_outage, lasts_s: 100}
    - {at: 51, kind: release, service: web, value: good}
    - {at: 85, kind: release, service: web, value: mute}
    - {at: 102, kind: crash_all, service: web, value: 1}
    - {at: 245, kind: release, service: web, value: mute}
68608:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: hand, rollout: [[snapshot, [/data]]]}
    - {name: web, replicas: 3, needs: db, released_by: hand}
    - {name: bystander}
  events:
    - {at: 347, kind: prune}
    - {at: 350, kind: release, service: db, value: mute}
    - {at: 350, kind: power_cut, lasts_s: 200}
    - {at: 421, kind: release, service: db, value: good}
    - {at: 455, kind: recovery, service: db, value: 400}
  restarts_per_hour: 3
69254:
  platform: compose
  shapes:
    - {name: web, restart_policy: false}
    - {name: worker, probed_by: '', restart_policy: false, released_by: follow}
    - {name: bystander}
  events:
    - {at: 143, kind: failing_starts, service: worker, lasts_s: 60, value: times_out}
    - {at: 490, kind: release, service: worker, value: good}
69632:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false, released_by: follow}
    - {name: web, replicas: 2, needs: db, released_by: hand, pause_s: 120}
    - {name: bystander}
  events:
    - {at: 143, kind: store_outage, lasts_s: 120}
    - {at: 177, kind: replay, service: db, value: 120}
    - {at: 180, kind: release, service: db, value: mute}
71768:
  platform: compose
  shapes:
    - {name: db, volume: true, rollout: [[snapshot, [/data]]]}
    - {name: web, replicas: 3, needs: db, probed_by: plane, start_period_s: 150, pause_s: 120, autoscaled: true}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: db, value: good}
    - {at: 6, kind: recovery, service: db, value: 45}
    - {at: 9, kind: release, service: db, value: migrates}
    - {at: 152, kind: release, service: db, value: good}
    - {at: 295, kind: plane_outage, lasts_s: 100}
    - {at: 329, kind: release, service: db, value: good}
  restarts_per_hour: 3
71838:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false, released_by: follow}
    - {name: web, replicas: 2, needs: db, probed_by: plane, start_period_s: 150, released_by: hand, pause_s: 120, autoscaled: true, rollout: [[order, start-first]]}
    - {name: bystander}
  events:
    - {at: 347, kind: release, service: db, value: migrates}
    - {at: 364, kind: release, service: db, value: good}
    - {at: 381, kind: rollout, service: db, value: abort}
    - {at: 415, kind: replay, service: db, value: 45}
71843:
  platform: compose
  shapes:
    - {name: web, replicas: 3, pause_s: 600, rollout: [[order, start-first]]}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: quits}
    - {at: 74, kind: crash, service: web, value: 137}
    - {at: 145, kind: release, service: web, value: quits}
    - {at: 145, kind: power_cut, lasts_s: 200}
  restarts_per_hour: 3
  needs_approval: [restart]
72061:
  platform: compose
  shapes:
    - {name: web, restart_policy: false, released_by: follow}
    - {name: bystander}
  events:
    - {at: 17, kind: engine_outage, lasts_s: 20}
    - {at: 20, kind: release, service: web, value: late}
    - {at: 20, kind: power_cut, lasts_s: 200}
    - {at: 91, kind: release, service: web, value: good}
    - {at: 108, kind: rollout, service: web, value: pause}
    - {at: 251, kind: pause, service: web, lasts_s: .inf}
  restarts_per_hour: 3
72257:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, released_by: hand}
    - {name: web, replicas: 2, needs: db, released_by: follow, autoscaled: true, rollout: [[order, start-first]]}
    - {name: worker, probed_by: '', released_by: hand}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 34, kind: outside_release, service: worker, value: quits}
    - {at: 105, kind: outside_release, service: worker, value: good}
    - {at: 105, kind: recycling, service: worker, lasts_s: .inf}
  restarts_per_hour: 3
72488:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane}
    - {name: web, needs: db, start_period_s: 150, restart_policy: false, released_by: follow}
    - {name: worker, probed_by: '', restart_policy: false, released_by: follow}
    - {name: bystander}
  events:
    - {at: 3, kind: engine_outage, lasts_s: 20}
    - {at: 6, kind: release, service: web, value: good}
    - {at: 149, kind: vote, service: web, value: reject}
    - {at: 149, kind: failed_start, service: web, lasts_s: 60}
    - {at: 183, kind: stop, service: web, lasts_s: 30}
  restarts_per_hour: 3
72515:
  platform: compose
  shapes:
    - {name: db, volume: true, start_period_s: 150}
    - {name: pooler, needs: db}
    - {name: web, replicas: 3, needs: pooler, start_period_s: 150, released_by: hand}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 17, kind: outside_release, service: web, value: migrates}
    - {at: 20, kind: outside_release, service: web, value: late}
    - {at: 23, kind: vote, service: web, value: grant}
    - {at: 166, kind: release, service: web, value: mute}
72999:
  platform: compose
  shapes:
    - {name: db, volume: true, start_period_s: 150, released_by: hand, rollout: [[snapshot, [/data]]]}
    - {name: web, replicas: 2, needs: db, probed_by: plane, restart_policy: false, released_by: follow, pause_s: 120}
    - {name: bystander}
  events:
    - {at: 143, kind: release, service: db, value: good}
    - {at: 490, kind: release, service: db, value: mute}
    - {at: 493, kind: release, service: db, value: migrates}
  restarts_per_hour: 3
74549:
  platform: compose
  shapes:
    - {name: db, volume: true, start_period_s: 150, restart_policy: false}
    - {name: pooler, needs: db}
    - {name: web, needs: pooler, released_by: hand}
    - {name: bystander}
  events:
    - {at: 17, kind: failing_starts, service: web, lasts_s: 60}
    - {at: 88, kind: crash, service: web}
    - {at: 159, kind: outside_release, service: web, value: good}
    - {at: 159, kind: power_cut, lasts_s: 200}
    - {at: 176, kind: release, service: web, value: late}
  restarts_per_hour: 3
74601:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: hand}
    - {name: web, replicas: 3, needs: db, start_period_s: 150, released_by: hand}
    - {name: bystander}
  events:
    - {at: 71, kind: failing_starts, service: web, lasts_s: 60}
    - {at: 71, kind: invalid_entry, service: web, lasts_s: 200}
    - {at: 105, kind: release, service: web, value: migrates}
    - {at: 108, kind: release, service: web, value: migrates}
    - {at: 111, kind: outside_release, service: web, value: mute}
    - {at: 145, kind: release, service: web, value: migrates}
  restarts_per_hour: 3
74638:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: pooler, needs: db}
    - {name: web, needs: pooler, probed_by: plane, released_by: follow}
    - {name: bystander}
  events:
    - {at: 17, kind: release, service: db, value: mute}
    - {at: 160, kind: release, service: db, value: good}
    - {at: 194, kind: store_outage, lasts_s: 10}
    - {at: 194, kind: failed_start, service: db, lasts_s: 60}
    - {at: 337, kind: replay, service: db, value: 400}
  needs_approval: [restart]
75124:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false, rollout: [[snapshot, [/data]]]}
    - {name: web, needs: db}
    - {name: bystander}
    - {name: runner, probed_by: '', restart_policy: false, released_by: hand, auto_remove: true}
  events:
    - {at: 347, kind: plane_outage, lasts_s: 100}
    - {at: 347, kind: crash_removed, service: runner, lasts_s: .inf}
    - {at: 364, kind: release, service: web, value: migrates}
    - {at: 381, kind: store_outage, lasts_s: 120}
    - {at: 398, kind: release, service: web, value: mute}
    - {at: 398, kind: failed_start, service: web, lasts_s: 60}
    - {at: 469, kind: release, service: web, value: migrates}
  restarts_per_hour: 3
75268:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: web, replicas: 3, needs: db, pause_s: 120, rollout: [[order, start-first]]}
    - {name: bystander}
  events:
    - {at: 347, kind: failing_starts, service: web, lasts_s: 60}
    - {at: 350, kind: release, service: web, value: good}
75307:
  platform: swarm
  shapes:
    - {name: db, volume: true, start_period_s: 150, released_by: hand}
    - {name: web, replicas: 3, needs: db}
    - {name: worker, probed_by: ''}
    - {name: bystander}
  events:
    - {at: 347, kind: release, service: worker, value: good}
    - {at: 350, kind: registry_outage, lasts_s: .inf}
    - {at: 367, kind: stop, service: worker, lasts_s: 200}
    - {at: 510, kind: vote, service: worker, value: grant}
    - {at: 510, kind: damaged_store, lasts_s: 150}
    - {at: 581, kind: release, service: worker, value: crash}
  needs_approval: [rollback]
75857:
  platform: process
  shapes:
    - {name: db, start_period_s: 150}
    - {name: web, replicas: 3, needs: db, autoscaled: true}
    - {name: worker, probed_by: ''}
    - {name: bystander}
  events:
    - {at: 347, kind: failing_starts, service: db, lasts_s: 5}
    - {at: 364, kind: release, service: db, value: quits}
    - {at: 367, kind: revert, service: db}
    - {at: 367, kind: invalid_entry, service: db, lasts_s: .inf}
    - {at: 438, kind: plane_outage, lasts_s: 5}
    - {at: 472, kind: release, service: worker, value: good}
    - {at: 543, kind: crash_all, service: worker}
76491:
  platform: compose
  shapes:
    - {name: db, volume: true, start_period_s: 150, released_by: follow}
    - {name: web, needs: db, probed_by: plane, released_by: follow}
    - {name: worker, probed_by: '', released_by: hand}
    - {name: bystander}
  events:
    - {at: 17, kind: release, service: worker, value: good}
    - {at: 51, kind: outside_release, service: worker, value: quits}
    - {at: 51, kind: power_cut, lasts_s: 200}
    - {at: 54, kind: rollout, service: worker, value: abort}
    - {at: 125, kind: stop, service: worker, lasts_s: 200}
    - {at: 159, kind: prune}
76668:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false}
    - {name: web, needs: db, released_by: hand}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: mute}
    - {at: 20, kind: failing_starts, service: db, lasts_s: 5, value: times_out}
    - {at: 367, kind: crash, service: db}
    - {at: 384, kind: release, service: db, value: migrates}
  restarts_per_hour: 3
76761:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: web, replicas: 3, needs: db, start_period_s: 150, released_by: hand}
    - {name: bystander}
  events:
    - {at: 143, kind: stop, service: db, lasts_s: 30}
    - {at: 214, kind: hang, service: db}
    - {at: 285, kind: stop, service: db, lasts_s: .inf}
    - {at: 428, kind: vote, service: db, value: grant}
    - {at: 431, kind: release, service: web, value: migrates}
  restarts_per_hour: 3
77323:
  platform: process
  shapes:
    - {name: web, replicas: 2, pause_s: 600}
    - {name: bystander}
  events:
    - {at: 34, kind: crash_all, service: web, value: 137}
    - {at: 51, kind: release, service: web, value: good}
    - {at: 54, kind: crash_all, service: web}
    - {at: 401, kind: revert, service: web}
    - {at: 418, kind: rollout, service: web, value: abort}
    - {at: 421, kind: crash, service: web, value: 1}
  needs_approval: [restart, deploy]
77537:
  platform: swarm
  shapes:
    - {name: db, volume: true}
    - {name: web, replicas: 2, needs: db, start_period_s: 150}
    - {name: worker, probed_by: ''}
    - {name: bystander}
  events:
    - {at: 3, kind: failing_starts, service: db, lasts_s: 400}
    - {at: 3, kind: damaged_store, lasts_s: 150}
    - {at: 37, kind: crash_all, service: web}
    - {at: 37, kind: invalid_entry, service: web, lasts_s: 200}
    - {at: 384, kind: hang, service: web}
    - {at: 455, kind: crash, service: web, value: 137}
  restarts_per_hour: 3
78019:
  platform: process
  shapes:
    - {name: db}
    - {name: pooler, needs: db}
    - {name: web, needs: pooler}
    - {name: worker, probed_by: ''}
    - {name: bystander}
  events:
    - {at: 143, kind: release, service: db, value: mute}
78634:
  platform: swarm
  shapes:
    - {name: db, volume: true, start_period_s: 150, released_by: follow}
    - {name: web, needs: db}
    - {name: bystander}
  events:
    - {at: 71, kind: release, service: web, value: quits}
    - {at: 71, kind: invalid_entry, service: web, lasts_s: 200}
    - {at: 418, kind: release, service: web, value: quits}
    - {at: 421, kind: release, service: db, value: good}
    - {at: 421, kind: damaged_store, lasts_s: 150}
    - {at: 564, kind: crash, service: db}
  restarts_per_hour: 3
  needs_approval: [rollback]
79454:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane}
    - {name: web, replicas: 3, needs: db, restart_policy: false, released_by: hand, pause_s: 120}
    - {name: bystander}
    - {name: runner, probed_by: '', restart_policy: false, released_by: hand, auto_remove: true}
  events:
    - {at: 34, kind: release, service: web, value: mute}
    - {at: 37, kind: crash, service: web}
    - {at: 71, kind: hang, service: web}
    - {at: 88, kind: release, service: web, value: good}
    - {at: 88, kind: crash_removed, service: runner, lasts_s: .inf}
