"""Best-effort capture of logs and replica status before a destructive action.

The executor captures between its final observation and the fence, and stores the result in the fence transaction so
that it survives a crash during the call. Secrets are redacted first. Errors are recorded in the capture and never block
the action.
"""

from collections.abc import Mapping, Sequence

import structlog
from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, OutboxRecord
from fleetwarden.domain.errors import FleetError, Refused, Retryable
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, plain
from fleetwarden.domain.secrets.redaction import harmless_words, redact, redacted_tail
from fleetwarden.ports.evidence import EvidenceSource, InstanceEvidence
from fleetwarden.ports.stores import Store, Tx

log = structlog.get_logger(__name__)
CAPTURED = frozenset({Kind.RESTART, Kind.STOP, Kind.DEPLOY, Kind.ROLLBACK})
LINES_MAX = 100  # of one replica
BYTES_MAX = 16 * 1024  # of one replica
TOTAL_BYTES_MAX = 96 * 1024  # for all replicas; at most twice this as JSON
INSTANCES_MAX = 32
DECISION_TIMEOUT_S = 10.0  # for a read that a decision depends on
KEPT_FOR: Micros = 30 * 86_400 * SECOND
_NEVER_KEPT = ("partly_masked", "unmasked", "crash_lines")


class CaptureCollector:
    """Captures evidence from the substrates that have a source.

    A capture must not delay an action, so `sources` time out soon. `patient_sources` serve the reads that decide.
    """

    def __init__(
        self, sources: Mapping[str, EvidenceSource], patient_sources: Mapping[str, EvidenceSource] | None = None
    ) -> None:
        self._sources = dict(sources)
        self._patient_sources = dict(patient_sources or sources)

    def before(self, record: OutboxRecord, service: Service | None) -> Mapping[str, JsonValue] | None:
        """Capture the action's target, or return None if the action is not destructive. Never raises."""
        request = record.request
        if request.kind not in CAPTURED or request.dry_run or service is None:
            return None
        return self._capture(
            service, frozenset({str(request.params["replica"])}) if "replica" in request.params else None
        )

    def of_replica(self, service: Service, replica: str, *, crashed: bool = False) -> Sequence[Mapping[str, JsonValue]]:
        """Capture one replica, if it can be read. With `crashed`, leave out the run after the crash. Never raises."""
        captured = self._capture(service, frozenset({replica}), crashed=crashed) or {}
        instances: Sequence[Mapping[str, JsonValue]] = captured.get("instances", ())
        return instances

    def lines_of(self, service: Service, replicas: frozenset[str]) -> list[str] | None:
        """Return the last output of these replicas for a decision. It is not masked. Never raises.

        The result is None if the read has failed for now, as on an engine that is too slow. Output that can never be
        read, as with some logging drivers, counts as empty.
        """
        source = self._patient_sources.get(service.substrate)
        if source is None or not replicas:
            return []
        try:
            found = source.capture(service, replicas, lines_max=LINES_MAX, bytes_max=BYTES_MAX)
        except Retryable as error:
            log.warning("output not read", service=service.name, error=str(error))
            return None
        except Exception as error:  # noqa: BLE001 - a refusal, or third-party code
            log.warning("output not readable", service=service.name, error=str(error))
            return []
        return [
            line for instance in found[:INSTANCES_MAX] for line in (instance.unmasked or instance.lines)[-LINES_MAX:]
        ]

    def _capture(
        self, service: Service, only: frozenset[str] | None, *, crashed: bool = False
    ) -> Mapping[str, JsonValue] | None:
        source = self._sources.get(service.substrate)
        if source is None:
            return None
        try:
            found = source.capture(service, only, lines_max=LINES_MAX, bytes_max=BYTES_MAX)
            found = [_until_crash(each) if crashed else each for each in found]
            return _capture_body([_by_shape(service, each) for each in _redact_logs(service, found)])
        except FleetError as error:
            log.warning("evidence not captured", service=service.name, error=str(error))
            return {"instances": [], "problem": redact(f"not captured: {error}")}
        except Exception as error:  # may be third-party code
            log.exception("evidence not captured", service=service.name)
            return {"instances": [], "problem": redact(f"not captured: {type(error).__name__}: {error}")}

    def last_lines(self, service: Service, lines_max: int = LINES_MAX) -> Mapping[str, JsonValue]:
        """Return current log tails as `{instances, problem?}`, redacted. Size limits grow with `lines_max`.

        Ids and hashes stay, unless a replica's secrets cannot be read: any of them could then be such a secret.
        Raises Refused if the substrate has no logs, or Retryable if nothing could be read.
        """
        source = self._patient_sources.get(service.substrate)
        if source is None:
            raise Refused(
                f"the output of {service.name} is unavailable: its substrate provides no logs", code="no_output"
            )
        found = source.capture(service, None, lines_max=lines_max, bytes_max=BYTES_MAX * lines_max // LINES_MAX)
        shown = [
            _by_shape(service, replace(each, lines=each.partly_masked)) if each.partly_masked else each
            for each in found
        ]
        return _capture_body(_redact_logs(service, shown, lines_max))


def _until_crash(evidence: InstanceEvidence) -> InstanceEvidence:
    """Drop the lines of the run that has followed a crash, if the platform can tell them apart."""
    return replace(evidence, lines=evidence.crash_lines or evidence.lines)


def _redact_logs(
    service: Service, found: Sequence[InstanceEvidence], lines_max: int = LINES_MAX
) -> list[InstanceEvidence]:
    """Redact each replica's log from the end, dividing the size limit among the replicas."""
    share = min(BYTES_MAX, TOTAL_BYTES_MAX // max(1, len(found[:INSTANCES_MAX]))) * lines_max // LINES_MAX
    environment = {} if service.spec is None else service.spec.env

    def masked(evidence: InstanceEvidence) -> InstanceEvidence:
        lines, cut = redacted_tail(evidence.lines, environment, lines_max, share)
        return replace(evidence, ended=redact(evidence.ended), lines=lines, cut=evidence.cut or cut)

    return [masked(each) if place < INSTANCES_MAX else replace(each, lines=()) for place, each in enumerate(found)]


def _by_shape(service: Service, evidence: InstanceEvidence) -> InstanceEvidence:
    return replace(evidence, lines=harmless_words(evidence.lines, (service.name, evidence.id, evidence.version)))


def _capture_body(found: Sequence[InstanceEvidence]) -> Mapping[str, JsonValue]:
    instances = [
        {name: value for name, value in plain(each).items() if name not in _NEVER_KEPT} | {"lines": list(each.lines)}
        for each in found[:INSTANCES_MAX]
    ]
    body: dict[str, JsonValue] = {"instances": instances}
    if len(found) > len(instances):
        body["problem"] = f"{len(found) - len(instances)} more replicas are not captured"
    return body


def keep(tx: Tx, action_seq: int, body: Mapping[str, JsonValue] | None) -> None:
    """Store a capture in the fence transaction. If the store refuses it, continue without it."""
    if body is None:
        return
    try:
        tx.captures.put(action_seq, body)
    except Refused as error:  # raised before any statement is sent
        log.warning("evidence not stored", action=action_seq, error=str(error))


def prune(store: Store) -> int:
    """Delete expired captures. Writes nothing if there are none. Raises StoreUnavailable."""
    due = store.read(_due)
    return store.transact("prune_evidence", lambda tx: tx.captures.prune(tx.now() - KEPT_FOR)) if due else 0


def _due(tx: Tx) -> bool:
    oldest = tx.captures.oldest()
    return oldest is not None and oldest < tx.now() - KEPT_FOR
