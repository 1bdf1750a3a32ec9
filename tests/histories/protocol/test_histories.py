"""The invariants hold in seeded histories of the real controllers and store.

`make test` runs 20, `make test-integration` 180 more, and `make test-deep` 10,000, in parallel blocks.
FLEETWARDEN_HISTORIES sets another number.
"""

import os

import pytest

from tests.histories.protocol.history import run
from tests.histories.protocol.reporting import told

FULL = os.environ.get("FLEETWARDEN_TEST_DEPTH", "quick") == "full"
HISTORIES = int(os.environ.get("FLEETWARDEN_HISTORIES") or (10_000 if FULL else 40))
BLOCK = 100 if FULL else 20
SHOWN = 3  # failing histories that a block reports in full


@pytest.mark.parametrize(
    "first", [0, *(pytest.param(first, marks=pytest.mark.slow) for first in range(BLOCK, HISTORIES, BLOCK))]
)
def test_the_invariants_hold_in_every_history(first: int) -> None:
    failed = [verdict for seed in range(first, first + BLOCK) if (verdict := run(seed)).findings]
    assert not failed, "\n\n".join(told(verdict) for verdict in failed[:SHOWN])
