"""Behaviour that must not depend on the engine, its image store or the version of Compose."""

import gzip
import json
import os
import shutil
import stat
import uuid
from contextlib import closing
from pathlib import Path

import pytest

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError
from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Presence, Service
from tests import registries
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.docker.benches import DockerBench, container, repair
from tests.adapters.substrates.docker.test_compose_files import HOOKED, read, up
from tests.adapters.substrates.docker.test_containers import succeeds
from tests.adapters.substrates.docker.test_images import assert_record_dropped
from tests.docker_rig import CONFIGURATION, IMAGE, NEXT_IMAGE
from tests.registries import login_file, real_registry

pytestmark = pytest.mark.needs("docker")
APP = "localhost/app:latest"


@pytest.fixture
def registry(rig, tmp_path):
    with real_registry(tmp_path / "registry", rig.folder) as running:
        login_file(Path(rig.client["DOCKER_CONFIG"]), running.host)
        running.shop = f"{running.host}/shop"
        yield running


def build(rig, version):
    """A new image each time, since the rollback tag of an earlier test would keep its record."""
    settings = f"ENV VERSION={version} TOKEN=baked-{version}\nLABEL build={uuid.uuid4().hex}"
    return rig.build(APP, f'{settings}\nCMD ["sh", "-c", "sleep 600 # {version}"]')


def runs(rig, name="app"):
    """The versions of its variables and of its command."""
    return rig.version(name), rig.inspect(".Config.Cmd", name)[-1].rstrip("]")


def test_a_deploy_of_a_rebuilt_tag_follows_the_new_defaults_after_a_restart_of_the_plane(bench, rig, tmp_path):
    service = container(bench, "--env=GIVEN=kept", image=build(rig, "old"))
    bench.see(service)
    bench.close()
    build(rig, "new")
    with closing(DockerBench(tmp_path, rig)) as restarted:
        assert restarted.see(service).unconfirmed == ""
        succeeds(restarted.act(Kind.DEPLOY, service, version=APP))
    assert (runs(rig), rig.docker("exec", "app", "sh", "-c", "echo $GIVEN")) == (("new", "new"), "kept")
    stored = {file: file.read_text() for file in tmp_path.rglob("*.json")}
    with_values = {file for file, text in stored.items() if "baked-" in text}
    assert with_values < stored.keys()  # the state file has only digests
    assert {(file.parents[1].name, file.stat().st_mode & 0o777) for file in with_values} == {("revisions", 0o600)}


def test_a_deploy_requires_approval_if_the_old_defaults_were_never_seen(bench, rig):
    service = container(bench, image=build(rig, "old"))
    build(rig, "new")
    assert_record_dropped(rig, "app")
    observed = bench.see(service)
    assert "would keep the old image's command and variables" in observed.unconfirmed
    assert "follows the new image" not in str(observed.side_effects)
    outcome = bench.act(Kind.DEPLOY, service, version=APP)
    assert (outcome.ok, "kept the old image's command and variables" in outcome.detail) == (True, True)


@pytest.mark.needs("registry")
def test_an_image_that_is_inspected_without_its_defaults_requires_approval(bench, rig, registry, monkeypatch):
    """The containerd store skips a layer that it has unpacked from another blob, and then omits the configuration."""
    registry.push("base", "1", "1")
    rig.docker("pull", f"{registry.host}/base:1")
    compress = gzip.compress
    monkeypatch.setattr(registries.gzip, "compress", lambda data, *_, **__: compress(data, 2, mtime=1))
    registry.push("shop", "1", "1")
    service = container(bench, image=f"{registry.shop}:1")
    if "VERSION" in rig.docker("inspect", f"{registry.shop}:1"):
        pytest.skip("this engine reports the image's configuration")
    assert "would keep the old image's command and variables" in bench.see(service).unconfirmed


@pytest.mark.needs("registry")
def test_a_deploy_pulls_a_tag_that_has_moved_since_the_engine_pulled_it(bench, rig, registry):
    registry.push("shop", "old", "old")
    registry.push("shop", "new", "stale")
    rig.docker("pull", f"{registry.shop}:new")
    registry.push("shop", "new", "fresh")
    service = container(bench, image=f"{registry.shop}:old")
    succeeds(bench.act(Kind.DEPLOY, service, version=f"{registry.shop}:new"))
    assert rig.version("app") == "fresh"


@pytest.mark.needs("registry")
def test_a_deploy_keeps_a_running_local_build_of_a_published_tag(bench, rig, registry):
    registry.push("shop", "stable", "published")
    service = container(bench, image=rig.build(f"{registry.shop}:stable", "ENV VERSION=hotfix"))
    succeeds(bench.act(Kind.DEPLOY, service, version=f"{registry.shop}:stable"))
    assert rig.version("app") == "hotfix"


@pytest.mark.needs("registry")
@pytest.mark.parametrize("compose", ["", pytest.param("2.40.1", marks=pytest.mark.deep)])
@pytest.mark.deep
def test_compose_up_keeps_the_replacements_of_a_multi_platform_image(bench, rig, registry, tmp_path, compose):
    old, new = (f"{registry.shop}:{tag}" for tag in "12")
    for tag in "12":
        registry.push("shop", tag, tag)
    with rig.compose_version(compose or CONFIGURATION.compose):
        rig.docker("pull", old)
        up(rig, tmp_path, {"image": old})
        for kind, image in ((Kind.DEPLOY, new), (Kind.ROLLBACK, old)):
            succeeds(bench.act(kind, bench.service(), version=image))
            before = rig.inspect(".Id", "web-web-1")
            up(rig, tmp_path, {"image": image})
            assert rig.inspect(".Id", "web-web-1") == before


@pytest.mark.parametrize(
    "compose", ["", *(pytest.param(each, marks=pytest.mark.deep) for each in ("2.40.1", "2.26.1", "5.1.4"))]
)
def test_a_service_with_an_env_file_counts_as_unchanged(bench, rig, tmp_path, compose):
    (tmp_path / "app.env").write_text("A='$1 <é>'\n")
    web = {"env_file": "app.env", "depends_on": ["other"], "scale": 1, "deploy": {"replicas": 1}}
    web |= {} if compose == "2.26.1" else HOOKED  # it has no hooks
    other = {"other": {"image": NEXT_IMAGE, "network_mode": "none"}}
    with rig.compose_version(compose or CONFIGURATION.compose):
        up(rig, tmp_path, web, services=other)
        assert bench.see(bench.service()).unconfirmed == ""
        succeeds(bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE))
        assert read(rig, "web-web-1", "/tmp/hooked") == ["2"] * ("post_start" in web)
        before = rig.inspect(".Id", "web-web-1")
        up(rig, tmp_path, web | {"image": NEXT_IMAGE}, services=other)
        assert rig.inspect(".Id", "web-web-1") == before


@pytest.mark.deep
def test_an_edited_env_file_counts_as_a_change_and_a_restart_reports_the_skipped_hook(bench, rig, tmp_path):
    (tmp_path / "app.env").write_text("A=1\n")
    up(rig, tmp_path, {"env_file": "app.env", **HOOKED})
    (tmp_path / "app.env").write_text("A=2\n")
    observed = bench.see(bench.service())
    assert observed.unconfirmed.startswith("its Compose file has changes that are not applied: run `docker compose up")
    assert "hooks are skipped (post_start)" in str(observed.side_effects[Kind.RESTART])
    for params in ({}, {"replica": "web-web-1"}):
        outcome = bench.act(Kind.RESTART, bench.service(), **params)
        assert (outcome.ok, "hooks are skipped (post_start)" in outcome.detail) == (True, True)


def test_a_file_that_uses_pwd_counts_as_unchanged(bench, rig, tmp_path, monkeypatch):
    with monkeypatch.context() as shell:
        shell.chdir(tmp_path)
        shell.setenv("PWD", str(tmp_path))
        up(rig, tmp_path, {"environment": {"FOLDER": "${PWD}/data"}})
    assert f"FOLDER={tmp_path}/data" in json.loads(rig.docker("inspect", "web-web-1"))[0]["Config"]["Env"]
    assert bench.see(bench.service()).unconfirmed == ""


@pytest.mark.deep
def test_a_bind_mount_counts_as_unchanged_after_an_upgrade_of_compose(bench, rig, tmp_path):
    mounts = ["/tmp:/short:ro", {"type": "bind", "source": "/tmp", "target": "/long", "read_only": True}]
    with rig.compose_version("2.40.1"):
        up(rig, tmp_path, {"volumes": mounts})
    with rig.compose_version(""):
        assert bench.see(bench.service()).unconfirmed == ""


def test_an_owner_of_a_shared_network_is_observed_and_not_recreated(bench, rig):
    service = container(bench)
    container(bench, "--network=container:app", name="sidecar", script="sleep 600")
    assert bench.see(service).status == "up"
    assert bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE).code == "unsupported"


@pytest.mark.deep
@pytest.mark.parametrize(("verb", "script"), [("stop", None), ("stop", "exec sleep 600"), ("kill", None)])
def test_a_manual_stop_is_not_a_failure(bench, rig, verb, script):
    service = container(bench, script=script)
    bench.see(service)
    rig.docker(verb, "app")
    eventually(lambda: bench.see(service).presence is Presence.STOPPED_BY_OTHER)
    assert (repair(bench, service, replica="app").ok, rig.inspect(".State.Running", "app")) == (False, ["false"])


@pytest.mark.parametrize("fault", [pytest.param("crash", marks=pytest.mark.deep), "make_unhealthy"])
def test_a_failure_triggers_a_pass_and_is_repaired(rig, tmp_path, fault):
    _, [name] = rig.compose("web", replicas=1)
    service, triggered = Service(name="web", spec=DockerSpec(project="web", service="web")), []
    with closing(DockerFleetObserver({"DOCKER_HOST": rig.address}, on_change=triggered.append)) as observer:
        observer.observe([service], 0)
        triggered.clear()
        getattr(rig, fault)(name)
        eventually(lambda: triggered)
    with closing(DockerBench(tmp_path, rig)) as bench:
        eventually(lambda: bench.see(bench.service()).status == "down")
        succeeds(repair(bench, bench.service()))
    assert rig.answers(name)


@pytest.mark.deep
def test_new_replicas_have_one_revision_and_their_own_host_names(bench, rig, tmp_path):
    up(rig, tmp_path, {"network_mode": None, "volumes": ["/own"], "environment": {"A": "1", "B": "2"}})
    rig.docker("exec", "web-web-1", "sh", "-c", "echo kept >/own/file")
    succeeds(bench.act(Kind.DEPLOY, bench.service(), version=NEXT_IMAGE))
    succeeds(bench.act(Kind.SCALE, bench.service(), replicas=2))
    names = rig.names()
    assert [read(rig, name, "/own/file") for name in names] == [["kept"], []]
    found = [rig.docker("exec", name, "sh", "-c", "echo $VERSION $A $HOSTNAME").split() for name in names]
    assert found == [["2", "1", each[:12]] for each in rig.inspect(".Id", *names)]
    assert len({each.definition for each in bench.see(bench.service()).instances}) == 1


@pytest.mark.deep
def test_a_plain_container_follows_every_default_of_the_new_image(bench, rig):
    old = rig.build("localhost/app:old", "ENV A=old B=old C=old D=old")
    new = rig.build("localhost/app:new", "ENV A=new B=new C=new\nWORKDIR /tmp\nSTOPSIGNAL SIGKILL")
    succeeds(bench.act(Kind.DEPLOY, container(bench, "--env=B=given", "--env=Z=given", image=old), version=new))
    assert rig.docker("exec", "app", "sh", "-c", "echo $A $B $C ${D:-none} $Z $PWD") == "new given new none given /tmp"
    assert rig.inspect(".Config.StopSignal", "app") in (["SIGKILL"], ["9"])


def test_a_container_without_its_network_is_down_until_the_offered_command_reconnects_it(bench, rig):
    rig.docker("network", "create", "--subnet=192.0.2.0/24", "back")
    service = container(bench, "--network=back", "--network-alias=pg", "--ip=192.0.2.9")
    eventually(lambda: bench.see(service).status == "up")
    [before] = bench.see(service).instances
    sidecar = container(bench, "--network=container:app", "--no-healthcheck", name="side", script="sleep 600")
    rig.docker("network", "disconnect", "back", "app")
    eventually(lambda: bench.see(service).status == "down")
    [replica] = bench.see(service).instances
    assert (replica.incurable, replica.definition) == (True, before.definition)
    assert "reconnect it first" in bench.see(service).unconfirmed
    assert bench.see(sidecar).instances[0].detail == f"shares the network of app, which {replica.detail}"
    rig.docker(*replica.detail.partition(": docker ")[2].split())
    eventually(lambda: bench.see(service).status == "up")
    assert bench.see(service).instances[0].definition == before.definition
    assert "pg" in str(rig.inspect(".NetworkSettings.Networks.back.Aliases", "app"))


@pytest.mark.deep
@pytest.mark.skipif(CONFIGURATION.engine in ("system", "podman"), reason="this engine keeps listing the ports as bound")
def test_a_container_is_down_without_the_network_of_its_ports_and_not_without_another(bench, rig):
    service = container(bench, "--network=bridge", "--publish=127.0.0.1:8091:8080")
    for name in ("inner", "spare"):
        rig.docker("network", "create", "--internal", name)
        rig.docker("network", "connect", name, "app")
    eventually(lambda: bench.see(service).status == "up")
    rig.docker("network", "disconnect", "spare", "app")
    assert bench.see(service).status == "up"
    rig.docker("network", "disconnect", "bridge", "app")
    eventually(lambda: bench.see(service).status == "down")
    assert bench.see(service).instances[0].detail == "has lost its network: docker network connect bridge app"


@pytest.mark.deep
def test_a_container_is_down_without_one_of_the_networks_that_compose_declares(bench, rig):
    service = container(bench, "--network=bridge", "--label=com.docker.compose.service=db")
    rig.docker("network", "create", "declared")
    rig.docker("network", "connect", "--alias=db", "declared", "app")
    eventually(lambda: bench.see(service).status == "up")
    rig.docker("network", "disconnect", "declared", "app")
    eventually(lambda: bench.see(service).status == "down")
    assert bench.see(service).instances[0].detail.endswith("docker network connect --alias=db declared app")
    assert "reconnect it first" in bench.see(service).unconfirmed
    rig.docker("network", "connect", "declared", "app")
    advice = "aliases: docker network disconnect declared app && docker network connect --alias=db declared app"
    eventually(lambda: bench.see(service).instances[0].detail.endswith(advice))
    rig.docker("network", "disconnect", "declared", "app")
    rig.docker("network", "create", "renamed")
    rig.docker("network", "connect", "renamed", "app")  # as Compose does when a network gets another name
    eventually(lambda: "--force-recreate" in bench.see(service).instances[0].detail)
    rig.docker("network", "disconnect", "renamed", "app")
    rig.docker("network", "connect", "--alias=db", "renamed", "app")
    eventually(lambda: bench.see(service).status == "up")


@pytest.mark.deep
def test_a_long_error_of_the_engine_keeps_its_root_cause(bench, rig):
    container(bench, "--network=bridge", port := "--publish=127.0.0.1:8092:8080")
    rig.docker("stop", "app")
    rig.docker("run", "--detach", "--network=bridge", port, IMAGE)
    with closing(Engine({}, rig.address)) as engine, pytest.raises(EngineError, match=r"already (allocated|in use)"):
        engine.write("POST", "/containers/app/restart", None, {}, 30)


@pytest.mark.deep
def test_a_crash_is_left_to_a_person_once_its_data_folder_was_missing(bench, rig, tmp_path):
    (folder := tmp_path / "data").mkdir()
    service = container(bench, f"--volume={folder}:/data")
    eventually(lambda: bench.see(service).status == "up")
    moved = folder.rename(tmp_path / "moved")
    rig.crash("app")
    eventually(lambda: bench.see(service).status == "down")
    assert repair(bench, service, replica="app").code == "data_missing"
    [replica] = bench.see(service).instances
    assert (replica.incurable, str(folder) in replica.detail, folder.exists()) == (True, True, False)
    folder.mkdir()
    assert repair(bench, service, replica="app").code == "data_missing"
    moved.rename(folder)
    succeeds(bench.act(Kind.RESTART, service, replica="app"))
    rig.crash("app")
    eventually(lambda: bench.see(service).status == "down")
    succeeds(repair(bench, service, replica="app"))


@pytest.mark.deep
@pytest.mark.skipif(CONFIGURATION.engine == "podman", reason="its archives show the container's own folder")
@pytest.mark.parametrize(
    "content",
    [
        "nothing",
        "socket",
        "folder",
        "file",
        "moved file",
        "moved file with a new folder",
        "moved file with a new file",
        "restored copy",
        "deleted data",
    ],
)
def test_a_hang_is_left_to_a_person_only_if_a_new_folder_has_replaced_its_data(bench, rig, tmp_path, content):
    (folder := tmp_path / "data").mkdir()
    if content == "socket":
        os.mknod(folder / "control", stat.S_IFSOCK)
    elif content == "folder":
        (folder / "für später" / "inner").mkdir(parents=True)
    elif content != "nothing":
        (folder / "uploads").mkdir()
        (folder / "uploads" / "rows").write_bytes(bytes(20_000_000))
        os.utime(folder / "uploads" / "rows", (1, 1))
    health = "--health-cmd=test -e /tmp/index.html", "--health-interval=500ms"
    container(bench, f"--volume={folder}:/data", *health)
    service = bench.service(docker={"container": "app"})
    eventually(lambda: bench.see(service).status == "up")
    if "moved" in content:
        folder.rename(tmp_path / "moved")
        (folder / ("uploads" if "folder" in content else "")).mkdir(parents=True)
    if "new file" in content:
        (folder / "rows").write_bytes(bytes(100_000))
    elif content == "restored copy":
        shutil.copytree(folder.rename(tmp_path / "moved"), folder).touch()
    elif content == "deleted data":
        shutil.rmtree(folder)
        folder.mkdir()
    rig.make_unhealthy("app")
    eventually(lambda: bench.see(service).status == "down")
    outcome = repair(bench, service, replica="app")
    assert outcome.code == "data_missing" if content.startswith(("moved", "deleted")) else outcome.ok, outcome


@pytest.mark.deep
@pytest.mark.parametrize("has_shell", [True, False])
def test_a_restart_on_a_new_folder_is_reported_until_the_old_one_is_back(bench, rig, tmp_path, has_shell):
    (folder := tmp_path / "data").mkdir()
    (folder / "photo").write_text("old")
    rig.docker("run", "--detach", "--name=app", "--network=none", f"--volume={folder}:/data", IMAGE, "sleep", "600")
    service = bench.service(docker={"container": "app"})
    if not has_shell:
        rig.docker("exec", "app", "sh", "-c", "rm $(which sh)")
    with closing(DockerFleetObserver(bench.environment, keep_images=True)) as observer:

        def known():
            observer.observe([service], 0)
            return observer.endpoint(service.spec).state.folders(service.spec.selector).get("/data")

        def warning_after_a_restart():
            eventually(known)
            run = known().run
            rig.docker("restart", "--time=0", "app")
            eventually(lambda: known().run > run)
            return observer.observe([service], 0)["web"].warning

        assert (warning_after_a_restart(), known().identity[0]) == ("", folder.stat().st_ino)
        moved = folder.rename(tmp_path / "moved")
        folder.mkdir()
        assert str(folder) in warning_after_a_restart()
        moved.rename(folder)
        assert warning_after_a_restart() == ""
    folder.rename(tmp_path / "away")
    with closing(DockerFleetObserver(bench.environment, keep_images=True)) as observer:
        eventually(lambda: known() and known().is_unreadable != has_shell)
        warning = observer.observe([service], 0)["web"].warning
    assert (f"let the plane read {folder}" in warning, folder.exists()) == (not has_shell, False)


@pytest.mark.deep
@pytest.mark.skipif(CONFIGURATION.engine == "podman", reason="its folders are not compared")
def test_a_deploy_without_a_mounted_file_leaves_it_serving(bench, rig, tmp_path):
    (file := tmp_path / "app.conf").write_text("port 80")
    service = container(bench, f"--volume={file}:/etc/app.conf:ro")
    eventually(lambda: bench.see(service).status == "up")
    file.unlink()
    outcome = bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE)
    assert (outcome.ok, f"{file} is mounted as a file" in outcome.detail) == (False, True), outcome
    assert rig.docker("exec", "app", "cat", "/etc/app.conf") == "port 80"


@pytest.mark.deep
def test_a_start_that_fails_for_a_mount_source_names_its_path(bench, rig, tmp_path):
    (folder := tmp_path / "data").mkdir()
    service = container(bench, f"--mount=type=bind,source={folder},target=/data")
    eventually(lambda: bench.see(service).status == "up")
    folder.rmdir()
    rig.crash("app")
    eventually(lambda: bench.see(service).status == "down")
    assert not repair(bench, service, replica="app").ok
    eventually(lambda: str(folder) in bench.see(service).instances[0].detail)


@pytest.mark.deep
@pytest.mark.parametrize("declared", [[], ["--stop-timeout=10"]], ids=["by default", "with a timeout"])
def test_a_deploy_awaits_a_slow_save_or_reports_that_it_was_cut_short(bench, rig, declared):
    script = "touch /data/log; trap 'sleep 15; echo saved >>/data/log; exit' TERM; sleep 600 & wait"
    options = ["--detach", "--name=app", "--network=none", "--volume=data:/data", *declared]
    rig.docker("run", *options, IMAGE, "sh", "-c", script)
    service = bench.service(docker={"container": "app"})
    eventually(lambda: bench.see(service).ready)
    succeeds(outcome := bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE, left_s=600))
    expected = ("", True) if declared or CONFIGURATION.engine == "podman" else ("saved", False)
    assert (rig.docker("exec", "app", "cat", "/data/log"), "was killed" in outcome.detail) == expected


@pytest.mark.deep
def test_a_failed_deploy_also_reports_that_it_killed_the_old_container(bench, rig):
    options = ["--detach", "--name=app", "--network=none", "--volume=data:/data", "--stop-timeout=10"]
    rig.docker("run", *options, IMAGE, "sh", "-c", 'test "$VERSION" = 1 && exec sleep 600')
    service = bench.service(docker={"container": "app"})
    eventually(lambda: bench.see(service).ready)
    outcome = bench.act(Kind.DEPLOY, service, version=NEXT_IMAGE, left_s=600)
    assert (outcome.ok, "was killed" in outcome.detail) == (False, True), outcome
