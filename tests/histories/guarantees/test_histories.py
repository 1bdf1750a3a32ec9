"""The guarantees hold in generated histories."""

import ast
from dataclasses import replace
from pathlib import Path

import pytest

from tests.histories.guarantees import messages
from tests.histories.guarantees.simulated.world import play
from tests.histories.guarantees.story import (
    COMMON,
    KINDS,
    Event,
    generate,
    generate_afterthoughts,
    generate_application,
    generate_decisions,
    generate_failed_returns,
    generate_fixes,
    generate_folders,
    generate_halts,
    generate_host_faults,
    generate_interruptions,
    generate_job_images,
    generate_outages,
    generate_rare_passes,
    generate_recreations,
    generate_rejections,
    generate_relapses,
    generate_releases,
    generate_sequels,
    generate_withdrawals,
    shrink,
)

IN_CI = 32
OF_REMAINING_KINDS = (39, 53, 78, 82, 122, 124, 177, 184)
# Rare overlaps of common events, valid while the generator's draws for those are unchanged.
REGRESSIONS = (
    (221, 329, 2483, 10017, 10212, 10230, 10278, 30062, 30160),
    (30255, 30558, 30653, 30655, 31897, 32405, 32707, 33190, 33364),
)
WITH_RARE_EVENTS = (
    (343, 387, 1271, 40226, 41012, 42223, 43055, 50068, 60189, 60365),
    (60593, 60713, 60953, 62011, 62194, 63051, 63069, 63147, 63152, 63458),
    (64182, 64225, 64339, 66193, 67428, 67458, 67558, 68023, 68608, 69254, 69632, 71768, 71838, 71843, 72061),
    (72257, 72488, 72515, 72999, 74549, 74601, 74638, 75124, 75268, 75307),
    (75857, 76491, 76668, 76761, 77323, 77537, 78019, 78634, 79454),
)
OF_RELEASES = (0, 1, 2, 3, 4, 11, 46, 58, 66)  # the last four found wrong targets and stale rollbacks
OF_APPLICATIONS = (
    (259, 298, 333, 346, 359, 406, 451, 462, 483, 595, 716, 724, 732, 742, 835),
    (955, 996, 1164, 1171, 1256, 1309, 1332, 1455, 1456, 1459, 1562, 1590, 1723, 1806),
    (2081, 2093, 2094, 2159, 2196, 3013, 3034, 3079, 3113, 3314, 3396, 3439, 3445),
)
OF_FIXES = (5, 16)
OF_DECISIONS = (1, 46, 54)
OF_HOSTS = (0, 2, 4, 8, 9, 19, 24, 27, 38, 44, 49, 146)
OF_FOLDERS = (3, 16, 20, 61, 74)
OF_REJECTIONS = (8, 230, 231, 1018, 2019)
OF_OUTAGES = (8, 11, 34, 36, 188, 336)


def check(story, arguments):
    findings, trace = play(story)
    assert not findings, f"{trace}\nshrink it: python -m tests.histories.guarantees {arguments}"
    assert messages.flaws(trace) == []


@pytest.mark.parametrize(
    "seeds",
    [
        range(4),
        pytest.param(OF_REMAINING_KINDS, marks=pytest.mark.slow),
        *(pytest.param(seeds, marks=pytest.mark.deep) for seeds in (*REGRESSIONS, *WITH_RARE_EVENTS)),
        *(pytest.param(range(first, first + 14), marks=pytest.mark.slow) for first in range(4, IN_CI, 14)),
        *(pytest.param(range(first, first + 44), marks=pytest.mark.deep) for first in range(IN_CI, 1000, 44)),
    ],
    ids=str,
)
def test_the_guarantees_hold(seeds):
    for seed in seeds:
        check(generate(seed, kinds=COMMON if seeds in REGRESSIONS else KINDS), seed)


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(OF_RELEASES, marks=pytest.mark.slow),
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
        pytest.param(range(4), marks=pytest.mark.slow),
        pytest.param(range(4, 12), marks=pytest.mark.deep),
        *(pytest.param(range(first, first + 50), marks=pytest.mark.deep) for first in range(12, 212, 50)),
        *(pytest.param(seeds, marks=pytest.mark.deep) for seeds in OF_APPLICATIONS),
    ],
    ids=str,
)
def test_the_guarantees_hold_for_services_that_share_an_image(seeds):
    for seed in seeds:
        check(generate_application(seed), f"--application {seed}")


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(OF_OUTAGES, marks=pytest.mark.slow),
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
        pytest.param((6, 43), marks=pytest.mark.slow),
        *(pytest.param(range(first, first + 50), marks=pytest.mark.deep) for first in (0, 50)),
    ],
    ids=str,
)
def test_the_guarantees_hold_under_the_built_in_interval(seeds):
    for seed in seeds:
        check(generate_rare_passes(seed), f"--rare-passes {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(OF_FIXES, marks=pytest.mark.slow), pytest.param((*range(30), 51), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_through_failing_fixes(seeds):
    for seed in seeds:
        check(generate_fixes(seed), f"--fixes {seed}")


@pytest.mark.parametrize(
    "seeds", [pytest.param((3, 21), marks=pytest.mark.slow), pytest.param(range(60), marks=pytest.mark.deep)], ids=str
)
def test_the_guarantees_hold_when_a_job_or_a_snapshot_is_interrupted(seeds):
    for seed in seeds:
        check(generate_interruptions(seed), f"--interruptions {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(OF_DECISIONS, marks=pytest.mark.slow), pytest.param((*range(60), 91, 101), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_when_a_person_decides_between_a_restore_and_a_fix(seeds):
    for seed in seeds:
        check(generate_decisions(seed), f"--decisions {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(7), marks=pytest.mark.slow), pytest.param(range(7, 36), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_when_a_second_event_follows_a_failure(seeds):
    for seed in seeds:
        check(generate_sequels(seed), f"--sequels {seed}")


@pytest.mark.parametrize(
    "seeds", [pytest.param(OF_HOSTS, marks=pytest.mark.slow), pytest.param(range(60), marks=pytest.mark.deep)], ids=str
)
def test_the_guarantees_hold_through_faults_of_the_host(seeds):
    for seed in seeds:
        check(generate_host_faults(seed), f"--hosts {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(OF_FOLDERS, marks=pytest.mark.slow), pytest.param(range(145), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_when_a_data_folder_changes(seeds):
    for seed in seeds:
        check(generate_folders(seed), f"--folders {seed}")


@pytest.mark.deep
@pytest.mark.parametrize("seed", range(5))
def test_the_guarantees_hold_when_the_earlier_revision_fails_too(seed):
    check(generate_failed_returns(seed), f"--returns {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param((0, 1), marks=pytest.mark.slow), pytest.param((2, 3, 4, 6, 7, 8, 9), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_when_a_recovered_service_fails_again(seeds):
    for seed in seeds:
        check(generate_relapses(seed), f"--relapses {seed}")


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(5, marks=pytest.mark.slow),
        *(pytest.param(each, marks=pytest.mark.deep) for each in (11, 17, 23, 29, 35, 41, 47)),
    ],
)
def test_a_build_that_failed_under_the_followed_tag_does_not_return(seed):
    check(generate_relapses(seed), f"--relapses {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(5), marks=pytest.mark.slow), pytest.param(range(5, 20), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_after_the_verdict_on_a_release(seeds):
    for seed in seeds:
        check(generate_afterthoughts(seed), f"--afterthoughts {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(3), marks=pytest.mark.slow), pytest.param(range(3, 12), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_when_a_release_ends_between_its_job_and_its_first_replica(seeds):
    for seed in seeds:
        check(generate_withdrawals(seed), f"--withdrawals {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param((0, 2, 25), marks=pytest.mark.slow), pytest.param(range(1, 58), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_when_a_job_or_its_image_is_pruned_before_a_rollback(seeds):
    for seed in seeds:
        check(generate_job_images(seed), f"--job-images {seed}")


@pytest.mark.parametrize(
    "seeds",
    [pytest.param(range(3, 4), marks=pytest.mark.slow), pytest.param(range(4, 21), marks=pytest.mark.deep)],
    ids=str,
)
def test_the_guarantees_hold_when_compose_recreates_an_updated_service(seeds):
    for seed in seeds:
        check(generate_recreations(seed), f"--recreations {seed}")


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param((5, 30), marks=pytest.mark.slow),
        *(pytest.param(range(first, first + 20), marks=pytest.mark.deep) for first in (0, 20, 40)),
    ],
    ids=str,
)
def test_the_guarantees_hold_when_an_update_with_a_snapshot_or_its_rollback_halts(seeds):
    for seed in seeds:
        check(generate_halts(seed), f"--halts {seed}")


@pytest.mark.deep
def test_an_approved_restore_does_not_await_the_start_allowance_of_another_member():
    story = generate_application(3113)
    story = replace(story, events=(*story.events, Event(1100, "vote", "queue", 0, "grant")))
    findings, trace = play(story)
    assert (findings, "It restored its data" in trace) == ([], True), trace


@pytest.mark.slow
def test_the_guarantees_hold_when_the_engine_rejects_a_write():
    for seed in OF_REJECTIONS:
        check(generate_rejections(seed), f"--rejections {seed}")


def test_the_fixed_seeds_have_every_kind_of_event():
    stories = (*map(generate, range(IN_CI)), *map(generate_releases, OF_RELEASES), *map(generate_fixes, OF_FIXES))
    stories += (
        generate_recreations(3),
        *map(generate_rejections, OF_REJECTIONS),
        *map(generate_job_images, (0, 2, 25)),
        *map(generate_decisions, OF_DECISIONS),
        *map(generate_host_faults, OF_HOSTS),
    )
    stories += (*map(generate_folders, OF_FOLDERS), *map(generate, OF_REMAINING_KINDS))
    assert {event.kind for story in stories for event in story.events} == set(KINDS)


def test_a_story_shrinks_to_the_event_that_matters():
    story = next(each for each in map(generate, range(IN_CI)) if each.events[3:])
    assert shrink(story, lambda simpler: story.events[2] in simpler.events).events == (story.events[2],)


@pytest.mark.parametrize("module", ["oracle", "story", "history", "configuration", "world"])
def test_the_oracle_imports_nothing_from_the_product(module):
    nodes = ast.walk(ast.parse(Path(__file__).with_name(f"{module}.py").read_text()))
    imports = [ast.unparse(node) for node in nodes if isinstance(node, ast.Import | ast.ImportFrom)]
    assert [each for each in imports if "fleetwarden" in each] == []
