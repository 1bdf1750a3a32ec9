"""The watch of a repair judges only what that repair could have changed."""

import pytest

from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, ServiceStatus
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.watches.watch import DeployWatch, ProbeResult, probe_observation

TIMES = dict.fromkeys(("started", "settled", "grace_until"), 100 * SECOND) | {"deadline": 400 * SECOND}
WATCH = DeployWatch(seq=1, service="web", action_seq=1, kind="restart_service", source="test", replica="a", **TIMES)


def result(*instances, **fields):
    state = {"status": ServiceStatus.DEGRADED, "total": len(instances), "instances": instances, **fields}
    return probe_observation(WATCH, ObservedService(name="web", observed_at=200 * SECOND, source="x", **state), 0).sight


def test_an_eviction_is_judged_by_the_replacement_and_not_by_another_hung_pod():
    hung = ObservedInstance(id="b", status=InstanceStatus.DOWN, started_at=SECOND)
    new = ObservedInstance(id="c", status=InstanceStatus.UP, started_at=99 * SECOND)
    assert result(hung, new, generation=1) is ProbeResult.HEALTHY


@pytest.mark.parametrize(
    ("restart_due", "expected"), [("", ProbeResult.DOWN), ("lost its network", ProbeResult.DEGRADED)]
)
def test_a_later_restart_of_its_dependency_does_not_fail_a_repair(restart_due, expected):
    assert result(ObservedInstance(id="a", status=InstanceStatus.DOWN, restart_due=restart_due)) is expected
