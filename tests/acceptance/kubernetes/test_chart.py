"""`helm install` brings up a plane inside the cluster, under the restricted Pod Security Standard."""

import base64
import json
import os
import subprocess
import sys

import pytest
import yaml

from tests.kubernetes_rig.cluster import CHART, ROOT, SCRIPT, render, until
from tests.kubernetes_rig.image import load_plane_image

pytestmark = pytest.mark.needs("kubernetes")
POSTGRESQL = """\
import sys
from tests.postgresql import cluster
with cluster("10.244.0.1", "10.244.0.0/24") as server:
    print(server.url().replace("127.0.0.1", "10.244.0.1"), flush=True)
    sys.stdin.read()
"""


@pytest.fixture
def install(kube):
    if not kube.cluster.private:
        pytest.skip("the plane's image is loaded into the private rig only")
    load_plane_image(kube.cluster)
    kube.create(replicas=1)
    kube.apply("Namespace", kube.name, metadata={"labels": {"pod-security.kubernetes.io/warn": "restricted"}})

    def run(*options, maximum=5, service=""):
        values = (ROOT / "examples/06-kubernetes/values.yaml").read_text().replace("shop", kube.name)
        values = values.replace("max: 5,", f"max: {maximum},").replace("cooldown_s: 30", "cooldown_s: 0")
        values = values.replace("    services:\n", f"    services:\n      {service}\n")
        options = ("-f", "-", "--set", "image.repository=localhost/fleetwarden", *options, "--wait", "--timeout=4m")
        done = kube.helm("upgrade", "--install", "fw", CHART, *options, input=values, check=False)
        assert done.returncode == 0, done.stderr + kube.kubectl("describe", "pods") + kube.kubectl("logs", "deploy/fw")
        assert "PodSecurity" not in done.stderr

    return run


@pytest.fixture
def volume(kube, tmp_path):
    """The rig has no provisioner, and fsGroup does not apply to a hostPath."""
    (folder := tmp_path / "volume").mkdir()
    os.chown(folder, 10001, 10001)
    spec = {"capacity": {"storage": "2Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": str(folder)}}
    kube.apply("PersistentVolume", kube.name, spec=spec)


def cli(kube, *words):
    return kube.kubectl("exec", "deploy/fw", "--", "fleetwarden", *words)


def scales_to(kube, count):
    push = "signals", "push", "demo", "web", "--kind", "queue", "--unit", "items", "--value", f"{count}00"
    until(lambda: cli(kube, *push) and kube.replicas() == count, lambda: cli(kube, "explain", "web"))


def planes(kube):
    return kube.kubectl("get", "pods", "-l", "app.kubernetes.io/name=fleetwarden", "-o", "name").split()


def shards_by_plane(kube):
    return [len(shards) for shards in json.loads(cli(kube, "status", "--json"))["shards"]["planes"].values()]


@pytest.mark.deep
def test_the_example_scales_a_deployment(install, volume, kube):
    install()
    scales_to(kube, 3)
    assert base64.b64decode(kube.get("fw-admin", "Secret")["data"]["token"]).decode() not in kube.kubectl(
        "logs", "deploy/fw"
    )
    assert "context: in-cluster" in cli(kube, "discover", "kubernetes", "--namespace", kube.name)


@pytest.mark.deep
def test_the_plane_does_not_restart_itself(install, volume, kube):
    entry = {"name": "me", "kubernetes": kube.block("fw", cluster="in-cluster", context="in-cluster")}
    install(service=f"- {json.dumps(entry)}")
    until(lambda: json.loads(cli(kube, "status", "me", "--json"))["ready"])
    propose = "fleetwarden", "action", "propose", "restart", "me", "--reason", "test"
    assert "is this plane" in kube.kubectl("exec", "deploy/fw", "--", *propose, check=False).stderr
    assert kube.generation("fw") == 1


@pytest.mark.deep
def test_the_ledger_survives_a_new_pod_and_configuration_is_reloaded(install, volume, kube):
    install(maximum=2)
    scales_to(kube, 2)
    proxied = "--set", "http.trustedProxies={10.244.0.200}"
    install(*proxied, maximum=2)
    assert "from 1 to 2" in cli(kube, "history", "web")
    before = planes(kube)
    install(*proxied)
    kube.kubectl("annotate", *before, "sync=now")  # makes the kubelet update the volume at once
    scales_to(kube, 3)
    assert planes(kube) == before
    state = kube.cluster.folder / "state"
    kube.kubectl("create", "secret", "tls", "tls", "--cert", state / "server.crt", "--key", state / "server.key")
    install("--set", "http.tlsSecret=tls")
    assert kube.cluster.http.get(kube.path("Service", "https:fw:8800/proxy/readyz")).is_success


@pytest.mark.deep
@pytest.mark.needs("postgresql")
def test_two_replicas_on_postgresql_scale_once_and_survive_a_rolling_update(install, kube):
    command = [SCRIPT, "run", kube.cluster.folder, sys.executable, "-c", POSTGRESQL]
    with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        kube.apply("Secret", "fw", stringData={"url": server.stdout.readline().strip(), "token": kube.name * 3})
        options = "--set", "replicas=2,postgresql.urlSecret=fw,adminTokenSecret=fw"
        install(*options)
        until(lambda: shards_by_plane(kube) == [6, 6])
        scales_to(kube, 2)
        install(*options, "--set", "podAnnotations.restart=now")
        until(lambda: len(planes(kube)) == 2 and shards_by_plane(kube) == [6, 6])
        scales_to(kube, 3)
        assert kube.generation() == 3
        assert len(json.loads(cli(kube, "intents", "list", "--json"))["items"]) == 2


@pytest.mark.parametrize(("values", "shards"), [("shards=12", 12), ("settings.FLEET_RECONCILER=false", 1)])
def test_reconciling_replicas_on_postgresql_are_sharded(kubernetes_cluster, values, shards):
    rendered = render("--set", f"replicas=3,postgresql.urlSecret=fw,{values}")
    assert f'{{name: FLEET_SHARDS, value: "{shards}"}}' in rendered


def test_a_notification_url_is_only_in_a_secret_that_the_plane_mounts(kubernetes_cluster):
    url = "gotifys://localhost/plum-orchard"
    rendered = render("--set", f"config.notify.targets.phone.url={url}")
    assert "plum-orchard" not in rendered
    objects = {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(rendered) if each}
    stored = base64.b64decode(objects["Secret", "plane-notify-yml"]["data"]["notify.yml"])
    assert yaml.safe_load(stored) == {"targets": {"phone": {"url": url}}}
    volumes = {each["name"]: each for each in objects["Deployment", "plane"]["spec"]["template"]["spec"]["volumes"]}
    sources = volumes["config"]["projected"]["sources"]
    assert sources == [{"configMap": {"name": "plane"}}, {"secret": {"name": "plane-notify-yml"}}]


def test_single_sign_on_gets_its_file_and_reads_its_secret_from_a_volume(kubernetes_cluster):
    values = "config.sso.provider.client_id=a,sso.clientSecret=oidc,settings.FLEET_PUBLIC_URL=https://fleet.example.com"
    rendered = render("--set", values)
    assert '{name: FLEET_OIDC_CLIENT_SECRET_FILE, value: "/secrets/sso/client-secret"}' in rendered
    assert "secretName: oidc" in rendered
    assert "sso.yml:" in rendered


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ("replicas=2", "set postgresql.urlSecret"),
        ("config.sso.provider.client_id=a", "needs sso.clientSecret"),
        ("shards=65", "shards"),
        ("rbac.mode=write", "observe"),
        ("rbac.namespace=shop", "not allowed"),
        ("settings.FLEET_ACTUATOR=k8s", "set by the chart"),
    ],
)
def test_invalid_values_are_rejected(kubernetes_cluster, values, message):
    assert message in render("--set", values, check=False).stderr
