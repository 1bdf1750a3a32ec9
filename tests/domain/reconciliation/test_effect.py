"""The effect that is shown before a deploy."""

import pytest
from msgspec import to_builtins

from fleetwarden.domain.actions import IMPACT, ActionRequest, Kind, Revision, Source
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.protection.record import Companion, Protection
from fleetwarden.domain.reconciliation.effect import of_rollout
from fleetwarden.domain.reconciliation.impact import COMPANIONS, COPIES
from fleetwarden.domain.releases.history import History, Origin, Release

DB = Companion(service="db", name="shop-db", selectors=("Compose service shop/db",), is_server=True)


@pytest.mark.parametrize(
    ("foreseen", "stops", "may_stop"), [([], ("web",), ("shop-db",)), ([DB], ("shop-db", "web"), ())]
)
def test_a_deploy_names_the_server_that_the_last_one_has_stopped(foreseen, stops, may_stop):
    found = Protection(companions=(DB,))
    last = Release(
        number=1, revision=Revision(version="1"), origin=Origin.FOLLOW, at=1, phase=Phase.PASSED, protection=found
    )
    request = ActionRequest(
        kind=Kind.DEPLOY, target="web", params={"version": "2"}, source=Source.OPERATOR, requested_by="ann", key="k"
    ).with_fact(IMPACT, {COPIES: True, COMPANIONS: to_builtins(foreseen)})

    effect = of_rollout(request, {"web": History(service="web", releases=(last,))})

    assert (effect.stops, effect.may_stop) == (stops, may_stop)
