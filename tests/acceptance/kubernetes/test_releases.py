"""Releases that Helm and kubectl make are watched, and rolled back after one approval."""

import json

import pytest

from tests.acceptance.cli.world import AUTO
from tests.acceptance.kubernetes.test_plane import PROBED
from tests.kubernetes_rig.cluster import V1, V2, workload_spec
from tests.kubernetes_rig.plane import plane_for

pytestmark = pytest.mark.needs("kubernetes")
NEEDS_MODE = ["sh", "-c", 'test "$MODE" != typo && echo ok >/tmp/index.html && exec httpd -f -p 8080 -h /tmp']
RECREATE = {"strategy": {"type": "Recreate"}}


@pytest.fixture
def plane(kube, tmp_path):
    with plane_for(kube, tmp_path) as made:
        made.write("policy.yml", AUTO)
        yield made


def manage(plane, kube, **fields):
    plane.declare({"name": "web", "kubernetes": kube.block(), "watch": {"window_s": 120, "grace_s": 2}, **fields})
    plane.up()
    plane.until(lambda: plane.ask("/services/web/versions")["known"])


def answer(kube):
    ready = [
        pod
        for pod in kube.pods()
        if all(each["ready"] for each in pod["status"].get("containerStatuses", [{"ready": 0}]))
    ]
    return ready and kube.kubectl("exec", ready[0]["metadata"]["name"], "--", "wget", "-qO-", "127.0.0.1:8080").strip()


@pytest.mark.deep
def test_a_helm_upgrade_that_breaks_a_variable_is_noticed_and_one_approval_restores_service(plane, kube, tmp_path):
    env = [{"name": "MODE", "value": "{{ .Values.mode }}"}, {"name": "REVISION_{{ .Release.Revision }}", "value": "1"}]
    container = {"command": NEEDS_MODE, "env": env, **PROBED}
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}
    deployment["spec"] = workload_spec("web", 1, container) | RECREATE
    (tmp_path / "chart/templates").mkdir(parents=True)
    (tmp_path / "chart/Chart.yaml").write_text("apiVersion: v2\nname: web\nversion: 1.0.0\n")
    (tmp_path / "chart/templates/web.yaml").write_text(json.dumps(deployment, indent=1))
    kube.helm("install", "web", tmp_path / "chart", "--set=mode=good", "--wait")
    manage(plane, kube)

    kube.helm("upgrade", "web", tmp_path / "chart", "--set=mode=typo")
    followed = plane.run("rollout", "status", "web", "--watch")
    assert (followed.code, "failed" in followed.out) == (1, True), followed.out
    [approval] = plane.until(lambda: plane.items("/approvals"))
    assert (answer(kube), plane.items("/executions")) == ([], [])
    assert plane.run("approvals", "grant", approval["id"]).code == 0
    assert plane.until(lambda: answer(kube)) == "ok"
    assert [each["kind"] for each in plane.items("/executions")] == ["rollback_service"]
    kube.helm("upgrade", "web", tmp_path / "chart", "--set=mode=good-again", "--wait")
    [applied] = kube.get()["spec"]["template"]["spec"]["containers"]
    assert {each["name"]: each["value"] for each in applied["env"]} == {"MODE": "good-again", "REVISION_3": "1"}


@pytest.mark.deep
def test_an_opted_in_service_is_rolled_back_whole_and_only_once(plane, kube):
    kube.create(replicas=1, container=PROBED, **RECREATE)
    manage(plane, kube, rollout={"roll_back_external": True})
    broken = {"name": "main", "image": V2, "command": ["false"]}

    def release():
        kube.kubectl(
            "patch", "deployment", "web", "-p", json.dumps({"spec": {"template": {"spec": {"containers": [broken]}}}})
        )

    def failed():
        return [watch for watch in plane.items("/watches") if watch["status"] == "failed"]

    release()
    plane.until(lambda: kube.image() == V1)
    assert "command" not in kube.settle()["spec"]["template"]["spec"]["containers"][0]
    plane.until(lambda: plane.web()["status"] == "up")
    release()
    plane.until(lambda: len(failed()) == 2 and failed()[-1]["follow_up"])
    assert (kube.image(), len(plane.items("/executions")), plane.items("/quarantines")) == (V2, 1, [])


@pytest.mark.deep
def test_a_bare_word_is_not_deployed_as_an_image(plane, kube):
    kube.create(replicas=1, **RECREATE)
    manage(plane, kube)
    ran = plane.run("deploy", "web", "2", "--reason", "test")
    assert (ran.code, kube.generation()) == (1, 1)
    assert "localhost/busybox:2" in ran.out + ran.err


@pytest.mark.deep
def test_a_rollback_that_leaves_a_config_map_behind_keeps_its_incident_until_a_person_accepts_it(plane, kube):
    kube.create(replicas=1, container=PROBED)
    manage(plane, kube, rollout={"roll_back_external": True})
    template = {"metadata": {"annotations": {"checksum/config": "2"}}}
    template["spec"] = {"containers": [{"name": "main", "image": V1, "command": ["false"], **PROBED}]}
    kube.patch({"spec": {"template": template}})

    def offered():
        return [step["command"] for each in plane.items("/incidents?state=open") for step in each["next_steps"][:1]]

    plane.until(lambda: offered() == ["fleetwarden rollout accept web"] and plane.web()["status"] == "up")
    assert plane.run("rollout", "accept", "web").code == 0
    plane.until(lambda: not plane.items("/incidents?state=open"))
    assert "no rollback that was done in part" in plane.run("rollout", "accept", "web").err


@pytest.mark.deep
def test_a_release_into_a_paused_deployment_is_judged_once_it_is_resumed(plane, kube):
    kube.create(replicas=1, container=PROBED, **RECREATE)
    manage(plane, kube, rollout={"roll_back_external": True}, watch={"window_s": 20, "poll_s": 1, "grace_s": 2})
    kube.kubectl("rollout", "pause", "deployment/web")
    kube.patch({"spec": {"template": {"spec": {"containers": [{"name": "main", "image": V2, "command": ["false"]}]}}}})
    plane.until(lambda: V2 in str(plane.web()))
    assert plane.run("rollout", "status", "web", "--watch", "--timeout", "1s").code == 0
    assert plane.items("/watches") == []
    kube.kubectl("rollout", "resume", "deployment/web")
    [execution] = plane.until(lambda: plane.items("/executions"))
    assert (execution["kind"], kube.image()) == ("rollback_service", V1)


@pytest.mark.deep
def test_a_pod_with_a_sidecar_is_rolled_back_without_a_named_container(plane, kube):
    def images():
        return [each["image"] for each in kube.get()["spec"]["template"]["spec"]["containers"]]

    kube.create(replicas=1, sidecar=True)
    plane.declare({"name": "web", "kubernetes": kube.block()})
    plane.up()
    plane.until(lambda: plane.items("/services/web/releases"))
    kube.kubectl("set", "image", "deployment/web", f"main={V2}")
    plane.until(lambda: plane.items("/watches"))
    ran = plane.run("rollback", "web", "--reason", "it answers with errors")
    assert ran.code == 0, ran
    plane.until(lambda: images() == [V1, V1])
    [rollback] = plane.until(lambda: plane.items("/executions"))
    assert "restored the earlier pod template" in rollback["detail"]
