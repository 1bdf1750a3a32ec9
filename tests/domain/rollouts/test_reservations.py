"""Two actions never overlap on a workload that either of them stops, copies or restores."""

from types import SimpleNamespace

import pytest

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.rollout_state import Rollout, Stage
from fleetwarden.domain.rollouts.reservations import occupying, reserving

PULLING, REPLACING = Rollout(), Rollout(stage=Stage.REPLACE, replacing=True)
COPYING = Rollout(stage=Stage.COPY, stopped_at=1, reserved=("db",))
STARTING = Rollout(stage=Stage.REPLACE, stopped_at=1, reserved=("db",))


def action(target, rollout=None, *, kind=Kind.DEPLOY, members=(), host=""):
    application = members and {"id": "-".join(members), "members": [{"name": x, "workload": x} for x in members]}
    identity = {"selector": target, "host": host}
    request = SimpleNamespace(target=target, kind=kind, identity=identity, application=application, dry_run=False)
    return SimpleNamespace(request=request, rollout=rollout)


@pytest.mark.parametrize(
    ("kind", "rollout", "waits"),
    [
        (Kind.DEPLOY, COPYING, True),
        (Kind.DEPLOY, STARTING, True),
        (Kind.ROLLBACK, STARTING, True),
        (Kind.RESTART, COPYING, True),
        (Kind.START, COPYING, True),
        (Kind.RESTART, STARTING, False),
        (Kind.DEPLOY, PULLING, False),
    ],
)
def test_a_release_of_a_companion_waits_to_the_end_and_a_repair_only_during_the_stop(kind, rollout, waits):
    assert bool(reserving(action("db", kind=kind).request, [action("web", rollout)])) is waits


@pytest.mark.parametrize(
    ("own", "companions", "other", "waits"),
    [
        (action("web", PULLING), ["db"], action("db", REPLACING), True),
        (action("web", PULLING), ["db"], action("db", kind=Kind.RESTART), True),
        (action("web", PULLING), ["db"], action("db", PULLING), False),
        (action("web", PULLING), ["db"], action("db", REPLACING, host="other"), False),
        (action("web", PULLING), ["db"], action("cron", STARTING), True),
        (action("web", PULLING), ["db"], action("cache", REPLACING, members=("cache", "db")), True),
        (action("db", PULLING), [], action("web", STARTING), True),
        (action("cache", PULLING, members=("cache", "db")), [], action("web", STARTING), True),
        (action("web", STARTING), ["db"], action("db", REPLACING, kind=Kind.RESTART), True),
        (action("web", STARTING), ["db"], action("db", PULLING), False),
        (action("a", PULLING, members=("a", "b")), ["db"], action("b", COPYING, members=("a", "b")), False),
    ],
)
def test_a_rollout_gives_way_to_the_action_that_began_first(own, companions, other, waits):
    assert bool(occupying(own, companions, [own, other])) is waits
