"""Plugin discovery through package entry points.

An entry point is a factory without arguments. Only observers are enabled automatically. Actuators must be named in
FLEET_ACTUATOR, signal providers in FLEET_SIGNAL_PROVIDER, playbooks in FLEET_PLAYBOOKS and notifiers in `notify.yml`.
Load errors name the plugin and its package.
"""

from collections.abc import Sequence
from importlib.metadata import EntryPoint, entry_points
from typing import Any

import structlog

from fleetwarden.app.plugins.injection import Injected
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.ports.signals import SignalProvider
from fleetwarden.ports.system import Notifier

log = structlog.get_logger(__name__)
ACTUATORS = "fleetwarden.actuators"
OBSERVERS = "fleetwarden.observers"
SIGNAL_PROVIDERS = "fleetwarden.signal_providers"
NOTIFIERS = "fleetwarden.notifiers"
PLAYBOOKS = "fleetwarden.playbooks"
SUBSTRATES = "fleetwarden.substrates"
# Required attributes per group. Signal provider plugins also get the same validation as other providers.
GROUPS: dict[str, tuple[str, ...]] = {
    ACTUATORS: (
        "substrate",
        "kinds",
        "simulates",
        "lateness_s",
        "acknowledged_is_final",
        "refusal",
        "actuate",
        "deadline_s",
    ),
    OBSERVERS: ("name", "substrates", "observe"),
    SIGNAL_PROVIDERS: (),
    NOTIFIERS: ("name", "notify"),
    PLAYBOOKS: ("on", "playbook", "services"),
    SUBSTRATES: ("name", "capabilities", "parse", "validate", "check_count", "diagnose", "open"),
}


class Found:
    """An installed plugin: its name, package and entry point."""

    def __init__(self, group: str, name: str, package: str, point: EntryPoint) -> None:
        self.group, self.name, self.package = group, name, package
        self._point = point

    def make(self) -> Any:
        """Load and instantiate the plugin. Raises Misconfigured naming the package."""
        label = f"{self.group.removeprefix('fleetwarden.')} {self.name!r} of {self.package}"
        try:
            plugin = self._point.load()()
        except Exception as error:
            raise Misconfigured(
                f"{label} cannot be loaded: {type(error).__name__}: {error}",
                hint="correct or uninstall the package, then start again",
            ) from error
        missing = [attribute for attribute in GROUPS[self.group] if not hasattr(plugin, attribute)]
        if missing:
            raise Misconfigured(
                f"{label} cannot be used: it has no {', '.join(missing)}",
                hint="implement the protocol in fleetwarden.ports",
            )
        return plugin


def found(group: str) -> Sequence[Found]:
    """List a group's plugins by name, without importing them. For duplicate names, the first package wins."""
    points = entry_points(group=group)
    every = [
        Found(group, point.name, point.dist.name if point.dist else "an unknown package", point) for point in points
    ]
    by_name: dict[str, Found] = {}
    for plugin in sorted(every, key=lambda candidate: (candidate.name, candidate.package)):
        if plugin.name in by_name:
            log.warning(
                "two packages provide a plug-in with the same name", part=plugin.name, used=by_name[plugin.name].package
            )
        by_name.setdefault(plugin.name, plugin)
    return list(by_name.values())


def installed(group: str) -> tuple[str, ...]:
    """Return the names of a group's plugins."""
    return tuple(plugin.name for plugin in found(group))


def load(group: str, name: str) -> Any:
    """Load a plugin by name. Raises Misconfigured if it is missing or invalid."""
    for plugin in found(group):
        if plugin.name == name:
            return plugin.make()
    known = ", ".join(installed(group)) or "none"
    raise Misconfigured(
        f"no installed package provides {name!r} in {group} (installed: {known})",
        hint="pip install the package that has it, or correct the name",
    )


def notifier(name: str) -> Notifier:
    """The installed notifier of that name.  Raises Misconfigured."""
    plugin: Notifier = load(NOTIFIERS, name)
    return plugin


def signal_provider(name: str | None) -> SignalProvider | None:
    """Load the installed signal provider of that name, or return None for no name. Raises Misconfigured."""
    if name is None:
        return None
    plugin: SignalProvider = load(SIGNAL_PROVIDERS, name)
    return plugin


def with_installed(put: Injected, chosen: Sequence[str]) -> tuple[Injected, tuple[str, ...]]:
    """Add the chosen actuator plugins and all observer plugins to the injected parts, and return any warnings.

    Injected parts take precedence. An observer that fails to load is a warning and leaves its services unobserved; a
    chosen actuator that fails raises Misconfigured.
    """
    for plugin in found(ACTUATORS):
        if plugin.name in chosen:
            actuator = plugin.make()
            put.actuators.setdefault(actuator.substrate, actuator)
    known, warnings = {injected.name for injected in put.observers}, list[str]()
    for plugin in found(OBSERVERS):
        try:
            observer = plugin.make()
        except FleetError as error:
            warnings.append(str(error))
            continue
        if observer.name not in known:
            put.observers.append(observer)
    return put, tuple(warnings)
