"""A stopped service may be started by hand only while nothing has touched its application's data."""

from types import SimpleNamespace

import pytest

from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.rollout_state import JobProgress, Rollout, Stage
from fleetwarden.domain.rollouts import stranded


def record(name, application=None, **state):
    request = SimpleNamespace(target=name, application=application and SimpleNamespace(id=application))
    return SimpleNamespace(key=name, request=request, rollout=Rollout(**{"stopped": (f"{name}-1",)} | state))


@pytest.mark.parametrize(
    ("state", "may_start"),
    [
        ({"release": True}, True),
        ({"release": True, "data": DataState.COPIED}, True),
        ({"release": True, "data": DataState.COPIED, "jobs": {"migrate": JobProgress.STARTED}}, False),
        ({"release": True, "data": DataState.CHANGED}, False),
        ({"release": True, "data": DataState.RESTORING}, False),
        ({"data": DataState.IN_USE}, True),
        ({"data": DataState.IN_USE, "stage": Stage.REPLACE}, False),
        ({"data": DataState.RESTORING}, False),
        ({"data": DataState.RESTORED}, False),
    ],
)
def test_the_members_of_an_application_get_the_same_advice(monkeypatch, state, may_start):
    monkeypatch.setattr(stranded, "application_of", lambda request: request.application)
    records = [record("web", "shop", **state), record("worker", "shop", release=True), record("alone", release=True)]
    alone, *members = stranded.stranded_services([*records, record("running", release=True, stopped=())])
    assert "docker start alone-1" in alone
    assert [("docker start" in each, "Do not start" in each) for each in members] == [(may_start, not may_start)] * 2
