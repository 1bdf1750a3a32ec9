"""A repair overtakes a wave of deploys in every queue."""

import threading
from contextlib import closing

import pytest

from fleetwarden.adapters.system import SystemClock
from fleetwarden.controllers.execution.rollouts import THREADS
from fleetwarden.domain.releases.revisions import declared
from fleetwarden.testing import a_fleet, a_policy, a_service
from tests.acceptance.cli.world import eventually
from tests.histories.protocol.stepped_site import SteppedSite
from tests.histories.protocol.stepped_substrate import Behaviour, SteppedSubstrate

NAMES = [f"app-{number}" for number in range(120)]


def release_all(bench, *, actions_max):
    bench.build(actions_max=actions_max)
    services = [a_service(name, replicas=1, version="2") for name in NAMES]
    bench.files.declare(fleet=a_fleet(*services, a_service("web", replicas=2)), policy=a_policy(blast=(1000, 3600)))
    for name in NAMES:
        bench.substrate.boot(name, 1, version="1")
    assert len(bench.look().prepared) == actions_max


@pytest.mark.parametrize("admitted", [5, 120])
def test_a_repair_is_the_next_call(bench, admitted):
    release_all(bench, actions_max=admitted)
    bench.substrate.crash("web", 0)
    bench.look()
    bench.act()
    first, *others = (effect.kind for effect in bench.substrate.log if effect.what == "called")
    assert (first, set(others)) == ("restart_service", {"deploy_service"})


@pytest.mark.slow
def test_a_rolling_repair_runs_while_deploys_occupy_all_their_threads(tmp_path):
    substrate, names = SteppedSubstrate(clock := SystemClock()), NAMES[: 2 * THREADS]
    substrate.behaviours["1"] = Behaviour(boot_s=0)
    perform, blocked, released = substrate.perform, [], threading.Event()

    def blocking(call, rollout):
        if call.request.kind == "deploy_service":
            blocked.append(call)
            released.wait()
        return perform(call, rollout)

    substrate.perform = blocking
    with closing(SteppedSite(tmp_path, substrate=substrate, clock=clock, FLEET_RECONCILER_MAX_ACTIONS="50")) as site:
        site.declare("web", replicas=2)
        site.declare(*names, replicas=1, version="2")
        site.plane.stop()
        site.plane = site.plane_on(substrate, store=None)
        site.store = site.plane.store
        for name, service in site.plane.configuration.current().fleet.services.items():
            for index in range(service.replicas):
                substrate.launch(name, index, declared(service, "1"))
        site.plane.start()
        try:
            eventually(lambda: len(blocked) == THREADS)
            for slot in substrate.slots["web"].values():
                substrate.crash(slot.main)
            site.plane.push.ended("web")
            eventually(lambda: len(substrate.serving("web")) == 2)
            assert site.records("restart")[0].rollout.replaced
        finally:
            site.plane._started = False  # or its stop would wait for the deploys
            released.set()
