"""Plan: preview a reconcile pass by running it and rolling it back.

Its records are never committed, so no ids are shown.
"""

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.responses import overrides as responses
from fleetwarden.controllers.admission.gate import Admission, AdmissionResult
from fleetwarden.controllers.reconciler.controller import Plan, Reconciler
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.domain.reconciliation.impact import summary_of

_WOULD: dict[AdmissionResult, responses.Would] = {
    AdmissionResult.PREPARED: "act",
    AdmissionResult.ALLOWED: "act",
    AdmissionResult.QUEUED: "ask",
    AdmissionResult.WAITING: "wait",
    AdmissionResult.DENIED: "deny",
    AdmissionResult.REPEATED: "deny",
    AdmissionResult.BUSY: "wait",
    AdmissionResult.STALE: "wait",
    AdmissionResult.DEFERRED: "later",
}


class PlanOperations:
    """Builds plans. `on` says whether this plane's reconciler is enabled."""

    def __init__(self, reconciler: Reconciler, *, on: bool) -> None:
        self._reconciler = reconciler
        self._on = on

    def plan(self, caller: Caller) -> responses.Plan:
        """Return `{"at", "reconciler", "note", "steps", "grants", "at_rest"}`.

        Each step is `{service, would: act|ask|wait|deny|later|hold, kind, params, reason, why, impact, dry_run}`.
        `why` is the cause of the action and `reason` is the policy's explanation.

        Raises Forbidden or StoreUnavailable.
        """
        require(caller, Role.VIEWER)
        plan = self._reconciler.plan()
        proposed = {admission.request.target for admission in plan.answers}
        deferred = {name: status for name, status in plan.statuses.items() if status.kind and name not in proposed}
        steps = [_step_view(admission) for admission in plan.answers]
        steps += [
            {
                "service": name,
                "would": "hold",
                "kind": status.kind,
                "params": {},
                "reason": status.reason,
                "why": "",
                "impact": "",
                "dry_run": False,
                "block": serializers.block(status.block),
            }
            for name, status in sorted(deferred.items())
        ]
        waits = {each.request.target: f"; {each.id} ({each.request.kind}) waits for approval" for each in plan.pending}
        return {
            "at": rfc3339(plan.at),
            "reconciler": "on" if self._on else "off",
            "note": self._plan_caveat(plan),
            "steps": steps,
            "grants": [
                {"approval_id": approval.job_id, "service": approval.request.target, "kind": approval.request.kind}
                for approval in plan.granted
            ],
            "at_rest": {
                name: {
                    "code": status.code,
                    "reason": status.reason + waits.get(name, ""),
                    "block": serializers.block(status.block),
                }
                for name, status in sorted(plan.statuses.items())
                if name not in proposed and name not in deferred
            },
        }

    def _plan_caveat(self, plan: Plan) -> str:
        if plan.error:
            return f"the registry cannot be read, so nothing would happen: {plan.error}"
        if plan.paused:
            return "services are being stopped: nothing is proposed until that finishes"
        return "" if self._on else "the reconciler is off: this shows what a pass would do"


def _step_view(admission: Admission) -> responses.Step:
    request = admission.request
    return {
        "service": request.target,
        "would": _WOULD[admission.answer],
        "kind": request.kind,
        "params": dict(request.params),
        "reason": admission.reason,
        "why": request.reason,
        "impact": summary_of(request),
        "dry_run": request.dry_run,
        "block": serializers.block(admission.block),
    }
