"""No automatic scale-down or update cuts off an answer or job that had begun a second before the stop.

The grace period is one second, so a replica that is stopped while it works always loses that work.
"""

import os
import time
from contextlib import ExitStack

import pytest

from tests.acceptance.cli.world import eventually
from tests.live.work.sites import Compose, Kubernetes, Processes
from tests.live.work.workloads import Answers, Jobs, Load, cut_off

pytestmark = pytest.mark.deep
SCALE_DOWNS = int(os.environ.get("FLEETWARDEN_SCALE_DOWNS", "15"))  # for each workload on each substrate
GRACE_S, LENGTH_S, PATIENCE_S = 1, 5, 90
SITES = {"process": (Processes,), "docker": (Compose, "rig"), "kubernetes": (Kubernetes, "kube")}
WORKLOADS = [
    pytest.param(Answers, marks=pytest.mark.needs("llama-server"), id="llama"),
    pytest.param(Jobs, marks=pytest.mark.needs("redis"), id="rq"),
]


def on(*names):
    cases = [pytest.param(name, marks=[] if name == "process" else pytest.mark.needs(name)) for name in names]
    return pytest.mark.parametrize("site", cases, indirect=True)


@pytest.fixture
def site(request, workload, tmp_path_factory):
    kind, *rigs = SITES[request.param]
    rigs, folder = [request.getfixturevalue(name) for name in rigs], tmp_path_factory.mktemp("work")
    with ExitStack() as stack:
        made = kind(folder, stack, workload(folder, stack), GRACE_S)
        made.create(*rigs)
        yield made


def begin(site, least, most):
    scaling = {"min": least, "max": most, "signal": site.workload.signal, "target": 1, "cooldown_s": 0}
    site.manage(scaling=scaling | {"scale_up_step": 3, "scale_down_stabilization_samples": 1})
    site.workload.connect(site)


def judge(site, changes):
    eventually(lambda: not site.workload.in_progress())
    pieces = site.workload.pieces()
    early, late = cut_off(pieces)
    print(f"{changes}: of {len(pieces)} pieces of work, {len(early)} were cut, and {len(late)} that began later")
    assert len(pieces) > SCALE_DOWNS // 3
    assert not early


@on("process", "docker", "kubernetes")
@pytest.mark.parametrize("workload", WORKLOADS)
def test_scale_downs_cut_no_work(site):
    begin(site, 1, 3)
    downs, contested, count, progressed = 0, 0, 1, time.monotonic()
    with Load(site.workload, LENGTH_S, lambda _: 1.4):
        while downs < SCALE_DOWNS and time.monotonic() - progressed < PATIENCE_S:
            time.sleep(0.5)
            before, count = count, len(site.running())
            if count < before:
                downs, progressed = downs + 1, time.monotonic()
                contested += site.workload.in_progress() > 0
    judge(site, f"{downs} scale-downs, {contested} of them beside work")
    assert downs == SCALE_DOWNS, site.world.planes[0].text
    assert contested


@on("process", "docker")
@pytest.mark.parametrize("workload", WORKLOADS)
def test_updates_cut_no_work(site):
    begin(site, 2, 2)
    updates = max(1, SCALE_DOWNS // 3)
    with Load(site.workload, LENGTH_S, lambda _: 1):
        for number in range(updates):
            version = site.versions[(number + 1) % 2]
            eventually(lambda: len(site.running()) == 2 and site.workload.in_progress())
            site.declare(version=version)
            eventually(lambda: site.running() == [version] * 2, site.world.planes[0].text)  # noqa: B023 - used at once
    judge(site, f"{updates} updates")
