"""Swarm-specific behaviour on a real one-node Swarm."""

from ipaddress import IPv4Network

import pytest
from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import endpoints
from fleetwarden.adapters.substrates.docker.observation import routes
from fleetwarden.adapters.substrates.docker.workloads.inventory import Inventory
from fleetwarden.domain.actions import Kind, Revision, Source
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.reconciliation.planner import converge
from fleetwarden.domain.specs.follow import FollowBlock, Track
from fleetwarden.domain.updates.candidates import follower_of
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import repair
from tests.docker_rig import IMAGE, NEXT_IMAGE

pytestmark = pytest.mark.needs("docker")


def swarm(bench, *options, **fields):
    bench.rig.swarm("web", *options, **fields)
    service = bench.service(docker={"swarm": "web"})
    eventually(lambda: bench.see(service).status == "up")
    return service


def count(rig):
    return int(*rig.inspect(".Spec.Mode.Replicated.Replicas", "web"))


def await_version(bench, service, version, replicas):
    expected = [(version, "up")] * replicas
    eventually(lambda: [(task.version, task.status) for task in bench.see(service).instances] == expected)


def test_a_write_that_races_with_another_is_rejected_and_is_not_an_unknown_outcome(bench, rig, proxy):
    service = swarm(bench)
    proxy.fault = lambda method, _: method == "POST" and rig.docker("service", "scale", "--detach", "web=1")
    outcome = bench.act(Kind.SCALE, service, replicas=3)
    assert (outcome.code, outcome.unknown_outcome, count(rig)) == ("target_changed", False, 1)


def test_the_same_change_by_someone_else_does_not_settle_our_action(bench, rig):
    call = bench.call(Kind.SCALE, swarm(bench), replicas=3)
    rig.docker("service", "scale", "--detach", "web=3")
    assert (bench.judge(call).done, bench.actuator.actuate(call).code) == (False, "target_changed")


@pytest.mark.deep
@pytest.mark.parametrize(
    ("option", "held"), [("--update-failure-action=rollback", True), ("--update-order=start-first", False)]
)
def test_a_failed_pull_is_reported_and_holds_only_an_update_that_stops_first(bench, rig, option, held):
    service, absent = swarm(bench, option, replicas=1), "localhost/absent:1"
    rig.docker("service", "update", "--detach", "--no-resolve-image", f"--image={absent}", "web")
    eventually(lambda: bench.see(service).pull_error and bench.substrate.observer.swarm_services["web"].running)
    assert "registry_auth: true" in bench.see(service).pull_error
    update = replace(bench.call(Kind.DEPLOY, service, version=absent).request, source=Source.FOLLOW)
    assert (bench.actuator.refusal(update, service) or "").startswith("cannot_pull") is held
    assert bench.actuator.refusal(update, bench.service(docker={"swarm": "web", "registry_auth": True})) is None


def test_a_rollback_after_a_scale_restores_the_recorded_image_and_keeps_the_count(bench, rig):
    rig.docker("tag", IMAGE, "localhost/app:stable")
    service = swarm(bench, "--update-monitor=1ms", replicas=1, image="localhost/app:stable")
    assert bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE).ok
    await_version(bench, service, NEXT_IMAGE, 1)
    rig.docker("service", "scale", "--detach", "web=2")
    rig.docker("tag", NEXT_IMAGE, "localhost/app:stable")
    await_version(bench, service, NEXT_IMAGE, 2)
    assert bench.act(Kind.ROLLBACK, service, version="localhost/app:stable").ok
    await_version(bench, service, "localhost/app:stable", 2)
    assert [rig.version(task) for task in rig.tasks("web")] == ["1", "1"]


def test_a_rollback_restores_the_whole_task_template_of_its_revision(bench, rig):
    service = swarm(bench, "--update-monitor=1ms", "--env=MODE=good", replicas=1)
    stable = Revision(version=IMAGE, definition=bench.see(service).template)
    assert bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE).ok
    await_version(bench, service, NEXT_IMAGE, 1)
    rig.docker("service", "update", "--detach", "--env-add=MODE=bad", "web")
    call = bench.call(Kind.ROLLBACK, service, version=IMAGE)
    outcome = bench.actuator.actuate(replace(call, request=replace(call.request, revision=stable)))
    assert "with the rest of its task template" in outcome.detail
    await_version(bench, service, IMAGE, 1)
    assert bench.see(service).template == stable.definition


def test_a_paused_update_is_not_resumed_and_its_failed_task_is_left_to_swarm(bench, rig):
    service = swarm(bench, "--health-cmd=true", "--health-interval=1s", "--restart-delay=2s", replicas=3)
    assert bench.act(Kind.DEPLOY, service, version=rig.broken_image()).ok
    eventually(lambda: rig.inspect("with .UpdateStatus}}{{.State}}{{end", "web") == ["paused"])
    eventually(lambda: converge(service, bench.see(service)).code == "incurable")
    assert bench.see(service).status == "degraded"
    assert bench.act(Kind.SCALE, service, replicas=4).code == "update_paused"
    eventually(
        lambda: "bad release" in repr(bench.substrate.evidence.capture(service, None, lines_max=5, bytes_max=99))
    )


def test_a_task_that_swarm_must_not_restart_runs_again_only_on_request(bench, rig):
    swarm(bench, "--restart-condition=none", replicas=1)
    service = bench.service(docker={"swarm": "web", "self_healing_s": 3})
    rig.crash(*rig.tasks("web"))
    eventually(lambda: getattr(converge(service, bench.see(service)), "kind", None) is Kind.RESTART)
    assert "its restart condition is none" in repair(bench, service).detail
    assert bench.act(Kind.RESTART, service).ok
    await_version(bench, service, IMAGE, 1)


@pytest.mark.deep
def test_a_swarm_job_is_reported_and_rerun_only_on_request(bench, rig, tmp_path):
    options = ["--detach", "--name=web", "--mode=replicated-job", "--restart-condition=none", "--no-resolve-image"]
    options.append(f"--mount=type=bind,source={tmp_path},target=/work")
    rig.docker("service", "create", *options, IMAGE, "sh", "-c", "echo run >>/work/runs; test -e /work/fixed")
    service = bench.service(docker={"swarm": "web"})
    eventually(lambda: bench.see(service).status == "down")
    assert repair(bench, service).code == "on_request_only"
    (tmp_path / "fixed").touch()
    assert bench.act(Kind.RESTART, service).ok
    eventually(lambda: "job completed" in bench.see(service).detail)
    assert (tmp_path / "runs").read_text().split() == ["run", "run"]


@pytest.mark.deep
def test_unschedulable_tasks_and_zero_replicas_are_not_failures(bench, rig):
    service = swarm(bench, "--replicas-max-per-node=1", replicas=1)
    rig.docker("service", "scale", "--detach", "web=3")
    eventually(lambda: "no suitable node" in bench.see(service).detail)
    assert (bench.see(service).status, converge(service, bench.see(service)).code) == ("degraded", "starting")
    rig.docker("service", "scale", "--detach", "web=0")
    assert (bench.see(service).status, converge(service, bench.see(service)).code) == ("up", "stopped")


@pytest.mark.parametrize(
    ("option", "replicas", "kind", "params", "code"),
    [
        ("--quiet", None, Kind.SCALE, {"replicas": 2}, "not_scalable"),
        pytest.param(
            "--publish=mode=host,published=8099,target=8080",
            1,
            Kind.SCALE,
            {"replicas": 2},
            "not_scalable",
            marks=pytest.mark.deep,
        ),
        ("--quiet", 1, Kind.DEPLOY, {"version": "localhost/absent:1"}, "image_missing"),
        ("--update-failure-action=continue", 1, Kind.DEPLOY, {"version": NEXT_IMAGE}, "unsafe_update"),
        ("--label=fleetwarden.protected=True", 1, Kind.STOP, {}, "self_target"),
    ],
)
def test_an_action_that_cannot_work_writes_nothing(bench, proxy, option, replicas, kind, params, code):
    assert (bench.act(kind, swarm(bench, option, replicas=replicas), **params).code, proxy.writes) == (code, [])


@pytest.mark.deep
def test_a_task_is_asked_for_its_metrics_only_at_its_address_in_an_attached_network(bench, rig, monkeypatch):
    rig.docker("network", "create", "--driver=overlay", "--subnet=10.77.0.0/24", "metrics")
    service = swarm(bench, "--network=metrics", "--endpoint-mode=dnsrr")
    monkeypatch.setattr(routes, "runs_the_plane", lambda _: True)  # the test's proxy makes the engine look remote
    monkeypatch.setattr(endpoints, "get_page", lambda address, *_: address)
    first, second = bench.substrate.endpoints([service])["web"]
    with pytest.raises(Retryable, match="run the plane on an overlay network of the service"):
        first.get(8080, "/metrics")
    monkeypatch.setattr(routes, "_attached_networks", lambda _: [IPv4Network("10.77.0.0/24")])
    addresses = rig.inspect(".NetworkSettings.Networks.metrics.IPAddress", *rig.tasks("web"))
    assert {each.get(8080, "/metrics") for each in (first, second)} == set(addresses)


@pytest.mark.deep
def test_usage_is_not_reported_if_some_tasks_are_on_other_nodes(bench, rig, proxy):
    service = swarm(bench, "--reserve-cpu=0.1")
    assert [replica.cpu_request_percent for replica in bench.substrate.usage([service])["web"].replicas] == [10, 10]
    measured = bench.substrate.replica_usage([service])[service.name].replicas
    assert {replica.id for replica in measured} == {replica.id for replica in bench.see(service).instances}
    task = min(rig.tasks("web"))  # a manager answers 404 for the containers of other nodes, as for a removed one
    proxy.fault = lambda _, path: task in path and rig.docker("rm", "--force", task)
    usage = bench.substrate.usage([service])["web"]
    assert (usage.replicas, usage.problem[:28]) == ((), "1 of 2 replicas run on nodes")


@pytest.mark.deep
def test_an_update_that_swarm_pauses_is_down_even_if_its_tasks_exit_with_0(bench, rig):
    service = swarm(bench, replicas=1)
    rig.docker("service", "update", "--detach", "--no-resolve-image", "--args=true", "web")
    eventually(lambda: "update paused" in bench.see(service).detail)


@pytest.mark.deep
def test_a_followed_image_without_a_digest_on_another_node_is_not_called_a_local_build(bench, monkeypatch):
    service = replace(swarm(bench, replicas=1), follow=FollowBlock(track=Track.DIGEST))
    monkeypatch.setattr(Inventory, "inspect", lambda *_: None)  # an engine has no container of another node
    update = follower_of(service, bench.see(service))
    assert (update.state, update.command) == ("held", f"fleetwarden deploy web {IMAGE} --reason …")
    assert "locally" not in update.reason
