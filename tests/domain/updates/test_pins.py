"""Which tags in a service's own files hold its updates."""

import pytest

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.images import parse_reference
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.releases.history import History, Origin, Release
from fleetwarden.domain.updates.pins import pin_in_file

DIGEST = f"sha256:{'a' * 64}"
RUNNING = f"app:1.3@{DIGEST}"
# The plane has updated from 1.1, which a person had released after 1.0.
MADE = [(RUNNING, Origin.FOLLOW, 2), ("app:1.2", Origin.FOLLOW, 1), ("app:1.1", Origin.EXTERNAL, None)]
RELEASES = [
    Release(number=9 - age, revision=Revision(version=version), origin=origin, at=0, phase=Phase.PASSED, action_seq=seq)
    for age, (version, origin, seq) in enumerate([*MADE, ("app:1.0", Origin.FOUND, None)])
]


@pytest.mark.parametrize(
    ("named", "holds"),
    [
        *((named, False) for named in ("docker.io/library/app:1.3", "app:1.2", "app:1.1", f"app@{DIGEST}", "", ":1")),
        *((named, True) for named in ("app:1.0", "app:1.4", "app", "fork/app:1.3", f"app:1.3@sha256:{'b' * 64}")),
    ],
)
def test_only_a_tag_that_neither_runs_nor_was_updated_from_holds_an_update(named, holds):
    history = History(service="web", releases=tuple(RELEASES))
    assert bool(pin_in_file(named, parse_reference(RUNNING), "", history)) == holds
