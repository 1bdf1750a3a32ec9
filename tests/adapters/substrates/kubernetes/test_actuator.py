"""Writes, refusals and unknown outcomes on a real cluster, under the chart's RBAC."""

import dataclasses
import json
from contextlib import closing
from itertools import count
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from fleetwarden.actuation import KubernetesActuator, NotCalled
from fleetwarden.adapters.substrates.kubernetes import kubeconfig
from fleetwarden.adapters.substrates.kubernetes.discovery import autoscaler_manifest
from fleetwarden.adapters.substrates.kubernetes.objects import SCALERS
from fleetwarden.adapters.substrates.kubernetes.readers import Clusters
from fleetwarden.domain.actions import Kind, Revision, Source
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.fleet import InstanceStatus, Presence
from tests.kubernetes_rig.cluster import MISSING, V1, V2, until, workload_spec
from tests.kubernetes_rig.proxy import DROP, on_write

pytestmark = pytest.mark.needs("kubernetes")
STATEFUL = "StatefulSet"


def refused(bench, call, code, *words):
    """The call fails with this code and these words, and writes nothing."""
    target = call.service.spec.name, call.service.spec.workload_kind
    before = bench.kube.generation(*target)
    outcome = bench.actuator.actuate(call)
    assert (outcome.ok, outcome.unknown_outcome, outcome.code) == (False, False, code), outcome
    assert all(word in outcome.detail for word in words), outcome.detail
    assert bench.kube.generation(*target) == before


@pytest.mark.parametrize("moment", ["before the read", "before the write"])
def test_a_recreated_object_is_refused(proxy, bench, kube, moment):
    uid = kube.create(replicas=0)["metadata"]["uid"]
    call = bench.call(Kind.SCALE, bench.declare(), replicas=1)

    def recreate():
        kube.delete()
        kube.create(replicas=0)

    if moment == "before the read":
        recreate()
    else:
        proxy.before = on_write(recreate)
    refused(bench, call, "recreated", uid, "request the action again")
    refused(bench, bench.call(Kind.RESTART, bench.declare(uid=uid)), "recreated", "remove kubernetes.uid")


def test_a_context_that_now_points_at_another_cluster_is_refused(bench, kube):
    kube.create(replicas=0)
    call = bench.call(Kind.SCALE, bench.declare(), replicas=1)
    kube.write_kubeconfig(cluster="staging")
    refused(bench, call, "wrong_cluster", "'staging', not 'test'", "correct the kubeconfig")


def test_a_change_that_races_with_the_write_is_never_overwritten(proxy, bench, kube):
    kube.create(replicas=0)
    call = bench.call(Kind.SCALE, bench.declare(), replicas=3)
    proxy.before = on_write(lambda: kube.patch({"spec": {"replicas": 1}}) and None)
    assert bench.actuator.actuate(call).code == "stale_version"
    refused(bench, call, "stale_version", call.observed.precondition, "request the action again")
    assert ([status for status, _ in proxy.writes], kube.replicas()) == ([409], 1)


@pytest.mark.deep
def test_a_conflict_without_a_spec_change_is_planned_again_a_bounded_number_of_times(proxy, bench, kube):
    kube.create(replicas=0)
    serial = count()

    def disturb():
        if len(proxy.writes) < 11:
            kube.patch({"metadata": {"labels": {"serial": str(next(serial))}}})

    proxy.before = on_write(disturb)
    with pytest.raises(NotCalled, match="8 attempts"):
        bench.act(Kind.ROLLBACK, bench.declare(), version=V2)
    assert kube.image() == V1
    assert bench.act(Kind.ROLLBACK, bench.declare(), version=V2).ok
    assert ([status for status, patch in proxy.writes if "spec" in patch], kube.image()) == ([409] * 11 + [200], V2)


def rollback_to(bench, service, template):
    call = bench.call(Kind.ROLLBACK, service, version=V1)
    revision = Revision(version=V1, definition=template)
    return bench.actuator.actuate(replace(call, request=replace(call.request, revision=revision)))


@pytest.mark.parametrize("kind", ["Deployment", STATEFUL])
def test_a_rollback_restores_the_whole_pod_template_of_its_revision(bench, kube, kind):
    kube.create(replicas=1, kind=kind)
    service = bench.declare(kind=kind)
    stable = bench.see(service).template
    kube.kubectl("set", "image", f"{kind}/web", f"*={V2}")
    assert "restored" not in rollback_to(bench, service, stable).detail  # the image was enough
    broken = {"name": kube.get(kind=kind)["spec"]["template"]["spec"]["containers"][0]["name"], "image": V2}
    broken["envFrom"] = [{"configMapRef": {"name": "missing"}}]
    kube.patch({"spec": {"template": {"spec": {"containers": [broken]}}}}, kind=kind)
    assert "restored the rest of its pod template" in rollback_to(bench, service, stable).detail
    kube.settle(kind=kind)
    assert (bench.see(service).template, bench.see(service).ready) == (stable, 1)


@pytest.mark.parametrize("kind", ["Deployment", pytest.param(STATEFUL, marks=pytest.mark.deep)])
def test_a_pod_with_a_sidecar_and_no_named_container_is_rolled_back_by_its_template(bench, kube, kind):
    def rollback(template):
        call = bench.call(Kind.ROLLBACK, service, definition=template)
        return replace(call, request=replace(call.request, revision=Revision(version="", definition=template)))

    kube.create(replicas=0, kind=kind, sidecar=True)
    service = bench.declare(kind=kind)
    stable = bench.see(service).template
    kube.kubectl("set", "image", f"{kind}/web", f"main={V2}")
    refused(bench, rollback("0" * 32), "configuration_changed", "no longer keeps that revision")
    assert bench.actuator.actuate(rollback(stable)).ok
    assert [each["image"] for each in kube.get(kind=kind)["spec"]["template"]["spec"]["containers"]] == [V1, V1]


def test_a_rollback_of_a_checksum_annotation_says_that_the_configuration_was_not_restored(bench, kube):
    kube.create(replicas=1)
    service = bench.declare()
    stable = bench.see(service).template
    kube.patch({"spec": {"template": {"metadata": {"annotations": {"checksum/config": "2"}}}}})
    outcome = rollback_to(bench, service, stable)
    assert outcome.ok
    assert "annotation checksum/config), which was not restored" in outcome.evidence["unrestored"]


def test_a_rollback_to_a_template_that_is_gone_sets_the_image_and_says_so(bench, kube):
    kube.create(replicas=0)
    kube.kubectl("set", "image", "deployment/web", f"*={V2}")
    outcome = rollback_to(bench, bench.declare(), "0" * 32)
    assert (outcome.ok, "were not restored" in outcome.detail, kube.image()) == (True, True, V1)
    assert "were not restored" in outcome.evidence["unrestored"]


def test_a_rollback_that_pins_the_tag_of_its_revision_restores_the_rest_of_the_template(bench, kube):
    kube.create(replicas=0)
    service, pinned = bench.declare(), f"{V1}@sha256:{'1' * 64}"
    stable = Revision(version=pinned, definition=bench.see(service).template)
    kube.kubectl("set", "env", "deployment/web", "MODE=bad")
    call = bench.call(Kind.ROLLBACK, service, version=pinned)
    outcome = bench.actuator.actuate(replace(call, request=replace(call.request, revision=stable)))
    assert (outcome.ok, "unrestored" in outcome.evidence, kube.image()) == (True, False, pinned)
    assert "MODE" not in str(kube.get()["spec"]["template"])


def test_containers_with_one_reference_move_together_and_return_as_their_revision_had_them(bench, kube):
    def images():
        pod = kube.get()["spec"]["template"]["spec"]
        return [(each["name"], each["image"]) for each in (*pod["initContainers"], *pod["containers"])]

    spec, pinned = workload_spec("web", 0, sidecar=True), f"{V1}@sha256:{'1' * 64}"
    first = [("wait", MISSING), ("migrate", V1), ("ahead", V2), ("frozen", pinned)]
    spec["template"]["spec"]["initContainers"] = [{"name": name, "image": image} for name, image in first]
    kube.apply("Deployment", "web", spec=spec)
    service, before = bench.declare(container="main"), images()
    stable = bench.see(service).template
    kube.settle()
    assert "set containers migrate, sidecar, main" in bench.act(Kind.DEPLOY, service, version=V2).detail
    assert images() == [(name, V2 if image == V1 else image) for name, image in before]
    assert rollback_to(bench, service, stable).ok
    assert images() == before


@pytest.mark.deep
@pytest.mark.parametrize(
    ("kind", "spec", "pod", "held"),
    [
        (STATEFUL, {}, {}, True),
        ("Deployment", {"strategy": {"type": "Recreate"}}, {}, True),
        ("Deployment", {}, {}, False),
        (STATEFUL, {}, {"tolerations": [{"operator": "Exists"}]}, False),
    ],
)
def test_an_update_that_stops_first_is_held_while_no_node_is_schedulable(bench, kube, kind, spec, pod, held):
    template = workload_spec("web", 1)["template"]
    kube.create(replicas=1, kind=kind, template=template | {"spec": template["spec"] | pod}, **spec)
    service, node = bench.declare(kind=kind), kube.pods()[0]["spec"]["nodeName"]
    bench.see(service)
    call = bench.call(Kind.DEPLOY, service, version=V2)
    update = replace(call.request, source=Source.FOLLOW)
    kube.kubectl("cordon", node)
    try:
        assert (f"{node} is cordoned" in (bench.actuator.refusal(update, service) or "")) is held
        assert bench.actuator.refusal(call.request, service) is None  # a person may
        if held:
            refused(bench, replace(call, request=update), "unschedulable", "kubectl uncordon")
    finally:
        kube.kubectl("uncordon", node)
    until(lambda: bench.actuator.refusal(update, service) is None)


def test_an_annotation_raises_the_generation_so_the_write_is_refused_and_can_be_requested_again(bench, kube):
    kube.create(replicas=0)
    call = bench.call(Kind.SCALE, bench.declare(), replicas=1)
    kube.patch({"metadata": {"annotations": {"team": "shop"}}})
    refused(bench, call, "stale_version")
    again = bench.call(Kind.SCALE, bench.declare(), replicas=1)
    assert again.request.identity == call.request.identity, "an approval stays valid"
    assert bench.actuator.actuate(again).ok


def test_a_declared_resource_version_binds_only_the_next_write(bench, kube):
    kube.create(replicas=0)
    refused(bench, bench.call(Kind.RESTART, bench.declare(resource_version=1)), "stale_version", "update or remove")
    service = bench.declare(resource_version=kube.get()["metadata"]["resourceVersion"])
    assert bench.act(Kind.RESTART, service).ok
    assert bench.act(Kind.DEPLOY, service, version=V2).ok


def test_an_approval_is_bound_to_the_template_but_survives_our_restart(bench, kube):
    kube.create(replicas=0)
    service = bench.declare()
    approved = bench.call(Kind.ROLLBACK, service, version=V2).request.digest()
    assert bench.act(Kind.RESTART, service).ok
    assert bench.call(Kind.ROLLBACK, service, version=V2).request.digest() == approved
    kube.kubectl("set", "env", "deployment/web", "A=1")
    assert bench.call(Kind.ROLLBACK, service, version=V2).request.digest() != approved


@pytest.mark.parametrize(("mode", "kind"), [("hpa", "HorizontalPodAutoscaler"), ("keda", "ScaledObject")])
def test_another_autoscaler_blocks_counts_and_is_named(bench, kube, mode, kind):
    kube.create(replicas=0)
    (kube.hpa if mode == "hpa" else kube.scaled_object)()
    native, external, named = bench.declare(), bench.declare(controller_mode=mode), f"{kind} {kube.name}/web-{mode}"
    for action in (Kind.SCALE, Kind.START, Kind.STOP):
        call = bench.call(action, native, replicas=2)
        refused(bench, call, "two_writers", named, f"handover web --to external_{mode}")
        refused(bench, bench.call(action, external, replicas=2), "count_not_ours", "handover web --to native")
    assert named in until(lambda: bench.actuator.refusal(call.request, native))
    assert named in bench.provider.diagnose([native], kube.environment)[0]
    assert bench.act(Kind.DEPLOY, external, version=V2).ok
    # KEDA scales to zero and back; an HPA is disabled at zero.
    assert bench.see(external).presence is (Presence.STOPPED_BY_OTHER if mode == "hpa" else Presence.STARTED)


def test_missing_stale_or_negative_drain_evidence_is_refused(bench, kube):
    kube.create()
    call, provider = bench.call(Kind.SCALE, bench.declare(), replicas=1), SimpleNamespace()
    with closing(Clusters(kube.environment)) as clusters:
        bench.actuator = KubernetesActuator(clusters=clusters, drain_provider=provider)
        for code, remedy, provider.evidence in [
            ("drain_missing", "check why", lambda _, found: None),
            ("drain_missing", "fix the provider", lambda _, found: 1 / 0),
            (
                "drain_stale",
                "assess again",
                lambda _, found: replace(found, observed_at=found.observed_at - 31_000_000),
            ),
            ("drain_stale", "assess again", lambda _, found: replace(found, resource_version="1")),
            ("drain_stale", "assess again", lambda _, found: replace(found, remaining_replicas=0)),
            ("not_drained", "3 jobs", lambda _, found: replace(found, drained=False, detail="3 jobs are running")),
            ("not_stabilized", "retry", lambda _, found: replace(found, stabilized=False)),
        ]:
            refused(bench, call, code, remedy)
        provider.evidence = lambda _, found: found
        assert bench.actuator.actuate(call).evidence["drain"]["remaining_replicas"] == kube.replicas() == 1


def test_a_reduction_respects_disruption_budgets_and_the_stable_window(bench, kube):
    kube.create(replicas=3)
    service = bench.declare()
    refused(bench, bench.call(Kind.SCALE, bench.declare(stable_s=3600), replicas=2), "not_stabilized", "stable_s")
    selector = {"matchExpressions": [{"key": "app", "operator": "In", "values": ["web", "canary"]}]}
    kube.apply("PodDisruptionBudget", "two", spec={"minAvailable": 2, "selector": selector})
    kube.apply("PodDisruptionBudget", "share", spec={"maxUnavailable": "10%", "selector": selector})
    kube.apply("PodDisruptionBudget", "other", spec={"minAvailable": 9, "selector": {"matchLabels": {"app": "x"}}})
    for call in (bench.call(Kind.SCALE, service, replicas=1), bench.call(Kind.STOP, service)):
        refused(bench, call, "not_drained", f"{kube.name}/two requires 2", "change the budget")
    assert bench.act(Kind.SCALE, service, replicas=2).ok
    kube.create("canary", 1)
    assert bench.act(Kind.SCALE, service, replicas=1).ok, "the budget also covers the canary"


def test_a_stateful_set_shrinks_only_with_quorum_evidence(bench, kube):
    kube.create(replicas=3, kind=STATEFUL, podManagementPolicy="Parallel")
    refused(
        bench, bench.call(Kind.SCALE, bench.declare(kind=STATEFUL), replicas=2), "quorum_missing", "set kubernetes.q"
    )
    service = bench.declare(kind=STATEFUL, quorum=2)
    refused(bench, bench.call(Kind.SCALE, service, replicas=1), "quorum_unsafe", "keep more")
    assert bench.act(Kind.SCALE, service, replicas=2).ok
    assert kube.settle(kind=STATEFUL)["spec"]["replicas"] == 2


def test_a_stateful_set_that_would_lose_its_volumes_is_neither_stopped_nor_scaled_down(bench, kube):
    kube.create(replicas=1, kind=STATEFUL, persistentVolumeClaimRetentionPolicy={"whenScaled": "Delete"})
    service = bench.declare(kind=STATEFUL, quorum=0)
    refused(bench, bench.call(Kind.STOP, service), "deletes_volumes", "whenScaled to Retain")
    assert bench.act(Kind.SCALE, service, replicas=2).ok
    kube.settle(kind=STATEFUL)
    for fewer in (1, 0):
        refused(bench, bench.call(Kind.SCALE, service, replicas=fewer), "deletes_volumes", f"from 2 to {fewer}")
    kube.patch({"spec": {"persistentVolumeClaimRetentionPolicy": {"whenScaled": "Retain"}}}, kind=STATEFUL)
    kube.settle(kind=STATEFUL)
    assert bench.act(Kind.STOP, service).ok


def test_the_plane_takes_down_neither_itself_nor_its_store(bench, kube, tmp_path, monkeypatch):
    kube.create(replicas=1, kind=STATEFUL)
    service = bench.declare(kind=STATEFUL, quorum=0)
    monkeypatch.setattr(kubeconfig, "SERVICE_ACCOUNT", tmp_path)

    def run_as(pod, namespace, store):
        (tmp_path / "namespace").write_text(namespace)
        clusters.environment = {**kube.environment, "KUBERNETES_SERVICE_HOST": "127.0.0.1", "HOSTNAME": pod}
        bench.actuator = KubernetesActuator(clusters=clusters, store_url=f"postgresql://plane@{store}/plane")

    with closing(Clusters(kube.environment)) as clusters:
        for pod, namespace, store, role in [
            ("web-0", kube.name, "db", "this plane"),
            ("plane-1", kube.name, "web:5432", "store"),
            ("plane-1", kube.name, "web-0.members", "store"),
            ("plane-1", "other", f"web.{kube.name}.svc.cluster.local", "store"),
        ]:
            run_as(pod, namespace, store)
            for kind, params in {Kind.STOP: {}, Kind.RESTART: {}, Kind.DEPLOY: {"version": V2}}.items():
                refused(bench, bench.call(kind, service, **params), "self_target", role, "kubectl")
        assert bench.act(Kind.SCALE, service, replicas=2).ok, "growth takes no pod down"
        run_as("web-0", "other", "web")
        assert bench.act(Kind.RESTART, service).ok, "the same names in another namespace"
        kube.patch({"metadata": {"labels": {"fleetwarden.protected": "True"}}}, kind=STATEFUL)
        refused(bench, bench.call(Kind.RESTART, service), "self_target", "labelled")


def test_no_permission_is_needed_for_an_autoscaler_that_is_not_installed(bench, kube, monkeypatch):
    kube.create(replicas=0)
    keda = SCALERS["external_keda"]
    monkeypatch.setitem(SCALERS, "external_keda", dataclasses.replace(keda, api="/apis/absent.example/v1"))
    assert bench.provider.discover("kubernetes", kube.environment, {"namespace": kube.name}).services
    with pytest.raises(NotFound, match="no HorizontalPodAutoscaler or ScaledObject"):
        autoscaler_manifest(kube.environment, "", kube.name, "typo")
    assert bench.act(Kind.SCALE, bench.declare(), replicas=1).ok
    monkeypatch.setitem(SCALERS, "external_keda", dataclasses.replace(keda, api="/apis/batch/v1", plural="jobs"))
    refused(bench, bench.call(Kind.SCALE, bench.declare(), replicas=2), "missing_permission", "jobs")


def test_the_rollback_of_a_stateful_set_replaces_only_its_broken_pod(bench, kube):
    kube.create(kind=STATEFUL)
    service, healthy = bench.declare(kind=STATEFUL), kube.pods()[0]["metadata"]["uid"]
    assert bench.act(Kind.DEPLOY, service, version=MISSING).ok
    until(lambda: InstanceStatus.DOWN in {replica.status for replica in bench.see(service).instances})
    assert "web-1" in bench.act(Kind.ROLLBACK, service, version=V1).detail
    kube.settle(kind=STATEFUL)
    assert [pod["spec"]["containers"][0]["image"] for pod in kube.pods()] == [V1, V1]
    assert kube.pods()[0]["metadata"]["uid"] == healthy


def test_an_image_goes_to_the_named_container_and_to_none_with_another_image(bench, kube):
    kube.create(replicas=0, sidecar=True, container={"image": MISSING})
    for service in (bench.declare(), bench.declare(container="typo")):
        refused(bench, bench.call(Kind.DEPLOY, service, version=V2), "unknown_container", "one of sidecar, main")
    assert bench.act(Kind.DEPLOY, bench.declare(container="main"), image=V2).ok
    assert [found["image"] for found in kube.get()["spec"]["template"]["spec"]["containers"]] == [V1, V2]
    kube.patch({"spec": {"paused": True}})
    refused(bench, bench.call(Kind.RESTART, bench.declare()), "rollout_blocked", "spec.paused")


def test_missing_permissions_are_named(bench, kube):
    kube.create(replicas=0)
    service, acting = bench.declare(), {**kube.environment, "FLEET_ACTUATOR": "k8s"}
    until(lambda: not bench.provider.diagnose([service], acting))
    kube.delete(f"plane.{kube.name}.nodes", "ClusterRoleBinding")
    assert "rbac.readNodes" in until(lambda: bench.provider.diagnose([service], acting))[0]
    kube.grant("rbac.mode=observe")
    call = bench.call(Kind.SCALE, service, replicas=1)
    refused(bench, call, "missing_permission", 'cannot patch resource "deployments"', "grant it")
    assert not bench.provider.diagnose([service], kube.environment)
    assert "rbac.mode" in bench.provider.diagnose([service], acting)[0]
    kube.apply(
        "Role",
        f"plane.{kube.name}",
        rules=[{"apiGroups": ["apps"], "resources": ["deployments/scale"], "verbs": ["*"]}],
    )
    until(lambda: not kube.allowed("get"))
    refused(bench, call, "missing_permission", 'cannot get resource "deployments"')


@pytest.mark.parametrize("fault", [DROP, (504, {})], ids=["dropped", "504"])
@pytest.mark.parametrize("applied", [True, False])
def test_a_lost_response_is_unknown_and_settled_by_observation(proxy, bench, kube, fault, applied):
    kube.create(replicas=0)
    call = bench.call(Kind.DEPLOY, bench.declare(), version=V2)
    setattr(proxy, "after" if applied else "before", on_write(lambda: fault))
    outcome = bench.actuator.actuate(call)
    assert (outcome.unknown_outcome, outcome.evidence) == (True, {"rollback_required": True})
    assert (len(proxy.writes), kube.image()) == ((1, V2) if applied else (0, V1))
    assert bench.judge(call).done is applied
    kube.kubectl("annotate", "deployment/web", "fleetwarden/action-", "edited=1")
    assert bench.judge(call).by_person


def test_a_throttled_write_is_known_not_to_have_happened(proxy, bench, kube):
    kube.create(replicas=0)
    proxy.before = on_write(lambda: (429, {}))
    with pytest.raises(NotCalled, match="429"):
        bench.act(Kind.RESTART, bench.declare())


@pytest.mark.deep
def test_helm_conflicts_with_a_count_that_it_sets_but_keeps_one_that_it_omits(bench, kube, tmp_path):
    chart = tmp_path / "chart"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")

    def upgrade(spec):
        manifest = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}
        (chart / "templates/web.yaml").write_text(json.dumps(manifest))
        return kube.helm("upgrade", "--install", "shop", chart, check=False)

    spec = workload_spec("web", 0)
    assert upgrade(spec).returncode == 0
    assert bench.see(bench.declare()).writer == "helm"
    assert bench.act(Kind.SCALE, bench.declare(), replicas=2).ok
    assert 'conflict with "fleetwarden"' in upgrade(spec).stderr
    del spec["replicas"]
    assert (upgrade(spec).returncode, kube.replicas()) == (0, 2)


@pytest.mark.deep
def test_helm_upgrades_without_a_conflict_after_an_update(bench, kube, tmp_path):
    (tmp_path / "chart/templates").mkdir(parents=True)
    (tmp_path / "chart/Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")
    manifest = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}}
    (tmp_path / "chart/templates/web.yaml").write_text(json.dumps(manifest | {"spec": workload_spec("web", 0)}))
    kube.helm("install", "shop", tmp_path / "chart")
    call = bench.call(Kind.DEPLOY, bench.declare(), version=V2)
    assert bench.actuator.actuate(replace(call, request=replace(call.request, source="follow"))).ok
    assert (kube.helm("upgrade", "shop", tmp_path / "chart", check=False).returncode, kube.image()) == (0, V1)
