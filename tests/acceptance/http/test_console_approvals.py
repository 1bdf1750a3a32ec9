"""The console offers an approval only to someone who may grant it."""

import pytest

from fleetwarden.app.auth.identity import Role
from fleetwarden.domain.actions import Tier
from fleetwarden.testing import a_policy


@pytest.mark.parametrize("allowed", [False, True])
def test_a_requester_is_offered_approve_only_with_self_approval(world, allowed):
    policy = a_policy(Tier.APPROVAL_REQUIRED, allow_self_approval=allowed)
    world.configuration.declare(policy=policy)
    world.substrate.boot("web", 2)
    world.look()
    world.client().post("/actions", json={"kind": "stop_service", "target": "web", "reason": "test"})
    own = world.browser().page("approvals")
    assert ("approved A-1" in own, "you requested it" in own, "denied A-1" in own) == (allowed, not allowed, True)
    assert "approved A-1" in world.browser(Role.APPROVER).page("approvals")
