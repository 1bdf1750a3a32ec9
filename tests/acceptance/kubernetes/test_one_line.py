"""The switch and one annotation on a real cluster."""

import json
import shutil
from contextlib import ExitStack, closing

import pytest
import yaml

from fleetwarden.app.config.scale_switch import SCALE_RULE
from tests import llama
from tests.acceptance.kubernetes.test_chart import cli, volume
from tests.kubernetes_rig.cluster import CHART, V1, render, until, workload_spec
from tests.kubernetes_rig.image import load_plane_image
from tests.kubernetes_rig.plane import plane_for
from tests.prometheus import Exporter, prometheus

__all__ = ["volume"]  # the fixture
pytestmark = [pytest.mark.needs("kubernetes"), pytest.mark.deep]
LINE = "fleetwarden/autoscale"
QUERY = {"query": "sum by (namespace, service) (jobs_waiting)", "by": "service", "age_of": "jobs_waiting"}


def events(kube, reason):
    return [each["message"] for each in kube.send("GET", "Event")["items"] if each["reason"] == reason]


def initialised(plane, kube, *options):
    """Write the files of the switch, for a plane with the administrator's rights."""
    shutil.rmtree(plane.config)
    plane.env |= {"KUBECONFIG": str(kube.cluster.kubeconfig), "FLEET_DATA_DIR": str(plane.data), "FLEET_HTTP_PORT": "0"}
    done = plane.run("init", "--from", "kubernetes", "--auto", "scale", *options)
    assert done.code == 0, done.err


@pytest.mark.needs("llama-server")
def test_the_chart_scales_the_llama_example_and_a_typo_leaves_its_count(volume, kube, tmp_path):
    load_plane_image(kube.cluster)
    values = "image.repository=localhost/fleetwarden,auto=scale,rbac.mode=act"
    kube.helm("install", "fw", CHART, "--set", values, "--wait", "--timeout=4m")
    deployment, service = yaml.safe_load_all((llama.EXAMPLE / "kubernetes.yml").read_text())
    pod = deployment["spec"]["template"]["spec"]
    paths = {
        "models": llama.write_model(tmp_path / "models"),
        **{f"m{n}": each for n, each in enumerate(llama.mounts())},
    }
    pod["volumes"] = [{"name": name, "hostPath": {"path": str(path)}} for name, path in paths.items()]
    [container] = pod["containers"]
    container |= {"image": V1, "command": [str(llama.server())]}
    container["volumeMounts"] += [
        {"name": name, "mountPath": paths[name], "readOnly": True} for name in list(paths)[1:]
    ]
    kube.kubectl("apply", "-f", "-", input=yaml.safe_dump_all([deployment, service]))
    kube.settle("llama")
    url = f"http://{kube.get('llama', 'Service')['spec']['clusterIP']}:8080"
    kube.create("load", 1, container={"command": ["sh", "-c", (llama.EXAMPLE / "load.sh").read_text(), "load", url]})
    until(lambda: kube.replicas("llama") == 3, lambda: cli(kube, "explain", "llama"))
    kube.delete("load")
    assert "requests" in until(lambda: events(kube, "Scale"))[0]
    assert [each["name"] for each in json.loads(cli(kube, "status", "--json"))["services"]] == ["llama"]
    until(lambda: events(kube, "ScalingHeld"))

    kube.kubectl("annotate", "--overwrite", "deployment", "llama", f"{LINE}=1-3 requests")
    assert "expected MIN-MAX" in until(lambda: events(kube, "InvalidAnnotation"))[0]
    assert kube.replicas("llama") == 3


def test_the_switch_adds_its_rule_and_selector_to_the_users_files(kubernetes_cluster, tmp_path):
    own = {"kind": "restart_service", "target": "web", "tier": "auto"}
    (policy := tmp_path / "policy.yml").write_text(f"version: 1\nrules: [{json.dumps(own)}]")
    options = "--set", "auto=scale,rbac.namespaces={a,b}", "--set-file", f"config.policy={policy}"
    data = yaml.safe_load(render("--show-only", "templates/configmap.yaml", *options))["data"]
    first, added = yaml.safe_load(data["policy.yml"])["rules"]
    assert (first, added["source"], added["blast_radius"]["max_targets"]) == (own, "autoscaler", 100_000)
    assert [each["namespace"] for each in yaml.safe_load(data["fleet.yml"])["discover"]] == ["a,b"]


def test_a_plane_outside_the_cluster_finds_a_later_workload_and_reads_its_pods(kube, tmp_path):
    with plane_for(kube, tmp_path) as plane:
        initialised(plane, kube, "--namespace", kube.name)
        plane.up()
        script = "mkdir /tmp/w; echo jobs_waiting 150 > /tmp/w/m.txt; exec httpd -f -p 9100 -h /tmp/w"
        spec = workload_spec("web", 1, {"command": ["sh", "-c", script], "ports": [{"containerPort": 9100}]})
        spec["template"]["metadata"]["annotations"] = {"prometheus.io/path": "/m.txt"}
        kube.apply("Deployment", "web", {"annotations": {LINE: "1-2 jobs_waiting=100"}}, spec=spec)
        plane.until(lambda: kube.replicas() == 2)
        kube.kubectl("set", "env", "deployment/web", "A=1")
        [release] = plane.until(lambda: plane.ask("/status")["recent_releases"])
        assert (release["service"], release["origin"]) == ("web", "external")


def test_a_new_workload_is_ready_for_one_cooldown_and_then_wakes_without_one(kube, tmp_path):
    with plane_for(kube, tmp_path) as plane:
        block = {"min": 0, "max": 1, "signal": "jobs", "target": 100, "cooldown_down_s": 15, "cooldown_up_s": 3600}
        plane.write(
            "fleet.yml", json.dumps({"discover": [{"from": "kubernetes", "selector": "*", "namespace": kube.name}]})
        )
        plane.write("policy.yml", f"version: 1\nrules: [{SCALE_RULE}]")
        plane.up()
        slow = {"command": ["sh", "-c", "sleep 20; exec httpd -f -p 8080"]}
        slow["readinessProbe"] = {"tcpSocket": {"port": 8080}, "periodSeconds": 1}
        metadata = {"annotations": {"fleetwarden/scaling": json.dumps(block)}}
        kube.apply("Deployment", "web", metadata, spec=workload_spec("web", 1, slow))
        until(lambda: plane.items("/services"))
        plane.load = 0
        plane.until(lambda: plane.web()["ready"] and plane.web()["scaling"]["code"] == "skip_cooldown")
        plane.until(lambda: kube.replicas() == 0)
        plane.load = 300
        plane.until(lambda: kube.replicas() == 1)


@pytest.mark.needs("prometheus")
def test_eighty_namesakes_each_follow_their_own_load_without_an_approval(kube, tmp_path):
    with ExitStack() as stack:
        spaces = [kube, *(stack.enter_context(kube.cluster.namespace(tmp_path)) for _ in range(3))]
        workloads = [
            (space, f"app{number}", number + shift) for shift, space in enumerate(spaces) for number in range(20)
        ]
        needs = {(space.name, name): 0 for space, name, _ in workloads}
        exporter = stack.enter_context(closing(Exporter()))
        exporter.more = lambda: [
            f'jobs_waiting{{namespace="{a}",service="{b}"}} {100 * n}' for (a, b), n in needs.items()
        ]
        url = stack.enter_context(prometheus(tmp_path, exporter.port))
        plane = stack.enter_context(plane_for(kube, tmp_path))
        initialised(plane, kube, *(f"--namespace={space.name}" for space in spaces))
        signal = {"kind": "queue", "aggregation": "fleet_total", "unit": "items", **QUERY}
        plane.write("signals.yml", json.dumps({"sources": {"main": {"url": url}}, "signals": {"jobs_waiting": signal}}))
        plane.up()
        for space, name, _ in workloads:
            spec = workload_spec(name, 0)
            spec["template"]["spec"]["schedulerName"] = "none"  # they keep starting: one node cannot run them all
            space.apply("Deployment", name, {"annotations": {LINE: "0-9 jobs_waiting=100"}}, spec=spec)

        def counts():
            listed = (each for space in spaces for each in space.send("GET", "Deployment")["items"])
            return {
                (each["metadata"]["namespace"], each["metadata"]["name"]): each["spec"]["replicas"] for each in listed
            }

        needs |= {(space.name, name): 1 + turn % 4 for space, name, turn in workloads}  # all namesakes differ
        until(lambda: counts() == needs, lambda: plane.run("status").out, patience_s=120)
        assert plane.items("/approvals") == []
