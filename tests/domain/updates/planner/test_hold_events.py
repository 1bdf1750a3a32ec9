"""Which holds a service's releases call for."""

import pytest

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.history import Failure, FailureCause, History, Origin, Release
from fleetwarden.domain.updates.hold_events import holds_of_history, pause
from fleetwarden.domain.updates.lifecycle import after_hold
from fleetwarden.domain.updates.model import Update, UpdateState

DIGEST = f"sha256:{'b' * 64}"
OLD, NEW = "localhost/shop:latest", f"localhost/shop:latest@{DIGEST}"


def failed(cause):
    return {"phase": Phase.FAILED, "failure": Failure(cause=cause, at=2, reason=untyped("down"))}


def holds(update, successor):
    found = {"number": 1, "revision": Revision(version=OLD), "origin": Origin.FOUND, "at": 1, "phase": Phase.PASSED}
    deploy = found | {"number": 2, "revision": Revision(version=NEW), "origin": Origin.FOLLOW, "action_seq": 1}
    releases = (found | {"number": 3, "runs": True} | successor, deploy | update, found)
    history = History(service="web", releases=tuple(Release(**each) for each in releases))
    return [(each.cause, each.version) for each in holds_of_history(history, {NEW: "2.0"}) if each.digest == DIGEST]


BY_PERSON = {"origin": Origin.ROLLBACK, "action_seq": 2}
AUTOMATIC = BY_PERSON | {"undoes": 2}
BY_TOOL = {"origin": Origin.EXTERNAL}
BY_TAG = {"revision": Revision(version=OLD), "origin": Origin.EXTERNAL, "action_seq": None, "digests": (DIGEST,)}


@pytest.mark.parametrize(
    ("update", "successor", "expected"),
    [
        ({}, BY_PERSON, [("rolled_back", "2.0")]),
        (failed(FailureCause.ABORTED), AUTOMATIC, [("rolled_back", "2.0")]),
        (failed(FailureCause.ABORTED) | {"cleared": True}, AUTOMATIC, []),
        (failed(FailureCause.UNHEALTHY), BY_PERSON, []),  # its quarantine holds it, and its rebuild may be the fix
        (failed(FailureCause.TOGETHER), AUTOMATIC, []),
        (failed(FailureCause.NOT_PULLED), AUTOMATIC, [("not_pulled", "")]),
        ({}, BY_TOOL, [("replaced", "")]),
        ({"phase": Phase.SUPERSEDED}, BY_TOOL, []),  # its tag had not moved yet
        (BY_TAG | failed(FailureCause.UNHEALTHY), BY_TOOL, [("failed", "")]),
    ],
)
def test_the_newest_release_of_an_image_decides_its_hold(update, successor, expected):
    assert holds(update, successor) == expected


@pytest.mark.parametrize("state", UpdateState)
def test_a_pause_hides_no_failure_and_no_update_that_has_begun(state):
    after = after_hold(Update(service="web", track="digest", state=state, available=NEW), pause("web", "admin", 1))
    assert after.state == ("held" if state in ("available", "waiting", "held") else state)
