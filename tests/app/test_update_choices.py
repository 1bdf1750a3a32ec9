"""A person's pause, skip and rollback hold updates, and the label `approve` makes them ask."""

import pytest
from msgspec.structs import replace

from fleetwarden.app.actions.approvals import NotExecuted
from fleetwarden.app.auth.identity import Forbidden
from fleetwarden.controllers.state.effects import with_present_effect
from fleetwarden.domain.errors import NotFound, Refused
from fleetwarden.ports.stores import Page
from fleetwarden.wording.effects import effect_lines
from tests.controllers.updates.test_updates import ADMIN, Fleet
from tests.registries import FakeRegistry

pytestmark = pytest.mark.slow


@pytest.fixture
def fleet(tmp_path):
    with FakeRegistry() as registry:
        made = Fleet(tmp_path, registry)
        yield made
        made.stop()


def choices(fleet):
    return fleet.plane.components.updates.choices


def rebuild(fleet, version):
    return f"{fleet.image}:latest@{fleet.registry.push('shop', 'latest', version, built='2026-02-02')}"


def recent(fleet):
    found = fleet.plane.components.updates.operations.list(ADMIN)["recent"]
    return [(each["before"], each["after"], each["outcome"]) for each in found]


def test_a_pause_holds_one_service_silently_across_a_restart_until_it_is_resumed(fleet):
    fleet.start("a", "b")
    choices(fleet).pause(ADMIN, "a", reason="month end")
    fleet.restart()
    new = fleet.push("2")
    fleet.run(20)
    assert (fleet.deployed(), fleet.updates()["a"]["choice"], fleet.notices()) == (["b"], "paused", [])
    choices(fleet).resume(ADMIN, "a")
    fleet.run(10)
    assert fleet.running("a") == new
    entries = fleet.plane.store.read(lambda tx: tx.journal.list(Page(kind="update")))
    assert [(each.actor, each.summary) for each in entries] == [
        (ADMIN.person, "The updates of a are resumed"),
        (ADMIN.person, "The updates of a are paused: month end"),
    ]
    with pytest.raises(NotFound, match="not paused"):
        choices(fleet).resume(ADMIN, "a")


def test_a_skip_withdraws_the_approval_and_covers_a_rebuild_but_no_later_version(fleet):
    fleet.policy(tier="approval_required")
    fleet.start()
    fleet.push("1.25.5")
    fleet.run()
    choices(fleet).skip(ADMIN, "web")
    fleet.run()
    assert (fleet.pending(), fleet.updates()["web"]["choice"]) == ([], "skipped")
    rebuilt = rebuild(fleet, "1.25.5")
    fleet.run(10)
    assert (fleet.pending(), fleet.updates()["web"]["available"], fleet.notices()) == ([], rebuilt, [])
    later = fleet.push("1.25.6")
    fleet.run(10)
    assert [each.request.params["version"] for each in fleet.pending()] == [later]


def test_an_approval_that_is_granted_after_a_pause_deploys_nothing(fleet):
    fleet.policy(tier="approval_required")
    fleet.start()
    fleet.push("2")
    fleet.run()
    choices(fleet).pause(ADMIN, "web")
    with pytest.raises(NotExecuted, match="paused the updates of web"):
        fleet.answer("approved")
    fleet.run(10)
    assert fleet.deployed() == []


def test_a_skipped_rebuild_of_the_running_number_holds_only_that_image(fleet):
    fleet.start(tag="1.25", min_age_s=10)
    fleet.push("1.25", "1.25")
    fleet.run()
    choices(fleet).skip(ADMIN, "web")
    fleet.run(14)
    assert fleet.deployed() == []
    fleet.registry.push("shop", "1.25", "1.25", built="2026-02-02")
    fleet.run(20)
    assert fleet.deployed() == ["web"]


def test_a_skip_of_an_image_that_is_no_longer_offered_is_refused(fleet):
    fleet.start(notify_only=True)
    seen = fleet.push("2")
    fleet.run()
    fleet.push("3")
    fleet.run()
    with pytest.raises(Refused, match="another image"):
        choices(fleet).skip(ADMIN, "web", image=seen)


@pytest.mark.parametrize("counter", ["", "-ls291"])
def test_a_version_that_a_person_rolled_back_stays_held_when_it_is_rebuilt(fleet, counter):
    fleet.start()
    for version in ("1.25.4", "1.25.5"):
        fleet.push(version)
        fleet.run(20)
    fleet.plane.proposing.propose(ADMIN, kind="rollback_service", target="web", params={}, reason="test")
    fleet.run(20)
    rebuilt = rebuild(fleet, f"1.25.5{counter}")
    fleet.run(20)
    assert (fleet.deployed(rebuilt), fleet.state()) == ([], ("held", "1.25.5 was rolled back on web"))
    assert fleet.notices() == []
    fleet.push("1.25.6")
    fleet.run(20)
    assert recent(fleet) == [
        ("1.25.4", "1.25.6", "updated"),
        ("1.25.4", "1.25.5", "rolled_back"),
        ("first", "1.25.4", "updated"),
    ]


def test_a_rebuild_may_fix_a_release_that_failed(fleet):
    fleet.start()
    fleet.push("1.25.5", broken=True)
    fleet.run(24)
    rebuilt = rebuild(fleet, "1.25.5")
    fleet.run(24)
    assert (fleet.running(), [outcome for *_, outcome in recent(fleet)]) == (rebuilt, ["updated", "undone_in_part"])


def test_a_pause_holds_a_whole_application_and_needs_the_role_for_each_member_to_end(fleet):
    fleet.start("a", "b", set="shop", entries={"a": {"group": "staging"}})
    staging = replace(ADMIN, roles=("operator:staging",))
    choices(fleet).pause(staging, "a")
    fleet.push("2")
    fleet.run(10)
    assert (fleet.deployed(), fleet.updates()["b"]["choice"], fleet.notices()) == ([], "paused", [])
    with pytest.raises(Forbidden, match="without a group"):
        choices(fleet).resume(staging, "a")


def test_the_update_after_the_end_of_ones_own_pause_is_as_automatic_as_without_it(fleet):
    fleet.policy({"source": "operator", "tier": "approval_required"})
    fleet.start()
    choices(fleet).pause(ADMIN, "web")
    fleet.push("2")
    fleet.run()
    choices(fleet).resume(ADMIN, "web")
    fleet.run()
    assert (fleet.deployed(), fleet.pending()) == (["web"], [])


def test_the_update_after_a_resume_is_judged_as_its_callers(fleet):
    fleet.policy({"source": "operator", "tier": "approval_required"})
    fleet.start()
    choices(fleet).pause(ADMIN, "web")
    fleet.push("2")
    fleet.run()
    choices(fleet).resume(replace(ADMIN, person="operator", roles=("operator",)), "web")
    fleet.run()
    assert (fleet.deployed(), [each.request.requested_by for each in fleet.pending()]) == ([], ["operator"])


@pytest.mark.parametrize("labelled", ["a", "b"])
def test_the_approve_label_of_any_member_asks_once_for_its_application(fleet, monkeypatch, labelled):
    fleet.start("a", "b", set="shop")
    files = fleet.plane.configuration.current()
    service = files.fleet.services[labelled]
    services = {**files.fleet.services, labelled: replace(service, follow=replace(service.follow, approve=True))}
    declared = replace(files.fleet, services=services)
    files = replace(files, fleet=declared, last_good_fleet=declared)
    monkeypatch.setattr(fleet.plane.configuration, "current", lambda: files)
    fleet.push("2")
    fleet.run(10)
    assert (fleet.deployed(), len(fleet.pending())) == ([], 1)
    fleet.answer("approved")
    fleet.run(30)
    assert (sorted(fleet.deployed()), fleet.pending()) == (["a", "b"], [])


def hold(fleet, cause):
    """Hold version 1.25.5 of web for this cause, and return its image."""
    fleet.policy(tier="approval_required" if cause == "rejected" else "auto")
    fleet.start(min_age_s=8 if cause in ("skipped", "paused") else 0)
    new = fleet.push("1.25.5", broken=cause == "failed")
    fleet.run()
    if cause == "rejected":
        fleet.answer("denied")
    elif cause == "rolled_back":
        fleet.run(10)
        fleet.plane.proposing.propose(ADMIN, kind="rollback_service", target="web", params={}, reason="test")
    elif cause != "failed":
        {"skipped": choices(fleet).skip, "paused": choices(fleet).pause}[cause](ADMIN, "web")
    fleet.policy()
    fleet.run(20)
    return new


def causes(fleet):
    return [each["cause"] for each in fleet.updates()["web"]["holds"]]


@pytest.mark.parametrize("cause", ["skipped", "paused", "failed", "rejected", "rolled_back"])
def test_every_hold_is_listed_and_lifted_in_one_way(fleet, cause):
    new = hold(fleet, cause)
    assert (causes(fleet), fleet.running() == new) == ([cause], False)
    fleet.substrate.broken.clear()
    choices(fleet).unhold(ADMIN, "web")
    assert (causes(fleet), fleet.state()) == ([], ("waiting", "its hold was lifted"))
    fleet.clock.advance(3600 * (cause != "rejected"))  # past the backoff after a failure
    fleet.run(10)
    assert fleet.running() == new
    with pytest.raises(NotFound, match="has no holds"):
        choices(fleet).unhold(ADMIN, "web")


@pytest.mark.parametrize("cause", ["rejected", "rolled_back"])
def test_the_first_pass_after_an_upgrade_writes_the_holds_that_were_only_derived(fleet, cause):
    def as_after_the_migration(tx):
        for each in tx.updates.holds():
            tx.updates.delete_hold(each)
        tx.facts.put("update_holds_underived", True)

    new = hold(fleet, cause)
    fleet.plane.store.transact("test", as_after_the_migration)
    fleet.clock.advance(3600)
    fleet.run(10)
    assert (causes(fleet), fleet.running() == new) == ([cause], False)


@pytest.mark.needs("postgresql")
@pytest.mark.parametrize("cause", ["failed", pytest.param("rolled_back", marks=pytest.mark.deep)])
def test_a_host_that_joins_a_store_brings_its_holds_once(fleet, postgresql, cause):
    new = hold(fleet, cause)
    deployed = fleet.deployed()
    fleet.environment |= {"FLEET_STORE_URL": postgresql.url(postgresql.database()), "FLEET_HOST": "h2"}
    fleet.substrate.broken.clear()
    fleet.restart()
    fleet.plane.neighbours.register(fleet.plane.holder)
    fleet.run(12)
    assert (causes(fleet), fleet.state()[0], fleet.deployed()) == ([cause], "held", deployed)
    choices(fleet).unhold(ADMIN, "web")
    fleet.restart()
    assert (fleet.plane.store.read(lambda tx: tx.updates.holds()), fleet.running()) == ([], new)


@pytest.mark.needs("postgresql")
def test_a_host_that_joins_a_store_is_not_reported_for_tampering_and_keeps_its_checkpoints(fleet, postgresql):
    hold(fleet, "failed")
    fleet.plane.sealer.run(None)
    signed = fleet.plane.checkpoints.file.read_text()
    fleet.environment |= {"FLEET_STORE_URL": postgresql.url(postgresql.database()), "FLEET_HOST": "h2"}
    fleet.restart()
    assert fleet.plane.checkpoints.all() == []
    assert [each.read_text() for each in fleet.plane.settings.fleet_data_dir.glob("ledger-checkpoints-*")] == [signed]


def test_another_persons_skip_is_named_before_a_deploy_passes_it_and_when_it_is_lifted(fleet):
    fleet.policy(tier="approval_required")
    fleet.start()
    fleet.push("2")
    fleet.run()
    choices(fleet).skip(replace(ADMIN, person="bob"), "web")
    fleet.run()
    request = fleet.plane.components.updates.controller.on_request("web", "")
    request = replace(request, source="operator", requested_by=ADMIN.person)
    service = fleet.plane.configuration.current().fleet.services["web"]
    shown = fleet.plane.store.read(lambda tx: effect_lines(with_present_effect(tx, request, service)))
    assert shown["warning"] == "bob skipped this version, or paused the updates"
    assert choices(fleet).unhold(ADMIN, "web")["message"] == "The holds of web are lifted (held by bob)"
