"""Assertions on the auditor's findings."""

import pytest

from tests.acceptance.crash.audit import audit, gather
from tests.acceptance.crash.scenarios import Scenario
from tests.acceptance.crash.world import CrashSite

__all__ = ["checked"]


def checked(world: CrashSite, scenario: Scenario) -> None:
    """Assert that the auditor finds no violations."""
    found = audit(gather(world, scenario.declared, **scenario.facts))
    if found:
        passed = "\n".join(" ".join(world.trace(run + 1)) for run in range(world.runs))
        pytest.fail("\n".join([*found, "", "the planes passed:", passed, "", world.log()]), pytrace=False)
