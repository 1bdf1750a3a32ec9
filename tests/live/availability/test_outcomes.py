"""Is the service better off?  Each scenario checks availability, the exact actions taken, and the pages sent."""

import pytest

pytestmark = pytest.mark.slow
SCALING = {"min": 1, "max": 5, "signal": "jobs", "target": 100, "scale_up_step": 2, "cooldown_s": 2}


def expect(scenario, actions, *, ready=2, pages=0):
    outcome = scenario.outcome()
    assert outcome.actions == actions, outcome
    assert outcome.lowest >= ready, outcome
    assert len(outcome.pages) <= pages, outcome


def heals(scenario, *services):
    scenario.until(lambda: len(scenario.actions()) >= len(scenario.repairs(*services)))
    scenario.serves("1")


@pytest.mark.deep
def test_a_crash(scenario):
    scenario.start()
    scenario.watches_end()
    scenario.stage.crash("web")
    heals(scenario, "web")
    expect(scenario, scenario.repairs("web"))


@pytest.mark.deep
def test_a_crash_loop(scenario):
    scenario.start()
    scenario.stage.set_fault("web", active=True)
    scenario.stage.crash("web")
    scenario.lasts(10)
    scenario.until(lambda: len(scenario.actions()) >= len(scenario.repairs("web", "web")))
    expect(scenario, scenario.repairs("web", "web"), pages=1)


@pytest.mark.deep
def test_a_rolling_restart(scenario):
    scenario.start()
    scenario.post("/actions", {"kind": "restart_service", "target": "web", "reason": "maintenance"})
    scenario.until(scenario.actions)
    scenario.serves("1")
    expect(scenario, ["restart web"])


def test_a_bad_release(scenario):
    scenario.start()
    scenario.watches_end()
    scenario.release("bad")
    actions = ["deploy web"] if scenario.stage.reverts else ["deploy web", "rollback web"]
    scenario.until(lambda: actions[-1] in scenario.actions())
    scenario.serves("1")
    expect(scenario, actions, pages=1)
    assert [entry["version"] for entry in scenario.items("/quarantines")] == [scenario.stage.version("bad")]


@pytest.mark.deep
def test_two_good_releases_in_a_row(scenario):
    scenario.start()
    for release in ("2", "3"):
        scenario.release(release)
        scenario.serves(release)
    expect(scenario, ["deploy web", "deploy web"])
    assert scenario.items("/quarantines") == []


@pytest.mark.deep
def test_overload(scenario):
    scenario.load = {"queue": 300, "request": 0}
    scenario.start(scaling=SCALING, watch={"checks": [{"signal": "errors", "max": 0.01}]})
    scenario.load = {"queue": 900, "request": 0.2}
    scenario.serves("1", replicas=5)
    scenario.watches_end()
    scenario.lasts(2 * SCALING["cooldown_s"])
    expect(scenario, ["scale web"], ready=3, pages=1)


@pytest.mark.deep
def test_a_dead_dependency(scenario):
    scenario.add("db", 1)
    scenario.start(depends_on=["db"])
    scenario.watches_end()
    scenario.stage.set_fault("db", active=True)
    scenario.stage.crash("db")
    scenario.until(lambda: len(scenario.actions()) >= len(scenario.repairs("db")))
    scenario.stage.crash("web")
    scenario.lasts(4)
    scenario.stage.set_fault("db", active=False)
    heals(scenario, "db", "db", "web")
    expect(scenario, scenario.repairs("db", "db", "web"), pages=1)


@pytest.mark.deep
def test_a_monitoring_outage(scenario):
    scenario.load = {"queue": 300}
    scenario.start(scaling=SCALING)
    scenario.until(lambda: scenario.world.ask("/signals")["items"][0]["fault"] is None)
    scenario.load = {}
    scenario.until(lambda: scenario.world.ask("/signals")["items"][0]["fault"] == "stale")
    scenario.lasts(4)  # longer than the three samples that a scale-down needs
    expect(scenario, [], ready=3)


@pytest.mark.deep
def test_a_configuration_typo(scenario):
    scenario.start()
    scenario.watches_end()
    scenario.world.write("fleet.yml", "version: 1\nservices:\n\t- name: web\n")
    scenario.world.write("policy.yml", "version: 1\nrules: [{kind: noop, target: x, teir: auto}]\n")
    scenario.restart_plane()
    scenario.serves("1")
    scenario.stage.crash("web")
    heals(scenario, "web")
    expect(scenario, scenario.repairs("web"))
