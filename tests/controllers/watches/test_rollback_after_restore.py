"""A restore ends all pending requests, so a watch must request its rollback again."""

from fleetwarden.controllers.maintenance.epochs import begin_restored, release
from fleetwarden.domain.actions import Kind, Tier
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.testing import a_policy
from tests.controllers.watches.test_watcher import on_trial, sqlite, world
from tests.controllers.watching import Watched

__all__ = ["sqlite", "world"]  # the fixtures


def test_a_rollback_that_waited_for_a_person_is_asked_for_again_after_the_release(world: Watched) -> None:
    def asked() -> list[ApprovalState]:
        world.poll(90)
        return sorted(approval.status for approval in world.bench.approvals() if approval.request.kind == Kind.ROLLBACK)

    on_trial(world)
    world.bench.policy(a_policy(Tier.APPROVAL_REQUIRED))
    assert asked() == [ApprovalState.PENDING]
    world.bench.store.transact("restore", lambda tx: begin_restored(tx, {}, at=tx.now(), highest={}, by="ada"))
    assert asked() == [ApprovalState.EXPIRED]
    world.bench.store.transact("release", lambda tx: release(tx, by="ada", reason="looked"))
    assert asked() == asked() == [ApprovalState.EXPIRED, ApprovalState.PENDING]
