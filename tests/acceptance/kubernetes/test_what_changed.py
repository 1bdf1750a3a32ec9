"""The history of other tools' releases, their warning events, and workloads that Git owns, on the real cluster."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from tests.acceptance.kubernetes.test_plane import PROBED
from tests.acceptance.kubernetes.test_releases import RECREATE, manage, plane  # noqa: F401 -- a fixture
from tests.kubernetes_rig.cluster import V1, V2
from tests.kubernetes_rig.plane import SIGNALS

pytestmark = [pytest.mark.needs("kubernetes"), pytest.mark.deep]


def release(kube, manager="kubectl-patch", **container):
    patch = {"spec": {"template": {"spec": {"containers": [{"name": "main", "image": V2, **container}]}}}}
    kube.kubectl("patch", "deployment", "web", f"--field-manager={manager}", "-p", json.dumps(patch))


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
def test_a_release_is_listed_with_its_tool_and_its_masked_difference(plane, kube, kind):  # noqa: F811
    kube.create(replicas=1, kind=kind)
    manage(plane, kube, kubernetes=kube.block(kind=kind))
    kube.kubectl("set", "env", f"{kind}/web", "POOL=2", "DB_PASSWORD=moonlight")
    plane.until(lambda: plane.items("/services/web/releases")[-1]["changes"])
    _, latest = plane.items("/services/web/releases")
    assert (latest["tool"], latest["origin"], latest["version"]) == ("kubectl set", "external", V1)
    assert latest["changes"] == [
        {"setting": "containers.main.env.DB_PASSWORD", "before": None, "after": "***"},
        {"setting": "containers.main.env.POOL", "before": None, "after": "2"},
    ]
    assert "kubectl set" in plane.run("versions", "web").out


def test_argo_cds_failed_release_is_paged_with_its_warning_event_and_the_advice_to_revert_in_git(plane, kube):  # noqa: F811
    kube.create(replicas=1, container=PROBED, **RECREATE)
    kube.patch({"metadata": {"annotations": {"argocd.argoproj.io/tracking-id": "shop:apps/Deployment:shop/web"}}})
    manage(plane, kube, watch={"window_s": 20, "poll_s": 1, "grace_s": 2})
    hook = {"postStart": {"exec": {"command": ["false"]}}}
    release(kube, "argocd-controller", lifecycle=hook, command=["sh", "-c", "trap exit TERM; sleep 999 & wait"])
    [approval] = plane.until(lambda: plane.items("/approvals"))
    assert "will not last, because Argo CD" in plane.run("approvals", "show", approval["id"]).out.replace("\n", "")
    assert plane.items("/services/web/releases")[-1]["tool"] == "Argo CD"

    def pages():
        return str([each for each in plane.items("/journal?kind=notice") if "INC-1" in str(each)])

    plane.until(lambda: "revert in Git" in pages())
    plane.until(lambda: "FailedPostStartHook" in str(plane.ask("/incidents/INC-1")["output"]))
    assert plane.run("approvals", "grant", approval["id"]).code == 0
    [execution] = plane.until(lambda: plane.items("/executions"))
    assert "revert in Git" in execution["detail"]


def test_the_page_about_a_pod_that_cannot_start_quotes_its_warning_event(plane, kube):  # noqa: F811
    kube.create(replicas=1, container=PROBED, **RECREATE)
    manage(plane, kube, watch={"window_s": 20, "poll_s": 1, "grace_s": 2}, rollout={"start_allowance_s": 10})
    mounting = {"name": "main", "volumeMounts": [{"name": "settings", "mountPath": "/settings"}]}
    pod = {"containers": [mounting], "volumes": [{"name": "settings", "configMap": {"name": "web-settings"}}]}
    kube.kubectl(
        "patch",
        "deployment",
        "web",
        "-p",
        json.dumps({"spec": {"progressDeadlineSeconds": 15, "template": {"spec": pod}}}),
    )
    plane.until(lambda: "FailedMount" in str(plane.items("/journal?kind=notice")))
    [warning] = plane.ask("/incidents/INC-1")["output"]["warnings"]
    assert 'configmap "web-settings" not found' in warning


def test_flux_is_recognised_by_its_labels(plane, kube):  # noqa: F811
    kube.create(replicas=1)
    manage(plane, kube)
    assert plane.ask("/services/web/releases")["synced_by"] is None
    kube.kubectl("label", "deployment/web", "kustomize.toolkit.fluxcd.io/name=apps")
    plane.until(lambda: plane.ask("/services/web/releases")["synced_by"] == "Flux")
    preview = plane.post("/actions/preview", kind="deploy_service", target="web", params={"version": V2})
    assert "because Flux undoes it" in preview.json()["lasts"]


def test_a_worker_that_was_adopted_at_zero_is_offered_its_earlier_template(plane, kube):  # noqa: F811
    kube.create(replicas=0, container=PROBED)
    scaling = {"min": 0, "max": 2, "signal": "jobs", "target": 10}
    plane.declare(
        {"name": "web", "kubernetes": kube.block(), "scaling": scaling, "rollout": {"roll_back_external": True}}
    )
    plane.write("signals.yml", SIGNALS)
    plane.load = 0
    plane.up()
    plane.until(lambda: plane.items("/services/web/releases") and "inactive" in str(plane.web()["scaling"]))
    assert plane.web()["desired"]["replicas"] == 0
    release(kube, command=["false"])
    plane.load = 5
    [approval] = plane.until(lambda: plane.items("/approvals?kind=rollback_service"))
    assert (approval["params"]["version"], "never seen" in approval["reason"]) == (V1, True)
    plane.until(lambda: V2.rpartition("/")[2] in str([each["title"] for each in plane.items("/incidents")]))
    assert plane.run("approvals", "grant", approval["id"]).code == 0
    plane.until(lambda: kube.image() == V1 and plane.web()["status"] == "up")


def test_a_rollback_after_kubectl_rollout_restart_is_complete(plane, kube):  # noqa: F811
    kube.create(replicas=1, container=PROBED)
    manage(plane, kube, rollout={"roll_back_external": True})
    kube.kubectl("rollout", "pause", "deployment/web")
    release(kube, command=["false"])
    kube.patch({"spec": {"template": {"metadata": {"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}}}}})
    kube.kubectl("rollout", "resume", "deployment/web")
    [execution] = plane.until(lambda: plane.items("/executions"))
    assert (execution["ok"], "ConfigMap" in execution["detail"], kube.image()) == (True, False, V1)


def test_the_cluster_filters_a_log_by_time(plane, kube):  # noqa: F811
    kube.create(replicas=1, container={"command": ["sh", "-c", "echo started; trap exit TERM; sleep 999 & wait"]})
    manage(plane, kube)

    def lines(hours):
        since = datetime.now(UTC) + timedelta(hours=hours)
        return plane.ask(f"/services/web/logs?since={since:%FT%TZ}")["instances"][0]["lines"]

    assert (plane.until(lambda: lines(-1)), lines(1)) == (["started"], [])
