"""The warnings that `status` and `up` show about the plane's own dependencies."""

from collections.abc import Mapping

from fleetwarden.domain.health import DependencyEvidence, FleetHealthEvidence, HealthStatus
from fleetwarden.domain.identifiers import seconds

_DEFAULT_CONSEQUENCE = ", so nothing is proposed"


def health_warnings(evidence: FleetHealthEvidence, consequences: Mapping[str, str]) -> list[str]:
    """Return one warning for each unhealthy dependency.

    `consequences` names the dependencies that do not stop the reconciler; its passes check the others. If these checks
    are only old, the pass is slow and no dependency has failed, so they share one line.
    """
    unhealthy = {
        name: dependency
        for name, dependency in evidence.dependencies.items()
        if dependency.status is not HealthStatus.HEALTHY and not name.startswith("controller:")
    }
    overdue = {
        name: each for name, each in unhealthy.items() if name not in consequences and _is_only_stale(name, each)
    }
    warnings = [
        f"{name} is {dependency.status.value}{consequences.get(name, _DEFAULT_CONSEQUENCE)}: "
        f"{'; '.join(dependency.diagnostics) or 'no evidence'}"
        for name, dependency in unhealthy.items()
        if name not in overdue
    ]
    if overdue:
        age_s = seconds(evidence.generated_at - min(each.checked_at for each in overdue.values()))
        warnings.append(
            f"the reconciler is slow: its last pass began {age_s:.0f} s ago, and new actions wait for the next one; "
            "if this lasts, check the load of the host"
        )
    return warnings


def _is_only_stale(name: str, dependency: DependencyEvidence) -> bool:
    """Whether a dependency is unhealthy only because its last check is old.

    An injected envelope never counts, because no pass produces it.
    """
    return dependency.error_class == "stale" and name != "injected"
