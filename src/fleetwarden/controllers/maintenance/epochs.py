"""Handling of in-flight work when a restore or copy starts a new epoch.

After a restore, any authorised or started action may have run in the lost history. Its outcome becomes unknown, to be
settled by positive evidence or an operator and never repeated. Open approvals may also have been granted and executed,
so they are ended and requested again if still needed. A copy loses nothing and only renews leases and tokens.
"""

from collections.abc import Mapping, Sequence

import msgspec

from fleetwarden.controllers.admission.gate import charge
from fleetwarden.controllers.execution.settlement import end_record
from fleetwarden.controllers.state import concerns
from fleetwarden.controllers.state.intents import approval_withdrawn
from fleetwarden.controllers.state.rollback_queue import requeue_rollback
from fleetwarden.domain.actions import ActionDecision, Outcome
from fleetwarden.domain.concerns import Concern, Found, Topic, opening
from fleetwarden.domain.errors import Conflict, Misconfigured
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, rfc3339, show_id
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.policy.budgets import CHARGED
from fleetwarden.ports.epochs import Epoch
from fleetwarden.ports.stores import Page, Tx

OWNER = "restore"
LATEST_EFFECT_S = 3600  # how long a call from the lost history may still take effect
GAP = 1_000_000
SMALL_GAP = 10_000  # for operator-facing ids
_COUNTED_FROM: Micros = 1_767_225_600 * SECOND  # 2026-01-01


def jumped(now: Micros, highest: int) -> int:
    """Return the sequence floor after a restore.

    It exceeds all known numbers. Assuming under one number per second, it also exceeds those used in any lost history
    since an earlier restore of the same backup.
    """
    return max(highest, (now - _COUNTED_FROM) // SECOND, 0) + GAP


def _id_jump(now: Micros, taken_at: Micros) -> int:
    """Return the jump for operator-facing ids, which is smaller to keep them short.

    It covers the time since the backup at under one id per second, which also separates two restores of the same
    backup.
    """
    return max(0, now - (taken_at or _COUNTED_FROM)) // SECOND + SMALL_GAP


def begin_restored(
    tx: Tx, origin: Mapping[str, JsonValue], *, at: Micros, highest: Mapping[str, int], by: str
) -> Epoch:
    """Start a restored store's epoch.

    `at` is the backup time, and `highest` is the replaced store's highest number per table.
    """
    taken = rfc3339(at) or "an unknown time"
    tx.epochs.jump(
        floor=jumped(tx.now(), max(highest.values(), default=0)), leap=_id_jump(tx.now(), at), given=highest
    )  # must come first: this restore's freeze needs a number too
    frozen = tx.freezes.add(
        owner=OWNER,
        reason=f"restored from the backup of {taken}: later changes are unknown. Review the fleet, then run as admin: "
        f"{command_of(Verb.RELEASE_STORE)}",
    )
    epoch = tx.epochs.begin("restored", origin, freeze_seq=frozen.seq)
    _mark_actions_unknown(tx, taken)
    _end_requests(tx, taken)
    tx.work.void_all()
    restored = Concern(
        topic=Topic.RESTORE,
        name="store",
        subject="store",
        reason=Found.STORE_RESTORED.of(service="store", taken=taken),
        severity="critical",
        occurrence=str(epoch.seq),
        verb=Verb.RELEASE_STORE,
        actor=by,
        facts={"epoch": epoch.seq, "freeze": frozen.seq, **origin},
    )
    concerns.report(tx, restored)
    tx.journal.notify(opening(restored), topic="recovery")
    return epoch


def spent_since(tx: Tx, since: Micros) -> list[ActionDecision]:
    """The decisions after `since` that still count against a rate limit or a blast radius."""
    spent, page = list[ActionDecision](), Page(since=since + 1, limit=500)
    while decisions := tx.decisions.list(page):
        for decision in decisions:
            window_s = max(decision.numbers.get(budget, {}).get("window_s", 0) for budget in ("rate", "blast"))
            begun = decision.action_seq is not None and tx.outbox.get(decision.action_seq).started_at is not None
            if (begun or decision.code == CHARGED) and decision.at + window_s * SECOND > tx.now():
                spent.append(decision)
        page = msgspec.structs.replace(page, before=decisions[-1].seq)
    return spent


def carry_budgets(tx: Tx, spent: Sequence[ActionDecision]) -> None:
    """Charge the restored store, as of now, with the budget that the old store spent after the backup."""
    for decision in reversed(spent):
        charge(tx, decision.request, decision, f"{decision.id} of the replaced store, made at {rfc3339(decision.at)}")


def _mark_actions_unknown(tx: Tx, taken: str) -> None:
    latest = max(
        (candidate.expires_at for candidate in tx.outbox.in_state(OutboxState.PREPARED)), default=tx.now()
    )  # the latest that an authorised action could have started
    tx.epochs.unsure(max(latest, tx.now()) + LATEST_EFFECT_S * SECOND)
    outcome = Outcome(
        ok=False,
        unknown_outcome=True,
        code="restored",
        detail=f"the store was restored from the backup of {taken}; the later state of this action is unknown",
    )
    for rollout in tx.outbox.rollouts():
        if rollout.idle and tx.outbox.open_of(rollout.request.target) is None:
            tx.outbox.roll(msgspec.structs.replace(rollout, idle=False))
    for record in tx.outbox.in_state(OutboxState.RUNNING):
        end_record(tx, record, OutboxState.RECOVERY_PENDING, outcome, watch_window_s=0.0)


def _end_requests(tx: Tx, taken: str) -> None:
    """End pending and granted approvals, except those that will end when their action is settled."""
    for approval in tx.approvals.in_state(ApprovalState.PENDING, ApprovalState.GRANTED):
        if tx.outbox.by_approval(approval.seq) is not None:
            continue
        note = (
            f"the store was restored from the backup of {taken}: this may have been decided since, so it must be "
            "requested again"
        )
        approval_withdrawn(tx, approval, note)
        tx.approvals.move(approval.seq, came_from=approval.status, to=ApprovalState.EXPIRED, note=note)
        requeue_rollback(tx, approval.request)


def begin_copied(tx: Tx, origin: Mapping[str, JsonValue], *, by: str) -> Epoch:
    """Start a copied store's epoch, invalidating earlier leases and fencing tokens."""
    tx.epochs.jump(floor=0, leap=0, given={})
    epoch = tx.epochs.begin("copied", origin, freeze_seq=None)
    tx.work.void_all()
    tx.journal.write(
        topic="recovery",
        actor=by,
        subject="store",
        severity="warning",
        summary=f"the store is copied to {origin.get('to', 'another one')}",
        detail={"epoch": epoch.seq, **origin},
    )
    return epoch


def release(tx: Tx, *, by: str, reason: str) -> list[Epoch]:
    """Lift all epoch freezes. Raises Misconfigured (no reason) or Conflict (none is active)."""
    if not reason.strip():
        raise Misconfigured("a release needs a reason", hint="describe what you checked")
    tx.lock_admission(exclusive=True)
    frozen = tx.epochs.holding()
    if not frozen:
        raise Conflict("nothing to release: the store is not frozen by a restore", code="nothing_held")
    released = [tx.epochs.release(epoch.seq, by=by, reason=reason) for epoch in frozen]
    for epoch in released:
        tx.journal.write(
            topic="recovery",
            actor=by,
            subject="store",
            severity="warning",
            summary=f"{by} released the store after its restore ({show_id('E', epoch.seq)}): {reason}",
            detail={"epoch": epoch.seq},
        )
    concerns.close(tx, Topic.RESTORE, "store", Found.STORE_RELEASED.of(by=by, why=reason), actor=by)
    return released
