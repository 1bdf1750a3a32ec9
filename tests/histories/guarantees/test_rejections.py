"""The engine rejects one write of an update or of its rollback, each write in turn."""

from dataclasses import replace
from itertools import count

import pytest

from tests.histories.guarantees import messages
from tests.histories.guarantees.history import History
from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.story import UPDATES, Event, generate_rejections

pytestmark = pytest.mark.deep


def recorded_launches(world):
    launch, launched = world.managed.launch, []
    world.managed.launch = lambda *what: launched.append(launch(*what)) or launched[-1]
    return launched


def played(seed):
    """Its world, once every service serves, no failed release has run on restored data, and nothing is left over."""
    story = generate_rejections(seed)
    with SimulatedWorld(story) as world:
        history, launched = History(story, world.start()), recorded_launches(world)
        assert (history.play(), messages.flaws(trace := history.oracle.trace())) == ([], []), (seed, trace)
        serving = [[run for run in world.runs(each.name) if run.ready] for each in story.shapes if not each.job]
        assert all(serving), (seed, trace)
        restored_at = world.managed.snapshots.restored_at
        started = [each.started_at for each in launched if each.build.behaviour in ("crash", "late", "breaks")]
        assert [at for at in started if at > restored_at] == [], (seed, trace)
        assert [at for _, at in world.managed.applications["web"].crashes if at > restored_at] == [], (seed, trace)
        leftovers = [each for each in world.managed.containers if "_fleetwarden-" in each.name]
        assert [each.name for each in leftovers] == [], (seed, trace)
        assert all(each.policy != "no" for each in world.managed.of("web")), (seed, trace)
        # A job's second container is a hazard, since Compose would run both, so that one pages.
        texts = [each["text"] for _, each in world.messages if not each["text"].startswith("migrate is down")]
        assert [each for each in texts if "fails too" in each or "interrupted action" in each] == [], (seed, trace)
    return world


@pytest.mark.parametrize("case", range(len(UPDATES)), ids=[" ".join(each).strip() for each in UPDATES])
def test_a_rejected_write_leaves_the_application_serving(case):
    writes = next(number for number in count(1) if not played(1000 * case + number).rejection.write)
    assert writes > 3


LASTING = {  # the write of each seed, which another write in an earlier step would change
    226: "/rename shop-web-1_fleetwarden-new",
    **dict.fromkeys((230, 1218, 2220, 4220, 9213), "DELETE /containers/"),
    **dict.fromkeys((2218, 4218), "/rename shop-migrate-1_fleetwarden-old"),
    10213: "/stop",
    14232: "/update",
    14240: "/create shop-web-1_fleetwarden-new",
}


@pytest.mark.parametrize("seed", LASTING)
def test_a_step_that_is_unsafe_to_give_up_outlasts_five_minutes_of_rejections(seed):
    assert LASTING[seed] in played(seed).rejection.write


STOP_BEFORE_RESTORE = 231  # is rejected for five minutes


@pytest.mark.parametrize(("accepted", "note"), [(False, "It restored its data"), (True, "Its restore was ended by")])
def test_a_stop_that_keeps_failing_pages_and_is_retried_until_a_person_accepts(accepted, note):
    story = generate_rejections(STOP_BEFORE_RESTORE)
    story = replace(story, events=(*story.events, *[Event(200, "rollout", "web", 0, "accept")] * accepted))
    with SimulatedWorld(story) as world:
        History(story, world.start()).play()
        texts = [each["text"] for _, each in world.messages]
        assert [run.build.number for name in ("web", "queue") for run in world.runs(name) if run.ready] == [1, 1]
    for expected in (
        "updated. The stop before its restore",
        "failing with it (queue). The restore of its data has stalled. The stop",
    ):
        assert sum(expected in each for each in texts) == 1, texts
    assert any(note in each for each in texts), texts


def aborted(seed, name, *later):
    """The rejected write, the trace, and the builds that were started before the restore."""
    story = generate_rejections(seed)
    events = *story.events[:2], Event(160, "rollout", name, 0, "abort"), Event(600, "restore", "web"), *later
    with SimulatedWorld(story := replace(story, events=events)) as world:
        history, launched = History(story, world.start()), recorded_launches(world)
        findings, trace = history.play(), history.oracle.trace()
        assert (findings, messages.flaws(trace)) == ([], []), trace
        assert {run.build.number for run in world.runs("web") if run.ready} == {1}, trace
        early = {each.build.number for each in launched if each.started_at < world.managed.snapshots.restored_at}
    return world.rejection.write, trace, early


@pytest.mark.parametrize(
    ("seed", "name", "rejected"), [(2239, "queue", "/start"), (5234, "web", "/start"), (2231, "queue", "/create")]
)
def test_an_abort_during_rejections_starts_no_old_replica_on_the_changed_data(seed, name, rejected):
    write, trace, builds = aborted(seed, name)
    assert (rejected in write, builds) == (True, {2}), trace


def test_a_rollback_does_not_wait_for_a_member_that_has_never_taken_the_release():
    by_hand = Event(700, "stop", "queue", 300), Event(720, "rollback", "web"), Event(760, "restore", "web")
    write, trace, _ = aborted(2231, "queue", Event(200, "rollout", "queue", 0, "accept"), *by_hand)
    assert "its stopped replicas were started on the data of another version" in trace
    assert "/create shop-queue-1" in write
    assert "shop-queue-1 can write to its data too: stop it" in trace
    assert "It restored its data" in trace


@pytest.mark.parametrize(("accepted", "build"), [(False, 1), (True, 2)])
def test_an_aborted_rollback_keeps_a_replica_stopped_until_it_is_replaced_or_a_person_accepts(accepted, build):
    story = generate_rejections(4269)
    commands = [Event(830, "rollout", "web", 0, "abort"), *[Event(870, "rollout", "web", 0, "accept")] * accepted]
    with SimulatedWorld(story := replace(story, events=(*story.events[:3], *commands))) as world:
        history, launched = History(story, world.start()), recorded_launches(world)
        findings, trace = history.play(), history.oracle.trace()
        later = [each for each in launched if each.started_at > world.managed.snapshots.restored_at]
        assert "/create shop-web-1" in world.rejection.write
        assert "to start them as they are: fleetwarden rollout accept web" in trace
        started = {(each.application.shape.name, each.build.number) for each in later}
        assert (started, findings, messages.flaws(trace)) == ({("web", build), ("queue", 1)}, [], []), trace
