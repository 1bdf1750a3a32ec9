"""Policy-gated promotions: a pipeline merges only after a successful claim.

The ledger is the source of truth, not process memory. A read error, a lost response or someone else's claim never
permits a merge. If reporting a result fails, the report is retried but the merge is not.
"""

from collections.abc import Callable, Mapping
from enum import StrEnum
from threading import Lock
from typing import Any, Protocol

from fleetwarden.app.auth.identity import Caller, Role
from fleetwarden.app.bootstrap import Plane
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.identifiers import JsonValue, digest
from fleetwarden.domain.records import Record
from fleetwarden.domain.secrets.redaction import redact

KIND = "merge_promotion"
DETAIL_MAX = 500
_UNTOLD = ("running", "recovery_pending")  # claimed, with no recorded result


class MergeState(StrEnum):
    """The result of a promotion. Only `merged` and `failed` confirm that the merge ran."""

    MERGED = "merged"
    WAITING = "waiting"  # pending approval, or blocked by a freeze or another action; retry later
    BLOCKED = "blocked"  # denied, rejected, expired or unreachable; nothing was merged
    FAILED = "failed"  # the merge raised
    UNKNOWN = "unknown"  # claimed without a recorded result; never retried, an operator settles it


class Promotion(Record):
    """A promotion's result and the ids of its ledger records."""

    state: MergeState
    reason: str
    action_id: str = ""
    approval_id: str = ""

    @property
    def merged(self) -> bool:
        return self.state is MergeState.MERGED


class Actions(Protocol):
    """Client interface: `ActionsOverHttp` for a remote plane, `PlaneActions` for an in-process one.

    Methods return the same data as `POST /actions` and `GET /actions/{id}`, and raise FleetError.
    """

    def propose(
        self, *, kind: str, target: str, params: Mapping[str, JsonValue], reason: str, key: str
    ) -> Mapping[str, Any]: ...

    def claim(self, action_id: str) -> Mapping[str, Any]: ...

    def report(self, action_id: str, *, ok: bool, detail: str = "", code: str | None = None) -> Mapping[str, Any]: ...


class PlaneActions:
    """External actions on an in-process plane, attributed to `person`."""

    def __init__(self, plane: Plane, person: str, *, role: Role = Role.OPERATOR) -> None:
        self._outside = plane.components.external
        self._caller = Caller(person=person, token="", roles=(role.value,))

    def propose(
        self, *, kind: str, target: str, params: Mapping[str, JsonValue], reason: str, key: str
    ) -> Mapping[str, Any]:
        return self._outside.propose(self._caller, kind=kind, target=target, params=params, reason=reason, key=key)

    def claim(self, action_id: str) -> Mapping[str, Any]:
        return self._outside.claim(self._caller, action_id)

    def report(self, action_id: str, *, ok: bool, detail: str = "", code: str | None = None) -> Mapping[str, Any]:
        return self._outside.report(self._caller, action_id, ok=ok, detail=detail, code=code)


class GovernedAutoMerger:
    """Runs a pipeline's `merge_promotion` only when policy or an approval allows it. Thread-safe.

    `merge_promotion(target, params)` merges and returns a description; any exception counts as a failed merge.
    `actions` is the client, and `kind` is the action kind that policy rules match.
    """

    def __init__(
        self,
        actions: Actions,
        merge_promotion: Callable[[str, Mapping[str, JsonValue]], str | None],
        *,
        kind: str = KIND,
    ) -> None:
        self._actions = actions
        self._merge = merge_promotion
        self._kind = kind
        self._lock = Lock()
        self._untold: dict[str, tuple[bool, str]] = {}  # unreported results by action id

    def promote(
        self, target: str, params: Mapping[str, JsonValue], *, reason: str, key: str | None = None
    ) -> Promotion:
        """Propose the promotion and merge if authorised. Repeat the same call while the result is `waiting`.

        `key` is an idempotency key of at most 200 characters. It defaults to a digest of target and params, so each
        revision is promoted once. A denial or result is final for its key, except that one for a freeze
        or `max_pending` ends with its cause. Errors from the plane or the merge are returned, not raised.
        """
        named = key or digest(["promotion", self._kind, target, dict(params)])
        try:
            proposed = self._actions.propose(kind=self._kind, target=target, params=params, reason=reason, key=named)
        except FleetError as error:
            return Promotion(state=MergeState.BLOCKED, reason=f"the request failed: {error.message}")
        action = str(proposed.get("action_id") or "")
        state, approval = str(proposed.get("state")), str(proposed.get("approval_id") or "")
        explanation = str(proposed.get("reason") or "")
        if state == "authorised" and action:
            return self._claim_and_merge(action, approval, target, params)
        if state in _UNTOLD and (ended := self._ended(action)) is not None:
            return self._report(action, approval, *ended)
        return Promotion(
            state=_OF.get(state, MergeState.BLOCKED), reason=explanation, action_id=action, approval_id=approval
        )

    def _claim_and_merge(self, action: str, approval: str, target: str, params: Mapping[str, JsonValue]) -> Promotion:
        try:
            claimed = self._actions.claim(action)
        except FleetError as error:  # the claim may have succeeded; the next call reads its state
            return Promotion(
                state=MergeState.WAITING, reason=f"not claimed: {error.message}", action_id=action, approval_id=approval
            )
        if claimed.get("state") != "running":
            explanation = f"the claim returned {claimed.get('state')}"
            return Promotion(state=MergeState.BLOCKED, reason=explanation, action_id=action, approval_id=approval)
        try:
            result: object = self._merge(target, params)
            ok, detail = True, "" if result is None or result is True else _describe_result(result)
        except Exception as error:  # noqa: BLE001 -- caller-supplied code, whose failure must still be reported
            ok, detail = False, f"{type(error).__name__}: {_describe_result(error)}"
        with self._lock:
            self._untold[action] = ok, detail
        return self._report(action, approval, ok, detail)

    def _ended(self, action: str) -> tuple[bool, str] | None:
        with self._lock:
            return self._untold.get(action)

    def _report(self, action: str, approval: str, ok: bool, detail: str) -> Promotion:
        state = MergeState.MERGED if ok else MergeState.FAILED
        try:
            self._actions.report(action, ok=ok, detail=detail, code=None if ok else "merge_failed")
        except FleetError as error:
            message = f"{detail or 'merged'}; the result was not reported to the plane: {error.message}".lstrip("; ")
            return Promotion(state=state, reason=message, action_id=action, approval_id=approval)
        with self._lock:
            self._untold.pop(action, None)
        return Promotion(state=state, reason=detail, action_id=action, approval_id=approval)


def _describe_result(result: object) -> str:
    """Sanitise a merge result into text that the plane accepts, so that it can always be reported."""
    try:
        text = result if isinstance(result, str) else str(result)
    except Exception:  # noqa: BLE001 -- as above
        text = type(result).__name__
    return "\n".join(map(redact, text[: 2 * DETAIL_MAX].splitlines()))[:DETAIL_MAX]


_OF: Mapping[str, MergeState] = {
    "waiting": MergeState.WAITING,
    "held": MergeState.WAITING,
    "running": MergeState.UNKNOWN,
    "recovery_pending": MergeState.UNKNOWN,
    "succeeded": MergeState.MERGED,
    "failed": MergeState.FAILED,
}
