"""The action that an address or a form describes."""

from collections.abc import Mapping
from typing import TypedDict

from fleetwarden.domain.actions import FOR_S, Kind
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.parsing.durations import parse_duration
from fleetwarden.domain.policy.validation import replica_param
from fleetwarden.web.console.components import Choice
from fleetwarden.web.console.visit import Values, whole_number

DURATIONS = (
    Choice("30m", "For 30 minutes"),
    Choice("1h", "For 1 hour"),
    Choice("2h", "For 2 hours"),
    Choice("8h", "For 8 hours"),
    Choice("1d", "For 1 day"),
    Choice("7d", "For 7 days"),
)
_TEXTS = {  # the kinds that take each parameter
    "version": (Kind.DEPLOY, Kind.ROLLBACK),
    "definition": (Kind.RESTART, Kind.ROLLBACK),  # a version may have several revisions
    "snapshot": (Kind.ROLLBACK,),
    "data": (Kind.ROLLBACK,),
}


class Action(TypedDict):
    kind: str
    target: str
    params: Values


def duration_of(fields: Mapping[str, str]) -> float | None:
    """Parse the field `for` into seconds; return None if it is empty. May raise Misconfigured."""
    if not (text := fields.get("for")):
        return None
    if (seconds := parse_duration(text)) is None:
        raise Misconfigured(f"invalid duration: {text[:40]!r}", hint="use a form such as 2h")
    return seconds


def action_of(fields: Mapping[str, str]) -> Action:
    """Build an action from the fields of a form or a query. Raise Misconfigured for an invalid value."""
    kind = fields.get("kind", "")
    params: Values = {
        name: fields[name].strip() for name, kinds in _TEXTS.items() if fields.get(name) and kind in kinds
    }
    if fields.get("replicas") and kind in (Kind.SCALE, Kind.START):
        params["replicas"] = whole_number(fields, "replicas")
    if kind == Kind.SCALE and (seconds := duration_of(fields)) is not None:
        params[FOR_S] = int(seconds)
    if fields.get("update") and kind == Kind.DEPLOY:
        params["update"] = True
    if fields.get("replica") and kind == Kind.RESTART:
        params["replica"] = replica_param(fields["replica"])
    return {"kind": kind, "target": fields.get("target", "").strip(), "params": params}
