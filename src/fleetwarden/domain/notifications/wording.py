"""How a notice names an action. A notice leads with its service and ends with its record ids."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from fleetwarden.domain.actions import ActionRequest, Kind

__all__ = ["headline", "noun"]

_NOUNS: Final[Mapping[str, str]] = {
    Kind.RESTART: "the restart",
    Kind.SCALE: "scaling",
    Kind.STOP: "the stop",
    Kind.START: "the start",
    Kind.DEPLOY: "the deploy",
    Kind.ROLLBACK: "the rollback",
}


def noun(kind: str) -> str:
    return _NOUNS.get(kind, kind)


def headline(request: ActionRequest) -> str:
    """The subject of a sentence about a request: `shop: the rollback to 1.1`, `web: scaling to 3`."""
    kind, params = request.kind, request.params
    text = f"{request.target}: {noun(kind)}"
    if kind == Kind.SCALE and "replicas" in params:
        return f"{text} to {params['replicas']}"
    if kind in (Kind.DEPLOY, Kind.ROLLBACK) and params.get("version"):
        text = f"{text} {'of' if kind == Kind.DEPLOY else 'to'} {params['version']}"
        names = [each["name"] for each in request.application["members"]] if request.application else []
        return f"{text} with {', '.join(names[1:])}" if kind == Kind.DEPLOY and names[:1] == [request.target] else text
    if kind == Kind.RESTART and params.get("replica") is not None:
        return f"{text} of replica {params['replica']}"
    return text
