"""Values that come with a warning may be a part of the truth."""

from __future__ import annotations

import pytest

from fleetwarden.controllers.autoscaler_sight import _incomplete
from fleetwarden.domain.signals import Sample
from tests.unit.scaling.test_fuzz import _seen
from tests.unit.signals.test_answers import NOW, answering, ask, at, definition, value


@pytest.mark.req("SGP-4", "SGP-10")
@pytest.mark.parametrize(("warning", "why"), [("store down", "its source warns: store down"), ("PromQL info: x", "")])
def test_a_value_with_a_warning_is_a_sample_that_shrinks_nothing(warning: str, why: str) -> None:
    with answering([value("a", "1"), at("a", str(NOW))], [warning]) as url:
        sample = ask(url, definition(), "a")[0]["a"]
    assert isinstance(sample, Sample)
    assert _incomplete(sample, _seen("a", 3, 0)) == why
