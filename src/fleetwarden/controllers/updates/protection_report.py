"""Say up front which services their updates protect, and which of them wait for a person's answer."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from fleetwarden.controllers.state import concerns, consents
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.concerns import Concern, Found, Topic
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.notices import Notice, NoticeKind
from fleetwarden.domain.protection.record import Place, Protection, question
from fleetwarden.domain.releases.history import History
from fleetwarden.domain.updates.candidates import Follower
from fleetwarden.domain.updates.unprotected import expected
from fleetwarden.ports.stores import Store, Tx

ANNOUNCED_AT = "protection_announced_at"  # a fact: when the first message was sent
LINK = "/updates#unprotected"
QUESTIONS_SHOWN = 8


class _Service(NamedTuple):
    """One service's record, and the places in it that its next update would ask about."""

    service: str
    record: Protection
    unanswered: tuple[Place, ...]


class ProtectionReport:
    """Keeps a concern open for each service whose update would ask. One message names them all."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._judged: object = None  # what the last pass has judged, so that an idle plane reads nothing

    def update(
        self, followers: Sequence[Follower], services: Mapping[str, Service], changes: object, fence: LeaseFence
    ) -> None:
        """Report which services are protected in their updates, if that has changed. Raises Fenced.

        `changes` differs from the last pass's whenever an answer or an update has changed.
        """
        updated = [each for each in followers if _is_updated(each)]
        inputs = fence, changes, set(services), {each.service.name: each.observed.protection for each in updated}
        if inputs == self._judged:
            return
        judged = {each.service.name for each in followers}

        def has_news(tx: Tx) -> bool:
            entries = _assess_protection(tx, updated, services)
            return _is_first_message_due(tx, entries) or any(_differences(tx, entries, judged, services))

        def write(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)
            tx.leases.check(fence)
            _report(tx, _assess_protection(tx, updated, services), judged, services)

        if self._store.read(has_news):
            self._store.transact("protection", write)
        self._judged = inputs


def _is_updated(follower: Follower) -> bool:
    is_deployed = follower.service.mode is Mode.LIVE and not (follower.block.notify_only or follower.observed.job)
    return is_deployed and follower.observed.protection is not None


def _assess_protection(tx: Tx, followers: Sequence[Follower], services: Mapping[str, Service]) -> list[_Service]:
    histories = tx.releases.these([each.service.name for each in followers]) if followers else {}
    found = []
    for follower in followers:
        name = follower.service.name
        record = expected(follower.observed, histories.get(name, History(service=name)), services) or Protection()
        unanswered = record.unanswered(consents.always(tx, name)) if record.unanswered() else ()
        found.append(_Service(name, record, unanswered))
    return found


def _is_first_message_due(tx: Tx, entries: Sequence[_Service]) -> bool:
    return any(each.record.places for each in entries) and tx.facts.get(ANNOUNCED_AT) is None


def _differences(
    tx: Tx, entries: Sequence[_Service], judged: set[str], services: Mapping[str, Service]
) -> tuple[list[_Service], list[str]]:
    """Return the services whose question is new or has changed, and the names of those whose question has ended."""
    stored = {each.name: each for each in tx.concerns.open(Topic.UNPROTECTED)}
    asking = {each.service: each for each in entries if each.unanswered}
    changed = [
        each
        for name, each in asking.items()
        if name not in stored or stored[name].reason != _unprotected_concern(each).reason
    ]
    is_over = (name for name in stored if name in judged or name not in services or services[name].follow is None)
    return changed, [name for name in is_over if name not in asking]


def _report(tx: Tx, entries: Sequence[_Service], judged: set[str], services: Mapping[str, Service]) -> None:
    """Bring the concerns up to date. Send the message the first time, and again for each new place."""
    changed, ended = _differences(tx, entries, judged, services)
    if _is_first_message_due(tx, entries) or any(_has_unannounced_place(tx, each) for each in changed):
        tx.facts.put(ANNOUNCED_AT, tx.now())
        tx.journal.notify(_summary_notice(entries))
    for entry in changed:
        concerns.report(tx, _unprotected_concern(entry))
    for name in ended:
        concerns.close(tx, Topic.UNPROTECTED, name)


def _has_unannounced_place(tx: Tx, entry: _Service) -> bool:
    """Whether the service has an unanswered place that nobody was notified of.

    A place that an update has found does not count, because that update's approval names it.
    """
    before = tx.concerns.get(Topic.UNPROTECTED, entry.service)
    known = () if before is None else before.facts.get("places", ())
    return any(not each.found and each.name not in known for each in entry.unanswered)


def _unprotected_concern(entry: _Service) -> Concern:
    return Concern(
        topic=Topic.UNPROTECTED,
        name=entry.service,
        subject=entry.service,
        reason=Found.UPDATES_WOULD_ASK.of(service=entry.service, why=question(entry.unanswered)),
        announced=True,  # by the one message for all
        verb=Verb.ACCEPT_UNPROTECTED,
        link=LINK,
        facts={"places": [each.name for each in entry.unanswered]},
    )


def _summary_notice(entries: Sequence[_Service]) -> Notice:
    asking = [each for each in entries if each.unanswered]
    with_gaps = [each for each in entries if each.record.gaps]
    count = len(entries) - len(with_gaps)
    protected = {0: "No service is", 1: "1 service is"}.get(count, f"{count} services are")
    if not asking:
        reason = Found.ALL_PROTECTED.of(protected=protected, accepted=tuple(each.service for each in with_gaps))
        return Notice(kind=NoticeKind.UPDATE, reason=reason, actor="follow", link="/updates")
    count = len(asking)
    questions = [f"In {each.service}, {question(each.unanswered)}" for each in asking[:QUESTIONS_SHOWN]]
    if more := len(asking[QUESTIONS_SHOWN:]):
        questions.append(f"{more} more services have such data")
    reason = Found.SOME_UNPROTECTED.of(
        protected=protected, asking=f"{count} needs" if count == 1 else f"{count} need", questions=tuple(questions)
    )
    command = command_of(Verb.ACCEPT_UNPROTECTED, "--all")
    return Notice(kind=NoticeKind.UPDATE, reason=reason, actor="follow", severity="warning", command=command, link=LINK)
