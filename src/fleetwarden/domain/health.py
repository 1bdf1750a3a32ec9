"""Health of the plane's dependencies (schema `fleet.health.v1`).

Each dependency reports its status, age and error, and a pure function aggregates them. Only `healthy` permits
convergence. Stale evidence counts as unavailable. Diagnostics must not contain secrets or unbounded text.
"""

from collections.abc import Mapping, Sequence
from enum import StrEnum

from fleetwarden.domain.identifiers import Micros, seconds
from fleetwarden.domain.records import Record
from fleetwarden.domain.secrets.redaction import redact

SCHEMA = "fleet.health.v1"
DIAGNOSTICS_MAX = 4
DIAGNOSTIC_LENGTH_MAX = 192


class HealthStatus(StrEnum):
    HEALTHY = "healthy"
    PARTIAL = "partial"
    DEGRADED = "degraded"
    UNAVAILABLE = "unavailable"


class DependencyHealth(Record):
    """The latest check of one dependency. It counts as unavailable once older than `max_age_us`.

    `substrates` is an observer's scope, or None if every service depends on it. `error_class` is a short error
    category, or "" if there is no error.
    """

    name: str
    status: HealthStatus
    checked_at: Micros
    last_success_at: Micros | None = None
    max_age_us: Micros
    authority: bool = False  # store, policy, registry: failing makes the whole unavailable
    observer: bool = False
    signals: bool = False  # a source of scaling signals: it lowers `autoscaling_ready` and nothing else
    substrates: frozenset[str] | None = None
    error_class: str = ""
    diagnostics: tuple[str, ...] = ()


class DependencyEvidence(Record):
    """One dependency in an envelope.  `freshness_seconds`: age of the last success, None if there was none."""

    status: HealthStatus
    checked_at: Micros
    last_success_at: Micros | None
    freshness_seconds: float | None
    error_class: str = ""
    diagnostics: tuple[str, ...] = ()


class FleetHealthEvidence(Record):
    """The envelope.  `ready`: the plane serves; `convergence_ready` and `autoscaling_ready`: it may act on evidence."""

    schema_version: str = SCHEMA
    status: HealthStatus
    ready: bool
    convergence_ready: bool
    autoscaling_ready: bool
    generated_at: Micros
    dependencies: Mapping[str, DependencyEvidence]


def roll_up(statuses: Sequence[HealthStatus]) -> HealthStatus:
    """Combine several health statuses into one.

    The result is unavailable if all are unavailable or the list is empty, partial if any is partial or unavailable,
    degraded if any is degraded, and otherwise healthy.
    """
    if all(status is HealthStatus.UNAVAILABLE for status in statuses):
        return HealthStatus.UNAVAILABLE
    if any(status in (HealthStatus.PARTIAL, HealthStatus.UNAVAILABLE) for status in statuses):
        return HealthStatus.PARTIAL
    return HealthStatus.DEGRADED if HealthStatus.DEGRADED in statuses else HealthStatus.HEALTHY


def in_scope(dependencies: Sequence[DependencyHealth], substrate: str) -> list[DependencyHealth]:
    """Return the dependencies relevant to a substrate: all except the observers of other substrates."""
    return [
        dependency for dependency in dependencies if dependency.substrates is None or substrate in dependency.substrates
    ]


def trouble(evidence: FleetHealthEvidence) -> str:
    """Describe why the plane is unhealthy, or return "" if it is healthy."""
    if evidence.status is HealthStatus.HEALTHY:
        return ""
    unhealthy = {name: each for name, each in evidence.dependencies.items() if not _is_healthy(each)}
    errors = {name: _observer_error(name, each) for name, each in unhealthy.items()}
    bad = [errors[name] or f"{name} is {each.status.value}" for name, each in unhealthy.items()]
    if len(bad) == 1 and all(errors.values()):
        return bad[0]
    return f"the plane's health is {evidence.status.value}" + (f" ({', '.join(bad[:3])})" if bad else "")


def _observer_error(name: str, dependency: DependencyEvidence) -> str:
    if not (name.startswith("observer:") and dependency.status is HealthStatus.UNAVAILABLE and dependency.diagnostics):
        return ""
    return f"{name.removeprefix('observer:')} cannot be observed: {redact(dependency.diagnostics[0])}"


def _is_healthy(dependency: DependencyEvidence) -> bool:
    return dependency.status is HealthStatus.HEALTHY


def assess(dependencies: Sequence[DependencyHealth], now: Micros) -> FleetHealthEvidence:
    """Expire stale evidence and aggregate the overall status.

    The result is unavailable if an authority or every observer fails, and partial if only some observers fail.
    """
    aged = {
        dependency.name: (_aged(dependency, now), dependency) for dependency in dependencies if not dependency.signals
    }
    sources = {
        dependency.name: (_aged(dependency, now), dependency) for dependency in dependencies if dependency.signals
    }
    signals_healthy = all(status is HealthStatus.HEALTHY for status, _ in sources.values())
    authority_lost = any(d.authority and s is HealthStatus.UNAVAILABLE for s, d in aged.values())
    observers = [s for s, d in aged.values() if d.observer]
    blind = bool(observers) and all(s is HealthStatus.UNAVAILABLE for s in observers)
    lost = authority_lost or blind
    status = HealthStatus.UNAVAILABLE if lost else roll_up([s for s, _ in aged.values()])
    return FleetHealthEvidence(
        status=status,
        ready=status is not HealthStatus.UNAVAILABLE,
        convergence_ready=status is HealthStatus.HEALTHY,
        autoscaling_ready=status is HealthStatus.HEALTHY and signals_healthy,
        generated_at=now,
        dependencies={
            name: _dependency_evidence(dependency, s, now) for name, (s, dependency) in sorted((aged | sources).items())
        },
    )


def _aged(dependency: DependencyHealth, now: Micros) -> HealthStatus:
    return HealthStatus.UNAVAILABLE if now - dependency.checked_at > dependency.max_age_us else dependency.status


def _dependency_evidence(dependency: DependencyHealth, status: HealthStatus, now: Micros) -> DependencyEvidence:
    stale = ("evidence is too old",) if status is not dependency.status else ()
    fresh = None if dependency.last_success_at is None else max(0.0, seconds(now - dependency.last_success_at))
    kept = tuple(text[:DIAGNOSTIC_LENGTH_MAX] for text in (*stale, *dependency.diagnostics)[:DIAGNOSTICS_MAX])
    return DependencyEvidence(
        status=status,
        checked_at=dependency.checked_at,
        last_success_at=dependency.last_success_at,
        freshness_seconds=fresh,
        error_class="stale" if stale and not dependency.error_class else dependency.error_class,
        diagnostics=kept,
    )
