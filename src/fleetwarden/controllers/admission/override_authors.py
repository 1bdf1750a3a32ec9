"""The caller who set a service's override, so that its actions are judged as that caller's when they run.

Policy may change while they wait. An override that pins a proposal has no author here, as its action is decided.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec
from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest, Source
from fleetwarden.domain.fleet import Presence, Service
from fleetwarden.domain.policy.commands import Command, Pin
from fleetwarden.domain.records import Record
from fleetwarden.ports.stores import Tx

__all__ = ["Author", "record_author", "requested_by_author"]


class Author(Record):
    """`effects` are the commands that were judged when the override was set."""

    override: str
    person: str
    token: str
    teams: tuple[str, ...]
    aliases: tuple[str, ...]
    effects: tuple[Command, ...]


def record_author(tx: Tx, service: str, author: Author) -> None:
    tx.facts.put(_fact(service), msgspec.to_builtins(author))


def requested_by_author(
    tx: Tx, service: Service, request: ActionRequest, implied: Sequence[ActionRequest]
) -> Iterator[tuple[Command, ActionRequest]]:
    """Each effect of the service's override that the reconciler's request has, with that request as the author's."""
    rebooted = request.evidence.facts.get("presence") == Presence.NOT_SINCE_BOOT and request.direction == "up"
    if not service.override or request.source != Source.RECONCILER or rebooted:
        return
    author = msgspec.convert(tx.facts.get(_fact(service.name)), Author | None)
    if author is None or (author.override, author.person) != (service.override, request.requested_by):
        return
    for each in (request, *implied):
        own = replace(each, source=Source.OPERATOR, token=author.token, teams=author.teams, aliases=author.aliases)
        for effect in author.effects:
            if (effect.kind, effect.direction) == (each.kind, each.direction):
                yield replace(effect, pin=Pin.APPLY), own


def _fact(service: str) -> str:
    return f"override_author:{service}"
