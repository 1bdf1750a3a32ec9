"""Public test kit: an in-memory clock, id source, fleet and configuration.

Each fake implements a port and exposes its state to tests. None sleeps, reads the system clock or uses randomness.
Fakes honour their ports' contracts, and injected faults are recorded.
"""

from fleetwarden.testing.builders import (
    a_configuration,
    a_fleet,
    a_policy,
    a_request,
    a_service,
    an_instance,
    an_observation,
)
from fleetwarden.testing.configuration import FakeConfiguration
from fleetwarden.testing.signals import FakeSignals
from fleetwarden.testing.substrate import Answer, Delivery, Effect, FakeSubstrate
from fleetwarden.testing.system import FakeClock, FakeIds

__all__ = [
    "Answer",
    "Delivery",
    "Effect",
    "FakeClock",
    "FakeConfiguration",
    "FakeIds",
    "FakeSignals",
    "FakeSubstrate",
    "a_configuration",
    "a_fleet",
    "a_policy",
    "a_request",
    "a_service",
    "an_instance",
    "an_observation",
]
