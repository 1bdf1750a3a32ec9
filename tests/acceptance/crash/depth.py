"""How much of the matrix is run, and on which database."""

import os

import pytest

__all__ = ["FULL", "KINDS", "ON_BOTH", "ON_BOTH_IN_FULL", "TWICE", "on"]

FULL = os.environ.get("FLEETWARDEN_TEST_DEPTH") == "full"
TWICE = os.environ.get("FLEETWARDEN_CRASH_DATABASES") == "both"  # every death of the matrix on each database
KINDS = ("sqlite", "postgresql")


def on(database: str) -> list[pytest.MarkDecorator]:
    """The marks of a test on that database."""
    return [pytest.mark.needs("postgresql")] if database == "postgresql" else []


ON_BOTH = pytest.mark.parametrize("database", [pytest.param(kind, marks=on(kind)) for kind in KINDS])
ON_BOTH_IN_FULL = pytest.mark.parametrize(
    "database",
    [KINDS[0], pytest.param(KINDS[1], marks=[*on(KINDS[1]), pytest.mark.deep])],
)
