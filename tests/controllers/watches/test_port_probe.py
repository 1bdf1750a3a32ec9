"""A release without a health check has to listen and answer as its predecessor did."""

import pytest
from msgspec.structs import replace

from fleetwarden.app.fleet.timeline import timeline
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Listening
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.ports.pages import Page
from fleetwarden.testing import a_service
from tests.controllers.watches.test_surroundings import WATCH, release

OPEN, CLOSED, UNPROBED = {3000: 200}, {}, None


class Ports:
    """What the probes find for each version of `web`, which has no health check."""

    def __init__(self, site):
        self.of, self.has_volume, self._listened = {"1": OPEN}, False, {}
        self._observed, site.substrate._observed = site.substrate._observed, self._with_ports
        site.running(replicas=1, watch=WATCH)
        site.run(90, step=10)

    def _with_ports(self, name, at):
        seen = self._observed(name, at)
        instances = tuple(replace(each, unchecked=True, ports=self.of[each.version]) for each in seen.instances)
        self._listened |= dict.fromkeys(each for each in seen.revisions if self.of[each.version] is OPEN)
        return replace(
            seen,
            instances=instances,
            listened=tuple(Listening(revision=each, ports=OPEN, published=(3000,)) for each in self._listened),
            has_volume=self.has_volume,
        )


@pytest.fixture
def ports(site):
    return Ports(site)


def phase(site):
    return site.store.read(lambda tx: tx.releases.of("web").current.phase)


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        (OPEN, OPEN, "listened on port 3000"),
        (OPEN, UNPROBED, "kept running for 60 s"),
        (CLOSED, CLOSED, "kept running for 60 s"),
    ],
)
def test_a_verdict_without_a_health_check_says_only_what_was_seen(site, ports, old, new, words):
    ports.of = {"1": old, "2": new}
    ports._listened.clear()
    watch = release(site)
    assert (watch.status, watch.reason) == ("success", words)
    entries = site.store.read(lambda tx: timeline(tx, tx.releases.of("web"), a_service("web"), None))
    assert entries[0].milestones[-1].label == words


@pytest.mark.parametrize(("new", "words"), [(CLOSED, "does not listen on port 3000"), ({3000: 500}, "with HTTP 500")])
def test_a_release_that_does_not_serve_is_rolled_back_without_a_repair(site, ports, new, words):
    ports.of["2"] = new
    watch = release(site)
    assert (watch.status, words in watch.reason) == ("failed", True)
    assert watch.ended_at >= watch.deadline
    site.until(lambda: site.substrate.serving("web") == ["1"], step=5)
    assert (site.quarantined(), site.records(Kind.RESTART)) == (["2"], [])


def test_a_server_that_dies_within_the_watch_fails_it(site, ports):
    ports.of["2"] = CLOSED
    site.declare("web", version="2")
    site.until(lambda: (watch := site.store.read(lambda tx: tx.watches.running("web"))) and watch.made >= 2)
    ports.of["2"] = OPEN
    site.run(15)
    ports.of["2"] = CLOSED
    assert release(site).status == "failed"


@pytest.fixture
def migrating(site, ports):
    """Version 2 has data, and has failed its watch with a closed port."""
    ports.of["2"], ports.has_volume = CLOSED, True
    assert release(site).status == "failed"
    site.until(site.pending)


@pytest.mark.usefixtures("migrating")
def test_a_release_with_data_is_left_running_and_is_kept_once_its_port_opens(site, ports):
    for state in (CLOSED, UNPROBED):
        ports.of["2"] = state
        site.run(150, step=10)
        assert (phase(site), site.records(Kind.ROLLBACK), site.records(Kind.RESTART)) == (Phase.FAILED, [], [])
    [approval] = site.pending()
    assert "may be migrating its data" in approval.request.evidence.facts["approval"]
    for _ in range(3):
        site.tick(5, passes=("fleet_reconciler", "service_faults", "incidents"))
    [incident] = site.client("admin").get("/api/fleet/incidents").json()["items"]
    assert f"approvals grant {approval.id}" in str(incident)
    notices = site.store.read(lambda tx: tx.journal.list(Page(limit=100)))
    assert any("2 failed, and does not serve" in each.summary for each in notices if each.severity == "critical")
    ports.of["2"] = OPEN
    site.until(lambda: phase(site) is Phase.KEPT and not site.pending(), step=5)
    assert site.quarantined() == []


@pytest.mark.usefixtures("migrating")
def test_a_restart_does_not_keep_a_release_whose_port_stays_closed(site):
    site.propose("restart")
    site.run(150, step=5)
    newest = site.store.read(lambda tx: tx.watches.list(Page(target="web")))[0]
    assert (newest.kind, newest.status, phase(site)) == (Kind.RESTART, "unobserved", Phase.FAILED)


@pytest.mark.usefixtures("migrating")
def test_the_fix_of_a_failed_release_has_to_answer_too(site, ports):
    ports.of["3"] = CLOSED
    site.declare("web", version="3")
    site.until(lambda: "3" in site.quarantined(), step=5)
