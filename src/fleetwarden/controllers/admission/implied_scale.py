"""A start that carries out an override's higher count scales as well, and answers to the tier of scaling too.

Otherwise a stop and a start would set any count past a rule against scaling.  A person's own start is weighed where it
is proposed (`equivalents`).  Nothing here makes a ruling more lenient.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from fleetwarden.domain.actions import ActionRequest, Kind, Source, Verdict
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.policy.approvers import combined
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.ports.stores import Tx

__all__ = ["ruling_of"]


def ruling_of(
    tx: Tx, request: ActionRequest, declared: Service | None, rule: Callable[[ActionRequest], Ruling]
) -> Ruling:
    """What `rule` says of the request, or of the scale within it where that is stricter.  `declared`: by the files."""
    own = rule(request)
    if own.verdict is Verdict.DENY or declared is None or not _grows(tx, request, declared):
        return own
    theirs = rule(msgspec.structs.replace(request, kind=Kind.SCALE, direction="up"))
    if theirs.code != "tier":
        return own
    reason = f"an override makes this start raise the count (clear it to start as declared): {theirs.reason}"
    if theirs.verdict is Verdict.DENY:
        return msgspec.structs.replace(theirs, reason=reason)
    return msgspec.structs.replace(
        theirs,
        reason=reason,
        queued_by=tuple(sorted({"tier", *own.queued_by})),
        approvers=combined(theirs.approvers, [own.approvers]),
    )


def _grows(tx: Tx, request: ActionRequest, declared: Service) -> bool:
    """Whether an override asks for more than is declared, and than was allowed and set last."""
    if request.kind != Kind.START or request.source in (Source.OPERATOR, Source.API):
        return False
    count, name = request.params.get("replicas", 0), declared.name
    overridden = any(one.replicas == count for one in tx.service_overrides.standing([name]))
    return overridden and count > max(declared.replicas, tx.allocations.all([name]).get(name, 0))
