"""What the hosts of one fleet say about themselves, and whether they agree. Pure."""

from collections.abc import Mapping

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.records import Record
from fleetwarden.domain.sentences import listed

PAGE_AFTER: Micros = 600 * SECOND  # time enough to give the next host its new settings
_SETTINGS = {
    "selectors": "selectors (`discover`, FLEET_UNLABELLED, FLEET_UPDATE_ONLY and the like)",
    "policy": "policy (policy.yml, FLEET_AUTO, FLEET_UPDATE_HOURS)",
    "update_first": "FLEET_UPDATE_FIRST",
}


class HostProfile(Record, omit_defaults=True):
    """A host's view of the fleet. `selectors` and `policy` are digests, and these settings last changed at `since`."""

    selectors: str
    policy: str
    update_first: str = ""
    since: Micros = 0
    url: str = ""  # of its console
    problem: str = ""  # why its plane cannot observe its services

    @property
    def settings(self) -> tuple[str, ...]:
        """Return the values that every host must share."""
        return tuple(getattr(self, name) for name in _SETTINGS)


def difference(profiles: Mapping[str, HostProfile]) -> str:
    """Say which hosts differ in which settings, or return "" if all agree."""
    found = []
    for name, words in _SETTINGS.items():
        by_value: dict[str, list[str]] = {}
        for host, profile in sorted(profiles.items()):
            by_value.setdefault(getattr(profile, name), []).append(host)
        if len(by_value) > 1:
            first, *others = map(listed, by_value.values())
            found.append(f"the {words} of {first} and of {' and of '.join(others)} differ")
    return "; ".join(found)


def is_lasting(profiles: Mapping[str, HostProfile], now: Micros) -> bool:
    """Whether the hosts' settings have been unchanged for so long that no rolling change seems to be under way."""
    return all(now - profile.since >= PAGE_AFTER for profile in profiles.values())


class Engine(Record):
    """A host's local container engine.

    `reported` is the origin that the engine reports, which cloned machines share. `mark` differs between any two
    machines, but changes at a reboot. `origin` identifies the engine in the catalog, and never changes.
    """

    reported: str
    mark: str
    origin: str = ""


def origin_for(host: str, own: Engine, known: Mapping[str, Engine]) -> str:
    """Return the origin of a host's engine: the reported one, unless another machine has taken that already."""
    namesakes = {name: engine for name, engine in known.items() if engine.reported == own.reported}
    if host in namesakes:
        return namesakes[host].origin
    for engine in namesakes.values():
        if engine.mark == own.mark:  # a second plane on that engine, or a renamed host
            return engine.origin
    return f"{own.reported}@{host}" if namesakes else own.reported
