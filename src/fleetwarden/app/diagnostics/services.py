"""`doctor` checks for services that are down or cannot autoscale.

They use the `status` data without probing, and are only warnings because the plane itself is healthy.
"""

from collections.abc import Iterator

from fleetwarden.app.auth.identity import Caller
from fleetwarden.app.diagnostics.checks import Finding
from fleetwarden.app.fleet.status import FleetViews
from fleetwarden.app.responses import core
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.errors import StoreUnavailable
from fleetwarden.domain.fleet import ServiceStatus

NAMED = 5  # findings listed per check; the rest are counted
_WITHOUT_A_SIGNAL = (Reason.SKIP_METRICS.code, Reason.BLOCKED_DOWN.code)


def examine_services(fleet: FleetViews, caller: Caller) -> list[Finding]:
    """Report services that are unhealthy or cannot autoscale, at most a few per check. Raises Forbidden."""
    try:
        items = fleet.services(caller)["items"]
    except StoreUnavailable:
        return []  # the store check reports this
    by_check: dict[str, list[Finding]] = {}
    for item in items:
        for finding in _check_service(item):
            by_check.setdefault(finding.check, []).append(finding)
    found = []
    for check, same in by_check.items():
        found += same[:NAMED]
        if len(same) > NAMED:
            found.append(_warning(check, f"and {len(same) - NAMED} more", "fleetwarden status"))
    return found


def _check_service(item: core.Service) -> Iterator[Finding]:
    name, scaling = item["name"], item["scaling"]
    if item["status"] in (ServiceStatus.DOWN, ServiceStatus.DEGRADED) and item["reason_code"] != "stopped":
        yield _warning("service", f"{name} is {item['status']}: {item['reason']}", f"fleetwarden explain {name}")
    if item.get("scaling_warning") and item["controller_mode"] == NATIVE:
        message = f"{name} has a scaling block, but the autoscaler is off"
        yield _warning("scaling", message, "set FLEET_AUTOSCALER=1 in .env and restart the plane")
    if scaling is not None and scaling["code"] in _WITHOUT_A_SIGNAL:
        yield _warning("scaling", f"{name} cannot be autoscaled: {scaling['reason']}", "fleetwarden signals check")


def _warning(check: str, told: str, hint: str) -> Finding:
    return Finding(check=check, level="warning", told=told, hint=hint)
