"""The readings of a service's work in progress: as read, as a part of its observation, and as a request's evidence."""

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.busy.choice import cut_by_scale, is_idle, removable
from fleetwarden.domain.fleet import ObservedInstance, ObservedService
from fleetwarden.domain.identifiers import JsonValue, plain, show_replica
from fleetwarden.domain.records import Record
from fleetwarden.domain.sentences import listed

FACT: Final = "busy"
LISTED_MAX: Final = 20


class Readings(Record):
    """The work in progress on each replica of a service, from one read.

    `problem` explains each replica that has no entry.
    """

    source: str
    amounts: Mapping[str, float] = {}  # by replica
    problems: Mapping[str, str] = {}
    problem: str = "it is not ready"
    no_choice: str = ""  # see `ObservedService`


class Activity(Record):
    """The summary of those readings in a request's evidence."""

    busy: Mapping[str, float | None]  # the first replicas that are not idle; None is an unknown amount
    busy_count: int
    idle_count: int
    removable: int  # by a scale-down
    is_copied: bool  # a deploy stops all replicas at once, to copy their data
    caveat: str = ""


def with_readings(observed: ObservedService, readings: Readings) -> ObservedService:
    def read(replica: ObservedInstance) -> ObservedInstance:
        amount = readings.amounts.get(replica.id)
        problem = readings.problems.get(replica.id, readings.problem) if amount is None else ""
        return replace(replica, busy=amount, busy_problem=problem)

    instances = tuple(map(read, observed.instances))
    return replace(observed, instances=instances, busy_source=readings.source, no_choice=readings.no_choice)


def activity_fact(observed: ObservedService) -> Mapping[str, JsonValue]:
    """Return the entry for a request's evidence, or none for a service without a reading."""
    if not observed.busy_source:
        return {}
    busy = [each for each in observed.instances if not is_idle(each)]
    problem = next((each.busy_problem for each in busy if each.busy_problem), "")
    activity = Activity(
        busy=amounts_of(busy[:LISTED_MAX]),
        busy_count=len(busy),
        idle_count=len(observed.instances) - len(busy),
        removable=removable(observed),
        is_copied=bool(observed.protection and observed.protection.paths),
        caveat="; ".join(filter(None, (problem, observed.no_choice))),
    )
    return {FACT: plain(activity)}


def activity_of(request: ActionRequest) -> Activity | None:
    fact = request.evidence.facts.get(FACT)
    return None if fact is None else msgspec.convert(fact, Activity)


def amounts_of(replicas: Iterable[ObservedInstance]) -> dict[str, float | None]:
    return {each.id: each.busy for each in replicas}


def describe(amounts: Mapping[str, float | None], count: int = 0) -> str:
    """Name replicas with their work, as in `#0 (2 in progress) and #1 (no reading)`. `count` includes unlisted ones."""
    names = [
        f"{show_replica(name)} ({'no reading' if amount is None else f'{amount:g} in progress'})"
        for name, amount in amounts.items()
    ]
    return listed(names, count)


def cut_by(request: ActionRequest, observed: ObservedService) -> str:
    """Name the replicas with work in progress that the request stops or may stop, or return ""."""
    if not observed.busy_source or request.kind == Kind.START:
        return ""
    if request.kind == Kind.SCALE:
        count = request.params.get("replicas")
        cut = cut_by_scale(observed, count) if type(count) is int else []
    else:
        chosen = (each for each in observed.instances if str(request.params.get("replica", each.id)) == each.id)
        cut = [each for each in chosen if not is_idle(each)]
    return describe(amounts_of(cut))


def cut_notes(request: ActionRequest, observed: ObservedService) -> list[str]:
    """Return the line for the preview of a person's command, which never waits."""
    cut = cut_by(request, observed) if request.is_manual else ""
    return [f"it does not wait for the work of {cut}"] if cut else []
