"""The engine rejects one write of an update or of its rollback, each write in turn."""

from dataclasses import replace
from itertools import count

import pytest

from fleetwarden.domain.rollouts import snapshot_steps
from tests.histories.guarantees import messages
from tests.histories.guarantees.history import History
from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.story import REJECTED_FOR_S, UPDATES, Event, generate_rejections

pytestmark = pytest.mark.deep


def recorded_launches(world):
    launch, launched = world.managed.launch, []
    world.managed.launch = lambda *what: launched.append(launch(*what)) or launched[-1]
    return launched


def rejecting(case, text, number=1):
    """The story of an update in which the engine rejects that write for five minutes."""
    story = generate_rejections(1000 * case)
    value = number, REJECTED_FOR_S[2], text
    events = (replace(each, value=value) if each.kind == "rejected_write" else each for each in story.events)
    return replace(story, events=tuple(events))


def played(story):
    """Its world, once every service serves, no failed release has run on restored data, and nothing is left over."""
    with SimulatedWorld(story) as world:
        history, launched = History(story, world.start()), recorded_launches(world)
        assert (history.play(), messages.flaws(trace := history.oracle.trace())) == ([], []), trace
        serving = [[run for run in world.runs(each.name) if run.ready] for each in story.shapes if not each.job]
        assert all(serving), trace
        restored_at = world.managed.snapshots.restored_at
        started = [each.started_at for each in launched if each.build.behaviour in ("crash", "late", "breaks")]
        assert [at for at in started if at > restored_at] == [], trace
        assert [at for _, at in world.managed.applications["web"].crashes if at > restored_at] == [], trace
        leftovers = [each for each in world.managed.containers if "_fleetwarden-" in each.name]
        assert [each.name for each in leftovers] == [], trace
        assert all(each.policy != "no" for each in world.managed.of("web")), trace
        # A job's second container is a hazard, since Compose would run both, so that one pages.
        texts = [each["text"] for _, each in world.messages if not each["text"].startswith("migrate is down")]
        assert [each for each in texts if "fails too" in each or "interrupted action" in each] == [], trace
    return world


@pytest.mark.parametrize("case", range(len(UPDATES)), ids=[" ".join(each).strip() for each in UPDATES])
def test_a_rejected_write_leaves_the_application_serving(case):
    stories = ((number, generate_rejections(1000 * case + number)) for number in count(1))
    writes = next(number for number, story in stories if not played(story).rejection.write)
    assert writes > 3


LASTING = [
    (0, "/rename shop-web-1_fleetwarden-new", 1),
    (0, "DELETE /containers/shop-web-1_fleetwarden-new", 1),
    (1, "DELETE /containers/shop-migrate-1_fleetwarden-new", 1),
    *((case, "/rename shop-migrate-1_fleetwarden-old", 1) for case in (2, 4)),
    *((case, "DELETE /containers/shop-migrate-1_fleetwarden-old", 1) for case in (2, 4)),
    (9, "DELETE /containers/shop-web-1_fleetwarden-old", 1),
    (10, "shop-web-1/stop", 2),
    (14, "shop-web-1/update", 2),
    (14, "/create shop-web-1_fleetwarden-new", 2),
]


@pytest.mark.parametrize(("case", "write", "number"), LASTING)
def test_a_step_that_is_unsafe_to_give_up_outlasts_five_minutes_of_rejections(case, write, number):
    assert played(rejecting(case, write, number)).rejection.write


@pytest.mark.parametrize(("accepted", "note"), [(False, "It restored its data"), (True, "Its restore was ended by")])
def test_a_stop_that_keeps_failing_pages_and_is_retried_until_a_person_accepts(accepted, note):
    story = rejecting(0, "shop-web-1/update", 3)  # the stop before a restore suspends this policy again
    story = replace(story, shapes=tuple(replace(each, restart_policy="always") for each in story.shapes))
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


def aborted(story, name, *later):
    """The rejected write, the trace, and the builds that were started before the restore."""
    events = *story.events[:2], Event(160, "rollout", name, 0, "abort"), Event(600, "restore", "web"), *later
    with SimulatedWorld(story := replace(story, events=events)) as world:
        history, launched = History(story, world.start()), recorded_launches(world)
        findings, trace = history.play(), history.oracle.trace()
        assert (findings, messages.flaws(trace)) == ([], []), trace
        assert {run.build.number for run in world.runs("web") if run.ready} == {1}, trace
        early = {each.build.number for each in launched if each.started_at < world.managed.snapshots.restored_at}
    return world.rejection.write, trace, early


@pytest.mark.parametrize(
    ("case", "name", "rejected"),
    [(2, "queue", "shop-queue-1/start"), (5, "web", "shop-web-2/start"), (5, "web", "/create shop-web-2")],
)
def test_an_abort_during_rejections_starts_no_old_replica_on_the_changed_data(case, name, rejected):
    write, trace, builds = aborted(rejecting(case, rejected), name)
    assert (bool(write), builds) == (True, {2}), trace


def test_a_rollback_does_not_wait_for_a_member_that_has_never_taken_the_release(monkeypatch):
    monkeypatch.setattr(snapshot_steps, "_get_ready", lambda *_: None)  # as in a rollout that 0.6.0 has begun
    story = rejecting(2, "/create shop-queue-1")
    write, trace, _ = aborted(story, "queue", Event(200, "rollout", "queue", 0, "accept"))
    assert "its stopped replicas were started on the data of another version" in trace
    assert write
    assert "can write to its data too" not in trace  # it stops for the restore as a companion
    assert "It restored its data" in trace


@pytest.mark.parametrize(("accepted", "build"), [(False, 1), (True, 2)])
def test_an_aborted_rollback_keeps_a_replica_stopped_until_it_is_replaced_or_a_person_accepts(accepted, build):
    story = rejecting(4, "/create shop-web-1", 2)
    commands = [Event(830, "rollout", "web", 0, "abort"), *[Event(870, "rollout", "web", 0, "accept")] * accepted]
    with SimulatedWorld(story := replace(story, events=(*story.events[:3], *commands))) as world:
        history, launched = History(story, world.start()), recorded_launches(world)
        findings, trace = history.play(), history.oracle.trace()
        later = [each for each in launched if each.started_at > world.managed.snapshots.restored_at]
        assert "/create shop-web-1" in world.rejection.write
        assert "to start them as they are: fleetwarden rollout accept web" in trace
        started = {(each.application.shape.name, each.build.number) for each in later}
        assert (started, findings, messages.flaws(trace)) == ({("web", build), ("queue", 1)}, [], []), trace
