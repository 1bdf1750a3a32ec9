"""One row for each reason to notify an incident, or to wait. The time is 0, and faults began at -100."""

import pytest

from fleetwarden.domain.incidents.grouping import Group
from fleetwarden.domain.incidents.lifecycle import notified
from fleetwarden.domain.incidents.model import (
    Affected,
    Fault,
    Handler,
    Incident,
    IncidentKind,
    NextStep,
    Reason,
    ReleaseState,
)
from fleetwarden.domain.incidents.notifying import severity_due
from fleetwarden.domain.lifecycles import FaultState
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.policy.circuit_breaker import Breaker
from tests.domain.incidents.situations import at


def fault(service="web", **fields):
    defaults = {"state": FaultState.FAILING, "since": at(-100), "notify_at": at(-1), "critical": True}
    return Fault(service=service, kind=IncidentKind.DOWN, **defaults | fields)


def three(**fields):
    return [fault(name, notify_at=at(10), **fields) for name in "abc"]


def paged(seconds_ago, **fields):
    return {"notified_at": at(-seconds_ago), "paged_at": at(-seconds_ago), "announced": ("web",)} | fields


def step(verb):
    return (NextStep(verb=verb, label="", command="", ref="A-2"),)


WEB, NEW = [fault()], {"opened_at": at(-5)}
OVERDUE = {"reason": Reason.OVERDUE_OUTAGE}
ROLL_BACK = paged(60, notified_of="grant:A-1", steps=step(Verb.ROLL_BACK))
ROWS = {
    "a due fault": (WEB, {}, "critical"),
    "a fault that is no page": ([fault(critical=False)], {}, "error"),
    "a fault that is not due": ([fault(notify_at=at(1))], {}, ""),
    "an observed service": ([fault(managed=False)], {}, ""),
    "services are still joining": (WEB, NEW | {"grew_at": at(-2)}, ""),
    "services have been joining for long": (WEB, {"grew_at": at(-2)}, "critical"),
    "the root cause has yet to fail": ([fault(waits_for="db")], NEW, ""),
    "a wide outage": (three(), {}, "critical"),
    "a wide outage in repair": (three(handler=Handler.PLANE), {}, "error"),
    "a wide outage under a freeze": (three(reason=Reason.FROZEN), {}, ""),
    "a wide outage before a rollback is decided": (three(reason=Reason.ROLLBACK_UNDECIDED), {}, ""),
    "nothing new": (WEB, paged(3600), ""),
    "an error becomes critical": (WEB, {"notified_at": at(-1)}, "critical"),
    "an announced repair gets its time": (three(), {"notified_at": at(-59)}, ""),
    "another outage": ([*WEB, fault("mail", **OVERDUE)], paged(9), "critical"),
    "the outage of a dependant": ([*WEB, fault("app", needs=("web",), **OVERDUE)], paged(9), "error"),
    "more services behind the engine that has paged": (
        [fault(name, observer="docker@", **OVERDUE) for name in ("web", "mail")],
        paged(9),
        "error",
    ),
    "a reminder": (WEB, paged(4 * 3600), "critical"),
    "a new outage of the same service": ([fault(**OVERDUE)], paged(1, relapsed=("web",)), "critical"),
    "a new step just after a page": (WEB, paged(59, steps=step(Verb.GRANT), notified_of="grant:A-1"), ""),
    "an approval after a page that asked for nothing": (WEB, paged(3, steps=step(Verb.GRANT)), "error"),
    "a new step soon after a page": (WEB, paged(60, steps=step(Verb.GRANT)), "error"),
    "a new step long after a page": (WEB, paged(900, steps=step(Verb.GRANT)), "critical"),
    "a person's own request": ([fault(requested="A-2")], paged(60, steps=step(Verb.GRANT)), ""),
    "an expired approval": ([fault(release_state=ReleaseState.LEFT_RUNNING)], ROLL_BACK, "error"),
    "a rejected approval": ([fault(release_state=ReleaseState.ROLLBACK_REJECTED)], ROLL_BACK, ""),
    "an approval that a fix has replaced": ([fault(release_state=ReleaseState.FAILED)], ROLL_BACK, ""),
    "found down after a gap": (WEB, paged(60, notified_unobserved=True), "error"),
    "found in repair after a gap": ([fault(handler=Handler.PLANE)], paged(60, notified_unobserved=True), ""),
}


def incident(faults, fields):
    services = tuple(Affected(name=each.service) for each in faults)
    return Incident(
        kind=IncidentKind.DOWN, title="", services=services, failing=len(faults), **{"opened_at": at(-100)} | fields
    )


@pytest.mark.parametrize(("faults", "fields", "severity"), ROWS.values(), ids=ROWS)
def test_the_first_reason_that_applies_gives_the_severity(faults, fields, severity):
    assert severity_due(incident(faults, fields), Group(faults=tuple(faults)), at(0)) == severity


def test_a_storm_pages_without_a_fault():
    storms = {"": Breaker(since=at(-3), unhealthy=5, total=9, threshold=5)}
    assert severity_due(incident([], NEW), Group(storms=storms), at(0)) == "critical"


@pytest.mark.parametrize(("serving", "severity"), [({"web": at(-70)}, "critical"), ({}, "")])
def test_an_outage_is_news_after_a_page_that_showed_the_service_as_ready(serving, severity):
    told = notified(incident(WEB, {"serving": serving}), Group(faults=tuple(WEB)), "critical", at(-65))
    assert severity_due(told, Group(faults=(fault(**OVERDUE),)), at(0)) == severity
