"""Remedies on a real cluster, from the alerts of a real Prometheus and Alertmanager, without a `match`."""

import pytest

from tests.acceptance.cli.world import AUTO
from tests.acceptance.kubernetes.test_plane import PROBED
from tests.kubernetes_rig.cluster import V1, V2
from tests.kubernetes_rig.plane import plane_for
from tests.remedies import PROBE, SERVE, assert_helped, ended_run, metrics_of, monitoring, playbooks, reports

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
