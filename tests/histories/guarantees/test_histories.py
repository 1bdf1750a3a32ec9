"""The guarantees hold in generated histories."""

import ast
from dataclasses import replace
from pathlib import Path

import pytest

from tests.histories.guarantees import messages, stored
from tests.histories.guarantees.simulated.world import play
from tests.histories.guarantees.stored import SETS, stories
from tests.histories.guarantees.story import (
    KINDS,
    Event,
    generate,
    generate_application,
    generate_clock_steps,
    generate_decisions,
    generate_fixes,
    generate_halts,
    generate_host_faults,
    generate_interruptions,
    generate_outages,
    generate_rare_passes,
    generate_rejections,
    generate_releases,
    generate_symptoms,
    generate_withdrawals,
    shrink,
)

IN_CI = 2
STORED_IN_CI = {
    "afterthoughts": (0, 2, 4),
    "folders": (3, 20, 61),
    "job-images": (0, 25),
    "recreations": (3,),
    "relapses": (0, 5),
    "sequels": (0, 2, 4),
}
OF_REJECTIONS = (8, 230, 231, 1018, 2019)


def check(story, arguments):
    findings, trace = play(story)
    assert not findings, f"{trace}\nshrink it: python -m tests.histories.guarantees {arguments}"
    assert messages.flaws(trace) == []


@pytest.mark.parametrize(
    "seeds",
    [
        range(IN_CI),
        *(pytest.param(range(first, first + 44), marks=pytest.mark.deep) for first in range(IN_CI, 1000, 44)),
    ],
    ids=str,
)
def test_the_guarantees_hold(seeds):
    for seed in seeds:
        check(generate(seed), seed)


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param((11, 46), marks=pytest.mark.slow),  # they found wrong targets and stale rollbacks
        *(pytest.param(range(first, first + 50), marks=pytest.mark.deep) for first in range(0, 200, 50)),
    ],
    ids=str,
)
def test_the_guarantees_hold_through_several_releases(seeds):
    for seed in seeds:
        check(generate_releases(seed), f"--releases {seed}")


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(2), marks=pytest.mark.slow),
        pytest.param(range(2, 12), marks=pytest.mark.deep),
        *(pytest.param(range(first, first + 50), marks=pytest.mark.deep) for first in range(12, 212, 50)),
    ],
    ids=str,
)
def test_the_guarantees_hold_for_services_that_share_an_image(seeds):
    for seed in seeds:
        check(generate_application(seed), f"--application {seed}")


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param((8,), marks=pytest.mark.slow),
        pytest.param((336,), marks=pytest.mark.deep),
        *(pytest.param(range(first, first + 50), marks=pytest.mark.deep) for first in range(0, 200, 50)),
    ],
    ids=str,
)
def test_the_guarantees_hold_through_outages_of_a_database(seeds):
    for seed in seeds:
        check(generate_outages(seed), f"--outages {seed}")


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param((6,), marks=pytest.mark.slow),
        *(pytest.param(range(first, first + 50), marks=pytest.mark.deep) for first in (0, 50)),
    ],
    ids=str,
)
def test_the_guarantees_hold_under_the_built_in_interval(seeds):
    for seed in seeds:
        check(generate_rare_passes(seed), f"--rare-passes {seed}")


@pytest.mark.deep
def test_the_guarantees_hold_through_failing_fixes():
    for seed in (*range(30), 51):
        check(generate_fixes(seed), f"--fixes {seed}")


@pytest.mark.parametrize(
    "seeds", [pytest.param((3, 21), marks=pytest.mark.slow), pytest.param(range(60), marks=pytest.mark.deep)], ids=str
)
def test_the_guarantees_hold_when_a_job_or_a_snapshot_is_interrupted(seeds):
    for seed in seeds:
        check(generate_interruptions(seed), f"--interruptions {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param((46,), marks=pytest.mark.slow), pytest.param((*range(60), 91, 101, 2003), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_when_a_person_decides_between_a_restore_and_a_fix(seeds):
    for seed in seeds:
        check(generate_decisions(seed), f"--decisions {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param((0, 8), marks=pytest.mark.slow), pytest.param((*range(60), 146), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_through_faults_of_the_host(seeds):
    for seed in seeds:
        check(generate_host_faults(seed), f"--hosts {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(1), marks=pytest.mark.slow), pytest.param(range(1, 12), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_when_a_release_ends_between_its_job_and_its_first_replica(seeds):
    for seed in seeds:
        check(generate_withdrawals(seed), f"--withdrawals {seed}")


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param((5,), marks=pytest.mark.slow),
        *(pytest.param(range(first, first + 20), marks=pytest.mark.deep) for first in (0, 20, 40)),
    ],
    ids=str,
)
def test_the_guarantees_hold_when_an_update_with_a_snapshot_or_its_rollback_halts(seeds):
    for seed in seeds:
        check(generate_halts(seed), f"--halts {seed}")


@pytest.mark.parametrize(
    ("name", "number"),
    [
        pytest.param(name, number, marks=pytest.mark.slow if number in STORED_IN_CI.get(name, ()) else pytest.mark.deep)
        for name in SETS
        for number in stories(name)
    ],
)
def test_the_guarantees_hold_in_a_stored_story(name, number):
    check(stories(name)[number], f"--stored {name} {number}")


@pytest.mark.deep
def test_an_approved_restore_does_not_await_the_start_allowance_of_another_member():
    story = stories("applications")[3113]
    story = replace(story, events=(*story.events, Event(1100, "vote", "queue", 0, "grant")))
    findings, trace = play(story)
    assert (findings, "It restored its data" in trace) == ([], True), trace


@pytest.mark.deep
def test_the_guarantees_hold_when_the_engine_rejects_a_write():
    for seed in OF_REJECTIONS:
        check(generate_rejections(seed), f"--rejections {seed}")


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(2), marks=pytest.mark.slow),
        *(pytest.param(range(first, first + 50), marks=pytest.mark.deep) for first in range(0, 200, 50)),
    ],
    ids=str,
)
def test_the_guarantees_hold_through_steps_of_the_clock(seeds):
    for seed in seeds:
        check(generate_clock_steps(seed), f"--clock {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param((13,), marks=pytest.mark.slow), pytest.param(range(60), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_for_releases_that_run_without_serving(seeds):
    for seed in seeds:
        check(generate_symptoms(seed), f"--symptoms {seed}")


def test_the_deep_tier_plays_every_kind_of_event():
    played = (
        *map(generate, range(200)),
        *map(generate_releases, range(200)),
        *map(generate_fixes, range(30)),
        *map(generate_rejections, OF_REJECTIONS),
        *map(generate_decisions, range(60)),
        *map(generate_host_faults, range(60)),
        *(story for name in SETS for story in stories(name).values()),
    )
    assert {event.kind for story in played for event in story.events} == set(KINDS)


def test_a_generated_story_can_be_stored(tmp_path, monkeypatch):
    monkeypatch.setattr(stored, "FOLDER", tmp_path)
    drawn = {seed: generate(seed) for seed in range(100)}
    (tmp_path / "drawn.yml").write_text("".join(stored.as_yaml(*each) for each in drawn.items()))
    assert stories("drawn") == drawn


def test_a_story_shrinks_to_the_event_that_matters():
    story = next(each for each in map(generate, range(32)) if each.events[3:])
    assert shrink(story, lambda simpler: story.events[2] in simpler.events).events == (story.events[2],)


@pytest.mark.parametrize("module", ["oracle", "story", "history", "configuration", "world"])
def test_the_oracle_imports_nothing_from_the_product(module):
    nodes = ast.walk(ast.parse(Path(__file__).with_name(f"{module}.py").read_text()))
    imports = [ast.unparse(node) for node in nodes if isinstance(node, ast.Import | ast.ImportFrom)]
    assert [each for each in imports if "fleetwarden" in each] == []
