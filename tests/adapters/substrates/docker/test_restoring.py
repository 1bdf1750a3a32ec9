"""A kept revision outlasts a restart of the plane, a prune and Swarm's short memory, on a real engine."""

import json
from contextlib import closing

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Mode
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import DockerBench, container
from tests.adapters.substrates.docker.test_compose_files import read, up
from tests.adapters.substrates.docker.test_containers import succeeds
from tests.adapters.substrates.docker.test_revisions import act, definitions, impact, obstacle, releases
from tests.adapters.substrates.docker.test_swarm import await_version, swarm
from tests.docker_rig import IMAGE, NEXT_IMAGE, not_on_podman

pytestmark = pytest.mark.needs("docker")
TAG, KEPT = "localhost/app:built", "0.localhost/fleetwarden-rollback"
QUICK = "--update-monitor=1ms"


def kept_tags(rig, service):
    tags = rig.docker("images", "--format={{.Repository}}:{{.Tag}}", KEPT).split()
    return [tag for tag in tags if tag.startswith(f"{KEPT}:{service.name}-")]


def built(bench, word):
    """Build under the same tag, and bring it up. Returns its definition."""
    bench.rig.compose("built", replicas=1, probe=False, image=bench.rig.build(TAG, f"ENV VERSION={word}"))
    return definitions(bench, bench.service("built"))[0]


def test_a_configuration_is_restored_after_a_restart_of_the_plane(bench, rig, tmp_path):
    service = bench.service()
    rig.compose("web", replicas=1, probe=False, environment={"PASSWORD": "plum-orchard"})
    [good] = definitions(bench, service)
    bench.close()
    rig.compose("web", replicas=1, probe=False, environment={"PASSWORD": "wrong"})
    with closing(DockerBench(tmp_path, rig)) as restarted:
        outcome = act(restarted, Kind.ROLLBACK, service, version=IMAGE, definition=good)
        succeeds(outcome)
        assert (definitions(restarted, service), outcome.evidence) == ([good], {"definition": good})
        assert "plum-orchard" not in repr((outcome, restarted.see(service)))
    assert rig.docker("exec", "web-web-1", "sh", "-c", "echo $PASSWORD") == "plum-orchard"
    secret = [file for file in tmp_path.rglob("*") if file.is_file() and b"plum-orchard" in file.read_bytes()]
    assert [(file.stat().st_mode & 0o777, file.parent.stat().st_mode & 0o777) for file in secret] == [(0o600, 0o700)]


@pytest.mark.deep
def test_hooks_and_inline_configs_are_restored_after_a_restart_of_the_plane(bench, rig, tmp_path):
    def release(word):
        hooks = [{"command": ["sh", "-c", f"echo {word} >/tmp/hooked"]}]
        up(rig, tmp_path, {"post_start": hooks, "configs": ["site"]}, configs={"site": {"content": word}})

    service = bench.service()
    release("good")
    [good] = definitions(bench, service)
    eventually(lambda: any("echo good" in file.read_text() for file in tmp_path.glob("docker/revisions/*/*.json")))
    bench.close()
    release("bad")
    with closing(DockerBench(tmp_path, rig)) as restarted:
        succeeds(act(restarted, Kind.ROLLBACK, service, version=IMAGE, definition=good))
    assert read(rig, "web-web-1", "/tmp/hooked", "/site") == ["good", "good"]


def test_a_local_build_is_restored_after_a_rebuild_of_its_tag_and_a_prune(bench, rig):
    good = built(bench, "good")
    built(bench, "bad")
    rig.docker("image", "prune", "--force")
    succeeds(act(bench, Kind.ROLLBACK, bench.service("built"), version=TAG, definition=good))
    assert releases(rig) == ["good"]


@pytest.mark.deep
def test_a_prune_of_all_images_leaves_a_running_one_its_own_tag(bench, rig):
    rig.compose("built", replicas=1, probe=False, image=rig.build(TAG, "LABEL pruned=true"))
    definitions(bench, service := bench.service("built"))
    assert kept_tags(rig, service)
    rig.docker("image", "prune", "--all", "--force", "--filter=label=pruned")
    assert rig.inspect(".Id", TAG) == rig.inspect(".Image", "built-web-1")


@pytest.mark.deep
def test_a_revision_whose_volume_was_removed_is_not_restored_empty(bench, rig, tmp_path):
    service = bench.service()
    up(rig, tmp_path, {"volumes": ["first:/data"]}, volumes={"first": {}})
    [good] = definitions(bench, service)
    up(rig, tmp_path, {"volumes": ["second:/data"]}, volumes={"second": {}})
    rig.docker("volume", "rm", "web_first")
    assert "the volume web_first of that revision was removed" in obstacle(bench, service, IMAGE, good)
    assert act(bench, Kind.ROLLBACK, service, version=IMAGE, definition=good).code == "configuration_changed"


@pytest.mark.deep
def test_a_service_can_grow_after_a_rebuild_of_its_tag(bench, rig):
    built(bench, "running")
    rig.build(TAG, "ENV VERSION=unreleased")
    succeeds(act(bench, Kind.SCALE, bench.service("built"), replicas=2))
    assert releases(rig) == ["running"] * 2


@pytest.mark.deep
@not_on_podman("finds a digest in a registry only by a pull")
def test_a_local_build_that_is_gone_cannot_be_restored(bench, rig):
    service, good = bench.service("built"), built(bench, "removed")
    built(bench, "successor")
    assert obstacle(bench, service, TAG, good) == ""
    rig.docker("rmi", "--force", good.partition("+")[0].removeprefix("sha256:"))
    eventually(lambda: "load or pull that image again" in obstacle(bench, service, TAG, good))
    assert "was removed" in obstacle(bench, service, TAG, "")


@pytest.mark.deep
@pytest.mark.needs("registry")
def test_a_removed_image_that_its_registry_has_can_be_restored(bench, rig):
    with rig.registry() as host:
        service = container(bench, image=(tag := rig.publish(f"{host}/pushed:1", "ENV VERSION=pushed")))
        [first] = definitions(bench, service)
        rig.docker("rm", "--force", "app")
        rig.docker("rmi", "--force", first.partition("+")[0].removeprefix("sha256:"))
        container(bench)
        assert obstacle(bench, service, tag, first) == ""
        succeeds(act(bench, Kind.ROLLBACK, service, version=tag, definition=first))


@pytest.mark.deep
def test_older_images_lose_their_tags(bench, rig):
    service = bench.service("built")
    before = set(kept_tags(rig, service))
    images = [built(bench, f"release{number}")[7:19] for number in range(4)]
    for change in bench.substrate.expired_images(service):
        change.apply()
    assert {tag[-12:] for tag in set(kept_tags(rig, service)) - before} == set(images[2:])


@pytest.mark.parametrize(
    ("mode", "acting", "files"), [(Mode.OBSERVE, True, 0), (Mode.DRY_RUN, True, 1), (Mode.LIVE, False, 1)]
)
def test_no_image_is_tagged_where_the_plane_may_not_write(bench, proxy, tmp_path, mode, acting, files):
    service = replace(container(bench), mode=mode)
    with closing(DockerFleetObserver(bench.environment, state_dir=tmp_path / "docker", keep_images=acting)) as observer:
        assert observer.observe([service], 0)["web"].status == "up"
    assert {method for method, _ in proxy.requests} == {"GET"}
    assert len(list(tmp_path.glob("docker/revisions/*/*"))) == files


@pytest.mark.deep
@pytest.mark.needs("registry")
def test_a_tag_that_only_keeps_an_image_does_not_stop_a_deploy_from_pulling(bench, rig):
    with rig.registry() as host:
        rig.docker("push", rig.build(tag := f"{host}/moving:1", "ENV VERSION=stale"))
        rig.docker("rmi", tag)
        rig.docker("pull", tag)
        bench.see(container(bench, image=tag, name="other"))
        rig.docker("push", rig.build(tag.replace("127.0.0.1", "localhost"), "ENV VERSION=fresh"))
        succeeds(act(bench, Kind.DEPLOY, container(bench), version=tag))
    assert releases(rig) == ["fresh", "stale"]


def forget_history(rig, *options):
    """Apply a release, and leave Swarm with neither a task nor a `PreviousSpec` of the template before it."""
    [old] = rig.docker("service", "ps", "--quiet", "web").split()
    rig.docker("service", "update", "--detach", "--no-resolve-image", "--args=false", *options, "web")
    rig.docker("service", "update", "--detach", "--label-add=again=1", "web")
    eventually(lambda: old not in rig.docker("service", "ps", "--quiet", "web"))


@pytest.mark.deep
def test_a_task_template_that_swarm_has_forgotten_is_restored_after_a_restart_of_the_plane(bench, rig, tmp_path):
    service = swarm(bench, QUICK, "--env=MODE=good", replicas=1)
    good = bench.see(service).template
    bench.close()
    forget_history(rig, "--env-add=MODE=bad")
    with closing(DockerBench(tmp_path, rig)) as restarted, capture_logs() as logs:
        assert "its task template is restored" in impact(restarted, service, IMAGE, good)
        outcome = act(restarted, Kind.ROLLBACK, service, version=IMAGE, definition=good)
        await_version(restarted, service, IMAGE, 1)
        assert (outcome.ok, outcome.evidence, restarted.see(service).template) == (True, {"definition": good}, good)
    assert [each for each in logs if each["log_level"] == "warning"] == []


@pytest.mark.deep
def test_a_lost_task_template_is_refused_or_restored_in_part_and_never_done(bench, rig, proxy, tmp_path):
    service = swarm(bench, QUICK, replicas=1)
    good = bench.see(service).template
    bench.close()
    for file in tmp_path.glob("docker/revisions/*/*"):
        file.write_bytes(file.read_bytes()[:50])
    forget_history(rig)
    with closing(DockerBench(tmp_path, rig, proxy.address)) as restarted:
        assert obstacle(restarted, service, IMAGE, good).endswith("undo the edit and run docker stack deploy")
        refused = act(restarted, Kind.ROLLBACK, service, version=IMAGE, definition=good)
        assert (refused.code, proxy.writes) == ("configuration_changed", [])
        rig.docker("service", "update", "--detach", "--no-resolve-image", f"--image={NEXT_IMAGE}", "web")
        assert "only the image is restored" in impact(restarted, service, IMAGE, good)
        partly = act(restarted, Kind.ROLLBACK, service, version=IMAGE, definition=good)
        assert partly.evidence["unrestored"].endswith("so only its image is restored")


@pytest.mark.parametrize(
    ("kind", "path", "said", "mode"),
    [
        ("secret", "/value", "it runs with the current one", "good"),
        pytest.param("config", "/value", "it runs with the current one", "good", marks=pytest.mark.deep),
        pytest.param("secret", "/moved", "current secrets, configs and other settings", "bad", marks=pytest.mark.deep),
    ],
)
def test_a_rollback_past_a_removed_secret_or_config_uses_the_current_one_and_says_so(
    bench, rig, tmp_path, kind, path, said, mode
):
    old, new = (f"{word}-{kind}-{path[1:]}" for word in ("old", "new"))
    for name in (old, new):
        rig.docker(kind, "create", name, "-", stdin=name)
    service = swarm(bench, QUICK, f"--{kind}=source={old},target=/value", "--env=MODE=good", replicas=1)
    good, rotation = bench.see(service).template, (f"--{kind}-rm={old}", f"--{kind}-add=source={new},target={path}")
    release = ("--no-resolve-image", f"--image={NEXT_IMAGE}", "--env-add=MODE=bad")
    rig.docker("service", "update", "--detach", *release, *rotation, "web")
    await_version(bench, service, NEXT_IMAGE, 1)
    rig.docker(kind, "rm", old)
    announced = impact(bench, service, IMAGE, good)
    outcome = act(bench, Kind.ROLLBACK, service, version=IMAGE, definition=good)
    succeeds(outcome)
    for text in (announced, outcome.detail, outcome.evidence["unrestored"]):
        assert f"the {kind} {old} of that revision was removed" in text
        assert said in text
    await_version(bench, service, IMAGE, 1)
    assert bench.see(service).template == outcome.evidence["definition"]
    eventually(lambda: len(rig.tasks("web")) == 1)
    [task] = rig.tasks("web")
    assert rig.docker("exec", task, "sh", "-c", f"echo $MODE; cat {path}").split() == [mode, new]


@pytest.mark.deep
@pytest.mark.needs("registry")
def test_an_unchanged_stack_deploy_keeps_the_revision_and_a_rollback_restores_the_earlier_digest(bench, rig, tmp_path):
    def stack_deploy(*options):
        web = {"image": tag, "stop_grace_period": "2s", "deploy": {"endpoint_mode": "dnsrr"}}
        stack = json.dumps({"version": "3.8", "services": {"web": web}})
        rig.docker("stack", "deploy", *options, "--compose-file=-", "shop", stdin=stack)

    def revision():
        with closing(DockerBench(tmp_path, rig)) as restarted:
            seen = restarted.see(service)
        return seen.version, seen.template, [(each.version, each.identity) for each in seen.instances]

    service = bench.service(docker={"swarm": "shop_web"})
    with rig.registry() as host:
        rig.docker("push", rig.build(tag := f"{host}/stacked:latest", "ENV VERSION=first"))
        stack_deploy()
        await_version(bench, service, tag, 1)
        first = bench.see(service).template
        rig.docker("push", rig.build(tag, "ENV VERSION=second"))
        pinned = f"{tag}@{bench.substrate.observer.endpoint(service.spec).engine.registry_digest(tag)}"
        succeeds(act(bench, Kind.DEPLOY, service, version=pinned))
        await_version(bench, service, pinned, 1)
        before = revision()
        for resolve in ("always", "changed", "always"):
            stack_deploy(f"--resolve-image={resolve}")
            assert revision() == before
        succeeds(act(bench, Kind.ROLLBACK, service, version=tag, definition=first))
        await_version(bench, service, tag, 1)
        eventually(lambda: [rig.version(task) for task in rig.tasks("shop_web")] == ["first"])
