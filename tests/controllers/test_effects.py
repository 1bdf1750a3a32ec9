"""The effect of a request, from the stored releases."""

from types import SimpleNamespace

from fleetwarden.controllers.state.effects import effect_of
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.releases.applications import Application, Member, with_application
from fleetwarden.domain.releases.history import History
from fleetwarden.domain.releases.versions import SNAPSHOT
from fleetwarden.domain.rollout_state import Rollout
from tests.domain.incidents.situations import at, release, request


def test_a_restore_names_the_data_of_a_member_whose_deploy_is_still_ending():
    parts = {
        "web": release(application="a", snapshot="5f2a", stopped_at=at(0)),
        "worker": release(application="a", phase=Phase.ROLLING, action_seq=2),
    }
    histories = {name: History(service=name, releases=(part,)) for name, part in parts.items()}
    ending = SimpleNamespace(rollout=Rollout(evidence={SNAPSHOT: "9c1b"}, stopped_at=at(0)))
    tx = SimpleNamespace(releases=SimpleNamespace(these=lambda _: histories), outbox={2: ending})
    application = Application(id="a", members=tuple(Member(name=name) for name in parts), stops_for_s=60)
    rollback = with_application(request(Kind.ROLLBACK, version="1", snapshot="5f2a"), application)
    effect = effect_of(tx, rollback, Service(name="web"))
    assert (effect.restores, effect.snapshots) == (("web", "worker"), ("5f2a", "9c1b"))
