"""Builders for the situation of a service `web`. Times are in seconds after an arbitrary start."""

from fleetwarden.domain.actions import ActionApproval, ActionRequest, Evidence, Kind, Revision
from fleetwarden.domain.availability.outages import Shortage
from fleetwarden.domain.blocks import Block
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Service, ServiceStatus
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.incidents.faults import assess
from fleetwarden.domain.incidents.situation import Delays, Escalation, Situation
from fleetwarden.domain.lifecycles import ApprovalState, Phase
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.history import Failure, FailureCause, Origin, Release

UP, DOWN, STARTING = InstanceStatus.UP, InstanceStatus.DOWN, InstanceStatus.STARTING


def at(seconds):
    return (1000 + seconds) * SECOND


def seen(*statuses, version="1", replica=None, **fields):
    """The fields of an observation with one replica for each status. `replica` has further fields of the first."""
    instances = tuple(
        ObservedInstance(id=str(index), status=status, version=version, **((replica or {}) if index == 0 else {}))
        for index, status in enumerate(statuses)
    )
    ready = statuses.count(UP)
    status = ServiceStatus.UP if ready == len(statuses) else ServiceStatus.DEGRADED
    status = ServiceStatus.DOWN if set(statuses) == {DOWN} else status
    return {
        "status": status,
        "ready": ready,
        "total": len(statuses),
        "version": version,
        "instances": instances,
    } | fields


def situation(seconds, observed, *, service=None, block=None, short_since=None, **fields):
    """`observed` is from `seen`, `service` has fields of the service, and `block` is a cause."""
    now = at(seconds)
    if observed is not None:
        observed = ObservedService(**{"name": "web", "observed_at": now, "source": "test"} | observed)
    if short_since is not None:
        fields["shortage"] = Shortage(since=at(short_since), seen_at=now, outage=not (observed and observed.ready))
    return Situation(
        now=now,
        service=Service(name="web", **service or {}),
        observed=observed,
        block=block and Block(cause=block, reason="blocked", service="web", kind=Kind.RESTART, ref="db"),
        **fields,
    )


def after(*situations):
    """The fault after these situations in turn."""
    fault = None
    for each in situations:
        fault = assess(fault, each, Delays())
    return fault


def request(kind, source="reconciler", facts=None, **params):
    evidence = Evidence(facts=facts or {})
    return ActionRequest(
        kind=kind, target="web", params=params, source=source, requested_by=source, key="k", evidence=evidence
    )


def approval(kind, source="reconciler", facts=None, **params):
    return ActionApproval(
        seq=1,
        status=ApprovalState.PENDING,
        request=request(kind, source, facts, **params),
        digest="",
        decision_seq=1,
        reason="",
        waives=(),
        created_at=0,
        expires_at=0,
    )


def release(version="2", **fields):
    defaults = {"number": 2, "origin": Origin.DEPLOY, "phase": Phase.FAILED, "at": at(-10), "runs": True}
    return Release(revision=Revision(version=version), **defaults | fields)


def failed_release(**fields):
    """The fields of a situation in which version 2 has failed at time 0."""
    failure = Failure(cause=FailureCause.UNHEALTHY, at=at(0), reason=untyped("it crashed"))
    escalation = Escalation(at=at(0), code="failed_watch", reason="it crashed")
    return {"release": release(failure=failure, action_seq=7, **fields), "escalation": escalation}
