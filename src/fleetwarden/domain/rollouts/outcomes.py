"""Turn a finished rollout into the outcome of its action. Pure."""

from fleetwarden.domain.actions import ActionRequest, Kind, Outcome
from fleetwarden.domain.identifiers import show_replica
from fleetwarden.domain.reasons import Reason, untyped
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.domain.rollout_state import Rollout

NAMED_MAX = 6


def outcome_of(request: ActionRequest, rollout: Rollout, caveat: str = "") -> Outcome:
    """Return the outcome of a finished rollout, with the substrate's `caveat` at the end of its detail.

    The code `partial` means that the rollout halted after replacing a replica.
    """
    steps = map(untyped, (*_replicas(rollout), *rollout.log))
    notes = (*steps, *rollout.notes, *([untyped(caveat)] if caveat else []))
    halt = rollout.halt
    if halt is None:
        return Outcome(ok=True, detail=_result(request, rollout), notes=notes, evidence=rollout.evidence)
    quoted = (each.output for each in halt.reason.parts() if isinstance(each, Reason))
    return Outcome(
        ok=False,
        code="partial" if rollout.replaced else halt.code,
        notes=(halt.reason, *notes),
        output=next(filter(None, quoted), ""),
        evidence={**rollout.evidence, "failures": [halt.code]},
    )


def _result(request: ActionRequest, rollout: Rollout) -> str:
    """Say what a successful rollout has achieved."""
    if request.kind not in ROLLOUTS:
        return f"restarted {request.target}"
    verb = "deployed" if request.kind == Kind.DEPLOY else "rolled back to"
    result = f"{verb} version {request.params.get('version', 'unversioned')} of {request.target}"
    already = rollout.total - len(rollout.replaced)
    return f"{result}, {already} of {rollout.total} ran it already" if already > 0 else result


def _replicas(rollout: Rollout) -> list[str]:
    """Say which replicas were replaced, and which a halt has left with a new copy that was not ready."""
    # `replaced` has no identity for a new copy that was never seen ready.
    unready = [name for name, identity in rollout.replaced.items() if rollout.halt is not None and not identity]
    ready = [name for name in rollout.replaced if name not in unready]
    groups = {"replaced": ready, "ended the old copy of": unready}
    return [f"{verb} {_listed(group)}" for verb, group in groups.items() if group]


def _listed(replicas: list[str]) -> str:
    """Name up to `NAMED_MAX` replicas, and count the rest."""
    more = f" and {len(replicas) - NAMED_MAX} more" if len(replicas) > NAMED_MAX else ""
    return ", ".join(map(show_replica, replicas[:NAMED_MAX])) + more
