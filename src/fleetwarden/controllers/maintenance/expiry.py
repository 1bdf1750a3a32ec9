"""Expiry of approvals, freezes and retained evidence.

It runs regardless of fleet health. It warns before an approval expires and records each expiry, but never grants or
rejects.
"""

from fleetwarden.controllers.approvals import ApprovalService
from fleetwarden.controllers.autoscaler.shadow_runs import prune as prune_shadows
from fleetwarden.controllers.observation.capture import prune
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain.actions import ActionApproval, LeaseFence
from fleetwarden.domain.errors import Conflict
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind, act_of, approval_notice
from fleetwarden.domain.policy import freezes
from fleetwarden.domain.policy.approvers import progress_of
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

CADENCE = "expiry"
SHARE = 4  # warn no earlier than the last quarter of an approval's lifetime


class Expiry:
    """Records expiries under a lease. Each is notified once, even with several planes."""

    def __init__(
        self, store: Store, configuration: ConfigurationSource, approvals: ApprovalService, wakes: Wakeups
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._approvals = approvals
        self._wakes = wakes

    def run(self, fence: LeaseFence | None = None) -> int:
        """Prune, expire and notify, and return the number of items handled. Raises Fenced or StoreUnavailable."""
        kept_long_enough = prune(self._store) + prune_shadows(self._store)
        return (
            self._approvals.expire_due(fence)
            + self._warn_of_expiring_approvals(fence)
            + self._notify_expired_freezes(fence)
            + kept_long_enough
        )

    def _warn_of_expiring_approvals(self, fence: LeaseFence | None) -> int:
        warns_s = self._configuration.current().policy.options.approval_warns_s
        if warns_s == 0:
            return 0
        now, pending = self._store.read(lambda tx: (tx.now(), tx.approvals.in_state(ApprovalState.PENDING)))
        due = [
            approval
            for approval in pending
            if approval.warned_at is None and warns_at(approval, warns_s) <= now < approval.expires_at
        ]
        return sum(self._warn_of_expiry(approval.seq, fence) for approval in due)

    def _warn_of_expiry(self, seq: int, fence: LeaseFence | None) -> int:
        def run(tx: Tx) -> int:
            if fence is not None:
                tx.leases.check(fence)
            approval = tx.approvals.get(seq)
            if (
                approval.status is not ApprovalState.PENDING
                or approval.warned_at is not None
                or approval.expires_at <= tx.now()
            ):
                return 0
            tx.approvals.warned(seq)
            reason = NoticeCode.APPROVAL_EXPIRES.of(
                action=act_of(approval.request), expires_at=approval.expires_at, granted=str(progress_of(approval))
            )
            tx.journal.notify(approval_notice(approval.id, reason, "gate", approval.request.target))
            return 1

        return self._store.transact("warn", run)

    def _notify_expired_freezes(self, fence: LeaseFence | None) -> int:
        ended = self._store.read(lambda tx: tx.freezes.ended())
        return sum(self._notify_expired_freeze(freeze.seq, fence) for freeze in ended)

    def _notify_expired_freeze(self, seq: int, fence: LeaseFence | None) -> int:
        def run(tx: Tx) -> int:
            if fence is not None:
                tx.leases.check(fence)
            freeze = tx.freezes.record_expiry(seq)
            scope = freezes.describe_freeze(freeze.scope, freeze.value)
            notice = Notice(
                kind=NoticeKind.FREEZE,
                reason=NoticeCode.FREEZE_EXPIRED.of(scope=scope, by=freeze.owner, at=freeze.until),
                actor="gate",
                subject=freeze.value,
                severity="warning",
                facts={"freeze": freeze.seq},
            )
            tx.journal.notify(notice)
            tx.after_commit(self._wakes.waker("fleet_reconciler"))
            return 1

        try:
            return self._store.transact("tell_thaw", run)
        except Conflict:  # already recorded by another plane, or lifted
            return 0


def warns_at(approval: ActionApproval, warns_s: int) -> Micros:
    """Return the warning time: `warns_s` before expiry, but within the last quarter of the lifetime."""
    lifetime = approval.expires_at - approval.created_at
    return approval.expires_at - min(warns_s * SECOND, lifetime // SHARE)
