"""The only writer of the holds on updates. Each is written in the transaction of the event that causes it.

A hold outlives the removal of its service, as by `compose down`.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, OutboxRecord, Outcome, Source
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.history import History
from fleetwarden.domain.updates.hold_events import hold_of_approval, hold_of_outcome, holds_of_history
from fleetwarden.domain.updates.holds import Hold, HoldCause
from fleetwarden.domain.watches.watch import Quarantine
from fleetwarden.ports.stores import Tx

HOLDS_MAX = 10  # per service and cause; only the newest image is ever offered
_UNDERIVED = "update_holds_underived"  # a fact that migration 0027 sets


def holds_by_service(tx: Tx) -> dict[str, list[Hold]]:
    found = defaultdict(list)
    for hold in tx.updates.holds():
        found[hold.service].append(hold)
    return dict(found)


def place(tx: Tx, hold: Hold | None) -> None:
    """Store the hold, if there is one, and forget the service's oldest holds of the same cause."""
    if hold is None:
        return
    stored = tx.updates.holds(hold.service)
    alike = (each for each in stored if each.cause is hold.cause and each.subject != hold.subject)
    lift(tx, sorted(alike, key=lambda each: -each.at)[HOLDS_MAX - 1 :])
    tx.updates.put_hold(hold)


def lift(tx: Tx, holds: Iterable[Hold]) -> None:
    for hold in holds:
        tx.updates.delete_hold(hold)


def hold_of_quarantine(row: Quarantine) -> Hold:
    """Return a quarantine as a hold. It has a table of its own, since it also stops deploys that are no updates."""
    reason = f"it failed on {row.service}: {row.reason[:200]}"
    return Hold(service=row.service, cause=HoldCause.FAILED, digest=digest_in(row.version), reason=reason, at=row.at)


def approval_ended(tx: Tx, approval: ActionApproval) -> None:
    """Place a hold on the image of an update whose approval was rejected or has expired."""
    place(tx, hold_of_approval(approval))


def deploy_ended(tx: Tx, record: OutboxRecord, outcome: Outcome, history: History) -> None:
    """Lift the holds on an image that a deploy has brought, or delay the next try if it has changed nothing."""
    request = record.request
    if request.kind != Kind.DEPLOY or not (digest := digest_in(str(request.params.get("version", "")))):
        return
    if outcome.ok:
        lift(tx, [each for each in tx.updates.holds(request.target) if each.digest == digest])
    place(tx, hold_of_outcome(record, outcome, history, tx.now()))


def history_changed(tx: Tx, before: History, after: History, author: str = "") -> None:
    """Write the holds that this change of a service's releases causes, and lift those whose cause it ends."""
    if before.releases == after.releases:
        return
    update = tx.updates.get(after.service)
    labels = {} if update is None else update.labels
    old, new = ({(each.cause, each.subject): each for each in holds_of_history(own, labels)} for own in (before, after))
    lift(tx, [hold for key, hold in old.items() if key not in new])
    for hold in (hold for key, hold in new.items() if key not in old):
        place(tx, replace(hold, author=author) if hold.cause is HoldCause.ROLLED_BACK else hold)


def objection_to(tx: Tx, request: ActionRequest) -> str | None:
    """Return why a person's choice stops an update that has not begun, or None.

    Once the first member of an application has begun, the others follow, since stopping would split the application.
    """
    if request.source != Source.FOLLOW or request.kind != Kind.DEPLOY:
        return None
    application = application_of(request)
    if application is not None and application.names[0] != request.target:
        return None
    if (hold := next(choices_against(tx, request), None)) is None:
        return None
    choice = "paused the updates" if hold.cause is HoldCause.PAUSED else "skipped this version"
    return f"{hold.author} {choice} of {hold.service}"


def choices_against(tx: Tx, deploy: ActionRequest) -> Iterator[Hold]:
    """Yield the pauses and skips that concern a deploy, or the deploy of another member of its application."""
    versions, application = {deploy.target: str(deploy.params.get("version", ""))}, application_of(deploy)
    if application is not None:
        versions = {each.name: each.version for each in application.members}
    for name, version in versions.items():
        for hold in tx.updates.holds(name):
            is_skipped = hold.cause is HoldCause.SKIPPED and hold.digest == digest_in(version)
            if is_skipped or hold.cause is HoldCause.PAUSED:
                yield hold


def is_unsettled(tx: Tx, services: Mapping[str, Service]) -> bool:
    """Whether `settle` has anything to write."""
    return bool(tx.facts.get(_UNDERIVED) or _arrived(tx, services))


def settle(tx: Tx, services: Mapping[str, Service]) -> None:
    """Write the holds that date from before this store recorded them: from an upgrade, or from a host that joins."""
    for hold, name in _arrived(tx, services):
        tx.updates.delete_hold(hold)
        place(tx, replace(hold, service=name, host=""))
    if tx.facts.get(_UNDERIVED):
        for history in tx.releases.these(None).values():
            _derive(tx, history)
        tx.facts.put(_UNDERIVED, False)


def _arrived(tx: Tx, services: Mapping[str, Service]) -> Sequence[tuple[Hold, str]]:
    """Return the holds that hosts have brought, each with the name that its service has got in this store.

    They are stored under the name with the host as its suffix, which a service gets if its own name is taken.
    """
    found = []
    for hold in (each for each in tx.updates.holds() if each.host):
        names = (hold.service, hold.service.removesuffix(f".{hold.host}"))
        if name := next((each for each in names if each in services and services[each].host == hold.host), ""):
            found.append((hold, name))
    return found


def _derive(tx: Tx, history: History) -> None:
    """Write the holds that a release before schema 0027 derived from a service's releases, actions and approvals."""
    name, record = history.service, tx.outbox.last_called(history.service)
    history_changed(tx, History(service=name), history)
    if record is not None and record.outcome is not None:
        place(tx, hold_of_outcome(record, record.outcome, history, record.finished_at or 0))
    decision = tx.decisions.latest(Kind.DEPLOY, name, Source.FOLLOW)
    if decision is not None and decision.approval_seq is not None:
        approval_ended(tx, tx.approvals.get(decision.approval_seq))
