"""Let one host take a new image before the others (`FLEET_UPDATE_FIRST`)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from fleetwarden.controllers.updates.candidate import Candidate
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.images import parse_reference
from fleetwarden.domain.updates.choices import Choices
from fleetwarden.ports.stores import Tx

__all__ = ["FirstHost"]


class FirstHost:
    """The host that goes first, during one pass. `observed` are the followers that have an observation."""

    def __init__(self, tx: Tx, fleet: Fleet, host: str, observed: Collection[str]) -> None:
        self._host = host
        self._away: dict[str, str] = {}  # by repository: a service of that host that cannot be observed
        unobserved = [name for name in fleet.index.followers if name not in observed]
        own = [name for name in unobserved if host and fleet.services[name].host == host]
        for name, history in tx.releases.these(own).items() if own else ():
            last = history.current
            if last is not None and (reference := parse_reference(last.revision.version)) is not None:
                self._away[reference.repository] = name

    def wait(self, member: Candidate, offered_to: Iterable[Candidate], choices: Mapping[str, Choices] = {}) -> str:
        """Return why a service waits for the first host, or "". `offered_to` run another image and are offered its."""
        if not self._host or member.follower.service.host == self._host:
            return ""
        for other in offered_to:
            if other.follower.service.host == self._host:
                held = ", and its updates are paused" if choices.get(other.name, Choices()).paused_by else ""
                return f"{other.name} on host {self._host} takes it first{held}"
        away = self._away.get(member.follower.reference.repository)
        return f"{away} on host {self._host} takes it first, and that host is away" if away else ""
