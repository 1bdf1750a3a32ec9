"""A small seeded sample of the trial. `make trial` runs every case."""

import os
from random import Random

import pytest

from tests.docker_rig import ROOT
from tests.live.recovery import parity, repair, table
from tests.live.recovery.known_failures import KNOWN_FAILURES
from tests.live.recovery.runner import run_cases
from tests.live.recovery.sites import docker_site, kubernetes_site

SEED = os.environ.get("FLEETWARDEN_TRIAL_SEED", "1")


def draw(cases):
    """Each case has a lot of its own, so adding or fixing one rarely changes the sample."""
    eligible = [case for case in cases if case.quick and case.name not in KNOWN_FAILURES]
    return min(eligible, key=lambda case: Random(f"{SEED} {case.name}").random())


def assert_ok(cases, site, folder):
    results = run_cases(cases, site, ROOT, folder, jobs=len(cases))
    assert [table.status(*item) for item in results.items()] == ["ok"] * len(cases), table.render(results)


@pytest.mark.deep
@pytest.mark.needs("docker")
def test_the_plane_repairs_a_hang_on_docker_and_makes_another_fault_no_worse(rig, tmp_path):
    cases = [case for case in repair.CASES if case.engine == "docker"]
    hangs, others = ([case for case in cases if case.fault.hang is hang] for hang in (True, False))
    with docker_site(rig) as site:
        assert_ok([draw(hangs), draw(others)], site, tmp_path)


@pytest.mark.deep
@pytest.mark.needs("kubernetes")
def test_the_plane_is_no_worse_than_kubernetes_and_its_hpa(kubernetes_cluster, tmp_path):
    if not kubernetes_cluster.private:
        pytest.skip("it replaces the cluster's metrics API and probes pods directly")
    cases = [draw(case for case in repair.CASES if case.engine == "kubernetes"), draw(parity.CASES)]
    with kubernetes_site(kubernetes_cluster) as site:
        assert_ok(cases, site, tmp_path)
