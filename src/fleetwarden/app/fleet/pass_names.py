"""The names under which `status` and `Plane.tick` know the periodic passes."""

from __future__ import annotations

from collections.abc import Collection

from fleetwarden.controllers.incidents import recorder

__all__ = ["pass_names"]

_RELEASED = {"blocked_repairs": recorder.CADENCE}


def pass_names(running: Collection[str]) -> dict[str, str]:
    """Map each name to its pass. A released name stays, for the pass that does its work now."""
    return {name: name for name in running} | {old: new for old, new in _RELEASED.items() if new in running}
