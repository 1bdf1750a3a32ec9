"""The judgement of containers and Swarm services, from the replies of a real engine."""

import json
import time
from contextlib import ExitStack, closing

import pytest

from fleetwarden.adapters.substrates.docker.client.engine import Engine
from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.availability.allowance import with_allowance
from fleetwarden.domain.availability.judgement import judge
from fleetwarden.domain.fleet import Service
from fleetwarden.testing import FakeClock
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.recorded import replies
from tests.docker_rig import IMAGE
from tests.histories.guarantees.simulated.engine import refusal
from tests.histories.guarantees.simulated.transport import Transport

CHECKED = ("--health-cmd=test -e /ok", "--health-interval=10s", "--health-retries=1")
SERVES, WAITS = "touch /ok; exec sleep 600", "exec sleep 600"
CONTAINERS = {  # with their options, script and judgement
    "healthy": (CHECKED, SERVES, "serving"),
    "never-healthy": (CHECKED, WAITS, "down"),
    "recovering": ((*CHECKED, "--volume=/data"), WAITS, "starting"),
    "no-lasting-data": ((*CHECKED, "--tmpfs=/data", "--volume=settings:/settings:ro"), WAITS, "down"),
    "hung-with-data": ((*CHECKED, "--volume=/data"), SERVES, "down"),
    "paused": (CHECKED, SERVES, "stopped_by_hand"),
    "unpaused": (CHECKED, SERVES, "serving"),
    "stopped": ((), WAITS, "stopped_by_hand"),
    "crashed": ((), "exit 3", "down"),
    "crash-loop": (("--restart=always", "--volume=/data"), "exit 3", "down"),
    "job": (("--label=fleetwarden.job=true",), "true", "completed"),
}
SERVICES = {
    "running": ((), WAITS, "serving"),
    "no-node": (("--constraint=node.labels.absent==1",), WAITS, "starting"),
    "global-no-node": (("--mode=global", "--constraint=node.labels.absent==1"), WAITS, "starting"),
    "exits-with-0": ((), "true", "down"),
    "periodic": (("--restart-delay=1h",), "true", "presumed_job"),
    "periodic-job": (("--restart-delay=1h", "--label=fleetwarden.job=true"), "true", "completed"),
    "ended-server": (("--restart-condition=on-failure", "--label=fleetwarden.job=false"), "true", "exited"),
    "not-replaced": (("--restart-condition=on-failure",), "true", "presumed_job"),
}
EXPECTED = {name: case[-1] for name, case in (CONTAINERS | SERVICES).items()} | {"absent": "removed"}


class Replay:
    reachable = True

    def __init__(self, recording):
        self.recording, self.events, self.listening = recording, recording["events"], True

    def now(self):
        return self.recording["at"]

    def request(self, _method, path, *_):
        if path not in self.recording:
            raise refusal(404, path)
        return self.recording[path]


def judgements(recording):
    specs = {name: DockerSpec(**{"swarm" if name in SERVICES else "container": name}) for name in EXPECTED}
    services = [Service(name=name, spec=spec, replicas_unmanaged=True) for name, spec in specs.items()]
    with ExitStack() as stack:
        for each in Transport(Replay(recording)).patches():
            stack.enter_context(each)
        observer = stack.enter_context(closing(DockerFleetObserver({}, clock=FakeClock(at := recording["at"] * 10**6))))
        seen = observer.observe(services, at)
    return {each.name: judge(each, with_allowance(each, seen[each.name], (), ())) for each in services}


def test_recorded_replies_are_judged():
    assert judgements(replies.load("docker")) == EXPECTED


def test_an_exit_whose_events_are_lost_has_an_unknown_cause():
    found = judgements(replies.load("docker") | {"events": []})
    assert found == EXPECTED | {"crashed": "exited", "stopped": "exited"}


def test_a_start_may_take_until_the_first_probe():
    body = next(
        each for each in replies.load("docker").values() if isinstance(each, dict) and each["Name"] == "/healthy"
    )
    body["Config"]["Healthcheck"]["Interval"] = 300 * 10**9
    assert Container.from_inspection(body).start_period_s == 330


def record(engine):
    listed = engine.get("/containers/json", all=1, filters=json.dumps({"label": ["recorded"]}))
    paths = ("/version", "/services", "/tasks", *(f"/containers/{each['Id']}/json" for each in listed))
    recording = {"/containers/json": listed, **{path: engine.get(path) for path in paths}, "at": int(time.time()) + 1}
    filters = json.dumps({"label": ["recorded"], "event": ["kill", "stop", "die", "health_status"]})
    events = engine.read("/events", since=1, until=recording["at"], filters=filters).splitlines()
    return recording | {"/version": recording["/version"]["Version"], "events": list(map(json.loads, events))}


@pytest.mark.deep
@pytest.mark.needs("docker")
def test_an_engine_still_replies_as_recorded(rig):
    for name, (options, script, _) in SERVICES.items():
        rig.docker(
            "service", "create", "-d", "--no-resolve-image", f"--name={name}", *options, IMAGE, "sh", "-c", script
        )
    for name, (options, script, _) in CONTAINERS.items():
        rig.docker(
            "run", "-d", "--label=recorded", "--network=none", f"--name={name}", *options, IMAGE, "sh", "-c", script
        )
    eventually(lambda: set(rig.inspect(".State.Health.Status", "hung-with-data", "paused", "unpaused")) == {"healthy"})
    rig.docker("exec", "hung-with-data", "rm", "/ok")
    rig.docker("pause", "paused", "unpaused")
    eventually(lambda: rig.inspect(".State.Health.Status", "hung-with-data") == ["unhealthy"])
    rig.docker("stop", "--time=0", "stopped")
    rig.flush_execs()
    rig.docker("unpause", "unpaused")
    with closing(Engine({}, rig.address)) as engine:
        # A crash loop runs for moments.
        recordings = [record(engine) for _ in range(3)]
    recording = max(recordings, key=lambda each: judgements(each) == EXPECTED)
    assert judgements(recording) == EXPECTED
    replies.save("docker", recording, rig.folder)
