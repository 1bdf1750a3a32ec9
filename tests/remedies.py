"""For the tests of remedies: a service that can fail while it is ready, its real monitoring, and its playbooks."""

import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.alerting import alerting

# The port always accepts connections. /cgi-bin/work answers 500 in version 2, and hangs while /tmp/hang exists.
SERVE = r"""
mkdir -p /tmp/cgi-bin; work=/tmp/cgi-bin/work; status=200; test "$VERSION" = 2 && status=500
printf '#!/bin/sh\ntest -e /tmp/hang && sleep 20\nprintf "Status: %s X\\r\\n\\r\\nok"\n' $status >$work
chmod +x $work; echo $VERSION >/tmp/index.html; exec httpd -f -p 8080 -h /tmp
"""
PROBE = ("sh", "-c", "timeout 3 wget -qO- 127.0.0.1:8080/cgi-bin/work 2>&1 || echo failed")
RULES = """
groups:
  - name: tests
    interval: 1s
    rules:
      - {alert: HighErrorRate, expr: probe_errors > 0, for: 3s, labels: {severity: critical}}
      - {alert: RequestsHang, expr: probe_timeouts > 0, for: 3s, labels: {severity: critical}}
      - {alert: TooManyRequests, expr: requests_per_replica > 10, labels: {severity: critical}}
"""
PLAYBOOK = """\
  - name: {name}
    on: [alertmanager]
    alerts: [{alert}]
    steps:
      - decide: {decide}
      - act
      - resolved: {timeout}
      - notify: {{text: the remedy helped, when: ok}}
      - notify: {{text: the remedy did not help, when: failed}}
"""


def playbooks(timeout="3m"):
    remedies = (
        ("bad-release", "HighErrorRate", "{action: rollback_service, released_within_s: 30m}"),
        ("hung", "RequestsHang", "{action: restart_service, ready: true}"),
        ("busy", "TooManyRequests", "{action: scale_service, add: 2, for_s: 45}"),
    )
    entries = (PLAYBOOK.format(name=name, alert=alert, decide=step, timeout=timeout) for name, alert, step in remedies)
    return "playbooks:\n" + "".join(entries)


def metrics_of(output):
    """The gauges for the output of `PROBE`. There are none if the probe could not run."""
    if not output:
        return None
    errors = "500" in output
    return {"probe_errors": int(errors), "probe_timeouts": int("failed" in output and not errors)}


@contextmanager
def monitoring(plane, folder, labels, measure):
    """Prometheus and Alertmanager for a running plane. `measure` returns gauges by name, or None to keep the last."""
    gauges, done = {}, threading.Event()
    selector = ",".join(f'{name}="{value}"' for name, value in labels.items())

    class Exporter(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; version=0.0.4")
            self.end_headers()
            self.wfile.write(
                "".join(f"{name}{{{selector}}} {value}\n" for name, value in dict(gauges).items()).encode()
            )

        def log_message(self, *_):
            pass

    def probe():
        while not done.wait(1):
            gauges.update(measure() or {})

    (folder := folder / "monitoring").mkdir()
    token = plane.json("token", "create", "alerts", "--role", "ingest")["secret"]
    with ThreadingHTTPServer(("127.0.0.1", 0), Exporter) as server:
        threads = [threading.Thread(target=server.serve_forever), threading.Thread(target=probe)]
        for thread in threads:
            thread.start()
        try:
            with alerting(folder, server.server_port, f"{plane.planes[-1].url}/api/fleet/events", token, RULES):
                yield
        finally:
            done.set()
            server.shutdown()
            for thread in threads:
                thread.join()


def ended_run(plane):
    """The first firing event, once its playbook has ended."""
    events = [each for each in plane.ask("/events")["items"] if each["state"] == "firing"]
    return events[-1] if events and events[-1]["remediation_status"] not in (None, "running") else None


def reports(plane):
    entries = plane.ask("/journal?limit=200")["items"][::-1]
    return [(each["severity"], each["summary"]) for each in entries if "the remedy" in each["summary"]]


def assert_helped(plane, event, kind):
    """One action of the playbook has run, and was called a help only after the alert had resolved."""
    assert event["remediation_status"] == "succeeded", event["remediation_log"]
    [verified] = [entry for entry in event["remediation_log"] if entry["kind"] == "resolved"]
    assert event["ended_at"] <= verified["at"]
    executions = plane.ask("/executions")["items"]
    assert [each["kind"] for each in executions if each["source"] == "playbook"] == [kind]
    assert [severity for severity, _ in reports(plane)] == ["info"]
    assert [(each["runs"], each["resolved"]) for each in plane.ask("/playbooks")["items"] if each["runs"]] == [(1, 1)]
