"""At least one row for each rule of `ADVICE`: who has to act, the text, and the command of the first step."""

import pytest

from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.availability.symptoms import OpenAlert
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.events.model import Severity
from fleetwarden.domain.fleet import Inactive, InstanceStatus, Mode, RestorePoint, ServiceStatus
from fleetwarden.domain.incidents.advice import ADVICE
from fleetwarden.domain.incidents.rollout_status import RolloutState, RolloutStatus
from fleetwarden.domain.lifecycles import DataState, Phase
from fleetwarden.domain.releases.database_errors import DATABASE_UNAVAILABLE
from fleetwarden.domain.releases.history import APPROVAL, Origin, Rollback
from fleetwarden.domain.releases.rollback import Target
from fleetwarden.domain.releases.rollback_decision import RollBack
from tests.domain.incidents.situations import (
    DOWN,
    STARTING,
    UP,
    after,
    approval,
    at,
    failed_release,
    release,
    request,
    seen,
    situation,
)

CRASHED, NEW, NEW_CRASHED = seen(DOWN), seen(UP, version="2"), seen(DOWN, version="2")
SLOW = seen(STARTING, version="2", replica={"protected": True, "starting_since": at(0)})
EXITED = seen(InstanceStatus.UNKNOWN, status=ServiceStatus.UNKNOWN, replica={"inactive": Inactive.UNEXPLAINED_EXIT})
MIGRATED = failed_release(runs=False, migrated=True, unrestored="its data")
GOOD = RollBack(target=Target(release=release("1"), params={"version": "1"}, reason=""))
DEPLOY = request(Kind.DEPLOY, version="2")
ONLY_RESTARTED = RestorePoint(revision=Revision(version="2"), obstacle="check the ConfigMap", is_futile=True)
FREEZE = Block(cause=Cause.FREEZE, reason="", service="web", ref="fleetwarden freeze off")


def rollout(state):
    return RolloutStatus(state=state, detail="the disk is full")


def rolled_back(**fields):
    return release("1", number=3, origin=Origin.ROLLBACK, phase=Phase.WATCHING, **fields)


def pending_rollback(facts):
    return (approval(Kind.ROLLBACK, "operator", facts, version="1"),)


def case(observed, **fields):
    return situation(90, observed, short_since=None if observed["ready"] else 0, **fields)


def alerted(latest, *, firing=True):
    """Version 2 has failed and was replaced by `latest`, and its alert has not resolved."""
    alert = OpenAlert(event=1, name="Errors", severity=Severity.CRITICAL, since=at(0), heard_at=at(0), firing=firing)
    return case(seen(UP), alerts=(alert,), latest=latest, **failed_release(runs=False))


ROWS = [
    ("observe_only", case(CRASHED, service={"mode": Mode.OBSERVE}), "person", "", "logs"),
    ("missing_data", case(seen(DOWN, replica={"lacks_data": True})), "person", "", "explain"),
    ("stalled_rollout", case(SLOW, rollout=rollout(RolloutState.ENDING)), "plane", "Its halted", "rollout status"),
    (
        "stalled_rollout",
        case(CRASHED, rollout=rollout(RolloutState.RESTORE_STALLED)),
        "person",
        "The restore",
        "rollout status",
    ),
    (
        "stalled_rollout",
        case(CRASHED, rollout=rollout(RolloutState.STUCK)),
        "person",
        "It stays stopped",
        "rollout status",
    ),
    (
        "stalled_rollout",
        case(CRASHED, rollout=rollout(RolloutState.RETRYING)),
        "person",
        "Its rollout retries",
        "rollout status",
    ),
    (
        "stalled_rollout",
        case(CRASHED, rollout=rollout(RolloutState.UNCONFIRMED)),
        "person",
        "Its deploy waits",
        "rollout promote",
    ),
    (
        "stalled_rollout",
        case(CRASHED, rollout=rollout(RolloutState.STOPPED)),
        "person",
        "It is stopped",
        "rollout abort",
    ),
    ("fails_on_migrated_data", case(CRASHED, **MIGRATED), "person", "", "updates"),
    (
        "fails_on_kept_data",
        case(CRASHED, latest=rolled_back(left=("/data",)), **failed_release(runs=False, snapshot="5f2a")),
        "person",
        "",
        "snapshots list",
    ),
    (
        "fails_after_manual_rollback",
        case(CRASHED, latest=rolled_back(failure=failed_release()["release"].failure, stopped_at=at(-5))),
        "person",
        "The rollback to 1 has failed",
        "snapshots list",
    ),
    (
        "partial_rollback",
        case(CRASHED, latest=rolled_back(unrestored="a secret")),
        "person",
        "It was rolled back in part",
        "rollout accept",
    ),
    (
        "outside_cause",
        case(seen(UP, restore_points=(ONLY_RESTARTED,)), **failed_release(runs=False)),
        "person",
        "No new replica",
        "action propose restart_service",
    ),
    ("runs_on_migrated_data", case(seen(UP), **MIGRATED), "person", "Its health check may pass", "executions show X-7"),
    (
        "split_application",
        case(seen(UP), split="worker", **failed_release(runs=False)),
        "person",
        "The services",
        "updates",
    ),
    (
        "rollback_by_platform",
        case(seen(DOWN, template="t"), latest=rolled_back()),
        "plane",
        "It is being rolled back",
        "rollout status",
    ),
    ("lost_network", case(seen(DOWN, replica={"disconnected": True}), watched="1"), "person", "", "explain"),
    ("lost_node", case(seen(DOWN, replica={"node_lost": True}), watched="1"), "person", "", "explain"),
    (
        "stopped_answering",
        case(seen(DOWN, replica={"unanswered": "it hangs"})),
        "person",
        "It has no health check",
        "action propose restart_service",
    ),
    ("shared_approval", case(NEW, shared=approval(Kind.ROLLBACK), **failed_release()), "person", "", "approvals grant"),
    (
        "risky_rollback",
        case(NEW, **failed_release(application="a", rollback=Rollback(key="k"))),
        "plane",
        "It goes back only",
        "logs",
    ),
    (
        "risky_rollback",
        case(NEW, approvals=pending_rollback({DATABASE_UNAVAILABLE: True}), **failed_release()),
        "person",
        "Its output shows",
        "logs",
    ),
    (
        "risky_rollback",
        case(NEW, remedy=GOOD, **failed_release(rollback=Rollback(key="k", decided=True, provisional=True))),
        "person",
        "It serves again",
        "logs",
    ),
    (
        "risky_rollback",
        case(NEW, remedy=GOOD, latest=rolled_back(), **failed_release()),
        "person",
        "It has been rolled back once",
        "rollback web 1",
    ),
    (
        "risky_rollback",
        case(NEW, approvals=pending_rollback({APPROVAL: "of data"}), **failed_release()),
        "person",
        "Its rollback requires",
        "approvals grant",
    ),
    (
        "ending_rollout",
        case(SLOW, running=DEPLOY, rollout=rollout(RolloutState.ENDING)),
        "plane",
        "The deploy of 2 has halted",
        "rollout status",
    ),
    ("left_alone", case(EXITED), "person", "Nothing shows why", "action propose restart_service"),
    ("left_alone", case(SLOW), "person", "It has not been seen ready", "action propose restart_service"),
    ("left_alone", case(SLOW, watched="2"), "person", "It has not been seen ready", "rollback web"),
    ("left_alone", case(SLOW, running=DEPLOY), "person", "Its new version 2", "rollout abort"),
    ("running_action", case(CRASHED, running=request(Kind.RESTART)), "plane", "The restart is in progress", "logs"),
    ("running_action", case(CRASHED, running=request(Kind.ROLLBACK)), "plane", "The rollback is in", "rollout status"),
    ("open_alert", alerted(rolled_back()), "plane", "The incident ends when", "logs"),
    ("open_alert", alerted(release("2", number=4, phase=Phase.WATCHING)), "person", "", "explain"),
    ("open_alert", alerted(rolled_back(), firing=False), "person", "Nothing shows whether", "events dismiss web"),
    ("awaited_verdict", case(NEW_CRASHED, watched="2"), "person", "Its watch has no verdict yet", "rollback web"),
    (
        "awaited_verdict",
        case(NEW_CRASHED, watched="2", outage="db is down"),
        "plane",
        "Its watch has no verdict, since",
        "logs",
    ),
    (
        "undecided_rollback",
        situation(1, NEW_CRASHED, short_since=-90, **failed_release(rollback=Rollback(key="k"))),
        "plane",
        "Its rollback is about to be decided",
        "logs",
    ),
    ("blocked_repair", case(CRASHED, block=Cause.BACKOFF), "person", "Restarts have not helped", "logs"),
    (
        "blocked_repair",
        case(CRASHED, block=Cause.RATE),
        "person",
        "",
        "action propose restart_service web --break-glass",
    ),
    ("blocked_repair", case(NEW_CRASHED, remedy=GOOD, **failed_release()), "person", "", "rollback web"),
    ("blocked_repair", case(NEW_CRASHED, remedy=GOOD, denial=FREEZE, **failed_release()), "person", "", "freeze off"),
    ("usual_repair", case(CRASHED), "plane", "An automatic repair may follow", "logs"),
    ("usual_repair", case(seen(STARTING)), "plane", "It is starting again", "logs"),
    (
        "usual_repair",
        case(seen(STARTING), **failed_release(runs=False, data=DataState.CHANGED)),
        "plane",
        "Its earlier revision",
        "executions show X-7",
    ),
]


@pytest.mark.parametrize(("rule", "given", "handler", "text", "command"), ROWS, ids=[row[0] for row in ROWS])
def test_the_first_rule_that_applies_gives_the_advice(rule, given, handler, text, command):
    fault = after(given)
    assert next(each.__name__ for each in ADVICE if each(fault, given)) == f"_{rule}"
    assert (fault.handler, fault.progress[: len(text) or None]) == (handler, text)
    assert fault.steps[0].command.startswith(f"fleetwarden {command}")


def test_every_rule_has_a_row():
    assert list(dict.fromkeys(f"_{row[0]}" for row in ROWS)) == [each.__name__ for each in ADVICE]


@pytest.mark.parametrize(("served_s", "command"), [(20, "updates"), (400, "logs web")])
def test_no_restore_is_advised_for_old_code_that_had_served_on_migrated_data(served_s, command):
    later = MIGRATED | {"escalation": None}
    serving = (situation(0, seen(UP), **MIGRATED), situation(served_s, seen(UP), **later))
    assert after(*serving, situation(served_s + 5, CRASHED, **later)).steps[0].command == f"fleetwarden {command}"


def test_old_code_on_migrated_data_names_the_backup_and_closes_the_incident_only_second():
    first, second, *_ = after(case(seen(UP), backup_at=at(0), **MIGRATED)).steps
    assert first.label.endswith("restore the backup that its deploy made after 1970-01-01T00:16:40.000000Z")
    assert second.command == "fleetwarden rollout accept web"


@pytest.mark.parametrize(
    ("observed", "command"),
    [
        (seen(STARTING, generation=1), "explain"),  # unschedulable
        (seen(UP, generation=1, total=2, status=ServiceStatus.DEGRADED), "explain"),  # over its quota
        (seen(STARTING, generation=1, replica={"started_at": at(0)}), "logs"),
    ],
)
def test_a_replica_that_was_never_started_has_no_logs_to_read(observed, command):
    assert after(situation(900, observed, short_since=0)).steps[0].command == f"fleetwarden {command} web"
