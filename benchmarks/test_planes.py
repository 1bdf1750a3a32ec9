"""Action throughput of one and of two active planes on one PostgreSQL, when a part of the fleet crashes at once."""

from contextlib import closing

import psutil
import pytest

from tests.acceptance.planes.active import ActivePlanes
from tests.acceptance.planes.world import eventually

pytestmark = pytest.mark.needs("postgresql")
SETTINGS = {"FLEET_LEASE_TTL_S": 15, "FLEET_RECONCILER_INTERVAL": 2, "FLEET_AUTOSCALER_INTERVAL": 15}


def cpu_s(pids):
    return sum(sum(psutil.Process(pid).cpu_times()[:2]) for pid in pids)


def throughput(folder, server, count, size, actions, call_s):
    """Actions per second from the first decision to the last outcome, and CPU milliseconds per action."""
    folder.mkdir()
    options = {"size": size, "shards": 4, "within": {"h1": (), "h2": ()}, "call_s": call_s}
    with closing(ActivePlanes(folder, server.url(server.database()), **options, **SETTINGS)) as planes:
        hosts = planes.all[:count]
        pids = [planes.start(host).process.pid for host in hosts]
        eventually(lambda: planes.balanced(hosts), planes.told)
        eventually(lambda: planes.rows("SELECT count(*) FROM baselines") == [(size,)], planes.told)
        before = cpu_s(pids)
        planes.incident(*[name for name in planes.names if name not in planes.scaled][:actions])
        eventually(lambda: len(planes.calls()) == actions and planes.settled(), planes.told)
        used = cpu_s(pids) - before
        [(seconds,)] = planes.rows("SELECT (max(finished_at) - min(prepared_at)) / 1e6 FROM outbox")
        return actions / float(seconds), 1000 * used / actions


@pytest.mark.parametrize(("size", "actions", "call_s"), [(1_000, 800, 0.0), (10_000, 800, 0.0), (1_000, 160, 0.5)])
def test_planes(benchmark, figures, tmp_path, postgresql, size, actions, call_s):
    def both():
        return [throughput(tmp_path / str(count), postgresql, count, size, actions, call_s) for count in (1, 2)]

    (one, one_ms), (two, two_ms) = benchmark.pedantic(both, rounds=1)
    figures(
        "Several planes",
        {
            "Services": size,
            "Actions": actions,
            "Call, s": call_s,
            "One plane, per s": one,
            "Two planes": two,
            "Ratio": two / one,
            "Plane CPU per action, ms (one / two)": f"{one_ms:.1f} / {two_ms:.1f}",
            "CPU ratio": two_ms / one_ms,
        },
    )
