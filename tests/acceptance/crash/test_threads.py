"""Kills of a plane with one thread per controller, and of the `up` command itself."""

import signal
from collections.abc import Callable

import pytest

from tests.acceptance.crash.audit import audit, gather
from tests.acceptance.crash.depth import KINDS, ON_BOTH_IN_FULL, on
from tests.acceptance.crash.scenarios import QUEUE, SCENARIOS, stage
from tests.acceptance.crash.world import CrashSite, Service

SHORT = {"FLEET_LEASE_TTL_S": "3", "FLEET_RECONCILER_INTERVAL": "0.3", "FLEET_EXECUTOR_THREADS": "8"}
DEATHS = (
    ("first start", "call.after#1"),  # while another call is in flight
    ("lost replica", "commit_1.after#1"),
    ("lost replica", "spawn.after#1"),
    ("lost replica", "commit_2.before#1"),
    ("all lost", "slot_spawning.after#2"),
    ("scale down", "sigterm.after#2"),
    ("approval", "admit_grant.after#1"),
    ("approval", "call.after#1"),
)


def deaths() -> list[object]:
    """All on both databases; in the quick depth every fourth one, on alternating databases."""
    later = pytest.mark.deep
    return [
        pytest.param(story, kill, kind, marks=[*on(kind), *([] if number % 8 == 4 * place else [later])])
        for place, kind in enumerate(KINDS)
        for number, (story, kill) in enumerate(DEATHS)
    ]


def findings(world: CrashSite, declared: dict[str, int]) -> list[str]:
    """Audit without the rule that rows are numbered in time order, which holds only for one thread."""
    return [found for found in audit(gather(world, declared)) if not found.startswith("time_never_goes_back")]


def findings_of_up(world: CrashSite, declared: dict[str, int]) -> list[str]:
    """As above; a notice of the command goes to its own log, which is not read here."""
    return [found for found in findings(world, declared) if not found.startswith("every_notice_reaches_people")]


@pytest.mark.slow
@pytest.mark.parametrize(("story", "kill", "database"), deaths())
def test_killing_a_threaded_plane_neither_loses_nor_repeats_an_action(
    story: str, kill: str, database: str, make_world: Callable[..., CrashSite]
) -> None:
    scenario = next(scenario for scenario in SCENARIOS if scenario.name == story)
    world = make_world(database, **SHORT)
    steps = stage(scenario, world)
    world.run_on(steps, [kill, None], threads=True)
    world.run([["settle"]])  # a manual plane finds nothing to do, and delivers pending notifications
    assert findings(world, dict(scenario.declared)) == []


def avenging(world: CrashSite) -> Service:
    """A replica that kills the plane named in a pid file at startup, usually before its own start is recorded."""
    note = world.folder / "revenge"
    return Service("shop", 2, first=f'[ -e "{note}" ] && read pid < "{note}" && rm "{note}" && kill -9 $pid; ')


@pytest.mark.deep
@ON_BOTH_IN_FULL
def test_up_recovers_from_being_killed_by_a_replica_that_it_just_started(
    database: str, make_world: Callable[..., CrashSite]
) -> None:
    """A replica kills the `up` process that started it, before the start is recorded."""
    world = make_world(database, **SHORT)
    world.declare(avenging(world), QUEUE)
    first = world.plane()
    world.wait_for(lambda: len(world.starts()) == 3 and settled(world), "the first start")
    (world.folder / "revenge").write_text(f"{first.pid}\n", encoding="ascii")
    world.lose("shop", 1)
    world.wait_for(lambda: first.poll() is not None, "the plane's death")
    assert first.returncode == -signal.SIGKILL
    world.wait_for(lambda: len(world.starts()) == 4, "the replica's own note")
    world.database.advance(30)  # on PostgreSQL the dead plane's lease must expire first
    second = world.plane()
    world.wait_for(lambda: settled(world), "what the dead plane began is settled", impatient=world.database.advance)
    second.terminate()
    assert second.wait(timeout=60) == 0, world.log()
    world.run([["settle"]])  # a manual plane finds nothing to do, and reports its budget usage
    assert len(world.starts()) == 4
    assert findings_of_up(world, {"shop": 2, "queue": 1}) == []


@pytest.mark.slow
@pytest.mark.needs("postgresql")
@pytest.mark.deep
def test_of_two_planes_one_dies_and_the_other_takes_over(make_world: Callable[..., CrashSite]) -> None:
    """Both share one database and host. The killed plane holds the leases and has just started a replica."""
    world = make_world("postgresql", **SHORT)
    world.declare(avenging(world), QUEUE)
    planes = {item.pid: item for item in (world.plane(), world.standby())}
    world.wait_for(lambda: len(world.starts()) == 3 and settled(world), "the first start")
    leader = int(
        world.database.rows("SELECT holder FROM leases WHERE cadence = 'action_executor'")[0]["holder"].split(":")[1]
    )
    (world.folder / "revenge").write_text(f"{leader}\n", encoding="ascii")
    world.lose("shop", 1)
    world.wait_for(lambda: planes[leader].poll() is not None, "the leader's death")
    assert planes.pop(leader).returncode == -signal.SIGKILL
    world.wait_for(lambda: settled(world), "the other one has settled it", impatient=world.database.advance)
    [other] = planes.values()
    other.terminate()
    assert other.wait(timeout=60) == 0, world.log()
    world.run([["settle"]])
    assert findings_of_up(world, {"shop": 2, "queue": 1}) == []


def settled(world: CrashSite) -> bool:
    """Nothing is open, and the fleet is as declared."""
    rows = world.database.rows("SELECT state FROM outbox")
    return bool(rows) and all(row["state"] == "succeeded" for row in rows) and len(world.living()) == 3
