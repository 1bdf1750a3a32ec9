"""The caps of the signal boundary apply to the responses of a metrics server."""

import msgspec

from fleetwarden.controllers.signals.queried import QueriedSamples
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.signals.builtin import USAGE
from fleetwarden.domain.signals.model import Pair, Sample
from fleetwarden.domain.signals.query import SignalCaps

NOW = 1_800_000_000 * SECOND
RAM = msgspec.structs.replace(USAGE["ram"], source="main", query="ram_bytes", by="service")


def faults(values, caps, *, resume=None, age_s=0, definition=RAM):
    """The fault of each service, or "" if its sample passed unchanged."""
    fields = {"source": "main", "aggregation": RAM.aggregation, "unit": RAM.unit, "scope": RAM.scope, "series": 3}
    readings = {
        Pair(service=name, signal="ram"): Sample(
            service=name, signal="ram", value=value, observed_at=NOW - age_s * SECOND, **fields
        )
        for name, value in values.items()
    }
    validator = QueriedSamples(NOW, caps, lambda: 0.0, {} if resume is None else resume)
    found = validator.validated(definition, validator.digest(definition), readings)
    return {pair.service: "" if one == readings[pair] else one.code or one.fault.value for pair, one in found.items()}


def test_every_page_is_validated() -> None:
    found = faults({"a": 1, "b": -1, "c": 1, "d": 1, "e": float("inf")}, SignalCaps(page_size=2))
    assert found == {"a": "", "b": "negative", "c": "", "d": "", "e": "not_finite"}


def test_a_read_at_the_sample_limit_resumes_with_the_next_service() -> None:
    resume: dict[str, str] = {}
    reads = [faults(dict.fromkeys("edcba", 1), SignalCaps(items=2), resume=resume) for _ in range(3)]
    assert ["".join(sorted(name for name in read if not read[name])) for read in reads] == ["ab", "cd", "ae"]
    assert set(reads[0].values()) == {"", "not_asked"}


def test_a_sample_before_the_window_is_stale() -> None:
    assert [faults({"a": 1}, SignalCaps(window_s=30), age_s=age)["a"] for age in (29, 31)] == ["", "stale"]


def test_a_query_with_a_credential_yields_no_sample() -> None:
    leaking = msgspec.structs.replace(RAM, query='ram_bytes{token="abc"}')
    assert faults({"a": 1}, SignalCaps(), definition=leaking) == {"a": "query_credentials"}
