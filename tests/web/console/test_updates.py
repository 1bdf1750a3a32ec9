"""The Updates page, and `fleetwarden updates`."""

import json
import re
from datetime import UTC, datetime

import pytest
from msgspec.structs import replace

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.releases.versions import BACKUP_FAILED
from fleetwarden.wording.times import since
from tests import registries
from tests.app.fleet.test_block_causes import served
from tests.cli.conftest import Shell
from tests.controllers.updates.test_updates import ADMIN, Fleet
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
    assert ("Notes" in user.open("/updates"), f'href="{SOURCE}"' in user.page) == (True, True)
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
    monkeypatch.setattr("fleetwarden.app.offline.SystemClock", lambda: fleet.clock)  # else the clock has stepped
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
    assert fleet.notices()[0].startswith("web is not updated: label follow is ignored")


def test_a_notify_only_update_is_skipped_and_then_deployed_from_its_card(fleet):
    fleet.start(notify_only=True)
    new = fleet.push("1.25.5")
    fleet.run()
    assert fleet.notices()[0].endswith("fleetwarden updates deploy web")
    assert not re.search("Update…|Skip(?! to)|Pause", signed_in(fleet, "viewer").open("/updates"))
    (user := signed_in(fleet, "admin")).open("/updates")
    assert re.search("1 skipped .* admin skipped this version", user.press("Skip"))
    assert "1 skipped" not in user.press("Undo skip")
    fleet.run()
    user.open("/updates")
    user.follow("Update…")
    user.press("Update")
    fleet.run(16)
    assert (fleet.running(), "web first → 1.25.5 Updated by admin" in user.open("/updates")) == (new, True)
    assert "1 paused" in user.press("Pause updates")
    assert "admin paused its updates" in user.open("/services/web")
    assert "The updates of web are resumed" in user.press("Resume updates")


def test_the_commands_pause_skip_deploy_and_list_an_update(fleet, monkeypatch, capsys):
    fleet.start()
    shell = Shell(monkeypatch, capsys, fleet.folder)
    with served(fleet.plane) as url:
        monkeypatch.setenv("FLEET_URL", url)
        monkeypatch.setenv("FLEET_TOKEN", token(fleet, "operator"))
        assert "has no available update" in shell("updates", "deploy", "web").err
        assert "are paused" in shell("updates", "pause", "web").out
        new = fleet.push("1.25.5")
        fleet.run()
        assert "fleetwarden updates resume web" in shell("updates").out
        assert "web skips 1.25.5" in shell("updates", "skip", "web").out
        assert "are resumed" in shell("updates", "resume", "web").out
        fleet.run()
        assert (fleet.deployed(), shell("updates", "deploy", "web").code) == ([], 0)
        fleet.run(16)
        listed = " ".join(shell("updates").out.split())
    assert (fleet.running(), "web first → 1.25.5 updated" in listed, SOURCE in listed) == (new, True, True)


def test_a_version_without_a_label_is_named_by_its_variable(fleet, monkeypatch):
    def unlabelled(kind, content, original=registries.described):
        if kind == "config.v1+json":
            version = content["config"].pop("Labels")["org.opencontainers.image.version"]
            content["config"]["Env"] = ["GOSU_VERSION=1.17", f"SHOP_VERSION={version}-1.pgdg13+1"]
        return original(kind, content)

    monkeypatch.setattr(registries, "described", unlabelled)
    fleet.start()
    for version in ("16.13", "16.14"):
        fleet.push(version)
        fleet.run(20)
    shown = signed_in(fleet, "viewer").open("/updates")
    assert ("web 16.13 → 16.14 Updated" in shown, "web latest (2026-01-01) → 16.13" in shown) == (True, True), shown


def test_a_failed_update_offers_to_pin_the_running_version(fleet):
    fleet.start()
    fleet.push("2", broken=True)
    fleet.run(24)
    shown = signed_in(fleet, "admin").open("/updates")
    assert ("To stay on first, pin" in shown, "first → 2 Failed, went back" in shown) == (True, True), shown


def test_a_page_states_the_reason_for_an_approval_once(fleet, monkeypatch):
    seen, reason = fleet.substrate._seen, "its Compose file has changes that are not applied"
    monkeypatch.setattr(fleet.substrate, "_seen", lambda *words: replace(seen(*words), unconfirmed=reason))
    fleet.start()
    fleet.push("2")
    fleet.run()
    user = signed_in(fleet, "admin")
    assert [user.open(page).count(reason) for page in ("/updates", "/approvals", "/services/web")] == [1, 1, 1]


def test_a_check_that_is_newer_than_the_responses_date_is_not_in_the_future():
    now = datetime(2027, 1, 4, 12, tzinfo=UTC)
    assert (since("2027-01-04T12:00:01.1Z", now), since("2027-01-04T11:59:48Z", now)) == ("now", "12 s ago")


def test_a_held_update_links_to_its_help(fleet, monkeypatch):
    fleet.policy(tier="approval_required")
    fleet.start()
    fleet.push("2")
    fleet.run()
    failure = Outcome(ok=False, code=BACKUP_FAILED, detail="its backup exited with code 1, so nothing was replaced")
    monkeypatch.setattr(fleet.substrate, "actuate", lambda _: failure)
    fleet.answer("approved")
    fleet.run(10)
    (user := signed_in(fleet, "viewer")).open("/updates")
    assert "prints the command's last output" in user.follow("Help: Failed backup")
    user.open("/help/no-such-entry")
    assert user.status == 404


def test_an_unreachable_registry_is_one_card_and_hides_no_update(fleet):
    fleet.start("a", "b", "c", notify_only=True)
    fleet.push("1.25.5")
    fleet.run()
    fleet.plane.components.updates.choices.skip(ADMIN, "c")
    fleet.registry.fault = lambda _: 1 / 0
    fleet.run(12)
    shown = signed_in(fleet, "admin").open("/updates")
    assert (shown.count("cannot reach"), "3 services cannot be checked" in shown, "Errno" in shown) == (1, True, False)
    assert ("a first → 1.25.5" in shown, "1 skipped" in shown) == (True, True), shown


def test_a_restore_names_the_time_of_its_copy(fleet, monkeypatch):
    fleet.start()
    user, copies = signed_in(fleet, "admin"), {"web": [{"id": "s1", "at": "2027-01-02T06:58:00Z"}]}
    monkeypatch.setattr(fleet.plane.components.snapshots, "by_service", lambda *_: copies)
    shown = user.open(f"/propose?kind=rollback_service&target=web&version={fleet.image}:latest&snapshot=s1")
    assert "Restore web from the copy of 2027-01-02 06:58:00 UTC?" in shown


def test_a_deploy_offers_known_images_and_shows_a_refusal_without_its_code(fleet, monkeypatch):
    fleet.start(notify_only=True)
    new, user = fleet.push("2"), signed_in(fleet, "admin")
    fleet.run()
    monkeypatch.setattr(fleet.substrate, "refusal", lambda *_: "unknown_version: invalid version")
    shown = user.open(f"/propose?kind=deploy_service&target=web&version={new}")
    assert ("invalid version" in shown, "unknown_version" in shown) == (True, False)
    offered = re.findall(r'<option value="([^"]+)"', user.page)
    assert (offered[0], len(offered)) == (new, 2)


def test_a_timed_scale_returns_to_the_earlier_count_if_none_is_declared(fleet):
    fleet.start(entries={"web": {"docker": {"compose": {"project": "shop", "service": "web"}}}})
    user = signed_in(fleet, "admin")
    for count in (3, 4):  # the second scale replaces the override that keeps the earlier count
        user.open(f"/propose?kind=scale_service&target=web&replicas={count}&for=1h")
        user.press("Scale")
        fleet.run(10)
        assert len(fleet.substrate.instances("web")) == count
        fleet.run(3610, step=1805)
        fleet.run(10)
        assert len(fleet.substrate.instances("web")) == 1
