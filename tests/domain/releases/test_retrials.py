"""Which failed updates are tried once more, instead of being quarantined."""

import pytest
from msgspec.structs import replace

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import ObservedService, ServiceStatus
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import DataState, Phase
from fleetwarden.domain.protection.record import Cause, Protection, place
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.history import Failure, FailureCause, History, Origin, Release
from fleetwarden.domain.releases.retrials import not_judged, shares_failure

OLD = Release(number=1, revision=Revision(version="1"), origin=Origin.FOUND, at=0, phase=Phase.PASSED, runs=True)
FAILURE = Failure(cause=FailureCause.UNHEALTHY, at=0, reason=untyped("it crashed"))
FAILED = replace(OLD, number=2, revision=Revision(version="2"), origin=Origin.FOLLOW, phase=Phase.ROLLED_BACK)
FAILED = replace(FAILED, runs=False, failure=FAILURE, data=DataState.RESTORED)
DOWN = ObservedService(name="web", observed_at=SECOND, source="docker", status=ServiceStatus.DOWN, has_volume=True)


def test_only_the_second_failure_is_quarantined():
    first = not_judged(History(service="web", releases=(FAILED, OLD)), 2)
    second = not_judged(replace(first, releases=(replace(FAILED, number=3), *first.releases)), 3)
    assert [each.quarantines for each in second.releases] == [True, False, False]
    assert shares_failure(second, DOWN) is None


@pytest.mark.parametrize(
    ("release", "observed", "is_shared"),
    [
        ({}, {}, True),
        ({"data": DataState.CHANGED}, {}, False),
        ({"data": DataState.CHANGED}, {"has_volume": False}, True),
        ({"protection": Protection(places=(place("the server db", Cause.OTHER_USER),))}, {}, False),
        ({"origin": Origin.DEPLOY}, {}, False),
        ({"ready_at": 1}, {}, False),
        ({}, {"status": ServiceStatus.UP}, False),
        ({}, {"observed_at": 600 * SECOND}, False),
    ],
)
def test_the_old_version_excuses_an_update_only_if_it_fails_at_once_on_its_own_data(release, observed, is_shared):
    history = History(service="web", releases=(replace(FAILED, **release), OLD))
    assert (shares_failure(history, replace(DOWN, **observed)) is not None) is is_shared
