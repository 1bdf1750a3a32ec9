"""A unit's maintenance window, evaluated exactly as those of policies are."""

from functools import lru_cache

from fleetwarden.domain.contract.records import UnitMaintenance
from fleetwarden.domain.parsing.nodes import Findings, located
from fleetwarden.domain.specs.windows import MaintenanceWindow, read_window


@lru_cache(maxsize=1024)
def window_of(maintenance: UnitMaintenance) -> MaintenanceWindow:
    """Build the record's window. Raises ValueError naming the invalid field."""
    plain: dict[str, object] = {"hours": maintenance.hours, "zone": maintenance.zone}
    if maintenance.days:
        plain["days"] = list(maintenance.days)
    if maintenance.except_dates:
        plain["except"] = list(maintenance.except_dates)
    found = Findings()
    window = read_window(located(plain, "maintenance"), found)
    if window is None:
        raise ValueError(f"maintenance: {found.problems[0].reason}")
    return window
