"""One row for each rule by which a fault begins, changes its state and is deleted."""

import pytest

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.blocks import Cause
from fleetwarden.domain.fleet import DesiredState, Presence, ProcessSpec
from fleetwarden.domain.incidents.situation import REPEATED_FAILURE, Escalation
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.history import Origin
from tests.domain.incidents.situations import (
    DOWN,
    STARTING,
    UP,
    after,
    approval,
    at,
    failed_release,
    release,
    seen,
    situation,
)

PROCESS = {"spec": ProcessSpec(command=("serve",))}
STOPPED = {"desired": DesiredState.STOPPED}
CRASH, BACK = situation(0, seen(DOWN)), situation(10, seen(UP))
REPEATED = Escalation(at=at(0), code=REPEATED_FAILURE, reason="refused")


def lost(seconds, **fields):
    return situation(seconds, None, **{"service": PROCESS, "block": Cause.UNOBSERVED} | fields)


STATES = {
    "a healthy service has no fault": ([BACK], None),
    "a failure is a fault at once": ([CRASH], "failing"),
    "an action may look like a failure": ([situation(0, seen(DOWN), changing=True)], None),
    "a start is no fault": ([situation(59, seen(STARTING), short_since=0)], None),
    "a long start is an outage": ([situation(60, seen(STARTING), short_since=0)], "failing"),
    "a first start gets longer": ([situation(60, seen(STARTING), short_since=0, first_start=True)], None),
    "a missing replica gets longer": ([situation(299, seen(UP, STARTING), short_since=0)], None),
    "a missing replica becomes a fault": ([situation(300, seen(UP, STARTING), short_since=0)], "failing"),
    "a restart ends nothing": ([CRASH, situation(10, seen(STARTING))], "failing"),
    "health begins the recovery": ([CRASH, BACK], "recovering"),
    "a short while of health proves nothing": ([CRASH, BACK, situation(39, seen(UP))], "recovering"),
    "a while of health ends it": ([CRASH, BACK, situation(40, seen(UP))], None),
    "a successful watch ends it": ([CRASH, BACK, situation(15, seen(UP), verified_at=at(14))], None),
    "a resolved alert ends it": ([CRASH, BACK, situation(15, seen(UP), final=True)], None),
    "a recovery can fail": ([CRASH, BACK, situation(20, seen(DOWN))], "failing"),
    "an old observation changes nothing": ([CRASH, BACK, situation(20, seen(DOWN, observed_at=at(5)))], "recovering"),
    "a relapse needs longer health": (
        [situation(0, seen(DOWN), recurs=True), BACK, situation(309, seen(UP))],
        "recovering",
    ),
    "a stop withdraws it": ([CRASH, situation(10, seen(DOWN), service=STOPPED)], "withdrawn"),
    "a withdrawn fault is deleted": ([CRASH, *(situation(s, seen(DOWN), service=STOPPED) for s in (10, 14))], None),
    "a withdrawn fault can fail again": (
        [CRASH, situation(10, seen(DOWN), service=STOPPED), situation(12, seen(DOWN))],
        "failing",
    ),
    "a lost observation is a fault": ([lost(0)], "unobserved"),
    "a short gap is forgotten": ([lost(0), situation(59, seen(UP))], None),
    "a long gap recovers": ([lost(0), situation(60, seen(UP))], "recovering"),
    "a gap can turn out to be a failure": ([lost(0), situation(60, seen(DOWN))], "failing"),
    "a service that was last seen down keeps failing": ([CRASH, lost(90, short_since=0)], "failing"),
    "a service that last served becomes unobserved": (
        [situation(0, seen(UP, DOWN)), lost(90, short_since=10)],
        "unobserved",
    ),
    "a gap in a recovery gets a fault of its own": ([CRASH, BACK, lost(20)], None),
    "a blocked start is a fault": (
        [
            situation(
                0,
                seen(DOWN, presence=Presence.NEVER_STARTED),
                block=Cause.APPROVAL,
                approvals=(approval(Kind.START),),
            )
        ],
        "failing",
    ),
    "a failed release fails while it runs": ([situation(0, seen(UP, version="2"), **failed_release())], "failing"),
    "a failed release can be kept": (
        [situation(0, seen(UP, version="2"), **failed_release(cleared=True))],
        "recovering",
    ),
    "a failed release ends once it is gone": ([situation(0, seen(UP), **failed_release(runs=False))], "recovering"),
    "migrated data outlasts health": (
        [situation(0, seen(UP), **failed_release(runs=False, unrestored="its data"))],
        "failing",
    ),
    "a split application outlasts health": ([CRASH, situation(10, seen(UP), split="worker")], "failing"),
    "another member's job outlasts health": ([CRASH, situation(10, seen(UP), beside_job=True)], "failing"),
    "a failing scale outlasts health": (
        [situation(0, seen(UP), escalation=REPEATED, scale_failed_at=at(0))],
        "failing",
    ),
    "a failed version is not its own rollback": (
        [
            situation(
                0,
                seen(UP, version="2"),
                latest=release("1", number=3, origin=Origin.ROLLBACK, phase=Phase.WATCHING),
                **failed_release(runs=False),
            )
        ],
        "failing",
    ),
}


@pytest.mark.parametrize(("situations", "state"), STATES.values(), ids=STATES)
def test_the_state_follows_from_the_observations(situations, state):
    fault = after(*situations)
    assert (fault and fault.state) == state


def test_the_repair_of_an_outage_does_not_become_its_cause():
    crash = situation(0, seen(DOWN, replica={"detail": "exited with code 3"}))
    repair = seen(STARTING, replica={"detail": "being replaced", "starting_since": at(5)})
    assert after(crash, situation(70, repair, short_since=0)).cause == untyped("exited with code 3")
