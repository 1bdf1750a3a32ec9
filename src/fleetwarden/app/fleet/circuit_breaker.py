"""Status and manual reset of the storm circuit breaker.

Each reset is one transaction with a notice that records who and why. Only observations open a breaker.
"""

from collections.abc import Callable

from fleetwarden.app import serializers
from fleetwarden.app.actions.freezes import REASON_MAX
from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.settings import Settings, evidence_age_s
from fleetwarden.controllers.observation.circuit_breaker import cleared, describe_scope, known_storms
from fleetwarden.controllers.observation.conditions import Condition
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import JsonValue, rfc3339
from fleetwarden.domain.policy.circuit_breaker import StormLimits, Storms
from fleetwarden.domain.policy.commands import (
    CLEAR_STORM,
    Command,
)
from fleetwarden.ports.stores import Store


def condition_of(settings: Settings, store: Store) -> Condition:
    """Build the fleet condition monitor from the settings."""
    limits = StormLimits(least=settings.fleet_storm_min, percent=settings.fleet_storm_percent)
    return Condition(store, limits=limits, max_age_s=evidence_age_s(settings))


class CircuitBreakerOperations:
    """Circuit breaker operations. `fleet` returns the current registry."""

    def __init__(self, store: Store, fleet: Callable[[], Fleet], rules: CommandGate | None = None) -> None:
        self._store = store
        self._commands = rules or CommandGate(store)
        self._fleet = fleet

    def status(self, caller: Caller) -> dict[str, JsonValue]:
        """Return the open storm circuit breakers.

        The form is `{open: [{scope, since, sick, total, threshold, names, calm_since}], cleared_at}`.
        """
        require(caller, Role.VIEWER)
        return storm_view(self._store.read(known_storms))

    def clear(self, caller: Caller, *, reason: str) -> dict[str, JsonValue]:
        """Close all open breakers. Currently unhealthy services count again only after they have recovered.

        Raises Forbidden or Misconfigured (missing or overlong reason).
        """
        require(caller, Role.OPERATOR)
        if not reason.strip():
            raise Misconfigured("closing the breaker needs a reason", hint="describe the cause and the fix")
        if len(reason) > REASON_MAX:
            raise Misconfigured(f"a reason of {len(reason)} characters is too long", hint=f"at most {REASON_MAX}")
        services = self._fleet().services
        done = self._commands.run(
            "storm_clear",
            caller,
            lambda _: [Command(kind=CLEAR_STORM, target=target) for target in ("", *services)],
            lambda tx: cleared(tx, services, by=caller.person, reason=reason),
        )
        return storm_view(done)


def storm_view(storms: Storms) -> dict[str, JsonValue]:
    """Serialise the open breakers."""
    opened: list[serializers.Item] = [
        {
            "scope": scope or "fleet",
            "since": rfc3339(breaker.since),
            "sick": breaker.unhealthy,
            "total": breaker.total,
            "threshold": breaker.threshold,
            "names": list(breaker.names),
            "calm_since": rfc3339(breaker.calm_since),
        }
        for scope, breaker in sorted(storms.open.items())
    ]
    return {"open": opened, "cleared_at": rfc3339(storms.cleared_at)}


def storm_warnings(storms: Storms) -> list[str]:
    """A line of `status` for each open breaker, with what closes it."""
    return [
        f"storm since {rfc3339(breaker.since)}: {breaker.unhealthy} of {breaker.total} services "
        f"of {describe_scope(scope)} are unhealthy, so automatic actions are denied"
        f"{breaker.host and ' on host '}{breaker.host}; "
        "it ends after 5 stable minutes, or: fleetwarden storm clear --reason …"
        for scope, breaker in sorted(storms.open.items())
    ]
