# A data folder is moved, recreated or emptied. Then its service needs a new start.
0:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
1:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: hang, service: web}
2:
  platform: compose
  shapes:
    - {name: web, volume: true, restart_policy: false, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
3:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, autoscaled: true, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: load, service: web, value: 40}
4:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: crash, service: web, value: 1}
5:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: hang, service: web}
6:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: release, service: web, value: good}
7:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: hang, service: web}
8:
  platform: compose
  shapes:
    - {name: web, volume: true, restart_policy: false, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: crash, service: web, value: 1}
9:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, autoscaled: true, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: load, service: web, value: 40}
10:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: crash, service: web, value: 1}
11:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: hang, service: web}
12:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: release, service: web, value: good}
13:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: hang, service: web}
14:
  platform: compose
  shapes:
    - {name: web, volume: true, restart_policy: false, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: crash, service: web, value: 1}
15:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, autoscaled: true, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: load, service: web, value: 40}
16:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: crash, service: web, value: 1}
17:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: hang, service: web}
18:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
19:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: hang, service: web}
20:
  platform: compose
  shapes:
    - {name: web, volume: true, restart_policy: false, released_by: follow, bind: true, content: uploads}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: crash, service: web, value: 1}
21:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, autoscaled: true, bind: true, content: uploads}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: load, service: web, value: 40}
22:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: crash, service: web, value: 1}
23:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: hang, service: web}
24:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: mount}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
25:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: mount}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: hang, service: web}
26:
  platform: compose
  shapes:
    - {name: web, volume: true, restart_policy: false, released_by: follow, bind: mount}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
27:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, autoscaled: true, bind: mount}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: load, service: web, value: 40}
28:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: mount}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: crash, service: web, value: 1}
29:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: mount}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: hang, service: web}
30:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
31:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: hang, service: web}
32:
  platform: compose
  shapes:
    - {name: web, volume: true, restart_policy: false, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
33:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, autoscaled: true, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: load, service: web, value: 40}
34:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: crash, service: web, value: 1}
35:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: hang, service: web}
36:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: release, service: web, value: good}
37:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: hang, service: web}
38:
  platform: compose
  shapes:
    - {name: web, volume: true, restart_policy: false, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: crash, service: web, value: 1}
39:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, autoscaled: true, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: load, service: web, value: 40}
40:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: crash, service: web, value: 1}
41:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: hang, service: web}
42:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: release, service: web, value: good}
43:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: hang, service: web}
44:
  platform: compose
  shapes:
    - {name: web, volume: true, restart_policy: false, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: crash, service: web, value: 1}
45:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, autoscaled: true, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: load, service: web, value: 40}
46:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: crash, service: web, value: 1}
47:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: hang, service: web}
48:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
49:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: hang, service: web}
50:
  platform: compose
  shapes:
    - {name: web, volume: true, restart_policy: false, released_by: follow, bind: true, content: uploads, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: crash, service: web, value: 1}
51:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, autoscaled: true, bind: true, content: uploads, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: load, service: web, value: 40}
52:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: crash, service: web, value: 1}
53:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: hang, service: web}
54:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: mount, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
55:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: mount, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: hang, service: web}
56:
  platform: compose
  shapes:
    - {name: web, volume: true, restart_policy: false, released_by: follow, bind: mount, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
57:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, autoscaled: true, bind: mount, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: load, service: web, value: 40}
58:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: mount, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: crash, service: web, value: 1}
59:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: mount, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: hang, service: web}
60:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: site}
  events:
    - {at: 50, kind: replace_folder, service: web, value: published}
    - {at: 90, kind: release, service: web, value: good}
61:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: site}
  events:
    - {at: 50, kind: replace_folder, service: web, value: published}
    - {at: 90, kind: hang, service: web}
62:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: seeded}
    - {at: 90, kind: release, service: web, value: good}
63:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: seeded}
    - {at: 90, kind: hang, service: web}
64:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: copied}
    - {at: 90, kind: release, service: web, value: good}
65:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: copied}
    - {at: 90, kind: hang, service: web}
66:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: 200, value: moved}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: hang, service: web}
68:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: ro}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
69:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: release, service: web, value: good}
    - {at: 300, kind: crash, service: web, value: 1}
    - {at: 400, kind: release, service: web, value: good}
70:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: of a file}
    - {at: 90, kind: release, service: web, value: good}
71:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, stable_inodes: false, mounts: ['rows:/rows'], distroless: true}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
72:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, mounts: ['/srv/gone:/var/log/web']}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
73:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, mounts: ['/srv/gone:/var/log/web']}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: hang, service: web}
74:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
75:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
76:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
77:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
78:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 420, kind: rollback, service: web}
79:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 3, kind: release, service: web, value: good}
    - {at: 400, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 420, kind: rollback, service: web}
80:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 80, kind: plane_outage, lasts_s: 60}
    - {at: 90, kind: crash, service: web, value: 1}
81:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 80, kind: plane_outage, lasts_s: 60}
    - {at: 90, kind: crash, service: web, value: 1}
82:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: hang, service: web}
83:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: hang, service: web}
84:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: release, service: web, value: good}
85:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: release, service: web, value: good}
87:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: release, service: web, value: good}
88:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: deleted}
    - {at: 90, kind: hang, service: web}
89:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: deleted}
    - {at: 90, kind: hang, service: web}
90:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, guarded: false}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
91:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, stable_inodes: false, guarded: false, distroless: true}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
92:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: jobs}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
93:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: jobs, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
94:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: jobs}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: crash, service: web, value: 1}
95:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: jobs, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: crash, service: web, value: 1}
96:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 90, kind: crash, service: web, value: 1}
97:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 90, kind: crash, service: web, value: 1}
98:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: hand, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: of a file}
    - {at: 90, kind: release, service: web, value: good}
99:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: hand, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: of a file}
    - {at: 90, kind: release, service: web, value: good}
100:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: site}
  events:
    - {at: 50, kind: stop, service: web, lasts_s: 40}
    - {at: 89.7, kind: replace_folder, service: web, value: published}
101:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: site, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stop, service: web, lasts_s: 40}
    - {at: 89.7, kind: replace_folder, service: web, value: published}
102:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: state}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
103:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: state, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
104:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, mounts: ['rows:/rows']}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
106:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stop, service: web, lasts_s: 40}
    - {at: 60, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 70, kind: replace_folder, service: web, value: migrated}
107:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, distroless: true}
  events:
    - {at: 50, kind: stop, service: web, lasts_s: 40}
    - {at: 60, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 70, kind: replace_folder, service: web, value: migrated}
108:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: 150, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
    - {at: 300, kind: crash, service: web, value: 1}
    - {at: 400, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 410, kind: replace_folder, service: web, value: as before}
    - {at: 500, kind: crash, service: web, value: 1}
109:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: 150, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
    - {at: 300, kind: crash, service: web, value: 1}
    - {at: 400, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 410, kind: replace_folder, service: web, value: as before}
    - {at: 500, kind: crash, service: web, value: 1}
111:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, distroless: true}
  events:
    - {at: 50, kind: drain, service: web}
    - {at: 90, kind: release, service: web, value: good}
112:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: settings}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
113:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: settings, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 90, kind: crash, service: web, value: 1}
114:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: replace_folder, service: web, value: in a stop}
    - {at: 250, kind: stop, service: web, lasts_s: 10}
115:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: replace_folder, service: web, value: in a stop}
    - {at: 250, kind: stop, service: web, lasts_s: 10}
116:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, guarded: false}
  events:
    - {at: 50, kind: stop, service: web, lasts_s: 40}
    - {at: 70, kind: replace_folder, service: web, value: copied without times}
117:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, guarded: false, distroless: true}
  events:
    - {at: 50, kind: stop, service: web, lasts_s: 40}
    - {at: 70, kind: replace_folder, service: web, value: copied without times}
118:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: sockets}
  events:
    - {at: 50, kind: stop, service: web, lasts_s: 40}
    - {at: 60, kind: replace_folder, service: web, value: recreated}
119:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: sockets, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stop, service: web, lasts_s: 40}
    - {at: 60, kind: replace_folder, service: web, value: recreated}
120:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: hand, bind: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: of a file on Docker 20}
    - {at: 90, kind: release, service: web, value: good}
121:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: hand, bind: true, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: of a file on Docker 20}
    - {at: 90, kind: release, service: web, value: good}
122:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, guarded: false}
  events:
    - {at: 50, kind: stop, service: web, lasts_s: 40}
    - {at: 70, kind: replace_folder, service: web, value: rewritten}
123:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, stable_inodes: false, guarded: false, distroless: true}
  events:
    - {at: 50, kind: stop, service: web, lasts_s: 40}
    - {at: 70, kind: replace_folder, service: web, value: rewritten}
124:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: seeded}
    - {at: 90, kind: hang, service: web}
125:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: replace_folder, service: web, value: seeded}
    - {at: 90, kind: hang, service: web}
127:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: release, service: web, value: good}
129:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: site, distroless: true}
  events:
    - {at: 50, kind: replace_folder, service: web, value: published}
    - {at: 90, kind: release, service: web, value: good}
130:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true}
  events:
    - {at: 50, kind: replace_folder, service: web, value: restored}
    - {at: 90, kind: release, service: web, value: good}
131:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, distroless: true}
  events:
    - {at: 50, kind: replace_folder, service: web, value: restored}
    - {at: 90, kind: release, service: web, value: good}
132:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: state}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: release, service: web, value: good}
133:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: state, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: refill, service: web}
    - {at: 90, kind: release, service: web, value: good}
134:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: nothing, visible: false}
  events:
    - {at: 90, kind: hang, service: web}
    - {at: 400, kind: release, service: web, value: good}
135:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: nothing, visible: false, stable_inodes: false, distroless: true}
  events:
    - {at: 90, kind: hang, service: web}
    - {at: 400, kind: release, service: web, value: good}
136:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, visible: false}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: hang, service: web}
137:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, content: uploads, visible: false, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: hang, service: web}
138:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, visible: false}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: release, service: web, value: good}
139:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, visible: false, stable_inodes: false, distroless: true}
  events:
    - {at: 50, kind: stray_data, service: web, lasts_s: .inf, value: moved}
    - {at: 60, kind: copy_out, service: web}
    - {at: 90, kind: release, service: web, value: good}
140:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, visible: false}
  events:
    - {at: 90, kind: release, service: web, value: good}
141:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, visible: false, stable_inodes: false, distroless: true}
  events:
    - {at: 90, kind: release, service: web, value: good}
142:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, visible: false, guarded: false}
  events:
    - {at: 50, kind: replace_folder, service: web, value: in a stop}
    - {at: 90, kind: hang, service: web}
143:
  platform: compose
  shapes:
    - {name: web, volume: true, released_by: follow, bind: true, visible: false, stable_inodes: false, guarded: false, distroless: true}
  events:
    - {at: 50, kind: replace_folder, service: web, value: in a stop}
    - {at: 90, kind: hang, service: web}
144:
  platform: compose
  shapes:
    - {name: web, volume: true, bind: true, guarded: false, mounts: ['/srv/secrets/web:/run/secrets/key']}
  events:
    - {at: 50, kind: replace_folder, service: web, value: in a stop}
    - {at: 90, kind: hang, service: web}
