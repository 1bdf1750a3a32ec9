"""The order and spacing of an observation's probes."""

from contextlib import closing

from fleetwarden.adapters.substrates.health import monitor
from fleetwarden.adapters.substrates.health.history import ProbeResult
from fleetwarden.adapters.substrates.health.monitor import Probe, ProbeMonitor
from fleetwarden.domain.fleet import HealthCheck


class Clock:
    now = 0.0

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds


def test_probes_of_healthy_services_are_spread_and_a_failing_one_goes_first(monkeypatch):
    monkeypatch.setattr(monitor, "time", clock := Clock())
    services = [[Probe(n, HealthCheck(), lambda n=n: ProbeResult(n != 60, "probed"))] for n in range(61)]
    with closing(ProbeMonitor()) as probes:
        probes.probe(services, 1)
        assert clock.now == 0  # none was known to be healthy
        started, start = {}, probes._start
        monkeypatch.setattr(
            probes, "_start", lambda p, at: (started.setdefault(p.instance, clock.now), start(p, at))[1]
        )
        probes.probe(services, 2)
        assert [probes.history(n).at for n in range(61)] == [2] * 61
    assert started[60] == 0
    assert sum(at < 1 for at in started.values()) <= 30
    assert max(started.values()) <= 4
