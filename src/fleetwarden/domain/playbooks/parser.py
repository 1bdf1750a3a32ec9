"""Strict parser for `playbooks.yml`: custom playbooks composed of the built-in steps.

Any error rejects the whole file, so that a partly parsed playbook never runs. Steps cannot contain commands.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.events.model import EventClass, Severity
from fleetwarden.domain.globs import Glob
from fleetwarden.domain.parsing.durations import parse_duration
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import described, is_version_1, number, quoted, text, texts, whole, word
from fleetwarden.domain.playbooks.model import (
    BUILT_IN,
    ESCALATE_KINDS,
    End,
    Entry,
    PlaybookEntry,
    PlaybookStep,
    StepKind,
    When,
)

PLAYBOOKS_MAX = 100
STEPS_MAX = 20
TAKEN_MAX = 100  # step limit for Python playbooks, which generate steps dynamically
WAIT_MAX_S = 3600.0
_NAME = re.compile(r"[a-z][a-z0-9_-]{0,63}")
_KEY = re.compile(r"[a-z][a-z0-9_.-]{0,63}(:[a-z]+)?")
_STATUS = re.compile(r"[a-z][a-z0-9_]{0,31}")
_PLAIN = (StepKind.CONFIRM, StepKind.DECIDE, StepKind.ACT, StepKind.WATCH, StepKind.NOTIFY, StepKind.ESCALATE)
_TOLD = (StepKind.NOTIFY, StepKind.ESCALATE)
_AN = {StepKind.DECIDE: "a decide", StepKind.ACT: "an act"}
_NEEDS = {StepKind.ACT: StepKind.DECIDE, StepKind.WATCH: StepKind.ACT, StepKind.RESOLVED: StepKind.ACT}
_ONCE = (StepKind.DECIDE, StepKind.ACT, StepKind.WATCH, StepKind.RESOLVED)
_TIMED = (StepKind.WAIT, StepKind.RESOLVED)
_OPTIONS: Mapping[str, tuple[str, ...]] = {  # of a decide step, by its action
    Kind.RESTART: ("ready",),
    Kind.ROLLBACK: ("released_within_s",),
    Kind.SCALE: ("add", "for_s"),
}
_LIMITS = {"released_within_s": 7 * 86_400, "add": 1_000, "for_s": 7 * 86_400}


def read_playbooks_file(node: Node) -> tuple[PlaybookEntry, ...]:
    """Return the playbooks in the order of the file. Raises Misconfigured naming every problem with its line."""
    found = Findings()
    if not node.mapping:
        found.problem(node, f"{described(node)}, expected a mapping of version and playbooks")
        found.raise_if_any(f"{node.file} cannot be used")
    keys = found.keys(node, ("version", "playbooks"))
    version = keys.get("version")
    if version is not None and not is_version_1(version):
        found.problem(version, f"version: {quoted(version)} is unknown, this release reads version: 1")
    entries: dict[str, PlaybookEntry] = {}
    listed = keys.get("playbooks")
    if listed is not None and listed.value is not None:
        if not listed.is_list:
            found.problem(listed, f"playbooks: {described(listed)}, expected a list")
        else:
            if len(listed.items()) > PLAYBOOKS_MAX:
                found.problem(listed, f"playbooks: {len(listed.items())} entries, at most {PLAYBOOKS_MAX} are allowed")
            for item in listed.items():
                _read_playbook(found, item, entries)
    found.raise_if_any(f"{node.file} cannot be used")
    return tuple(entries.values())


def _read_playbook(found: Findings, node: Node, entries: dict[str, PlaybookEntry]) -> None:
    if not node.mapping:
        found.problem(node, f"{described(node)}, expected a mapping such as {{name: …, on: […], steps: […]}}")
        return
    keys = found.keys(node, ("name", "on", "class", "services", "alerts", "labels", "steps"))
    for needed in ("name", "on", "steps"):
        if needed not in keys:
            found.problem(node, f"{needed}: is missing")
    name = text(found, "name", keys["name"]) if "name" in keys else None
    if name is not None and not _NAME.fullmatch(name):
        found.problem(
            keys["name"], f"name: {name!r} is invalid: expected a letter, then letters, digits, '_' or '-', at most 64"
        )
    elif name in BUILT_IN:
        found.problem(keys["name"], f"name: {name!r} is a built-in playbook: choose another name")
    elif name in entries:
        found.problem(keys["name"], f"playbook {name!r} appears twice, first at {entries[str(name)].where}")
    on = texts(found, "on", keys["on"]) if "on" in keys else None
    for key in on or ():
        if problem := key_problem(key):
            found.problem(keys["on"], f"on: {problem}")
    kind = word(found, "class", keys["class"], [choice.value for choice in EventClass]) if "class" in keys else ""
    services = _globs(found, "services", keys["services"]) if "services" in keys else ()
    alerts = _globs(found, "alerts", keys["alerts"]) if "alerts" in keys else ()
    labels = _labels(found, keys["labels"]) if "labels" in keys else {}
    steps = _read_steps(found, keys["steps"]) if "steps" in keys else ()
    if name and on and kind is not None and name not in entries:
        where = f"{node.file}:{node.line}"
        entries[name] = PlaybookEntry(
            name=name, on=on, class_=kind, services=services, alerts=alerts, labels=labels, steps=steps, where=where
        )


def _globs(found: Findings, field: str, node: Node) -> tuple[str, ...]:
    """Parse a list of globs."""
    globs = texts(found, field, node) or ()
    for glob in globs:
        if Glob(glob).unclosed:
            found.problem(node, f"{field}: {glob!r} has a '[' that is never closed")
    return globs


def _labels(found: Findings, node: Node) -> dict[str, str]:
    """Parse a mapping of label names to globs."""
    if not node.mapping or not node.pairs():
        found.problem(node, f"labels: {described(node)}, expected a mapping of labels such as {{team: shop}}")
        return {}
    labels = {}
    for key, value in node.pairs():
        glob = labels[key.text] = text(found, f"labels.{key.text}", value, longest=512) or ""
        if Glob(glob).unclosed:
            found.problem(value, f"labels.{key.text}: {glob!r} has a '[' that is never closed")
    return labels


def key_problem(key: str) -> str | None:
    """Return an error unless `key` has the form `source` or `source:severity`."""
    if not _KEY.fullmatch(key):
        return (
            f"{key!r} is not a valid key: expected a source such as alertmanager, or a source and a severity: "
            "alertmanager:critical"
        )
    _, _, severity = key.partition(":")
    if severity and severity not in (Severity.CRITICAL, Severity.ERROR):
        return f"{key!r}: playbooks other than the default run only for critical and error events"
    return None


def _read_steps(found: Findings, node: Node) -> tuple[PlaybookStep, ...]:
    if not node.is_list or not node.items():
        found.problem(node, f"steps: {described(node)}, expected a list of at least one step")
        return ()
    if len(node.items()) > STEPS_MAX:
        found.problem(node, f"steps: {len(node.items())} steps, at most {STEPS_MAX} are allowed")
        return ()
    parsed = [(item, step) for item in node.items() if (step := _step(found, item)) is not None]
    steps = tuple(step for _, step in parsed)
    for place, (item, step) in enumerate(parsed):
        if problem := _order_problem(step, steps[:place]):
            found.problem(item, f"{step.kind}: {problem}")
    return steps


def steps_problem(steps: tuple[PlaybookStep, ...]) -> str | None:
    """Validate steps defined in Python by the file's rules. Return the error or None."""
    if not 1 <= len(steps) <= STEPS_MAX:
        return f"{len(steps)} steps: a playbook has 1 to {STEPS_MAX}"
    for place, step in enumerate(steps):
        if problem := _order_problem(step, steps[:place]):
            return f"{step.kind}: {problem}"
        if problem := _step_problem(step):
            return problem
    return None


def _order_problem(step: PlaybookStep, earlier: Sequence[PlaybookStep]) -> str | None:
    """Return why the step cannot follow the earlier ones, or None."""
    kinds = {each.kind for each in earlier}
    if (needed := _NEEDS.get(step.kind)) is not None and needed not in kinds:
        return f"{_AN[needed]} step must come before it"
    if step.kind in kinds and step.kind in _ONCE:
        return "appears twice; a playbook may request only one action"
    if step.kind is StepKind.WATCH and any(each.action == Kind.SCALE for each in earlier):
        return f"{Kind.SCALE} has no watch; use a resolved step"
    if step.is_remedy and StepKind.CONFIRM in kinds:
        return "confirm would end the playbook if the service looks healthy; remove that step"
    return None


def _step_problem(step: PlaybookStep) -> str | None:
    """Validate one step in isolation."""
    if step.kind is StepKind.ESCALATE and step.action not in ESCALATE_KINDS:
        return f"escalate {step.action}: one of {', '.join(ESCALATE_KINDS)}"
    if not 0 <= step.wait_s <= WAIT_MAX_S or (step.kind in _TIMED) != (step.wait_s > 0):
        return f"wait {step.wait_s:g} s: above 0 and at most {WAIT_MAX_S:g} s, and for wait and resolved steps only"
    if step.kind not in _TOLD and (step.text or step.when is not When.ALWAYS):
        return f"{step.kind} takes no text and no when: only notify and escalate do"
    if step.kind not in (StepKind.DECIDE, StepKind.ESCALATE) and step.action != Kind.RESTART:
        return f"{step.kind} requests nothing, so it takes no action"
    if step.kind is StepKind.DECIDE:
        return _decide_problem(step)
    given = [name for names in _OPTIONS.values() for name in names if getattr(step, name)]
    return f"{step.kind} takes no {given[0]}: only decide does" if given else None


def _decide_problem(step: PlaybookStep) -> str | None:
    """Validate that a decide step has the options of its action, and no others."""
    if step.action not in _OPTIONS:
        return f"decide {step.action}: a playbook may request only {', '.join(_OPTIONS)}"
    for action, names in _OPTIONS.items():
        for name in names:
            value = getattr(step, name)
            if action != step.action and value:
                return f"decide {step.action}: {name} is an option of {action}"
            if action == step.action and name in _LIMITS and not 1 <= value <= _LIMITS[name]:
                return f"decide {step.action}: needs {name}, from 1 to {_LIMITS[name]:,}"
    return None


def asked_problem(result: Any, taken: Sequence[Entry]) -> str | None:
    """Validate a Python playbook's next step, given the steps already `taken`."""
    if isinstance(result, End):
        status, reason = (str(value) if isinstance(value, str) else "" for value in msgspec.structs.astuple(result))
        known = _STATUS.fullmatch(status) is not None and status != "running" and reason == result.reason
        return None if known else "ends with an invalid status, or a reason that is not text"
    if not isinstance(result, PlaybookStep):
        return f"returned {type(result).__name__}, and not a PlaybookStep or an End"
    if len(taken) >= TAKEN_MAX:
        return f"has taken {TAKEN_MAX} steps, which is the limit"
    if result.kind in _ONCE and any(entry.get("kind") == result.kind for entry in taken):
        return f"tries to {result.kind} twice: a playbook may request only one action"
    return _step_problem(result)


def _step(found: Findings, node: Node) -> PlaybookStep | None:
    """Parse a step such as `confirm`, or `{wait: 30}`, or `{notify: {text: …, when: failed}}`."""
    if isinstance(node.value, str):
        kind = word(found, "step", node, [choice.value for choice in _PLAIN])
        return None if kind is None else _plain(StepKind(kind))
    if not node.mapping or len(node.pairs()) != 1:
        found.problem(node, f"{described(node)}: a step is a word, or a mapping of one word to its details")
        return None
    [(key, value)] = node.pairs()
    kind = word(found, "step", key, [choice.value for choice in StepKind])
    if kind is None:
        return None
    step = _plain(StepKind(kind))
    if step.kind in _TIMED:
        wait = number(found, kind, _seconds(value), 0.1, WAIT_MAX_S)
        return None if wait is None else PlaybookStep(kind=step.kind, wait_s=wait)
    if step.kind is StepKind.DECIDE:
        return _decide_step(found, value)
    if step.kind not in _TOLD:
        found.problem(value, f"{kind}: takes no arguments; write it as a single word")
        return None
    return _read_message_step(found, step, value)


def _seconds(node: Node) -> Node:
    """Return the node with a duration such as `10m` converted to seconds."""
    seconds = parse_duration(node.value) if isinstance(node.value, str) else None
    return node if seconds is None else msgspec.structs.replace(node, value=seconds)


def _decide_step(found: Findings, node: Node) -> PlaybookStep | None:
    """Parse an action's name, or a mapping of `action` and that action's options."""
    keys = found.keys(node, ("action", "ready", *_LIMITS)) if node.mapping else {"action": node}
    if "action" not in keys:
        found.problem(node, f"decide.action: is missing, expected one of {', '.join(_OPTIONS)}")
        return None
    options: dict[str, Any] = {"action": word(found, "decide", keys["action"], [str(action) for action in _OPTIONS])}
    for name in sorted(keys.keys() & _LIMITS.keys()):
        read = whole if name == "add" else number
        options[name] = read(found, f"decide.{name}", keys[name], 1, _LIMITS[name])
    if "ready" in keys:
        options["ready"] = keys["ready"].value
        if not isinstance(options["ready"], bool):
            found.problem(keys["ready"], f"decide.ready: {described(keys['ready'])}, expected true or false")
            return None
    if None in options.values():
        return None
    step = PlaybookStep(kind=StepKind.DECIDE, **options)
    if problem := _decide_problem(step):
        found.problem(node, problem)
    return step


def _plain(kind: StepKind) -> PlaybookStep:
    """Build a step written without options. A bare `escalate` runs only after a failure."""
    return PlaybookStep(kind=kind, when=When.FAILED if kind is StepKind.ESCALATE else When.ALWAYS)


def _read_message_step(found: Findings, step: PlaybookStep, node: Node) -> PlaybookStep | None:
    name = step.kind.value
    if not node.mapping:
        found.problem(node, f"{name}: {described(node)}, expected a mapping such as {{text: …, when: failed}}")
        return None
    keys: Mapping[str, Node] = found.keys(node, ("text", "when", *(("action",) if name == StepKind.ESCALATE else ())))
    message = text(found, f"{name}.text", keys["text"], longest=500) if "text" in keys else ""
    when = word(found, f"{name}.when", keys["when"], [choice.value for choice in When]) if "when" in keys else step.when
    kinds = [choice.value for choice in ESCALATE_KINDS]
    action = word(found, "escalate.action", keys["action"], kinds) if "action" in keys else Kind.RESTART
    if message is None or when is None or action is None:
        return None
    return PlaybookStep(kind=step.kind, action=str(action), text=message, when=When(when))
