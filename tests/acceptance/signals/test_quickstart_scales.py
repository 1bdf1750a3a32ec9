"""The shipped program on a Prometheus signal: the quickstart's burst and drain, and a source that fails."""

import json
import os
import signal
import threading
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest

from tests.acceptance.cli.test_examples import bring
from tests.acceptance.cli.world import PATIENCE_S, Workspace, eventually
from tests.acceptance.events.test_quickstart_alert import moved, running, scraped_ports, world
from tests.prometheus import free_port

__all__ = ["world"]  # the fixture

pytestmark = pytest.mark.slow
ONLY_THE_WORKER = "version: 1\nservices:\n" + "".join(
    f"  - {{name: {name}, desired: stopped}}\n" for name in ("web", "load", "clumsy")
)
TARGET, COOLDOWN_S = 50, 20  # as shipped


@contextmanager
def answering(answer: Callable[[bytes], bytes]) -> Iterator[int]:
    """The port of a server that answers queries; where `answer` raises OSError it hangs up."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            with suppress(OSError):
                body = answer(self.rfile.read(int(self.headers["Content-Length"])))
                self.send_response(200)
                self.end_headers()
                self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            """Quiet."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


class Tap:
    """Stands between plane and Prometheus and notes what each pass saw: (scraped at, value), and the live workers."""

    def __init__(self, world: Workspace) -> None:
        self.world, self.port = world, free_port()
        self.samples: list[tuple[float, float]] = []
        self.workers: list[int] = []
        self.kills_in_the_drain = False

    def __call__(self, query: bytes) -> bytes:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/api/v1/query", query, PATIENCE_S) as answer:
            body: bytes = answer.read()
        parts = {
            entry["metric"]["fleetwarden_part"]: float(entry["value"][1])
            for entry in json.loads(body)["data"]["result"]
        }
        if self.kills_in_the_drain and self.samples[-1][1] < TARGET:  # one low sample is counted, two are to come
            self.kills_in_the_drain = False
            self.world.planes[-1].ends(signal.SIGKILL)
        elif parts:
            self.samples.append((parts["at"], parts["value"]))
            self.workers.append(len(self.world.pids("worker")))
        return body


def queue(world: Workspace, jobs: int) -> None:
    """Make the queue this long at one stroke; its jobs are slow, so that a burst outlasts a busy machine."""
    folder, link = world.data / f"queue-{jobs}", world.data / "next"
    folder.mkdir(parents=True)
    for number in range(jobs):
        (folder / f"{number}.json").write_text(json.dumps({"job": number, "seconds": 1}))
    link.symlink_to(folder)
    link.replace(world.data / "queue")


def seconds(at: str) -> float:
    return datetime.fromisoformat(at).timestamp()


def whole_chain(world: Workspace, intent: dict[str, Any]) -> dict[str, Any]:
    """The one execution of an intent whose lineage lacks nothing."""
    chain = world.ask(f"/intents/{intent['id']}/lineage")
    assert (chain["decision"]["source"], chain["decision"]["verdict"]) == ("autoscaler", "allow")
    assert (chain["outbox"]["state"], chain["outcome"]["status"]) == ("succeeded", "converged")
    assert chain["observations"]["observed_at"] < chain["observations"]["verified_at"]
    assert (chain["watch"] is not None) == (intent["desired"] > intent["observed"])
    assert all(entry["fence"] == intent["fence"] for entry in chain["contract"].values())
    [done] = chain["executions"]
    return dict(done)


@pytest.mark.needs("prometheus")
@pytest.mark.deep
def test_a_burst_raises_the_scraped_worker_at_once_and_the_drain_lowers_it_though_planes_are_killed(
    world: Workspace,
) -> None:
    config = moved(world, "prometheus.yml", scraped_ports(bring(world, "01-quickstart"), alerts=free_port()))
    world.write("desired-state.yml", ONLY_THE_WORKER)
    queue(world, 0)
    tap = Tap(world)

    def states() -> list[str]:
        return [entry["state"] for entry in world.ask("/intents")["items"]]

    with (
        running("prometheus", config, f"--storage.tsdb.path={world.folder / 'tsdb'}", tap.port),
        answering(tap) as port,
    ):
        world.write("signals.yml", moved(world, "signals.yml", {"9090": str(port)}).read_text())
        world.up()
        eventually(lambda: tap.samples and (world.ask("/services/worker")["scaling"] or {}).get("code") == "at_min")
        eventually(lambda: world.ask("/services/worker")["ready"] == 1)
        passes = len(tap.samples)
        eventually(lambda: len(tap.samples) > passes)  # every later pass finds the first replica ready
        queue(world, 1000)
        eventually(lambda: {"executed", "observed", "verified"} & set(states()))
        world.planes[-1].ends(signal.SIGKILL)
        second = world.up()
        eventually(lambda: states() == ["verified"] and world.ask("/services/worker")["scaling"]["code"] == "at_max")
        tap.kills_in_the_drain = True
        queue(world, 5)
        second.process.wait(PATIENCE_S)
        world.up()
        eventually(lambda: states() == ["verified", "verified"])
        told = world.run("explain", "worker").out
    down, up = world.ask("/intents")["items"]
    assert [(entry["observed"], entry["desired"]) for entry in (up, down)] == [(1, 4), (4, 2)]
    assert (min(tap.workers), max(tap.workers), len(world.pids("worker"))) == (1, 4, 2)
    high = [at for at, value in tap.samples if value > TARGET]
    assert seconds(up["signal"]["window_end"]) == pytest.approx(high[0], abs=0.001)
    assert len({at for at, _ in tap.samples if high[-1] < at <= seconds(down["signal"]["window_end"]) + 0.001}) >= 3
    raised, lowered = whole_chain(world, up), whole_chain(world, down)
    assert seconds(down["at"]) - seconds(raised["finished_at"]) >= COOLDOWN_S
    assert [entry["id"] for entry in world.ask("/executions?kind=scale_service")["items"]] == [
        lowered["id"],
        raised["id"],
    ]
    for part in ("jobs_waiting", down["id"], down["decision_id"], down["action_id"], "policy.yml:"):
        assert part in told


FOLLOWING = """\
version: 1
services:
  - name: worker
    replicas: 2
    scaling: {max: 4, signal: jobs, target: 50, cooldown_s: 0, scale_down_stabilization_samples: 1}
    process: {command: [sleep, "1000"]}
"""
SIGNALS = """\
version: 1
sources: {main: {url: "http://127.0.0.1:%d"}}
signals: {jobs: {kind: queue, query: jobs, aggregation: fleet_total, unit: jobs, services: [worker]}}
"""


def health(world: Workspace) -> Any:
    try:
        return world.ask("/health")
    except urllib.error.HTTPError as error:
        with error:
            return json.load(error)


@pytest.mark.deep
def test_under_a_source_that_fails_nothing_scales_restarts_go_on_and_the_plane_ends_cleanly(world: Workspace) -> None:
    reason, over = "cannot be queried", threading.Event()

    def answer(_: bytes) -> bytes:
        if reason == "nothing but warnings":
            return b'{"status": "success", "data": {"result": []}, "warnings": ["a store is away"]}'
        if reason == "101 series":
            return json.dumps({"status": "success", "data": {"result": [{"value": [1, "0"]}] * 101}}).encode()
        if reason == "did not respond":
            over.wait(5 * PATIENCE_S)
        raise OSError

    def holds() -> None:
        eventually(lambda: reason in world.ask("/services/worker")["reason"], reason)
        assert health(world)["autoscaling_ready"] is False
        killed = world.pids("worker")[0]
        os.kill(killed, signal.SIGKILL)
        eventually(lambda: len(set(world.pids("worker")) - {killed}) == 2, reason)

    world.write("fleet.yml", FOLLOWING)
    with answering(answer) as port:
        world.write("signals.yml", SIGNALS % port)
        plane = world.up(FLEET_AUTOSCALER="1", FLEET_AUTOSCALER_INTERVAL="1")
        for way in ("cannot be queried", "nothing but warnings", "101 series", "did not respond"):
            reason = way
            holds()
        assert world.ask("/intents")["items"] == []
        assert plane.ends(signal.SIGINT) == 0
        over.set()
    assert "Traceback" not in plane.text
