"""Another tool's release undoes the plane's change only if it goes back to a revision that has worked."""

import pytest

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.history import Failure, FailureCause, History, Origin, Release
from fleetwarden.domain.releases.ranking import undoes_own_change

FOUND = ("16", {"origin": Origin.FOUND, "ready_at": 1})
DEPLOYED = ("17", {"action_seq": 1, "ready_at": 2})
FAILED = ("17", {"action_seq": 1, "failure": Failure(cause=FailureCause.UNHEALTHY, at=2, reason=untyped("down"))})
ROLLED_BACK = ("16", {"origin": Origin.ROLLBACK, "action_seq": 2, "ready_at": 3})


@pytest.mark.parametrize(
    ("earlier", "by_hand", "undoes"),
    [([FOUND, DEPLOYED], "16", True), ([FOUND, FAILED], "17", False), ([FOUND, FAILED, ROLLED_BACK], "17", False)],
)
def test_an_upgrade_by_hand_after_a_failed_deploy_undoes_nothing(earlier, by_hand, undoes):
    usual = {"origin": Origin.DEPLOY, "phase": Phase.PASSED, "at": 1}
    releases = [
        Release(number=number, revision=Revision(version=version), **usual | fields)
        for number, (version, fields) in enumerate([*earlier, (by_hand, {"origin": Origin.EXTERNAL})])
    ]
    assert undoes_own_change(History(service="db", releases=tuple(reversed(releases))), releases[-1]) is undoes
