"""The downtime of a good update that copies the application's own PostgreSQL, beside `docker compose up -d`."""

import json
import os
import statistics

import pytest

from tests.acceptance.cli.world import eventually, world_in
from tests.acceptance.containers.test_own_databases import BIN, OF_HOST, SERVER
from tests.acceptance.containers.test_revisions import finished
from tests.acceptance.containers.test_updates import await_states, check, manage
from tests.docker_rig import IMAGE, private_engine
from tests.live.recovery.waiting import wait_for
from tests.registries import SERVES, login_file, real_registry

pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry"), pytest.mark.needs("postgresql")]
MB_OF_SCALE, ROUNDS = 15, 3  # the size of pgbench's tables for each unit of scale
ONE, TWO = ("web",), ("web", "worker")
CASES = [(1, TWO, "web"), (1, TWO, "worker"), (68, ONE, "web"), (68, TWO, "worker")]
SETTINGS = "FLEET_RECONCILER=true\nFLEET_ACTUATOR=docker\nFLEET_DATA_DIR=data\nFLEET_HTTP_PORT=0\n"
PGBENCH = f"{BIN}/pgbench -h db -U shop"
RELEASE = f'if test "$LOADS"; then {PGBENCH} --no-vacuum --client=2 --time=3600 postgres & fi; {SERVES}'
LONGEST_PAUSE = """select extract(epoch from max(pause)) from
(select mtime - lag(mtime) over (order by mtime) as pause from pgbench_history where mtime > '{}') as pauses"""


def project(image, folder, members, measured):
    """The measured member runs pgbench."""
    ready = {"test": ["CMD", f"{BIN}/pg_isready", "-h", "127.0.0.1"], "interval": "5s", "retries": 60}
    db = {"image": IMAGE, "user": "65534", "command": ["sh", "-c", SERVER], "stop_signal": "SIGINT"}
    db |= {"volumes": [*OF_HOST, f"{folder}:/data"], "healthcheck": ready, "restart": "unless-stopped"}
    member = {"image": image, "volumes": OF_HOST, "restart": "unless-stopped"}
    member |= {"depends_on": {"db": {"condition": "service_healthy"}}, "labels": {"fleetwarden.follow": "digest"}}
    services = dict.fromkeys(members, member) | {measured: member | {"environment": {"LOADS": "1"}}}
    return json.dumps({"services": services | {"db": db}})


@pytest.mark.parametrize(("scale", "members", "measured"), CASES)
def test_the_downtime_of_an_update(tmp_path, figures, scale, members, measured):
    (data := tmp_path / "db").mkdir()
    data.chmod(0o777)
    (tmp_path / "plane").mkdir()
    versions = map(str, range(1, 100))
    with (
        private_engine() as rig,
        real_registry(tmp_path / "registry", rig.folder) as registry,
        world_in(tmp_path / "plane") as world,
    ):

        def compose_up(*services):
            rig.docker("compose", "-p", "shop", "-f", str(file), "up", "-d", "--pull=missing", *services)

        def sql(statement):
            return rig.docker(
                "exec", "shop-db-1", f"{BIN}/psql", "-h", "db", "-U", "shop", "-Atc", statement, "postgres"
            )

        def await_commit():
            """Return a time after which a transaction was committed."""
            now = sql("select localtimestamp")
            eventually(lambda: sql(f"select exists(select from pgbench_history where mtime > '{now}')") == "t")
            return now

        def by_compose():
            rig.docker("pull", image)
            compose_up()

        def by_the_plane():
            count = len(finished(world, "deploy_service")) + len(members)
            check(world)
            wait_for(lambda: len(finished(world, "deploy_service")) == count, lambda: world.run("updates").out)
            await_states(world, "current")

        def downtime_s(update):
            since = await_commit()
            registry.push("shop", "latest", next(versions), RELEASE)
            update()
            await_commit()
            return float(sql(LONGEST_PAUSE.format(since)))

        login_file(tmp_path.joinpath(rig.client["DOCKER_CONFIG"]), registry.host)
        registry.push("shop", "latest", next(versions), RELEASE)
        image, file = f"{registry.host}/shop", tmp_path / "compose.yml"
        file.write_text(project(image, data, members, measured))
        compose_up("--wait", "db")
        rig.docker("exec", "shop-db-1", *PGBENCH.split(), "--initialize", f"--scale={scale}", "postgres")
        sql("checkpoint")
        os.sync()
        compose_up()
        peer = [downtime_s(by_compose) for _ in range(ROUNDS)]
        world.env |= {"DOCKER_HOST": rig.address, **rig.client}
        world.write(".env", SETTINGS)
        manage(world)
        own = [downtime_s(by_the_plane) for _ in range(ROUNDS)]
        assert set(finished(world, "deploy_service")) == {"succeeded"}
        latest = world.json("snapshots", "list", "shop-web")["items"][0]
        assert (latest["complete"], latest["paths"], latest["left_out"]) == (True, ["/@db/data"], {})
        assert latest["size_bytes"] > scale * MB_OF_SCALE * 10**6
    row = {"Tables, MB": scale * MB_OF_SCALE, "Member": f"{members.index(measured) + 1} of {len(members)}"}
    row |= {"Compose, s": statistics.median(peer), "With a copy, s": statistics.median(own)}
    figures("Snapshots", row | {"More, s": statistics.median(own) - statistics.median(peer), "Longest, s": max(own)})
