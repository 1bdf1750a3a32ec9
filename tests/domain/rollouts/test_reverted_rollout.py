"""A watch of a rollout that the substrate has undone itself."""

import pytest

from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, ServiceStatus
from fleetwarden.domain.watches.watch import DeployWatch, ProbeResult, probe_observation

TIMES = {"started": 1, "settled": 1, "grace_until": 2, "deadline": 9}
WATCH = DeployWatch(
    seq=1, service="web", action_seq=1, kind="deploy_service", source="test", version="2", changes_version=True, **TIMES
)


@pytest.mark.parametrize(
    ("version", "reverted", "result"),
    [("1", "rolled back", ProbeResult.DOWN), ("1", "", ProbeResult.AWAY), ("2", "rolled back", ProbeResult.HEALTHY)],
)
def test_it_fails_only_if_the_watched_version_was_reverted(version, reverted, result):
    replica = ObservedInstance(id="web.1", status=InstanceStatus.UP, version=version)
    state = {"status": ServiceStatus.UP, "ready": 1, "existing": 1, "total": 1, "instances": (replica,)}
    observed = ObservedService(name="web", observed_at=5, source="test", version=version, reverted=reverted, **state)
    assert probe_observation(WATCH, observed, 5).sight is result
