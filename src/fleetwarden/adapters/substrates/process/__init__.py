"""Local process substrate. Processes are detached, so they outlive the plane and the next one finds them.

- A process is identified by pid, start ticks and boot id, never by wall-clock time.
- Each process carries a marker with its action's key, and is recorded before and after it is spawned.
- Only processes proven to be ours are signalled.

`proc` reads /proc, `slots` manages the state files and `inventory` joins the two. `observer` and `actuator` implement
the ports, and `substrate` wires them together.
"""
