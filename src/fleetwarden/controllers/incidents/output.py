"""Add the last lines of a failing replica to its fault."""

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.domain.availability.judgement import failed_replicas
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.incidents.model import Fault, Output
from fleetwarden.ports.stores import Store, Tx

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
        failing = {name for name, fault in faults.items() if not fault.has_ended}
        self._read = {name: run for name, run in self._read.items() if name in failing}

    def with_output(
        self, faults: Mapping[str, Fault | None], services: Mapping[str, Service], seen: Mapping[str, ObservedService]
    ) -> dict[str, Fault]:
        """Read the output of failures that have not been read yet, and return those faults with their output.

        One pass reads at most CAPTURES_MAX replicas. Services with fewer dependencies go first, since they are more
        likely to be root causes.
        """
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
                found[name] = replace(fault, output=_more_telling(fault.output, self._output(services[name], replica)))
        return found

    def _output(self, service: Service, failed: ObservedInstance) -> Output | None:
        """Return the last lines of a failed replica, or None if there are none.

        A rollback may have replaced the replica since it was observed. Then use the lines that the rollback saved.
        """
        # The platform has restarted the replica after a crash, and the replica runs again or is in a crash loop.
        was_restarted = failed.restarts > 0 and (failed.incurable or failed.status is not InstanceStatus.DOWN)
        captured = self._captures.of_replica(service, failed.id, crashed=was_restarted)
        was_replaced = bool(failed.version) and any(each["version"] not in ("", failed.version) for each in captured)
        if was_replaced:
            kept = self._store.read(lambda tx: _output_saved_by_rollback(tx, service.name))
            captured = [each for each in kept if (each["id"], each["version"]) == (failed.id, failed.version)]
        capture = next((each for each in captured if each["lines"] or each.get("warnings")), None)
        if capture is None:
            return None
        return Output(
            service=service.name,
            replica=failed.id,
            version=capture["version"],
            lines=tuple(line[:LINE_MAX].replace("\0", "") for line in capture["lines"][-LINES_MAX:]),
            ended=capture["ended"],
            restarted=was_restarted and not capture["ended"],
            warnings=tuple(capture.get("warnings", ())),
        )


def _more_telling(known: Output | None, later: Output | None) -> Output | None:
    """Return the later output, unless the known one shows a crash and the later one is of a run that goes on."""
    if known is None or later is None:
        return later or known
    is_same_version = known.version == later.version
    return known if is_same_version and known.shows_crash and not later.shows_crash else later


def _replica_to_read(fault: Fault, observed: ObservedService) -> ObservedInstance | None:
    """Return the replica whose output best explains a fault: a failed one, a stalled one, or one that has crashed."""
    if fault.has_ended:
        return None
    candidates = failed_replicas(observed)
    if fault.is_overdue:
        stalled = (each for each in observed.instances if each.starting_since or each.inactive)
        # The output of a replica that was stopped on purpose explains no failure.
        candidates += [each for each in stalled if not _is_stopped_for_snapshot(each)]
    if fault.output is None:  # a replica of the failed release may run again, and a rollback would remove its log
        candidates += [each for each in observed.instances if each.restarts and each.version == fault.failed_version]
    if fault.is_overdue or fault.failed_version is not None:  # only its platform's warnings explain a pending replica
        candidates += [each for each in observed.instances if _is_pending(each)]
    return candidates[0] if candidates else None


def _is_pending(replica: ObservedInstance) -> bool:
    """Whether a replica is starting, and its program does not run yet."""
    return replica.status is InstanceStatus.STARTING and not (replica.starting_since or replica.pid)


def _is_stopped_for_snapshot(replica: ObservedInstance) -> bool:
    """Whether a rollout has stopped a replica for a snapshot, and the replica has not been started since."""
    if not replica.quiet_until:  # set only while a rollout has stopped the service for a snapshot
        return False
    # The rollout shows a stopped replica as starting since the stop, which is later than the replica's last real start.
    return (replica.started_at or 0) < (replica.starting_since or 0)


def _output_saved_by_rollback(tx: Tx, service: str) -> list[Mapping[str, JsonValue]]:
    """If the service's newest release is a rollback, return the output that it saved from the replaced replicas."""
    releases = tx.releases.of(service).releases
    newest = releases[0] if releases else None
    if newest is None or not newest.is_rollback or not newest.action_seq:
        return []
    capture = tx.captures.of_action(newest.action_seq)
    return [] if capture is None else list(capture.body["instances"])
