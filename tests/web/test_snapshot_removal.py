"""Whatever would stop a rollback of a service also stops the removal of its snapshots."""

from contextlib import closing

import pytest

from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Role
from fleetwarden.app.rollouts.snapshots import SnapshotOperations
from fleetwarden.domain.actions import Tier
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import Mode
from fleetwarden.domain.policy.rules import RateLimit, Rule
from fleetwarden.domain.rollouts.snapshots import Occasion, Snapshot
from fleetwarden.domain.specs.rollout import RolloutBlock
from fleetwarden.testing import a_policy, a_service
from tests.acceptance.http.world import ApiSite

NOBODY, ADMIN, BOTH = [], [Role.ADMIN], [Role.OPERATOR, Role.ADMIN]


class Keeper:
    def __init__(self):
        self.kept = [
            Snapshot(id="s1", at=1, version="1", definition="", paths=(), occasion=Occasion.DEPLOY, volume="v")
        ]

    def snapshots(self, _service):
        return self.kept

    def remove_snapshot(self, _service, snapshot):
        self.kept.remove(snapshot)


def roles_that_remove(world):
    def removes(role):
        keeper, gate = Keeper(), CommandGate(world.store, world.configuration)
        operations = SnapshotOperations(
            world.store,
            lambda: world.configuration.current().fleet,
            lambda _: keeper,
            gate,
            world.plane.components.protection,
        )
        try:
            operations.remove(world.plane.authenticate(world.secrets[role]), "app", "s1")
        except Refused:
            assert keeper.kept
        return not keeper.kept

    return [role for role in BOTH if removes(role)]


@pytest.mark.parametrize(
    ("policy", "roles"),
    [
        (a_policy(Tier.AUTO), BOTH),
        (a_policy(Tier.APPROVAL_REQUIRED), ADMIN),
        (a_policy(Tier.FORBIDDEN), NOBODY),
        (a_policy(Tier.AUTO, Rule(target="app", tier=Tier.FORBIDDEN, final=True)), NOBODY),
        (a_policy(Tier.AUTO, Rule(kind="rollback_service", tier=Tier.APPROVAL_REQUIRED)), ADMIN),
        (a_policy(Tier.FORBIDDEN, Rule(kind="rollback_service", tier=Tier.AUTO_NOTIFY)), BOTH),
        (a_policy(Tier.AUTO, Rule(kind="deploy_service", tier=Tier.FORBIDDEN)), BOTH),
        (a_policy(Tier.AUTO, Rule(target="app", tier=Tier.AUTO, rate_limit=RateLimit(max=0, window_s=60))), NOBODY),
    ],
)
def test_a_removal_obeys_the_rules_of_a_rollback(tmp_path, policy, roles):
    with closing(ApiSite(tmp_path, a_service("app", version="2"))) as world:
        world.configuration.declare(policy=policy)
        assert roles_that_remove(world) == roles


@pytest.mark.parametrize(
    ("declared", "roles"),
    [
        ({"mode": Mode.OBSERVE}, NOBODY),
        ({"mode": Mode.DRY_RUN}, NOBODY),
        ({"rollout": RolloutBlock(reversible=False)}, ADMIN),
    ],
)
def test_a_removal_obeys_the_declaration_of_its_service(tmp_path, declared, roles):
    with closing(ApiSite(tmp_path, a_service("app", **declared), tier=Tier.AUTO)) as world:
        assert roles_that_remove(world) == roles


def test_a_freeze_stops_a_removal(tmp_path):
    with closing(ApiSite(tmp_path, a_service("app"), tier=Tier.AUTO)) as world:
        world.client().post("/freeze", json={"on": True}).raise_for_status()
        assert roles_that_remove(world) == NOBODY


def test_the_journal_names_a_copy_by_its_time_and_keeps_the_id_in_the_detail(tmp_path):
    with closing(ApiSite(tmp_path, a_service("app"), tier=Tier.AUTO)) as world:
        roles_that_remove(world)
        entry = world.client().get("/journal?kind=snapshot").json()["items"][0]
        assert entry["summary"].startswith(f"{entry['actor']} removed the copy of app from 1970-01-01")
        assert entry["detail"] == {"snapshot": "s1"}
