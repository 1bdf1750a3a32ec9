"""The source `replicas`, against real HTTP servers on loopback."""

import socket
import threading
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.adapters.signal_sources.replicas import ReplicaSignals
from fleetwarden.adapters.substrates.health.metrics_pages import BYTES_MAX, get_page
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.signals.builtin import MEASURED
from fleetwarden.domain.signals.model import NoSample, Pair
from fleetwarden.domain.signals.parser import read_signals_file
from fleetwarden.ports.substrates import ReplicaEndpoint
from fleetwarden.testing import a_fleet, a_service


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        server = self.server
        server.requests += 1
        self.send_response(server.status)
        self.send_header("Content-Type", server.content_type)
        self.send_header("Content-Length", str(len(server.page) + server.withheld))
        self.send_header("Location", "/elsewhere")
        self.end_headers()
        self.wfile.write(server.page.encode())

    def log_message(self, *_):
        pass


class Replicas:
    """The replicas of `web`, and a source that reads them on a clock that the test moves."""

    def __init__(self, stack):
        self.stack, self.ports, self.now_s = stack, [], 0.0
        fleet = a_fleet(a_service("web"))
        self.source = ReplicaSignals(lambda: fleet, {"": self}, lambda: int(self.now_s * 1e6), lambda: self.now_s)
        stack.callback(self.source.close)

    def add(self, page, **fields):
        server = self.stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        defaults = {"status": 200, "content_type": "text/plain; version=0.0.4", "withheld": 0, "requests": 0}
        vars(server).update(defaults | fields, page=page, handle_error=lambda *_: None)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.stack.callback(server.shutdown)
        self.ports.append([server.server_port])
        return server

    def add_unreachable(self):
        closed = self.stack.enter_context(socket.socket())
        closed.bind(("127.0.0.1", 0))
        self.ports.append([closed.getsockname()[1]])

    def endpoints(self, _services):
        def get(port, path):
            return get_page("127.0.0.1", port, path)

        own = enumerate(self.ports)
        return {"web": [ReplicaEndpoint(id=str(n), run=str(n), ports=ports.copy, get=get) for n, ports in own]}

    def read(self, signal="{metric: jobs}", after_s=20):
        self.now_s += after_s
        definition = MEASURED.get(signal) or defined(signal)
        [reading] = self.source.read({Pair(service="web", signal="s"): definition}, within_s=30).values()
        return reading


def defined(signal):
    return read_signals_file(parse(f"signals: {{s: {signal}}}", "signals.yml")).definitions["s"]


@pytest.fixture
def replicas():
    with ExitStack() as stack:
        yield Replicas(stack)


@pytest.mark.parametrize(
    ("signal", "value"),
    [
        ("{source: replicas, metric: jobs}", 14),
        ("{metric: jobs, aggregation: per_replica}", 7),
        ("{metric: jobs, shared: true}", 11),
        ("{metric: 'jobs{queue=\"a\"}'}", 6),
        ("{metric: [jobs, jobs_running]}", 214),
    ],
)
def test_gauges_are_combined_over_series_and_replicas(replicas, signal, value):
    for a, b in ((1, 2), (5, 6)):
        replicas.add(f'# TYPE jobs gauge\njobs{{queue="a"}} {a}\njobs{{queue="b}} "}} {b} 1700000000\njobs_running 100')
    reading = replicas.read(signal)
    assert (reading.value, reading.series, reading.doubt) == (value, 2, "")


def test_a_counter_gives_its_rate_through_a_reset(replicas):
    server, rates = replicas.add(""), []
    for count in (1000, 1200, 60, 60):
        server.page = f"# TYPE served counter\nserved_total {count}\n"
        rates.append(getattr(replicas.read("{metric: served_total}"), "value", None))
    assert rates == [None, 10, 3, 0]


def test_a_gauge_that_is_named_like_a_counter_is_no_rate(replicas):
    replicas.add("# TYPE jobs_total gauge\njobs_total 7\n")
    assert replicas.read("{metric: jobs_total}").value == 7


@pytest.mark.parametrize(
    ("page", "kv_cache"),
    [
        (
            (
                'vllm:num_requests_running{engine="0"} 2.0\nvllm:num_requests_waiting{engine="0"} 3.0\n'
                'vllm:num_requests_waiting_by_reason{reason="capacity"} 3.0\nvllm:generation_tokens_total TOKENS\n'
                'vllm:kv_cache_usage_perc{engine="0"} 0.25\nvllm:kv_cache_usage_perc{engine="1"} 0.75\n'
                "vllm:gpu_cache_usage_perc 0.5\n"
            ),
            0.5,
        ),
        (
            (
                "sglang:num_running_reqs 2\nsglang:num_queue_reqs 3\nsglang:token_usage 0.5\n"
                "# TYPE sglang:generation_tokens_total gauge\nsglang:generation_tokens_total TOKENS\n"
            ),
            0.5,
        ),
        (
            "llamacpp:requests_processing 2\nllamacpp:requests_deferred 3\nllamacpp:tokens_predicted_total TOKENS\n",
            None,
        ),
    ],
    ids=["vLLM", "SGLang", "llama.cpp"],
)
def test_the_built_in_signals_of_inference_servers(replicas, page, kv_cache):
    server = replicas.add(page.replace("TOKENS", "0"))
    assert (replicas.read("requests").value, getattr(replicas.read("kv_cache"), "value", None)) == (5, kv_cache)
    replicas.read("tokens")
    server.page = page.replace("TOKENS", "160")
    assert replicas.read("tokens").value == 8


@pytest.mark.parametrize(
    ("page", "fields", "reason"),
    [
        ("jobs 1\n", {"content_type": "text/html"}, "the content type is text/html"),
        ("jobs 1\n", {"status": 302}, "HTTP 302, and redirects are not followed"),
        ("jobs 1\n", {"status": 503}, "HTTP 503"),
        ("jobs 1", {"withheld": 3}, "the page was cut off"),
        ("jobs 1\n" + "#" * BYTES_MAX, {}, "larger than 4 MiB"),
        ("other 1\n", {}, "its page has no jobs"),
        ("jobs many\n", {}, "not in Prometheus's text format"),
        ("jobs NaN\n", {}, "its value is nan"),
        ('jobs{a="1"} 5\njobs{a="2"} -5\n', {}, "below 0"),
    ],
    ids=lambda each: str(each)[:20],
)
def test_an_unusable_page_is_no_data_with_its_reason(replicas, page, fields, reason):
    server = replicas.add(page, **fields)
    reading = replicas.read()
    assert (type(reading), server.requests) == (NoSample, 1)
    assert reason in reading.reason


def test_an_unreachable_replica_is_missing_and_the_others_justify_no_scale_down(replicas):
    replicas.add("jobs 9\n")
    replicas.add_unreachable()
    reading = replicas.read()
    assert (reading.value, reading.series) == (9, 1)
    assert reading.doubt.startswith("1 of 2 replicas gave no value; replica 1: GET /metrics on port")
    assert reading.doubt.endswith("connection refused")


def test_the_port_with_the_metric_is_found_once_and_a_recent_page_is_reused(replicas):
    website, metrics = replicas.add("<p>", content_type="text/html"), replicas.add("jobs 4\n")
    replicas.ports = [[website.server_port, metrics.server_port]]
    assert [replicas.read(after_s=seconds).value for seconds in (2, 0, 2)] == [4, 4, 4]
    assert (website.requests, metrics.requests) == (1, 2)


@pytest.mark.parametrize(
    ("signal", "reason"),
    [
        ("{source: replicas}", "needs metric"),
        ("{metric: 'sum(jobs)'}", "expected a name such as"),
        ("{metric: jobs, query: jobs}", "query: not for the source replicas"),
        ("{metric: jobs, path: /../secrets}", "expected a path"),
        ("{metric: jobs, port: 0}", "port"),
        ("{metric: jobs, shared: true, aggregation: per_replica}", "with aggregation: fleet_total"),
        ("{source: pushed, kind: queue, unit: items, aggregation: fleet_total, port: 80}", "needs source: replicas"),
    ],
)
def test_an_invalid_definition_is_refused(signal, reason):
    with pytest.raises(Misconfigured) as error:
        defined(signal)
    assert reason in str(error.value.problems[0])
