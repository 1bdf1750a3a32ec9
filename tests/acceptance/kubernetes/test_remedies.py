"""Remedies on a real cluster, from the alerts of a real Prometheus and Alertmanager, without a `match`."""

import json
import time

import pytest

from tests.acceptance.cli.world import AUTO
from tests.acceptance.kubernetes.test_plane import PROBED
from tests.kubernetes_rig.cluster import V1, V2
from tests.kubernetes_rig.plane import SCALING, plane_for
from tests.remedies import PROBE, SERVE, assert_helped, ended_run, metrics_of, monitoring, playbooks, reports
from tests.webhook import webhook

__all__ = ["webhook"]  # the fixture

pytestmark = [pytest.mark.deep, *map(pytest.mark.needs, ("kubernetes", "prometheus", "alertmanager"))]


@pytest.fixture
def plane(kube, tmp_path):
    kube.create("front", replicas=1, container={"command": ["sh", "-c", SERVE], **PROBED})
    with plane_for(kube, tmp_path) as made:
        made.write("policy.yml", AUTO)
        made.write("playbooks.yml", playbooks())
        entry = {"name": "web", "replicas": 1, "kubernetes": kube.block("front")}
        made.declare(entry | {"watch": {"window_s": 10, "grace_s": 2}})
        made.up()
        made.until(lambda: made.ask("/services/web/versions")["known"])
        yield made


def ready_pods(kube):
    pods = (pod for pod in kube.pods("front") if pod["status"].get("containerStatuses"))
    return [pod["metadata"]["name"] for pod in pods if pod["status"]["containerStatuses"][0]["ready"]]


def monitored(plane, kube, folder, demand=0):
    """Probe a ready pod, and divide a fixed demand among the ready ones. No label has the service's name."""

    def measure():
        if not (pods := ready_pods(kube)):
            return None
        done = kube.kubectl("exec", pods[0], "--", *PROBE, check=False)
        probed = metrics_of(getattr(done, "stdout", done)) or {}
        return probed | {"requests_per_replica": demand / len(pods)}

    return monitoring(plane, folder, {"namespace": kube.name, "deployment": "front"}, measure)


def test_a_ready_release_that_answers_500_is_rolled_back_and_quarantined(plane, kube, tmp_path):
    plane.act("deploy", version=V2)
    plane.until(lambda: [watch["status"] for watch in plane.items("/watches")] == ["success"])
    with monitored(plane, kube, tmp_path):
        assert_helped(plane, plane.until(lambda: ended_run(plane)), "rollback_service")
    assert kube.image("front") == V1
    assert [each["version"] for each in plane.items("/quarantines")] == [V2]


def test_a_ready_service_that_hangs_is_restarted(plane, kube, tmp_path):
    [hung] = ready_pods(kube)
    kube.kubectl("exec", hung, "--", "touch", "/tmp/hang")
    with monitored(plane, kube, tmp_path):
        assert_helped(plane, plane.until(lambda: ended_run(plane)), "restart_service")
    assert hung not in ready_pods(kube)


def test_an_overloaded_service_grows_and_later_returns(plane, kube, tmp_path):
    with monitored(plane, kube, tmp_path, demand=25):
        assert_helped(plane, plane.until(lambda: ended_run(plane)), "scale_service")
    plane.until(lambda: len(plane.items("/executions")) == 2)
    actions = [(each["source"], each["params"]["replicas"]) for each in plane.items("/decisions")]
    assert (actions, kube.replicas("front")) == ([("playbook", 3), ("reconciler", 1)], 1)


def test_a_remedy_that_cannot_help_is_reported_once_and_not_repeated(plane, kube, tmp_path):
    plane.write("playbooks.yml", playbooks(timeout="15s"))
    plane.until(lambda: plane.ask("/playbooks")["items"][0]["steps"][2]["wait_s"] == 15)
    with monitored(plane, kube, tmp_path, demand=1000):
        assert plane.until(lambda: ended_run(plane))["remediation_status"] == "failed"
        plane.until(lambda: len(plane.items("/executions")) == 2)  # the minimum has expired, and the alert still fires
        [(severity, text)] = reports(plane)
    assert (severity, "did not help" in text) == ("critical", True)
    assert [each["source"] for each in plane.items("/executions")] == ["playbook", "reconciler"]


def test_a_bad_release_that_a_tool_keeps_applying_is_never_verified_resolved_or_returned_to(
    plane, kube, tmp_path, webhook
):
    plane.write("notify.yml", json.dumps({"targets": {"pager": {"url": webhook.url}}, "routes": [{"to": ["pager"]}]}))
    entry = {"name": "web", "replicas": 1, "kubernetes": kube.block("front"), "rollout": {"roll_back_external": True}}
    plane.declare(entry | {"watch": {"window_s": 45, "grace_s": 2}})
    failed_at, applied_at = [], [0.0]

    def measure():
        """Like the rate of errors over the last minute."""
        for pod in ready_pods(kube)[:1]:
            done = kube.kubectl("exec", pod, "--", *PROBE, check=False)
            failed_at.extend([time.monotonic()] * ("500" in getattr(done, "stdout", done)))
        return {"probe_errors": int(bool(failed_at) and time.monotonic() - failed_at[-1] < 60)}

    def syncing(condition):
        def check():
            if time.monotonic() - applied_at[0] >= 30:
                kube.kubectl("set", "image", "deployment/front", f"main={V2}")
                applied_at[0] = time.monotonic()
            return condition()

        return plane.until(check)

    def verdicts():
        return [each["status"] for each in plane.items("/watches") if each["version"] == V2]

    def pages():
        return [body["summary"] for _, body in webhook.accepted if body["severity"] == "critical"]

    with monitoring(plane, tmp_path, {"namespace": kube.name, "deployment": "front"}, measure):
        syncing(lambda: plane.items("/executions"))
        assert "kubectl set has applied it again" in syncing(pages)[0]
        syncing(lambda: "unobserved" in verdicts())
        [incident] = plane.items("/incidents")
        assert (incident["state"], plane.web()["availability"], kube.image("front")) == ("open", "alerting", V2)

        crashing = {"template": {"spec": {"containers": [{"name": "main", "command": ["false"]}]}}}
        kube.patch({"spec": {"strategy": {"type": "Recreate", "rollingUpdate": None}}}, "front")
        kube.kubectl("patch", "deployment/front", "-p", json.dumps({"spec": crashing}))
        plane.until(lambda: len(plane.items("/executions")) == 2)
        assert kube.image("front") == V1
        resolved = plane.until(lambda: [body for _, body in webhook.accepted if body["resolved"]])
    [alert] = [each for each in plane.items("/events") if each["state"] == "firing"]
    [incident] = plane.items("/incidents")
    assert (len(resolved), alert["ended_at"] < incident["resolved_at"]) == (1, True)
    assert all(each["ended_at"] > alert["ended_at"] for each in plane.items("/watches?state=success"))
    assert "success" not in verdicts()


def test_approvals_are_withdrawn_once_another_revision_is_released(plane, kube):
    rules = "".join(
        f"  - {{kind: {kind}_service, target: web, tier: approval_required}}\n" for kind in ("scale", "rollback")
    )
    plane.write("policy.yml", AUTO + rules)
    kube.kubectl("set", "image", "deployment/front", f"main={V2}")
    plane.until(lambda: plane.items("/watches?state=success"))
    plane.declare({"name": "web", "kubernetes": kube.block("front"), "scaling": SCALING})
    plane.load = 300
    plane.until(lambda: plane.items("/approvals"))
    plane.run("rollback", "web", "--reason", "errors")
    pending = plane.items("/approvals?state=pending")
    assert {each["kind"] for each in pending} == {"scale_service", "rollback_service"}
    kube.kubectl("set", "env", "deployment/front", "FIXED=1")

    def notes():
        return [plane.ask(f"/approvals/{each['id']}")["note"] for each in pending]

    plane.until(lambda: all(notes()))
    assert all("another revision of web has been released" in note for note in notes()), notes()
