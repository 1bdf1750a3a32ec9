"""A service that the autoscaler wakes from zero may take as long as in its first start."""

import pytest

from fleetwarden.domain.incidents.model import FaultState
from tests.app.site import site

__all__ = ["site"]  # the fixture


@pytest.mark.parametrize("restarts", [False, True])
def test_a_slow_wake_up_pages_only_as_late_as_a_first_start_and_claims_no_repair(site, restarts):
    site.declare(", scaling: {min: 0, max: 1, signal: jobs, target: 100}", replicas=1)
    site.substrate.boot("web", 1)
    site.restart()
    for _ in range(6):
        site.signals.set("web", "jobs", 0)
        count = site.run(10, step=5)
    assert count == 0
    site.substrate.start_s = 3600
    site.signals.set("web", "jobs", 300)
    assert site.run(20, step=5) == 1
    if restarts:
        site.restart()
    site.run(150, step=5)
    assert "critical" not in site.notifications("web")
    site.run(900, step=30)
    assert "critical" in site.notifications("web")
    [fault] = site.plane.store.read(lambda tx: list(tx.faults.all().values()))
    assert (fault.state, fault.only_starts) == (FaultState.FAILING, True)
