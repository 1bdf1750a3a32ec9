"""One row for each reason to notify a fault."""

import pytest

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.blocks import Cause
from fleetwarden.domain.fleet import Presence, ProcessSpec
from fleetwarden.domain.incidents.situation import Escalation
from fleetwarden.domain.releases.history import Rollback
from tests.domain.incidents.situations import DOWN, STARTING, UP, after, at, failed_release, request, seen, situation

NEW = seen(UP, version="2")
FAILED_ACTION = Escalation(at=at(0), code="failed_watch", reason="it is down")
FROZEN = situation(0, seen(DOWN), block=Cause.FREEZE)
PAGE, ERROR = True, False

URGENCIES = {
    "an outage": ([situation(0, seen(DOWN))], "outage", 60, PAGE),
    "a failed replica": ([situation(0, seen(UP, DOWN))], "degraded", 300, ERROR),
    "a spent budget": ([situation(0, seen(DOWN), block=Cause.RATE)], "needs_person", 0, PAGE),
    "a first start": (
        [situation(0, seen(DOWN, presence=Presence.NEVER_STARTED), block=Cause.FORBIDDEN)],
        "routine_start",
        300,
        PAGE,
    ),
    "a freeze": ([FROZEN], "frozen", 300, PAGE),
    "a lifted freeze": ([FROZEN, situation(70, seen(DOWN), short_since=0)], "outage", 130, PAGE),
    "a freeze that is lifted late": ([FROZEN, situation(280, seen(DOWN), short_since=0)], "outage", 300, PAGE),
    "an outage after a lifted freeze": (
        [FROZEN, *(situation(s, seen(STARTING), short_since=0) for s in (70, 130))],
        "overdue_outage",
        0,
        PAGE,
    ),
    "an overdue outage": ([situation(60, seen(STARTING), short_since=0)], "overdue_outage", 0, PAGE),
    "an overdue replica": ([situation(300, seen(UP, STARTING), short_since=0)], "missing_replica", 0, ERROR),
    "an undecided rollback": (
        [situation(0, NEW, **failed_release(rollback=Rollback(key="k")))],
        "rollback_undecided",
        20,
        ERROR,
    ),
    "a rollback under a freeze": (
        [situation(0, NEW, block=Cause.FREEZE, **failed_release(rollback=Rollback(key="k")))],
        "rollback_undecided",
        20,
        PAGE,
    ),
    "a failed release that stays": ([situation(0, NEW, **failed_release())], "failed_release", 0, PAGE),
    "a failed release that is rolled back": (
        [situation(0, NEW, running=request(Kind.ROLLBACK), **failed_release())],
        "failed_release",
        0,
        ERROR,
    ),
    "a failed release that is gone": ([situation(0, seen(UP), **failed_release(runs=False))], "escalated", 0, ERROR),
    "old code on migrated data": (
        [situation(0, seen(UP), **failed_release(runs=False, unrestored="its data"))],
        "migrated_data",
        0,
        PAGE,
    ),
    "a failed action": ([situation(0, seen(UP, DOWN), escalation=FAILED_ACTION)], "escalated", 0, PAGE),
    "a failed action on a healthy service": ([situation(0, seen(UP), escalation=FAILED_ACTION)], "escalated", 0, PAGE),
    "a lost observation": (
        [situation(0, None, service={"spec": ProcessSpec(command=("serve",))}, block=Cause.UNOBSERVED)],
        "unobserved",
        60,
        PAGE,
    ),
}


@pytest.mark.parametrize(("situations", "reason", "due_s", "critical"), URGENCIES.values(), ids=URGENCIES)
def test_a_fault_is_notified_for_its_reason(situations, reason, due_s, critical):
    fault = after(*situations)
    assert (fault.reason, fault.notify_at, fault.critical) == (reason, at(due_s), critical)


def test_a_recovery_cancels_the_notification():
    assert after(situation(0, seen(DOWN)), situation(10, seen(UP))).notify_at is None
