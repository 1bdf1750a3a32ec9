"""A Deployment follows Debian's registry, which requires a login, by one annotation."""

import base64
import json
from contextlib import closing
from types import SimpleNamespace

import pytest

from tests.kubernetes_rig.plane import plane_for
from tests.live.recovery.load import Load
from tests.live.recovery.network import Network
from tests.registries import SERVES, login_file, real_registry

pytestmark = [pytest.mark.needs("kubernetes"), pytest.mark.needs("registry"), pytest.mark.deep]
POLICY = """\
version: 1
options: {allow_self_approval: true}
rules: [{kind: rollback_service, target: "*", tier: auto}]
"""
RECREATE = {"type": "Recreate", "rollingUpdate": None}
CONTAINER = {
    "imagePullPolicy": "Always",
    "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 10},
    "lifecycle": {"preStop": {"exec": {"command": ["sleep", "5"]}}},
}


@pytest.fixture
def plane(kube, tmp_path):
    with plane_for(kube, tmp_path) as made, real_registry(tmp_path / "registry", kube.cluster.folder) as made.registry:
        login = login_file(tmp_path / "docker", made.registry.host)
        made.env["DOCKER_CONFIG"], made.image = str(login.parent), f"{made.registry.host}/shop:latest"
        data = {".dockerconfigjson": base64.b64encode(login.read_bytes()).decode()}
        kube.apply("Secret", "login", type="kubernetes.io/dockerconfigjson", data=data)
        made.registry.push("shop", "latest", "1")
        kube.create(replicas=0, container=CONTAINER | {"image": made.image}, wait=False)
        pod = {"imagePullSecrets": [{"name": "login"}], "terminationGracePeriodSeconds": 10}
        kube.patch({"spec": {"replicas": 2, "template": {"spec": pod}}})
        kube.settle()
        watch = {"window_s": 20, "poll_s": 1, "grace_s": 2}
        discover = [{"from": "kubernetes", "selector": "!ignored", "namespace": kube.name, "watch": watch}]
        made.write("fleet.yml", json.dumps({"version": 1, "discover": discover}))
        made.write("policy.yml", POLICY)
        yield made


def state(plane):
    return "".join(each["state"] for each in plane.ask("/updates")["items"])


def follow(plane, kube):
    kube.kubectl("annotate", "deployment", "web", "fleetwarden/follow=digest")
    plane.up()
    plane.until(lambda: state(plane) == "current")


def approve(plane, version, command=SERVES):
    earlier = len(plane.items("/approvals"))
    digest = plane.registry.push("shop", "latest", version, command)
    assert plane.run("updates", "check").code == 0
    [approval] = plane.until(lambda: plane.items("/approvals")[earlier:])
    assert plane.run("approvals", "grant", approval["id"]).code == 0
    return f"{plane.image}@{digest}"


def served(kube):
    names = [pod["metadata"]["name"] for pod in kube.pods()]
    return {kube.kubectl("exec", name, "--", "cat", "/tmp/index.html").strip() for name in names}


def test_one_annotation_a_push_and_an_approval_lose_no_request(plane, kube):
    address = kube.apply("Service", "web", spec={"selector": {"app": "web"}, "ports": [{"port": 8080}]})["spec"][
        "clusterIP"
    ]
    follow(plane, kube)
    with closing(Network(kube.cluster.folder)) as network:
        plane.until(lambda: network.get(address, 8080, "/"))
        with Load(SimpleNamespace(request=lambda *_: network.request(address, 8080, "GET", "/", {}))) as load:
            pinned = approve(plane, "2")
            plane.until(lambda: kube.image() == pinned and load.replicas() == {("2",)} and state(plane) == "current")
    assert load.failed() == []


def test_a_rollback_restores_the_digest_although_the_tag_has_moved(plane, kube):
    follow(plane, kube)
    approve(plane, "2", "echo bad image; exit 3")
    plane.until(lambda: [each for each in plane.items("/executions") if each["kind"] == "rollback_service"])
    kube.settle()
    kube.kubectl("delete", "pods", "--all", "--wait=true")
    kube.settle()
    assert (served(kube), state(plane)) == ({"1"}, "failed")


def test_containers_that_share_a_tag_move_and_return_together_by_digest(plane, kube):
    def images():
        pod = kube.get()["spec"]["template"]["spec"]
        return {each["image"] for each in (*pod["initContainers"], *pod["containers"])}

    pod = kube.get()["spec"]["template"]["spec"]
    pod["containers"].append(
        {"name": "worker", "image": plane.image, "command": ["sh", "-c", "[ $VERSION = 1 ] && sleep 9999"]}
    )
    pod["initContainers"] = [{"name": "migrate", "image": plane.image, "command": ["sh", "-c", "[ $VERSION = 1 ]"]}]
    default = {"annotations": {"kubectl.kubernetes.io/default-container": "main"}}
    template = {"metadata": default, "spec": pod | {"terminationGracePeriodSeconds": 1}}
    kube.patch({"spec": {"replicas": 1, "strategy": RECREATE, "template": template}})
    kube.settle()
    good = plane.registry.push("shop", "latest", "1")
    follow(plane, kube)
    bad = approve(plane, "2")
    plane.until(lambda: images() == {bad})
    plane.until(lambda: images() == {f"{plane.image}@{good}"})
    kube.settle()
    assert served(kube) == {"1"}


def test_a_stale_pull_secret_quarantines_nothing_and_the_update_is_retried(plane, kube):
    follow(plane, kube)
    secret = kube.get("login", "Secret")["data"]
    kube.patch({"data": {".dockerconfigjson": base64.b64encode(b'{"auths": {}}').decode()}}, "login", "Secret")
    pinned = approve(plane, "2")
    plane.until(lambda: [each for each in plane.items("/executions") if each["kind"] == "rollback_service"])
    kube.patch({"data": secret}, "login", "Secret")
    kube.settle()
    plane.until(lambda: "could not pull it" in str(plane.items("/updates")))
    assert "imagePullSecrets" in str(plane.items("/journal?kind=notice"))
    assert not any("quarantine" in each["summary"] for each in plane.items("/journal?kind=notice"))
    assert plane.items("/quarantines") == []
    assert approve(plane, "2") == pinned
    plane.until(lambda: kube.image() == pinned)


def test_a_manual_deploy_of_the_running_tag_asks_the_registry(plane, kube):
    plane.write("policy.yml", POLICY.replace("rollback", "deploy"))
    plane.up()
    plane.wait_until_up("web")
    digest = plane.registry.push("shop", "latest", "2")
    plane.act("deploy", version=plane.image)
    kube.settle()
    assert (kube.image(), served(kube)) == (f"{plane.image}@{digest}", {"2"})


def test_the_unchanged_manifest_brings_a_quarantined_image_back_with_a_warning_before_and_after(plane, kube):
    follow(plane, kube)
    approve(plane, "2", "echo bad image; exit 3")
    plane.until(lambda: [each for each in plane.items("/executions") if each["kind"] == "rollback_service"])
    kube.settle()
    assert "tag still names the failed image" in str(plane.items("/journal?kind=notice"))
    plane.until(lambda: not plane.items("/incidents?state=open"))
    kube.kubectl("set", "image", "deployment/web", f"*={plane.image}")
    plane.until(lambda: "which is in quarantine" in str(plane.items("/incidents?state=open")))
