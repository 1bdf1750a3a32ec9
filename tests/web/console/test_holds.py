"""A button ends only the hold that the page has shown, and names the person whose hold that is."""

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.ports.stores import Page
from tests.registries import FakeRegistry
from tests.web.console.applications import Applications
from tests.web.console.world import User

ADMIN = local_admin()


def test_only_a_colleagues_freeze_needs_a_confirmation_and_the_journal_names_its_owner(fleet):
    fleet.start(web={})
    alice, bob = fleet.user(), fleet.user()
    alice.open("/freezes")
    assert "This ends" not in alice.press("Freeze", what="all")
    assert "This ends oncall1's freeze of the fleet." in bob.open("/freezes")
    bob.press("Unfreeze")
    journal = fleet.plane.lists.page(ADMIN, "journal", Page(limit=1))["items"]
    assert journal[0]["summary"] == "oncall2 lifted the freeze of the fleet (F-1), set by oncall1"


def test_a_button_does_not_clear_an_override_that_was_set_after_its_page(fleet):
    def scale(replicas):
        fleet.plane.proposing.propose(
            ADMIN, kind="scale_service", target="web", params={"replicas": replicas}, reason="load"
        )
        fleet.run(10)

    fleet.policy(scale="auto")
    fleet.start(web={})
    scale(2)
    user = fleet.user()
    assert f"This ends {ADMIN.person}'s override of web." in user.open("/services/web")
    scale(3)
    assert "has set another override of web since" in user.press("Clear override")
    assert "The override of web was cleared" in user.press("Clear override")


def test_lifting_the_holds_of_a_failed_version_leaves_a_pause(tmp_path):
    with FakeRegistry() as registry:
        fleet = Applications(tmp_path, registry).begin(3)
        try:
            user = User(fleet.plane)
            user.shows(user.http.post("/login", data={"token": fleet.token()}))
            user.open("/services/shop-web")
            user.press("Approve the rollback")
            fleet.run(16)
            fleet.plane.components.updates.choices.pause(ADMIN, "shop-web")
            fleet.run(4)
            assert f"This ends {ADMIN.person}'s pause" in user.open("/updates")
            assert "its updates stay paused" in user.press("Lift holds")
            holds = fleet.plane.store.read(lambda tx: tx.updates.holds("shop-web"))
            assert [each.cause for each in holds] == ["paused"]
        finally:
            fleet.stop()


def test_a_confirmation_does_not_replace_an_override_that_its_dialog_has_not_shown(fleet):
    fleet.policy(scale="auto")
    fleet.start(web={})
    user = fleet.user()
    assert "override that" not in user.open("/propose?kind=scale_service&target=web&replicas=3")
    fleet.plane.proposing.propose(ADMIN, kind="scale_service", target="web", params={"replicas": 2}, reason="load")
    fleet.run(10)
    shown = user.press("Scale")
    assert f"Nothing was done: it would now also replace the override of {ADMIN.person}" in shown
    assert f"it replaces the override that {ADMIN.person} has set" in shown
    user.press("Scale")
    fleet.run(10)
    assert fleet.calls() == ["scale", "scale"]
