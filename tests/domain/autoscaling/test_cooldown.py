"""The pause after a change: its edges, and what is unknown."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.autoscaling.cooldown import CooldownState, cooldown
from fleetwarden.domain.fleet import ObservedService, ServiceStatus
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.releases.first_cooldown import first_cooldown
from fleetwarden.domain.releases.history import History, Origin, Release
from fleetwarden.domain.specs.scaling import ScalingBlock

NOW = 1_000_000 * SECOND


@pytest.mark.parametrize(
    ("ago_us", "state"),
    [
        (0, CooldownState.RUNNING),
        (299 * SECOND, CooldownState.RUNNING),
        (300 * SECOND - 1, CooldownState.RUNNING),
        (300 * SECOND, CooldownState.OVER),
        (301 * SECOND, CooldownState.OVER),
        (-5 * SECOND, CooldownState.RUNNING),  # a little ahead: taken as now
        (-5 * SECOND - 1, CooldownState.UNKNOWN),
        (NOW, CooldownState.UNKNOWN),  # dated 0
        (NOW + 1, CooldownState.UNKNOWN),
    ],
)
def test_a_cooldown_is_over_at_exactly_its_end_and_unknown_where_the_time_makes_no_sense(
    ago_us: int, state: CooldownState
) -> None:
    assert cooldown(NOW - ago_us, NOW, 300).state is state


def test_a_time_slightly_ahead_counts_as_now() -> None:
    found = cooldown(NOW + 3 * SECOND, NOW, 300)
    assert found.until == NOW + 300 * SECOND


def test_no_change_yet_is_over_and_an_unknown_outcome_is_unknown() -> None:
    assert cooldown(None, NOW, 300).state is CooldownState.OVER
    found = cooldown(None, NOW, 300, unsettled="X-7")
    assert found.state is CooldownState.UNKNOWN
    assert "X-7" in found.reason


@given(st.integers(0, 10**7))
def test_a_cooldown_of_zero_is_none(ago: int) -> None:
    assert cooldown(NOW - ago, NOW, 0).state is CooldownState.OVER


@pytest.mark.parametrize(
    ("ready_s", "scaled_s", "until_s"),
    [(1120, None, 1420), (None, None, 1500), (1120, 1150, None), (1120, 900, 1420)],
    ids=["new", "still loading", "scaled before", "scaled before it was recreated"],
)
def test_the_first_scale_down_waits_one_cooldown_from_readiness(ready_s, scaled_s, until_s):
    ready_at, scaled_at, until = (each and each * SECOND for each in (ready_s, scaled_s, until_s))
    release = Release(
        number=1,
        revision=Revision(version="1"),
        origin=Origin.FOUND,
        at=1000 * SECOND,
        phase=Phase.UNVERIFIED,
        ready_at=ready_at,
    )
    seen = ObservedService(name="web", observed_at=0, source="", status=ServiceStatus.UP, created_at=999 * SECOND)
    history = History(service="web", releases=(release,))
    assert first_cooldown(ScalingBlock(line=1), history, seen, scaled_at, 1200 * SECOND).until == until


def test_a_count_above_the_maximum_waits_for_no_first_cooldown():
    seen = ObservedService(name="web", observed_at=0, source="", status=ServiceStatus.DEGRADED, total=9)
    assert (
        first_cooldown(ScalingBlock(line=1, max=3), History(service="web"), seen, None, NOW).state is CooldownState.OVER
    )
