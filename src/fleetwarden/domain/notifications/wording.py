"""How a notice names an action. A notice leads with its service and ends with its record ids."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind
from fleetwarden.domain.images import with_image_id

__all__ = ["approval_request", "headline", "noun"]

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
        version = with_image_id(str(params["version"]), str(params.get("definition", "")))
        text = f"{text} {'of' if kind == Kind.DEPLOY else 'to'} {version}"
        names = [each["name"] for each in request.application["members"]] if request.application else []
        return f"{text} with {', '.join(names[1:])}" if kind == Kind.DEPLOY and names[:1] == [request.target] else text
    if kind == Kind.RESTART and params.get("replica") is not None:
        return f"{text} of replica {params['replica']}"
    return text


def approval_request(approval: ActionApproval, risk: str) -> tuple[str, str]:
    """A sentence with one reason, and the action's purpose if a risk or a limit has taken its place there."""
    request = approval.request
    by_tier = approval.reason.endswith(": approve or reject it")  # which the sentence says already
    obstacle = risk if by_tier else approval.reason
    reason = obstacle.removeprefix("it always requires approval: ") or request.reason
    summary = f"{headline(request)} waits for approval: {reason}".removesuffix(": ")
    return summary, "" if request.reason in reason else request.reason
