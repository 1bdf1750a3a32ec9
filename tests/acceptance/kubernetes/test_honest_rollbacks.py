"""A rollback on Kubernetes copies no volume and restores no ConfigMap, so neither ends in an all-clear."""

import json

import pytest

from tests.acceptance.kubernetes.test_plane import PROBED
from tests.acceptance.kubernetes.test_releases import RECREATE, manage
from tests.acceptance.kubernetes.test_releases import plane as plane  # noqa: PLC0414 - a fixture
from tests.kubernetes_rig.cluster import V1, V2, workload_spec
from tests.webhook import webhook as webhook  # noqa: PLC0414 - a fixture

pytestmark = pytest.mark.needs("kubernetes")
SERVE = "echo ok >/tmp/index.html && exec httpd -f -p 8080 -h /tmp"
MIGRATE = f"[ -f /data/rows ] || seq 50 >/data/rows; [ $VERSION = 2 ] && sed -i '21,$d' /data/rows && exit 1; {SERVE}"


def create(kube, replicas, command, volume, **spec):
    container = {"command": ["sh", "-c", command], "volumeMounts": [{"name": "v", "mountPath": "/data"}], **PROBED}
    workload = workload_spec("web", replicas, container) | spec
    workload["template"]["spec"]["volumes"] = [{"name": "v", **volume}]
    kube.apply("Deployment", "web", spec=workload)
    kube.settle()


def phone(plane, webhook):
    """Return a function that lists the texts which a push service would get."""
    plane.write("notify.yml", f"targets: {{phone: {{url: '{webhook.url}/', quiet: true}}}}\nroutes: [{{to: [phone]}}]")
    return lambda: [f"{body['summary']}\n{body['text']}" for _, body in webhook.accepted]


def open_incidents(plane):
    return plane.items("/incidents?state=open")


@pytest.mark.deep
def test_old_code_starts_on_a_migrated_volume_only_after_approval_and_without_an_all_clear(
    plane, kube, webhook, tmp_path
):
    name, size = kube.block()["namespace"], {"storage": "1Gi"}
    access = {"accessModes": ["ReadWriteOnce"], "storageClassName": name}
    volume = {"capacity": size, "hostPath": {"path": f"/tmp/{name}", "type": "DirectoryOrCreate"}, **access}
    for kind, spec in (
        ("PersistentVolume", volume),
        ("PersistentVolumeClaim", {"resources": {"requests": size}, **access}),
    ):
        (tmp_path / "object.json").write_text(
            json.dumps({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
        )
        kube.kubectl("apply", "-f", tmp_path / "object.json")
    create(kube, 1, MIGRATE, {"persistentVolumeClaim": {"claimName": name}}, **RECREATE)
    heard = phone(plane, webhook)
    manage(plane, kube)

    assert plane.run("deploy", "web", V2, "--reason", "test").code == 0
    [approval] = plane.until(lambda: plane.items("/approvals"))
    page = plane.until(lambda: next((each for each in heard() if "Go back" in each), None))
    assert ("data stays as the release left it" in page, kube.image()) == (True, V2), page
    assert plane.run("approvals", "grant", approval["id"]).code == 0
    plane.until(lambda: kube.image() == V1 and plane.web()["status"] == "up")
    plane.until(lambda: any("volume has no copy" in each for each in heard()))
    [incident] = plane.until(lambda: open_incidents(plane))
    assert incident["next_steps"][0]["command"] == "fleetwarden rollout accept web"
    assert not any("back up" in each for each in heard())
    print(*heard(), sep="\n---\n")
    assert plane.run("rollout", "accept", "web").code == 0
    plane.until(lambda: not open_incidents(plane))


@pytest.mark.deep
def test_a_restart_into_a_broken_config_map_is_not_rolled_back_and_ends_only_with_a_new_pod(plane, kube, webhook):
    def set_mode(mode):
        kube.kubectl("patch", "configmap", "cfg", "-p", json.dumps({"data": {"mode": mode}}))

    kube.kubectl("create", "configmap", "cfg", "--from-literal=mode=ok")
    create(kube, 2, f"grep -qx ok /data/mode && {SERVE}", {"configMap": {"name": "cfg"}})
    heard = phone(plane, webhook)
    manage(plane, kube)
    set_mode("fast")
    kube.kubectl("rollout", "restart", "deployment/web")
    plane.until(lambda: any("the ConfigMap cfg" in each for each in heard()))
    assert (plane.items("/approvals"), plane.items("/executions")) == ([], [])

    kube.kubectl("rollout", "undo", "deployment/web")
    plane.until(lambda: plane.web()["status"] == "up" and "No new replica" in str(open_incidents(plane)))
    assert not any("back up" in each or "is up again" in each for each in heard())
    set_mode("ok")
    kube.kubectl("rollout", "restart", "deployment/web")
    plane.until(lambda: not open_incidents(plane))
    print(*heard(), sep="\n---\n")


@pytest.mark.deep
def test_the_changes_of_a_template_with_an_ampersand_are_shown(plane, kube):
    kube.create(replicas=1, container={"env": [{"name": "X", "value": "a?b=1&c=<2>"}], **PROBED})
    manage(plane, kube)
    kube.kubectl("set", "env", "deployment/web", "LEVEL=debug")
    plane.until(lambda: "env.LEVEL" in plane.run("versions", "web").out)
