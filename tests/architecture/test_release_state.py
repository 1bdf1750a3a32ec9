"""The state of a release is written in one place, and read from its record."""

import re
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[2] / "src/fleetwarden"
MAY_USE = {
    r"tx\.releases\.change": {"controllers/state/releases.py"},
    r"\.follows_rollback": set(),  # released, and replaced by the origin of a release
    r"tx\.versions\b": {
        "app/fleet/versions.py",  # the listing
        "app/fleet/timeline.py",  # when the first version was started
        "controllers/state/versions.py",  # irreversible versions, and the hold after a rollback
        "controllers/admission/change.py",  # the irreversible versions that have run since
    },
    r"watch\.(changes_version|proven|follow_up)\b": {
        *(f"controllers/state/{name}.py" for name in ("releases", "watch_start", "watch_finish", "quarantine")),
        *(f"controllers/watches/{name}.py" for name in ("watcher", "baselines", "surroundings")),
        *(f"domain/watches/{name}.py" for name in ("watch", "progression")),
        "controllers/admission/releases.py",
        "store/repositories/fleet/watches.py",
        "app/rollouts/operations.py",  # the listing
        "app/rollouts/progress.py",  # only for its message
    },
    r"tx\.watches\.list": {
        "app/listing.py",
        "controllers/updates/cleanup.py",  # whether any watch has begun
        "controllers/state/watch_start.py",  # these four read the watches of repairs
        "controllers/state/versions.py",
        "controllers/reconciler/backoff.py",
        "controllers/incidents/situations.py",
    },
}


@pytest.mark.parametrize("pattern", MAY_USE)
def test_no_other_module_uses(pattern):
    users = {str(file.relative_to(SOURCE)) for file in SOURCE.rglob("*.py") if re.search(pattern, file.read_text())}
    assert users == MAY_USE[pattern]
