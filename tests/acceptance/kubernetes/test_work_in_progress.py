"""A real plane waits for the work of real pods, with the rights that the chart grants."""

import pytest

from tests.kubernetes_rig.cluster import until
from tests.kubernetes_rig.plane import plane_for

pytestmark = [pytest.mark.needs("kubernetes"), pytest.mark.deep]
SERVES = {"command": ["sh", "-c", "mkdir /tmp/w; echo 1 > /tmp/w/work; exec httpd -f -p 8080 -h /tmp/w"]}
BUSY = {"http": "http://{address}:8080/work"}


def begin(kube, plane, kind="Deployment", **block):
    """Declare two of three replicas, which are all busy. Return the pods' names, oldest first."""
    kube.allow_proxy()
    kube.create("web", 3, kind, container=SERVES)
    plane.declare({"name": "web", "replicas": 2, "kubernetes": kube.block(kind=kind, **block), "busy": BUSY})
    plane.up()
    until(lambda: [each["busy"] for each in plane.web()["instances"]] == [1] * 3 and "waits" in plane.web()["reason"])
    return [each["id"] for each in plane.web()["instances"]]


def rest(kube, plane, *pods):
    for pod in pods:
        kube.kubectl("exec", pod, "--", "sh", "-c", "echo 0 > /tmp/w/work")
    until(lambda: all(not each["busy"] for each in plane.web()["instances"] if each["id"] in pods))


def names(kube):
    return {pod["metadata"]["name"] for pod in kube.pods()}


def test_a_deployment_loses_its_idle_pod(kube, tmp_path):
    with plane_for(kube, tmp_path) as plane:
        idle, *busy = begin(kube, plane)
        rest(kube, plane, idle)
        [done] = plane.until(lambda: plane.items("/executions"))
        assert f"Kubernetes removes {idle}" in done["detail"]
        assert names(kube) == set(busy)


def test_a_stateful_set_waits_for_its_last_pod(kube, tmp_path):
    with plane_for(kube, tmp_path) as plane:
        begin(kube, plane, "StatefulSet", quorum=0)
        rest(kube, plane, "web-0", "web-1")
        until(lambda: "for the work of web-2 (1 in progress)," in plane.web()["reason"])
        rest(kube, plane, "web-2")
        until(lambda: names(kube) == {"web-0", "web-1"})


def test_without_the_right_to_patch_pods_all_have_to_be_idle(kube, tmp_path):
    for role in kube.send("GET", "Role")["items"]:
        rules = [each for each in role["rules"] if (each["resources"], each["verbs"]) != (["pods"], ["patch"])]
        kube.apply("Role", role["metadata"]["name"], rules=rules)
    with plane_for(kube, tmp_path) as plane:
        *others, last = begin(kube, plane)
        rest(kube, plane, *others)
        until(lambda: f"of {last} (1 in progress); the plane may not patch its pods" in plane.web()["reason"])
        rest(kube, plane, last)
        until(lambda: kube.replicas() == 2)
