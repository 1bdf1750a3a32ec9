"""Assess the fault of one service: first its state, then the urgency of its notification, and its text last."""

from msgspec.structs import replace

from fleetwarden.domain.availability.outages import OUTAGE_MIN, Shortage
from fleetwarden.domain.fleet import InvalidEntry
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.incidents.description import describe, describe_invalid, describe_undeclared
from fleetwarden.domain.incidents.model import Fault, Reason
from fleetwarden.domain.incidents.situation import Delays, Situation
from fleetwarden.domain.incidents.states import advance, withdrawn, without_observation
from fleetwarden.domain.incidents.urgency import Urgency, urgency

REGISTRY = "registry"  # stands for the observer of services whose entries are invalid


def assess(known: Fault | None, situation: Situation, delays: Delays) -> Fault | None:
    """Return the service's fault after this observation, or None if it has none. `known` is its fault so far."""
    transition = advance(known, situation, delays)
    if transition is None:
        return None
    fault = _with_urgency(transition.fault, urgency(transition, situation, delays))
    return describe(fault, transition.finding, situation)


def assess_invalid(known: Fault | None, name: str, entry: InvalidEntry, gap: Shortage, delays: Delays) -> Fault | None:
    """Return the fault of a service that cannot be observed, because its entry in the registry is invalid.

    `gap` is the period without observations. The fault pages once that period has lasted as long as an outage may.
    Return None if the `known` fault has ended, so that the next pass begins a new fault.
    """
    fault = without_observation(known, name, REGISTRY, gap.since, delays)
    if fault is None:
        return None
    due = min(fault.since, gap.since) + max(delays.outage, OUTAGE_MIN)
    reason = Reason.OVERDUE_OUTAGE if gap.seen_at >= due else Reason.UNOBSERVED
    page = Urgency(reason=reason, at=min(fault.notify_at or due, due), critical=True)
    fault = replace(fault, group=entry.group, opens_at=min(fault.opens_at, due))
    return describe_invalid(_with_urgency(fault, page), entry)


def assess_undeclared(known: Fault | None, now: Micros) -> Fault | None:
    """Withdraw the fault of a service that has been removed from the registry. Return None once it can be deleted."""
    fault = withdrawn(known, now)
    return None if fault is None else describe_undeclared(_with_urgency(fault, Urgency()))


def _with_urgency(fault: Fault, found: Urgency) -> Fault:
    """Copy the reason, the time and the severity of a notification to the fault."""
    return replace(fault, reason=found.reason, notify_at=found.at, critical=found.critical)
