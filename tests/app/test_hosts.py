"""Several hosts on one PostgreSQL, each with its own engine."""

from functools import partial

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.auth.initial_token import first_admin_token
from fleetwarden.app.config import selection
from fleetwarden.domain.errors import Misconfigured, Refused, Retryable
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.policy.circuit_breaker import FLEET, Breaker, Storms
from fleetwarden.ports.pages import Page
from fleetwarden.testing import FakeSubstrate
from tests.app.test_discovered_names import names, shared, site
from tests.web.console.world import User

__all__ = ["shared", "site"]  # the fixtures

pytestmark = pytest.mark.needs("postgresql")
TOKEN = "fw_" + "k3Jx9" * 8
POLICY = 'version: 1\nrules: [{{kind: "*_service", target: "*", tier: {}}}]\n'


class Fleet:
    """The hosts h1 and h2, which run the containers `one` and `two`. The plane of h1 leads."""

    def __init__(self, site):
        self.site, self.planes, self.fakes = site, {}, {}
        site.engines = {("h1", "a"): {"one": "one"}, ("h2", "a"): {"two": "two"}, ("h2", "b"): {"two": "two"}}
        site.environment |= {"FLEET_RECONCILER": "1", "FLEET_LEASE_TTL_S": "600"}
        for host, name in (("h1", "one"), ("h2", "two")):
            self.fakes[host] = fake = FakeSubstrate(site.clock, "docker")
            fake.boot(name)
            fake.observe = self._only(name, fake.observe)
            self.restart(host)

    @staticmethod
    def _only(name, observe):
        return lambda services, at: observe([each for each in services if each.name == name], at)

    def restart(self, host, *, tier="auto", selector="a", **variables):
        if host in self.planes:
            self.planes[host].stop()
        (self.site.folder / "policy.yml").write_text(POLICY.format(tier))
        self.site.declare(f"{{from: docker, selector: {selector}}}")
        own = {"FLEET_PUBLIC_URL": f"https://{host}.example:8800", **variables}
        before, self.site.environment = self.site.environment, self.site.environment | own
        fake = self.fakes[host]
        self.planes[host] = plane = self.site.start(host, actuators={"docker": fake}, observers=[fake])
        self.site.environment = before
        plane.neighbours.register(plane.holder)
        for each in self.planes.values():
            each.configuration._source._query()  # without reading the other host's files
        self.tick("host_observer")

    def tick(self, *passes):
        for name in passes:
            for plane in self.planes.values():
                plane.tick(name)

    def warnings(self):
        plane = self.planes["h1"]
        findings = plane.diagnosis.examine(local_admin())["findings"]
        warnings = [each for each in plane.fleet.status(local_admin())["warnings"] if "h2" in each]
        assert all(any(warning in finding["told"] for finding in findings) for warning in warnings)
        return warnings

    def notices(self):
        entries = self.planes["h1"].store.read(lambda tx: tx.journal.list(Page(kind="notice")))
        return [each.severity for each in reversed(entries) if each.detail.get("key") == "configuration:hosts"]


@pytest.fixture
def fleet(shared):
    return Fleet(shared)


def test_engines_with_one_host_name_are_two_hosts_and_the_first_keeps_its_names(shared):
    shared.origins = {"h1": "clone", "h2": "clone"}
    shared.engines = {("h1", "a"): {"web": "web"}, ("h2", "a"): {"web": "web"}}
    first = shared.start("h1")
    shared.start("h2").stop()
    shared.sees(first, both := {"web": "h1", "web.h2": "h2"}, "host")
    first.stop()
    shared.machines = {"h1": "after a reboot", "h2": "after another"}
    second = shared.start("h2")
    shared.sees(shared.start("h1"), both, "host")
    shared.sees(second, both, "host")


def test_another_machine_with_a_taken_host_name_is_refused_before_it_changes_anything(fleet):
    site = fleet.site
    fleet.planes.pop("h2").stop()
    (site.folder / "h2/host.id").unlink()
    site.engines["h2", "a"] = {"stranger": "stranger"}
    with pytest.raises(Misconfigured, match="different data folder"):
        site.start("h2")
    site.clock.advance(selection.POLL_S)
    fleet.planes["h1"].configuration._source._query()
    assert names(fleet.planes["h1"], "host") == {"one": "h1", "two": "h2"}


@pytest.mark.parametrize(
    ("change", "named"),
    [({"selector": "b"}, "selectors"), ({"tier": "forbidden"}, "policy"), ({"FLEET_UPDATE_FIRST": "h1"}, "FIRST")],
)
def test_hosts_that_differ_are_named_and_page_once_if_that_lasts(fleet, monkeypatch, change, named):
    assert fleet.warnings() == []
    fleet.restart("h2", **change)
    fleet.tick("host_agreement")
    [warning] = fleet.warnings()
    assert (named in warning, "of h1 and of h2 differ" in warning, fleet.notices()) == (True, True, [])
    monkeypatch.setattr("fleetwarden.domain.hosts.PAGE_AFTER", 0)
    fleet.tick("host_agreement", "host_agreement")
    assert fleet.notices() == ["critical"]
    fleet.restart("h2")
    fleet.tick("host_agreement", "host_agreement")
    assert (fleet.warnings(), fleet.notices()) == ([], ["critical", "info"])


def test_every_host_keeps_the_services_of_all_while_their_selectors_differ(fleet):
    fleet.restart("h2", selector="b")
    assert [names(plane, "host") for plane in fleet.planes.values()] == [{"one": "h1", "two": "h2"}] * 2


def test_another_hosts_service_is_shown_until_the_next_pass_reads_it_again(fleet):
    plane = fleet.planes["h1"]
    plane.tick("host_observer")
    fleet.site.clock.advance(2.2 * plane.settings.fleet_reconciler_interval)  # each host's pass, at its latest
    assert plane.fleet.service(local_admin(), "two")["status"] == "up"


def test_a_repair_that_its_host_refuses_is_not_proposed_again_until_the_policies_agree(fleet):
    fleet.restart("h2", tier="forbidden")
    fleet.fakes["h2"].crash("two", 0)
    for _ in range(4):
        fleet.tick("host_observer", "fleet_reconciler", "action_executor")
    records = fleet.planes["h1"].store.read(lambda tx: tx.outbox.list(Page()))
    assert [each.state for each in records] == [OutboxState.ABANDONED]
    assert "host h2 has another policy" in fleet.planes["h1"].fleet.service(local_admin(), "two")["reason"]
    fleet.restart("h2")
    fleet.tick("host_observer", "fleet_reconciler", "action_executor")
    assert fleet.fakes["h2"].instances("two") == {0: True}


def test_the_storm_of_one_host_leaves_the_repairs_of_another(fleet):
    store = fleet.planes["h1"].store
    breaker = Breaker(since=store.read(lambda tx: tx.now()), unhealthy=3, total=4, threshold=3, host="h2")
    store.transact("storms", lambda tx: tx.facts.put("storms", Storms(open={FLEET: breaker}).document()))
    fleet.fakes["h1"].crash("one", 0)
    fleet.fakes["h2"].crash("two", 0)
    fleet.tick("host_observer", "fleet_reconciler", "action_executor")
    assert [each.request.target for each in store.read(lambda tx: tx.outbox.list(Page()))] == ["one"]


def test_the_error_of_another_hosts_engine_is_shown(fleet):
    def stopped(*_):
        raise Retryable("cannot reach Docker at its socket")

    fleet.planes["h1"].stop()
    fleet.fakes["h2"].observe = stopped
    fleet.planes["h2"].tick("host_observer")
    del fleet.planes["h1"]
    fleet.restart("h1")
    assert fleet.warnings() == ["host h2 cannot observe its services: cannot reach Docker at its socket"]
    assert "cannot reach Docker" in fleet.planes["h1"].fleet.service(local_admin(), "two")["reason"]


def test_a_first_host_that_does_not_exist_is_reported(fleet):
    fleet.restart("h1", FLEET_UPDATE_FIRST="h3")
    assert "FLEET_UPDATE_FIRST names h3, which is none of the hosts h1, h2" in fleet.warnings()


def test_the_console_filters_by_host_and_links_to_the_logs_of_another(fleet):
    plane, link = fleet.planes["h1"], "https://h2.example:8800/services/two/logs"
    with pytest.raises(Refused) as refusal:
        plane.logs.of(local_admin(), "two")
    assert link in refusal.value.hint
    first_admin_token(plane.store, plane.settings, TOKEN)
    user = User(plane)
    user.shows(user.http.post("/login", data={"token": TOKEN}))
    assert f'href="{link}"' in user.http.get("/services/two/logs").text
    page = user.http.get("/?host=h2").text
    assert ['id="service-one"' in page, 'id="service-two"' in page, "All hosts" in page] == [False, True, True]


def test_a_host_that_joins_gets_one_token_of_its_own_and_none_after_that_is_revoked(fleet):
    plane = fleet.planes["h2"]
    make = partial(first_admin_token, plane.store, plane.settings)
    made = [make(f"{TOKEN}1", host="h1"), make(f"{TOKEN}2"), make(f"{TOKEN}3", host="h2")]
    assert made == [f"{TOKEN}1", None, f"{TOKEN}3"]
    plane.store.transact("revoke", lambda tx: tx.tokens.revoke("admin.h2"))
    assert make(f"{TOKEN}4", host="h2") is None
