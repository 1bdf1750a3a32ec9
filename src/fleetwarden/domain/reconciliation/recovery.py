"""Rules for settling an unknown outcome from observations.

An unacknowledged call is settled, never repeated. Positive evidence must postdate the call and show a change that it
would have caused: the outbox key on an instance, a count or a start time. Negative evidence counts only after the
call's horizon, when it can no longer take effect. Inconclusive cases are left to an operator.
"""

from collections.abc import Mapping, Sequence

from fleetwarden.domain.actions import Kind, OutboxRecord
from fleetwarden.domain.fleet import INJECTED, Capabilities, InstanceStatus, ObservedInstance, ObservedService, Presence
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.versions import ROLLOUTS


class Judgement(Record):
    """Whether the action happened. `done` is None if that is undecided, with the cause in `reason`."""

    done: bool | None
    reason: str
    code: str = ""
    evidence: Mapping[str, JsonValue] = {}
    by_person: bool = False  # undecided, and further observations are unlikely to help


def after_horizon(record: OutboxRecord, at: Micros) -> bool:
    """Whether the call can no longer take effect at the store's time `at`."""
    return record.horizon_at is not None and at > record.horizon_at


def may_still_land(record: OutboxRecord, at: Micros) -> bool:
    """Whether the call is within its horizon and has no final acknowledgement."""
    acknowledged = record.outcome is not None and not record.outcome.unknown_outcome and not record.settled_by
    within = record.horizon_at is not None and at <= record.horizon_at
    return within and not record.idle and not (acknowledged and record.final_if_acknowledged)


def judge(record: OutboxRecord, observed: ObservedService | None, capabilities: Capabilities = INJECTED) -> Judgement:
    """Judge a recovery_pending record from one observation."""
    if record.request.dry_run:
        return Judgement(done=False, code="simulation_lost", reason="a dry run was interrupted; it changes nothing")
    if observed is None:
        return Judgement(done=None, reason=f"{record.request.target} cannot be observed now")
    if record.started_at is None or observed.observed_at < record.started_at:
        return Judgement(done=None, reason="the observation is older than the call")
    done, partly, detail = _seen(record, observed, capabilities)
    evidence = {"observed_at": observed.observed_at, "seen_by": observed.source, "found": detail}
    if done:
        return Judgement(done=True, reason=detail, evidence=evidence)
    if done is None:
        return Judgement(done=None, reason=f"{detail}: settle it manually", evidence=evidence, by_person=True)
    if record.negatives_by_person:
        reason = "its adapter has no lateness bound, so it can only be settled as failed manually"
        return Judgement(done=None, reason=reason, by_person=True)
    if not after_horizon(record, observed.observed_at):
        return Judgement(done=None, reason="not seen yet, and its effect may still land")
    return Judgement(done=False, code="partial" if partly else "not_done", reason=detail, evidence=evidence)


def _seen(record: OutboxRecord, observed: ObservedService, capabilities: Capabilities) -> tuple[bool | None, bool, str]:
    """Return (done or None if inconclusive, partly done, description)."""
    kind, params = record.request.kind, record.request.params
    before = record.request.evidence.facts
    if kind == Kind.STOP:
        return _judge_stop(record, observed)
    if kind in ROLLOUTS:
        return (
            _judge_async_rollout(record, observed) if capabilities.async_rollout else _judge_rollout(record, observed)
        )
    orchestrated = capabilities.self_healing_s > 0  # it starts replicas itself, so a new one proves nothing
    if kind == Kind.SCALE and (orchestrated or int(params.get("replicas", -1)) <= int(before.get("total", 0))):
        wanted, previous = int(params["replicas"]), int(before.get("total", 0))
        done = observed.total == wanted and previous != wanted
        return done, observed.total != previous, f"{observed.total} replicas, {previous} before, {wanted} requested"
    known = _identities_before(record)
    if known is None and not all(instance.key for instance in observed.instances):
        return None, False, "the running replicas carry no action key, and the earlier ones are unknown"
    started = [instance for instance in observed.instances if _made_by(instance, record, known or frozenset())]
    if kind == Kind.RESTART and orchestrated and any(not replica.key for replica in started):
        return None, False, "a new replica carries no action key, and the substrate may have replaced it itself"
    if kind == Kind.RESTART and "replica" in params:
        done = any(instance.id == str(params["replica"]) for instance in started)
        return done, False, f"#{params['replica']} was {'' if done else 'not '}started by this action"
    if kind == Kind.SCALE:
        wanted, previous = int(params["replicas"]), int(before.get("total", 0))
        done = observed.total >= wanted and len(started) >= wanted - previous
        return done, bool(started), f"{len(started)} of {wanted - previous} instances were started by this action"
    wanted = int(params.get("replicas", before.get("total", 0)) or 1)
    detail = f"{len(started)} of {wanted} instances were started by this action"
    if kind == Kind.START and 0 < len(started) < wanted:
        return _judge_start(record, observed, started, wanted, detail)
    return len(started) >= wanted, bool(started), detail


def _judge_start(
    record: OutboxRecord, observed: ObservedService, made: Sequence[ObservedInstance], wanted: int, detail: str
) -> tuple[bool | None, bool, str]:
    """Judge a start: every slot must hold an instance that it created or that was already running."""
    if observed.total < wanted:
        return False, True, detail
    lived = {
        instance.get("identity")
        for instance in record.request.evidence.facts.get("instances", ())
        if instance.get("status") != InstanceStatus.DOWN
    }
    if all(instance in made or instance.identity in lived for instance in observed.instances):
        return True, False, f"{detail}, the others ran before"
    return None, True, f"{detail}, and it is unknown whether the others needed it"


def _judge_stop(record: OutboxRecord, observed: ObservedService) -> tuple[bool, bool, str]:
    """Judge a stop. A stop removes slots, whereas a crashed instance keeps its slot."""
    before = record.request.evidence.facts
    existing, total = int(before.get("existing", 0)), int(before.get("total", 0))
    if observed.presence is Presence.STOPPED_BY_US and observed.stop_key:
        detail = "stopped by this action" if observed.stop_key == record.key else "stopped by another action"
        return observed.stop_key == record.key, False, detail
    if observed.presence is Presence.STOPPED_BY_OTHER:
        return False, False, "stopped outside fleetwarden"
    done = observed.total == 0 and total > 0
    partly = observed.existing < existing or observed.total < total
    return done, partly, f"{observed.total} of {total} slots are left, {observed.existing} of {existing} instances live"


def _judge_async_rollout(record: OutboxRecord, observed: ObservedService) -> tuple[bool | None, bool, str]:
    """Judge an asynchronous rollout: it is done once the version is set. The watch decides if it works."""
    wanted, before = record.request.params.get("version"), record.request.evidence.facts.get("version")
    if not observed.version:
        return None, False, "the version that is set cannot be observed"
    return observed.version == wanted != before, False, f"version {observed.version} is set, {before} was before"


def _judge_rollout(record: OutboxRecord, observed: ObservedService) -> tuple[bool | None, bool, str]:
    """Judge a rollout: every replica must run the version, either newly or because this action started it."""
    wanted = str(record.request.params.get("version", ""))
    slots = observed.instances
    if not slots or not all(instance.version for instance in slots):
        return None, False, "the version of its replicas cannot be observed"
    # skip slots without a process
    there = [instance for instance in slots if instance.version == wanted and instance.identity]
    started = [instance for instance in there if instance.key == record.key]
    before = [str(instance.get("version", "")) for instance in record.request.evidence.facts.get("instances", ())]
    changed = bool(started) or any(version != wanted for version in before)
    detail = f"{len(there)} of {len(slots)} replicas run version {wanted}, {len(started)} were started by this action"
    if dead := _left_dead(record, slots):
        return False, bool(started), f"{detail}; not replaced: {dead} of those that were dead before"
    return len(there) == len(slots) and changed, bool(started), detail


def _left_dead(record: OutboxRecord, slots: Sequence[ObservedInstance]) -> int:
    """Return a lower bound on dead replicas that the rollout missed. It replaces them regardless of version."""
    facts, known = record.request.evidence.facts, _identities_before(record)
    if known is None or "existing" not in facts:
        return 0
    unhealthy = {instance.get("id") for instance in facts["instances"] if instance.get("status") != InstanceStatus.UP}
    same = sum(
        instance.id in unhealthy and instance.key != record.key and instance.identity in known for instance in slots
    )
    dead = int(facts.get("total", 0)) - int(facts["existing"])
    return max(0, same - max(0, len(unhealthy) - dead))  # unhealthy but live replicas are not replaced


def _identities_before(record: OutboxRecord) -> frozenset[str] | None:
    """Return the instance identities from just before the call, or None if they are not all known.

    Identities are compared instead of times, because the substrate and the store use different clocks.
    """
    facts = record.request.evidence.facts
    listed = facts.get("instances")
    if not isinstance(listed, list):
        return None
    target = str(record.request.params.get("replica", ""))  # the restart of one replica needs only that one
    if len(listed) < int(facts.get("total", 0)) and not any(replica.get("id") == target for replica in listed):
        return None
    return frozenset(str(instance.get("identity", "")) for instance in listed if isinstance(instance, Mapping))


def _made_by(instance: ObservedInstance, record: OutboxRecord, before: frozenset[str]) -> bool:
    """Whether this action started the instance. A slot without an identity was only planned."""
    if instance.key:
        return instance.key == record.key and bool(instance.identity)
    return bool(instance.identity) and instance.identity not in before
