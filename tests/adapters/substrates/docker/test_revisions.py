"""A container's revision is its image id and configuration, and an action runs the one that its request names."""

import json
import shutil
from contextlib import closing

import pytest
from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.fleet import InstanceStatus, Presence
from fleetwarden.domain.reconciliation.impact import summary_of, with_impact
from fleetwarden.domain.reconciliation.planner import converge
from fleetwarden.domain.releases.restoring import cannot_restore
from fleetwarden.domain.releases.revisions import to_run
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import DockerBench, container
from tests.adapters.substrates.docker.test_containers import compose, succeeds
from tests.docker_rig import IMAGE, NEXT_IMAGE, PODMAN, not_on_podman

pytestmark = pytest.mark.needs("docker")
TAG = "localhost/app:release"


def named(bench, kind, service, **params):
    """A call whose revision is named as the gate names it."""
    call = bench.call(kind, service, **params)
    return replace(call, request=replace(call.request, revision=to_run(call.request, service)))


def act(bench, kind, service, **params):
    return bench.actuator.actuate(named(bench, kind, service, **params))


def impact(bench, service, version, definition):
    call = bench.call(Kind.ROLLBACK, service, version=version, definition=definition)
    return summary_of(with_impact(call.request, service, call.observed))


def obstacle(bench, service, version, definition):
    return cannot_restore(Revision(version=version, definition=definition), service, bench.see(service))


def definitions(bench, service):
    return [replica.definition for replica in bench.see(service).instances]


def releases(rig):
    return [rig.version(name) for name in rig.names()]


@pytest.mark.deep
def test_replicas_and_clones_have_one_digest_through_a_rollback_and_an_engine_restart(bench, rig, tmp_path):
    fields = {"environment": {"PASSWORD": "plum-orchard", "B": "2", "C": "3"}, "tmpfs": ["/scratch"]}
    fields |= {"extra_hosts": ["a:127.0.0.2", "b:127.0.0.3"], "labels": {"team": "x"}}
    fields |= {} if PODMAN else {"mem_limit": "64m", "ports": ["8080"]}
    compose(rig, "up", "--detach", "--wait", scale=2, **fields)
    service = bench.service()
    [first] = set(definitions(bench, service))
    succeeds(act(bench, Kind.DEPLOY, service, version=NEXT_IMAGE))
    assert first not in definitions(bench, service)
    rollback = act(bench, Kind.ROLLBACK, service, version=IMAGE)
    assert rollback.detail == f"rolled back to version {IMAGE} of web; replaced web-web-1, web-web-2"
    succeeds(act(bench, Kind.SCALE, service, replicas=3))
    assert definitions(bench, service) == [first] * 3
    rig.script("stop-engine")
    rig.script("start-engine")
    assert definitions(bench, service) == [first] * 3
    stored = "".join(file.read_text() for file in (tmp_path / "docker").glob("*.json"))
    assert first in stored
    assert "plum-orchard" not in stored


def test_a_moved_tag_changes_no_restart_scale_up_or_rollback(bench, rig):
    rig.docker("tag", IMAGE, TAG)
    rig.compose("web", replicas=1, probe=False, image=TAG)
    service = bench.service()
    [first] = definitions(bench, service)
    rig.docker("tag", NEXT_IMAGE, TAG)
    succeeds(act(bench, Kind.RESTART, service))
    succeeds(act(bench, Kind.SCALE, service, replicas=2))
    assert (releases(rig), definitions(bench, service)) == (["1", "1"], [first] * 2)
    deploy = named(bench, Kind.DEPLOY, service, version=TAG)
    assert bench.judge(deploy).done is False
    succeeds(bench.actuator.actuate(deploy))
    assert (releases(rig), bench.judge(deploy).done) == (["2", "2"], True)
    succeeds(act(bench, Kind.ROLLBACK, service, version=TAG, definition=first))
    assert (releases(rig), definitions(bench, service)) == (["1", "1"], [first] * 2)


def test_a_deploy_runs_the_image_that_was_named_although_the_tag_moves_before_the_call(bench, rig):
    container(bench)
    rig.docker("tag", NEXT_IMAGE, TAG)
    call = named(bench, Kind.DEPLOY, bench.service(docker={"container": "app"}, version=TAG), version=TAG)
    rig.docker("tag", IMAGE, TAG)
    succeeds(bench.actuator.actuate(call))
    assert releases(rig) == ["2"]


def test_a_prune_keeps_the_image_that_a_rollback_needs(bench, rig):
    service = container(bench, image=rig.build(TAG, "ENV VERSION=first"))
    [first] = definitions(bench, service)
    succeeds(act(bench, Kind.DEPLOY, service, version=NEXT_IMAGE))
    rig.docker("tag", IMAGE, TAG)
    rig.docker("image", "prune", "--force")
    succeeds(act(bench, Kind.ROLLBACK, service, version=TAG))
    assert definitions(bench, service) == [first]


def test_a_rollback_to_a_removed_image_is_refused_before_anything_stops(bench, rig, proxy):
    service = container(bench, image=rig.build(TAG, "ENV VERSION=pruned"))
    succeeds(act(bench, Kind.DEPLOY, service, version=NEXT_IMAGE))
    kept = rig.docker("images", "--format={{.Repository}}:{{.Tag}}", "0.localhost/fleetwarden-rollback").split()
    rig.docker("rmi", TAG, *(name for name in kept if name.startswith("0.")))  # Podman lists their other tags too
    rig.docker("tag", IMAGE, TAG)
    proxy.requests.clear()
    outcome = act(bench, Kind.ROLLBACK, service, version=TAG)
    writes = [path for path in proxy.writes if not (PODMAN and path.startswith("/images/create"))]  # it has to pull
    assert (outcome.code, writes) == ("image_missing", [])
    assert "load or pull that image again" in outcome.detail


@pytest.mark.deep
def test_after_a_halted_deploy_new_replicas_copy_the_stable_revision(bench, rig, proxy):
    rig.docker("tag", IMAGE, TAG)
    rig.compose("web", replicas=2, probe=False, image=TAG)
    service = bench.service()
    rig.docker("tag", NEXT_IMAGE, TAG)
    proxy.fault = lambda _, path: "deny" if "create?name=web-web-2" in path else None
    assert act(bench, Kind.DEPLOY, service, version=TAG).code == "partial"
    proxy.fault = lambda *_: None
    assert converge(service, bench.see(service)).code == "as_declared"
    assert named(bench, Kind.RESTART, service).request.revision is None  # each replica keeps its own
    succeeds(act(bench, Kind.SCALE, service, replicas=3))
    assert releases(rig) == ["2", "1", "1"]
    succeeds(act(bench, Kind.SCALE, service, replicas=0))
    succeeds(act(bench, Kind.SCALE, service, replicas=2))
    assert releases(rig) == ["1", "1"]


@not_on_podman("has no cgroup controllers in its rig")
def test_a_rollback_restores_the_settings_that_compose_has_changed_and_each_replica_keeps_its_data(
    bench, rig, tmp_path
):
    good = {"environment": {"PASSWORD": "plum-orchard"}, "mem_limit": "64m", "scale": 2}
    compose(rig, "up", "--detach", "--wait", **good)
    service, names = bench.service(), ["web-web-1", "web-web-2"]
    [stable] = set(definitions(bench, service))
    for name in names:
        rig.docker("exec", name, "sh", "-c", f"echo {name} >/own/file")
    bad = {"environment": {"MODE": "bad"}, "networks": {"front": {"aliases": ["other"]}}, "tmpfs": ["/scratch"]}
    compose(rig, "up", "--detach", "--wait", scale=2, **bad)
    assert "its settings are restored too (Env, Memory" in impact(bench, service, IMAGE, stable)
    outcome = act(bench, Kind.ROLLBACK, service, version=IMAGE, definition=stable)
    assert outcome.detail.startswith(f"rolled back to version {IMAGE} of web; replaced web-web-1, web-web-2")
    assert definitions(bench, service) == [stable] * 2
    script = "cat /own/file; echo $PASSWORD$MODE; wget -qO- api:8080"
    assert [rig.docker("exec", name, "sh", "-c", script).split() for name in names] == [
        [name, "plum-orchard", "1"] for name in names
    ]
    assert "plum-orchard" not in "".join(file.read_text() for file in (tmp_path / "docker").glob("*.json"))
    started = rig.started(*names)
    compose(rig, "up", "--detach", **good)
    assert not set(rig.started(*names)) & set(started)  # the file was piped in, so its hooks were unknown


@pytest.mark.deep
@pytest.mark.parametrize(("check", "data"), [("false", "before"), ("true", "")], ids=["never served", "in use"])
def test_a_renewed_anonymous_volume_is_replaced_by_the_earlier_one_unless_it_is_in_use(bench, rig, check, data):
    compose(rig, "up", "--detach", "--wait")
    service = bench.service()
    [stable] = definitions(bench, service)
    rig.docker("exec", "web-web-1", "sh", "-c", "echo before >/own/file")
    compose(rig, "up", "--detach", "--renew-anon-volumes", healthcheck={"test": check, "interval": "500ms"})
    eventually(lambda: bench.see(service).instances[0].status is not InstanceStatus.STARTING)
    outcome = act(bench, Kind.ROLLBACK, service, version=IMAGE, definition=stable)
    succeeds(outcome)
    assert rig.docker("exec", "web-web-1", "sh", "-c", "cat /own/* 2>/dev/null; true") == data
    assert ("keeps the release's volume at /own" in outcome.detail) is (not data)


@pytest.mark.deep
def test_a_container_that_compose_cannot_start_is_a_failed_release_that_can_be_rolled_back(bench, rig):
    rig.docker("run", "--detach", "--publish=127.0.0.1:8098:8080", IMAGE)
    compose(rig, "up", "--detach", "--wait")
    service = bench.service()
    [stable] = definitions(bench, service)
    with pytest.raises(AssertionError, match=(taken := "already in use" if PODMAN else "already allocated")):
        compose(rig, "up", "--detach", ports=["127.0.0.1:8098:8080"])
    [replica] = bench.see(service).instances
    assert (replica.status, replica.definition == stable) == (InstanceStatus.DOWN, False)
    assert taken in replica.detail
    succeeds(act(bench, Kind.ROLLBACK, service, version=IMAGE, definition=stable))
    assert rig.answers("web-web-1")


@pytest.mark.deep
def test_without_its_stored_configuration_a_rollback_says_what_it_cannot_restore(bench, rig, tmp_path):
    service = bench.service()
    rig.compose("web", replicas=1, probe=False, environment={"MODE": "good"})
    [good] = definitions(bench, service)
    bench.close()
    shutil.rmtree(tmp_path / "docker" / "revisions")  # as after an upgrade
    rig.compose("web", replicas=1, probe=False, environment={"MODE": "bad"})
    with closing(DockerBench(tmp_path, rig)) as restarted:
        assert obstacle(restarted, service, IMAGE, good).endswith("Env; undo the edit and run docker compose up -d")
        refused = act(restarted, Kind.ROLLBACK, service, version=IMAGE, definition=good)
        assert refused.code == "configuration_changed"
        assert "in ComposeFile, Env; undo the edit" in refused.detail
        rig.compose("web", replicas=1, probe=False, environment={"MODE": "bad"}, image=NEXT_IMAGE)
        assert obstacle(restarted, service, IMAGE, good) == ""
        assert "only the image is restored" in impact(restarted, service, IMAGE, good)
        partly = act(restarted, Kind.ROLLBACK, service, version=IMAGE, definition=good)
        assert "only the image was restored: web-web-1 differs from that revision in ComposeFile, Env;" in partly.detail
        assert "ComposeFile, Env" in partly.evidence["unrestored"]
        assert (releases(rig), [partly.evidence["definition"]]) == (["1"], definitions(restarted, service))


@pytest.mark.deep
@pytest.mark.needs("registry")
def test_a_rollback_pulls_a_pruned_image_by_its_digest_although_its_tag_has_moved(bench, rig):
    with rig.registry() as host:
        tag = f"{host}/app:latest"
        rig.publish(tag, "ENV VERSION=pulled")  # no other test builds this image, so Podman forgets the build
        rig.compose("web", replicas=1, probe=False, image=tag)
        service = bench.service()
        [first] = definitions(bench, service)
        rig.docker("push", rig.build(tag, "ENV VERSION=second"))
        rig.compose("web", replicas=1, probe=False, image=tag)
        rig.docker("rmi", "--force", first.partition("+")[0].removeprefix("sha256:"))
        outcome = act(bench, Kind.ROLLBACK, service, version=tag, definition=first)
    assert f"to prevent that: docker tag {first[7:19]} {tag}" in outcome.detail
    assert definitions(bench, service) == [first]


@pytest.mark.deep
def test_a_stop_during_compose_up_counts_as_manual_only_once_the_project_has_started(bench, rig):
    rig.compose("web", replicas=1, probe=False)
    service, label = bench.service(), "--label=com.docker.compose.project=web"
    bench.see(service)
    rig.docker("create", "--name=database", label, IMAGE)
    rig.docker("stop", "web-web-1")
    eventually(lambda: "recreates its project" in bench.see(service).detail)
    rig.docker("start", "database")
    eventually(lambda: bench.see(service).presence is Presence.STOPPED_BY_OTHER)


def test_a_state_file_of_the_last_release_still_serves_a_rollback(bench, rig, tmp_path):
    service = container(bench, image=NEXT_IMAGE)
    bench.see(service)
    [file], [image_id] = (tmp_path / "docker").glob("*.json"), rig.inspect(".Id", IMAGE)
    bench.close()
    released = tmp_path / "upgraded/docker" / file.name  # a late probe of the first bench may still write its own
    released.parent.mkdir(parents=True)
    released.write_text(json.dumps({"containers": {}, "images": {"container app": {TAG: image_id}}}))
    with closing(DockerBench(tmp_path / "upgraded", rig)) as upgraded:
        succeeds(act(upgraded, Kind.ROLLBACK, service, version=TAG))
    assert releases(rig) == ["1"]


def test_swarm_is_not_asked_to_multiply_a_quarantined_template(bench, rig, proxy):
    rig.swarm("web", "--update-delay=600s", "--update-monitor=1ms")
    rig.docker("service", "update", "--detach", "--no-resolve-image", f"--image={NEXT_IMAGE}", "web")
    failed = {"aside": {NEXT_IMAGE: "it failed"}, "failed_revisions": (Revision(version=NEXT_IMAGE),)}
    service = replace(bench.service(docker={"swarm": "web"}), **failed)
    eventually(lambda: {task.version for task in bench.see(service).instances} == {IMAGE, NEXT_IMAGE})
    for kind, params in ((Kind.SCALE, {"replicas": 3}), (Kind.RESTART, {}), (Kind.RESTART, {"replica": "web.1"})):
        outcome = act(bench, kind, service, **params)
        assert (outcome.code, proxy.writes) == ("quarantined", [])
        assert "roll back" in outcome.detail
    succeeds(act(bench, Kind.SCALE, service, replicas=1))
