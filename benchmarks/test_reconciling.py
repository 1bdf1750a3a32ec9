"""A reconciler pass with nothing to do.

The observer only builds a record for each service and its instance, as every real one must.  That is the baseline.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest

from benchmarks.fleets import at_rest, cpu_s, report
from fleetwarden.controllers.reconciler.controller import CADENCE
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.identifiers import Micros


class HealthyObserver:
    """Everything runs as it is declared."""

    name = "healthy"
    substrates = frozenset({""})

    def observe(self, services: Sequence[Service], at: Micros) -> Mapping[str, ObservedService]:
        return {
            one.name: ObservedService(
                name=one.name,
                observed_at=at,
                source=self.name,
                status=ServiceStatus.UP,
                presence=Presence.STARTED,
                ready=1,
                existing=1,
                total=1,
                instances=(ObservedInstance(id="0", status=InstanceStatus.UP, started_at=1, identity=one.name),),
            )
            for one in services
        }


@pytest.mark.parametrize("size", [1_000, 10_000])
def test_a_quiet_pass(figures, tmp_path: Path, size: int) -> None:
    with at_rest(tmp_path, size) as bench:
        observer = HealthyObserver()
        bench.observations.observers = (observer,)
        services = list(bench.files.current().fleet.services.values())
        bench.look()

        def run() -> None:
            bench.clock.advance(5)
            result = bench.reconciler.run(bench.fence(CADENCE))
            assert (result.status, result.services, result.proposed) == ("ok", size, 0)

        ours_s, baseline_s = cpu_s(run, 9), cpu_s(lambda: observer.observe(services, 1), 9)
    report(figures, "Reconciler pass, no changes", size, ours_s, "observation alone", baseline_s)
