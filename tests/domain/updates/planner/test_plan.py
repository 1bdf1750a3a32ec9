"""The planner's decisions, from records alone."""

from functools import partial
from itertools import count

import pytest
from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import ObservedService, Presence, ProcessSpec, ServiceStatus
from fleetwarden.domain.images import RunningImage
from fleetwarden.domain.releases.history import History
from fleetwarden.domain.specs.follow import FollowBlock, Track
from fleetwarden.domain.updates.attempts import Attempt, Change, Stage
from fleetwarden.domain.updates.candidates import follower_of
from fleetwarden.domain.updates.grouping import ApplicationUpdate, Permission, grouped
from fleetwarden.domain.updates.holds import Hold, HoldCause
from fleetwarden.domain.updates.model import Update, UpdateState
from fleetwarden.domain.updates.offers import Candidate, FirstHost, Offers
from fleetwarden.domain.updates.plan import Begin, contenders, plan
from fleetwarden.testing.builders import a_fleet, a_service

NOW = 1_000
OLD, NEW, OTHER = (f"sha256:{each * 64}" for each in "abc")
REQUEST = ActionRequest(kind="deploy_service", target="web", source="follow", requested_by="follow", key="k")


def candidate(name, *, runs=OLD, offered=NEW, project="", stage=Stage.NONE, host="", **settings):
    service = a_service(
        name, spec=ProcessSpec(command=(name,), host=host), follow=FollowBlock(track=Track.DIGEST), **settings
    )
    observed = ObservedService(
        name=name,
        source="test",
        observed_at=NOW,
        status=ServiceStatus.UP,
        presence=Presence.STARTED,
        total=1,
        ready=1,
        version="localhost/shop:latest",
        image=RunningImage(digests=(runs,)),
        application=project,
    )
    update = Update(service=name, track=Track.DIGEST, repository="localhost/shop", running=observed.version)
    if offered != runs:
        available = f"{observed.version}@{offered}"
        update = replace(update, state=UpdateState.AVAILABLE, available=available, available_label="2.0")
    follower, history = follower_of(service, observed), History(service=name)
    return Candidate(follower=follower, update=update, repository=None, history=history, attempt=Attempt(stage=stage))


def hold(service, cause, **fields):
    return Hold(service=service, cause=cause, reason=f"{cause} on {service}", at=1, **{"digest": NEW} | fields)


def decide(*candidates, holds=(), asks=(), blocks=None, joining=(), **facts):
    """Return, by service, "begins" or its state and reason. Policy allows all but those that it `asks` or `blocks`."""
    fleet = a_fleet(*(each.follower.service for each in candidates))
    offers = Offers(fleet=fleet, candidates={each.name: each for each in candidates}, **facts)
    by_service = {each.service: [other for other in holds if other.service == each.service] for each in holds}
    groups = grouped(offers, [each.names[0] for each in joining], lambda _: False, partial(next, map(str, count())))
    asked = contenders([*joining, *groups], offers, by_service, NOW)

    def permitted(application):
        refusals = {name: block for name, block in (blocks or {}).items() if name in application.names}
        permission = Permission(request=REQUEST, automatic=application.names[0] not in asks, refusals=refusals)
        return replace(application, permission=permission if application in asked else None)

    return {
        state.service: "begins" if isinstance(each, Begin) else f"{state.state}: {state.reason}"
        for each in plan(list(map(permitted, [*joining, *groups])), offers, by_service, NOW)
        for state in each.states
    }


def test_an_application_begins_as_one_and_the_next_waits_for_its_trial():
    shop = (candidate(name, project="shop") for name in ("web", "worker"))
    assert decide(*shop, candidate("zoo")) == {
        "web": "begins",
        "worker": "begins",
        "zoo": "waiting: web takes it first",
    }


def test_one_that_needs_no_approval_tries_the_image():
    assert decide(candidate("a"), candidate("b"), asks=["a"]) == {"b": "begins", "a": "waiting: b takes it first"}


def test_once_the_image_has_passed_four_updates_roll_out_at_once():
    passed = candidate("first", runs=NEW, stage=Stage.PASSED)
    found = decide(passed, *map(candidate, "abcd"), rolling_out=1)
    assert list(found.values()) == [*["begins"] * 3, "waiting: 4 other updates are rolling out"]


@pytest.mark.parametrize("cause", HoldCause)
def test_a_hold_on_one_member_stops_its_application(cause):
    found = decide(candidate("web", project="shop"), candidate("worker", project="shop"), holds=[hold("worker", cause)])
    assert found["web"].endswith(f": it moves with worker: {cause} on worker")


@pytest.mark.parametrize(
    ("cause", "other"),
    [
        (HoldCause.PAUSED, "begins"),
        (HoldCause.SKIPPED, "begins"),
        (HoldCause.REPLACED, "begins"),
        (HoldCause.REJECTED, "held: rejected on a"),
        (HoldCause.ROLLED_BACK, "held: rolled_back on a"),
        (HoldCause.FAILED, "held: failed on a"),
    ],
)
def test_only_a_verdict_on_the_image_holds_another_application(cause, other):
    assert decide(candidate("a"), candidate("b"), holds=[hold("a", cause)])["b"] == other


@pytest.mark.parametrize(
    ("fields", "begins"),
    [
        ({"digest": OTHER}, True),
        ({"digest": OTHER, "version": "2.0-ls291"}, False),
        ({"digest": OTHER, "version": "1.9"}, True),
        ({"until": NOW}, True),
        ({"until": NOW + 1}, False),
    ],
)
def test_a_hold_covers_the_rebuilds_of_its_version_until_it_ends(fields, begins):
    assert (decide(candidate("a"), holds=[hold("a", HoldCause.SKIPPED, **fields)])["a"] == "begins") == begins


@pytest.mark.parametrize(("cause", "begins"), [(HoldCause.NOT_PULLED, True), (HoldCause.REJECTED, False)])
def test_a_check_ends_only_the_delay_after_an_attempt(cause, begins):
    assert (decide(replace(candidate("a"), checked_at=2), holds=[hold("a", cause)])["a"] == "begins") == begins


def test_no_hold_keeps_a_member_from_joining_a_release_that_has_begun():
    worker = candidate("worker", project="shop")
    found = decide(
        candidate("web", project="shop", runs=NEW, stage=Stage.IN_PROGRESS),
        worker,
        holds=[hold("worker", HoldCause.PAUSED, digest="")],
        joining=[ApplicationUpdate(members=(worker,), joins=REQUEST)],
    )
    assert found == {"worker": "begins"}


def test_a_window_on_one_member_lets_the_whole_application_wait():
    blocks = {"worker": Block(cause=Cause.WINDOW, reason="closed", service="worker", until=NOW + 1)}
    assert decide(candidate("web", project="shop"), candidate("worker", project="shop"), blocks=blocks) == {
        "web": "waiting: it moves with worker: it is outside the maintenance window",
        "worker": "waiting: it is outside the maintenance window",
    }


def test_a_service_waits_while_its_dependency_is_being_changed():
    web, db = candidate("web", depends_on=("db",)), candidate("db", offered=OLD)
    found = decide(web, db, changes={"db": Change(reason="it is being watched")})
    assert found == {"web": "waiting: db is being changed, and one depends on the other"}


def test_other_hosts_wait_for_the_first_host_if_that_runs_the_image():
    one, two, first = candidate("one", host="h1"), candidate("two", host="h2"), FirstHost(host="h2")
    assert decide(one, two, first_host=first) == {"one": "waiting: two on host h2 takes it first", "two": "begins"}
    assert decide(one, first_host=first) == {"one": "begins"}
    assert decide(one, first_host=replace(first, away={"localhost/other": "two"})) == {"one": "begins"}
    away = decide(one, first_host=replace(first, away={one.follower.reference.repository: "two"}))
    assert away == {"one": "waiting: two on host h2 takes it first, and that host is away"}
