"""The impact that is shown before an action."""

import pytest
from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest, Kind, Source
from fleetwarden.domain.reconciliation.impact import summary_of, with_impact
from fleetwarden.domain.reconciliation.planner import with_evidence
from tests.domain.reconciliation.test_planner import DOWN, UP, declared, seen


def request(kind, observed, source=Source.OPERATOR, **params):
    bare = ActionRequest(kind=kind, target="web", params=params, source=source, requested_by="ann", key="k")
    return with_impact(bare, declared(), observed)


@pytest.mark.parametrize(
    ("kind", "params", "in_rollout", "summary"),
    [
        (Kind.RESTART, {"replica": 2}, 1, "restarts #2; no ready replica is lost"),
        (Kind.RESTART, {"replica": 0}, 1, "restarts #0; at least 1 of 3 stay ready"),
        (Kind.RESTART, {}, 0, "restarts #0, #1, #2; an outage: no replica stays ready"),
        (Kind.RESTART, {}, None, "restarts #0, #1, #2"),
        (Kind.DEPLOY, {"version": "2"}, 2, "replaces #0, #1, #2 with version 2; at least 2 of 3 stay ready"),
        (Kind.STOP, {}, 2, "stops #0, #1, #2; an outage: no replica stays ready"),
        (Kind.SCALE, {"replicas": 5}, 0, "adds 2 replicas; no ready replica is lost"),
        (Kind.SCALE, {"replicas": 2}, 0, "removes 1 replica; at least 1 of 3 stay ready; scratch files are lost"),
        (Kind.SCALE, {"replicas": 1}, 0, "removes 2 replicas; scratch files are lost"),
        (Kind.START, {"replicas": 3}, 0, "starts 1 replica; no ready replica is lost"),
        ("rotate_keys", {}, 0, ""),
    ],
)
def test_the_summary_names_the_replicas_and_what_stays_ready(kind, params, in_rollout, summary):
    observed = seen(UP, UP, DOWN, ready_in_rollout=in_rollout, side_effects={Kind.SCALE: ("scratch files are lost",)})
    assert summary_of(request(kind, observed, **params)) == summary


@pytest.mark.parametrize(("source", "applies"), [(Source.OPERATOR, True), (Source.RECONCILER, False)])
def test_only_a_restart_that_applies_an_edit_says_so(source, applies):
    observed = seen(UP)
    observed = replace(observed, instances=(replace(observed.instances[0], version="1.0", definition="older"),))
    assert ("applies the edited definition" in summary_of(request(Kind.RESTART, observed, source))) is applies


def test_a_later_observation_keeps_the_impact_that_was_approved():
    approved = request(Kind.STOP, seen(UP))
    assert summary_of(with_evidence(approved, seen(DOWN))) == "stops #0; an outage: no replica stays ready"


def test_a_rollback_leaves_the_replicas_that_run_its_version():
    observed = seen(DOWN, UP, ready_in_rollout=0)
    instances = tuple(replace(each, version=version) for each, version in zip(observed.instances, "21", strict=True))
    summary = summary_of(request(Kind.ROLLBACK, replace(observed, instances=instances), version="1"))
    assert summary == "replaces #0 with version 1; no ready replica is lost"
