"""A real plane and the CLI against a real cluster, under the chart's RBAC."""

import json
import shutil
import sys
from contextlib import suppress
from datetime import UTC, datetime

import httpx2
import pytest
import yaml

from tests.acceptance.cli.world import AUTO
from tests.kubernetes_rig.cluster import MISSING, V1, V2, until
from tests.kubernetes_rig.plane import SCALING, plane_for
from tests.kubernetes_rig.proxy import DROP, on_write, proxied

pytestmark = pytest.mark.needs("kubernetes")
BAD = "localhost/busybox:bad"
PROBED = {"readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 10}}


@pytest.fixture
def plane(kube, tmp_path):
    with plane_for(kube, tmp_path) as made:
        yield made


@pytest.fixture
def proxy(kube):
    with proxied(kube) as running:
        yield running


def hand_over(plane, mode):
    return plane.post("/services/web/handover", to=mode)


@pytest.mark.deep
def test_from_an_hpa_through_a_crash_and_a_rollback_and_back(proxy, plane, kube):
    kube.create(replicas=1, container=PROBED)
    kube.hpa(minimum=2)
    entry = {"name": "web", "version": V1, "kubernetes": kube.block(controller_mode="hpa"), "scaling": SCALING}
    entry["watch"] = {"window_s": 6, "grace_s": 1}
    plane.declare(entry)
    plane.write(
        "policy.yml",
        AUTO.replace("rules:", "rules:\n  - {kind: rollback_service, target: web, tier: approval_required}"),
    )
    plane.up()

    plane.load = 300
    latest = plane.until(lambda: (run := plane.ask("/services/web/shadow")["latest"]) and run["desired"] == 3 and run)
    assert (latest["current"], proxy.writes) == (2, []), "the HPA enforced its minimum, and the plane only compared"
    assert "HorizontalPodAutoscaler" in plane.run("shadow", "report", "web").out
    blocked = plane.run("handover", "web", "--to", "native")
    assert (blocked.code, f"{kube.name}/web-hpa" in blocked.err) == (1, True)

    proxy.after = on_write(lambda: plane.planes[-1].process.kill() or DROP)  # applied, but never acknowledged
    kube.delete("web-hpa", "HorizontalPodAutoscaler")
    until(lambda: "no autoscaler targets it" in str(plane.web()["notes"]))
    assert plane.json("handover", "web", "--to", "native")["replicas"] == 2
    with suppress(httpx2.TransportError):
        plane.until(lambda: proxy.writes)
    plane.planes[-1].process.wait(120)
    proxy.heal()
    kube.settle()
    plane.up()
    plane.until(lambda: [intent["state"] for intent in plane.items("/intents")] == ["verified"])
    plane.until(lambda: {watch["status"] for watch in plane.items("/watches")} == {"success"})

    plane.declare({**entry, "version": BAD})
    [approval] = plane.until(lambda: plane.items("/approvals"))
    assert kube.image() == BAD
    assert plane.run("approvals", "grant", approval["id"]).code == 0
    plane.until(lambda: kube.image() == V1)
    kube.settle()

    assert "create it first" in hand_over(plane, "external_hpa").text
    kube.hpa(minimum=4)
    plane.until(lambda: hand_over(plane, "external_hpa").is_success)
    plane.load = 500
    plane.until(lambda: plane.ask("/services/web/shadow")["latest"]["desired"] == 5)
    images = [{"template": {"spec": {"containers": [{"name": "main", "image": image}]}}} for image in (BAD, V1)]
    written = [patch["spec"] for status, patch in proxy.writes if status == 200 and "spec" in patch]
    assert written == [{"replicas": 3}, *images]
    assert (kube.replicas(), len(plane.items("/approvals?state=closed"))) == (4, 1)
    assert plane.run("history", "web", "--limit", "200").out.count("handed over") == 2


@pytest.mark.deep
def test_deleting_healthy_workloads_opens_no_storm_and_no_incident(plane, kube):
    def availability():
        return [plane.ask(f"/services/{name}")["availability"] for name in names]

    names = ["web", "a", "b", "c"]
    for name in names:
        kube.create(name, replicas=1, wait=False)
    plane.declare(*({"name": name, "kubernetes": kube.block(name)} for name in names))
    plane.up()
    plane.until(lambda: availability() == ["serving"] * 4)
    for name in names[1:]:
        kube.delete(name)
    plane.until(lambda: availability() == ["serving", *["removed"] * 3])
    others = ({"name": name, "kubernetes": kube.block(name)} for name in names[1:])
    plane.declare({"name": "web", "replicas": 2, "kubernetes": kube.block()}, *others)
    plane.until(lambda: plane.web()["ready"] == 2)  # a storm would hold it
    assert plane.items("/incidents") == []


@pytest.mark.deep
def test_an_imported_hpa_scales_on_pod_metrics_and_says_what_blocks_it(proxy, plane, kube):
    kube.create(replicas=1, container={"resources": {"requests": {"cpu": "10m"}}})
    kube.hpa()
    millicores = 15

    def metrics():
        pods = kube.pods()
        containers = [{"name": "main", "usage": {"cpu": f"{millicores * 1000 // len(pods)}u"}}]
        sample = {"timestamp": datetime.now(UTC).isoformat(), "containers": containers}
        return 200, {"metadata": {}, "items": [{"metadata": pod["metadata"], **sample} for pod in pods]}

    proxy.before = lambda request: metrics() if "metrics.k8s.io" in request.path else None
    scaling = yaml.safe_load(plane.run("import", "hpa", f"{kube.name}/web-hpa").out)["scaling"]
    scaling["behavior"] = {"scaleDown": {"stabilizationWindowSeconds": 0}}
    plane.declare({"name": "web", "kubernetes": kube.block(), "scaling": scaling})
    plane.up()
    plane.until(lambda: "web-hpa also scales" in str(plane.web()["scaling"]))
    assert plane.items("/intents") == []
    kube.apply("PodDisruptionBudget", "two", spec={"minAvailable": 2, "selector": {}})
    kube.delete("web-hpa", "HorizontalPodAutoscaler")
    plane.until(lambda: kube.replicas() == 2)
    kube.settle()
    millicores = 2
    plane.until(lambda: "two requires 2 ready pods" in str(plane.web()["scaling"]))
    kube.delete("two", "PodDisruptionBudget")
    plane.until(lambda: kube.replicas() == 1)
    assert len(plane.items("/intents")) == 2


@pytest.mark.deep
def test_a_discovered_registry_loads_and_leads_to_no_action(proxy, plane, kube):
    kube.create(replicas=2, wait=False)
    kube.create("db", 0, "StatefulSet", sidecar=True)
    kube.create("jobs", 0)
    kube.scaled_object("jobs")
    uid = kube.settle()["metadata"]["uid"]
    assert "--namespace" in plane.run("discover", "kubernetes").err
    shutil.rmtree(plane.config)
    assert plane.run("init", "--from", "kubernetes", "--namespace", kube.name).code == 0
    registry = plane.config / "fleet.yml"
    registry.write_text(registry.read_text().replace("dry_run", "live"))
    plane.write("policy.yml", AUTO)
    plane.up(FLEET_HTTP_PORT="0", FLEET_DATA_DIR=str(plane.data), FLEET_RECONCILER_INTERVAL="0.5")
    plane.until(lambda: plane.web()["reason_code"] == "as_declared")
    modes = {service["name"]: service["controller_mode"] for service in plane.items("/services")}
    assert modes == {"db": "static", "jobs": "external_keda", "web": "static"}
    assert (plane.items("/decisions"), proxy.writes, plane.web()["observed"]["uid"]) == ([], [], uid)

    plane.act("stop")
    kube.settle()
    plane.act("deploy", version=V2)
    plane.act("start")
    assert (kube.replicas(), kube.image()) == (2, V2)


@pytest.mark.deep
def test_a_handover_keeps_the_count_and_ends_when_the_registry_changes(plane, kube):
    kube.create(replicas=1)
    entry = {"name": "web", "replicas": 1, "kubernetes": kube.block()}
    plane.declare(entry)
    program = "from fleetwarden import cli, wiring; import types; "
    program += "wiring.set_drain_provider(types.SimpleNamespace(evidence=lambda *_: None)); cli.main()"
    kube.scaled_object()
    plane.start([sys.executable, "-c", program, "up"], until="Console ")
    plane.until(lambda: hand_over(plane, "keda").is_success)
    assert "external_keda" in plane.run("override", "set", "web", "--replicas", "3", "--reason", "x").err
    kube.patch({"spec": {"replicas": 2}})
    kube.delete("web-keda", "ScaledObject")
    plane.until(lambda: hand_over(plane, "native").is_success)
    plane.until(lambda: plane.web()["reason_code"] == "as_asked")
    assert (kube.replicas(), plane.items("/executions")) == (2, [])

    plane.run("override", "clear", "web")
    assert plane.until(lambda: plane.items("/executions"))[0]["code"] == "drain_missing"
    kube.scaled_object()
    plane.until(lambda: hand_over(plane, "keda").is_success)
    plane.declare({**entry, "mode": "observe", "kubernetes": kube.block(controller_mode="keda")})
    plane.until(lambda: plane.web()["reason_code"] == "observe_only")
    plane.declare(entry)
    plane.until(lambda: plane.web()["controller_mode"] == "static")
    assert kube.replicas() == 2


@pytest.mark.deep
def test_a_declared_image_replaces_a_failing_one_without_a_restart(plane, kube):
    kube.create(replicas=1, container={"image": BAD, **PROBED}, wait=False)
    plane.declare({"name": "web", "version": V2, "kubernetes": kube.block()})
    plane.up()
    assert [execution["kind"] for execution in plane.until(lambda: plane.items("/executions"))] == ["deploy_service"]
    assert kube.image() == V2


@pytest.mark.deep
def test_a_service_grows_while_another_tools_rollout_is_stuck(plane, kube):
    kube.create(replicas=1)
    kube.kubectl("set", "image", "deployment/web", f"main={MISSING}")
    plane.declare({"name": "web", "kubernetes": kube.block(), "scaling": SCALING | {"scale_up_step": 4}})
    plane.up()
    plane.load = 300
    plane.until(lambda: kube.replicas() == 3)
    assert kube.image() == MISSING


@pytest.mark.deep
def test_an_imported_cron_trigger_wakes_a_workload_from_zero(plane, kube):
    kube.create(replicas=0)
    hour = datetime.now(UTC).hour
    window = {
        "timezone": "UTC",
        "start": f"0 {hour} * * *",
        "end": f"0 {(hour + 2) % 24} * * *",
        "desiredReplicas": "2",
    }
    kube.scaled_object()
    kube.patch({"spec": {"triggers": [{"type": "cron", "metadata": window}]}}, "web-keda", "ScaledObject")
    scaling = plane.json("import", "hpa", f"{kube.name}/web-keda")["scaling"]
    kube.delete("web-keda", "ScaledObject")
    plane.declare({"name": "web", "kubernetes": kube.block(), "scaling": scaling})
    plane.up()
    assert plane.until(kube.replicas) == 2


@pytest.mark.deep
def test_a_rule_still_applies_to_a_selected_workload_after_a_namesake_appears(plane, kube):
    def create(kind):
        kube.create("ledger", 0, kind)
        kube.patch({"metadata": {"labels": {"fw": "true"}}}, "ledger", kind)

    def names():
        return {service["name"] for service in plane.items("/services")}

    create("StatefulSet")
    plane.write("fleet.yml", f"version: 1\ndiscover: [{{from: kubernetes, namespace: {kube.name}, selector: fw}}]\n")
    plane.write("policy.yml", AUTO + '  - {kind: "*_service", target: ledger, tier: forbidden}\n')
    plane.up()
    plane.until(lambda: names() == {"ledger"})
    create("Deployment")
    plane.until(lambda: len(names()) == 2)
    assert names() == {"ledger", f"ledger.{kube.name}"}
    uid = kube.get("ledger", "StatefulSet")["metadata"]["uid"]
    plane.until(lambda: (plane.ask("/services/ledger")["observed"] or {}).get("uid") == uid)
    assert "forbidden" in plane.post("/actions", kind="start_service", target="ledger", reason="test").text


def test_each_given_namespace_is_discovered_and_protection_takes_any_spelling(plane, kube, tmp_path):
    with kube.cluster.namespace(tmp_path) as other:
        kube.create("web", 0)
        for name, value in {"jobs": "no", "store": "True", "mistyped": "ture"}.items():
            other.create(name, 0)
            other.patch({"metadata": {"labels": {"fleetwarden.protected": value}}}, name)
        namespaces = ("--namespace", kube.name, "--namespace", other.name)
        found = plane.run("discover", "kubernetes", *namespaces, "--json", KUBECONFIG=str(kube.cluster.kubeconfig))
    listing = json.loads(found.out)
    assert [service["name"] for service in listing["services"]] == ["jobs", "mistyped", "web"]
    assert "mistyped: label fleetwarden.protected: expected true or false" in str(listing["notes"])


@pytest.mark.deep
def test_init_and_doctor_name_what_the_plane_cannot_see(plane, kube):
    kube.create(replicas=1)
    kube.create("probed", replicas=1, container=PROBED)
    found = plane.run("discover", "kubernetes", "--namespace", kube.name)
    assert "add a readinessProbe to: web" in " ".join((found.out + found.err).split())
    plane.declare({"name": "web", "kubernetes": kube.block()})
    kube.delete(f"plane.{kube.name}.nodes", "ClusterRoleBinding")
    until(lambda: "rbac.readNodes" in plane.run("doctor").out)
    plane.up()
    assert "rbac.readNodes" in plane.run("doctor").out
