"""Which local replicas are measured."""

from fleetwarden.domain.fleet import HealthCheck, HealthKind
from tests.adapters.substrates.process.yard import eventually


def test_a_replica_is_measured_only_once_it_has_passed_its_health_check(yard, tmp_path):
    ready = tmp_path / "ready"
    check = HealthCheck(kind=HealthKind.COMMAND, command=("test", "-e", str(ready)), start_grace_s=600)
    service = yard.service(health=check, replicas=1)
    yard.start(service)

    def measured():
        return yard.substrate.usage([service])[service.name].replicas

    yard.see(service)
    assert measured() == ()
    ready.touch()
    eventually(lambda: yard.see(service).ready == 1)
    eventually(lambda: [replica.cpu_percent is not None for replica in measured()] == [True])
