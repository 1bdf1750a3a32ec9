"""Which states of a dependency without replicas explain the failure of a service."""

import pytest

from fleetwarden.domain.availability.outages import outage_among
from fleetwarden.domain.fleet import ObservedService, Presence, Service, ServiceStatus


@pytest.mark.parametrize(
    ("facts", "explains"),
    [
        ({"presence": Presence.STOPPED_BY_OTHER}, True),
        ({"presence": Presence.STOPPED_BY_OTHER, "scalers": {"keda": "db"}}, False),
        ({"presence": Presence.STOPPED_BY_US, "has_volume": True}, True),
        ({"presence": Presence.STOPPED_BY_US}, False),
        ({"presence": Presence.STARTED, "has_volume": True}, False),
    ],
)
def test_a_stopped_dependency_is_an_outage_and_an_idle_one_is_not(facts, explains):
    db = ObservedService(name="db", observed_at=0, source="test", status=ServiceStatus.UP, **facts)
    assert outage_among(Service(name="web", depends_on=("db",)), {"db": db}) == "its dependency db is down" * explains
