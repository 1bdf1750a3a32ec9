"""The conditions under which `explain` says that a replica count would change."""

import pytest

from fleetwarden.app.fleet.explain import _scaling_would_change
from tests.controllers.scaling import scaled


@pytest.mark.parametrize(
    ("streak", "samples", "told"),
    [
        ("down", 1, "2 more samples in a row agree"),
        ("down", 2, "1 more sample in a row agree"),
        ("up", 1, "4 more samples in a row agree"),
    ],
)
@pytest.mark.parametrize("needed", [0, 3])  # a row stored by another plane does not include the required count
def test_missing_samples_are_counted_from_the_scaling_block(streak: str, samples: int, told: str, needed: int) -> None:
    service = scaled(scale_up_stabilization_samples=5)
    item = {"scaling": {"code": "stabilizing", "streak": streak, "samples": samples, "needed": needed, "until": None}}
    assert _scaling_would_change(item, service) == [told]
