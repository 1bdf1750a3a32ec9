"""Process-wide dependency injection, applied when a plane is built.

The `Plane` constructor is the primary interface. These setters serve deployments that start through the command line.
"""

import time
from threading import Lock

import structlog

from fleetwarden.adapters.notifications.log import JournalNotifier
from fleetwarden.adapters.signal_sources.sequential import as_provider
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.ports.actuation import FleetActuator
from fleetwarden.ports.drain import DrainProvider
from fleetwarden.ports.observation import FleetObserver
from fleetwarden.ports.signals import ScalingSignalProvider, SignalProvider
from fleetwarden.ports.system import Notice, Notifier

log = structlog.get_logger(__name__)


class Injected:
    """The injected parts.

    Without a signal provider the settings apply; without a notifier, notices are only journalled.
    """

    def __init__(self) -> None:
        self.actuators: dict[str, FleetActuator] = {}
        self.observers: list[FleetObserver] = []
        self.notifier: Notifier | None = None
        self.signals: ScalingSignalProvider | None = None
        self.drain_provider: DrainProvider | None = None


_lock = Lock()
_set = Injected()


def set_fleet_actuator(actuator: FleetActuator) -> None:
    """Use `actuator` for services of its `substrate` ("" for those without a substrate block).

    It replaces the built-in one and is enabled regardless of FLEET_ACTUATOR. Raises Misconfigured if it does not
    implement the port.
    """
    _require_attributes(
        actuator,
        ("substrate", "kinds", "simulates", "lateness_s", "acknowledged_is_final", "refusal", "actuate", "deadline_s"),
    )
    with _lock:
        _set.actuators[actuator.substrate] = actuator


def set_fleet_observer(observer: FleetObserver) -> None:
    """Add an observer for services of its `substrates`. If several report a service, the freshest result wins.

    Raises Misconfigured if it does not implement the port.
    """
    _require_attributes(observer, ("name", "substrates", "observe"))
    with _lock:
        _set.observers = [existing for existing in _set.observers if existing.name != observer.name] + [observer]


def set_drain_provider(provider: DrainProvider) -> None:
    """Require evidence from `provider` before each reduction.  Raises Misconfigured if it lacks part of the port."""
    _require_attributes(provider, ("evidence",))
    with _lock:
        _set.drain_provider = provider


def set_default_notifier(notifier: Notifier) -> None:
    """Send notices to `notifier` as well as the journal. Raises Misconfigured if it does not implement the port."""
    _require_attributes(notifier, ("name", "notify"))
    with _lock:
        _set.notifier = notifier


def send_notification(notice: Notice) -> bool:
    """Send a custom notice through the injected notifier, or else to the log.

    Returns whether it was delivered; an exception counts as undelivered. Nothing is written to the store.
    """
    notifier = injected().notifier or JournalNotifier()
    try:
        return bool(notifier.notify(notice))
    except Exception:  # may be third-party code
        log.exception("notifier failed", notifier=notifier.name)
        return False


def set_scaling_signal_provider(provider: SignalProvider) -> None:
    """Read scaling signals from `provider` alone, whatever signals.yml and the settings name.

    One without the bulk call is read pair by pair, if it is marked as trusted in this process.  Raises Misconfigured
    if it is not, or lacks part of the port.
    """
    found = as_provider(provider, time.monotonic)
    with _lock:
        _set.signals = found


def injected() -> Injected:
    """Return a copy of the injected parts."""
    with _lock:
        copy = Injected()
        copy.actuators, copy.observers, copy.notifier = dict(_set.actuators), list(_set.observers), _set.notifier
        copy.signals, copy.drain_provider = _set.signals, _set.drain_provider
        return copy


def readable(signals: SignalProvider | None) -> ScalingSignalProvider | None:
    """Return the given provider in bulk form, or else the injected one.

    Called before a plane opens anything. Raises Misconfigured.
    """
    return injected().signals if signals is None else as_provider(signals, time.monotonic)


def reset() -> None:
    """Clear all injected parts. Existing planes are unaffected."""
    with _lock:
        _set.actuators.clear()
        _set.observers.clear()
        _set.notifier = None
        _set.signals = None
        _set.drain_provider = None


def _require_attributes(part: object, names: tuple[str, ...]) -> None:
    missing = [name for name in names if not hasattr(part, name)]
    if missing:
        raise Misconfigured(
            f"{type(part).__name__} cannot be used: it has no {', '.join(missing)}",
            hint="implement the protocol in fleetwarden.ports",
        )
