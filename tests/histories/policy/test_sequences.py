"""Sequences that random histories reach only rarely, under the same oracle."""

import pytest

from tests.histories.policy.authority import Policy, Rule
from tests.histories.policy.history import Declaration, Stage
from tests.histories.policy.oracle import BROKEN, IRREVERSIBLE


@pytest.fixture
def stage(tmp_path):
    """Two replicas of version 1 under an automatic policy."""
    with Stage(tmp_path) as made:
        made.declare(Declaration())
        made.set_policy(Policy())
        made.restart_plane()
        made.run(3)
        yield made


def release(stage, declaration):
    stage.declare(declaration._replace(listed=declaration.listed | {declaration.version}))
    stage.run()
    stage.vote("ann")
    stage.run(3)


def running(stage):
    """The versions of the live replicas, provided that every change so far was allowed."""
    assert not stage.oracle.findings, "\n".join(stage.trace)
    alive = stage.replicas.alive()
    return sorted(replica.revision.version for replica in stage.replicas.log() if replica.pid in alive)


def test_an_unlisted_version_is_still_irreversible_after_a_stop_and_a_start(stage):
    release(stage, Declaration(version=IRREVERSIBLE))
    stage.declare(Declaration(desired="stopped"))
    stage.run(2)
    stage.declare(Declaration())
    stage.run(4)
    assert running(stage) == [IRREVERSIBLE] * 2
    stage.vote("ann")
    stage.run(2)
    assert running(stage) == ["1"] * 2


def test_a_failed_release_is_not_rolled_back_to_an_unlisted_irreversible_version_without_approval(stage):
    release(stage, Declaration(version=IRREVERSIBLE))
    release(stage, Declaration(version=BROKEN))
    stage.run(4)
    assert running(stage) == [IRREVERSIBLE]


@pytest.mark.parametrize("listed", [("1", IRREVERSIBLE), ("1",)], ids=["listed", "unlisted"])
def test_a_scale_from_zero_does_not_leave_a_failed_irreversible_version_without_approval(stage, listed):
    stage.edit(version=IRREVERSIBLE)
    stage.run()
    stage.vote("ann")
    stage.run(2)
    stage.set_policy(Policy(rules=(Rule("restart", "forbidden"),)))
    stage.crash((0, 1))
    stage.run(3)
    stage.declare(Declaration(listed=frozenset(listed)))
    for count in (0, 2):
        stage.request("scale", replicas=count)
        stage.run(2)
    assert "1" not in running(stage)
    stage.vote("ann")
    stage.run(2)
    assert running(stage) == ["1"] * 2


def test_a_start_does_not_move_a_failed_replica_to_the_irreversible_version_without_approval(stage):
    release(stage, Declaration(version=IRREVERSIBLE))
    release(stage, stage.declared._replace(version=BROKEN))
    stage.request("start")
    stage.run(2)
    assert running(stage) == [IRREVERSIBLE]


def test_a_start_does_not_roll_a_failed_replica_back_where_that_is_forbidden(stage):
    stage.set_policy(Policy(rules=(Rule("rollback", "forbidden"), Rule("deploy", "approval_required"))))
    release(stage, Declaration(version=BROKEN))
    stage.request("start")
    stage.run(2)
    assert running(stage) == ["1"]


def test_a_scale_after_a_stop_is_compared_with_the_count_before_it(stage):
    stage.set_policy(Policy(rules=(Rule("scale", "forbidden", "down"),)))
    stage.edit(desired="stopped")
    stage.run(2)
    assert running(stage) == []
    stage.edit(desired="running")
    stage.request("scale", replicas=1)
    stage.run(2)
    assert running(stage) == ["1"] * 2


def test_the_oracle_reports_each_kind_that_a_plane_does_against_the_recorded_policy(stage):
    requests = {
        "restart": {}, "scale": {"replicas": 3}, "stop": {}, "start": {"replicas": 3}, "deploy": {"version": "2"},
        "rollback": {"version": "1"},
    }  # fmt: skip
    stage.authority.policy = Policy("forbidden")  # the plane's own policy stays automatic
    for kind, params in requests.items():
        if kind == "deploy":
            stage.edit(version="2")
        stage.request(kind, **params)
        stage.run(2)
        assert f"as {kind}, {kind}{' up' * (kind == 'scale')} is forbidden" in stage.oracle.findings.pop()
        assert not stage.oracle.findings
