"""Keyed messages, kinds, the text of a message, and targets that reject one message or all."""

import pytest

from fleetwarden.controllers.notifications.delivery import KEPT, NotificationSender
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.messages.parser import Route
from fleetwarden.domain.notices import Act, Notice, NoticeCode, NoticeKind, approval_notice
from fleetwarden.ports.notices import MessageRejected
from fleetwarden.store.repositories.fleet.incidents import StoredIncidents
from tests.controllers.notifications.test_delivery import Notifier, Source, fail
from tests.store.conftest import database, sqlite, store

__all__ = ["database", "sqlite", "store"]  # the fixtures

PAGE = "shop 1.2 failed, 1 of 2 ready. Approve the rollback to 1.1"
EVERYTHING = Route(to=("oncall",))


def incident(world, summary=PAGE, severity="critical", *, key="k", closed=False, **more):
    detail = {"incident": "incident", "id": "INC-3", "key": key, "closed": closed, "link": "/incidents/INC-3", **more}
    world.tell(summary, severity=severity, subject="shop", **detail)


def notify(world, notice):
    world.store.transact("tell", lambda tx: tx.journal.notify(notice))


def resolve(world, key="k"):
    incident(world, "shop recovered", "info", key=key, closed=True)


def events(world, name="oncall"):
    return [(message.key, message.resolved) for target, message in world.channel.got if target == name]


def run(world, clock, seconds, step=1):
    for _ in range(seconds // step):
        world.step()
        clock.advance(step)


@pytest.mark.parametrize("one_batch", [True, False])
def test_a_resolve_goes_to_exactly_the_targets_that_got_the_page(store, one_batch):
    routes = Route(to=("pager",), severity=("critical",)), Route(to=("chat",), severity=("info",))
    world = Notifier(store, *routes)
    incident(world)
    if not one_batch:
        world.step()
        world.source.document = Source(Route(to=("pager", "chat"), group="nothing")).document
    resolve(world)
    world.step()
    resolve(world)
    world.step()
    assert (events(world, "pager"), events(world, "chat")) == ([("k", False), ("k", True)], [])


def test_an_incident_reaches_the_routes_of_each_group_once(store):
    routes = Route(to=("a", "both"), group="a"), Route(to=("b", "both"), group="b"), Route(to=("c",), group="c")
    world = Notifier(store, *routes)
    incident(world, severity="error", groups=["a", "b", ""])
    world.step()
    assert sorted(target for target, _ in world.channel.got) == ["a", "b", "both"]


def test_keyed_messages_are_never_folded_or_counted_in_the_overflow(sqlite):
    world = Notifier(sqlite.open(), EVERYTHING)
    keys = [f"k{number}" for number in range(30)]
    for key in keys:
        incident(world, key=key)
        incident(world, key=key)  # as a second plane repeats it
        resolve(world, key)
    run(world, sqlite.clock, 2)
    assert events(world) == [(key, closed) for key in keys for closed in (False, True)]


def test_a_resolve_waits_for_the_retries_of_its_page(sqlite):
    world = Notifier(sqlite.open(), EVERYTHING)
    world.channel.before = fail
    incident(world)
    run(world, sqlite.clock, 20)
    world.channel.before = lambda _: None
    resolve(world)
    world.step()
    assert events(world) == []
    run(world, sqlite.clock, 60, 5)
    assert events(world) == [("k", False), ("k", True)]


def test_an_alert_that_outlasts_the_retention_is_resolved_and_then_pruned(store, database):
    world = Notifier(store, EVERYTHING)
    incident(world)
    world.step()
    prune = lambda tx: tx.deliveries.prune(tx.now() + KEPT)  # noqa: E731
    assert store.transact("prune", prune) == 0
    resolve(world)
    world.step()
    assert events(world) == [("k", False), ("k", True)]
    assert store.transact("prune", prune) == 2


def test_repeats_of_an_error_share_a_key(sqlite):
    world = Notifier(sqlite.open(), EVERYTHING)
    for _ in range(2):
        world.tell("web: the restart failed", notification="action")
        run(world, sqlite.clock, 62, 31)
    assert events(world) == [("action:web", False)] * 2


def test_an_incident_pages_in_place_of_the_notices_about_its_services_health(sqlite, monkeypatch):
    monkeypatch.setattr(StoredIncidents, "covering", lambda _, names: {"web"} & set(names))
    world = Notifier(sqlite.open(), EVERYTHING)
    failing, healthy = NoticeCode.ALERT_ON_FAILING_SERVICE, NoticeCode.ALERT_ON_HEALTHY_SERVICE
    told = [
        (NoticeKind.ALERT, failing, "web"),
        (NoticeKind.BREAK_GLASS, NoticeCode.BREAK_GLASS_USED, "web"),
        (NoticeKind.ALERT, failing, "api"),
        (NoticeKind.ALERT, healthy, "web"),
    ]
    for kind, code, subject in told:
        notify(world, Notice(kind=kind, reason=code.of(), actor="gate", subject=subject, severity="critical"))
    world.step()
    heard = [(message.fields["code"], message.severity) for _, message in world.channel.got]
    assert heard == [(failing, "warning"), (NoticeCode.BREAK_GLASS_USED, "critical"), (failing, "critical")]
    run(world, sqlite.clock, 62, 31)
    assert (world.channel.got[-1][1].fields["code"], world.channel.got[-1][1].severity) == (healthy, "critical")


def test_routes_select_by_kind_and_stored_messages_keep_the_released_kind(sqlite):
    world = Notifier(sqlite.open(), Route(to=("oncall",), kind=("approval",)))
    notify(
        world,
        approval_notice(
            "A-7", NoticeCode.APPROVAL_REQUESTED.of(action=Act.THE_RESTART.of(), why="it hangs"), "gate", "web"
        ),
    )
    world.tell("web: the restart failed", notification="action")
    run(world, sqlite.clock, 62, 31)
    [(_, message)] = world.channel.got
    assert message.body.startswith(
        "web: the restart waits for approval: it hangs (A-7): fleetwarden approvals grant A-7\n"
    )
    assert world.store.read(lambda tx: tx.deliveries.get(1)).kind == "gate"


def test_a_message_has_the_summary_then_the_link_then_the_cause(sqlite):
    world = Notifier(sqlite.open(), EVERYTHING)
    world.delivering = NotificationSender(
        world.store,
        world.source,
        world.channel,
        lambda job: job(),
        sender="h1",
        link=lambda delivery: f"https://plane.example{delivery.fields.link}",
    )
    incident(world, cause="exited with code 3", blocked_by="frozen until 2027-01-31T12:00:00.071237Z", approval="A-7")
    world.step()
    [(_, message)] = world.channel.got
    assert message.body.splitlines()[:3] == [
        f"{PAGE}: https://plane.example/incidents/INC-3",
        "Cause: exited with code 3",
        "Blocked by: frozen until 2027-01-31 12:00:00 UTC",
    ]
    expected = {"kind": "incident", "service": "shop", "incident": "INC-3", "approval": "A-7", "message": "M-1"}
    assert message.fields.items() >= expected.items()


def refuse(world, word, error):
    accept = world.channel.send

    def send(target, message):
        if word in message.body:
            raise error("refused")
        accept(target, message)

    world.channel.send = send


@pytest.mark.parametrize("error", [Retryable, MessageRejected])
def test_a_message_that_always_fails_holds_back_no_other(sqlite, error):
    world = Notifier(sqlite.open(), EVERYTHING)
    refuse(world, "poison", error)
    incident(world, "poison", "error", key="a")
    incident(world, "poison", "error", key="b")
    incident(world, "first", "error", key="c")
    world.step()
    assert events(world) == [("c", False)]
    run(world, sqlite.clock, 1200, 40)
    incident(world, "later", "error", key="d")
    world.step()
    assert events(world) == [("c", False), ("d", False)]


def test_a_rejected_update_does_not_keep_its_alert_open(sqlite):
    world = Notifier(sqlite.open(), EVERYTHING)
    refuse(world, "poison", MessageRejected)
    incident(world)
    incident(world, "poison", "error")
    resolve(world)
    run(world, sqlite.clock, 40, 10)
    assert world.states() == ["delivered", "dead", "delivered"]


def test_a_target_that_is_down_gets_few_requests_and_then_every_message(sqlite):
    world, attempts = Notifier(sqlite.open(), EVERYTHING), []
    world.channel.before = lambda name: (attempts.append(name), fail(name))
    for number in range(40):
        incident(world, key=f"k{number}")
    run(world, sqlite.clock, 600, 20)
    assert 5 < len(attempts) < 20
    world.channel.before = lambda _: None
    sqlite.clock.advance(300)
    world.step()
    assert len(events(world)) == 40
