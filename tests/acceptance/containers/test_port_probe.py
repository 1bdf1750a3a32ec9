"""The port probe on a real engine, for a service without a health check or a published port."""

import json
import re

import pytest

from tests.acceptance.containers.test_revisions import finished
from tests.docker_rig import IMAGE, NEXT_IMAGE
from tests.live.recovery.waiting import wait_for

pytestmark = pytest.mark.needs("docker")
IDLES = "trap 'exit 0' TERM; while :; do sleep 0.2; done"
ERROR = r"printf 'HTTP/1.0 500 Error\r\n\r\n'"
REDIRECTS = r"printf 'HTTP/1.0 302 Found\r\nLocation: /login\r\n\r\n'"
AFTER_REDIRECT = f"read method path rest; case \\$path in /) {REDIRECTS};; *) {ERROR};; esac"
FAULTS = {
    "never listens": (IDLES, "deploy", "does not listen on any port that others can reach"),
    "dies": (f"timeout 3 httpd -f -p 8080; {IDLES}", "watch", "does not listen on any port"),
    "hangs": (f"nc -ll -p 8080 -e sleep 60 & {IDLES}", "watch", "does not answer on port 8080"),
    "answers 500": (f'nc -ll -p 8080 -e sh -c "read line; {ERROR}" & {IDLES}', "watch", "HTTP 500 on port 8080"),
    "redirects to a 500": (f'nc -ll -p 8080 -e sh -c "{AFTER_REDIRECT}" & {IDLES}', "watch", "HTTP 500 on port 8080"),
}


@pytest.fixture
def deploy(world, rig, tmp_path):
    """Return a function that deploys an image over a server, and returns the watch."""

    def verdicts():
        return [each for each in world.ask("/watches")["items"] if each["status"] != "running"]

    def states():
        return tmp_path.rglob("docker/*.json")

    def run(image, *, by_compose=False, checked=False, **watch):
        web = {"image": IMAGE, "stop_grace_period": "1s"} | ({"ports": ["8080"]} if by_compose else {})
        web |= {"healthcheck": {"test": ["CMD", "true"], "interval": "1s"}} if checked else {}
        (tmp_path / "compose.yml").write_text(json.dumps({"services": {"web": web}}))
        rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
        rig.docker("exec", "shop-web-1", "sh", "-c", "until wget -qO- http://127.0.0.1:8080/; do sleep 0.1; done")
        entry = {"name": "web", "docker": {"compose": {"project": "shop", "service": "web"}}}
        entry["watch"] = {"window_s": 6, "poll_s": 1, "grace_s": 1, **watch}
        world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
        world.env |= rig.client
        world.up()
        world.wait_until_up("web")
        if by_compose:
            wait_for(lambda: any('"8080":200' in each.read_text() for each in states()), rig.names)
            (tmp_path / "compose.yml").write_text(json.dumps({"services": {"web": web | {"image": image}}}))
            rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
        else:
            assert world.run("deploy", "web", image, "--reason", "test").code == 0
        return wait_for(verdicts, lambda: world.run("status").out)[-1]

    return run


def image_of(rig, command):
    return rig.build("localhost/faulty:2", f"CMD {json.dumps(['sh', '-c', command])}")


@pytest.mark.deep
@pytest.mark.parametrize(
    "command",
    ["", f"sleep 3; httpd -p 9090 -h /bin; {IDLES}"],
    ids=["same", "late and moved"],
)
def test_a_release_that_serves_passes(rig, deploy, command):
    watch = deploy(image_of(rig, command) if command else NEXT_IMAGE)
    assert (watch["status"], watch["reason"]) == ("success", f"listened on port {9090 if command else 8080}")
    wait_for(lambda: rig.docker("ps", "--all", "--format={{.Names}}") == "shop-web-1", rig.names)


@pytest.mark.parametrize(
    "fault",
    [
        "redirects to a 500",
        *(pytest.param(each, marks=pytest.mark.deep) for each in ("never listens", "dies", "hangs", "answers 500")),
    ],
)
def test_a_release_that_runs_without_serving_is_taken_back(world, rig, deploy, fault):
    command, found_by, words = FAULTS[fault]
    watch = deploy(image_of(rig, command))
    assert (watch["status"], words in watch["reason"]) == ("failed", True), watch["reason"]
    rollbacks = ["succeeded"] * (found_by == "watch")
    wait_for(lambda: finished(world, "rollback_service") == rollbacks, lambda: world.run("status").out)
    assert (rig.version("shop-web-1"), finished(world, "restart_service")) == ("1", [])


@pytest.mark.deep
def test_a_release_that_passes_its_health_check_is_compared_too(rig, deploy):
    watch = deploy(image_of(rig, FAULTS["answers 500"][0]), checked=True)
    assert (watch["status"], "HTTP 500 on port 8080" in watch["reason"]) == ("failed", True), watch["reason"]


@pytest.mark.deep
def test_the_default_window_is_also_the_time_to_open_a_port(world, rig):
    rig.docker("run", "--detach", "--name=web", "--stop-timeout=1", IMAGE)
    world.write("fleet.yml", json.dumps({"version": 1, "services": [{"name": "web", "docker": {"container": "web"}}]}))
    world.env |= rig.client
    world.up(DEPLOY_WATCH_WINDOW="12", DEPLOY_WATCH_POLL="1")
    world.wait_until_up("web")
    assert world.run("deploy", "web", image_of(rig, IDLES), "--reason", "test").code == 0
    gave_up = re.compile(r"not healthy after \d\d s \(it does not listen")  # and not after the usual 300 s
    wait_for(lambda: gave_up.search(str(world.ask("/executions"))), lambda: world.run("status").out)


@pytest.mark.deep
def test_a_release_by_compose_has_to_open_its_published_port(rig, deploy):
    watch = deploy(image_of(rig, f"httpd -p 9090; {IDLES}"), by_compose=True)
    assert (watch["status"], "does not listen on port 8080" in watch["reason"]) == ("failed", True), watch["reason"]


@pytest.mark.deep
def test_a_release_with_data_that_never_listens_stalls_after_its_allowance_and_says_why(world, rig):
    rig.docker("run", "--detach", "--name=web", "--volume=data:/data", "--stop-timeout=1", IMAGE)
    entry = {"name": "web", "docker": {"container": "web"}, "rollout": {"start_allowance_s": 20}}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [entry | {"watch": {"window_s": 10}}]}))
    world.env |= rig.client
    world.up()
    world.wait_until_up("web")
    assert world.run("deploy", "web", image_of(rig, IDLES), "--reason", "test").code == 0
    wait_for(lambda: "does not listen" in str(world.ask("/journal?kind=notice")), lambda: world.run("status").out)


@pytest.mark.deep
def test_the_watch_of_a_worker_with_data_does_not_wait_for_a_port(world, rig):
    rig.docker("run", "--detach", "--name=worker", "--volume=data:/data", image_of(rig, IDLES))
    entry = {"name": "worker", "docker": {"container": "worker"}, "watch": {"window_s": 4, "poll_s": 1, "grace_s": 1}}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
    world.env |= rig.client
    world.up()
    world.wait_until_up("worker")
    image = rig.build("localhost/worker:3", f"CMD {json.dumps(['sh', '-c', f':; {IDLES}'])}")
    assert world.run("deploy", "worker", image, "--reason", "test").code == 0
    wait_for(lambda: world.ask("/watches?state=success")["items"], lambda: world.run("watches").out)


@pytest.mark.deep
def test_the_probe_can_be_switched_off(rig, deploy):
    watch = deploy(image_of(rig, IDLES), port=False)
    assert (watch["status"], watch["reason"]) == ("success", "kept running for 6 s")
