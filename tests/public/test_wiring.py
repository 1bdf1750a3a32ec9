"""`fleetwarden.wiring`: components that a deployment injects before the plane is built."""

from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from fleetwarden import actuation, observation, signals, wiring
from fleetwarden.app.plugins.injection import injected
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.testing import FakeClock, FakeSubstrate


@pytest.fixture(autouse=True)
def clean() -> Iterator[None]:
    yield
    wiring.reset()


def test_an_injected_component_applies_to_the_next_plane_and_replaces_the_previous_one() -> None:
    first, second = FakeSubstrate(FakeClock()), FakeSubstrate(FakeClock())
    for component in (first, second):
        wiring.set_fleet_actuator(component)
        wiring.set_fleet_observer(component)
    put = injected()
    assert put.actuators == {"": second}
    assert put.observers == [second]
    wiring.reset()
    assert put.observers == [second]  # a plane that was built keeps what it has
    assert injected().actuators == {}


def test_an_incomplete_component_is_refused_naming_the_missing_member() -> None:
    with pytest.raises(Misconfigured, match="observe"):
        wiring.set_fleet_observer(object())  # type: ignore[arg-type]
    with pytest.raises(Misconfigured, match="actuate"):
        wiring.set_fleet_actuator(object())  # type: ignore[arg-type]
    with pytest.raises(Misconfigured, match="notify"):
        wiring.set_default_notifier(object())  # type: ignore[arg-type]


def test_each_setter_is_exported_with_its_protocol():
    assert actuation.set_fleet_actuator is wiring.set_fleet_actuator
    assert observation.set_fleet_observer is wiring.set_fleet_observer
    assert signals.set_scaling_signal_provider is wiring.set_scaling_signal_provider


def test_an_actuator_without_a_deadline_is_refused_at_once():
    whole = FakeSubstrate(FakeClock())
    partial = SimpleNamespace(**{name: getattr(whole, name) for name in dir(whole) if name != "deadline_s"})
    with pytest.raises(Misconfigured, match="has no deadline_s"):
        wiring.set_fleet_actuator(partial)
