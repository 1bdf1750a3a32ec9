"""Structural validation of requests, before any rule is evaluated.

A malformed request (a textual or missing count, a glob as target, oversized parameters) must never reach a rule,
approval or actuator. Each built-in kind has a fixed set of typed parameters, and each controller a fixed set of kinds.
External requesters may use custom kinds, with free-form parameters of limited size.
"""

import math
import re
from collections.abc import Callable, Mapping
from difflib import get_close_matches

from fleetwarden.domain.actions import FOR_S, KNOWN_KINDS, ActionRequest, Kind, Source
from fleetwarden.domain.identifiers import JsonValue, canonical_json

MAX_PARAMS_BYTES = 8192  # of the canonical JSON of all params
MAX_REPLICAS = 100_000
MAX_REPLICA_INDEX = MAX_REPLICAS - 1
OVERRIDE_MAX_S = 366 * 86_400
MAX_TEXT = 512  # characters of one text parameter
MAX_TARGET = 256  # characters
OWN_KIND = re.compile(r"[A-Za-z][A-Za-z0-9_.:/-]{0,63}")  # custom kind names
PLAIN_TARGET = re.compile(r"[A-Za-z0-9._/-]{1,256}")  # fast path for typical targets
FUTILE = "futile"  # a fact of a request: why it could change nothing
_GLOB_CHARS = frozenset("*?[]")

_SCALE, _DEPLOY = Kind.SCALE, Kind.DEPLOY  # cached, since enum member access is slow
_TypeCheck = Callable[[JsonValue], str | None]


def check(request: ActionRequest) -> str | None:
    """Why `request` is malformed, naming the part and what would be right; None if it is well formed."""
    return _source_problem(request) or target_problem(request) or _params_problem(request)


def may_ask(source: str, kind: str) -> bool:
    """Whether a request of this kind from this source can pass the check."""
    allowed = _MAY_ASK.get(source, frozenset())
    return allowed is None or kind in allowed


def is_irreversible(request: ActionRequest) -> bool:
    """Whether this very request cannot be undone: its kind's class, or a deploy that is marked so."""
    kind = request.kind
    return kind in IRREVERSIBLE_KINDS or (kind == _DEPLOY and request.params.get("irreversible") is True)


def _source_problem(request: ActionRequest) -> str | None:
    kind, source = request.kind, request.source
    if not isinstance(_as_given(source), str) or source not in _MAY_ASK:
        return f"unknown source {source!r}: one of {', '.join(Source)}"
    if not isinstance(_as_given(kind), str) or not (kind in KNOWN_KINDS or OWN_KIND.fullmatch(kind)):
        return f"{kind!r} is not a valid kind: a letter, then at most 63 letters, digits or any of _ . : / -"
    allowed = _MAY_ASK[source]
    if allowed is not None:
        if kind in allowed:
            return None
        if kind in KNOWN_KINDS:
            return f"the {source} may not request {kind}, only {', '.join(sorted(allowed))}"
        return f"the {source} may not request {kind!r}, a kind that fleetwarden does not know"
    return None


def target_problem(request: ActionRequest) -> str | None:
    """Why the request's target or direction is malformed, or None."""
    target = request.target
    if request.direction not in ("", "up", "down"):
        return f"direction {request.direction!r} is neither up nor down"
    if isinstance(_as_given(target), str) and PLAIN_TARGET.fullmatch(target):
        return None
    if not isinstance(_as_given(target), str) or not target.strip():
        return "the target is empty, and an empty selection selects nothing: name one target"
    if len(target) > MAX_TARGET:
        return f"the target has {len(target)} characters, the limit is {MAX_TARGET}"
    if not _GLOB_CHARS.isdisjoint(target):
        return f"target {target!r} is a pattern: an action is for one target, named exactly"
    if target != target.strip() or not target.isprintable():
        return f"target {target!r} has blanks around it or characters that cannot be printed"
    return None


def _params_problem(request: ActionRequest) -> str | None:
    params = request.params
    if not isinstance(_as_given(params), Mapping):
        return f"params must be a mapping of names to values, not {type(params).__name__}"
    if params:
        size = len(canonical_json(params))
        if size > MAX_PARAMS_BYTES:
            return f"params take {size} bytes as JSON, the limit is {MAX_PARAMS_BYTES}"
    table = _PARAMS.get(request.kind)
    if table is None:
        return None
    for name, value in params.items():
        typed = table.get(name)
        if typed is None:
            return _unknown_param_problem(request.kind, str(name), table)
        problem = typed(value)
        if problem:
            return f"param {name!r} of {request.kind} {problem}"
    return _missing_param_problem(request)


def _as_given(value: object) -> object:
    """Erase a value's static type, since records are not type-checked at run time."""
    return value


def _unknown_param_problem(kind: str, name: str, table: Mapping[str, _TypeCheck]) -> str:
    if not table:
        return f"{kind} takes no params, {name!r} was given"
    close = get_close_matches(name, table, n=1)
    hint = f"did you mean {close[0]!r}?" if close else f"it takes {', '.join(table)}"
    return f"{kind} has no param {name!r} ({hint})"


def _missing_param_problem(request: ActionRequest) -> str | None:
    kind, params = request.kind, request.params
    if kind == _SCALE and "replicas" not in params:
        return "scale_service needs the param 'replicas', a whole number of at least 0"
    if kind == _DEPLOY and not ("version" in params or "image" in params):
        return "deploy_service needs the param 'version' or 'image'"
    return None


def _whole_number_check(low: int, high: int) -> _TypeCheck:
    def problem(value: JsonValue) -> str | None:
        if type(value) is int and low <= value <= high:  # exact type check, to reject bool
            return None
        return f"is {_shown(value)}: a whole number from {low} to {high}"

    return problem


def _text(value: JsonValue) -> str | None:
    if isinstance(value, str) and value.strip() and len(value) <= MAX_TEXT:
        return None
    return f"is {_shown(value)}: text of 1 to {MAX_TEXT} characters"


def replica_param(replica_id: str) -> int | str:
    """The `replica` parameter for a replica id.  An index is always a number, so that a request has one digest."""
    index = int(replica_id) if replica_id.isdecimal() and len(replica_id) < 10 else -1
    return index if 0 <= index <= MAX_REPLICA_INDEX and str(index) == replica_id else replica_id


def _replica(value: JsonValue) -> str | None:
    opaque = isinstance(value, str) and replica_param(value) == value
    return _text(value) if opaque else _whole_number_check(0, MAX_REPLICA_INDEX)(value)


def _number(value: JsonValue) -> str | None:
    if type(value) in (int, float) and math.isfinite(value):
        return None
    return f"is {_shown(value)}: a finite number"


def _flag(value: JsonValue) -> str | None:
    return None if isinstance(value, bool) else f"is {_shown(value)}: true or false"


def _direction(value: JsonValue) -> str | None:
    return None if value in ("up", "down") else f"is {_shown(value)}: up or down"


def _shown(value: JsonValue) -> str:
    text = repr(value)
    return text if len(text) <= 60 else f"{type(value).__name__} of {len(text)} characters"


_COUNT = _whole_number_check(0, MAX_REPLICAS)
# Irreversible kinds. No built-in kind is, but a deploy can be marked irreversible through its version.
IRREVERSIBLE_KINDS: frozenset[str] = frozenset()
# Parameters per kind. Unlisted kinds have free-form parameters.
_PARAMS: Mapping[str, Mapping[str, _TypeCheck]] = {
    Kind.RESTART: {"replica": _replica, "definition": _text},
    Kind.SCALE: {
        "replicas": _COUNT,
        FOR_S: _whole_number_check(1, OVERRIDE_MAX_S),
        "from_replicas": _COUNT,
        "direction": _direction,
        "signal": _text,
        "value": _number,
        "target": _number,
    },
    Kind.STOP: {},
    Kind.START: {"replicas": _whole_number_check(1, MAX_REPLICAS), "as_before": _flag},
    Kind.DEPLOY: {"version": _text, "image": _text, "irreversible": _flag},
    Kind.ROLLBACK: {"version": _text, "definition": _text, "snapshot": _text, "copy": _flag},
}
# The kinds that each source may request; None means any.
_MAY_ASK: Mapping[str, frozenset[str] | None] = {
    Source.RECONCILER: frozenset({Kind.RESTART, Kind.SCALE, Kind.STOP, Kind.START, Kind.DEPLOY}),
    Source.AUTOSCALER: frozenset({Kind.SCALE}),
    Source.PLAYBOOK: frozenset({Kind.RESTART, Kind.ROLLBACK, Kind.SCALE, Kind.INVESTIGATE, Kind.FAILURE_GAP}),
    Source.DEPLOY_WATCH: frozenset({Kind.ROLLBACK, Kind.SCALE}),
    Source.FOLLOW: frozenset({Kind.DEPLOY}),
    Source.OPERATOR: None,
    Source.API: None,
}
