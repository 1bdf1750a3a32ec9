"""The only record of paused updates and skipped versions. It outlives a service's removal, as by `compose down`."""

from __future__ import annotations

import msgspec

from fleetwarden.domain.actions import ActionRequest, Kind, Source
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.rollouts.applications import application_of
from fleetwarden.domain.updates.choices import Choices
from fleetwarden.ports.stores import Tx

__all__ = ["all_choices", "objection_to", "put_choices"]

_FACT = "update_choices"


def all_choices(tx: Tx) -> dict[str, Choices]:
    """Return the choices by service, for the services that have any."""
    return msgspec.convert(tx.facts.get(_FACT) or {}, dict[str, Choices])


def put_choices(tx: Tx, service: str, choices: Choices) -> None:
    """Store one service's choices. The transaction must hold the admission lock."""
    stored = all_choices(tx) | {service: choices}
    tx.facts.put(_FACT, msgspec.to_builtins({name: each for name, each in stored.items() if each != Choices()}))


def objection_to(tx: Tx, request: ActionRequest) -> str | None:
    """Return why a person's choice stops an update that has not begun, or None.

    Once the first member of an application has begun, the others follow, since stopping would split the application.
    """
    if request.source != Source.FOLLOW or request.kind != Kind.DEPLOY:
        return None
    versions, application = {request.target: str(request.params.get("version", ""))}, application_of(request)
    if application is not None:
        if application.names[0] != request.target:
            return None
        versions = {each.name: each.version for each in application.members}
    for name, choices in all_choices(tx).items():
        if name not in versions:
            continue
        if choices.paused_by:
            return f"{choices.paused_by} paused the updates of {name}"
        for skip in choices.skips:
            if skip.digest == digest_in(versions[name]):
                return f"{skip.by} skipped this version of {name}"
    return None
