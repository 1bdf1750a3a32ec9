"""A real migration and a real crash recovery on the Compose stack, beside a twin. `pytest -s` prints the times."""

from contextlib import contextmanager

import pytest

from tests.histories.guarantees.soak.sites import NEEDS, site_for
from tests.histories.guarantees.soak.stories import on_stack
from tests.histories.guarantees.soak.world import RealWorld
from tests.histories.guarantees.story import COMPOSE, Event, Shape, single
from tests.histories.guarantees.world import Build

pytestmark = [pytest.mark.deep, pytest.mark.needs(*NEEDS[COMPOSE])]
ROWS, RECOVERY_S = 4_000_000, 120


@contextmanager
def stack(folder):
    story = on_stack(single(COMPOSE, Shape("web", released_by="follow")))
    with site_for(COMPOSE) as site, RealWorld(story, site, folder) as world:
        yield world.start()
        world.orders.acknowledged.add("never_placed")  # the audit must report this one, and no other
        assert [each.text for each in world.audit()] == ["lost 1 acknowledged orders"]


def on_database(fleet, verb, *words):
    [container] = fleet.containers_of("db")
    return fleet.docker(verb, container["Id"], *words)


def query(fleet, sql):
    return on_database(fleet, "exec", "psql", "--host=127.0.0.1", "--username=postgres", "-Atc", sql)


def start_times(world, service, since):
    """Wait for a ready run that began after `since` in both fleets. Returns the seconds that each start took."""
    times = {}

    def both_serve():
        for role in ("managed", "twin"):
            for run in world.runs(service, twin=role == "twin"):
                if run.ready and run.started_at > since:
                    times.setdefault(role, round(world.now() - run.started_at))
        return len(times) == 2

    world.until(both_serve)
    world.until(
        lambda: not any(world.get(path)["items"] for path in ("/incidents?state=open", "/actions?state=running"))
    )
    return times


def actions(world):
    return [(each["kind"], each["target"]) for each in world.get("/actions")["items"]]


def test_an_update_with_a_migration_of_100_seconds_is_not_interrupted(tmp_path):
    with stack(tmp_path) as world:
        since, build = world.now(), Build(2, "migrates", 1)
        world.begin(Event(0, "release", "web"), build)
        print("migration:", start_times(world, "web", since))

        assert actions(world) == [("deploy_service", "web")]
        assert [run.build for run in world.runs("web")] == [build]
        assert world.managed.control.starts["web"] == world.twin.control.starts["web"] == 2
        assert query(world.managed, "select max(version) from migrations") == "1"


def test_postgresql_replays_its_log_for_two_minutes_without_a_restart(tmp_path):
    with stack(tmp_path) as world:
        fleets = world.managed, world.twin
        for fleet in fleets:
            query(fleet, f"checkpoint; create table ballast as select generate_series(1, {ROWS})")
        for fleet in fleets:  # a CPU limit stretches the replay, whatever the machine's speed
            on_database(fleet, "update", "--cpu-quota=1500")
        since = world.now()
        world.begin(Event(0, "crash_all", "db", value=137))
        world.until(lambda: all("redo starts" in fleet.compose("logs", "db") for fleet in fleets))
        world.wait(RECOVERY_S)
        for fleet in fleets:
            assert "redo done" not in fleet.compose("logs", "db")
            on_database(fleet, "update", "--cpu-quota=200000")
        print("recovery:", start_times(world, "db", since))

        assert actions(world) == []
        assert world.managed.control.starts["db"] == world.twin.control.starts["db"] == 2
        assert any(each["severity"] == "critical" and each["service"] == "db" for _, each in world.messages)
        assert query(world.managed, "select count(*) from ballast") == str(ROWS)
