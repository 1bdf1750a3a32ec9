"""Incidents on a whole plane: one for each root cause, one page, one resolve."""

import json

import pytest
from msgspec.structs import replace

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.controllers.admission.gate import withdraw
from fleetwarden.controllers.incidents import controller
from fleetwarden.domain.errors import FleetError, Retryable
from fleetwarden.domain.fleet import ObservedService, ServiceStatus
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.incidents.notifying import REMIND_AFTER
from fleetwarden.ports.stores import Page
from fleetwarden.testing import FakeSubstrate
from fleetwarden.testing.substrate import Delivery
from fleetwarden.wording.postmortem import markdown
from tests.app.site import PASSES, Site

pytestmark = pytest.mark.slow

ADMIN = local_admin()
WATCH = {"window_s": 20, "poll_s": 1, "grace_s": 1}
DEPENDANTS = [f"app{number}" for number in range(10)]
STACK_IS_DOWN = "db is down, 0 of 1 ready; 10 services are failing with it (app0, app1, app2 and 7 more)"


class OnCall(Site):
    def policy(self, **tiers):
        limits = {"rate_limit": {"max": 99, "window_s": 3600}, "blast_radius": {"max_targets": 999, "window_s": 3600}}
        rules = [
            {"kind": f"{kind}_service", **(rule if isinstance(rule, dict) else {"tier": rule})}
            for kind, rule in tiers.items()
        ]
        self.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": "auto", **limits}, "rules": rules}))

    def services(self, **entries):
        listed = [{"name": name, "watch": WATCH, **fields} for name, fields in entries.items()]
        self.write("fleet.yml", json.dumps({"version": 1, "services": listed}))

    def start(self, **entries):
        self.services(**entries)
        for name, fields in entries.items():
            self.substrate.boot(name, fields.get("replicas", 1), version=fields.get("version", ""))
        self.restart()

    def stack(self):
        self.start(db={}, **{name: {"depends_on": ["db"]} for name in DEPENDANTS})

    def incidents(self):
        views = self.plane.components.incidents.views
        found = [views.show(ADMIN, each["id"]) for each in reversed(views.page(ADMIN, Page())["items"])]
        return [each for each in found if not each["merged_into"]]

    def notices(self):
        entries = self.plane.store.read(lambda tx: tx.journal.list(Page(kind="notice", limit=500)))
        return [entry for entry in reversed(entries) if entry.actor == "incident" or entry.severity == "critical"]

    def messages(self):
        return [(entry.severity, entry.summary) for entry in self.notices()]

    def routes(self, routes):
        """Return the list for `deliver` to fill."""
        targets = '{oncall: {url: "http://127.0.0.1:9/a"}, chat: {url: "http://127.0.0.1:9/b"}}'
        self.write("notify.yml", f"version: 1\ntargets: {targets}\nroutes: {routes}")
        return []

    def deliver(self, sent, seconds):
        self.plane.components.notifications.channel.send = lambda target, message: sent.append((target.name, message))
        self.run(seconds, passes=(*PASSES, "messages"))

    def approve(self):
        for approval in self.pending():
            self.plane.approving.answer(ADMIN, approval.job_id, decision="approved", reason="")

    def release(self, **tiers):
        self.policy(**tiers)
        self.start(shop={"replicas": 2, "version": "1.1"})
        self.services(shop={"replicas": 2, "version": "1.2"})
        self.substrate.broken.add("1.2")
        self.run(20)


@pytest.fixture
def fleet(tmp_path):
    made = OnCall(tmp_path)
    made.policy()
    yield made
    made.stop()


def test_a_crash_that_needs_approval_is_one_page_and_one_resolve_under_one_key(fleet):
    fleet.policy(restart="approval_required")
    fleet.start(web={})
    fleet.substrate.said["web", 0] = ["cannot import a module"]
    fleet.substrate.crash("web", 0)
    fleet.run(10)
    [incident], [approval] = fleet.incidents(), fleet.pending()
    assert fleet.messages() == [("critical", "web is down, 0 of 1 ready. Approve the restart of replica 0")]
    assert (incident["state"], incident["approvals"]) == ("open", [approval.id])
    assert incident["next_steps"][0]["command"] == f"fleetwarden approvals grant {approval.id}"
    assert incident["output"]["lines"] == ["cannot import a module"]
    fleet.approve()
    fleet.run(8)
    assert fleet.incidents()[0]["state"] == "recovering"
    fleet.run(40)
    [incident], (page, resolve) = fleet.incidents(), fleet.notices()
    assert (incident["state"], incident["next_steps"]) == ("resolved", [])
    assert resolve.summary == "Resolved: web has recovered, 1 of 1 ready"
    assert [(each.detail["key"], each.detail["closed"]) for each in (page, resolve)] == [
        (incident["key"], False),
        (incident["key"], True),
    ]
    assert [entry["text"] for entry in incident["tried"]] == ["web: restart of replica 0 was done"]
    assert f"| web: restart of replica 0 was approved by {ADMIN.person} | {approval.id} |" in markdown(incident)


def test_a_crash_that_the_plane_repairs_is_recorded_and_wakes_nobody(fleet):
    fleet.start(web={})
    fleet.substrate.crash("web", 0)
    fleet.run(2, passes=("fleet_reconciler", "service_faults", "incidents"))
    fleet.run(60)
    assert ([each["state"] for each in fleet.incidents()], fleet.messages()) == (["resolved"], [])


def test_a_crash_within_the_watch_of_a_start_wakes_nobody_either(fleet):
    fleet.services(web={})
    fleet.restart()
    fleet.substrate.crash("web", 0)
    fleet.run(60)
    assert ([each["state"] for each in fleet.incidents()], fleet.messages()) == (["resolved"], [])


def test_a_request_of_a_person_is_not_among_the_repairs_to_approve(fleet):
    fleet.policy(restart="forbidden", stop="approval_required")
    fleet.start(web={})
    fleet.substrate.crash("web", 0)
    fleet.run(2)
    fleet.propose("stop")
    fleet.run(4)
    assert (len(fleet.pending()), fleet.incidents()[0]["approvals"]) == (1, [])


def test_a_rejected_rollback_sends_no_further_message(fleet):
    fleet.release(rollback="approval_required")
    fleet.run(80, step=10)
    [approval] = fleet.pending()
    fleet.plane.approving.answer(ADMIN, approval.job_id, decision="denied", reason="")
    fleet.run(20)
    assert (len(fleet.messages()), fleet.incidents()[0]["next_steps"][0]["label"]) == (1, "Roll back to 1.1")


def test_deploys_restarts_and_stops_that_go_well_are_no_incidents(fleet):
    fleet.start(web={"version": "1"})
    fleet.services(web={"version": "2"})
    fleet.run(30)
    fleet.propose("restart")
    fleet.run(30)
    fleet.services(web={"version": "2", "desired": "stopped"})
    fleet.run(30)
    assert (fleet.calls(), fleet.incidents()) == (["deploy", "restart", "stop"], [])


@pytest.mark.parametrize("first", ["db", "dependants"])
def test_a_hung_database_with_ten_dependants_is_one_incident_also_across_restarts(fleet, first):
    fleet.policy(restart="approval_required")
    fleet.stack()
    for name in ["db", *DEPENDANTS] if first == "db" else [*DEPENDANTS, "db"]:
        fleet.substrate.sicken(name, 0)
        if name == "db":
            fleet.run(2)
    fleet.run(10)
    fleet.restart()
    fleet.run(120, step=10)
    [incident] = fleet.incidents()
    assert (incident["service"], incident["failing"]) == ("db", 11)
    assert fleet.messages() == [("critical", f"{STACK_IS_DOWN}. Approve the restart of replica 0")]
    fleet.approve()
    fleet.run(4)
    for name in DEPENDANTS:
        fleet.substrate.heal(name, 0)
    fleet.restart()
    fleet.run(60)
    assert fleet.messages()[1:] == [("info", "Resolved: db and its 10 dependants no longer fail")]
    assert [(each["service"], each["state"]) for each in fleet.incidents()] == [("db", "resolved")]


def test_a_dependency_that_fails_its_probes_after_its_dependants_has_not_relapsed(fleet):
    def probed(service, at):
        seen = observe(service, at)
        run = (at - 60 * SECOND, at - 50 * SECOND) if service.name == "db" else (at - 5 * SECOND, at)
        return replace(seen, instances=tuple(replace(each, probed=run) for each in seen.instances))

    observe, fleet.substrate._seen = fleet.substrate._seen, probed
    fleet.policy(restart="approval_required")
    fleet.stack()
    for name in DEPENDANTS:
        fleet.substrate.sicken(name, 0)
    fleet.run(6)
    assert "that depend on db" in fleet.incidents()[0]["title"]
    fleet.substrate.sicken("db", 0)
    fleet.run(6)
    assert [each["title"] for each in fleet.incidents()] == [STACK_IS_DOWN]


def test_unrelated_failures_are_separate_incidents(fleet):
    fleet.policy(restart="approval_required")
    fleet.start(web={}, mail={}, cron={})
    fleet.substrate.crash("web", 0)
    fleet.substrate.crash("mail", 0)
    fleet.run(10)
    assert sorted(each["service"] for each in fleet.incidents()) == ["mail", "web"]
    assert len({entry.detail["key"] for entry in fleet.notices()}) == 2


def test_a_storm_is_one_incident_that_leads_through_the_breaker_and_the_approvals(fleet):
    names = [f"s{number:02}" for number in range(12)]
    fleet.policy(restart="approval_required")
    fleet.start(**{name: {} for name in names})
    for name in names:
        fleet.substrate.crash(name, 0)
    fleet.run(10)
    [incident], [(severity, summary)] = fleet.incidents(), fleet.messages()
    assert (incident["kind"], incident["next_steps"][0]["verb"], severity) == ("storm", "clear_breaker", "critical")
    assert summary.startswith("Storm: 12 services are failing (s00, s01, s02 and 9 more)")
    fleet.plane.components.storms.clear(ADMIN, reason="fixed")
    fleet.run(10)
    [incident] = fleet.incidents()
    assert (incident["next_steps"][0]["label"], len(incident["approvals"])) == ("Approve the 12 repairs", 12)
    fleet.approve()
    fleet.run(80)
    [(severity, resolved)] = fleet.messages()[1:]
    assert (severity, resolved.startswith("Resolved: "), resolved.endswith(" more no longer fail")) == (
        "info",
        True,
        True,
    )


@pytest.mark.parametrize("age_s", [10, 120])
def test_a_storm_during_another_incident_has_a_page_of_its_own(fleet, age_s):
    fleet.policy(restart="approval_required")
    fleet.start(old={}, **{name: {} for name in DEPENDANTS})
    fleet.substrate.crash("old", 0)
    fleet.run(age_s, step=5)
    for name in DEPENDANTS:
        fleet.substrate.crash(name, 0)
    fleet.run(20)
    assert [(severity, summary.partition(" (")[0].partition(",")[0]) for severity, summary in fleet.messages()] == [
        ("critical", "old is down"),
        ("critical", "Storm: 10 services are failing"),
    ]


def test_a_storm_does_not_take_the_cause_of_an_older_failure_that_sent_no_page(fleet):
    fleet.policy(restart="forbidden")
    fleet.start(old={"replicas": 2}, **{name: {} for name in DEPENDANTS})
    fleet.substrate.crash("old", 0)
    fleet.run(120, step=20)
    for name in DEPENDANTS:
        fleet.substrate.crash(name, 0)
    fleet.run(10)
    assert [summary[:36] for _, summary in fleet.messages()] == ["Storm: 10 services are failing (app0"]


def test_a_storm_pages_with_its_own_services_after_a_frozen_one_has_just_failed(fleet):
    fleet.start(old={}, **{name: {} for name in DEPENDANTS})
    fleet.plane.administration.freeze(ADMIN, reason="audit", for_s=None, scope="service", value="old")
    fleet.substrate.crash("old", 0)
    fleet.run(50, step=10)
    for name in DEPENDANTS:
        fleet.substrate.crash(name, 0)
    fleet.run(2, passes=["fleet_reconciler", "incidents"])
    fleet.run(10)
    [page] = fleet.notices()
    assert (page.summary[:31], "old" in page.detail["cause"]) == ("Storm: 11 services are failing ", False)


def test_a_storm_that_ends_in_a_lost_engine_names_it_as_the_cause(fleet):
    def fail(*_):
        raise Retryable("cannot reach Docker")

    fleet.start(**{name: {} for name in DEPENDANTS})
    for name in DEPENDANTS[:4]:
        fleet.substrate.crash(name, 0)
    fleet.run(2, passes=["fleet_reconciler"])
    fleet.substrate.observe = fail
    fleet.run(10)
    [page] = fleet.notices()
    assert (page.detail["type"], "cannot reach Docker" in page.detail["cause"]) == ("storm", True)


def test_failures_one_after_another_stop_paging_after_the_fourth(fleet):
    fleet.environment["FLEET_STORM_MIN"] = "50"
    fleet.policy(restart="approval_required")
    fleet.start(**{name: {} for name in DEPENDANTS})
    for name in DEPENDANTS[:7]:
        fleet.substrate.crash(name, 0)
        fleet.run(6)
    assert ([each["failing"] for each in fleet.incidents()], len(fleet.messages())) == ([1, 1, 1, 4], 4)


@pytest.mark.parametrize("failure", ["engine", "release"])
def test_another_failure_during_a_recovery_has_a_page_of_its_own(fleet, failure):
    def fail(*_):
        raise Retryable("cannot reach Docker")

    fleet.policy(restart="approval_required", rollback="approval_required")
    fleet.start(db={}, web={"depends_on": ["db"], "version": "1"})
    fleet.substrate.crash("db", 0)
    fleet.run(10)
    fleet.approve()
    fleet.run(6)
    assert fleet.incidents()[0]["state"] == "recovering"
    if failure == "engine":
        fleet.substrate.observe = fail
    else:
        fleet.substrate.broken.add("2")
        fleet.services(db={}, web={"depends_on": ["db"], "version": "2"})
    fleet.run(80, step=4)
    assert len({entry.detail["key"] for entry in fleet.notices() if entry.severity == "critical"}) == 2


def test_a_freeze_that_holds_a_rollback_is_the_first_step(fleet):
    watch = {**WATCH, "checks": [{"signal": "errors", "max": 0.1}]}
    fleet.signals.set("shop", "errors", 0)
    fleet.start(shop={"version": "1.1", "watch": watch})
    fleet.services(shop={"version": "1.2", "watch": watch})
    fleet.run(6)
    fleet.plane.administration.freeze(ADMIN, reason="", for_s=None, scope="service", value="shop")
    fleet.signals.set("shop", "errors", 0.5)
    fleet.run(40)
    assert fleet.messages() == [("critical", "shop 1.2 failed, 1 of 1 ready. Lift the freeze that blocks its repair")]


def test_many_failures_below_the_threshold_of_the_breaker_are_one_page(fleet):
    fleet.environment["FLEET_STORM_MIN"] = "50"
    fleet.policy(restart="approval_required")
    fleet.start(**{name: {} for name in DEPENDANTS})
    for wave in (DEPENDANTS[:5], DEPENDANTS[5:6], DEPENDANTS[6:]):
        for name in wave:
            fleet.substrate.crash(name, 0)
        fleet.run(10)
    assert ([each["failing"] for each in fleet.incidents()], len(fleet.messages())) == ([10], 1)


def test_a_failed_release_names_its_version_and_its_rollback(fleet):
    fleet.release(rollback="approval_required")
    assert fleet.messages() == [("critical", "shop 1.2 failed, 1 of 2 ready. Approve the rollback to 1.1")]
    [incident] = fleet.incidents()
    assert [step["verb"] for step in incident["next_steps"]] == ["grant", "clear_quarantine"]
    assert incident["tried"][0]["text"].startswith("shop: deploy of 1.2 ")
    fleet.approve()
    fleet.run(60)
    assert fleet.calls() == ["deploy", "rollback"]
    assert fleet.messages()[1:] == [("info", "Resolved: shop 1.2 failed and 1.1 runs again, 2 of 2 ready")]


def test_a_failing_release_is_named_before_its_watch_has_a_verdict(fleet):
    fleet.policy(restart="forbidden")
    fleet.start(shop={"version": "1.1"})
    fleet.services(shop={"version": "1.2", "watch": {"window_s": 600, "poll_s": 1, "grace_s": 300}})
    fleet.run(10)
    fleet.substrate.sicken("shop", 0)
    fleet.run(80, step=10)
    assert fleet.messages() == [
        ("critical", "shop 1.2 is failing, 0 of 1 ready. Its watch has no verdict yet. Roll it back now")
    ]


def test_a_failed_release_that_is_rolled_back_by_itself_is_still_reported(fleet):
    fleet.release()
    fleet.run(60)
    assert [severity for severity, _ in fleet.messages()] == ["error", "info"]
    assert [each["kind"] for each in fleet.incidents()] == ["failed_release"]


def test_a_spent_budget_offers_to_break_glass(fleet):
    fleet.policy(restart={"tier": "auto", "rate_limit": {"max": 1, "window_s": 3600}})
    fleet.start(web={})
    for _ in range(2):
        fleet.substrate.crash("web", 0)
        fleet.run(60)
    assert fleet.messages() == [
        ("critical", "web is down, 0 of 1 ready. Its restart budget is spent: break glass to restart it")
    ]
    incident = fleet.incidents()[-1]
    assert incident["next_steps"][0]["verb"] == "break_glass"
    fleet.write(
        "notify.yml",
        'version: 1\ntargets: {pager: {url: "http://127.0.0.1:9"}}\nroutes: [{severity: critical, to: [pager]}]',
    )
    fleet.restart()
    fleet.plane.proposing.propose(ADMIN, kind="restart_service", target="web", params={}, reason="r", break_glass=True)
    fleet.plane.components.notifications.router.run()
    queued = fleet.plane.store.read(lambda tx: tx.deliveries.open("pager"))
    assert [(each.key, each.severity) for each in queued] == [
        (incident["key"], "critical"),
        (incident["key"], "warning"),
    ]


def test_break_glass_stays_critical_for_a_target_that_was_not_paged(fleet):
    sent = fleet.routes("[{kind: incident, to: [oncall]}, {kind: break_glass, severity: critical, to: [chat]}]")
    fleet.policy(restart="approval_required")
    fleet.start(web={})
    fleet.substrate.crash("web", 0)
    fleet.deliver(sent, 10)
    fleet.plane.proposing.propose(ADMIN, kind="restart_service", target="web", params={}, reason="r", break_glass=True)
    fleet.deliver(sent, 4)
    assert [(name, each.severity) for name, each in sent] == [("oncall", "critical"), ("chat", "critical")]


def test_a_crash_loop_pages_once(fleet):
    fleet.start(web={})
    for _ in range(12):
        fleet.substrate.crash("web", 0)
        fleet.run(16, step=4)
    assert [severity for severity, _ in fleet.messages()].count("critical") == 1
    assert len(fleet.incidents()) == 1


def test_a_frozen_service_pages_late_then_every_four_hours_and_its_removal_resolves_it(fleet):
    fleet.start(web={}, other={})
    fleet.plane.administration.freeze(ADMIN, reason="maintenance", for_s=None, scope="all", value="")
    fleet.substrate.crash("web", 0)
    fleet.run(280, step=20)
    assert fleet.messages() == []
    fleet.run(60, step=20)
    page = ("critical", "web is down, 0 of 1 ready. Lift the freeze that blocks its repair")
    assert fleet.messages() == [page]
    fleet.run(REMIND_AFTER // 10**6, step=3600)
    fleet.services(other={})
    fleet.run(12)
    assert fleet.messages() == [page, page, ("info", "Resolved: web is no longer declared")]


@pytest.mark.parametrize("lasts_s", [40, 100])
def test_an_engine_that_stays_away_is_one_incident(fleet, lasts_s):
    def fail(*_):
        raise Retryable("cannot reach Docker")

    fleet.start(web={}, mail={})
    fleet.substrate.observe = fail
    fleet.run(lasts_s, step=10)
    del fleet.substrate.observe
    fleet.run(30, step=10)
    page = "2 services cannot be observed, so they are not repaired: mail and web. Check the host, engine or cluster"
    assert fleet.messages() == [("critical", page), ("info", "Resolved: mail and web no longer fail")] * (lasts_s > 60)
    assert ["cannot reach Docker" in each["cause"] for each in fleet.incidents()] == [True] * (lasts_s > 60)


def test_an_explicit_delay_holds_back_the_page_of_an_approval(fleet):
    fleet.environment["BLOCKED_PAGE_S"] = "120"
    fleet.policy(restart="approval_required")
    fleet.start(web={})
    fleet.substrate.crash("web", 0)
    fleet.run(110, step=10)
    assert fleet.messages() == []
    fleet.run(30, step=10)
    assert len(fleet.messages()) == 1


def test_an_observed_service_has_an_incident_but_sends_no_page(fleet):
    fleet.start(web={"mode": "observe"})
    fleet.substrate.crash("web", 0)
    fleet.run(400, step=40)
    assert ([each["state"] for each in fleet.incidents()], fleet.messages()) == (["open"], [])


def test_a_first_start_that_waits_for_approval_is_no_incident_at_first(fleet):
    fleet.policy(start="approval_required")
    fleet.services(web={})
    fleet.restart()
    fleet.run(200, step=20)
    assert (len(fleet.pending()), fleet.incidents()) == (1, [])
    fleet.run(140, step=20)
    assert fleet.messages() == [("critical", "web is not started. Approve the start")]


def test_only_the_newest_resolved_incidents_are_kept(fleet, monkeypatch):
    monkeypatch.setattr(controller, "KEPT_MAX", 1)
    fleet.policy(restart="forbidden")
    fleet.start(web={})
    for _ in range(4):
        fleet.substrate.crash("web", 0)
        fleet.run(4)
        fleet.substrate.revive("web", 0)
        fleet.run(400, step=50)
    assert [each["id"] for each in fleet.incidents()] == ["INC-3", "INC-4"]


def test_a_target_gets_the_page_and_the_resolve_but_no_second_request_for_approval(fleet):
    fleet.write(
        "notify.yml",
        """version: 1
targets: {oncall: {url: "http://127.0.0.1:9/a"}, chat: {url: "http://127.0.0.1:9/b"}}
routes: [{kind: [incident, approval], to: [oncall]}, {kind: approval, to: [chat]}]""",
    )
    fleet.policy(restart="approval_required")
    fleet.start(web={})
    sent, passes = [], (*PASSES, "messages")
    fleet.plane.components.notifications.channel.send = lambda target, message: sent.append(
        (target.name, message.severity)
    )
    fleet.substrate.crash("web", 0)
    fleet.run(40, passes=passes)
    fleet.approve()
    fleet.run(60, passes=passes)
    assert sent == [("oncall", "critical"), ("chat", "warning"), ("oncall", "info")]

    fleet.substrate.crash("web", 0)
    fleet.run(10, passes=passes)
    sent.clear()
    fleet.clock.advance((fleet.pending()[0].expires_at - fleet.clock.now()) / 10**6)
    fleet.run(80, step=10, passes=passes)
    assert ("chat", "warning") in sent
    assert ("oncall", "warning") not in sent


@pytest.mark.parametrize(("recovers", "severities"), [(True, ["error", "info"]), (False, ["error", "critical"])])
def test_a_hung_database_pages_only_if_its_automatic_repair_does_not_help(fleet, recovers, severities):
    fleet.stack()
    fleet.substrate.start_s = 0 if recovers else 200
    for name in ["db", *DEPENDANTS]:
        fleet.substrate.sicken(name, 0)
    fleet.run(8, passes=("fleet_reconciler", "service_faults", "incidents"))  # the restart has not finished
    fleet.run(4)
    for name in DEPENDANTS * recovers:
        fleet.substrate.heal(name, 0)
    fleet.run(80, step=8)
    assert [severity for severity, _ in fleet.messages()] == severities
    assert fleet.messages()[0][1].startswith("db is down")


def test_an_announced_repair_with_an_unknown_outcome_does_not_page_at_once(fleet):
    fleet.stack()
    for name in ["db", *DEPENDANTS]:
        fleet.substrate.sicken(name, 0)
    fleet.run(8, passes=("fleet_reconciler", "service_faults", "incidents"))
    fleet.substrate._deliver = lambda call: Delivery(lands=False)
    fleet.run(10)
    assert fleet.incidents()[0]["next_steps"][0]["verb"] == "settle"
    assert [entry.severity for entry in fleet.notices() if entry.actor == "incident"] == ["error"]


def test_a_page_has_the_last_line_of_output_without_its_secret(fleet):
    sent = fleet.routes("[{kind: incident, to: [oncall]}]")
    fleet.policy(restart="approval_required")
    fleet.start(web={})
    fleet.substrate.said["web", 0] = ["starting", "FATAL: no column tax in postgres://app:hunter22@db/shop", " "]
    fleet.substrate.crash("web", 0)
    fleet.deliver(sent, 10)
    [(_, page)], line = sent, "FATAL: no column tax in postgres://app:***@db/shop"
    assert (f"Last output: {line}" in page.body.splitlines(), page.fields["output"]) == (True, line)


def test_a_storm_quotes_no_output_beside_the_cause_of_another_service(fleet):
    fleet.start(**{name: {} for name in DEPENDANTS})
    fleet.substrate.said[DEPENDANTS[-1], 0] = ["clean stop"]
    for name in DEPENDANTS:
        fleet.substrate.crash(name, 0)
    fleet.run(20)
    [page] = fleet.notices()
    assert (DEPENDANTS[-1] in page.detail["cause"], page.detail["output"]) == (False, "")


def test_a_rollback_that_a_person_requests_sends_no_further_message(fleet):
    fleet.release(rollback="approval_required")
    fleet.plane.approving.answer(ADMIN, fleet.pending()[0].job_id, decision="denied", reason="")
    fleet.run(80, step=10)
    fleet.plane.proposing.propose(ADMIN, kind="rollback_service", target="shop", params={}, reason="after all")
    fleet.run(20)
    assert (len(fleet.messages()), fleet.incidents()[0]["next_steps"][0]["label"]) == (1, "Approve the rollback to 1.1")


@pytest.mark.parametrize("answered", [False, True])
def test_the_approval_of_a_removed_workload_ends(fleet, answered):
    fleet.policy(restart="approval_required")
    fleet.start(web={})
    fleet.substrate.crash("web", 0)
    fleet.run(10)
    [approval], observe = fleet.pending(), fleet.substrate.observe
    gone = {"status": ServiceStatus.UNKNOWN, "instances": (), "missing": True}
    fleet.substrate.observe = lambda *args: {name: replace(seen, **gone) for name, seen in observe(*args).items()}
    if answered:
        with pytest.raises(FleetError, match="web was removed outside fleetwarden"):
            fleet.approve()
    fleet.run(12)
    assert (fleet.pending(), fleet.calls()) == ([], [])
    assert "web was removed" in fleet.plane.store.read(lambda tx: tx.approvals.get(approval.seq)).note
    assert fleet.messages()[1:] == [("info", "Resolved: web was removed outside fleetwarden")]


def test_a_stack_that_is_removed_in_an_outage_has_not_recovered(fleet):
    fleet.policy(restart="approval_required")
    fleet.start(db={}, web={"depends_on": ["db"]})
    for name in ("db", "web"):
        fleet.substrate.crash(name, 0)
    fleet.run(10)
    observe, gone = fleet.substrate.observe, {"status": ServiceStatus.UNKNOWN, "instances": (), "missing": True}
    fleet.substrate.observe = lambda *args: {name: replace(seen, **gone) for name, seen in observe(*args).items()}
    fleet.run(12)
    assert fleet.messages()[1:] == [("info", "Resolved: db and web were stopped or removed")]


def test_a_container_that_somebody_stops_opens_no_incident(fleet):
    fleet.substrate = FakeSubstrate(fleet.clock, "docker")
    fleet.services(web={"docker": {"container": "web"}})
    fleet.substrate.boot("web", 1)
    fleet.restart(actuators={"docker": fleet.substrate})
    fleet.substrate.stopped("web")
    fleet.run(400, step=20)
    assert (fleet.incidents(), fleet.calls()) == ([], [])


def test_a_rollback_whose_approval_expires_is_notified_once(fleet):
    fleet.release(rollback="approval_required")
    before = len(fleet.messages())
    fleet.run(80, step=10)
    fleet.plane.store.transact("expire", lambda tx: withdraw(tx, tx.approvals.get(1), "as if expired", None))
    fleet.run(200, step=10)
    assert [summary.rpartition(". ")[2] for _, summary in fleet.messages()[before:]] == ["Roll back to 1.1"]


def test_the_timeline_has_the_warning_of_a_rollback(fleet):
    fleet.release(rollback="approval_required")
    actuate, warning = (
        fleet.substrate.actuate,
        "replaced a replica; " * 20 + "to prevent that: docker tag 02e2ba3c shop",
    )
    fleet.substrate.actuate = lambda call: replace(actuate(call), detail=warning)
    fleet.approve()
    fleet.run(60)
    assert f"shop: rollback to 1.1 was done ({warning})" in [each["text"] for each in fleet.incidents()[0]["timeline"]]


def test_a_page_quotes_a_full_disk_and_not_the_shutdown_after_it(fleet):
    fleet.policy(restart="approval_required")
    fleet.start(db={})
    fleet.substrate.said["db", 0] = ["PANIC: could not write: No space left on device", "database system is shut down"]
    fleet.substrate.crash("db", 0)
    fleet.run(10)
    assert fleet.notices()[0].detail["output"].endswith("No space left on device")


def with_container(fleet, **fields):
    fleet.substrate = FakeSubstrate(fleet.clock, "docker")
    fleet.services(web={"docker": {"container": "web"}, **fields})
    fleet.substrate.boot("web", 1)
    fleet.restart(actuators={"docker": fleet.substrate})


@pytest.mark.parametrize("lost", ["no response", "unknown status"])
def test_a_lost_observation_does_not_resolve_the_outage_of_a_service_that_was_stopped_by_hand(fleet, lost):
    def unknown(service, at):
        if lost == "no response":
            raise Retryable("the API server does not respond")
        return ObservedService(name=service.name, observed_at=at, source="docker", status=ServiceStatus.UNKNOWN)

    with_container(fleet, replicas=1)
    fleet.substrate.stopped("web")
    fleet.run(340, step=20)
    page = ("critical", "web is not started. Adopt or revert the change made outside fleetwarden")
    fleet.substrate._seen = unknown
    fleet.run(110, step=10)
    del fleet.substrate._seen
    fleet.run(400, step=20)
    assert ([each["state"] for each in fleet.incidents()], fleet.messages()) == (["open"], [page])


def test_a_start_by_hand_ends_an_adopted_stop_so_that_the_container_is_healed_again(fleet):
    fleet.policy(stop="approval_required")
    with_container(fleet)
    fleet.substrate.stopped("web")
    fleet.run(10)
    fleet.plane.overrides.adopt(ADMIN, "web", reason="not needed")
    fleet.run(10)
    fleet.substrate.boot("web", 1)
    fleet.run(10)
    fleet.substrate.sicken("web", 0)
    fleet.run(20)
    assert (fleet.pending(), fleet.calls()) == ([], ["restart"])


def test_a_start_by_hand_never_ends_an_override(fleet):
    with_container(fleet)
    fleet.propose("stop")
    fleet.run(20)
    fleet.substrate.boot("web", 1)
    fleet.run(20)
    assert fleet.calls() == ["stop", "stop"]


def test_a_container_that_fails_while_its_stop_waits_for_approval_pages(fleet):
    fleet.policy(stop="approval_required")
    with_container(fleet, desired="stopped")
    fleet.run(100, step=10)
    assert fleet.messages() == []
    fleet.substrate.sicken("web", 0)
    fleet.run(20)
    fleet.approve()
    fleet.run(20)
    assert fleet.messages() == [
        ("critical", "web is down, 0 of 1 ready. Approve the stop"),
        ("info", "Resolved: web is now meant to be stopped"),
    ]


@pytest.mark.parametrize(("start_s", "severities"), [(10, []), (200, ["critical"])])
def test_a_repair_that_a_lifted_freeze_releases_gets_its_time_before_the_page(fleet, start_s, severities):
    fleet.start(web={"watch": {"window_s": 300}})
    fleet.plane.administration.freeze(ADMIN, reason="audit", for_s=None, scope="service", value="web")
    fleet.substrate.crash("web", 0)
    fleet.substrate.start_s = start_s
    fleet.run(70, step=10)
    fleet.plane.administration.thaw(ADMIN, scope="service", value="web", reason="done")
    fleet.run(56)
    assert (fleet.calls(), fleet.messages()) == (["restart"], [])
    fleet.run(10)
    assert [severity for severity, _ in fleet.messages()] == severities


def test_unrelated_projects_in_one_incident_each_keep_their_own_cause(fleet):
    fleet.environment["FLEET_STORM_MIN"] = "50"
    fleet.policy(restart="approval_required")
    names, observe = ["blog-db", "blog-web", "shop-db", "shop-web"], fleet.substrate._seen
    fleet.substrate._seen = lambda service, at: replace(observe(service, at), detail=f"{service.name} has exited")
    fleet.start(**{name: {} for name in names})
    for name in names:
        fleet.substrate.said[name, 0] = [f"{name} cannot start"]
        fleet.substrate.crash(name, 0)
    fleet.run(10)
    for recovered, failing in ((names[:2], "shop-db"), (names[2:3], "shop-web")):
        for name in recovered:
            fleet.substrate.revive(name, 0)
        fleet.run(10)
        [incident] = fleet.incidents()
        assert (failing in incident["title"], "blog" in incident["title"]) == (True, False)
        assert incident["cause"] == f"{failing}: {failing} has exited"
        assert incident["output"]["lines"] == [f"{failing} cannot start"]


def test_a_slow_recovery_keeps_the_output_of_the_crash(fleet):
    fleet.policy(restart="approval_required")
    fleet.start(web={})
    fleet.substrate.start_s = 100
    fleet.substrate.said["web", 0] = ["FATAL: no column tax"]
    fleet.substrate.crash("web", 0)
    fleet.run(10)
    fleet.policy(restart="auto")
    fleet.substrate.said["web", 0] = ["listening"]
    fleet.run(200, step=8)
    [ended] = fleet.incidents()
    assert (ended["state"], list(ended["output"]["lines"])) == ("resolved", ["FATAL: no column tax"])
