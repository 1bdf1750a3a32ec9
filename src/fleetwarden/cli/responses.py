"""Tells a plane's responses from those of another JSON server, which must never pass for a success.

Released planes do not identify themselves, so a response is recognised by fields that every release sends.
"""

from __future__ import annotations

import json
import re
from typing import Any, NoReturn

from fleetwarden.domain.errors import FleetError

__all__ = ["NotAPlane", "decoded", "required_fields", "verify"]

_PAGE = {"items": list, "next": int | str | None}
_RECORD = {"id": str, "at": str | None}
_FIELDS: dict[str, dict[str, Any]] = {  # by method and path; the first match wins
    r"GET /status": {"services": list, "services_total": int},
    r"GET /health": {"status": str},
    r"GET /doctor": {"findings": list, "errors": int},
    r"GET /incidents/.+": {"id": str, "timeline": list},
    r"\w+ /updates(/check)?": {"items": list, "checking": bool},
    r"\w+ /services/[^/]+/snapshots.*": {"service": str, "items": list},
    r"GET /plan": {"steps": list, "at_rest": dict},
    r"GET /policy": {"rules": list, "digest": str},
    r"\w+ /policy/suggestions": {"running": bool, "report": dict | None},
    r"GET /playbooks": {"items": list, "problems": list},
    r"GET /notify": {"targets": list, "routes": list},
    r"GET /ledger/texts/.+": {"digest": str, "body": str},
    r"\w+ /freeze": {"frozen": bool, "freezes": list},
    r"\w+ /storm(/clear)?": {"open": list, "cleared_at": str | None},
    r"POST /actions": {"decision": str, "decision_id": str},
    r"POST /approvals/.+": {"job_id": str, "outcome": str},
    r"POST /(events(/.+)?|signals)": {"accepted": int},
    r"POST /notify/test": {"target": str, "delivered": bool},
    r"POST /shutdown": {"ending": bool},
    r"POST /services/.+/quarantine/clear": {"items": list},
    r"POST /services/.+": {"service": str, "message": str},
    r"GET /services/.+/explain": {"service": str, "verdict": str},
    r"GET /services/.+/history": {"service": str, "items": list},
    r"GET /services/.+/logs": {"service": str, "instances": list},
    r"GET /services/.+/rollout": {"service": str, "state": str},
    r"GET /services/.+/shadow": {"service": str, "runs": int},
    r"GET /services/.+/versions": {"service": str, "history": list},
    r"GET /services/[^/]+": {**_RECORD, "instances": list},
    r"\w+ /services/.+/override": {**_RECORD, "target": str},
    r"(POST|DELETE) /tokens.*": {**_RECORD, "roles": list},
    r"GET /(\w+|ledger/export)|POST /epochs/release": _PAGE,
}


class NotAPlane(FleetError):
    """Another kind of server responded."""

    def __init__(self, url: str, reason: str) -> None:
        super().__init__(
            f"the server at {url} is not a fleetwarden plane ({reason})",
            hint="check --url or FLEET_URL; redirects are not followed",
        )


def decoded(content: bytes, url: str) -> Any:
    """Decode JSON, or return None.  Reading a field that an object lacks raises NotAPlane."""

    class Fields(dict[str, Any]):
        def __missing__(self, name: str) -> NoReturn:
            raise NotAPlane(url, f"or one of another version: its response has no field {name!r}")

    try:
        return json.loads(content, object_hook=Fields)
    except (ValueError, RecursionError):
        return None


def required_fields(method: str, path: str) -> dict[str, Any]:
    """The fields of a route's response, with their types.  `path` is below the API's prefix."""
    return next((fields for route, fields in _FIELDS.items() if re.fullmatch(route, f"{method} {path}")), _RECORD)


def verify(url: str, method: str, path: str, status: int, body: Any) -> None:
    """Raise NotAPlane unless a plane could have sent this successful response."""
    if 300 <= status < 400 or not isinstance(body, dict):
        raise NotAPlane(url, f"status {status}, {'not JSON' if body is None else 'unexpected response'}")
    for name, kind in required_fields(method, path).items():
        if name not in body or not isinstance(body[name], kind):
            raise NotAPlane(url, f"status {status}, no valid field {name!r}")
    items = body.get("items", ())
    if not isinstance(items, list | tuple) or not all(isinstance(item, dict) and item for item in items):
        raise NotAPlane(url, f"status {status}, its items are not records")
