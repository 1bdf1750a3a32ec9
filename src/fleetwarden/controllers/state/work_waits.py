"""The clock of each wait for work in progress. It is a concern, so that it outlasts the plane and is announced once."""

from collections.abc import Callable, Iterable
from typing import Final

from fleetwarden.controllers.state import concerns
from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, OutboxRecord, Source
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.busy import waits
from fleetwarden.domain.busy.readings import FACT, activity_of, cut_by
from fleetwarden.domain.concerns import Concern, Found, Topic
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.notices import Notice, NoticeKind
from fleetwarden.ports.stores import Store, Tx

_NEVER: Final = 2**53


def waiting_since(tx: Tx, request: ActionRequest) -> Micros | None:
    """Return when the request began to wait for work in progress, or None if it is not waiting."""
    if FACT not in request.evidence.facts:
        return None
    stored = tx.concerns.get(Topic.WORK_WAITS, _name(request))
    is_same = stored is not None and stored.is_open and stored.occurrence == _occurrence(request)
    return stored.since if stored is not None and is_same else None


def work_block(
    tx: Tx, request: ActionRequest, service: Service, approval: ActionApproval | None = None
) -> Block | None:
    """Return the request's wait for work in progress, or None. An approved request waits from its last vote."""
    if waits.awaited(request, service) is None:
        return None
    granted_at = approval.votes[-1].at if approval is not None and approval.votes else None
    since = max(filter(None, (waiting_since(tx, request), granted_at)), default=tx.now())
    return waits.block_of(request, service, since, tx.now())


def report_cut(tx: Tx, record: OutboxRecord, service: Service, observed: ObservedService | None) -> None:
    """Say what an action cuts off that begins because its wait has reached the limit, or `max` was lowered."""
    request = record.request
    if record.rollout is not None:  # it notes what each of its steps cuts off
        return
    if observed is None:
        return
    if waits.awaited(request, service) is not None:
        minutes, change = round(waits.limit_s(service) / 60), waits.noun_of(request)
        cut = cut_by(request, observed)
        reason = Found.WORK_CUT_OFF.of(service=service.name, minutes=minutes, change=change, replicas=cut)
    elif waits.follows_lowered_max(request, service) and (cut := cut_by(request, observed)):
        reason = Found.WORK_CUT_FOR_MAX.of(service=service.name, replicas=cut)
    else:
        return
    notice = Notice(
        kind=NoticeKind.ROLLOUT,
        reason=reason,
        actor=request.asked_by,
        subject=service.name,
        severity="warning",
        facts={"action": record.id},
    )
    tx.journal.notify(notice)


class WorkWaits:
    """Keeps the clocks of one controller. While none runs, a pass does not touch the store."""

    def __init__(self, store: Store, source: Source) -> None:
        self._store = store
        self._source = source
        self._may_have_any = True

    def update(self, found: Iterable[tuple[ActionRequest, Block | None]], has_ended: Callable[[str], bool]) -> None:
        """Record these waits, and end those of the services whose request `has_ended`. Raises StoreUnavailable.

        A clock runs on while its request is tried, since the work may be back before the action begins.
        """
        current = {each.name: each for each in (_wait_concern(request, block) for request, block in found)}
        if not (current or self._may_have_any):
            return
        every = self._store.read(lambda tx: tx.concerns.open(Topic.WORK_WAITS))
        stored = {each.name: each for each in every if each.actor == self._source}
        changed = [each for name, each in current.items() if _state(each) != _state(stored.get(name))]
        ended = [name for name, each in stored.items() if name not in current and has_ended(each.subject)]

        def write(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)  # a full and a targeted pass may find the same
            for concern in changed:
                concerns.report(tx, concern)
            for name in ended:
                tx.concerns.forget(Topic.WORK_WAITS, name)

        if changed or ended:
            self._store.transact("work_waits", write)
        self._may_have_any = bool(current or stored)


def _name(request: ActionRequest) -> str:
    return f"{request.target}:{request.source}"


def _occurrence(request: ActionRequest) -> str:
    """Return the key that identifies one wait for work in progress.

    The wait starts anew once the service has changed, but not when another count or image is wanted.
    """
    return f"{request.kind} {request.evidence.facts.get('total' if request.kind == Kind.SCALE else 'version')}"


def _state(concern: Concern | None) -> object:
    return concern and (concern.occurrence, concern.due_at)


def _wait_concern(request: ActionRequest, block: Block | None) -> Concern:
    """Return the concern that records a wait. An overdue update is announced as a held update instead."""
    is_due = block is not None and block.cause is Cause.WORK_OVERDUE and request.source != Source.FOLLOW
    change, command = waits.noun_of(request), waits.way_ahead(request)
    words = {"service": request.target, "change": change, "command": command}
    reason, activity = Found.WAITS_FOR_WORK.of(**words), activity_of(request)
    if activity is not None and not any(activity.busy.values()):
        reason = Found.WAITS_FOR_READING.of(problem=activity.caveat, **words)
    return Concern(
        topic=Topic.WORK_WAITS,
        name=_name(request),
        subject=request.target,
        reason=reason,
        occurrence=_occurrence(request),
        due_at=0 if is_due else _NEVER,
        actor=request.source,
    )
