"""Follow configuration reloads: store each good version, and notify once when a file or an entry is rejected."""

from __future__ import annotations

from fleetwarden.controllers.state.config_snapshots import remember_policy, remember_registry
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

__all__ = ["CADENCE", "ConfigurationMonitor"]

CADENCE = "configuration_monitor"


class ConfigurationMonitor:
    """Runs on every plane, because each reads its own copy of the files."""

    def __init__(self, store: Store, source: ConfigurationSource, registry_path: str) -> None:
        self._registry_path = registry_path
        self._store = store
        self._source = source
        self._handled: Configuration | None = None

    def run(self) -> None:
        """Raises StoreUnavailable; the next pass then tries again."""
        current = self._source.current()
        if current is self._handled:
            return
        notified = set() if self._handled is None else _rejections(self._handled)

        def write(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)  # decisions write the same rows
            remember_policy(tx, current)
            remember_registry(tx, current, self._registry_path)
            for severity, subject, summary in sorted(_rejections(current) - notified):
                tx.journal.write(
                    topic="notice", actor="plane", subject=subject, severity=severity, summary=summary[:1000]
                )

        self._store.transact("configuration", write)
        self._handled = current


def _rejections(configuration: Configuration) -> set[tuple[str, str, str]]:
    """Severity, subject and summary: one for each kind of rejection, however many entries it affects."""
    fleet, found = configuration.fleet, set()
    if configuration.policy_problems:
        found.add(("error", "policy", f"using the last good policy: {configuration.policy_problems[0]}"))
    if fleet.error:
        found.add(("critical", "registry", f"repairs and scaling are suspended: {fleet.error}"))
    elif fleet.outdated:
        found.add(("error", "registry", f"using the last good registry: {fleet.problems[0]}"))
    elif fleet.problems:
        found.add(("error", "registry", f"entries of the registry are rejected, first: {fleet.problems[0]}"))
    if invalid := sorted(name for name, service in fleet.services.items() if service.scaling_error is not None):
        found.add(("error", "registry", f"invalid scaling block, so no autoscaling (see status): {', '.join(invalid)}"))
    return found
