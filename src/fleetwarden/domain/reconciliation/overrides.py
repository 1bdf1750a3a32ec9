"""Overrides and drift, and how they are layered over the declared state.

Overrides take precedence over the files, and drift over both, so no change is silently reverted. Replica drift is held
for a limited time. A changed version or a stop is held until `adopt` or `reassert`. So is a second change
during a hold. Repairs go on.
Crashes, kills, the plane's own actions and missing observations are never drift.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import Any

import msgspec

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import DesiredState, Drift, ObservedService, Presence, Service, ServiceStatus, ValueOrigin
from fleetwarden.domain.identifiers import JsonValue, Micros, rfc3339, show_id
from fleetwarden.domain.lifecycles import Lifecycle
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.records import Record

PLAYBOOK_AUTHOR = "playbook:"  # with a playbook's name, the author of its override


class Override(Record):
    """An operator's override of one service. Fields that are None keep their declared values.

    It lasts until it is ended or `until` (store time, None for no expiry). `ended_how` is cleared, expired or replaced.
    """

    seq: int
    service: str
    replicas: int | None
    state: DesiredState | None
    reason: str
    by: str
    at: Micros
    until: Micros | None = None
    ended_at: Micros | None = None
    ended_by: str = ""
    ended_how: str = ""

    @property
    def id(self) -> str:
        return show_id("O", self.seq)

    @property
    def is_minimum(self) -> bool:
        """Whether a playbook has set it, so that `replicas` is a lower bound and pins nothing."""
        return self.by.startswith(PLAYBOOK_AUTHOR) and self.until is not None and self.state is None

    @property
    def words(self) -> str:
        """A description such as `3 replicas`, `stopped` or `running with 3 replicas`."""
        count = "" if self.replicas is None else f"{self.replicas} replica{'' if self.replicas == 1 else 's'}"
        if self.is_minimum:
            return f"at least {count}"
        state = "" if self.state is None else self.state.value
        return f"{state} with {count}" if state and count else state or count


class ForeignField(StrEnum):
    REPLICAS = "replicas"
    VERSION = "version"
    STATE = "state"


class ForeignState(StrEnum):
    """State of a drift record. Only held and adopted drift affects desired state."""

    HELD = "held"
    ADOPTED = "adopted"
    REASSERTED = "reasserted"  # an operator asked to revert it
    LAPSED = "lapsed"  # the hold on a count expired
    REPLACED = "replaced"  # an override of the same field, or a newer change, came after it
    AGREED = "agreed"  # it matched the desired state


_S = ForeignState
DRIFT: Lifecycle[ForeignState] = Lifecycle(
    "drift",
    {
        _S.HELD: frozenset({_S.ADOPTED, _S.REASSERTED, _S.LAPSED, _S.REPLACED}),
        _S.ADOPTED: frozenset({_S.REASSERTED, _S.REPLACED}),
    },
)


class ForeignChange(Record):
    """Drift: an external change on the substrate. `before` and `after` are text; `writer` is "" if unknown."""

    seq: int
    service: str
    field: ForeignField
    before: str
    after: str
    writer: str
    at: Micros
    hold_until: Micros | None
    pauses: bool  # the second within a hold, which makes that hold indefinite
    status: ForeignState
    ended_at: Micros | None = None
    ended_by: str = ""
    note: str = ""
    overruled: bool = False  # the autoscaler has set another count since; this is derived, and never stored

    @property
    def id(self) -> str:
        return show_id("C", self.seq)

    @property
    def words(self) -> str:
        """A description that completes a sentence about the service."""
        writer = self.writer or "somebody else"
        if self.field is ForeignField.STATE:
            return f"stopped by {writer}"
        verb = "scaled" if self.field is ForeignField.REPLICAS else "set to another version"
        return f"{verb} by {writer}, {self.before} → {self.after}"


class Baseline(Record, gc=False):
    """Reference state for drift detection, from the last settled action or the first observation.

    Fields that are None are filled in by the next observation. Observations begun at or before `at` are ignored.
    """

    service: str
    replicas: int | None = None
    version: str | None = None
    stopped: bool | None = None
    at: Micros = 0


class Change(Record):
    """A field that differs from the baseline."""

    field: ForeignField
    before: str
    after: str


def layered(service: Service, override: Override | None, changes: Sequence[ForeignChange]) -> Service:
    """Apply the override and the active drift `changes` (oldest first) to the service."""
    new: dict[str, Any] = {"declared_replicas": service.replicas} if service.declared_replicas is None else {}
    new["declared_state"] = service.declared_state or service.desired
    sources = [service.source] if service.source else []
    if override is not None and override.is_minimum:
        new |= {"override": override.id, **_raised_to_minimum(service, override)}
        sources.append(f"override {override.id} of {override.by}")
    elif override is not None:
        origin = ValueOrigin(words=f"override {override.id} of {override.by}", person=override.by)
        new["override"] = override.id
        if override.replicas is not None:
            new |= {"replicas": override.replicas, "count_origin": origin}
        if override.state is not None:
            new |= {"desired": override.state, "state_origin": origin}
        sources.append(origin.words if override.replicas is not None else f"state from {origin.words}")
    changes = [change for change in changes if change.pauses or not change.overruled]
    for change in changes:
        follows_load = service.scaling is not None and "count_origin" not in new
        new |= {} if change.overruled else _set_by(change, follows_load=follows_load)
        sources.append(f"{change.field} {'adopted' if change.status is ForeignState.ADOPTED else 'held'} ({change.id})")
    held = [change for change in changes if change.status is ForeignState.HELD]
    autoscaled = service.scaling is not None and "count_origin" not in new
    if held:
        new["held"] = _describe_hold(service.name, held[-1], autoscaled=autoscaled)
    if any(change.pauses for change in held if not autoscaled or change.field is ForeignField.REPLICAS):
        new["paused"] = _paused(service.name, held, autoscaled=autoscaled)
    return msgspec.structs.replace(service, **new, source=", ".join(sources)) if override or changes else service


def _raised_to_minimum(service: Service, override: Override) -> Mapping[str, Any]:
    """Return the service fields that a playbook's minimum sets: the autoscaler's `min`, or else the count."""
    minimum, block = override.replicas or 0, service.scaling
    if service.controller_mode != "native":
        return {}
    if block is not None:
        return {"scaling": msgspec.structs.replace(block, min=min(max(block.min, minimum), block.max))}
    if minimum <= service.replicas:
        return {}
    return {"replicas": minimum, "count_origin": ValueOrigin(words=f"override {override.id} of {override.by}")}


def _set_by(change: ForeignChange, *, follows_load: bool) -> Mapping[str, Any]:
    """Return the service fields that the drift sets.

    `follows_load` means that only the autoscaler controls the count.
    """
    kept = change.status is ForeignState.ADOPTED
    label = f"{change.id}, adopted by {change.ended_by}," if kept else f"{change.id}, held,"
    origin = ValueOrigin(
        words=label, person=change.ended_by if kept else "", drift=Drift.ADOPTED if kept else Drift.HELD
    )
    if change.field is ForeignField.STATE:
        return {"desired": DesiredState.STOPPED, "state_origin": origin}
    if change.field is ForeignField.VERSION:
        return {"version": change.after}
    # Autoscaling continues from the new count, so it is not pinned. If an override has suspended autoscaling, the drift
    # is held over the override, as it would be over a declared count.
    return {} if follows_load else {"replicas": int(change.after), "count_origin": origin}


def _describe_hold(name: str, change: ForeignChange, *, autoscaled: bool) -> str:
    if autoscaled and change.field is ForeignField.REPLICAS:
        return f"{change.words} ({change.id}); autoscaling continues from that count"
    until = "" if change.hold_until is None else f" until {rfc3339(change.hold_until)}"
    return f"{change.words} ({change.id}), held{until}; {_commands(name)}"


def _paused(name: str, held: Sequence[ForeignChange], *, autoscaled: bool) -> str:
    last, paused = held[-1], "only scaled up" if autoscaled else "left as found"
    return f"{paused}, because it keeps being changed outside fleetwarden: {last.words} ({last.id}); {_commands(name)}"


def _commands(name: str) -> str:
    return f"keep it: {command_of(Verb.ADOPT, name)}; revert it: {command_of(Verb.REASSERT, name)}"


def asked_for(service: Service, change: Change) -> bool:
    """Whether the change matches the desired state, so that no hold is needed."""
    if change.field is ForeignField.STATE:
        return service.desired is DesiredState.STOPPED
    if change.field is ForeignField.VERSION:
        return service.version == change.after
    follows_load = service.scaling is not None and service.count_origin is None
    return not follows_load and str(service.replicas) == change.after


def baseline_of(service: Service, observed: ObservedService, before: Baseline | None) -> Baseline:
    """Update the baseline from an observation, keeping fields that it does not report."""
    old = before or Baseline(service=service.name)
    if not _reveals_state(observed):
        return old
    stopped = observed.presence is Presence.STOPPED_BY_OTHER
    return Baseline(
        service=service.name,
        replicas=old.replicas if stopped else observed.total,
        version=observed.version or old.version,
        stopped=stopped,
        at=observed.observed_at,
    )


def changes_since(baseline: Baseline, observed: ObservedService) -> Sequence[Change]:
    """Return the differences from the baseline. Fields unknown on either side are ignored."""
    if not _reveals_state(observed) or observed.observed_at <= baseline.at:
        return ()
    if observed.presence is Presence.STOPPED_BY_OTHER:
        if baseline.stopped is not False:
            return ()
        return (Change(field=ForeignField.STATE, before="running", after="stopped"),)
    found = []
    if baseline.replicas is not None and observed.total != baseline.replicas:
        found.append(Change(field=ForeignField.REPLICAS, before=str(baseline.replicas), after=str(observed.total)))
    if baseline.version and observed.version and observed.version != baseline.version:
        found.append(Change(field=ForeignField.VERSION, before=baseline.version, after=observed.version))
    return found


def _reveals_state(observed: ObservedService) -> bool:
    """Whether the observation reveals the substrate's configured state."""
    return observed.status is not ServiceStatus.UNKNOWN and observed.presence in (
        Presence.STARTED,
        Presence.STOPPED_BY_OTHER,
    )


def left_by(before: Baseline | None, service: str, kind: str, params: Mapping[str, JsonValue], at: Micros) -> Baseline:
    """Return the baseline after an acknowledged action, leaving unknown fields to the next observation."""
    old = before or Baseline(service=service)
    if kind == Kind.SCALE:
        return Baseline(service=service, replicas=int(params["replicas"]), stopped=old.stopped, at=at)
    if kind == Kind.STOP:
        return Baseline(service=service, stopped=True, at=at)
    if kind == Kind.RESTART:
        return Baseline(service=service, replicas=old.replicas, stopped=old.stopped, at=at)
    if kind in (Kind.DEPLOY, Kind.ROLLBACK):
        return Baseline(service=service, replicas=old.replicas, stopped=False, at=at)
    return Baseline(service=service, stopped=False, at=at)
