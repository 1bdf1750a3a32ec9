"""Playbook registration, wiring and listing.

Playbooks come from `register_playbook` (embedding code), `PlaybookPlugin` (packages) or `playbooks.yml`.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from threading import Lock

import msgspec

from fleetwarden.adapters.files.reloading import PLAYBOOKS, PlaybooksFile
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.app.plugins import discovery
from fleetwarden.controllers.playbooks.runner import PlaybookRunner
from fleetwarden.controllers.playbooks.steps import PlaybookSteps
from fleetwarden.controllers.runtime.worker import Handler
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.playbooks.model import BUILT_IN, Playbook, PlaybookEntry, PlaybookStep, has_resolved
from fleetwarden.domain.playbooks.parser import key_problem, steps_problem
from fleetwarden.ports.events import TRIAGE

RUNS_READ = 5_000  # the latest runs, which the list of playbooks counts

_lock = Lock()
_entries: list[PlaybookEntry] = []
_written: dict[str, Playbook] = {}


def register_playbook(
    name: str, on: str | Sequence[str], playbook: Playbook | Sequence[PlaybookStep], *, services: Sequence[str] = ()
) -> None:
    """Register a playbook for critical and error events, for all planes that this process builds afterwards.

    `on` is one or more `source` or `source:severity` keys; the default playbook still runs first. `playbook` is a list
    of steps, or a function that returns the next step or `End` given the stored event, the service's last observation
    (or None) and the steps so far. It must be pure, because it is called again after a crash. `services` holds name
    globs; empty matches all. The first registered match wins, ahead of `playbooks.yml`. Raises Misconfigured.
    """
    entry, written = _validated_entry(name, on, playbook, services, where="registered")
    with _lock:
        if any(existing.name == name for existing in _entries):
            raise Misconfigured(f"a playbook {name} is already registered", hint="choose another name")
        _entries.append(entry)
        if written is not None:
            _written[name] = written


@dataclass(frozen=True, slots=True)
class PlaybookPlugin:
    """The value that a playbook entry point returns.

    Fields are as in `register_playbook`; the entry point supplies the name.
    """

    on: str | Sequence[str]
    playbook: Playbook | Sequence[PlaybookStep]
    services: Sequence[str] = ()


def _validated_entry(
    name: str, on: str | Sequence[str], playbook: Playbook | Sequence[PlaybookStep], services: Sequence[str], where: str
) -> tuple[PlaybookEntry, Playbook | None]:
    keys = (on,) if isinstance(on, str) else tuple(on)
    problems = [problem for key in keys if (problem := key_problem(key))]
    if not keys:
        problems.append("on names no source")
    if name in BUILT_IN:
        problems.append(f"{name!r} is a built-in playbook: choose another name")
    steps = () if callable(playbook) else tuple(playbook)
    if not callable(playbook) and (steps_error := steps_problem(steps)):
        problems.append(steps_error)
    if problems:
        raise Misconfigured(f"the playbook {name} cannot be registered: {'; '.join(problems)}")
    entry = PlaybookEntry(name=name, on=keys, services=tuple(services), steps=steps, where=where)
    return entry, playbook if callable(playbook) else None


def registered() -> tuple[tuple[PlaybookEntry, ...], Mapping[str, Playbook]]:
    """Return the registered entries and playbook functions."""
    with _lock:
        return tuple(_entries), dict(_written)


def reset() -> None:
    """Clear all registrations. For tests."""
    with _lock:
        _entries.clear()
        _written.clear()


def with_installed(chosen: Sequence[str]) -> tuple[tuple[PlaybookEntry, ...], Mapping[str, Playbook]]:
    """Return the registered playbooks, followed by the `chosen` plugins. Raises Misconfigured."""
    put, known = registered()
    entries, written = list(put), dict(known)
    for name in chosen:
        if any(existing.name == name for existing in entries):
            raise Misconfigured(
                f"FLEET_PLAYBOOKS names {name}, and a playbook {name} already exists", hint="name each of them once"
            )
        plugin = discovery.load(discovery.PLAYBOOKS, name)
        entry, function = _validated_entry(name, plugin.on, plugin.playbook, plugin.services, where="installed")
        entries.append(entry)
        if function is not None:
            written[name] = function
    return tuple(entries), written


class Playbooks(Component):
    """The playbooks of one plane."""

    def __init__(self, parts: ComponentContext) -> None:
        self._put, self._written = with_installed(parts.settings.fleet_playbooks)
        self._store = parts.store
        self.file = PlaybooksFile(parts.settings.config_dir)
        steps = PlaybookSteps(
            parts.store,
            parts.configuration,
            parts.observations,
            parts.gate,
            parts.deferrals,
            parts.refusal,
            acting=parts.acting,
            unready=parts.readiness.of,
            captures=parts.captures,
        )
        triage = PlaybookRunner(
            parts.store,
            parts.configuration,
            parts.gate,
            steps,
            entries=self.entries,
            written=lambda: self._written,
        )
        self._handler = triage.handle

    def entries(self) -> Sequence[PlaybookEntry]:
        """Return the custom playbooks in matching order."""
        return (*self._put, *self.file.current())

    def handlers(self) -> Mapping[str, Handler]:
        return {TRIAGE: self._handler}

    def warnings(self) -> list[str]:
        """Warn if the latest `playbooks.yml` was rejected."""
        return [
            f"{PLAYBOOKS} is rejected, the last good one stays in force: {problem}" for problem in self.file.problems
        ]

    def refresh(self) -> None:
        self.file.refresh()

    def listed(self, caller: Caller) -> dict[str, JsonValue]:
        """List the custom and then the built-in playbooks, each with its runs and how many of those resolved."""
        require(caller, Role.VIEWER)
        events = self._store.read(lambda tx: tx.events.answered(limit=RUNS_READ))
        events = [event for event in events if event.remediation_status != "repeat"]
        runs = Counter(event.playbook for event in events)
        resolved = Counter(event.playbook for event in events if has_resolved(event))
        built_in = (PlaybookEntry(name=name, on=(), where="shipped") for name in BUILT_IN)
        items: list[JsonValue] = [
            {
                "id": entry.name,
                "name": entry.name,
                "on": list(entry.on),
                "class": entry.class_ or None,
                "services": list(entry.services),
                "alerts": list(entry.alerts),
                "labels": dict(entry.labels),
                "steps": msgspec.to_builtins(entry.steps),
                "where": entry.where,
                "runs": runs[entry.name],
                "resolved": resolved[entry.name],
            }
            for entry in (*self.entries(), *built_in)
        ]
        return {"items": items, "problems": [str(problem) for problem in self.file.problems]}
