"""Live log tails of a service's replicas, redacted and limited like captured evidence.

Nothing is stored. Services on other hosts are refused.
"""

from __future__ import annotations

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.cluster import ClusterPeers
from fleetwarden.app.serializers import Item
from fleetwarden.controllers.observation.capture import LINES_MAX, CaptureCollector
from fleetwarden.domain.errors import NotFound, Refused
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.ports.configuration import ConfigurationSource

__all__ = ["ReplicaLogs"]


class ReplicaLogs:
    """Reads replica logs. `shared` identifies this host's services, and is None if all are local."""

    def __init__(
        self, configuration: ConfigurationSource, capturing: CaptureCollector, shared: ClusterPeers | None
    ) -> None:
        self._configuration = configuration
        self._capturing = capturing
        self._shared = shared

    def elsewhere(self, caller: Caller, name: str) -> str:
        """Return the address of the service's logs in the console of another host, or "" if there is none."""
        require(caller, Role.VIEWER)
        service = self._configuration.current().last_good_fleet.services.get(name)
        if service is None or self._shared is None or self._shared.configuration.is_here(service):
            return ""
        profile = self._shared.profile(service.host or "")
        return f"{profile.url.rstrip('/')}/services/{name}/logs" if profile is not None and profile.url else ""

    def of(self, caller: Caller, name: str, lines_max: int = LINES_MAX) -> Item:
        """Return `{service, instances: [{id, status, pid, version, started_at, ended, lines, cut}], problem?}`.

        Raises Forbidden, NotFound, Refused (another host, or no log support) or Retryable.
        """
        require(caller, Role.VIEWER)
        service = self._configuration.current().last_good_fleet.services.get(name)
        if service is None:
            raise NotFound(f"no service {name!r} in the registry")
        if self._shared is not None and not self._shared.configuration.is_here(service):
            there = self.elsewhere(caller, name)
            raise Refused(
                f"{name} runs on host {service.host}, and its logs are only available there",
                code="other_host",
                hint=f"open {there}"
                if there
                else "query the plane of that host; its FLEET_PUBLIC_URL would give a link",
            )
        body = self._capturing.last_lines(service, lines_max)
        captured = [instance for instance in body.get("instances", ()) if isinstance(instance, dict)]
        instances = [{**instance, "started_at": rfc3339(instance.get("started_at"))} for instance in captured]
        return {"problem": None, **body, "service": name, "instances": instances}
