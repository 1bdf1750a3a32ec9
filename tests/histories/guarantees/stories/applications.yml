# Generated stories of services that share an image, which once failed.
259:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: hand}
    - {name: web, replicas: 3, needs: db, released_by: follow}
    - {name: queue, needs: db, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 17, kind: no_capacity, service: web, lasts_s: .inf}
    - {at: 20, kind: hang, service: web}
    - {at: 90, kind: release, service: web, value: mute}
  restarts_per_hour: 3
298:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: web, needs: db, released_by: follow}
    - {name: queue, needs: web, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 34, kind: crash_all, service: db, value: 1}
    - {at: 90, kind: release, service: web, value: mute}
    - {at: 105, kind: release, service: db, value: late}
    - {at: 108, kind: hang, service: db}
    - {at: 400, kind: release, service: web, value: mute}
333:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, replicas: 2, volume: true, needs: db, start_period_s: 150, restart_policy: false, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: worker, probed_by: '', start_period_s: 150}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 71, kind: stop_one, service: web, lasts_s: 200}
    - {at: 105, kind: crash_all, service: web, value: 137}
    - {at: 122, kind: registry_outage, lasts_s: 200}
    - {at: 400, kind: release, service: web, value: migrates}
    - {at: 455, kind: power_cut, lasts_s: 200}
    - {at: 472, kind: stop, service: web, lasts_s: 200}
    - {at: 543, kind: freeze, lasts_s: 60}
346:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: pooler, needs: db}
    - {name: web, replicas: 3, volume: true, needs: pooler, probed_by: plane, start_period_s: 150, released_by: follow, rollout: [[jobs, run], [snapshot, [/data]]]}
    - {name: queue, volume: true, needs: pooler, probed_by: '', released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, volume: true, needs: pooler, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: worker, probed_by: '', released_by: hand}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: quits}
    - {at: 34, kind: plane_outage, lasts_s: 100}
    - {at: 90, kind: release, service: web, value: migrates}
    - {at: 180, kind: stop, service: web, lasts_s: 30}
    - {at: 180, kind: power_cut, lasts_s: 200}
    - {at: 527, kind: release, service: worker, value: quits}
    - {at: 527, kind: slow_stop, service: worker, lasts_s: .inf}
359:
  platform: compose
  shapes:
    - {name: db, volume: true, start_period_s: 150, restart_policy: false, released_by: follow}
    - {name: web, replicas: 2, volume: true, needs: db, probed_by: plane, start_period_s: 150, released_by: follow, rollout: [[jobs, run], [snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, probed_by: '', released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, volume: true, needs: db, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: worker, probed_by: '', restart_policy: false, released_by: follow}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 34, kind: crash, service: web}
    - {at: 90, kind: release, service: web, value: quits}
    - {at: 179, kind: power_cut, lasts_s: 200}
    - {at: 381, kind: prune}
    - {at: 400, kind: release, service: web, value: good}
    - {at: 415, kind: release, service: db, value: good}
  restarts_per_hour: 3
406:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, start_period_s: 150, released_by: hand}
    - {name: web, needs: db, released_by: follow}
    - {name: queue, needs: web, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 90, kind: release, service: web, value: migrates}
    - {at: 347, kind: prune}
    - {at: 350, kind: remove, service: db, lasts_s: .inf}
    - {at: 400, kind: release, service: web, value: good}
  restarts_per_hour: 3
451:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, released_by: hand}
    - {name: web, volume: true, needs: db, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, released_by: follow, image_of: web}
    - {name: worker, probed_by: '', start_period_s: 150}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 17, kind: invalid_entry, service: web, lasts_s: 200}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 541, kind: store_outage, lasts_s: 120}
462:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, restart_policy: false, released_by: hand}
    - {name: web, needs: db, probed_by: plane, released_by: follow, rollout: [[order, start-first]]}
    - {name: queue, needs: web, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: quits}
    - {at: 17, kind: release, service: db, value: crash}
    - {at: 54, kind: failing_starts, service: queue, lasts_s: 60, value: times_out}
    - {at: 400, kind: release, service: web, value: good}
483:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: hand}
    - {name: web, needs: db, restart_policy: false, released_by: follow}
    - {name: queue, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: migrate, needs: db, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: worker, probed_by: '', released_by: follow}
    - {name: bystander}
  events:
    - {at: 3, kind: plane_outage, lasts_s: 5}
    - {at: 6, kind: prune}
    - {at: 9, kind: crash_all, service: web}
    - {at: 80, kind: crash_all, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 400, kind: release, service: web, value: migrates}
  restarts_per_hour: 3
595:
  platform: compose
  shapes:
    - {name: web, replicas: 2, volume: true, probed_by: plane, restart_policy: false, released_by: follow, rollout: [[jobs, run], [snapshot, [/data]]]}
    - {name: queue, volume: true, probed_by: '', released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: mute}
    - {at: 17, kind: lost_route, service: web, lasts_s: .inf}
    - {at: 400, kind: release, service: web, value: migrates}
    - {at: 471, kind: plane_outage, lasts_s: 100}
  needs_approval: [restart]
716:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false}
    - {name: web, replicas: 3, needs: db, released_by: follow, pause_s: 600, rollout: [[jobs, run]]}
    - {name: queue, needs: db, released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, needs: db, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: migrates}
    - {at: 71, kind: release, service: db, value: crash}
    - {at: 418, kind: release, service: db, value: good}
    - {at: 561, kind: recovery, service: db, value: 400}
724:
  platform: compose
  shapes:
    - {name: web, replicas: 2, volume: true, restart_policy: false, released_by: follow, rollout: [[jobs, run], [snapshot, [/data]]]}
    - {name: queue, volume: true, released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: bystander}
  events:
    - {at: 90, kind: release, service: web, value: good}
    - {at: 143, kind: failing_starts, service: web, lasts_s: 400, value: times_out}
    - {at: 143, kind: slow_stop, service: web, lasts_s: 200}
    - {at: 160, kind: engine_outage, lasts_s: 20}
    - {at: 231, kind: plane_outage, lasts_s: 5}
    - {at: 234, kind: freeze, lasts_s: 60}
    - {at: 268, kind: registry_outage, lasts_s: 200}
732:
  platform: compose
  shapes:
    - {name: web, replicas: 3, probed_by: plane, released_by: follow, pause_s: 120, autoscaled: true, rollout: [[jobs, run]]}
    - {name: queue, needs: web, released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: crash, service: queue, value: 137}
    - {at: 90, kind: release, service: web, value: late}
    - {at: 350, kind: pause, service: web, lasts_s: 200}
  restarts_per_hour: 3
742:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane}
    - {name: web, volume: true, needs: db, start_period_s: 150, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: worker, probed_by: '', restart_policy: false, released_by: follow}
    - {name: bystander}
  events:
    - {at: 90, kind: release, service: web, value: mute}
    - {at: 143, kind: crash, service: queue, value: 1}
    - {at: 177, kind: plane_outage, lasts_s: 100}
    - {at: 400, kind: release, service: web, value: migrates}
  restarts_per_hour: 3
  needs_approval: [restart]
835:
  platform: compose
  shapes:
    - {name: web, volume: true, probed_by: plane, restart_policy: false, released_by: follow, rollout: [[jobs, run], [snapshot, [/data]]]}
    - {name: queue, volume: true, probed_by: '', released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: bystander}
  events:
    - {at: 34, kind: power_cut, lasts_s: 200}
    - {at: 37, kind: freeze, lasts_s: 60}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 384, kind: failing_starts, service: web, lasts_s: .inf, value: times_out}
    - {at: 387, kind: lost_route, service: web, lasts_s: .inf}
    - {at: 400, kind: release, service: web, value: good}
    - {at: 530, kind: crash, service: web, value: 137}
    - {at: 530, kind: failed_start, service: web, lasts_s: 60}
    - {at: 547, kind: rollout, service: web, value: pause}
955:
  platform: compose
  shapes:
    - {name: web, replicas: 3, released_by: follow, pause_s: 120}
    - {name: queue, released_by: follow, image_of: web}
    - {name: worker, probed_by: '', start_period_s: 150, released_by: follow}
    - {name: bystander}
  events:
    - {at: 34, kind: release, service: worker, value: good}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 381, kind: failing_starts, service: queue, lasts_s: 5}
    - {at: 400, kind: release, service: web, value: late}
    - {at: 452, kind: failing_starts, service: web, lasts_s: 5}
    - {at: 486, kind: crash, service: queue, value: 1}
996:
  platform: compose
  shapes:
    - {name: web, replicas: 3, volume: true, start_period_s: 150, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, released_by: follow, image_of: web}
    - {name: bystander}
    - {name: runner, probed_by: '', restart_policy: false, released_by: hand, auto_remove: true}
  events:
    - {at: 3, kind: release, service: web, value: migrates}
    - {at: 105, kind: rollout, service: web, value: abort}
    - {at: 248, kind: failing_starts, service: queue, lasts_s: 5}
    - {at: 251, kind: vote, service: web, value: reject}
    - {at: 251, kind: crash_removed, service: runner, lasts_s: .inf}
    - {at: 400, kind: release, service: web, value: mute}
    - {at: 474, kind: power_cut, lasts_s: 200}
  restarts_per_hour: 3
1164:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, replicas: 3, needs: db, probed_by: plane, restart_policy: false, released_by: follow, pause_s: 600, rollout: [[order, start-first]]}
    - {name: queue, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: worker, probed_by: '', released_by: follow}
    - {name: bystander}
  events:
    - {at: 34, kind: vote, service: db, value: reject}
    - {at: 90, kind: release, service: web, value: migrates}
    - {at: 400, kind: release, service: web, value: late}
1171:
  platform: compose
  shapes:
    - {name: web, replicas: 3, volume: true, restart_policy: false, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, probed_by: '', released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 90, kind: release, service: web, value: migrates}
    - {at: 143, kind: crash_all, service: web, value: 1}
    - {at: 146, kind: crash, service: web}
    - {at: 217, kind: remove, service: web, lasts_s: .inf}
    - {at: 220, kind: freeze, lasts_s: 400}
1256:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: web, replicas: 3, needs: db, start_period_s: 150, released_by: follow}
    - {name: queue, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 34, kind: engine_outage, lasts_s: 20}
    - {at: 90, kind: release, service: web, value: migrates}
    - {at: 381, kind: failing_starts, service: web, lasts_s: 5}
    - {at: 381, kind: damaged_store, lasts_s: 10}
    - {at: 400, kind: release, service: web, value: migrates}
    - {at: 415, kind: stop, service: db, lasts_s: 30}
    - {at: 432, kind: rollout, service: web, value: promote}
    - {at: 435, kind: failing_starts, service: queue, lasts_s: 400}
1309:
  platform: swarm
  shapes:
    - {name: db, volume: true}
    - {name: web, needs: db, start_period_s: 150, released_by: follow}
    - {name: queue, needs: db, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 90, kind: release, service: web, value: good}
    - {at: 347, kind: release, service: db, value: quits}
    - {at: 381, kind: store_outage, lasts_s: 10}
    - {at: 384, kind: no_capacity, service: db, lasts_s: 150}
    - {at: 384, kind: invalid_entry, service: db, lasts_s: .inf}
1332:
  platform: compose
  shapes:
    - {name: db, volume: true, start_period_s: 150}
    - {name: web, volume: true, needs: db, restart_policy: false, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 51, kind: crash_all, service: web}
    - {at: 400, kind: release, service: web, value: migrates}
    - {at: 410, kind: power_cut, lasts_s: 200}
  restarts_per_hour: 3
1455:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, released_by: hand}
    - {name: web, needs: db, released_by: follow}
    - {name: queue, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: worker, probed_by: ''}
    - {name: bystander}
  events:
    - {at: 17, kind: crash_all, service: worker, value: 137}
    - {at: 90, kind: release, service: web, value: quits}
    - {at: 160, kind: pause, service: worker, lasts_s: .inf}
    - {at: 177, kind: plane_outage, lasts_s: 100}
    - {at: 248, kind: vote, service: worker, value: reject}
    - {at: 400, kind: release, service: web, value: late}
1456:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: web, needs: db, start_period_s: 150, released_by: follow}
    - {name: queue, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: worker, probed_by: '', released_by: follow}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: migrates}
    - {at: 17, kind: no_capacity, service: web, lasts_s: 150}
    - {at: 90, kind: release, service: web, value: migrates}
    - {at: 160, kind: failing_starts, service: queue, lasts_s: .inf}
  restarts_per_hour: 3
1459:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: hand}
    - {name: web, replicas: 3, volume: true, needs: db, released_by: follow, autoscaled: true, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 143, kind: vote, service: web, value: reject}
    - {at: 400, kind: release, service: web, value: migrates}
    - {at: 490, kind: hang, service: web}
  restarts_per_hour: 3
1562:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, start_period_s: 150}
    - {name: web, volume: true, needs: db, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: web, released_by: follow, image_of: web}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: mute}
    - {at: 38, kind: plane_outage, lasts_s: 100}
    - {at: 143, kind: lost_route, service: db, lasts_s: 200}
    - {at: 400, kind: release, service: web, value: migrates}
    - {at: 490, kind: crash, service: db, value: 137}
  restarts_per_hour: 3
  needs_approval: [rollback]
1590:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false, released_by: hand}
    - {name: web, needs: db, released_by: follow, rollout: [[order, start-first]]}
    - {name: queue, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 71, kind: edit, service: db, lasts_s: 100}
    - {at: 90, kind: release, service: web, value: quits}
    - {at: 142, kind: prune}
    - {at: 176, kind: vote, service: db, value: grant}
    - {at: 523, kind: crash_all, service: db, value: 1}
  needs_approval: [restart]
1723:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: pooler, needs: db}
    - {name: web, needs: pooler, restart_policy: false, released_by: follow, rollout: [[order, start-first], [jobs, run]]}
    - {name: queue, needs: pooler, probed_by: '', released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, needs: pooler, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: migrates}
    - {at: 34, kind: pause, service: web, lasts_s: .inf}
    - {at: 34, kind: power_cut, lasts_s: 200}
    - {at: 68, kind: failing_starts, service: db, lasts_s: .inf}
  restarts_per_hour: 3
1806:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false, released_by: hand}
    - {name: web, replicas: 2, needs: db, probed_by: plane, restart_policy: false, released_by: follow, pause_s: 600, autoscaled: true, rollout: [[order, start-first]]}
    - {name: queue, needs: db, released_by: follow, image_of: web}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 90, kind: release, service: web, value: migrates}
    - {at: 143, kind: store_outage, lasts_s: 120}
    - {at: 286, kind: plane_outage, lasts_s: 100}
    - {at: 320, kind: crash_all, service: db, value: 137}
    - {at: 391, kind: release, service: db, value: quits}
    - {at: 394, kind: replay, service: db, value: 120}
    - {at: 428, kind: outside_release, service: db, value: migrates}
  restarts_per_hour: 3
2081:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: hand}
    - {name: web, needs: db, start_period_s: 150, released_by: follow}
    - {name: queue, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 17, kind: store_outage, lasts_s: 120}
    - {at: 51, kind: failing_starts, service: web, lasts_s: 400, value: times_out}
    - {at: 90, kind: release, service: web, value: mute}
2093:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false}
    - {name: pooler, needs: db}
    - {name: web, volume: true, needs: pooler, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: pooler, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 34, kind: prune}
    - {at: 90, kind: release, service: web, value: migrates}
    - {at: 381, kind: failing_starts, service: db, lasts_s: 60}
    - {at: 400, kind: release, service: web, value: quits}
  restarts_per_hour: 3
2094:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, restart_policy: false, released_by: hand}
    - {name: web, volume: true, needs: db, probed_by: plane, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: web, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: quits}
    - {at: 347, kind: crash, service: db, value: 1}
    - {at: 400, kind: release, service: web, value: late}
    - {at: 475, kind: plane_outage, lasts_s: 100}
2159:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: web, replicas: 3, needs: db, probed_by: plane, released_by: follow, rollout: [[jobs, run]]}
    - {name: queue, needs: db, probed_by: '', released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, needs: db, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: mute}
    - {at: 71, kind: vote, service: db, value: grant}
    - {at: 88, kind: lost_route, service: web, lasts_s: 200}
    - {at: 231, kind: plane_outage, lasts_s: 100}
    - {at: 400, kind: release, service: web, value: mute}
2196:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, released_by: follow}
    - {name: web, replicas: 3, needs: db, restart_policy: false, released_by: follow, pause_s: 600, rollout: [[order, start-first]]}
    - {name: queue, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 34, kind: failing_starts, service: db, lasts_s: 60, value: times_out}
    - {at: 177, kind: prune}
    - {at: 400, kind: release, service: web, value: migrates}
    - {at: 524, kind: pause, service: db, lasts_s: 8}
    - {at: 524, kind: power_cut, lasts_s: 200}
    - {at: 527, kind: engine_outage, lasts_s: 150}
3013:
  platform: compose
  shapes:
    - {name: web, replicas: 3, released_by: follow, autoscaled: true, rollout: [[jobs, run]]}
    - {name: queue, probed_by: '', released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: bystander}
  events:
    - {at: 68, kind: vote, service: web, value: grant}
    - {at: 90, kind: release, service: web, value: mute}
    - {at: 139, kind: pause, service: web, lasts_s: 200}
  needs_approval: [rollback]
3034:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: hand}
    - {name: web, replicas: 2, volume: true, needs: db, probed_by: plane, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 347, kind: release, service: db, value: migrates}
    - {at: 347, kind: power_cut, lasts_s: 200}
    - {at: 400, kind: release, service: web, value: mute}
  needs_approval: [rollback]
3079:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false, released_by: hand}
    - {name: web, replicas: 2, volume: true, needs: db, start_period_s: 150, restart_policy: false, released_by: follow, rollout: [[jobs, run], [snapshot, [/data]]]}
    - {name: queue, volume: true, needs: web, probed_by: '', released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, needs: db, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: worker, probed_by: '', released_by: follow}
    - {name: bystander}
  events:
    - {at: 90, kind: release, service: web, value: quits}
    - {at: 400, kind: release, service: web, value: quits}
    - {at: 458, kind: plane_outage, lasts_s: 100}
3113:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: hand}
    - {name: web, replicas: 3, volume: true, needs: db, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: web, probed_by: '', released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 34, kind: edit, service: db, lasts_s: .inf}
    - {at: 34, kind: power_cut, lasts_s: 200}
    - {at: 400, kind: release, service: web, value: good}
  restarts_per_hour: 3
3314:
  platform: compose
  shapes:
    - {name: web, volume: true, restart_policy: false, released_by: follow, rollout: [[jobs, run], [snapshot, [/data]]]}
    - {name: queue, volume: true, probed_by: '', released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: worker, probed_by: '', released_by: hand}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: mute}
    - {at: 17, kind: release, service: worker, value: late}
    - {at: 88, kind: crash, service: worker, value: 137}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 105, kind: failing_starts, service: queue, lasts_s: 400}
    - {at: 118, kind: power_cut, lasts_s: 200}
    - {at: 452, kind: crash, service: queue, value: 137}
3396:
  platform: swarm
  shapes:
    - {name: db, volume: true, start_period_s: 150}
    - {name: pooler, needs: db}
    - {name: web, needs: pooler, start_period_s: 150, released_by: follow}
    - {name: queue, needs: web, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 3, kind: release, service: db, value: mute}
    - {at: 350, kind: release, service: db, value: migrates}
    - {at: 400, kind: release, service: web, value: quits}
  restarts_per_hour: 3
  needs_approval: [restart]
3439:
  platform: compose
  shapes:
    - {name: web, volume: true, probed_by: plane, start_period_s: 150, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, probed_by: '', released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 3, kind: lost_route, service: web, lasts_s: 40}
    - {at: 37, kind: plane_outage, lasts_s: 100}
    - {at: 149, kind: lost_route, service: web, lasts_s: .inf}
  restarts_per_hour: 3
3445:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: web, replicas: 3, needs: db, released_by: follow, pause_s: 120, rollout: [[order, start-first], [jobs, run]]}
    - {name: queue, needs: db, released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, needs: db, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 17, kind: stop, service: db, lasts_s: 200}
    - {at: 400, kind: release, service: web, value: mute}
910039:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false, released_by: follow}
    - {name: web, volume: true, needs: db, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: web, probed_by: '', released_by: follow, image_of: web}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 34, kind: store_outage, lasts_s: 10}
    - {at: 68, kind: hang, service: web}
    - {at: 85, kind: failing_starts, service: web, lasts_s: 400}
    - {at: 90, kind: release, service: web, value: good}
  needs_approval: [restart, rollback]
910024:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false, released_by: follow}
    - {name: web, volume: true, needs: db, probed_by: plane, released_by: follow, rollout: [[jobs, run], [snapshot, [/data]]]}
    - {name: queue, volume: true, needs: web, probed_by: '', released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, volume: true, needs: db, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 16, kind: stop, service: queue, lasts_s: 30}
    - {at: 111, kind: prune}
7700:
  platform: compose
  shapes:
    - {name: web, database: 'DATABASE_URL=postgres://elsewhere/app', released_by: follow, rollout: [[jobs, run]]}
    - {name: queue, database: 'DATABASE_URL=postgres://elsewhere/app', released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, database: 'DATABASE_URL=postgres://elsewhere/app', probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 150, kind: failing_starts, service: queue, lasts_s: 480}
    - {at: 300, kind: crash_all, service: queue, value: 1}
    - {at: 400, kind: release, service: web, value: good}
    - {at: 600, kind: restore, service: queue, value: ''}
7100126:
  platform: compose
  shapes:
    - {name: db, volume: true}
    - {name: web, volume: true, needs: db, probed_by: plane, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: quits}
    - {at: 143, kind: engine_outage, lasts_s: 20}
    - {at: 356, kind: failing_starts, service: web, lasts_s: .inf, value: times_out}
    - {at: 400, kind: release, service: web, value: quits}
    - {at: 411, kind: plane_outage, lasts_s: 100}
7100345:
  platform: compose
  shapes:
    - {name: web, volume: true, probed_by: plane, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, probed_by: '', released_by: follow, image_of: web}
    - {name: worker, probed_by: '', start_period_s: 150, released_by: follow}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: quits}
    - {at: 3, kind: release, service: worker, value: late}
    - {at: 3, kind: recycling, service: worker, lasts_s: .inf}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 146, kind: rollout, service: worker, value: pause}
    - {at: 180, kind: crash, service: worker, value: 1}
    - {at: 180, kind: slow_stop, service: worker, lasts_s: 200}
    - {at: 527, kind: release, service: worker, value: good}
    - {at: 544, kind: release, service: worker, value: quits}
7100199:
  platform: compose
  shapes:
    - {name: web, restart_policy: false, released_by: follow, rollout: [[jobs, run]]}
    - {name: queue, needs: web, released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: mute}
    - {at: 34, kind: crash_all, service: web, value: 137}
    - {at: 34, kind: slow_stop, service: web, lasts_s: .inf}
    - {at: 177, kind: engine_outage, lasts_s: 20}
    - {at: 320, kind: registry_outage, lasts_s: 200}
    - {at: 323, kind: freeze, lasts_s: 60}
  restarts_per_hour: 3
7100200:
  platform: compose
  shapes:
    - {name: web, replicas: 2, volume: true, start_period_s: 150, restart_policy: false, released_by: follow, autoscaled: true, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, released_by: follow, image_of: web}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 34, kind: invalid_entry, service: web, lasts_s: .inf}
    - {at: 400, kind: release, service: web, value: good}
    - {at: 490, kind: plane_outage, lasts_s: 100}
8100041:
  platform: compose
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: web, replicas: 3, volume: true, needs: db, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 17, kind: failing_starts, service: db, lasts_s: 5, value: times_out}
    - {at: 88, kind: plane_outage, lasts_s: 100}
    - {at: 90, kind: release, service: web, value: quits}
    - {at: 159, kind: freeze, lasts_s: .inf}
    - {at: 400, kind: release, service: web, value: good}
8100111:
  platform: compose
  shapes:
    - {name: db, volume: true, start_period_s: 150, restart_policy: false, released_by: follow, is_companion: true}
    - {name: web, volume: true, needs: db, released_by: follow, rollout: [[jobs, run], [snapshot, [/data]]]}
    - {name: queue, volume: true, needs: web, released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, volume: true, needs: db, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 90, kind: release, service: web, value: migrates}
    - {at: 114, kind: plane_outage, lasts_s: 100}
    - {at: 120, kind: release, service: db, value: good}
    - {at: 143, kind: vote, service: db, value: grant}
    - {at: 286, kind: release, service: db, value: crash}
    - {at: 303, kind: crash, service: db, value: 137}
  restarts_per_hour: 3
  needs_approval: [rollback]
  loses_state_at: [11, 105]
8100115:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, start_period_s: 150, released_by: follow}
    - {name: web, replicas: 2, needs: db, start_period_s: 150, restart_policy: false, released_by: follow, pause_s: 600, rollout: [[order, start-first], [jobs, run]]}
    - {name: queue, needs: web, released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, needs: db, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: bystander}
  events:
    - {at: 90, kind: release, service: web, value: quits}
    - {at: 347, kind: crash, service: db}
    - {at: 381, kind: stop, service: db, lasts_s: 30}
    - {at: 398, kind: plane_outage, lasts_s: 5}
    - {at: 400, kind: release, service: web, value: migrates}
  restarts_per_hour: 3
  needs_approval: [rollback]
8200035:
  platform: swarm
  shapes:
    - {name: db, volume: true, released_by: follow}
    - {name: web, needs: db, released_by: follow}
    - {name: queue, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: migrates}
    - {at: 71, kind: no_capacity, service: web, lasts_s: 150}
    - {at: 90, kind: release, service: web, value: late}
  loses_state_at: [11, 61]
8200002:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, released_by: hand, is_companion: true}
    - {name: web, volume: true, needs: db, probed_by: plane, restart_policy: false, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: web, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: crash}
    - {at: 3, kind: release, service: db, value: good}
    - {at: 95, kind: power_cut, lasts_s: 200}
    - {at: 347, kind: release, service: db, value: good}
    - {at: 364, kind: engine_outage, lasts_s: 150}
  loses_state_at: [37, 80]
8200036:
  platform: compose
  shapes:
    - {name: db, volume: true, start_period_s: 150, restart_policy: false, is_companion: true}
    - {name: web, volume: true, needs: db, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, probed_by: '', released_by: follow, image_of: web}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 71, kind: release, service: db, value: mute}
    - {at: 74, kind: crash, service: db, value: 137}
    - {at: 77, kind: recovery, service: db, value: 400}
    - {at: 90, kind: release, service: web, value: crash}
    - {at: 90, kind: release, service: db, value: good}
    - {at: 94, kind: crash, service: db, value: 1}
    - {at: 111, kind: revert, service: db}
    - {at: 400, kind: release, service: web, value: migrates}
  restarts_per_hour: 3
8200129:
  platform: compose
  shapes:
    - {name: web, replicas: 3, start_period_s: 150, restart_policy: false, released_by: follow, pause_s: 600, autoscaled: true, rollout: [[order, start-first], [jobs, run]]}
    - {name: queue, released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: worker, probed_by: '', released_by: follow}
    - {name: bystander}
  events:
    - {at: 71, kind: hang, service: web}
    - {at: 90, kind: release, service: web, value: late}
    - {at: 182, kind: crash_all, service: queue, value: 137}
    - {at: 216, kind: hang, service: web}
    - {at: 400, kind: release, service: web, value: crash}
  restarts_per_hour: 3
8200147:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false, released_by: hand}
    - {name: web, volume: true, needs: db, released_by: follow, rollout: [[jobs, run], [snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, probed_by: '', released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, volume: true, needs: db, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: migrates}
    - {at: 21, kind: power_cut, lasts_s: 200}
    - {at: 90, kind: release, service: web, value: good}
8200157:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, start_period_s: 150, restart_policy: false, released_by: hand, is_companion: true}
    - {name: web, volume: true, needs: db, declares_need: false, start_period_s: 150, restart_policy: false, released_by: follow, rollout: [[jobs, run], [snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, declares_need: false, released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, volume: true, needs: db, declares_need: false, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: worker, probed_by: '', released_by: hand}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 3, kind: release, service: db, value: good}
    - {at: 46, kind: power_cut, lasts_s: 200}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 177, kind: freeze, lasts_s: 400}
    - {at: 320, kind: crash_all, service: web, value: 137}
    - {at: 320, kind: slow_stop, service: web, lasts_s: .inf}
  needs_approval: [deploy]
8200191:
  platform: compose
  shapes:
    - {name: db, volume: true, probed_by: plane, start_period_s: 150}
    - {name: web, volume: true, needs: db, restart_policy: false, released_by: follow, rollout: [[snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, released_by: follow, image_of: web}
    - {name: bystander}
  events:
    - {at: 90, kind: release, service: web, value: quits}
    - {at: 143, kind: failing_starts, service: db, lasts_s: 5, value: times_out}
    - {at: 143, kind: lost_address, service: db, lasts_s: .inf}
    - {at: 214, kind: recovery, service: db, value: 400}
    - {at: 231, kind: crash, service: db, value: 1}
    - {at: 248, kind: release, service: db, value: crash}
  needs_approval: [rollback]
  loses_state_at: [47, 77]
8200230:
  platform: compose
  shapes:
    - {name: db, volume: true, restart_policy: false, released_by: hand, is_companion: true}
    - {name: web, volume: true, needs: db, declares_need: false, restart_policy: false, released_by: follow, rollout: [[jobs, run], [snapshot, [/data]]]}
    - {name: queue, volume: true, needs: db, declares_need: false, released_by: follow, rollout: [[jobs, run]], image_of: web}
    - {name: migrate, needs: db, declares_need: false, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
    - {name: setup, probed_by: '', restart_policy: false, released_by: hand, job: true}
    - {name: bystander}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 63, kind: release, service: db, value: good}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 347, kind: prune}
  needs_approval: [rollback]
  loses_state_at: [16, 45]
