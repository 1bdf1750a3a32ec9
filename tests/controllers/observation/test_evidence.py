"""Which observations count as evidence."""

from collections.abc import Mapping, Sequence

import msgspec
import pytest

from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from tests.controllers.conftest import Bench


class Shifted:
    """Shifts the time of its observations, and adds a service that was not requested."""

    def __init__(self, bench: Bench, shift: Micros, also: str = "") -> None:
        self._bench, self._shift, self._also = bench, shift, also
        self.name, self.substrates = "shifted", bench.substrate.substrates

    def observe(self, services: Sequence[Service], at: Micros) -> Mapping[str, ObservedService]:
        seen = {
            name: msgspec.structs.replace(observed, observed_at=at + self._shift)
            for name, observed in self._bench.substrate.observe(services, at).items()
        }
        if self._also:
            seen[self._also] = msgspec.structs.replace(seen["web"], name=self._also)
        return seen


@pytest.mark.parametrize("shift_s", [-61, 1, 3600])
def test_an_answer_that_is_too_old_or_dated_ahead_is_no_evidence(bench: Bench, shift_s: int) -> None:
    bench.substrate.crash("web", 1)
    observations = ObservationCollector(bench.store, [Shifted(bench, shift_s * SECOND)], max_age_s=60)
    assert observations.observe(list(bench.files.current().fleet.services.values())).seen == {}


def test_an_answer_nobody_asked_for_is_left_out(bench: Bench) -> None:
    look = ObservationCollector(bench.store, [Shifted(bench, 0, also="other")], max_age_s=60).observe(
        list(bench.files.current().fleet.services.values())
    )
    assert set(look.seen) == {"web"}


def test_an_observer_that_is_not_asked_any_more_does_not_count(bench: Bench) -> None:
    supervision = bench.supervision
    at = bench.store.read(lambda tx: tx.now())
    supervision.observed(at, {"gone": frozenset({""})}, {"gone": "socket closed"})
    assert not supervision.evidence().convergence_ready
    supervision.observed(at, {"here": frozenset({""})}, {})
    assert supervision.evidence().convergence_ready
