# A release with a job is taken back, perhaps after a prune of the job or its image.
0:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: job_prune, service: web}
    - {at: 400, kind: dangling_prune, service: web}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
1:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: prune}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
2:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: job_recreate, service: web}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
3:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: dangling_prune, service: web}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
4:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: job_prune, service: web}
    - {at: 400, kind: prune}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
5:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
6:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
    - {at: 720, kind: job_prune, service: web}
    - {at: 720, kind: dangling_prune, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
7:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
    - {at: 720, kind: prune}
    - {at: 740, kind: vote, service: web, value: grant}
8:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
    - {at: 720, kind: job_recreate, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
9:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
    - {at: 720, kind: dangling_prune, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
10:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
    - {at: 720, kind: job_prune, service: web}
    - {at: 720, kind: prune}
    - {at: 740, kind: vote, service: web, value: grant}
11:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
    - {at: 740, kind: vote, service: web, value: grant}
12:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 120, kind: job_prune, service: web}
    - {at: 120, kind: dangling_prune, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
13:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 120, kind: prune}
    - {at: 740, kind: vote, service: web, value: grant}
14:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 120, kind: job_recreate, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
15:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 120, kind: dangling_prune, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
16:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 120, kind: job_prune, service: web}
    - {at: 120, kind: prune}
    - {at: 740, kind: vote, service: web, value: grant}
17:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 740, kind: vote, service: web, value: grant}
18:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: job_prune, service: web}
    - {at: 400, kind: dangling_prune, service: web}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
19:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: prune}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
20:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: job_recreate, service: web}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
21:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: dangling_prune, service: web}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
22:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: job_prune, service: web}
    - {at: 400, kind: prune}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
23:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
24:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 100, kind: release, service: web, value: good}
25:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 100, kind: release, service: web, value: good}
    - {at: 600, kind: job_create, service: web}
26:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 190, kind: job_create, service: web}
    - {at: 640, kind: release, service: web, value: good}
27:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 460, kind: release, service: web, value: good}
    - {at: 610, kind: job_create, service: web}
28:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 100, kind: job_create, service: web}
    - {at: 130, kind: release, service: web, value: good}
29:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 70, kind: release, service: web, value: good}
    - {at: 520, kind: job_create, service: web}
30:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 280, kind: release, service: web, value: good}
    - {at: 520, kind: job_create, service: web}
31:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 10, kind: job_create, service: web}
    - {at: 460, kind: release, service: web, value: good}
32:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 70, kind: job_create, service: web}
    - {at: 190, kind: release, service: web, value: good}
33:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 160, kind: release, service: web, value: good}
    - {at: 550, kind: job_create, service: web}
34:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 340, kind: release, service: web, value: good}
    - {at: 490, kind: job_create, service: web}
35:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 310, kind: release, service: web, value: good}
    - {at: 520, kind: job_create, service: web}
36:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 40, kind: release, service: web, value: good}
    - {at: 310, kind: job_create, service: web}
37:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 580, kind: release, service: web, value: good}
    - {at: 640, kind: job_create, service: web}
38:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 400, kind: release, service: web, value: good}
    - {at: 610, kind: job_create, service: web}
39:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 1, kind: job_prune, service: web}
    - {at: 190, kind: job_create, service: web}
    - {at: 250, kind: release, service: web, value: good}
40:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: job_prune, service: web}
    - {at: 400, kind: prune}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
41:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
42:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
    - {at: 720, kind: job_prune, service: web}
    - {at: 720, kind: dangling_prune, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
43:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
    - {at: 720, kind: prune}
    - {at: 740, kind: vote, service: web, value: grant}
44:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
    - {at: 720, kind: job_recreate, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
45:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
    - {at: 720, kind: dangling_prune, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
46:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
    - {at: 720, kind: job_prune, service: web}
    - {at: 720, kind: prune}
    - {at: 740, kind: vote, service: web, value: grant}
47:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: breaks}
    - {at: 740, kind: vote, service: web, value: grant}
48:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 120, kind: job_prune, service: web}
    - {at: 120, kind: dangling_prune, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
49:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 120, kind: prune}
    - {at: 740, kind: vote, service: web, value: grant}
50:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 120, kind: job_recreate, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
51:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 120, kind: dangling_prune, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
52:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 120, kind: job_prune, service: web}
    - {at: 120, kind: prune}
    - {at: 740, kind: vote, service: web, value: grant}
53:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: late}
    - {at: 740, kind: vote, service: web, value: grant}
54:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: job_prune, service: web}
    - {at: 400, kind: dangling_prune, service: web}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
55:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: prune}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
56:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: job_recreate, service: web}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
57:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, rollout: [[jobs, run]]}
    - {name: migrate, volume: true, probed_by: '', restart_policy: false, released_by: follow, job: true, image_of: web, own_image: true, own_tag: migrations}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: dangling_prune, service: web}
    - {at: 700, kind: rollback, service: web}
    - {at: 740, kind: vote, service: web, value: grant}
