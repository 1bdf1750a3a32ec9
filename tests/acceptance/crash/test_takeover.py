"""Takeover from a dead plane: how soon it resumes, what must wait, and what an operator must settle."""

import json
import subprocess
from collections.abc import Callable

import pytest

from tests.acceptance.crash.audit import audit, gather
from tests.acceptance.crash.depth import ON_BOTH, ON_BOTH_IN_FULL
from tests.acceptance.crash.scenarios import ASKING, QUEUE, SCENARIOS, SHOP, Steps, stage
from tests.acceptance.crash.world import AUTO, CrashSite

AT_ONCE = {
    "lost replica": ("admit.after#1", "commit_1.before#1", "call.after#1", "commit_2.before#1", "commit_2.after#1"),
    "approval": (
        "grant.after#1",
        "drain.after#1",
        "claim_work.after#1",
        "admit_grant.before#1",
        "admit_grant.after#1",
        "commit_2.before#1",
    ),
}
IMPATIENT: Steps = [["settle", 0.0]]
PATIENT: Steps = [["settle"]]


def slots(world: CrashSite) -> list[tuple[str, int]]:
    return [(instance.service, instance.index) for instance in world.living()]


def outbox(world: CrashSite) -> list[str]:
    """The state of each action, oldest first."""
    return [row["state"] for row in world.database.rows("SELECT state FROM outbox ORDER BY seq")]


def approvals(world: CrashSite) -> list[str]:
    return [row["status"] for row in world.database.rows("SELECT status FROM approvals ORDER BY seq")]


@pytest.mark.parametrize(("story", "kill"), [(story, kill) for story, kills in AT_ONCE.items() for kill in kills])
def test_on_sqlite_the_leases_of_a_dead_plane_are_free_at_once(
    story: str, kill: str, make_world: Callable[..., CrashSite]
) -> None:
    scenario = next(scenario for scenario in SCENARIOS if scenario.name == story)
    world = make_world("sqlite")
    steps = stage(scenario, world)
    assert world.run(steps, kill=kill)
    impatient = [[verb, 0.0] if verb == "settle" else [verb, *rest] for verb, *rest in steps]
    world.run(impatient, start=world.killed_in)
    assert set(outbox(world)) == {"succeeded"}
    assert slots(world) == [("queue", 0), ("shop", 0), ("shop", 1)]


@ON_BOTH
def test_an_action_that_may_still_take_effect_is_neither_repeated_nor_failed(
    database: str, make_world: Callable[..., CrashSite]
) -> None:
    world = make_world(database)
    world.declare(SHOP, QUEUE)
    assert world.run([*PATIENT, ["arm"], ["lose", "shop", 1], *PATIENT], kill="call.before#1")
    for _ in range(3):  # however often it is started again
        world.run(IMPATIENT)
        assert outbox(world)[2:] in (["running"], ["recovery_pending"])
        assert slots(world) == [("queue", 0), ("shop", 0)]
    world.run(PATIENT)
    assert outbox(world)[2:] == ["failed", "succeeded"]
    assert audit(gather(world, {"shop": 2, "queue": 1})) == []


def killed_in_a_granted_restart(world: CrashSite, kill: str) -> int:
    """Kill the plane during a granted restart, and return the action's number.

    The service is then removed from the registry, so that no observation can settle the action.
    """
    world.write("policy.yml", ASKING)
    world.declare(SHOP, QUEUE)
    start = [["settle"], ["grant"], ["settle"]]
    assert world.run([*start, ["arm"], ["lose", "shop", 1], ["settle"], ["grant"], ["settle"]], kill=kill)
    world.declare(QUEUE)
    assert outbox(world) == ["succeeded", "succeeded", "running"]
    newest: int = world.database.rows("SELECT max(seq) AS seq FROM outbox")[0]["seq"]
    return newest


def command(world: CrashSite, *words: str) -> subprocess.CompletedProcess[str]:
    """A command of the product, while no plane runs."""
    process = world.command(*words)
    output, _ = process.communicate(timeout=60)
    return subprocess.CompletedProcess(words, process.returncode, output)


@ON_BOTH_IN_FULL
@pytest.mark.deep
def test_an_operator_settles_an_action_as_succeeded(database: str, make_world: Callable[..., CrashSite]) -> None:
    world = make_world(database)
    action = killed_in_a_granted_restart(world, "call.after#1")
    world.run(PATIENT)
    assert outbox(world)[2] == "recovery_pending"
    assert approvals(world)[2] == "granted", "an approval whose action is open neither ends nor expires"
    listed = json.loads(command(world, "recover", "list", "--json").stdout)
    assert [item["id"] for item in listed["items"]] == [f"X-{action}"]
    result = command(world, "recover", "settle", f"X-{action}", "--as", "succeeded", "--reason", "I saw it run")
    assert result.returncode == 0, result.stdout
    again = command(world, "recover", "settle", f"X-{action}", "--as", "failed", "--reason", "or not")
    assert again.returncode == 1, again.stdout
    world.declare(SHOP, QUEUE)
    world.run(PATIENT)
    assert outbox(world) == ["succeeded", "succeeded", "succeeded"]
    assert audit(gather(world, {"shop": 2, "queue": 1}, persons=frozenset({action}))) == []


@ON_BOTH_IN_FULL
def test_an_operator_settles_an_action_as_failed(database: str, make_world: Callable[..., CrashSite]) -> None:
    world = make_world(database)
    action = killed_in_a_granted_restart(world, "call.before#1")
    early = command(world, "recover", "settle", f"X-{action}", "--as", "failed", "--reason", "nothing runs")
    assert (early.returncode, outbox(world)[2]) == (1, "running"), early.stdout
    world.run([*PATIENT, ["say_failed", f"X-{action}"]])
    assert approvals(world) == ["closed", "closed", "closed"]
    world.declare(SHOP, QUEUE)
    world.run([["settle"], ["grant"], ["settle"]])
    assert outbox(world) == ["succeeded", "succeeded", "failed", "succeeded"]
    assert audit(gather(world, {"shop": 2, "queue": 1}, persons=frozenset({action}))) == []


def test_an_operator_cannot_settle_as_failed_before_the_horizon(make_world: Callable[..., CrashSite]) -> None:
    world = make_world("sqlite", FLEET_FENCE_GAP_MAX_S="60", FLEET_LEASE_TTL_S="90")  # it may land for over a minute
    action = killed_in_a_granted_restart(world, "call.before#1")
    world.run([["mark"]])
    assert outbox(world)[2] == "recovery_pending"
    early = command(world, "recover", "settle", f"X-{action}", "--as", "failed", "--reason", "nothing runs")
    assert (early.returncode, outbox(world)[2]) == (1, "recovery_pending"), early.stdout
    assert "may still land" in early.stdout


@ON_BOTH
def test_a_freeze_names_what_is_in_flight_and_outlives_the_plane(
    database: str, make_world: Callable[..., CrashSite]
) -> None:
    world = make_world(database)
    world.declare(SHOP, QUEUE)
    frozen: Steps = [["lose", "shop", 1], ["at", "call.before", "freeze"], *PATIENT]
    assert world.run([*PATIENT, ["arm"], *frozen], kill="call.after#1")
    [row] = world.database.rows("SELECT seq FROM outbox WHERE state = 'running'")
    assert json.loads((world.folder / "in_flight.json").read_text(encoding="utf-8")) == [f"X-{row['seq']}"]
    later: Steps = [*PATIENT, ["lose", "queue", 0], ["settle", 60.0]]
    world.run(later)
    assert outbox(world) == ["succeeded", "succeeded", "succeeded"], "what was in flight is settled, nothing is begun"
    assert slots(world) == [("shop", 0), ("shop", 1)]
    world.run([["thaw"], *PATIENT])
    assert audit(gather(world, {"shop": 2, "queue": 1})) == []


@ON_BOTH
def test_an_authorisation_that_expired_while_no_plane_ran_releases_its_budget(
    database: str, make_world: Callable[..., CrashSite]
) -> None:
    """The budget has one slot, taken by a repair that never started."""
    world = make_world(database)
    world.write("policy.yml", AUTO.replace("max: 3", "max: 1"))
    world.declare(SHOP, QUEUE)
    assert world.run([*PATIENT, ["arm"], ["lose", "shop", 1], *PATIENT], kill="admit.after#1")
    assert outbox(world)[2] == "prepared"
    world.run([["advance", 200], *PATIENT])
    assert outbox(world)[2:] == ["abandoned", "succeeded"]
    assert audit(gather(world, {"shop": 2, "queue": 1}, rate_max=1)) == []


@pytest.mark.parametrize("kill", ["commit_1.before#1", "call.after#1", "commit_2.after#1"])
def test_a_clock_set_back_while_no_plane_ran_frees_no_budget(kill: str, make_world: Callable[..., CrashSite]) -> None:
    """SQLite has no clock of its own: its time is never less than what the ledger has seen."""
    world = make_world("sqlite")
    world.write("policy.yml", AUTO.replace("max: 3", "max: 1"))
    world.declare(SHOP, QUEUE)
    assert world.run([["advance", 7200], *PATIENT, ["arm"], ["lose", "shop", 1], *PATIENT], kill=kill)
    world.set_clock(0.0)
    world.run(IMPATIENT)
    assert outbox(world) == ["succeeded"] * 3
    assert audit(gather(world, {"shop": 2, "queue": 1}, rate_max=1)) == []
    world.run([["lose", "shop", 0], *IMPATIENT])
    assert slots(world) == [("queue", 0), ("shop", 1)], "the only slot of the budget was used"
