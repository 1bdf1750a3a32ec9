"""Shared by all suites: test tiers, the depth of generated tests, and real components that may be missing."""

import gc
import os
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from fleetwarden.domain import wall_time
from scripts.components import COMPONENTS, in_ci
lazy from tests.postgresql import Cluster, cluster

DEPTH = os.environ.get("FLEETWARDEN_TEST_DEPTH", "quick")

# No deadline and no too_slow check, since the machine may be busy. Runs are deterministic, so a failure can be
# reproduced; `explore` searches for new examples and prints how to replay them.
_UNHURRIED = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow], print_blob=True, derandomize=True)
settings.register_profile("quick", _UNHURRIED, max_examples=50)
settings.register_profile("full", _UNHURRIED, max_examples=150)
settings.register_profile("explore", _UNHURRIED, max_examples=2_000, derandomize=False)
settings.load_profile(DEPTH)

ENGINES = ("docker", "kubernetes")
_NOT_PORTED_TO_PODMAN = (
    "tests/live/recovery/",
    "tests/histories/guarantees/",
    "tests/acceptance/containers/test_image.py",
    "tests/acceptance/containers/test_one_container.py",
)
# Their logic is the same on both databases, and the tests of the store cover their queries.
_ON_POSTGRESQL_ONLY_DEEP = (
    "tests/app/test_clock_steps.py",
    "tests/controllers/admission/",
    "tests/controllers/autoscaler/",
    "tests/controllers/observation/",
    "tests/controllers/playbooks/",
    "tests/controllers/reconciler/",
)
_LACKING = "needs "


def pytest_addoption(parser):
    parser.addoption("--tier", choices=["fast", "integration", "deep"], help="run only this tier")
    parser.addoption("--engine", choices=[*ENGINES, "none"], help="run only the tests that need this container engine")
    parser.addoption("--shard", default="1/1", help="of the selected tests, run every COUNT-th: NUMBER/COUNT")
    parser.addoption("--failures", type=Path, help="a file of earlier failures to repeat, which gets this run's too")


def engine_of(item):
    return next((name for marker in item.iter_markers("needs") for name in marker.args if name in ENGINES), "none")


def on_podman(item):
    if engine_of(item) != "docker":
        return False
    from tests.docker_rig import PODMAN

    return PODMAN


def tier_of(item):
    marks = {marker.name for marker in item.iter_markers()}
    if "deep" in marks or (item.nodeid.startswith(_ON_POSTGRESQL_ONLY_DEEP) and "[postgresql" in item.nodeid):
        return "deep"
    heavy = marks & {"slow", "needs"} or item.nodeid.startswith("tests/acceptance/")
    return "integration" if heavy and "smoke" not in marks else "fast"


def pytest_collection_modifyitems(config, items):
    chosen = config.getoption("--tier", None)
    tiers = {chosen} if chosen else {"fast", "integration", *(["deep"] if DEPTH == "full" else [])}
    engine = config.getoption("--engine", None)
    selected = {item for item in items if tier_of(item) in tiers and engine in (None, engine_of(item))}
    number, count = map(int, config.getoption("--shard", "1/1").split("/"))
    selected = set([item for item in items if item in selected][number - 1 :: count])
    config.hook.pytest_deselected(items=[item for item in items if item not in selected])
    items[:] = [item for item in items if item in selected]


def pytest_collection_finish() -> None:
    """Modules and collected tests stay to the end: the garbage collector need not walk them again and again."""
    gc.freeze()


def pytest_runtest_setup(item: pytest.Item) -> None:
    """A test that needs what is missing is skipped with the way to get it; in CI it fails instead."""
    if on_podman(item) and item.nodeid.startswith(_NOT_PORTED_TO_PODMAN):
        pytest.skip("its fixtures are not ported to Podman")
    for marker in item.iter_markers("needs"):
        for name in (*marker.args, *["podman"] * on_podman(item)):
            component = COMPONENTS[name]
            if component.find() is None:
                reason = f"{_LACKING}{name}: {component.how_to_get}"
                if in_ci():
                    pytest.fail(reason, pytrace=False)
                pytest.skip(reason)


@pytest.fixture(scope="session")
def postgresql() -> Iterator[Cluster]:
    """A private PostgreSQL server, started once per worker; mark its tests `@pytest.mark.needs("postgresql")`."""
    with cluster() as running:
        yield running


@pytest.fixture(autouse=True)
def _own_wall_time():
    """A plane that a test leaves running must not convert the times of later tests."""
    before = list(wall_time._installed)
    yield
    wall_time._installed[:] = [each for each in before if each in wall_time._installed]


@pytest.fixture(scope="session", autouse=True)
def _mountable_temporary_folders(tmp_path_factory):
    """Podman's rig has a root file system of its own."""
    os.environ["RIG_SHARE"] = str(tmp_path_factory.getbasetemp())


@pytest.fixture(scope="session")
def docker_engine():
    from tests.docker_rig import private_engine

    with private_engine() as running:
        yield running


@pytest.fixture
def rig(docker_engine, monkeypatch):
    """An empty private Docker engine, started once per worker; mark its tests `@pytest.mark.needs("docker")`."""
    from fleetwarden.adapters.substrates.docker.compose import compose_files, tag_writer

    for limit in ("WAIT_S", "RUN_S"):  # a plane retries if Compose is slow, but a test that calls the adapter does not
        monkeypatch.setattr(compose_files, limit, compose_files.RESOLVE_S)
    monkeypatch.setattr(tag_writer, "WRITE_S", compose_files.RESOLVE_S)
    yield docker_engine
    docker_engine.clear()


@pytest.fixture(scope="session")
def kubernetes_cluster():
    from tests.kubernetes_rig.cluster import running_cluster

    with running_cluster() as running:
        yield running


@pytest.fixture
def kube(kubernetes_cluster, tmp_path):
    """A new namespace of a real cluster, started once per worker; mark its tests `@pytest.mark.needs("kubernetes")`."""
    with kubernetes_cluster.namespace(tmp_path) as namespace:
        yield namespace


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """List the tests that were skipped for a missing component, and checks that failed before the tests started."""
    skipped: dict[str, list[str]] = {}
    for report in terminalreporter.stats.get("skipped", []):
        reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else ""
        _, found, reason = reason.partition(_LACKING)
        if found:
            skipped.setdefault(reason, []).append(report.nodeid)
    for reason, nodeids in skipped.items():
        terminalreporter.section(f"{len(nodeids)} skipped, {_LACKING}{reason}")
        for nodeid in nodeids:
            terminalreporter.write_line(nodeid)
    file = terminalreporter.config.getoption("--failures", None)
    if file is None or hasattr(terminalreporter.config, "workerinput"):  # the controller has the workers' reports
        return
    _list_slowest_files(terminalreporter)
    if earlier := file.read_text():
        terminalreporter.section("failed before these tests began (see above)", red=True)
        terminalreporter.write(earlier)
    reports = (*terminalreporter.stats.get("failed", []), *terminalreporter.stats.get("error", []))
    file.write_text(earlier + "".join(map(_failure_line, reports)))


def _list_slowest_files(terminalreporter):
    seconds = Counter()
    for reports in terminalreporter.stats.values():
        for report in (each for each in reports if isinstance(each, pytest.TestReport)):
            seconds[report.nodeid.partition("::")[0]] += report.duration
    terminalreporter.section("slowest files, with their set-up")
    for file, total_s in seconds.most_common(12):
        terminalreporter.write_line(f"{total_s:6.0f} s  {file}")


def _failure_line(report):
    crash = getattr(report.longrepr, "reprcrash", None)
    return f"{report.nodeid}: {' '.join(str(crash or report.longrepr).split())[:300]}\n"
