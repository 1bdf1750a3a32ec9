"""A whole plane that follows a scriptable registry, over a simulated substrate and clock."""

import json
import shlex
from collections import Counter
from functools import partial

import pytest
import typer.main
from msgspec.structs import replace

from fleetwarden.app.auth.identity import Forbidden, local_admin
from fleetwarden.cli.application import application
from fleetwarden.controllers.updates.cleanup import ImageCleanup
from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.errors import Refused, Retryable
from fleetwarden.domain.images import RunningImage, digest_in
from fleetwarden.domain.parsing.nodes import Findings, located
from fleetwarden.domain.specs import follow
from fleetwarden.ports.stores import Page
from fleetwarden.ports.updates import ImageChange
from fleetwarden.testing import FakeSubstrate
from tests.app.site import PASSES, Site
from tests.registries import SOURCE, FakeRegistry

pytestmark = pytest.mark.slow

ADMIN = local_admin()
WATCH = {"window_s": 6, "poll_s": 1, "grace_s": 1}
LIMITS = {"rate_limit": {"max": 99, "window_s": 3600}, "blast_radius": {"max_targets": 99, "window_s": 3600}}


class Containers(FakeSubstrate):
    """`pulled` has the digest that each tag had when it was pulled."""

    def __init__(self, clock):
        super().__init__(clock, "docker")
        self.pulled, self.built_at, self.unproven, self.has_volume = {}, 0, False, False

    def _seen(self, service, at):
        seen = super()._seen(service, at)
        digests = tuple(filter(None, [digest_in(seen.version) or self.pulled.get(seen.version)]))
        image = RunningImage(
            digests=digests, platforms=("linux/amd64",), built_at=self.built_at, unproven=self.unproven
        )
        return replace(seen, image=image, has_volume=self.has_volume or seen.has_volume)


class Fleet(Site):
    def __init__(self, folder, registry):
        super().__init__(folder)
        self.registry, self.substrate, self.image = registry, Containers(self.clock), f"{registry.host}/shop"
        self.environment["DOCKER_CONFIG"] = str(folder)
        self.policy()

    def policy(self, *rules, tier="auto"):
        rules = [{"kind": "deploy_service", "target": "*", **rule} for rule in rules]
        self.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": tier, **LIMITS}, "rules": rules}))

    def start(self, *names, tag="latest", track="digest", entries=None, **settings):
        self.substrate.pulled[f"{self.image}:{tag}"] = self.registry.push("shop", tag, "first")
        block = {"track": track, "interval_s": 4, **settings}
        services = [
            {"name": name, "docker": {"container": name}, "follow": block, "watch": WATCH}
            | (entries or {}).get(name, {})
            for name in names or ("web",)
        ]
        self.write("fleet.yml", json.dumps({"version": 1, "groups": {"staging": {}}, "services": services}))
        for service in services:
            self.substrate.boot(service["name"], version=f"{self.image}:{tag}")
        self.restart()

    def restart(self):
        super().restart(actuators={"docker": self.substrate})

    def run(self, seconds=6, *, step=2):
        super().run(seconds, step=step, passes=(*PASSES, "expiry", "updates"))

    def push(self, version, tag="latest", *, broken=False, **platforms):
        pinned = f"{self.image}:{tag}@{self.registry.push('shop', tag, version, **platforms)}"
        self.substrate.broken |= {pinned} if broken else set()
        return pinned

    def updates(self):
        return {each["service"]: each for each in self.plane.components.updates.operations.list(ADMIN)["items"]}

    def state(self, name="web"):
        return self.updates()[name]["state"], self.updates()[name]["reason"]

    def deployed(self, version=None):
        calls = (each for each in self.substrate.log if (each.what, each.kind) == ("called", "deploy_service"))
        return [each.target for each in calls if version in (None, each.params["version"])]

    def running(self, name="web"):
        return self.substrate.versions(name)[0]

    def answer(self, decision):
        [approval] = self.pending()
        self.plane.approving.answer(ADMIN, approval.job_id, decision=decision, reason="test")

    def notices(self):
        entries = self.plane.store.read(lambda tx: tx.journal.list(Page(kind="notice", limit=500)))
        return [each.summary for each in entries if each.detail.get("notification") == "update"]


@pytest.fixture
def fleet(tmp_path):
    with FakeRegistry() as registry:
        made = Fleet(tmp_path, registry)
        yield made
        made.stop()


def test_clearing_a_quarantine_is_judged_on_the_followers_that_it_releases(fleet):
    fleet.policy({"team": "ext", "target": "b", "tier": "forbidden"})
    fleet.start("a", "b")
    fleet.push("2", broken=True)
    fleet.run(20)
    with pytest.raises(Refused, match="deploy_service on b"):
        fleet.plane.components.quarantining.clear(
            replace(ADMIN, roles=("operator",), teams=("ext",)), "a", reason="test"
        )


def test_clearing_a_quarantine_needs_the_role_for_each_group_that_it_releases(fleet):
    fleet.start("a", "b", entries={"a": {"group": "staging"}})
    fleet.push("2", broken=True)
    fleet.run(20)
    with pytest.raises(Forbidden, match="without a group"):
        fleet.plane.components.quarantining.clear(replace(ADMIN, roles=("operator:staging",)), "a", reason="test")


def test_a_broken_image_reaches_one_of_twenty_and_the_next_good_one_reaches_all(fleet):
    names = [f"s{number}" for number in range(20)]
    fleet.start(*names)
    broken = fleet.push("2", broken=True)
    fleet.run(20)
    fleet.restart()
    fleet.push("2", amd64="2", arm64="rebuilt")  # the same image in another index
    fleet.run(8)
    assert (fleet.deployed(), fleet.deployed(broken)) == (["s0"], ["s0"])
    assert {fleet.running(name) for name in names} == {f"{fleet.image}:latest"}
    assert {each["state"] for each in fleet.updates().values()} == {"failed"}
    assert len(fleet.plane.components.incidents.views.page(ADMIN, Page())["items"]) == 1
    refused = fleet.plane.proposing.propose(
        ADMIN, kind="deploy_service", target="s1", params={"version": broken}, reason="x"
    )
    assert (refused["decision"], "failed on s0" in refused["reason"]) == ("deny", True)

    good = fleet.push("3")
    fleet.run(8)
    assert len(fleet.deployed(good)) == 1, fleet.state("s0")
    fleet.run(34)
    assert sorted(fleet.deployed(good)) == sorted(names)
    assert {each["state"] for each in fleet.updates().values()} == {"current"}


def test_one_approval_is_requested_and_a_tag_that_moves_after_it_changes_nothing(fleet):
    fleet.policy(tier="approval_required")
    fleet.start("a", "b")
    fleet.push("2")
    fleet.run()
    approved = fleet.push("3")
    fleet.run(8)
    assert [each.request.params["version"] for each in fleet.pending()] == [approved]
    assert (fleet.updates()["a"]["version_label"], fleet.updates()["a"]["source_label"]) == ("3", SOURCE)
    assert fleet.state("b") == ("waiting", "a takes it first")
    fleet.answer("approved")
    fleet.push("4")
    fleet.run(4)
    assert fleet.running("a") == approved


def test_a_rejected_image_is_not_requested_again_for_any_service(fleet):
    fleet.policy(tier="approval_required")
    fleet.start("a", "b")
    fleet.push("2")
    fleet.run()
    fleet.answer("denied")
    fleet.run(7200, step=1200)
    assert (fleet.pending(), fleet.state("a")[0], fleet.state("b")[0]) == ([], "held", "held")
    fleet.push("3")
    fleet.run()
    assert len(fleet.pending()) == 1


def test_an_approval_that_policy_no_longer_requires_is_withdrawn(fleet):
    fleet.policy(tier="approval_required")
    fleet.start()
    fleet.push("2")
    fleet.run()
    assert fleet.pending()
    fleet.policy()
    fleet.run()
    assert (fleet.deployed(), fleet.pending()) == (["web"], [])


def test_a_service_that_needs_no_approval_goes_first(fleet):
    fleet.policy({"target": "a", "tier": "approval_required"})
    fleet.start("a", "b")
    fleet.push("2")
    fleet.run()
    assert (fleet.deployed(), fleet.pending()) == (["b"], [])
    fleet.run(10)
    assert [each.request.target for each in fleet.pending()] == ["a"]


def test_a_rule_can_require_that_the_digest_has_passed_on_staging(fleet):
    fleet.policy({"target": "a", "tier": "auto", "verified_on": {"group": "staging"}})
    fleet.start("a", "b", "c", entries={"c": {"group": "staging", "follow": {"track": "digest", "min_age_s": 40}}})
    new = fleet.push("2")
    fleet.run(30)
    assert fleet.deployed() == ["b"]
    assert "has not passed its watch on group staging" in fleet.state("a")[1]
    for version in (new, f"{fleet.image}:latest"):
        manual = fleet.plane.proposing.preview(ADMIN, kind="deploy_service", target="a", params={"version": version})
        assert manual["verdict"] == "deny"
    fleet.run(30)
    assert fleet.deployed() == ["b", "c", "a"]


def test_age_counts_from_first_sight_across_a_restart_and_an_outage(fleet):
    fleet.start(min_age_s=100)
    fleet.push("2")
    fleet.run(50, step=5)
    fleet.registry.fault = lambda _: (503, {}, b"")
    fleet.restart()
    fleet.registry.fault = lambda _: None
    fleet.run(30, step=5)
    assert (fleet.deployed(), fleet.state()[0]) == ([], "waiting")
    fleet.run(30, step=5)
    assert fleet.deployed() == ["web"]


@pytest.mark.deep
def test_versions_are_followed_through_ten_thousand_tags(fleet):
    fleet.start(tag="1.2.0-alpine", track="minor")
    fleet.registry.tags["shop"] |= {f"0.{number}.0-alpine": "" for number in range(10_000)}
    fleet.run(4)
    assert (fleet.state(), fleet.deployed()) == (("current", ""), [])
    newest, *_ = (fleet.push(tag, tag) for tag in ("1.10.0-alpine", "1.9.0-alpine", "2.0.0-alpine", "1.11.0"))
    fleet.run()
    assert fleet.running() == newest


def test_higher_tags_of_an_earlier_numbering_are_passed_over(fleet):
    fleet.start(tag="4.6.5", track="major")
    for stray in ("20.04.1", "14.3.9", "14.3.8", "4.8.1259"):
        fleet.push(stray, stray, built="2021-01-01")
    fleet.run()
    assert fleet.state() == ("current", "")
    newest = fleet.push("5", "5.0.1", built="2025-12-01")
    fleet.run(8)
    assert fleet.running() == newest
    assert not any("14.3.8" in request for request in fleet.registry.requests)


@pytest.mark.parametrize("of_selector", [True, False])
def test_a_pin_of_the_user_is_followed_only_on_request(fleet, monkeypatch, of_selector):
    monkeypatch.setattr(follow, "FollowBlock", partial(follow.FollowBlock, of_selector=of_selector))
    fleet.start("a", "b")
    fleet.substrate.deployed("a", fleet.push("first"))
    for version in "23":
        new = fleet.push(version)
        fleet.run(30)
        assert (fleet.running("a") == new, fleet.running("b")) == (not of_selector, new)


def test_a_refusal_that_passes_only_delays_an_update(fleet):
    fleet.start()
    fleet.substrate.refusal = lambda *_: "not_ready: it has not answered yet"
    fleet.push("2")
    fleet.run()
    assert (fleet.state(), fleet.pending(), fleet.notices()) == (("waiting", "it has not answered yet"), [], [])
    del fleet.substrate.refusal
    fleet.run(30, step=5)
    assert fleet.deployed() == ["web"]


def test_a_rebuild_for_another_platform_restarts_nothing(fleet):
    fleet.start()
    fleet.push("", amd64="first", arm64="new")
    fleet.run()
    assert (fleet.state(), fleet.deployed()) == (("current", ""), [])


@pytest.mark.parametrize(
    ("fault", "state", "reason"),
    [
        (lambda fleet: setattr(fleet.registry, "auth", "bearer"), "error", "docker login"),
        (lambda fleet: fleet.registry.tags.clear(), "error", "HTTP 404"),
        (lambda fleet: fleet.registry.tags["shop"].clear(), "error", "may be deleted"),
        (lambda fleet: setattr(fleet.registry, "fault", lambda _: (429, {}, b"")), "error", "limits the rate"),
        (lambda fleet: setattr(fleet.registry, "fault", lambda _: 1 / 0), "error", "cannot reach"),
        (lambda fleet: fleet.push("", arm64="2"), "held", "no image for linux/amd64, only for linux/arm64"),
        (lambda fleet: fleet.substrate.pulled.clear(), "error", "built or loaded locally"),
        (lambda fleet: fleet.substrate.stopped("web"), "held", "not running"),
        (lambda fleet: fleet.write("FREEZE", ""), "held", "FREEZE"),
        (lambda fleet: fleet.policy({"tier": "forbidden"}), "held", "forbidden"),
    ],
)
def test_a_problem_changes_nothing_and_has_a_clear_status(fleet, fault, state, reason):
    fleet.start()
    fleet.push("2")
    fault(fleet)
    fleet.run(14)
    assert (fleet.state()[0], reason in fleet.state()[1]) == (state, True), fleet.state()
    assert (fleet.calls(), fleet.pending()) == ([], [])
    assert (reason in str(fleet.plane.fleet.overview(ADMIN)["warnings"])) == (state == "error")
    assert len(fleet.notices()) <= 1


def test_retry_after_holds_also_against_a_check_and_a_restart(fleet):
    fleet.start()
    fleet.registry.fault = lambda _: (429, {"Retry-After": "600"}, b"")
    fleet.run()
    fleet.registry.fault, before = lambda _: None, len(fleet.registry.requests)
    fleet.restart()
    assert not fleet.plane.components.updates.operations.check(ADMIN)["checking"]
    fleet.run(500, step=100)
    assert len(fleet.registry.requests) == before
    fleet.run(200, step=100)
    assert fleet.state()[0] == "current"


def test_a_check_polls_once_for_all_services(fleet):
    fleet.start("a", "b", "c", interval_s=3600)
    fleet.registry.requests.clear()
    assert fleet.plane.components.updates.operations.check(ADMIN)["checking"]
    fleet.run()
    assert fleet.registry.requests == ["HEAD /v2/shop/manifests/latest"]
    assert not fleet.plane.components.updates.operations.list(ADMIN)["checking"]


@pytest.mark.parametrize("by_hand", [True, False])
def test_an_update_that_was_taken_back_is_not_deployed_again(fleet, by_hand):
    fleet.start()
    fleet.push("2")
    fleet.run(16)
    if by_hand:
        fleet.propose("rollback")
    else:
        fleet.substrate.deployed("web", f"{fleet.image}:latest")
    fleet.run(30)
    assert (fleet.deployed(), fleet.running(), fleet.state()[0]) == (["web"], f"{fleet.image}:latest", "held")


def test_an_update_that_is_undone_during_its_watch_is_repeated_once(fleet):
    fleet.start(entries={"web": {"watch": WATCH | {"window_s": 14}}})
    new = fleet.push("2")
    for _ in range(2):
        assert any(fleet.run(2) or fleet.running() == new for _ in range(30))
        fleet.run(2)
        fleet.substrate.deployed("web", f"{fleet.image}:latest")
    fleet.run(40, step=4)
    assert (fleet.deployed(), fleet.state()[0]) == (["web", "web"], "held")


def test_an_update_that_the_engine_fails_twice_is_held_until_a_check(fleet):
    def fail(call):
        tries.append(call.request.target)
        return Outcome(ok=False, code="engine_error", detail="Docker returned HTTP 500")

    tries, fleet.substrate.actuate = [], fail
    fleet.start()
    new = fleet.push("2")
    for _ in range(4):
        fleet.run(20, step=4)
        fleet.clock.advance(1800)
    assert (len(tries), fleet.state()[0], "HTTP 500" in fleet.state()[1]) == (2, "held", True)
    del fleet.substrate.actuate
    fleet.plane.components.updates.operations.check(ADMIN)
    fleet.run(30, step=5)
    assert fleet.running() == new


def test_a_failed_pull_is_an_error_that_pages_nobody_and_is_retried_later(fleet):
    def fail(call):
        pulls.append(call.request.target)
        return Outcome(ok=False, code="image_missing", detail="it cannot be pulled (HTTP 429)")

    pulls, fleet.substrate.actuate = [], fail
    fleet.start("a", "b")
    fleet.push("2")
    fleet.run(20, step=4)
    assert (pulls, fleet.state("b")) == (["a"], ("error", "a could not pull it: it cannot be pulled (HTTP 429)"))
    for _ in range(2):
        fleet.clock.advance(1800)
        fleet.run(8)
    assert (len(pulls), fleet.plane.components.incidents.views.page(ADMIN, Page())["items"]) == (3, [])


def test_a_failed_image_that_another_tool_has_released_is_listed_as_failed(fleet):
    fleet.start("a", "b")
    broken = fleet.push("2", broken=True)
    fleet.run(16)
    fleet.substrate.pulled[f"{fleet.image}:latest"] = digest_in(broken)
    fleet.run(4)
    assert fleet.state("b")[1].startswith("it runs an image that has failed on a")


def test_a_service_that_is_down_on_a_failed_image_from_another_tool_takes_the_next_image(fleet):
    fleet.start("a", "b")
    broken = fleet.push("2", broken=True)
    fleet.run(16)
    fleet.substrate.pulled[f"{fleet.image}:latest"] = digest_in(broken)
    fleet.substrate.broken.add(f"{fleet.image}:latest")
    fleet.substrate.boot("b", version=f"{fleet.image}:latest")
    fleet.run(4)
    good = fleet.push("3")
    fleet.run(40)
    assert (fleet.running("b"), fleet.state("b")[0]) == (good, "current")


def test_a_cleared_quarantine_lets_the_image_be_tried_again(fleet):
    fleet.start()
    new = fleet.push("2", broken=True)
    fleet.run(30)
    fleet.substrate.broken.clear()
    fleet.plane.components.quarantining.clear(ADMIN, "web", reason="the cause was elsewhere")
    fleet.run(60, step=5)
    assert fleet.running() == new


def test_a_fix_is_deployed_while_the_rollback_waits_for_approval(fleet):
    fleet.policy(
        {"kind": "rollback_service", "tier": "approval_required"}, {"kind": "restart_service", "tier": "forbidden"}
    )
    fleet.start("a", "b")
    fleet.push("2", broken=True)
    fleet.run(16)
    assert [each.request.kind for each in fleet.pending()] == ["rollback_service"]
    fixed = fleet.push("3")
    fleet.run(30)
    assert (fleet.deployed(fixed), fleet.pending()) == (["a", "b"], [])


def test_a_closed_window_or_a_used_blast_radius_is_waited_out_without_an_approval(fleet):
    fleet.policy({"tier": "auto", "blast_radius": {"max_targets": 2, "window_s": 100}})
    fleet.start("a", "b", "c", "d")
    fleet.push("2")
    fleet.run(30)
    assert (len(fleet.deployed()), fleet.pending()) == (2, [])
    assert Counter(each["state"] for each in fleet.updates().values()) == {"current": 2, "waiting": 2}
    fleet.run(120, step=10)
    assert len(fleet.deployed()) == 4


def test_a_service_and_its_dependency_are_not_updated_together(fleet):
    fleet.start("a", "db", "web", entries={"web": {"depends_on": ["db"]}})
    fleet.push("2")
    for _ in range(20):
        fleet.run(2)
        assert not fleet.plane.store.read(lambda tx: tx.watches.running("db") and tx.watches.running("web"))
    assert fleet.deployed() == ["a", "web", "db"]


@pytest.mark.parametrize("mode", ["observe", "dry_run"])
def test_a_service_that_is_not_live_only_reports_the_image_once(fleet, mode):
    fleet.start(entries={"web": {"mode": mode}})
    fleet.push("2")
    fleet.run(20)
    assert (fleet.state()[0], fleet.calls(), len(fleet.notices())) == ("available", [], 1)


@pytest.mark.parametrize("variant", ["", "-alpine"])
def test_at_most_waits_for_the_moving_tag(fleet, variant):
    fleet.start(tag=f"1.100.0{variant}", track="minor", at_most="latest")
    pushed = {tag: fleet.push(tag, tag) for version in ("1.100.1", "1.101.0") for tag in (version, version + variant)}
    fleet.run()
    assert (fleet.deployed(), "latest names no recent version" in fleet.state()[1]) == ([], True)
    fleet.push("1.100.1")
    fleet.run(24)
    assert fleet.running() == pushed[f"1.100.1{variant}"]
    assert fleet.state() == ("current", f"1.101.0{variant} is above latest, which is 1.100.1")
    fleet.push("1.101.0")
    fleet.run(10)
    assert fleet.running() == pushed[f"1.101.0{variant}"]


@pytest.mark.parametrize(
    ("latest", "settings", "is_taken"),
    [("first", {}, False), ("older", {}, True), ("nightly", {}, True), ("first", {"at_most": "off"}, True)],
)
def test_by_default_a_track_takes_nothing_above_a_latest_that_is_not_behind(fleet, latest, settings, is_taken):
    fleet.start(tag="1.100.1", track="minor", **settings)
    fleet.push("older", "1.99.0")
    fleet.push(latest)
    beta = fleet.push("beta", "1.101.0")
    fleet.run(12)
    assert (fleet.running() == beta, fleet.notices()) == (is_taken, [])


def test_each_major_version_passes_its_watch_before_the_next(fleet):
    fleet.start(tag="29.0.1", track="major")
    steps = [fleet.push(each, each) for each in ("30.0.7", "31.0.1")]
    fleet.run(6)
    assert fleet.running() == steps[0]
    fleet.run(24)
    assert (fleet.running(), len(fleet.deployed())) == (steps[1], 2)


def test_a_version_outside_the_track_is_announced_once_for_each_major_version(fleet):
    fleet.start(tag="16.14", track="minor")
    for version in ("17.9", "17.10", "18.0"):
        fleet.push(version, version)
        fleet.run()
    assert sorted(fleet.notices()) == [f"web is not updated: {each} is outside its track" for each in ("17.9", "18.0")]


@pytest.mark.parametrize("has_volume", [True, False])
def test_a_tag_that_moves_back_requires_approval_where_there_is_data(fleet, has_volume):
    fleet.substrate.has_volume = has_volume
    fleet.start()
    fleet.push("7.0.0")
    fleet.run(20)
    lower = fleet.push("6.0.0")
    fleet.run(12)
    assert (fleet.running() != lower, "it is a downgrade" in fleet.state()[1]) == (has_volume, has_volume)


def test_a_skip_covers_the_rebuilds_of_a_version_but_not_those_of_the_running_one(fleet):
    fleet.policy(tier="approval_required")
    fleet.start()
    fleet.substrate.pulled[f"{fleet.image}:latest"] = digest_in(fleet.push("4.0.14-ls1"))
    states = []
    for skipped, rebuilt in (("4.0.14-ls2", "4.0.14-ls3"), ("4.0.15-ls290", "4.0.15-ls291")):
        fleet.push(skipped)
        fleet.run()
        fleet.plane.components.updates.choices.skip(ADMIN, "web")
        fleet.push(rebuilt)
        fleet.run()
        states.append(fleet.state()[0])
    assert states == ["waiting", "held"]


def test_each_service_of_a_repository_has_its_own_tag_filter(fleet):
    filters = {"a": {"exclude": "1.*[13579].*"}, "b": {"include": ["1.80.*"]}, "c": {}}
    entries = {name: {"follow": {"track": "minor", "interval_s": 4, **each}} for name, each in filters.items()}
    fleet.start(*filters, tag="1.80.0", entries=entries)
    pushed = [fleet.push(tag, tag) for tag in ("1.82.1", "1.80.3", "1.83.0")]
    fleet.run(24)
    assert [fleet.running(name) for name in filters] == pushed
    assert fleet.state("a") == ("current", "1.83.0 is left out by its tag filter")


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ({"include": r"^1\.\d+$"}, "expected a glob"),
        ({"exclude": []}, "a list of 1 to"),
        ({"exclude": "1.[0"}, "expected a glob"),
        ({"at_most": "shop:latest"}, "expected a tag"),
        ({"track": "digest", "at_most": "latest"}, "selects versions"),
    ],
)
def test_a_filter_that_cannot_work_is_rejected(keys, problem):
    assert follow.read_follow(findings := Findings(), located({"track": "minor"} | keys, "fleet.yml")) is None
    assert problem in findings.problems[0].reason


@pytest.mark.parametrize("tag_is_left", [True, False])
def test_an_old_high_tag_loses_although_the_running_digest_is_deleted(fleet, tag_is_left):
    fleet.start(tag="4.6.0", track="major")
    del fleet.registry.objects[fleet.registry.tags["shop"].pop("4.6.0")]
    if tag_is_left:
        fleet.push("rebuilt", "4.6.0")
    fleet.push("old", "20.04.1", built="2021-01-01")
    patch = fleet.push("patch", "4.6.1")
    fleet.run(8)
    assert fleet.running() == patch


def test_the_engine_dates_an_image_of_which_the_registry_has_nothing_left(fleet):
    fleet.substrate.built_at = fleet.clock.now()
    fleet.start(tag="4.6.0", track="major")
    del fleet.registry.objects[fleet.registry.tags["shop"].pop("4.6.0")]
    fleet.push("old", "20.04.1", built="2021-01-01")
    newer = fleet.push("new", "5.0.0", built="2027-01-01")
    fleet.run(8)
    assert fleet.running() == newer


def test_polls_leave_a_reserve_of_the_pull_quota_and_pay_for_nothing_twice(fleet):
    fleet.start()
    fleet.registry.pulls_left, new = 22, fleet.push("2")
    fleet.run(20)
    assert (fleet.registry.pulls_left, "kept for deploys and rollbacks" in fleet.state()[1]) == (20, True)
    fleet.registry.pulls_left = 22
    fleet.run(10)
    assert (fleet.registry.pulls_left, fleet.running()) == (20, new)


def test_the_command_for_a_held_update_parses(fleet):
    fleet.policy(tier="approval_required")
    fleet.start()
    new = fleet.push("2")
    fleet.run()
    fleet.answer("denied")
    fleet.run()
    _, group, verb, *words = shlex.split(fleet.updates()["web"]["command"])
    command = typer.main.get_command(application()).get_command(None, group).get_command(None, verb)
    assert (verb, command.make_context(verb, words).params["service"]) == ("deploy", "web")
    assert fleet.updates()["web"]["available"] == new


def test_an_image_change_needs_a_verified_release_is_recorded_first_and_ends_at_a_freeze(fleet):
    def recorded():
        entries = fleet.plane.store.read(lambda tx: tx.journal.list(Page(kind="image")))
        return [each.detail["state"] for each in reversed(entries)]

    def fail():
        assert recorded()[-1] == "started"
        raise Retryable("refused")

    fleet.start()
    changes = [ImageChange("remove", fail, removes=True)]
    cleanup = ImageCleanup(fleet.plane.store, fleet.plane.configuration, lambda *_: iter(changes))
    assert cleanup.run() == 0
    fleet.push("2")
    fleet.run(24)
    assert ([cleanup.run() for _ in range(4)], recorded()) == ([1, 1, 1, 0], ["started", "failed"] * 3)
    changes.insert(0, ImageChange("tag", lambda: fleet.plane.administration.freeze(ADMIN, reason="", for_s=None)))
    fleet.push("3")
    fleet.run(24)
    assert ([cleanup.run() for _ in range(2)], recorded()[6:]) == ([1, 0], ["started", "done"])


def test_a_tag_moves_as_soon_as_its_update_is_ready_and_an_image_is_removed_after_the_watch(fleet):
    done = []
    changes = [ImageChange(name, partial(done.append, name), removes=name == "remove") for name in ("tag", "remove")]
    fleet.start()
    cleanup = ImageCleanup(fleet.plane.store, fleet.plane.configuration, lambda *_: iter(changes))
    fleet.push("2")
    for _ in range(24):
        fleet.run(2)
        cleanup.run()
    assert done == ["tag", "tag", "remove"]


def test_a_kept_image_is_removed_on_record_and_not_in_a_freeze(fleet):
    done = []
    fleet.start()
    expired = [ImageChange("remove", partial(done.append, "removed"))]
    cleanup = ImageCleanup(fleet.plane.store, fleet.plane.configuration, lambda *_: iter(()), lambda _: iter(expired))
    fleet.plane.administration.freeze(ADMIN, reason="", for_s=30)
    cleanup.run()
    assert done == []
    fleet.run(62, step=31)
    cleanup.run()
    assert (done, len(fleet.plane.store.read(lambda tx: tx.journal.list(Page(kind="image"))))) == (["removed"], 2)


def test_an_image_of_unproven_origin_is_held_unless_the_registry_has_it(fleet):
    fleet.substrate.unproven = True
    fleet.start()
    pushed, fleet.substrate.pulled[f"{fleet.image}:latest"] = fleet.substrate.pulled.copy(), f"sha256:{'a' * 64}"
    newer = fleet.push("second")
    fleet.run(12)
    assert (fleet.state()[0], fleet.deployed()) == ("held", [])
    assert "built or loaded locally" in fleet.state()[1]
    assert (fleet.updates()["web"]["available"], fleet.updates()["web"]["command"]) == (
        newer,
        "fleetwarden updates deploy web",
    )
    fleet.substrate.pulled = pushed
    fleet.run(12)
    assert fleet.deployed(newer) == ["web"]


def test_a_proven_origin_outlasts_a_restart_and_the_deletion_of_the_image(fleet):
    fleet.substrate.unproven = True
    fleet.start()
    fleet.run()
    fleet.restart()
    del fleet.registry.objects[fleet.substrate.pulled[f"{fleet.image}:latest"]]
    newer = fleet.push("second")
    fleet.run(12)
    assert fleet.deployed(newer) == ["web"]


def test_a_held_update_is_announced_once_although_its_state_changes_meanwhile(fleet):
    fleet.start(entries={"web": {"mode": "observe"}})
    fleet.push("2")
    fleet.run(20)
    fleet.registry.fault = lambda _: (500, {}, b"")
    fleet.restart()
    fleet.run(6)
    assert fleet.state()[0] == "error"
    fleet.registry.fault = lambda _: None
    fleet.plane.components.updates.operations.check(ADMIN)
    fleet.run(20)
    assert (fleet.state()[0], len([each for each in fleet.notices() if "is available" in each])) == ("available", 1)
