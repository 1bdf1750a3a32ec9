"""The tools of the MCP server. Their docstrings are the descriptions that an assistant reads."""

import math
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import timedelta
from typing import Annotated, Any, Literal, Protocol
from urllib.parse import quote

from mcp.server.mcpserver.exceptions import ToolError
from pydantic import Field

from fleetwarden.domain.actions import FOR_S
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.parsing.durations import parse_duration
from fleetwarden.mcp_server import briefs
from fleetwarden.mcp_server.size import Json, fitted, fitted_page, shortened
from fleetwarden.wording.times import parsed

SCALE_FOR_S = 3600  # the default duration of a scale of an autoscaled service
ERROR_MAX = 2000  # characters
DEPENDENCIES_MAX = 10
RELEASES_EXPLAINED, LINES_EXPLAINED = 3, 12
Topic = Literal["approvals", "decisions", "actions", "events", "watches"]
Action = Literal["restart", "start", "stop", "scale", "deploy", "rollback"]
Limit = Annotated[int, Field(ge=1, le=100)]


class Api(Protocol):
    """A client of the plane's HTTP API."""

    def get(self, path: str, query: Mapping[str, object] | None = None) -> Any: ...

    def post(self, path: str, body: Mapping[str, object]) -> Any: ...


class Tools:
    """Every reply is passed through `fitted` or `fitted_page`."""

    def __init__(self, connect: Callable[[], Api]) -> None:
        self._connect = connect

    def fleet_status(self, name_contains: str = "") -> Json:
        """What is wrong now: failing, alerting and overloaded services, open incidents, recent releases and freezes."""
        status = self._get("status")
        services = [each for each in status["services"] if name_contains in each["name"]]
        incidents = self._get("incidents", state="open")["items"]
        return fitted(briefs.fleet(status, services, [each for each in incidents if name_contains in each["service"]]))

    def explain_service(self, service: str) -> Json:
        """Diagnose a service: its problem, alerts, dependencies, load, latest releases with their changes, and last
        output, and what the plane does about it or waits for."""
        item = self._get("services", service)
        dependencies = []
        for name in item["depends_on"][:DEPENDENCIES_MAX]:
            with suppress(ToolError):  # its entry is invalid, which the service's own reason says
                dependencies.append(self._get("services", name))
        incidents = self._get("incidents", state="open")["items"]
        releases = self._releases(service, item.get("version_names", {}), RELEASES_EXPLAINED)
        try:
            output = briefs.output(self._get("services", service, "logs"), LINES_EXPLAINED)
        except ToolError as error:
            output = {"problem": str(error), "replicas": []}
        return fitted(
            {
                **briefs.explanation(item, self._get("services", service, "explain"), dependencies),
                "incidents": [briefs.incident(each) for each in incidents if each["service"] == service],
                **releases,
                "output": output["replicas"][:1] or output["problem"],
            }
        )

    def service_logs(self, service: str, contains: str = "", since: str = "", lines: Limit = 40) -> Json:
        """The last lines of each replica, with secrets masked. Equal lines appear once, with their count.

        `contains` (plain text, in any case) and `since` (such as 15m, or an RFC 3339 time) search the last 5,000 lines.
        """
        logs = self._get("services", service, "logs", contains=contains or None, since=self._time(service, since))
        return fitted(briefs.output(logs, lines))

    def service_versions(self, service: str, limit: Limit = 10) -> Json:
        """What changed: the releases by any tool, newest first, each with its time, its tool and its difference to the
        one before. `known` are the versions that a deploy or rollback can name."""
        versions = self._get("services", service, "versions")
        return fitted(
            {
                **briefs.picked(versions, "note", "declared", "running"),
                **self._releases(service, versions.get("version_names", {}), limit),
                "known": [each["version"] + " (irreversible)" * each["irreversible"] for each in versions["known"]],
            }
        )

    def list_incidents(
        self, state: Literal["open", "resolved"] | None = "open", limit: Limit = 20, cursor: int | None = None
    ) -> Json:
        """Incidents, newest first, each with its cause and next steps. A null state lists all."""
        return fitted_page(
            lambda size: self._get("incidents", state=state, limit=size, cursor=cursor), briefs.incident, limit
        )

    def get_incident(self, incident: str) -> Json:
        """One incident, such as INC-3, with the failing replica's last output and warning events, and its timeline."""
        return fitted(briefs.incident_detail(self._get("incidents", incident)))

    def list_records(
        self, topic: Topic, service: str | None = None, limit: Limit = 20, cursor: int | None = None
    ) -> Json:
        """Records in short, newest first. Events are alerts. Pass `next` as the cursor for older ones."""
        return fitted_page(
            lambda size: self._get(topic, target=service, limit=size, cursor=cursor),
            lambda each: briefs.picked(each, *briefs.RECORD_FIELDS[topic]),
            limit,
        )

    def get_record(self, topic: Topic, record: str) -> Json:
        """One record with all its fields, by its id, such as D-7."""
        return fitted(self._get(topic, record))

    def get_policy(self) -> Json:
        """The policy in force."""
        return fitted(self._get("policy"))

    def preview_action(
        self,
        action: Action,
        service: str,
        replicas: int | None = None,
        version: str | None = None,
        duration: str | None = None,
    ) -> Json:
        """The verdict, the impact and the lasting effect that propose_action would have. Nothing is proposed."""
        return fitted(self._post("/actions/preview", self._action(action, service, replicas, version, duration)))

    def propose_action(
        self,
        action: Action,
        service: str,
        reason: str,
        replicas: int | None = None,
        version: str | None = None,
        duration: str | None = None,
        idempotency_key: str | None = None,
    ) -> Json:
        """Submit an action to the policy. Reuse the key for a retry.

        A deploy needs a version. A rollback without one returns to the last good release. A scale needs replicas; it
        stops autoscaling for `duration`, such as 30m, by default 1h.
        """
        body = self._action(action, service, replicas, version, duration)
        proposed = self._post("/actions", {**body, "reason": reason, "idempotency_key": idempotency_key})
        fields = ("decision", "reason", "impact", "effect", "lasts", "decision_id", "approval_id", "action_id")
        return fitted(briefs.picked(proposed, *fields, "dry_run"))

    def _action(
        self, action: Action, service: str, replicas: int | None, version: str | None, duration: str | None
    ) -> Json:
        if duration is not None and action != "scale":
            raise ToolError(f"a {action} takes no duration; only a scale does")
        for_s = None if duration is None else math.ceil(_seconds("duration", duration))
        if for_s is None and action == "scale" and _would_stop_autoscaling(self._get("services", service)):
            for_s = SCALE_FOR_S
        given = {"replicas": replicas, "version": version, FOR_S: for_s}
        params = {name: value for name, value in given.items() if value is not None}
        return {"kind": f"{action}_service", "target": service, "params": params}

    def _releases(self, service: str, names: Mapping[str, str], limit: int) -> Json:
        found = self._get("services", service, "releases")
        return {
            "gitops": found["synced_by"] and f"{found['synced_by']} owns it, so only a change in Git will last",
            "releases": [briefs.release(each, names) for each in found["items"][:limit]],
        }

    def _time(self, service: str, since: str) -> str | None:
        """Return `since` as a time. A duration counts back from the plane's time, since this clock may differ."""
        if not since or parsed(since) is not None:
            return since or None
        now = parsed(self._get("services", service)["at"])
        assert now is not None
        try:
            return (now - timedelta(seconds=_seconds("since", since))).isoformat()
        except OverflowError as error:
            raise ToolError(f"invalid since: {since[:40]!r} is too long ago") from error

    @contextmanager
    def _api(self) -> Iterator[Api]:
        try:
            yield self._connect()
        except FleetError as error:
            raise ToolError(shortened(str(error), ERROR_MAX)) from error

    def _get(self, *segments: str, **query: object) -> Json:
        with self._api() as api:
            return dict(api.get("".join(f"/{quote(segment, safe='')}" for segment in segments), query))

    def _post(self, path: str, body: Json) -> Json:
        with self._api() as api:
            return dict(api.post(path, body))


def _would_stop_autoscaling(service: Json) -> bool:
    """Whether the service is autoscaled, and no override without an expiry has stopped that already."""
    override = service["overrides"]
    return service["controller_mode"] == "native" and (override is None or override["until"] is not None)


def _seconds(name: str, text: str) -> float:
    if not (seconds := parse_duration(text.strip())):
        raise ToolError(f"invalid {name}: {text[:40]!r}; expected a number and a unit, such as 90s, 15m or 2h")
    return seconds
