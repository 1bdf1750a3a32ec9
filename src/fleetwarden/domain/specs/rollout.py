"""A service's `rollout:` block: the order and pace in which its replicas are replaced."""

import math
import re
from collections.abc import Mapping
from typing import Any

from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import described, number, quoted, text, texts, whole, word
from fleetwarden.domain.records import Record

START_FIRST, STOP_FIRST = "start-first", "stop-first"
PAUSE_S = 120.0  # after each of `steps`, unless `pause_s` is given
STEPS_MAX = 20
ALLOWANCE_S, ALLOWANCE_S_MAX = 900.0, 86_400.0
BEFORE_S, BEFORE_S_MAX = 600.0, 86_400.0
_FLAGS = ("share_volumes", "roll_back_external", "reversible")
_OF_STEPS = ("order", "steps", "pause_s", "drain_s")
_OF_CONTAINERS = {  # with the reason
    "before": "the plane can run no command in these replicas, so back up before you release",
    "snapshot": "the plane cannot reach the data of these replicas, so use the platform's own snapshots",
    "jobs": "this platform awaits no job, so migrate in an init container or at the start",
}
_SNAPSHOT_RANGES = {"max_mb": (1, 100_000_000), "keep": (1, 100), "timeout_s": (1, 86_400)}
PATHS_MAX = 16
_PERCENT = re.compile(r"[1-9][0-9]?%|100%")


class Before(Record):
    """A backup. `service` is the Compose service of the same project that runs it, or "" for the service itself."""

    command: tuple[str, ...]
    service: str = ""
    timeout_s: float = BEFORE_S


class SnapshotBlock(Record):
    """How a deploy copies data. Without `paths`, the substrate chooses. `keep` counts copies; `image` has a Python."""

    paths: tuple[str, ...] = ()
    max_mb: int = 10_240
    keep: int = 2
    timeout_s: float = 600.0
    image: str = ""


class RolloutBlock(Record):
    """A service's `rollout:` block: the order and pace in which its replicas are replaced.

    `steps` are replica counts, or shares such as "50%". An empty `order` or a `drain_s` of None is the default.
    """

    order: str = ""
    steps: tuple[int | str, ...] = ()
    pause_s: float = 0.0
    drain_s: float | None = None
    share_volumes: bool = False  # two copies of a container may use its writable volumes at once
    roll_back_external: bool = False  # policy alone decides on the rollback of a release by another tool
    reversible: bool | None = None  # its releases can be interrupted and taken back; None: unless it may hold data
    start_allowance_s: float = ALLOWANCE_S
    before: Before | None = None
    snapshot: SnapshotBlock | None = SnapshotBlock()  # None if it is off
    runs_jobs: bool = False  # without an approval

    @property
    def spare(self) -> int:
        """How many extra copies may run."""
        return int(self.order == START_FIRST)

    @property
    def declared_paths(self) -> tuple[str, ...]:
        """The folders that every deploy has to copy."""
        return () if self.snapshot is None else self.snapshot.paths

    def counts(self, total: int) -> list[int]:
        """The numbers of new replicas after which a release pauses."""
        return [step if isinstance(step, int) else math.ceil(total * int(step[:-1]) / 100) for step in self.steps]


def read_rollout(findings: Findings, node: Node, *, stepped: bool, adopts: bool) -> RolloutBlock | None:
    """Parse the block, or record findings and return None. The flags are the capabilities of the substrate."""
    before = len(findings.problems)
    if not node.mapping:
        findings.problem(node, f"rollout: {described(node)}, expected a block such as {{order: {START_FIRST}}}")
        return None
    keys = findings.keys(node, (*_OF_STEPS, *_FLAGS, "start_allowance_s", *_OF_CONTAINERS))
    for name in filter(keys.__contains__, () if stepped else _OF_STEPS):
        reason = "this platform replaces its replicas itself; set its own update strategy instead"
        findings.problem(keys[name], f"rollout {name} is for processes and containers: {reason}")
    if "share_volumes" in keys and not (stepped and adopts):
        findings.problem(keys["share_volumes"], "rollout share_volumes is for containers: remove it")
    for name in filter(keys.__contains__, () if stepped and adopts else _OF_CONTAINERS):
        findings.problem(keys[name], f"rollout {name} is for containers and Compose services: {_OF_CONTAINERS[name]}")
    jobs = word(findings, "rollout jobs", keys["jobs"], ("ask", "run")) if "jobs" in keys else "ask"
    backup = _read_before(findings, keys["before"]) if "before" in keys and stepped and adopts else None
    snapshot = _read_snapshot(findings, keys) if "snapshot" in keys and stepped and adopts else SnapshotBlock()
    if "roll_back_external" in keys and not adopts:
        findings.problem(keys["roll_back_external"], "rollout roll_back_external: no other tool releases this service")
    order = word(findings, "rollout order", keys["order"], (START_FIRST, STOP_FIRST)) if "order" in keys else ""
    steps = _steps(findings, keys["steps"]) if "steps" in keys else ()
    pause_s = number(findings, "rollout pause_s", keys["pause_s"], 0, 86_400) if "pause_s" in keys else None
    drain_s = number(findings, "rollout drain_s", keys["drain_s"], 0, 300) if "drain_s" in keys else None
    flags = {name: keys[name] for name in _FLAGS if name in keys}
    for name, flag in flags.items():
        if not isinstance(flag.value, bool):
            findings.problem(flag, f"rollout {name}: {quoted(flag)} is neither true nor false")
    allowance_s = ALLOWANCE_S
    if (given := keys.get("start_allowance_s")) is not None:
        allowance_s = number(findings, "rollout start_allowance_s", given, 1, ALLOWANCE_S_MAX) or ALLOWANCE_S
        if flags["reversible"].value if "reversible" in flags else not adopts:
            findings.problem(given, "rollout start_allowance_s is for a service with data: set reversible: false")
    if len(findings.problems) > before:
        return None
    return RolloutBlock(
        order=order or "",
        steps=steps,
        pause_s=PAUSE_S * bool(steps) if pause_s is None else pause_s,
        drain_s=drain_s,
        start_allowance_s=allowance_s,
        before=backup,
        snapshot=snapshot,
        runs_jobs=jobs == "run",
        **{name: bool(flag.value) for name, flag in flags.items()},
    )


def _read_before(findings: Findings, node: Node) -> Before | None:
    keys = findings.keys(node, ("command", "service", "timeout_s")) if node.mapping else {}
    if "command" not in keys:
        findings.problem(node, "rollout before: expected a block such as {command: [sh, -c, ./backup.sh]}")
        return None
    command = texts(findings, "rollout before command", keys["command"])
    service = text(findings, "rollout before service", keys["service"], longest=200) if "service" in keys else ""
    limit = (
        number(findings, "rollout before timeout_s", keys["timeout_s"], 1, BEFORE_S_MAX)
        if "timeout_s" in keys
        else None
    )
    return Before(command=command or (), service=service or "", timeout_s=limit or BEFORE_S)


def _read_snapshot(findings: Findings, block: Mapping[str, Node]) -> SnapshotBlock | None:
    node = block["snapshot"]
    if node.value is False or node.value == "off":
        return None
    keys = findings.keys(node, ("paths", "image", *_SNAPSHOT_RANGES)) if node.mapping else {"paths": node}
    items = keys["paths"].items() if "paths" in keys and keys["paths"].is_list else ()
    written = [text(findings, "rollout snapshot", each, longest=500) or "/" for each in items]
    paths = [re.sub(r"/\.?(?=/|$)", "", path) for path in written]  # without empty and "." segments
    if "paths" in keys and not 0 < len(paths) <= PATHS_MAX:
        findings.problem(
            node, f"rollout snapshot: expected off, or a list of 1 to {PATHS_MAX} folders, such as [/data]"
        )
    for item, path in zip(items, paths, strict=True):
        if not path.startswith("/") or ".." in path.split("/") or paths.count(path) > 1:
            findings.problem(item, f"rollout snapshot: {quoted(item)} is invalid; name each folder once, such as /data")
    conflicts = {"order": START_FIRST, "reversible": True}
    for name in ("steps", "pause_s", *conflicts) if paths else ():
        if name in block and block[name].value == conflicts.get(name, block[name].value):
            reason = "a snapshot stops every replica, and is restored when the release goes back"
            findings.problem(block[name], f"rollout {name} does not go with snapshot, since {reason}: remove one")
    given: dict[str, Any] = {
        name: (number if name == "timeout_s" else whole)(findings, f"rollout snapshot {name}", keys[name], *bounds)
        for name, bounds in _SNAPSHOT_RANGES.items()
        if name in keys
    }
    image = text(findings, "rollout snapshot image", keys["image"], longest=300) if "image" in keys else ""
    return SnapshotBlock(paths=tuple(paths), image=image or "", **given)


def check_steps(findings: Findings, node: Node, block: RolloutBlock, replicas_max: int | None) -> None:
    """Warn of counts that were probably meant as percentages. `replicas_max` is None if the count is left as found."""
    limit = 99 if replicas_max is None else replicas_max
    if beyond := next((step for step in block.steps if isinstance(step, int) and step > limit), None):
        reason = f'rollout steps: {beyond} is a count, and more than its replicas; for a share, write "{beyond}%"'
        findings.warn(node, reason)


def _steps(findings: Findings, node: Node) -> tuple[int | str, ...]:
    if not node.is_list or not 0 < len(node.items()) <= STEPS_MAX:
        findings.problem(node, f'rollout steps: expected a list of 1 to {STEPS_MAX} entries, such as [1, "50%"]')
        return ()
    steps: list[int | str] = []
    last = {int: 0, str: 0}
    for item in node.items():
        value = item.value
        if not ((type(value) is int and value > 0) or (isinstance(value, str) and _PERCENT.fullmatch(value))):
            findings.problem(
                item, f'rollout steps: {quoted(item)} is neither a count above 0 nor a share such as "50%"'
            )
            continue
        size = int(str(value).removesuffix("%"))
        if size <= last[type(value)]:
            findings.problem(item, f"rollout steps: {quoted(item)} does not rise; each step is a total of new replicas")
        last[type(value)] = size
        steps.append(value)
    return tuple(steps)
