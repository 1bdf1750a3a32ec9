"""Upgrade from each release in the middle of a release of a service, and then roll that back."""

import json
import signal
import sys

import pytest

from tests.acceptance.cli.world import eventually, world_in
from tests.compatibility.releases import RELEASES, checkout

WITHOUT_STEPS = ("84207a2", "76ec8d0f")  # their rollouts cannot pause
POLICY = """\
version: 1
defaults: {blast_radius: {max_targets: 20, window_s: 3600}}
rules:
  - {kind: "*_service", target: "*", tier: auto, rate_limit: {max: 50, window_s: 3600}}
  - {kind: rollback_service, target: asking, tier: approval_required}
"""
CASES = [
    pytest.param(
        release,
        database,
        marks=[
            pytest.mark.deep,
            *[pytest.mark.needs("postgresql")] * (database == "postgresql"),
        ],
    )
    for release in RELEASES
    for database in ("sqlite", "postgresql")
]


def registry(names, version):
    def entry(name):
        last = version == "3"
        third = {"command": ["sleep", "4"]} if name == "asking" else {}
        return {
            "name": name,
            "version": version,
            "replicas": 2 if name == "paused" else 1,
            "process": {"command": ["sleep", "1000"], "versions": {"1": {}, "2": {}, "3": third}},
            "watch": {"window_s": 600 if last else 2, "poll_s": 1, "grace_s": 0},
        } | ({"rollout": {"steps": [1], "pause_s": 600}} if last and name == "paused" else {})

    return json.dumps({"version": 1, "services": list(map(entry, names))})


@pytest.mark.parametrize(("release", "database"), CASES)
def test_a_release_in_progress_is_rolled_back_to_the_version_before(
    request, tmp_path, tmp_path_factory, release, database
):
    names = ["watched", "asking", *["paused"] * (release not in WITHOUT_STEPS)]
    with world_in(tmp_path) as world:
        if database == "postgresql":
            cluster = request.getfixturevalue("postgresql")
            world.env["FLEET_STORE_URL"] = cluster.url(cluster.empty_database())

        def watched(state, version):
            return {
                each["service"] for each in world.ask(f"/watches?state={state}")["items"] if each["version"] == version
            }

        def running(name):
            return sorted(world.ask(f"/services/{name}/versions")["running"])

        world.write("policy.yml", POLICY)
        world.write("fleet.yml", registry(names, "1"))
        program = [sys.executable, "-c", "from fleetwarden import cli; cli.main()", "up"]
        released = world.start(program, until="Console ", PYTHONPATH=str(checkout(release, tmp_path_factory) / "src"))
        for version, following in ("12", "23"):
            eventually(lambda version=version: watched("success", version) == set(names))
            world.write("fleet.yml", registry(names, following))
        eventually(lambda: "watched" in watched("running", "3") and world.ask("/approvals?state=pending")["items"])
        eventually(lambda: "paused" not in names or world.ask("/services/paused/rollout")["state"] == "paused")
        [approval] = world.ask("/approvals?state=pending")["items"]
        assert released.ends(signal.SIGTERM) == 0

        world.up()
        states = {name: world.ask(f"/services/{name}/rollout")["state"] for name in names}
        assert states.items() <= {"watched": "watching", "asking": "failed", "paused": "paused"}.items()
        assert world.run("approvals", "grant", approval["id"]).code == 0
        for name in set(names) - {"asking"}:
            assert world.run("rollout", "abort", name).code == 0
        eventually(lambda: all(running(name) == ["2"] for name in names))
        rollbacks = world.ask("/actions?kind=rollback_service")["items"]
        assert sorted(each["target"] for each in rollbacks) == sorted(names)
        assert world.run("ledger", "verify").code == 0
