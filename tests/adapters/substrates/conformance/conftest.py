"""Run every conformance test on every substrate, and a test that takes `kind` for every kind that it supports."""

from contextlib import closing

import pytest

from fleetwarden.adapters.deadlines import DeadlineActuator
from fleetwarden.adapters.substrates.docker.actuator import DockerActuator
from fleetwarden.adapters.substrates.dry_run import DryRunActuator
from fleetwarden.domain.actions import ACTUATED_KINDS, Kind
from tests.adapters.substrates.conformance.benches import OrchestratorBench, ProcessBench
from tests.adapters.substrates.docker.benches import DockerBench, SwarmBench
from tests.adapters.substrates.kubernetes.bench import ConformanceBench
from tests.adapters.substrates.orchestrator import Orchestrator
from tests.docker_rig import not_on_podman

KINDS = {
    "process": ACTUATED_KINDS,
    "process, bounded": ACTUATED_KINDS,
    "dry run": ACTUATED_KINDS,
    "docker": DockerActuator.kinds,
    "swarm": DockerActuator.kinds,
    "kubernetes": ACTUATED_KINDS,
    "orchestrator": Orchestrator.kinds,
}
MARKS = {
    "docker": pytest.mark.needs("docker"),
    "process": pytest.mark.deep,  # the bounded one runs the same actuator
    "swarm": [pytest.mark.needs("docker"), pytest.mark.deep, not_on_podman("has no Swarm")],
    "kubernetes": pytest.mark.needs("kubernetes"),
}
# The kinds for which CI runs each test on a real engine. A test that is not listed runs only for a restart.
KINDS_IN_CI = {
    "test_an_outcome_is_ok_and_true": ACTUATED_KINDS,
    "test_an_unknown_outcome_is_judged_done_only_if_the_call_took_effect": {Kind.RESTART, Kind.DEPLOY, Kind.SCALE},
}


def case(test, name, kind):
    deep = name in ("docker", "kubernetes") and kind not in KINDS_IN_CI.get(test, {Kind.RESTART})
    return pytest.param(name, kind, marks=[MARKS[name], pytest.mark.deep] if deep else MARKS.get(name, ()))


def pytest_generate_tests(metafunc):
    if "kind" in metafunc.fixturenames:
        cases = [case(metafunc.function.__name__, name, kind) for name in KINDS for kind in sorted(KINDS[name])]
        metafunc.parametrize(("bench", "kind"), cases, indirect=["bench"])
    elif "bench" in metafunc.fixturenames:
        metafunc.parametrize("bench", [pytest.param(name, marks=MARKS.get(name, ())) for name in KINDS], indirect=True)


@pytest.fixture
def bench(request, tmp_path):
    if request.param == "docker":
        made = DockerBench(tmp_path, request.getfixturevalue("rig"))
    elif request.param == "kubernetes":
        made = ConformanceBench(tmp_path, request.getfixturevalue("kube"))
    elif request.param == "swarm":
        made = SwarmBench(tmp_path, request.getfixturevalue("rig"))
    else:
        made = OrchestratorBench(tmp_path) if request.param == "orchestrator" else ProcessBench(tmp_path)
    if request.param == "dry run":
        made.actuator = DryRunActuator(made.clock)
    elif request.param == "process, bounded":
        made.actuator = DeadlineActuator(made.clock, made.actuator)
    with closing(made):
        yield made
