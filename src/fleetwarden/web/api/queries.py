"""Parse query strings strictly, so that a misspelt filter is an error and not an unfiltered list.

An unknown or repeated parameter, an unknown state, a time without a zone and a page size out of range are errors.  The
list of signals has opaque cursors and larger pages.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from difflib import get_close_matches
from typing import Any

from fastapi import Request

from fleetwarden.app.autoscaling.signals import SAMPLES_MAX
from fleetwarden.app.listing import LIMIT_MAX
from fleetwarden.domain.errors import Problem
from fleetwarden.domain.identifiers import Micros, instant
from fleetwarden.domain.wall_time import from_wall
from fleetwarden.ports.stores import Page
from fleetwarden.web.api.errors import Malformed
from fleetwarden.web.api.fields import NAME_PATTERN, TEXT_PATTERN, problem_of_text

CURSOR_DIGITS_MAX = 18
TEXT_MAX = 200
REASON_MAX = 500
HISTORY_CURSOR = re.compile(r"(A[0-9]{1,18})?(D[0-9]{1,18})?(N[0-9]{1,18})?(X[0-9]{1,18})?", re.ASCII)
TIME = re.compile(r"\d{4}-\d\d-\d\d[Tt]\d\d:\d\d:\d\d(\.\d{1,6})?([Zz]|[+-]\d\d:\d\d)", re.ASCII)


def no_query(request: Request) -> None:
    """A dependency of routes that take no query parameters.  Raises Malformed for any."""
    _known(request, ())


def known_query(request: Request, allowed: Sequence[str]) -> None:
    """Reject unknown and repeated parameters. Raises Malformed."""
    _known(request, allowed)


def _known(request: Request, allowed: Sequence[str]) -> dict[str, str]:
    """The parameters, each known and given once."""
    found: dict[str, str] = {}
    for name, value in request.query_params.multi_items():
        shown = name[:40]
        if name not in allowed:
            close = get_close_matches(name, allowed, n=1)
            hint = f"did you mean {close[0]!r}?" if close else f"known here: {', '.join(allowed) or 'none'}"
            raise Malformed(f"unknown query parameter {shown!r}", [Problem(shown, 0, "unknown")], hint=hint)
        if name in found:
            raise Malformed(f"query parameter {shown!r} appears twice", [Problem(shown, 0, "appears twice")])
        found[name] = value
    return found


def _bad(name: str, reason: str, hint: str) -> Malformed:
    return Malformed(f"query parameter {name!r} {reason}", [Problem(name, 0, reason)], hint=hint)


def page_from(request: Request, filters: Sequence[str], states: Sequence[str]) -> Page:
    """Parse list filters and pagination. Raises Malformed.

    `filters` selects among `target`, `kind`, `state` and `status`. `states` lists the valid values of the last two.
    """
    given = _known(request, (*filters, "since", "limit", "cursor"))
    readers: Mapping[str, Callable[[str], Any]] = {
        "target": lambda value: _text("target", value),
        "kind": lambda value: _text("kind", value),
        "state": lambda value: _state("state", value, states),
        "status": lambda value: _state("status", value, states),
        "since": _time,
        "limit": _limit,
        "cursor": _cursor,
    }
    read = {name: readers[name](value) for name, value in given.items()}
    state, status = read.get("state"), read.get("status")
    if state and status and state != status:
        raise _bad("status", "conflicts with 'state'", "give one of them")
    return Page(
        target=read.get("target"),
        kind=read.get("kind"),
        state=state or status,
        since=read.get("since"),
        before=read.get("cursor"),
        limit=read.get("limit", 50),
    )


def _text(name: str, value: str) -> str:
    if not value or len(value) > TEXT_MAX or problem_of_text(value):
        raise _bad(name, "is not a valid name", f"1 to {TEXT_MAX} characters")
    return value


def _state(name: str, value: str, states: Sequence[str]) -> str:
    if value not in states:
        close = get_close_matches(value, states, n=1)
        raise _bad(
            name,
            "is not a valid state for this list",
            f"did you mean {close[0]!r}?" if close else f"one of {', '.join(states)}",
        )
    return value


def _time(value: str) -> Micros:
    hint = "RFC 3339 with a zone, such as 2027-01-31T12:00:00Z (a '+' is written %2B)"
    if not TIME.fullmatch(value):
        raise _bad("since", "is not a valid time", hint)
    try:
        return from_wall(instant(datetime.fromisoformat(value.upper())))
    except (ValueError, OverflowError) as error:
        raise _bad("since", "is not a valid time", hint) from error


def _number(value: str) -> int | None:
    return int(value) if value.isascii() and value.isdigit() and len(value) <= CURSOR_DIGITS_MAX else None


def _limit(value: str) -> int:
    number = _number(value)
    if number is None or not 1 <= number <= LIMIT_MAX:
        raise _bad("limit", "is out of range", f"a whole number from 1 to {LIMIT_MAX}")
    return number


def _cursor(value: str) -> int:
    number = _number(value)
    if number is None:
        raise _bad("cursor", "is not a valid cursor", "pass the 'next' value of the previous page")
    return number


def since_from(request: Request) -> Micros | None:
    """Parse the optional `since` parameter. Raises Malformed."""
    given = _known(request, ("since",))
    return _time(given["since"]) if "since" in given else None


def log_filter_from(request: Request) -> tuple[str, Micros | None]:
    """Parse the optional `contains` and `since` parameters. Raises Malformed."""
    given = _known(request, ("contains", "since"))
    contains = given.get("contains", "")
    if len(contains) > TEXT_MAX or problem_of_text(contains):
        raise _bad("contains", "is not valid text", f"at most {TEXT_MAX} characters")
    return contains, _time(given["since"]) if "since" in given else None


def log_parameters() -> dict[str, Any]:
    """Return the OpenAPI parameters for `log_filter_from`."""
    text = {"type": "string", "maxLength": TEXT_MAX, "pattern": TEXT_PATTERN}
    description = "Only lines with this text, in any case."
    contains = {"name": "contains", "in": "query", "required": False, "schema": text, "description": description}
    return {
        "parameters": [contains, *(each for each in query_parameters((), ())["parameters"] if each["name"] == "since")]
    }


def history_from(request: Request) -> tuple[Micros | None, int, str]:
    """Parse `since`, `limit` and `cursor`. Raises Malformed."""
    given = _known(request, ("since", "limit", "cursor"))
    since = _time(given["since"]) if "since" in given else None
    cursor = given.get("cursor", "")
    if "cursor" in given and not HISTORY_CURSOR.fullmatch(cursor):
        raise _bad("cursor", "is not a valid cursor", "pass the 'next' value of the previous page")
    return since, _limit(given["limit"]) if "limit" in given else 50, cursor


def reason_from(request: Request) -> str:
    """Parse the optional `reason` parameter. Raises Malformed."""
    given = _known(request, ("reason",)).get("reason", "")
    if len(given) > REASON_MAX or problem_of_text(given):
        raise _bad("reason", "is not valid text", f"at most {REASON_MAX} characters")
    return given


def hint_from(request: Request) -> str:
    """Parse the optional `source` parameter. Raises Malformed."""
    given = _known(request, ("source",))
    return _text("source", given["source"]) if "source" in given else ""


def hint_parameter(*, used: bool) -> dict[str, Any]:
    """Return the OpenAPI parameters for `hint_from`. Only a hint that is `used` has to be a valid name."""
    text: dict[str, Any] = {"type": "string", "pattern": NAME_PATTERN}
    description = "Name of the sender, if the payload does not identify it."
    if not used:
        text = {"type": "string", "pattern": TEXT_PATTERN.replace("*$", f"{{1,{TEXT_MAX}}}$")}
        description = "Accepted, but the name in the path takes precedence."
    return {
        "parameters": [{"name": "source", "in": "query", "required": False, "schema": text, "description": description}]
    }


def reason_parameter() -> dict[str, Any]:
    """Return the OpenAPI parameters for `reason_from`."""
    text = {"type": "string", "maxLength": REASON_MAX, "pattern": TEXT_PATTERN}
    return {"parameters": [{"name": "reason", "in": "query", "required": False, "schema": text, "description": "Why."}]}


def history_parameters() -> dict[str, Any]:
    """Return the OpenAPI parameters for `history_from`."""
    found = query_parameters((), ())
    for parameter in found["parameters"]:
        if parameter["name"] == "cursor":
            parameter["schema"] = {"type": "string", "pattern": f"^{HISTORY_CURSOR.pattern}$"}
    return found


def query_parameters(filters: Sequence[str], states: Sequence[str]) -> dict[str, Any]:
    """Return the OpenAPI parameters for `page_from`."""
    text = {"type": "string", "minLength": 1, "maxLength": TEXT_MAX, "pattern": TEXT_PATTERN}
    state = {"type": "string", "enum": list(states)}
    schemas: dict[str, tuple[dict[str, Any], str]] = {
        "target": (text, "Filter by target."),
        "kind": (text, "Filter by kind."),
        "state": (state, "Filter by state."),
        "status": (state, "The same as `state`."),
        "since": ({"type": "string", "format": "date-time"}, "Only at or after this time (RFC 3339 with a zone)."),
        "limit": ({"type": "integer", "minimum": 1, "maximum": LIMIT_MAX, "default": 50}, "Page size."),
        "cursor": (
            {"type": "integer", "minimum": 0, "maximum": 10**CURSOR_DIGITS_MAX - 1},
            "`next` of the previous page.",
        ),
    }
    wanted = (*filters, "since", "limit", "cursor")
    return {
        "parameters": [
            {
                "name": name,
                "in": "query",
                "required": False,
                "schema": schemas[name][0],
                "description": schemas[name][1],
            }
            for name in wanted
        ]
    }


CURSOR = re.compile(r"[A-Za-z0-9_\-]{1,4096}", re.ASCII)
LIMIT = re.compile(r"[1-9][0-9]{0,3}", re.ASCII)


def signal_page_from(request: Request) -> tuple[int | None, str]:
    """Parse `limit` (None for the default) and `cursor` ("" for the first page). Raises Malformed."""
    known_query(request, ("limit", "cursor"))
    given = dict(request.query_params)
    limit, cursor = given.get("limit"), given.get("cursor")
    if limit is not None and (not LIMIT.fullmatch(limit) or int(limit) > SAMPLES_MAX):
        raise _bad_signal_query("limit", "is out of range", f"a whole number from 1 to {SAMPLES_MAX}")
    if cursor is not None and not CURSOR.fullmatch(cursor):
        raise _bad_signal_query("cursor", "is not a valid cursor", "pass the 'next' value of the previous page")
    return None if limit is None else int(limit), cursor or ""


def _bad_signal_query(name: str, reason: str, hint: str) -> Malformed:
    return Malformed(f"query parameter {name!r} {reason}", [Problem(name, 0, reason)], hint=hint)


def signal_page_parameters() -> dict[str, Any]:
    """Return the OpenAPI parameters for `signal_page_from`."""
    limit = {"type": "integer", "minimum": 1, "maximum": SAMPLES_MAX}
    cursor = {"type": "string", "pattern": f"^{CURSOR.pattern}$"}
    return {
        "parameters": [
            {"name": "limit", "in": "query", "required": False, "schema": limit, "description": "Page size."},
            {
                "name": "cursor",
                "in": "query",
                "required": False,
                "schema": cursor,
                "description": "`next` of the previous page.",
            },
        ]
    }
