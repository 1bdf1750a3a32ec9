"""Freeze scopes: the whole fleet, a group, an action kind or a service.

An unknown scope covers everything, so a freeze written by a newer release is never ignored.
"""

from __future__ import annotations

__all__ = ["SCOPES", "covers", "covers_service", "describe_freeze"]

SCOPES = ("all", "group", "kind", "service")


def covers(scope: str, value: str, *, kind: str, target: str, group: str) -> bool:
    """Whether a freeze of this scope blocks the action."""
    if scope == "kind":
        return value == kind
    return covers_service(scope, value, service=target, group=group)


def covers_service(scope: str, value: str, *, service: str, group: str) -> bool:
    """Whether the freeze blocks any action on the service. A freeze of a kind always does."""
    if scope == "group":
        return value == group
    if scope == "service":
        return value == service
    return True


def describe_freeze(scope: str, value: str) -> str:
    """For a sentence: `the fleet`, `group web`, `deploy_service everywhere`, `service db`."""
    if scope == "kind":
        return f"{value} everywhere"
    return f"{scope} {value}" if scope in ("group", "service") else "the fleet"
