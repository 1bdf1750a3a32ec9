"""Whether a service's declared database passes a health check."""

import pytest
from msgspec.structs import replace

from fleetwarden.domain.availability.databases import all_dependencies, database_is_healthy
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Service, ServiceStatus

FLEET = {
    "web": Service(name="web", depends_on=("pooler",)),
    "pooler": Service(name="pooler", depends_on=("db",)),
    "db": Service(name="db"),
}
READY = ObservedInstance(id="0", status=InstanceStatus.UP)
UP = ObservedService(
    name="", source="docker", status=ServiceStatus.UP, ready=1, total=1, instances=(READY,), observed_at=1
)
DOWN = replace(UP, status=ServiceStatus.DOWN, ready=0, instances=(replace(READY, status=InstanceStatus.DOWN),))
DATABASE = replace(UP, has_volume=True)


@pytest.mark.parametrize(
    ("seen", "healthy"),
    [
        ({"pooler": UP, "db": DATABASE}, True),
        ({"pooler": UP, "db": replace(DOWN, has_volume=True)}, False),
        ({"pooler": UP, "db": replace(DATABASE, instances=(replace(READY, unchecked=True),))}, False),
        ({"pooler": DOWN, "db": DATABASE}, False),
        ({"pooler": DATABASE}, False),
        ({"pooler": UP, "db": UP}, False),
    ],
    ids=["passes", "down", "no health check", "its pooler is down", "unobserved", "no dependency has a volume"],
)
def test_the_health_of_an_indirect_database(seen, healthy):
    assert database_is_healthy(all_dependencies(FLEET["web"], FLEET), seen) is healthy
