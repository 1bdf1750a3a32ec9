"""Which revision real processes run after edits, stops, failed releases and renames, judged by what they log."""

import os
import signal
import sys
import time
from pathlib import Path

import pytest

from fleetwarden.app.auth.identity import Caller, local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.ports.stores import Page
from tests.adapters.substrates.process.yard import free_ports

PASSES = ("configuration", "fleet_reconciler", "worker", "action_executor", "deploy_watch")
ROOMY = "rate_limit: {max: 99, window_s: 3600}, blast_radius: {max_targets: 99, window_s: 3600}"
ANN = Caller(person="ann", token="", roles=("approver",))
NO_DEPLOYS = "kind: deploy_service, tier: forbidden, final: true"


class Host:
    """A plane over real processes, stepped by hand. A replica exits at once if a file names its version or word."""

    def __init__(self, folder):
        self.folder = folder
        self.policy()
        self.declare()
        environment = {"FLEET_RECONCILER": "1", "FLEET_ACTUATOR": "process", "FLEET_DATA_DIR": str(folder)}
        self.plane = Plane(load_settings(folder, environment))
        self.plane.deferrals._interval_s = 0.05
        self.settles_at("1 old")

    def policy(self, *rules, default="auto"):
        listed = ", ".join(f"{{target: '*', {rule}}}" for rule in rules)
        (self.folder / "policy.yml").write_text(
            f"version: 1\ndefaults: {{tier: {default}, {ROOMY}}}\nrules: [{listed}]"
        )

    def declare(self, version="1", word="old", *, name="web", fields="", process=""):
        script = f"echo $$ {{version}} {word} >> ran; test -e bad-{{version}} -o -e bad-{word} || exec sleep 120"
        (self.folder / "fleet.yml").write_text(
            f"version: 1\nservices:\n- {{name: {name}, version: '{version}', watch: {{window_s: 600, grace_s: 0}},"
            f" process: {{command: [sh, -c, '{script}'], stop_grace_s: 1, {process}}}, {fields}}}"
        )

    def starts(self):
        log = self.folder / "ran"
        return [line.split(" ", 1) for line in log.read_text().splitlines()] if log.exists() else []

    def pids(self):
        return [int(pid) for pid, _ in self.starts() if _alive(pid)]

    def running(self):
        return [what for pid, what in self.starts() if _alive(pid)]

    def step(self, times=1):
        for name in PASSES * times:
            self.plane.tick(name)
            while self.plane.executor.executing():  # each call has a deadline
                time.sleep(0.01)

    def until(self, condition):
        deadline = time.monotonic() + 60
        while self.step() or not condition():
            assert time.monotonic() < deadline, (self.starts(), self.plane.fleet.service(ANN, "web")["reason"])
            time.sleep(0.02)

    def settles_at(self, *running):
        self.until(lambda: sorted(self.running()) == sorted(running))
        self.step(4)
        assert sorted(self.running()) == sorted(running)

    def propose(self, kind, **params):
        answer = self.plane.proposing.propose(
            local_admin(), kind=f"{kind}_service", target="web", params=params, reason="x"
        )
        self.step(2)
        return answer["decision"]

    def pending(self):
        return self.plane.store.read(lambda tx: tx.approvals.in_state(ApprovalState.PENDING))

    def grant(self, kind):
        self.until(lambda: any(approval.request.kind == f"{kind}_service" for approval in self.pending()))
        [approval] = [approval for approval in self.pending() if approval.request.kind == f"{kind}_service"]
        self.plane.approving.answer(ANN, approval.id, decision="approved", reason=None)
        return approval

    def kill(self):
        os.kill(pid := self.pids()[0], signal.SIGKILL)
        self.until(lambda: not _alive(pid))

    def status(self):
        return self.plane.fleet.service(ANN, "web")

    def close(self):
        self.plane.stop()
        for pid in self.pids():
            os.kill(pid, signal.SIGKILL)


def _alive(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


@pytest.fixture
def host(tmp_path):
    made = Host(tmp_path)
    yield made
    made.close()


def test_a_release_that_awaits_approval_leaves_the_old_version_its_own_health_check(host):
    host.policy("kind: deploy_service, tier: approval_required")
    check = "health: {{command: [test, -e, {}], start_grace_s: 0.5, failures: 1}}"
    (host.folder / "ready-1").touch()
    host.declare(process=check.format("ready-1"))  # applies at once
    host.step(2)
    host.declare("2", process=check.format("ready-2"))
    host.until(host.pending)
    host.step(4)
    assert (host.status()["status"], len(host.starts())) == ("up", 1)
    (host.folder / "ready-1").unlink()
    host.until(lambda: len(host.starts()) > 1)
    assert host.starts()[1][1] == "1 old"


@pytest.mark.parametrize("listed", ["'1': {}, '2': {irreversible: true}", "'1': {}"], ids=["listed", "git revert"])
def test_leaving_an_irreversible_version_requires_approval(host, listed):
    host.declare("2", process="versions: {'1': {}, '2': {irreversible: true}}")
    host.grant("deploy")
    host.settles_at("2 old")
    host.declare("1", process=f"versions: {{{listed}}}")
    host.kill()
    host.settles_at("2 old")
    assert "which it would leave" in host.grant("deploy").reason
    host.settles_at("1 old")


@pytest.mark.smoke
@pytest.mark.parametrize("off", ["desired: stopped", "replicas: 0"])
def test_a_service_comes_back_as_it_last_ran_where_deploys_are_forbidden(host, off):
    host.policy(NO_DEPLOYS)
    host.declare(fields=off)
    host.settles_at()
    host.declare(word="new")
    host.settles_at("1 old")


def test_an_edit_that_a_start_left_out_is_proposed_by_itself(host):
    host.policy("kind: deploy_service, tier: approval_required")
    host.declare(fields="desired: stopped")
    host.settles_at()
    host.declare(word="new")
    host.settles_at("1 old")
    assert "edited definition" in host.grant("restart").reason
    host.settles_at("1 new")


def test_a_start_applies_an_edit_and_a_count_that_policy_allows(host):
    host.declare(fields="desired: stopped")
    host.settles_at()
    host.declare(word="new", fields="replicas: 2")
    host.settles_at("1 new", "1 new")
    assert len(host.starts()) == 3


def test_a_start_keeps_the_count_where_scaling_is_forbidden(host):
    host.policy("kind: scale_service, tier: forbidden, final: true")
    host.declare(fields="desired: stopped, replicas: 4")
    host.settles_at()
    host.declare(fields="replicas: 4")
    host.settles_at("1 old")


@pytest.mark.parametrize(
    ("rules", "default", "frozen", "decision"),
    [
        ((NO_DEPLOYS,), "auto", False, "deny"),
        (("kind: deploy_service, tier: approval_required",), "auto", False, "queue_approval"),
        ((), "forbidden", False, "deny"),
        ((), "auto", True, "deny"),
        ((), "approval_required", False, "queue_approval"),
        (("kind: deploy_service, tier: auto",), "approval_required", False, "allow"),
    ],
)
@pytest.mark.parametrize("kind", ["restart", "start"])
def test_an_operators_request_that_applies_an_edit_is_a_deploy(host, kind, rules, default, frozen, decision):
    if kind == "start":
        host.propose("stop")
    host.policy(f"kind: {kind}_service, tier: auto", *rules, default=default)
    if frozen:
        host.plane.administration.freeze(local_admin(), reason="x", for_s=None, scope="kind", value="deploy_service")
    host.declare(word="new")
    host.step()
    assert host.propose(kind) == decision
    host.settles_at(*(["1 new"] if decision == "allow" else ["1 old"] * (kind == "restart")))


def test_an_unlisted_irreversible_version_keeps_its_mark_through_a_restart_and_a_later_deploy(host):
    host.declare("2", process="versions: {'1': {}, '2': {irreversible: true}}")
    host.grant("deploy")
    host.settles_at("2 old")
    host.declare("3", fields="desired: stopped")
    host.settles_at()
    host.declare("3")
    host.settles_at("2 old")
    host.grant("deploy")
    host.settles_at("3 old")
    assert host.propose("rollback", version="2") == "queue_approval"
    assert host.propose("rollback") == "queue_approval"  # version 1 has not seen the data that 2 left
    assert [approval.request.params["version"] for approval in host.pending()] == ["1"]


def test_an_operator_can_start_a_service_as_it_last_ran(host):
    host.propose("stop")
    host.policy(NO_DEPLOYS, "kind: scale_service, tier: forbidden")
    host.declare(word="new", fields="replicas: 3")
    host.step()
    assert (host.propose("start"), host.propose("start", as_before=True)) == ("deny", "allow")
    host.settles_at("1 old")


def test_a_stop_and_a_start_do_not_leave_an_irreversible_version_that_was_partly_deployed(host):
    health = "health: {command: [sh, -c, 'sleep 0.2; test ! -e bad-{version}']}"
    listed = f"{health}, versions: {{'1': {{}}, '2': {{irreversible: true}}}}"
    host.declare(fields="replicas: 2", process=listed)
    host.settles_at("1 old", "1 old")
    (host.folder / "bad-2").touch()
    host.declare("2", fields="replicas: 2", process=listed)
    host.grant("deploy")
    host.until(lambda: "quarantine" in " ".join(host.status()["notes"]))
    host.declare("2", fields="replicas: 2, desired: stopped", process=listed)
    host.settles_at()
    host.declare("2", fields="replicas: 2", process=listed)
    host.until(lambda: host.status()["reason_code"] == "version_quarantined")
    assert host.running() == []


def test_a_rollback_restores_the_revision_that_ran_and_not_the_edited_one(host):
    host.declare("2")
    host.settles_at("2 old")
    host.policy(NO_DEPLOYS)
    host.declare("2", "new")
    host.step()
    assert host.propose("rollback") == "allow"
    host.settles_at("1 old")


def test_an_approved_restart_does_not_cover_a_deploy_that_it_has_come_to_imply(host):
    host.declare("2")
    host.settles_at("2 old")
    host.declare("1", "new")
    host.settles_at("1 new")
    host.propose("rollback", version="2")
    host.policy("kind: restart_service, tier: approval_required", "kind: deploy_service, tier: approval_required")
    host.declare("1", "newer")
    host.step()
    host.propose("restart")
    host.propose("rollback", version="1")
    host.settles_at("1 new")
    first = host.grant("restart")
    host.until(lambda: [approval.seq > first.seq for approval in host.pending()] == [True])
    assert host.running() == ["1 new"]


def fail_a_release(host, *rules):
    """Two replicas of 1, then a release of 2 that does not come up; its rollback waits for approval."""
    health = "health: {command: [sh, -c, 'test ! -e bad-{version}'], start_grace_s: 5}"
    host.declare(fields="replicas: 2", process=health)
    host.settles_at("1 old", "1 old")
    host.until(lambda: host.status()["ready"] == 2)
    host.policy("kind: rollback_service, tier: approval_required", *rules)
    (host.folder / "bad-2").touch()
    host.declare("2", fields="replicas: 2", process=health)
    host.until(host.pending)
    return health


def test_new_replicas_get_the_stable_revision_while_a_rollback_waits(host):
    health = fail_a_release(host)
    failed = len(host.starts())
    host.declare("2", fields="replicas: 4", process=health)
    host.settles_at("1 old", "1 old", "1 old")
    assert [what for _, what in host.starts()[failed:]] == ["1 old", "1 old"]
    assert host.status()["block"]["command"] == "fleetwarden approvals grant A-1"
    host.grant("rollback")
    host.settles_at(*["1 old"] * 4)


@pytest.mark.parametrize("kinds", [["restart"], ["stop", "start"]], ids=" and ".join)
def test_after_a_rollback_no_request_brings_back_the_failed_releases_definition(host, kinds):
    (host.folder / "bad-broken").touch()
    host.declare("2", "broken", process="health: {command: [sh, -c, 'sleep 0.2; test ! -e bad-broken']}")
    host.until(lambda: host.status()["reason_code"] == "version_quarantined")
    assert [host.propose(kind) for kind in kinds] == ["allow"] * len(kinds)
    host.settles_at("1 old")
    assert [what for _, what in host.starts()][-2:] == ["1 old", "1 old"]


def test_a_pending_rollback_is_the_remedy_of_a_failed_release_until_the_file_is_reverted(host):
    host.plane.deferrals._interval_s = 60
    host.policy("kind: rollback_service, tier: approval_required")
    (host.folder / "bad-2").touch()
    host.declare("2")
    host.until(lambda: host.pending() and host.status()["reason_code"] == "waits_for" and len(host.starts()) > 2)
    assert host.status()["block"]["command"] == "fleetwarden approvals grant A-1"
    assert host.plane.explaining.explain(ANN, "web")["block"] == host.status()["block"]
    host.declare("1")
    host.settles_at("1 old")
    host.until(lambda: not host.pending())


@pytest.mark.parametrize(("version", "replicas"), [("1", 1), ("1", 2), ("", 1)])
@pytest.mark.deep
def test_an_edit_that_fails_after_a_restart_is_rolled_back(host, version, replicas):
    def declare(word):
        health = f"health: {{command: [sh, -c, 'sleep 0.2; test ! -e bad-{word}']}}"
        host.declare(word=word, name="app", fields=f"replicas: {replicas}", process=f"env: {{APP: x}}, {health}")
        if not version:
            text = (host.folder / "fleet.yml").read_text()
            (host.folder / "fleet.yml").write_text(text.replace(" version: '1',", "").replace("{version}", "1"))

    declare("good")
    host.settles_at("1 old", *["1 good"] * replicas)
    (host.folder / "bad-broken").touch()
    declare("broken")
    host.step()
    host.plane.proposing.propose(local_admin(), kind="restart_service", target="app", params={}, reason="x")
    host.until(lambda: "1 broken" in [what for _, what in host.starts()])
    host.settles_at("1 old", *["1 good"] * replicas)


def test_repeated_crashes_do_not_apply_an_edit_while_another_replica_is_ready(host):
    host.declare(fields="replicas: 2")
    host.settles_at("1 old", "1 old")
    host.declare(word="new", fields="replicas: 2")
    for _ in range(3):
        host.kill()
        host.settles_at("1 old", "1 old")
    assert "1 new" not in [what for _, what in host.starts()]


@pytest.mark.deep
def test_an_edit_that_a_repair_tried_is_rolled_back_if_it_fails(host):
    (host.folder / "bad-broken").touch()
    host.declare(word="broken")
    host.kill()
    host.settles_at("1 old")
    host.kill()
    host.until(lambda: "1 broken" in [what for _, what in host.starts()])
    host.settles_at("1 old")
    tried = [what for _, what in host.starts()].count("1 broken")
    host.kill()
    host.settles_at("1 old")
    assert [what for _, what in host.starts()].count("1 broken") == tried


def test_a_rollback_without_a_version_undoes_the_last_edit(host):
    host.declare(word="wrong")
    host.step()
    host.propose("restart")
    host.settles_at("1 wrong")
    assert host.propose("rollback") == "allow"
    host.settles_at("1 old")


def test_a_stop_and_a_start_keep_the_hold_of_a_manual_rollback(host):
    host.declare("2")
    host.settles_at("2 old")
    for kind in ("rollback", "stop", "start"):
        host.propose(kind)
    host.settles_at("1 old")
    assert host.status()["reason_code"] == "version_rolled_back"


def test_a_start_that_replaces_a_dead_replica_is_a_restart(host):
    host.policy("kind: restart_service, tier: forbidden")
    host.kill()
    assert host.propose("start") == "deny"


def test_a_count_that_is_held_does_not_hold_a_deploy(host):
    host.policy("kind: scale_service, tier: forbidden")
    host.declare("2", fields="replicas: 4")
    host.settles_at("2 old")


def test_an_edited_revision_of_a_quarantined_version_is_deployed(host):
    (host.folder / "bad-broken").touch()
    host.declare("2", "broken", process="health: {command: [sh, -c, 'sleep 0.2; test ! -e bad-broken']}")
    host.until(lambda: host.status()["reason_code"] == "version_quarantined")
    host.settles_at("1 old")
    host.declare("2", "fixed")
    host.settles_at("2 fixed")
    host.declare("2", "broken")
    host.step()
    assert host.propose("deploy", version="2") == "deny"


@pytest.mark.deep
def test_a_failed_revision_does_not_use_up_the_restarts_of_the_good_one(host):
    host.policy(
        "kind: restart_service, tier: auto, rate_limit: {max: 2, window_s: 3600}",  # a third would wait five minutes
        "kind: rollback_service, tier: forbidden",
    )
    (host.folder / "bad-broken").touch()
    host.declare(word="broken")
    host.step()
    host.propose("restart")
    host.until(lambda: [what for _, what in host.starts()[-2:]] == ["1 broken"] * 2)
    host.step(8)
    host.declare()
    host.settles_at("1 old")
    host.kill()
    host.settles_at("1 old")
    assert [what for _, what in host.starts()].count("1 broken") == 2


@pytest.mark.parametrize("stop", [None, "declared", "override"])
def test_a_rename_requires_approval_unless_the_old_service_was_declared_stopped(host, stop):
    if stop == "override":
        host.propose("stop")
    elif stop:
        host.declare(fields="desired: stopped")
    host.settles_at(*["1 old"] * (stop is None))
    host.declare(name="site")
    host.until(lambda: host.pending() or len(host.starts()) == 2)
    assert len(host.starts()) == (2 if stop == "declared" else 1)
    notices = host.plane.store.read(lambda tx: tx.journal.list(Page(kind="notice", target="site", limit=9)))
    assert any("web has the same definition" in notice.summary for notice in notices) == (stop != "declared")


@pytest.mark.parametrize(
    ("rule", "cause"),
    [("tier: forbidden", "forbidden"), ("tier: auto, rate_limit: {max: 0, window_s: 60}", "rate_zero"), ("", "freeze")],
)
@pytest.mark.parametrize("restarts", [1, 99], ids=["spent restarts", "backoff"])
def test_a_held_rollback_is_the_cause_that_a_failed_release_reports(host, rule, cause, restarts):
    def block():
        return host.status()["block"] or {}

    host.plane.deferrals._interval_s = 60
    limit = f"kind: restart_service, tier: auto, rate_limit: {{max: {restarts}, window_s: 3600}}"
    host.policy(limit, *([f"kind: rollback_service, {rule}"] if rule else []))
    if not rule:
        host.plane.administration.freeze(local_admin(), reason="x", for_s=None, scope="kind", value="rollback_service")
    (host.folder / "bad-2").touch()
    host.declare("2")
    host.until(lambda: block().get("kind") == "rollback_service" and (not rule or len(host.starts()) > 2))
    assert block()["cause"] == cause
    assert host.plane.explaining.explain(ANN, "web")["block"] == block()
    if rule:
        host.policy(limit)
        host.until(lambda: block().get("command") == "fleetwarden rollback web --reason …")
        assert host.propose("rollback") == "allow"
        host.settles_at("1 old")


def test_a_stable_replica_is_repaired_while_a_failed_one_waits_for_its_rollback(host):
    fail_a_release(host)
    host.settles_at("1 old")
    host.plane.deferrals._interval_s = 60
    host.step(4)
    host.kill()
    host.settles_at("1 old")


def test_a_health_check_that_was_saved_before_its_release_does_not_spoil_the_rollback(host):
    check = "health: {{command: [sh, -c, 'sleep 0.2; test -e {} -a ! -e bad-{{version}}'], failures: 1}}"
    (host.folder / "old-path").touch()
    host.declare(process=check.format("old-path"))
    host.step(2)
    host.declare(process=check.format("new-path-{version}"))
    host.until(lambda: len(host.starts()) == 2)
    (host.folder / "bad-2").touch()
    host.declare("2", process=check.format("new-path-{version}"))
    host.until(lambda: host.status()["reason_code"] == "version_quarantined")
    host.settles_at("1 old")
    assert host.status()["status"] == "up"


@pytest.mark.parametrize("shift", [1, -1])
def test_a_release_may_shift_its_ports_onto_those_of_its_other_replicas(host, shift):
    listens = "import socket, sys, time; s = socket.create_server(('127.0.0.1', int(sys.argv[1]))); time.sleep(120)"
    (host.folder / "listen.py").write_text(listens)
    first = free_ports(5) + 1

    def declare(version, port):
        host.declare(version, name="app", fields="replicas: 3", process=f"port: {port}, health: {{tcp: '{{port}}'}}")
        registry = host.folder / "fleet.yml"
        registry.write_text(registry.read_text().replace("sleep 120", f"{sys.executable} listen.py {{port}}"))

    declare("1", first)
    host.until(lambda: host.plane.fleet.service(ANN, "app")["ready"] == 3)
    declare("2", first + shift)
    host.settles_at("1 old", *["2 old"] * 3)
    assert len(host.starts()) == 7


def test_a_deploy_of_the_running_version_that_replaces_a_dead_replica_is_a_restart(host):
    host.policy("kind: restart_service, tier: forbidden")
    host.kill()
    assert host.propose("deploy", version="1") == "deny"


def test_a_scale_to_zero_that_is_held_does_not_hold_a_repair(host):
    host.policy("kind: scale_service, tier: approval_required")
    host.declare(fields="replicas: 0")
    host.until(host.pending)
    host.kill()
    host.settles_at("1 old")


def test_a_held_repair_is_reported_before_a_held_deploy(host):
    host.policy("kind: restart_service, tier: auto, rate_limit: {max: 0, window_s: 60}", NO_DEPLOYS)
    host.declare("2")
    host.kill()
    host.step()
    assert host.status()["block"]["cause"] == host.plane.explaining.explain(ANN, "web")["block"]["cause"] == "rate_zero"


def test_plan_explain_and_the_approval_show_the_same_impact(host):
    host.policy("kind: deploy_service, tier: approval_required")
    host.declare("2")
    host.until(host.pending)
    [step] = host.plane.planning.plan(ANN)["steps"]
    shown = {step["impact"], host.plane.explaining.explain(ANN, "web")["proposed"]["impact"]}
    shown.add(host.status()["approval"]["evidence"]["impact"]["summary"])
    assert shown == {"replaces #0 with version 2; an outage: no replica stays ready"}


def test_plan_names_a_pending_approval_of_a_service_that_needs_nothing(host):
    host.policy("kind: stop_service, tier: approval_required")
    host.step()
    assert host.propose("stop") == "queue_approval"
    assert "(stop_service) waits for approval" in host.plane.planning.plan(ANN)["at_rest"]["web"]["reason"]


def test_a_mistyped_health_check_costs_one_restart_and_its_correction_none(host):
    check = "health: {{command: [test, -e, {}], start_grace_s: 0.3, failures: 1}}"
    host.declare(process=check.format("ran"))
    host.step(3)
    host.declare(process=check.format("rna"))
    host.until(lambda: (host.status()["block"] or {}).get("cause") == "incurable")
    assert "the edited health check has never passed" in host.status()["reason"]
    host.declare(process=check.format("ran"))
    host.until(lambda: host.status()["status"] == "up")
    assert len(host.starts()) == 2


def test_a_stopped_irreversible_version_starts_as_before_while_leaving_it_awaits_approval(host):
    listed = "versions: {'1': {}, '2': {irreversible: true}}"
    host.declare("2", process=listed)
    host.grant("deploy")
    host.settles_at("2 old")
    host.declare("2", process=listed, fields="desired: stopped")
    host.settles_at()
    host.declare("1", process=listed)
    host.settles_at("2 old")
    host.grant("deploy")
    host.settles_at("1 old")
