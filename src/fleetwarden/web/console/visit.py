"""One person's request for a page, with the reads that several parts of a page share."""

import re
from collections.abc import Iterable, Mapping
from datetime import UTC, tzinfo
from functools import cached_property
from typing import Any

from fleetwarden.app.auth.identity import Caller, Role
from fleetwarden.app.auth.voting import grant_refusal
from fleetwarden.app.responses import core
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.web.api.context import ServedPlane

type Values = dict[str, Any]


class Visit:
    """One person's request for a page, with the reads that several parts of the page share.

    `query` includes the path parameters. `names` has the short version names of the services that `learn_names` was
    given. Roles only decide what is offered: each operation checks them again.
    """

    def __init__(self, plane: ServedPlane, caller: Caller, query: Mapping[str, str], zone: tzinfo = UTC) -> None:
        self.plane = plane
        self.caller = caller
        self.query = query
        self.zone = zone
        self.names: dict[str, str] = {}

    @cached_property
    def status(self) -> core.Status:
        return self.plane.fleet.plane_status(self.caller)

    @cached_property
    def breakers(self) -> list[Values]:
        return list(self.plane.components.storms.status(self.caller)["open"])

    @cached_property
    def pending(self) -> dict[str, Values]:
        """The pending approvals by short id, oldest first.

        An approval's `refusal` says why the caller cannot grant it, or is None.
        """
        own, found = self.status["policy"]["allow_self_approval"], {}
        approvals = self.plane.fleet.pending_approvals(self.caller) if self.status["approvals_waiting"] else ()
        for approval, group in approvals:
            may = self.caller.may(Role.APPROVER, group)
            refusal = grant_refusal(self.caller, approval, allow_self_approval=own)
            found[approval["short_id"]] = {
                **approval,
                "may_reject": may,
                "refusal": refusal if may else missing_role(Role.APPROVER, group),
            }
        return found

    def learn_names(self, services: Iterable[str | None]) -> None:
        self.names |= self.plane.versions.names(self.caller, set(filter(None, services)))

    def may_operate(self, service: str) -> bool:
        return self.caller.may(Role.OPERATOR, self.plane.fleet.group_of(service))

    def text(self, name: str) -> str:
        return self.query.get(name, "").strip()

    def number(self, name: str) -> int:
        return whole_number(self.query, name)


def whole_number(fields: Mapping[str, str], name: str) -> int:
    """The field's value, or 0 if it is absent. Raises Misconfigured."""
    text = fields.get(name) or "0"
    if not re.fullmatch(r"[0-9]{1,18}", text):
        raise Misconfigured(f"invalid {name}: {text[:40]!r}; expected a whole number")
    return int(text)


def missing_role(role: Role, group: str | None) -> str:
    limited = group and role is not Role.ADMIN
    return f"it needs the role {role.value}" + (f" for group {group}" if limited else "")
