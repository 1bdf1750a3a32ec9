"""What each member of an application does next."""

import pytest
from msgspec.structs import replace

from fleetwarden.domain.failures import Halted
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import DataState, Phase
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.history import Origin
from fleetwarden.domain.releases.reports import Progress
from fleetwarden.domain.releases.turns import GoBack, Join, Proceed, next_turn
from fleetwarden.domain.rollout_state import Halt, Stage
from tests.domain.applications.shop import (
    ABSENT,
    GONE_BACK,
    STOPPED,
    deployed,
    deploying,
    failure,
    restoring,
    shop,
    then,
)

FAILED = deployed(Phase.FAILED, failure=failure())
WATCHED, PASSED = deployed(Phase.WATCHING), deployed(Phase.PASSED)


def of_worker(web, worker, *, now=0, **how):
    return next_turn(shop(web, worker, **how), "worker", now)


def test_a_member_joins_unless_the_update_has_gone_wrong():
    assert (of_worker(deploying(), ABSENT), of_worker(FAILED, ABSENT)) == (Join(), None)


def test_a_member_that_its_platform_replaces_joins_once_its_leader_is_ready():
    assert of_worker(WATCHED, ABSENT, stepped=False).text == "waiting for web to be updated first"
    assert of_worker(deployed(Phase.WATCHING, ready_at=3), ABSENT, stepped=False) == Join()


def test_no_member_begins_a_stage_before_all_have_reached_it_and_copies_go_in_turn():
    holds = of_worker(deploying(stage=Stage.COPY), deploying(stage=Stage.COPY), snapshot=True).holds
    assert (min(holds), holds[Stage.COPY].text) == (Stage.COPY, "waiting for web to copy its data")


def test_a_failure_halts_the_others_until_the_stopped_application_has_served():
    served = deployed(Phase.FAILED, {**STOPPED, "data": DataState.IN_USE}, failure=failure())
    assert of_worker(FAILED, deploying()).halt.reason == Halted.MEMBER_HAS_FAILED.of(action="update", member="web")
    assert of_worker(served, deploying(**STOPPED), snapshot=True).halt is None


def test_a_halt_of_one_member_halts_a_stopped_application():
    halted = deploying(**STOPPED, halt=Halt(code="aborted", reason=untyped("aborted")))
    assert of_worker(halted, deploying(**STOPPED), snapshot=True).halt.reason.code == Halted.MEMBER_ENDED


def test_a_member_is_awaited_for_ten_minutes_or_until_its_approval_is_answered():
    asking = replace(ABSENT, deploy=Progress(awaits_approval=True))
    turns = (of_worker(web, deploying(), now=s * SECOND) for web, s in ((ABSENT, 599), (ABSENT, 601), (asking, 601)))
    assert [each.halt and each.halt.code for each in turns] == [None, "incomplete", None]


FIXING = then(PASSED, "3", Phase.ROLLING)
REJECTED = deployed(Phase.KEPT, failure=failure(), rejected=True)


@pytest.mark.parametrize(
    ("web", "worker", "goes_back"),
    [
        pytest.param(FAILED, PASSED, False, id="the failed member may recover"),
        pytest.param(GONE_BACK, PASSED, True, id="the failed member has gone back"),
        pytest.param(GONE_BACK, FAILED, False, id="it has a rollback of its own"),
        pytest.param(GONE_BACK, FIXING, False, id="its fix is rolling out"),
        pytest.param(GONE_BACK, REJECTED, False, id="a person has kept it"),
        pytest.param(
            then(PASSED, "1", Phase.WATCHING, Origin.ROLLBACK), PASSED, False, id="one passed member is undone"
        ),
        pytest.param(restoring(PASSED, stage=Stage.STOP), FIXING, True, id="a restore despite its fix"),
        pytest.param(restoring(PASSED, stage=Stage.STOP), REJECTED, True, id="a restore although it was kept"),
        pytest.param(restoring(PASSED, stage=Stage.CHECK), PASSED, False, id="a restore that may yet be refused"),
    ],
)
def test_who_is_called_back(web, worker, goes_back):
    assert isinstance(of_worker(web, worker, snapshot=True), GoBack) is goes_back


def test_a_restore_waits_until_every_member_has_stopped_and_then_binds_them():
    web = restoring(FAILED, **STOPPED, stage=Stage.COPY)
    assert Stage.COPY in next_turn(shop(web, PASSED, snapshot=True), "web", 0).holds
    begun = restoring(FAILED, **STOPPED, stage=Stage.COPY, data=DataState.RESTORING)
    assert of_worker(begun, restoring(PASSED, **STOPPED), snapshot=True).data is DataState.RESTORING


def test_a_restore_waits_for_no_member_that_never_took_the_release():
    application = shop(restoring(FAILED), deployed(Phase.CANCELLED, runs=False), snapshot=True)
    assert next_turn(application, "web", 0) == Proceed()


def test_a_restore_checks_its_snapshot_before_the_others_begin():
    holds = next_turn(shop(restoring(PASSED), PASSED, snapshot=True), "web", 3600 * SECOND).holds
    assert (min(holds), holds[Stage.STOP].text) == (Stage.STOP, "waiting for worker to begin")


def test_a_member_restores_nothing_once_the_member_with_the_snapshot_has_gone_back_without_it():
    web = then(deployed(Phase.PASSED, snapshot="S1"), "1", Phase.PASSED, Origin.ROLLBACK)
    assert shop(web, FAILED, snapshot=True).returning_with("worker").stops_for_s == 0


def test_after_a_halt_a_member_starts_again_after_its_dependency():
    stopped, started = deploying(stage=Stage.RESUME, **STOPPED), deploying(stage=Stage.RESUME)
    assert of_worker(stopped, stopped, snapshot=True).holds[Stage.RESUME].text == "waiting for web to start again"
    assert Stage.RESUME not in of_worker(started, stopped, snapshot=True).holds
    assert Stage.RESUME not in next_turn(shop(stopped, stopped, snapshot=True), "web", 0).holds
