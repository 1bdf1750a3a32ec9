"""The open Docker substrate of one plane."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from fleetwarden.adapters.substrates.docker.actuator import DockerActuator
from fleetwarden.adapters.substrates.docker.container import restarted_by_request
from fleetwarden.adapters.substrates.docker.engine import Engine, require_sdk
from fleetwarden.adapters.substrates.docker.events import EventWatcher
from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.domain.actions import OutboxRecord
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.reconciliation import recovery
from fleetwarden.ports.substrates import SubstrateContext

__all__ = ["DockerSubstrate"]


class DockerSubstrate:
    """See `Substrate`.  The engine is first contacted when a service with a `docker:` block is observed."""

    def __init__(self, context: SubstrateContext) -> None:
        if context.acting:
            require_sdk()
        self._engine = Engine(context.environment)
        self._events = EventWatcher(self._engine, context.on_change)
        self.observer = self.evidence = DockerFleetObserver(self._engine, self._events, host=context.host)
        self.actuator = DockerActuator(context.clock, self._engine, self._events, self.observer, host=context.host)

    def judge(self, record: OutboxRecord, observed: ObservedService) -> recovery.Judgement:
        """A new run proves our restart only if neither the restart policy nor a recreate caused it."""
        judgement = recovery.judge(record, observed, DockerSpec.capabilities)
        if not judgement.done:
            return judgement
        request = record.request
        before = {replica["id"]: replica["identity"] for replica in request.evidence.facts.get("instances", ())}
        for replica in observed.instances:
            targeted = str(request.params.get("replica", replica.id)) == replica.id
            if targeted and not restarted_by_request(before.get(replica.id, ""), replica.identity):
                reason = f"{replica.id} was recreated, or restarted by its restart policy: settle this action manually"
                return recovery.Judgement(done=None, by_person=True, reason=reason)
        return judgement

    def unmanaged(self, _known: Collection[str]) -> Mapping[str, int]:
        """The plane creates no containers, so it leaves none behind."""
        return {}

    def close(self) -> None:
        self._events.close()
        self._engine.close()
