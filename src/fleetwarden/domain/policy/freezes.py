"""Freeze scopes: the whole fleet, a group, an action kind or a service.

An unknown scope covers everything, so a freeze written by a newer release is never ignored.
"""

import shlex

from fleetwarden.domain.actions import KNOWN_KINDS
from fleetwarden.domain.identifiers import show_id
from fleetwarden.domain.next_steps import Verb, command_of

SCOPES = ("all", "group", "kind", "service")
_BUILT_IN = {name: kind.value for kind in KNOWN_KINDS for name in (kind.value, kind.value.removesuffix("_service"))}


def built_in_kind(name: str) -> str:
    """The built-in kind that a name such as `stop` or `Deploy` means, or ""."""
    return _BUILT_IN.get(name.lower(), "")


def covers(scope: str, value: str, *, kind: str, target: str, group: str) -> bool:
    """Whether a freeze of this scope blocks the action."""
    if scope == "kind":
        return kind in (value, built_in_kind(value))
    return covers_service(scope, value, service=target, group=group)


def same_scope(scope: str, value: str, other_scope: str, other_value: str) -> bool:
    """Whether two freezes have the same scope, however each spells a built-in kind."""
    if scope == other_scope == "kind":
        return (built_in_kind(value) or value) == (built_in_kind(other_value) or other_value)
    return (scope, value) == (other_scope, other_value)


def covers_service(scope: str, value: str, *, service: str, group: str) -> bool:
    """Whether the freeze blocks any action on the service. A freeze of a kind always does."""
    if scope == "group":
        return value == group
    if scope == "service":
        return value == service
    return True


def describe_freeze(scope: str, value: str) -> str:
    """Describe a freeze's scope: `the fleet`, `group web`, `deploy_service everywhere` or `service db`."""
    if scope == "kind":
        return f"{value} everywhere"
    return f"{scope} {value}" if scope in ("group", "service") else "the fleet"


def lift_command(seq: int, owner: str, scope: str, value: str) -> str:
    """The command that lifts a freeze. The CLI's default token is `admin`, and needs no id for its own freezes."""
    if owner != "admin":
        return command_of(Verb.LIFT_ONE_FREEZE, ref=show_id("F", seq))
    return command_of(Verb.LIFT_ONE_FREEZE, ref=f"--{scope} {shlex.quote(value)}" if value else "")
