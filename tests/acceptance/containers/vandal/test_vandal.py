"""Whatever the layout, a release that damages all that it can reach costs no write without consent."""

import os
import shutil
from collections import Counter

import pytest

from tests.acceptance.containers.test_updates import await_states, registry  # noqa: F401 (a fixture)
from tests.acceptance.containers.vandal.layouts import batches, layout_of
from tests.acceptance.containers.vandal.oracle import Oracle
from tests.acceptance.containers.vandal.site import Site
from tests.acceptance.containers.vandal.user import User
from tests.docker_rig import not_on_podman

pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry"), not_on_podman("has another rig")]
CHOSEN = os.environ.get("FLEETWARDEN_VANDAL_SEEDS")
IN_CI, IN_DEEP_TIER = "10-12", "100-299"
SETTINGS = {
    "FLEET_AUTO": "heal,update",
    "FLEET_HTTP_PORT": "0",
    "FLEET_RECONCILER_INTERVAL": "2",
    "FLEET_STORM_MIN": "1000",  # on a real host, the releases of all applications do not fail in the same minute
    "DEPLOY_WATCH_WINDOW": "20",
    "DEPLOY_WATCH_POLL": "2",
}


def cases(seeds, *marks):
    return [pytest.param(batch, id=f"{batch[0]}-{batch[-1]}", marks=marks) for batch in batches(seeds)]


@pytest.fixture(scope="module")
def results(request):
    """The failures of each layout, by seed. Their summary follows the last batch."""
    failures = {}
    yield failures
    kinds = Counter(kind for found in failures.values() for kind in found)
    lines = [f"\n{sum(map(bool, failures.values()))} of {len(failures)} vandal layouts failed"]
    for kind, count in kinds.most_common():
        lines.append(f"{count:4} {kind}: {' '.join(str(seed) for seed in failures if kind in failures[seed])}")
    with request.config.pluginmanager.getplugin("capturemanager").global_and_fixture_disabled():
        print("\n".join(lines))


@pytest.mark.parametrize("seeds", cases(CHOSEN) if CHOSEN else cases(IN_CI) + cases(IN_DEEP_TIER, pytest.mark.deep))
def test_a_vandal_release_costs_no_write_without_consent(world, rig, registry, tmp_path, results, seeds):  # noqa: F811
    layouts = [layout_of(seed) for seed in seeds]
    shutil.rmtree(world.config)
    world.config = world.folder
    with Site(rig, registry, tmp_path / "site", layouts).running() as site:
        world.up("--from", "docker", FLEET_DATA_DIR=str(world.data), **SETTINGS)
        await_states(world, "current")
        user = User(world, [layout.project for layout in layouts])
        site.publish("2")
        user.post("/updates/check")
        user.sit_through_the_night()
        world.close()
        containers, report = site.containers(), []
        for layout in layouts:
            account = user.accounts[layout.project]
            results[layout.seed] = Oracle(site, layout.seed, account, containers).failures()
            print(layout, account, sep="\n", end="\n\n")
            report += [f"seed {layout.seed}: {kind}: {evidence}" for kind, evidence in results[layout.seed].items()]
    assert not report, "\n".join(report)
