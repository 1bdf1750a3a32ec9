"""The Updates page, and `fleetwarden updates`."""

import json

import pytest
from msgspec.structs import replace

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.rollouts.versions import BACKUP_FAILED
from tests.app.fleet.test_block_causes import served
from tests.app.test_updates import ADMIN, Fleet
from tests.cli.conftest import Shell
from tests.domain.registry.test_labels import labelled
from tests.registries import SOURCE, FakeRegistry
from tests.web.console.world import User


@pytest.fixture
def fleet(tmp_path):
    with FakeRegistry() as registry:
        made = Fleet(tmp_path, registry)
        yield made
        made.stop()


def token(fleet, role):
    return fleet.plane.administration.create_token(ADMIN, name=role, roles=(role,), person="", for_s=None)["secret"]


def signed_in(fleet, role):
    user = User(fleet.plane)
    user.shows(user.http.post("/login", data={"token": token(fleet, role)}))
    return user


def test_an_update_is_found_reviewed_and_approved_in_the_console(fleet):
    fleet.policy(tier="approval_required")
    fleet.start(interval_s=3600)
    new, user, viewer = fleet.push("<b>2</b>"), signed_in(fleet, "admin"), signed_in(fleet, "viewer")
    assert "Check now" not in viewer.follow("Updates")
    user.follow("Updates")
    user.press("Check now")
    fleet.run(2)
    assert f"Source {SOURCE}" in user.open("/updates")
    assert "(first → <b>2</b>)" in user.follow("Review the request")
    user.press("Approve")
    fleet.run(16)
    assert (fleet.running(), "Review" in user.open("/updates")) == (new, False)


def test_the_command_lists_the_same_with_and_without_a_plane(fleet, monkeypatch, capsys):
    fleet.start(min_age_s=3600)
    new = fleet.push("2")
    fleet.run()
    shell = Shell(monkeypatch, capsys, fleet.folder)
    with monkeypatch.context() as patch, served(fleet.plane) as url:
        patch.setenv("FLEET_URL", url)
        patch.setenv("FLEET_TOKEN", token(fleet, "viewer"))
        listed, body, check = shell("updates"), shell("updates", "--json"), shell("updates", "check")
    assert "web: it is younger than min_age_s; until" in listed.out
    assert (json.loads(body.out)["items"][0]["available"], check.code) == (new, 1)
    fleet.stop()
    shell.setenv("FLEET_DATA_DIR", str(fleet.folder))
    assert json.loads(shell("updates", "--json", "--config", str(fleet.folder)).out) == json.loads(body.out)


def notes(fleet):
    return " ".join(fleet.plane.explaining.explain(ADMIN, "web")["notes"])


def test_a_failed_backup_offers_a_retry(fleet, monkeypatch):
    fleet.policy(tier="approval_required")
    fleet.start()
    fleet.push("2")
    fleet.run()
    monkeypatch.setattr(fleet.substrate, "actuate", lambda _: Outcome(ok=False, code=BACKUP_FAILED, detail="no space"))
    fleet.answer("approved")
    fleet.run(10)
    assert [each.endswith("fleetwarden updates check") for each in (*fleet.notices(), notes(fleet))] == [True, True]
    (user := signed_in(fleet, "admin")).open("/services/web")
    user.press("Retry the update")
    fleet.run(60, step=10)
    assert fleet.pending()


def test_explain_shows_the_rate_limit_of_an_update(fleet):
    fleet.policy({"tier": "auto", "rate_limit": {"max": 1, "window_s": 3600}})
    fleet.start()
    for version in ("2", "3"):
        fleet.push(version)
        fleet.run(20)
    assert "the limit is 1" in notes(fleet)


def test_an_invalid_label_is_shown_and_withdraws_a_pending_update(fleet, monkeypatch):
    fleet.policy(tier="approval_required")
    fleet.start()
    fleet.push("2")
    fleet.run()
    mistyped = labelled({"follow": "digets"})[0]
    files = replace(fleet.plane.configuration.current(), fleet=mistyped, last_good_fleet=mistyped)
    monkeypatch.setattr(fleet.plane.configuration, "current", lambda: files)
    fleet.run(2)
    assert (fleet.state()[0], "label follow is ignored" in fleet.state()[1], bool(fleet.pending())) == (
        "error",
        True,
        False,
    )
    assert notes(fleet).startswith("web gets no updates: label follow is ignored")
