"""Add the last lines of a failing replica to its fault."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.domain.availability.judgement import failed_replicas
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.incidents.model import Fault, Output
from fleetwarden.ports.stores import Store, Tx

__all__ = ["OutputReader"]

CAPTURES_MAX = 3  # in one pass
LINES_MAX = 20
LINE_MAX = 300


class OutputReader:
    """Reads the output of a replica once for each of its failures."""

    def __init__(self, store: Store, captures: CaptureCollector) -> None:
        self._store = store
        self._captures = captures
        self._read: dict[str, tuple[str, str, int]] = {}  # by service: the replica's id, identity and restarts

    def forget_ended(self, faults: Mapping[str, Fault]) -> None:
        """Forget what was read for services that no longer fail, so that their next failure is read again."""
        self._read = {name: run for name, run in self._read.items() if name in faults and not faults[name].has_ended}

    def with_output(
        self, faults: Mapping[str, Fault | None], services: Mapping[str, Service], seen: Mapping[str, ObservedService]
    ) -> dict[str, Fault]:
        """Return the few faults whose output was read in this pass. Root causes go first."""
        found: dict[str, Fault] = {}
        for fault in sorted(filter(None, faults.values()), key=lambda fault: len(fault.needs)):
            name = fault.service
            if name not in seen or name not in services or len(found) >= CAPTURES_MAX:
                continue
            replica = _replica_to_read(fault, seen[name])
            if replica is None:
                continue
            run = (replica.id, replica.identity, replica.restarts)
            if self._read.get(name) != run:
                self._read[name] = run
                found[name] = replace(fault, output=self._output(services[name], replica) or fault.output)
        return found

    def _output(self, service: Service, failed: ObservedInstance) -> Output | None:
        """Return the output of a replica. If a rollback has replaced the replica since, use the rollback's copy."""
        captured = self._captures.of_replica(service, failed.id)
        if failed.version and any(each["version"] not in ("", failed.version) for each in captured):
            kept = self._store.read(lambda tx: _kept_by_rollback(tx, service.name))
            captured = [each for each in kept if (each["id"], each["version"]) == (failed.id, failed.version)]
        capture = next((each for each in captured if each["lines"]), None)
        if capture is None:
            return None
        crashes = failed.restarts > 0 and (failed.incurable or failed.status is not InstanceStatus.DOWN)
        return Output(
            service=service.name,
            replica=failed.id,
            version=capture["version"],
            lines=tuple(line[:LINE_MAX].replace("\0", "") for line in capture["lines"][-LINES_MAX:]),
            ended=capture["ended"],
            restarted=crashes and not capture["ended"],
        )


def _replica_to_read(fault: Fault, observed: ObservedService) -> ObservedInstance | None:
    """Return the replica whose output best explains a fault: a failed one, a stalled one, or one that has crashed."""
    if fault.has_ended:
        return None
    candidates = failed_replicas(observed)
    if fault.is_overdue:
        stalled = (each for each in observed.instances if each.starting_since or each.inactive)
        candidates += [each for each in stalled if not _is_stopped_for_snapshot(each)]
    if fault.output is None:  # a replica of the failed release may run again, and a rollback would remove its log
        candidates += [each for each in observed.instances if each.restarts and each.version == fault.failed_version]
    return candidates[0] if candidates else None


def _is_stopped_for_snapshot(replica: ObservedInstance) -> bool:
    """Whether a replica has not run since its stop for a snapshot, so that its output explains no failure."""
    return bool(replica.quiet_until) and (replica.started_at or 0) < (replica.starting_since or 0)


def _kept_by_rollback(tx: Tx, service: str) -> list[Mapping[str, JsonValue]]:
    """Return the output of the replicas that the service's newest release has replaced, if that is a rollback."""
    releases = tx.releases.of(service).releases
    if not releases or not releases[0].is_rollback or not releases[0].action_seq:
        return []
    capture = tx.captures.of_action(releases[0].action_seq)
    return [] if capture is None else list(capture.body["instances"])
