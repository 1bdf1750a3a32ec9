"""Counts at the edges: a service that begins at zero, and bounds that hold whatever was measured."""

from __future__ import annotations

import msgspec
import pytest

from tests.contract.pipeline.conftest import Bench
from tests.contract.pipeline.scaling import Scaling, scaled


@pytest.mark.req("ASC-13")
def test_a_service_that_is_declared_with_no_replicas_is_woken_by_load(bench: Bench) -> None:
    scaling = Scaling(bench, msgspec.structs.replace(scaled("idle", min=0), replicas=0))
    scaling.load(0, "idle")
    scaling.round()
    assert scaling.code("idle") == "inactive"
    scaling.load(30, "idle")
    scaling.round()
    assert (scaling.count("idle"), scaling.states()) == (3, ["executed"])
