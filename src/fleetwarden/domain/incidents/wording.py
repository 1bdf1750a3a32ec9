"""The sentences about an incident that notifications, the CLI and the console share."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import pairwise

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.images import abbreviated
from fleetwarden.domain.incidents.model import Incident

__all__ = ["action_phrase", "clipped", "impact", "listed", "prose", "sentence"]

_NAMED_MAX = 5
_OPENING = re.compile(r"(?:an?|another|by|its?|no|nothing|only|replacing|that|the|these|this|to|waiting) ")
_ENDS_IN_COMMAND = re.compile(r"(?::|\brun|\bsee) (?:fleetwarden|docker|kubectl) [^;)]*$")


def sentence(text: str) -> str:
    """One line that ends in a full stop."""
    line = " ".join(text.split())
    return line if not line or line[-1] in ".…?" else f"{line}."


def prose(*clauses: str) -> str:
    """Each distinct clause as a sentence, without a final full stop. Names keep their case, and commands their end."""
    kept = list(dict.fromkeys(filter(None, clauses)))
    text = "".join(kept[:1])
    for before, clause in pairwise(kept):
        if _ENDS_IN_COMMAND.search(before):
            text += f"; {clause}"
        else:
            text = f"{sentence(text)} {clause[0].upper() if _OPENING.match(clause) else clause[0]}{clause[1:]}"
    return text


def clipped(text: str, characters_max: int) -> str:
    """One line, cut between words."""
    line = abbreviated(" ".join(text.replace("\0", "").split()))
    return line if len(line) <= characters_max else f"{line[:characters_max].rsplit(' ', 1)[0]} …"


def listed(names: Sequence[str], count: int = 0) -> str:
    """`a, b and 8 more`. `count` is the total, if there are more than the names."""
    count = max(count, len(names))
    if count > _NAMED_MAX:
        return f"{', '.join(names[: _NAMED_MAX - 2])} and {count - len(names[: _NAMED_MAX - 2])} more"
    return " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))


def action_phrase(kind: str, params: Mapping[str, JsonValue]) -> str:
    """`rollback to 1.1`, `restart of replica 0`."""
    version, replicas, replica = params.get("version"), params.get("replicas"), params.get("replica")
    if kind == Kind.ROLLBACK:
        return f"rollback to {abbreviated(str(version))}" if version else "rollback"
    if kind == Kind.DEPLOY and version:
        return f"deploy of {abbreviated(str(version))}"
    if kind == Kind.SCALE:
        return "scaling" if replicas is None else f"scaling to {replicas}"
    name = kind.removesuffix("_service").replace("_", " ")
    return name if replica is None else f"{name} of replica {replica}"


def impact(incident: Incident) -> str:
    """The services that fail, or that failed."""
    current = [each for each in incident.services if each.failing]
    if not incident.failing:
        return f"Affected: {listed([each.name for each in incident.services], incident.affected)}" * bool(
            incident.services
        )
    if incident.failing == 1 and current:
        return f"{current[0].name}: {current[0].ready} of {current[0].total} ready"
    names = listed([each.name for each in current], incident.failing)
    return f"{incident.failing} services are failing: {names}"
