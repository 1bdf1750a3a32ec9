"""Two signals that the same samples would answer."""

import pytest

from fleetwarden.controllers.signals.paged import answers_of
from fleetwarden.domain.signals.model import NoSample, Pair, SampleFault
from tests.adapters.signal_sources.test_prometheus import definition


@pytest.mark.parametrize(
    ("service", "kind", "ambiguous"), [("web", "queue", True), ("web", "request", False), ("api", "queue", False)]
)
def test_signals_of_one_service_that_look_alike_are_no_data(service: str, kind: str, ambiguous: bool) -> None:
    wanted = {
        Pair(service="web", signal="jobs"): definition(),
        Pair(service=service, signal="mails"): definition(name="mails", kind=kind),
    }
    for reading in answers_of([], wanted, 0, "pushed").values():
        assert isinstance(reading, NoSample)
        assert (reading.fault is SampleFault.MISMATCH) == ambiguous
