"""The real plane, killed with SIGKILL at every instrumented step, restarted and audited.

The quick depth kills once after each step, on one of the databases. The full depth kills before and after each step
in every scenario, including later occurrences of a step (FLEETWARDEN_CRASH_DATABASES=both: on each database). It also
runs every scenario without a kill, to check that all its steps are listed.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from typing import NamedTuple

import pytest

from tests.acceptance.crash.assertions import checked
from tests.acceptance.crash.audit import gather
from tests.acceptance.crash.depth import FULL, KINDS, TWICE, on
from tests.acceptance.crash.scenarios import ANYWHERE, SCENARIOS, Scenario, stage
from tests.acceptance.crash.world import CrashSite, NeverCame

POLLED = ("admit", "step_fence")  # repeated while the plane waits, so their count differs between runs


class Case(NamedTuple):
    """A plane of that scenario on that database dies at `kill`."""

    scenario: Scenario
    kill: str
    database: str


def at_every_step() -> Iterator[Case]:
    for scenario in SCENARIOS:
        for step in scenario.passes:
            for side in ("before", "after"):
                for database in KINDS:
                    yield Case(scenario, f"{step}.{side}#1", database)


def at_every_step_once() -> list[Case]:
    """Every kill point of every scenario, alternating the databases between the two sides of a step."""
    cases = [case for case in at_every_step() if case.database == KINDS[0]]
    return [case._replace(database=KINDS[(number + number // 2) % 2]) for number, case in enumerate(cases)]


def at_each_step_once() -> list[Case]:
    """One kill after each step, in the scenario that has had the fewest so far. Every fourth is on PostgreSQL."""
    chosen: list[Case] = []
    deaths: Counter[str] = Counter()
    by_kill: dict[str, list[Scenario]] = {}
    for case in at_every_step():
        if case.database == KINDS[0] and case.kill.endswith(".after#1"):
            by_kill.setdefault(case.kill, []).append(case.scenario)
    for number, (kill, candidates) in enumerate(sorted(by_kill.items(), key=lambda item: len(item[1]))):
        scenario = min(candidates, key=lambda one: deaths[one.name])
        deaths[scenario.name] += 1
        chosen.append(Case(scenario, kill, "postgresql" if number % 4 == 3 else "sqlite"))
    return chosen


def cases_of_this_depth() -> list[Case]:
    if not FULL:
        return at_each_step_once()
    return list(at_every_step()) if TWICE else at_every_step_once()


def parameters(cases: list[Case]) -> list[object]:
    return [
        pytest.param(
            case,
            id=f"{case.database}-{case.scenario.name.replace(' ', '_')}-{case.kill}",
            marks=on(case.database),
        )
        for case in cases
    ]


def on_databases() -> list[object]:
    """Every scenario on each database."""
    return [
        pytest.param(
            scenario,
            database,
            id=f"{database}-{scenario.name.replace(' ', '_')}",
            marks=on(database),
        )
        for scenario in SCENARIOS
        for database in KINDS
    ]


@pytest.mark.parametrize("case", parameters(cases_of_this_depth()))
def test_a_kill_at_any_step_neither_loses_nor_repeats_an_action(
    case: Case, make_world: Callable[..., CrashSite]
) -> None:
    world = make_world(case.database, **case.scenario.settings)
    world.run_on(stage(case.scenario, world), [*case.scenario.kills, case.kill, None])
    checked(world, case.scenario)


@pytest.mark.deep
@pytest.mark.parametrize(("scenario", "database"), on_databases())
def test_every_step_of_a_scenario_is_a_kill_point(
    scenario: Scenario, database: str, make_world: Callable[..., CrashSite]
) -> None:
    world = make_world(database, **scenario.settings)
    world.run_on(stage(scenario, world), [*scenario.kills, None])
    passed = {place.partition("#")[0].rpartition(".")[0] for place in world.trace(world.runs)}
    assert passed - ANYWHERE == set(scenario.passes) - ANYWHERE
    assert set(scenario.passes) <= passed
    facts = gather(world, scenario.declared, **scenario.facts)
    assert Counter(row["state"] for row in facts.tables["outbox"]) == scenario.expects
    checked(world, scenario)


@pytest.mark.deep
@pytest.mark.slow
@pytest.mark.parametrize(("scenario", "database"), on_databases())
def test_a_plane_survives_a_kill_at_every_later_occurrence_of_a_step(
    scenario: Scenario, database: str, make_world: Callable[..., CrashSite]
) -> None:
    calm = make_world(database, **scenario.settings)
    calm.run_on(stage(scenario, calm), [*scenario.kills, None])
    later = [
        place
        for place in calm.trace(calm.runs)
        if not place.endswith("#1") and place.rpartition(".")[0] not in ANYWHERE
    ]
    calm.close()
    half = later[KINDS.index(database) :: 2]  # the other half runs on the other database
    for place in half:
        world = make_world(database, **scenario.settings)
        try:
            world.run_on(stage(scenario, world), [*scenario.kills, place, None])
        except NeverCame:
            step = place.partition(".")[0]
            if step not in POLLED or f"{step}.after#1" not in world.trace(world.runs):
                raise
        checked(world, scenario)
        world.close()


def test_the_quick_depth_covers_every_step_and_both_databases() -> None:
    chosen = at_each_step_once()
    assert {case.kill for case in chosen} == {case.kill for case in at_every_step() if ".after" in case.kill}
    assert {case.database for case in chosen} == set(KINDS)
    assert {case.scenario.name for case in chosen} == {scenario.name for scenario in SCENARIOS}


def test_the_full_depth_covers_every_step_of_every_scenario_and_both_databases() -> None:
    chosen = at_every_step_once()
    assert {(case.scenario.name, case.kill) for case in chosen} == {
        (case.scenario.name, case.kill) for case in at_every_step()
    }
    for side in (".before#1", ".after#1"):
        for scenario in SCENARIOS:
            databases = [case.database for case in chosen if case.scenario is scenario and case.kill.endswith(side)]
            assert len(databases) < 2 or set(databases) == set(KINDS)
